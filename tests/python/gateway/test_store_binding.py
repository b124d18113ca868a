"""A bucket is bound to its store, whatever its URL and key, and is checked after a restore."""

import contextlib
import copy
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import subprocess

import pytest

from support.callers import Connection
from support.faulty_store import Drop, faulty_store
from support.gateway import (
    STORES,
    Identity,
    Store,
    Tenant,
    policy,
    running,
    running_gateway,
    running_store,
    unique,
)
from support.production import ONE_VOTER, production_cluster
from support.tools import require
from support.wait import wait_until

pytestmark = pytest.mark.slow

GUIDE = pathlib.Path(__file__).parents[3] / "docs/guides/gateway.md"


def send(gateway, who, method: str, path: str, headers=(), body=b"") -> int | str:
    """Returns the error code, or else the status."""
    response = gateway.request(who, method, f"/{path}", headers, body)
    return response.code or response.status


def listed(gateway, who, **parameters) -> list[str]:
    return [b["Name"] for b in gateway.client("s3", who).list_buckets(**parameters)["Buckets"]]


def adopt(gateway, account: str, *args: str, code=0) -> str:
    # Without `--at`, one slow read moves the command to a node that the gateway does not use.
    command = ("--at", "n1", "gateway", "adopt", "--upstream", gateway.store.url)
    command += ("--account", account, *args)
    return gateway.cluster.tidegate(*command, code=code, env=gateway.variables).stdout


def create_protected(gateway, who) -> str:
    """Creates a bucket with the object `key`, and a policy that denies deleting it."""
    bucket = gateway.create_bucket(who)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject"}
    document = policy(deny | {"Resource": f"arn:aws:s3:::{bucket}/*"})
    assert send(gateway, who, "PUT", f"{bucket}?policy", body=document.encode()) == 204
    assert send(gateway, who, "PUT", f"{bucket}/key", body=b"data") == 200
    return bucket


def assert_intact(gateway, who, bucket: str) -> None:
    # This is a strong read, after which the gateway's node knows of other gateways' changes.
    assert send(gateway, who, "PUT", bucket) == 200
    assert gateway.request(who, "GET", f"/{bucket}/key").body == b"data"
    assert send(gateway, who, "DELETE", f"{bucket}/key") == "AccessDenied"
    assert bucket in listed(gateway, who, Prefix=bucket)


class Keys:
    """Adds and deletes keys of a store. Each key is returned as a store that has it as `admin`."""

    def __init__(self, store: Store, stack: contextlib.ExitStack):
        self.store, self.stack = store, stack

    def run(self, script: str, **variables: str) -> None:
        store = self.store
        variables |= {
            "GARAGE_CONFIG_FILE": str(store.folder / "garage.toml"),
            "MC_CONFIG_DIR": str(store.folder / "mc"),
            "MC_HOST_store": f"http://{':'.join(store.admin.keys)}@{store.address}",
        }
        command, env = ["bash", "-euo", "pipefail", "-c", script], os.environ | variables
        result = subprocess.run(command, env=env, capture_output=True, text=True)
        assert result.returncode == 0, result

    def run_guide(self, first_words: str, old: Store, new: Store) -> None:
        """Runs the guide's code block that starts with these words."""
        require("jq")
        block = re.search(f"```sh.*\n({first_words}[^`]*)```", GUIDE.read_text())[1]
        self.run(block, old=old.admin.key_id, new=new.admin.key_id)

    def add(self) -> Store:
        key, view = Identity(f"GK{secrets.token_hex(12)}", secrets.token_hex(32)), self.store
        if view.kind == "rclone":
            return self.stack.enter_context(running(SharedDirectory, view, key))
        view = copy.copy(view)
        view.admin = key
        if view.kind == "garage":
            self.run(f"garage key import --yes {key.key_id} {key.secret}")
        elif view.kind == "minio":
            require("mc")
            self.run(f"mc admin user add store {key.key_id} {key.secret}")
            self.run(f"mc admin policy attach store readwrite --user {key.key_id}")
        elif view.kind == "seaweedfs":
            credentials = [{"accessKey": key.key_id, "secretKey": key.secret}]
            identity = {"name": key.key_id, "credentials": credentials, "actions": ["Admin"]}
            path = view.folder / "s3.json"
            identities = [*json.loads(path.read_text())["identities"], identity]
            path.write_text(json.dumps({"identities": identities}))
            view.process.send_signal(signal.SIGHUP)
        wait_until(lambda: send(view, key, "GET", "") == 200, "the store accepts the key")
        return view

    def delete(self, view: Store) -> None:
        # The guide deletes Garage's key.
        if view.kind == "minio":
            self.run(f"mc admin user remove store {view.admin.key_id}")

    def restart_without(self, view: Store) -> None:
        """Deletes a key of SeaweedFS, which forgets one only at a restart."""
        store, path = self.store, self.store.folder / "s3.json"
        identities = json.loads(path.read_text())["identities"]
        kept = [identity for identity in identities if identity["name"] != view.admin.key_id]
        path.write_text(json.dumps({"identities": kept}))
        store.stop()
        store.spawn(*store.process.args, env={"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"})
        store.wait_for(lambda: send(store, view.admin, "GET", "") == "InvalidAccessKeyId", "S3")


class SharedDirectory(Store):
    """A second rclone that serves the directory of `store`, with another key and URL."""

    def __init__(self, folder: pathlib.Path, store: Store, admin: Identity):
        super().__init__(folder, "rclone")
        self.admin, self.shared = admin, store.data

    def _start_rclone(self) -> None:
        self.data = self.shared
        super()._start_rclone()


@pytest.mark.parametrize("kind", STORES)
def test_upstream_key_is_rotated_as_in_the_guide(gateway_cluster, stores, tenant, kind):
    root = tenant.root
    with contextlib.ExitStack() as stack:
        is_restarted = kind == "seaweedfs"
        store = stack.enter_context(running_store(kind)) if is_restarted else stores(kind)
        keys = Keys(store, stack)
        old = keys.add()
        if kind == "garage":
            keys.run(f"garage key allow --create-bucket {old.admin.key_id}")
        first = stack.enter_context(running_gateway(gateway_cluster, old))
        bucket, empty = create_protected(first, root), first.create_bucket(root)

        new = keys.add()
        second = stack.enter_context(running_gateway(gateway_cluster, new))
        if kind == "garage":
            # Before the names are copied, the new key must not be able to replace the bucket.
            keys.run(f"garage key allow --create-bucket {new.admin.key_id}")
            assert send(second, root, "PUT", bucket) == "BucketAlreadyExists"
            assert send(second, root, "DELETE", bucket) == "NoSuchBucket"
            keys.run_guide("garage key deny", old, new)
        for gateway in (first, second):
            assert send(gateway, root, "DELETE", bucket) == "BucketNotEmpty"
            assert_intact(gateway, root, bucket)

        if kind == "garage":
            keys.run_guide("garage key delete", old, new)
        keys.delete(old)
        if is_restarted:
            keys.restart_without(old)
            store.wait_for(lambda: send(new, new.admin, "GET", f"{bucket}/key") == 200, "the data")
        assert_intact(second, root, bucket)
        assert send(second, root, "DELETE", empty) == 204
        assert_intact(second, root, create_protected(second, root))
        keys.delete(new)


@pytest.mark.parametrize(
    ("home", "away"), [("garage", "minio"), ("minio", "moto"), ("moto", "garage")]
)
def test_another_store_cannot_use_the_bucket(gateways, tenant, home, away):
    home, away, root = gateways(home), gateways(away), tenant.root
    bucket, own = create_protected(home, root), away.create_bucket(root)
    for has_namesake in (False, True):
        if has_namesake:
            assert send(away.store, away.store.admin, "PUT", bucket) == 200
            away.store.put(bucket, "key", b"namesake")
        assert send(away, root, "PUT", bucket) == "BucketAlreadyExists"
        for method, path in [
            ("GET", f"{bucket}/key"),
            ("PUT", f"{bucket}/other"),
            ("GET", bucket),
            ("DELETE", f"{bucket}?policy"),
            ("DELETE", f"{bucket}?publicAccessBlock"),
            ("DELETE", bucket),
        ]:
            assert send(away, root, method, path) == "NoSuchBucket", (method, path)
        source = {"x-amz-copy-source": f"/{bucket}/key"}
        assert send(away, root, "PUT", f"{own}/copy", source) == "NoSuchBucket"
        assert listed(away, root) == [own]
    assert "another store" in adopt(away, tenant.id, bucket, code=1)
    assert_intact(home, root, bucket)

    assert f"{bucket}: adopted" in adopt(away, tenant.id, bucket, "--confirm")
    assert away.request(root, "GET", f"/{bucket}/key").body == b"namesake"
    assert send(away, root, "DELETE", f"{bucket}/key") == "AccessDenied"
    assert send(home, root, "GET", f"{bucket}/key") == "NoSuchBucket"


def test_no_store_serves_a_bucket_that_was_adopted_without_one(gateways, tenant):
    home, away, bucket = gateways("minio"), gateways("garage"), unique("unbound")
    for store in (home.store, away.store):
        assert send(store, store.admin, "PUT", bucket) == 200
    home.cluster.tidegate("resource", "adopt", f"arn:aws:s3:::{bucket}", tenant.id)
    assert [send(g, tenant.root, "GET", bucket) for g in (home, away)] == ["NoSuchBucket"] * 2
    assert f"{bucket}: adopted" in adopt(home, tenant.id, bucket)
    assert [send(g, tenant.root, "GET", bucket) for g in (home, away)] == [200, "NoSuchBucket"]


def test_interrupted_creation_stays_with_its_store(gateway_cluster, gateways, tenant):
    def drop():
        raise Drop

    home, away, bucket, root = gateways("minio"), gateways("garage"), unique("half"), tenant.root
    with (
        faulty_store(home.store) as proxy,
        running_gateway(gateway_cluster, proxy, "--upstream-kind", "minio") as proxied,
    ):
        proxy.once("after", "PUT", bucket, drop)
        assert send(proxied, root, "PUT", bucket) == "ServiceUnavailable"
    assert send(away.store, away.store.admin, "PUT", bucket) == 200
    assert send(away, root, "PUT", bucket) == "BucketAlreadyExists"
    assert send(away, root, "DELETE", bucket) == "NoSuchBucket"
    assert send(home, root, "PUT", bucket) == 200


def test_clients_cannot_use_the_bucket_that_identifies_a_store(gateways, tenant):
    gateway = gateways("minio")
    gateway.create_bucket(tenant.root)
    names = listed(gateway.store, gateway.store.admin)
    (marker,) = (name for name in names if name.startswith("tidegate-store-"))
    for method, name in [("DELETE", marker), ("PUT", "tidegate-store-0")]:
        assert send(gateway, tenant.root, method, name) == "InvalidBucketName"
    assert marker not in adopt(gateway, tenant.id, "--all", "--dry-run")


def test_restored_bucket_is_checked_against_the_store(tidegate, stores, tmp_path):
    store = stores("minio")
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        ada, bob = Tenant(cluster), Tenant(cluster)
        # This gateway outlives the restore, and last listed the store before the name was reused.
        with running_gateway(cluster, store) as gateway:
            kept, reused = create_protected(gateway, ada.root), gateway.create_bucket(ada.root)
            lost, unfinished = gateway.create_bucket(ada.root), unique("unfinished")
            operator = Connection(cluster).operator
            claim = {"arn": f"arn:aws:s3:::{unfinished}", "account_id": ada.id}
            claimed = operator.call_ok("ResourceService/ClaimResource", **claim)["resource"]
            claim["claim_id"] = claimed["claim_id"]
            operator.call_ok("ResourceService/ConfirmResourceClaim", **claim)
            created = cluster.tidegate("backup", "create", "--to", tmp_path, "-o", "json")

            with running_gateway(cluster, store) as other:
                for bucket in (reused, lost, unfinished):
                    assert send(other, ada.root, "DELETE", bucket) == 204
                newer = unique("newer")
                for bucket in (reused, unfinished, newer):
                    wait_until(lambda b=bucket: send(other, bob.root, "PUT", b) == 200, "the name")
                    assert send(other, bob.root, "PUT", f"{bucket}/key", body=b"bob's") == 200

            cluster.stop()
            for path in cluster.node_dir(1).iterdir():
                if path.is_dir():
                    shutil.rmtree(path)
            backup = json.loads(created.stdout)["file"]
            cluster.tidegate("restore", backup, "--config", cluster.config_path(1))
            cluster.start()
            cluster.wait_healthy()
            wait_until(lambda: send(gateway, None, "GET", kept) == "AccessDenied", "a connection")

            denied = gateway.request(ada.root, "GET", f"/{reused}/key")
            assert denied.code == "AccessDenied"
            assert f"tidegate gateway adopt {reused} --confirm" in denied.body.decode()
            for method, path, headers in [
                ("GET", reused, {}),
                ("PUT", reused, {}),
                ("DELETE", reused, {}),
                ("DELETE", f"{reused}/key", {}),
                ("PUT", f"{kept}/copy", {"x-amz-copy-source": f"/{reused}/key"}),
            ]:
                assert send(gateway, ada.root, method, path, headers) == "AccessDenied", path
            assert send(gateway, ada.root, "PUT", unfinished) == "BucketAlreadyExists"
            assert listed(gateway, ada.root) == [kept]
            assert_intact(gateway, ada.root, kept)
            assert send(gateway, ada.root, "PUT", lost) == 200
            assert send(gateway, ada.root, "GET", lost) == 200

            for options in ([], ["--confirm"]):
                report = adopt(gateway, ada.id, "--all", *options)
                assert ": adopted" not in report and f"{kept}: already owned" in report
                assert f"{newer}: skipped, its owner may have been lost" in report
            for bucket in (reused, unfinished, newer):
                assert send(gateway, ada.root, "GET", f"{bucket}/key") != 200
            adopt(gateway, bob.id, newer)
            assert gateway.request(bob.root, "GET", f"/{newer}/key").body == b"bob's"

            report = adopt(gateway, ada.id, kept, reused, code=1)
            assert f"{kept}: already owned" in report and f"{reused}: skipped" in report
            assert send(gateway, ada.root, "GET", reused) == "AccessDenied"
            adopt(gateway, ada.id, reused, "--confirm")
            assert send(gateway, ada.root, "GET", reused) == 200
