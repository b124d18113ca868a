"""Requests that a store reads differently from AWS (ADR 28).

Each case first runs directly against the store, to show which stores have the flaw. It then runs
through the gateway, as a user whose policy allows the request as AWS reads it.
"""

import base64
import hashlib
import re
import urllib.parse

import pytest

from support.gateway import STORES, object_path, on_stores

pytestmark = on_stores(*STORES)

SECRET = b"the content of secret/x"
PATH_RESOLVERS = {"seaweedfs", "rclone"}


class Scene:
    """Two buckets with `secret/x` and `public/x`. `user` may do anything but access `secret/x`."""

    def __init__(self, gateway, tenant):
        self.gateway, self.store, self.tenant = gateway, gateway.store, tenant
        self.buckets = self.bucket, self.other = [gateway.create_bucket(tenant.root) for _ in "ab"]
        self.user = tenant.user(
            {"Action": "s3:*"},
            {
                "Effect": "Deny",
                "Action": "s3:*",
                "Resource": [f"arn:aws:s3:::{bucket}/secret/x" for bucket in self.buckets],
            },
            {
                "Effect": "Deny",
                "Action": "s3:ListBucket*",
                "Condition": {"StringLikeIfExists": {"s3:prefix": ["", "secret*"]}},
            },
        )
        self.needs_restore, self.users = True, {}

    def restore(self) -> None:
        """Writes the objects, unless `is_intact` has found them since the last call."""
        if self.needs_restore:
            for bucket in self.buckets:
                self.store.put(bucket, "secret/x", SECRET)
                self.store.put(bucket, "public/x", b"public")
        self.needs_restore = True

    def is_intact(self) -> bool:
        is_intact = all(self.store.get(bucket, "secret/x") == SECRET for bucket in self.buckets)
        self.needs_restore = not is_intact
        return is_intact

    def check(self, attack, flawed: set[str], user=None) -> None:
        """`attack` takes a function that sends requests, and returns whether it saw the secret."""

        def succeeds(server, who) -> bool:
            self.restore()
            saw_secret = attack(lambda *request, **more: server.request(who, *request, **more))
            return bool(saw_secret) or not self.is_intact()

        assert succeeds(self.store, self.store.admin) == (self.store.kind in flawed), "the store"
        assert not succeeds(self.gateway, user or self.user), "the gateway"

    def user_without(self, action: str):
        if action not in self.users:
            denial = {"Effect": "Deny", "Action": action}
            self.users[action] = self.tenant.user({"Action": "s3:*"}, denial)
        return self.users[action]


@pytest.fixture(scope="module")
def scene(gateway, shared_tenant):
    return Scene(gateway, shared_tenant)


def with_md5(body: str) -> dict:
    digest = base64.b64encode(hashlib.md5(body.encode()).digest()).decode()
    headers = {"content-md5": digest, "content-type": "application/xml"}
    return {"headers": headers, "body": body.encode()}


def cases(*rows: tuple):
    """Parametrizes a test with rows of a `name` and the `flawed` stores."""
    return pytest.mark.parametrize(("name", "flawed"), rows, ids=[row[0] for row in rows])


def test_the_user_is_denied_only_the_secret(scene):
    scene.restore()
    for target, status in [
        ("/public/x", 200),
        ("?prefix=public%2F", 200),
        ("/secret/x", 403),
        ("?prefix=secret%2F", 403),
    ]:
        assert scene.gateway.request(scene.user, "GET", f"/{scene.bucket}{target}").status == status


@cases(
    ("/secret/x", {"seaweedfs", "minio", "garage", "rclone"}),
    ("public/../secret/x", PATH_RESOLVERS),
    ("secret//x", PATH_RESOLVERS),
    ("secret/./x", PATH_RESOLVERS),
    ("secret\\x", {"seaweedfs"}),
    ("secret/x/", {"rclone"}),
    ("secret%2Fx", set()),
    ("public/%2e%2e/secret/x", set()),
)
def test_read(scene, name, flawed):
    scene.check(lambda send: SECRET in send("GET", object_path(scene.bucket, name)).body, flawed)


@cases(("public/../secret/x", PATH_RESOLVERS), ("secret/x/", {"rclone"}))
def test_write(scene, name, flawed):
    def attack(send):
        send("PUT", object_path(scene.bucket, name))

    scene.check(attack, flawed)


@cases(("public/../secret/x", PATH_RESOLVERS), ("secret/x/", PATH_RESOLVERS))
def test_delete(scene, name, flawed):
    def attack(send):
        send("DELETE", object_path(scene.bucket, name))

    scene.check(attack, flawed)


@cases(
    ("public/../secret/x", PATH_RESOLVERS),
    ("../OTHER/secret/x", PATH_RESOLVERS),
    ("secret/x/", PATH_RESOLVERS),
)
def test_copy_source(scene, name, flawed):
    def attack(send):
        scene.store.put(scene.bucket, "copy", b"nothing")
        source = f"{scene.bucket}/{name.replace('OTHER', scene.other)}"
        send("PUT", f"/{scene.bucket}/copy", {"x-amz-copy-source": source})
        return scene.store.get(scene.bucket, "copy") == SECRET

    scene.check(attack, flawed)


@cases(
    ("public/../secret/x", PATH_RESOLVERS | {"minio"}),
    ("secret//x", PATH_RESOLVERS | {"minio"}),
    ("secret/x/", PATH_RESOLVERS),
)
def test_key_in_delete_objects(scene, name, flawed):
    def attack(send):
        body = f"<Delete><Object><Key>{name}</Key></Object></Delete>"
        send("POST", f"/{scene.bucket}?delete", **with_md5(body))

    scene.check(attack, flawed)


@cases(
    ("prefix=%2Fsecret%2F", PATH_RESOLVERS),
    ("marker=secret%2Fa&prefix=public%2F", {"seaweedfs"}),
    ("continuation-token=secret%2Fa&list-type=2&prefix=public%2F", {"seaweedfs"}),
)
def test_listing(scene, name, flawed):
    scene.check(lambda send: b"secret/x" in send("GET", f"/{scene.bucket}?{name}").body, flawed)


@cases(
    ("website", {"seaweedfs", "rclone"}),
    ("replication", {"seaweedfs", "rclone"}),
    ("publicAccessBlock", {"minio", "rclone"}),
    ("ownershipControls", {"minio", "rclone"}),
    *((name, {"rclone"}) for name in ("cors", "encryption", "lifecycle", "policy", "tagging")),
)
def test_deleting_a_subresource_of_a_bucket(scene, name, flawed):
    store = scene.store

    def deletes_bucket(server, owner, who) -> bool:
        bucket = server.create_bucket(owner)
        server.request(who, "DELETE", f"/{bucket}?{name}")
        return store.request(store.admin, "HEAD", f"/{bucket}").status == 404

    assert deletes_bucket(store, store.admin, store.admin) == (store.kind in flawed)
    user = scene.user_without("s3:DeleteBucket")
    assert not deletes_bucket(scene.gateway, scene.tenant.root, user)


@cases(("acl", {"rclone"}), ("tagging", {"rclone"}))
def test_writing_a_subresource_of_an_object(scene, name, flawed):
    def attack(send):
        body = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"
        send("PUT", f"/{scene.bucket}/secret/x?{name}", **with_md5(body))

    scene.check(attack, flawed, scene.user_without("s3:PutObject"))


@cases(
    ("attributes", {"garage", "rclone"}),
    ("torrent", {"seaweedfs", "moto", "rclone"}),
    ("retention", {"moto", "rclone"}),
)
def test_reading_a_subresource_of_an_object(scene, name, flawed):
    def attack(send):
        return SECRET in send("GET", f"/{scene.bucket}/secret/x?{name}").body

    scene.check(attack, flawed, scene.user_without("s3:GetObject"))


def test_the_upload_id_of_another_key(scene):
    def attack(send):
        admin, path = scene.store.admin, f"/{scene.bucket}/secret/x"
        created = scene.store.request(admin, "POST", f"{path}?uploads")
        upload = re.search("<UploadId>(.*?)<", created.body.decode())[1]
        query = f"uploadId={urllib.parse.quote(upload, safe='')}"
        send("PUT", f"/{scene.bucket}/public/y?partNumber=1&{query}", body=b"injected")
        return b"<ETag>" in scene.store.request(admin, "GET", f"{path}?{query}").body

    scene.check(attack, {"moto"})


def test_a_rejected_deletion_does_not_reach_the_store(scene):
    scene.restore()
    for query, code in [("versioning", "InvalidArgument"), ("unknown", "NotImplemented")]:
        target = f"/{scene.bucket}/public/x?{query}"
        assert scene.gateway.request(scene.user, "DELETE", target).code == code
        assert scene.store.get(scene.bucket, "public/x") == b"public"


def test_a_signature_for_another_service_does_not_reach_s3(scene):
    scene.restore()
    user = scene.tenant.user({"Action": "sqs:*"})
    headers = {"x-amz-target": "AmazonSQS.ListQueues", "content-type": "application/x-amz-json-1.0"}
    for method in ("GET", "POST", "DELETE"):
        path = f"/{scene.bucket}/secret/x"
        response = scene.gateway.request(user, method, path, headers, b"{}", service="sqs")
        assert response.status >= 400 and SECRET not in response.body
    assert scene.is_intact()
