"""What a gateway's key can do to the registry, alone and with requests that clients signed."""

import base64
import datetime
import json
from unittest import mock

import botocore.auth
import pytest

from support.callers import Connection, Key
from support.gateway import Identity, policy, unique


class Thief:
    """Calls `ResourceService` with a gateway's key."""

    def __init__(self, gateway):
        self.gateway = gateway
        self.caller = Connection(gateway.cluster).caller(Key(*gateway.user.keys))

    def get(self, arn: str) -> dict:
        found = self.caller.call_ok(
            "ResourceService/GetResource", arn=arn, consistency={"strong": True}
        )
        return found["resource"]

    def write(self, method: str, arn: str, signed: dict | None = None, **more) -> str:
        """Changes a registered resource, and returns `ok` or the error code."""
        request = {name: self.get(arn)[name] for name in ("arn", "account_id", "claim_id")}
        request |= more | ({"signed_request": signed} if signed else {})
        return self.caller.call(f"ResourceService/{method}", request).code

    def claim(self, arn: str, account: str, signed: dict | None = None) -> str:
        request = {"arn": arn, "account_id": account}
        request |= {"signed_request": signed} if signed else {}
        return self.caller.call("ResourceService/ClaimResource", request).code

    def capture(self, who, method: str, target: str, body="", headers=(), service="s3") -> dict:
        """Returns a request that `who` has signed, as a gateway presents it."""
        host = self.gateway.url.removeprefix("http://")
        headers = {"Host": host, "Content-Length": str(len(body))} | dict(headers)
        if who:
            headers = self.gateway.sign(who, method, target, headers, body.encode(), service)
        return {
            "method": method,
            "target": target,
            "headers": [{"name": k.lower(), "value": encode(v)} for k, v in headers.items()],
            "body": encode(body),
            "client_request": {"source_ip": "127.0.0.1"},
        }


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def arn(bucket: str) -> str:
    return f"arn:aws:s3:::{bucket}"


def grant(bucket: str, account: str) -> str:
    return policy({"Principal": {"AWS": account}, "Action": "s3:*", "Resource": arn(bucket)})


def ago(minutes: int):
    """Makes botocore sign requests in the past."""
    time = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=minutes)
    return mock.patch.object(botocore.auth, "get_current_datetime", lambda: time)


@pytest.fixture(scope="module")
def thief(gateway):
    return Thief(gateway)


def test_the_key_alone_changes_nothing(gateway, thief, tenant, other_tenant):
    bucket = gateway.create_bucket(tenant.root)
    before = thief.get(arn(bucket))
    for method, fields in [
        ("PutResourcePolicy", {"policy": grant(bucket, other_tenant.id)}),
        ("DeleteResourcePolicy", {}),
        ("PutPublicAccessBlock", {}),
        ("PutCorsConfiguration", {}),
        ("ConfirmResourceClaim", {"renew": True}),
        ("ReleaseResource", {"keep_reserved": True}),
        ("ReleaseResource", {}),
    ]:
        assert thief.write(method, arn(bucket), **fields) == "ACCESS_DENIED", method
    assert thief.write("ReleaseResource", arn(bucket), only_if_pending=True) != "ok"
    assert thief.get(arn(bucket)) == before
    for name in (arn(unique("new")), f"arn:aws:sqs:us-east-1:{tenant.id}:jobs"):
        assert thief.claim(name, tenant.id) == "ACCESS_DENIED"


def test_the_key_alone_cannot_finish_or_cancel_a_claim(thief, tenant, other_tenant):
    bucket = unique("pending")
    create = thief.capture(tenant.root, "PUT", f"/{bucket}")
    assert thief.claim(arn(bucket), other_tenant.id, create) == "ACCESS_DENIED"
    assert thief.claim(arn(f"{bucket}-2"), tenant.id, create) == "ACCESS_DENIED"
    assert thief.claim(arn(bucket), tenant.id, create) == "ok"
    assert thief.write("ConfirmResourceClaim", arn(bucket)) == "ACCESS_DENIED"
    assert thief.write("ReleaseResource", arn(bucket), only_if_pending=True) == "ACCESS_DENIED"


def test_only_a_permitted_delete_request_releases_a_bucket(gateway, thief, tenant, other_tenant):
    bucket, second = (gateway.create_bucket(tenant.root) for _ in range(2))
    owner, path = tenant.root, f"/{bucket}"
    with ago(16):
        old = thief.capture(owner, "DELETE", path)
        presign = gateway.client("s3", owner).generate_presigned_url
        url = presign("delete_bucket", {"Bucket": bucket}, ExpiresIn=3600)
    unpermitted = thief.capture(tenant.user(), "DELETE", path)
    rejected = {
        "another operation": thief.capture(owner, "DELETE", f"{path}?policy"),
        "a creation": thief.capture(owner, "PUT", path),
        "an object": thief.capture(owner, "DELETE", f"{path}/key"),
        "another bucket": thief.capture(owner, "DELETE", f"/{second}"),
        "an edited target": thief.capture(owner, "DELETE", f"/{second}") | {"target": path},
        "an edited method": thief.capture(owner, "GET", path) | {"method": "DELETE"},
        "a wrong secret": thief.capture(Identity(owner.key_id, "wrong"), "DELETE", path),
        "anonymous": thief.capture(None, "DELETE", path),
        "another account": thief.capture(other_tenant.root, "DELETE", path),
        "no permission": unpermitted,
        "audit-only mode": unpermitted
        | {"client_request": {"source_ip": "127.0.0.1", "audit_only": True}},
        "too old": old,
        "an old presigned URL": thief.capture(None, "DELETE", url.removeprefix(gateway.url)),
    }
    for case, signed in rejected.items():
        code = thief.write("ReleaseResource", arn(bucket), signed, keep_reserved=True)
        assert code == "ACCESS_DENIED", case
    assert gateway.request(None, "DELETE", url).code == "AccessDenied"
    assert gateway.request(owner, "HEAD", path).status == 200

    signed = thief.capture(owner, "DELETE", path)
    assert thief.write("ReleaseResource", arn(bucket), signed) == "ACCESS_DENIED"
    assert thief.write("ReleaseResource", arn(bucket), signed, keep_reserved=True) == "ok"


def test_deleting_a_key_is_not_deleting_the_bucket_of_that_name(gateways, tenant):
    gateway = gateways("moto", "--domain", "s3.example")
    thief, (bucket, other) = Thief(gateway), (gateway.create_bucket(tenant.root) for _ in range(2))
    host = {"Host": f"{other}.s3.example"}
    signed = thief.capture(tenant.root, "DELETE", f"/{bucket}", headers=host)
    assert thief.write("ReleaseResource", arn(bucket), signed, keep_reserved=True) != "ok"
    assert gateway.request(tenant.root, "DELETE", "/", host).status == 204


@pytest.mark.parametrize("own", [(), ("--domain", "s3.example")], ids=["none", "parent"])
def test_a_request_for_another_gateways_domain_changes_nothing(gateways, tenant, own):
    victim = gateways("moto", "--domain", "west.s3.example")
    thief, root = Thief(gateways("moto", *own)), tenant.root
    # The thief's gateway would read the first request, or else the second, as one for this bucket.
    name = unique("bucket")
    bucket = f"{name}.west"
    assert victim.request(root, "PUT", f"/{bucket}").status == 200
    for host, path in ((f"{name}.WEST.s3.example:80", "/"), ("a.west.s3.example", f"/{bucket}")):
        signed = thief.capture(root, "DELETE", path, headers={"Host": host})
        code = thief.write("ReleaseResource", arn(bucket), signed, keep_reserved=True)
        assert code == "ACCESS_DENIED", host
    for gateway, host, path in (
        (victim, f"{name}.west.s3.example", "/"),
        (victim, "west.s3.example", f"/{name}"),
        (thief.gateway, "gateway.internal", f"/{name}"),
        (thief.gateway, "s3.example", f"/{name}"),
    ):
        statuses = [
            gateway.request(root, m, path, {"Host": host}).status for m in ("PUT", "DELETE")
        ]
        assert statuses == [200, 204], host


def test_a_domain_counts_while_a_policy_assigns_it(gateway, thief, tenant):
    operator, user = gateway.cluster.client("iam"), {"UserName": unique("gateway")}
    operator.create_user(**user)
    domain = f"{unique('domain')}.example"
    document = gateway.cluster.tidegate("gateway", "policy", "--domain", domain).stdout
    managed = operator.create_policy(PolicyName=unique("gateway"), PolicyDocument=document)
    managed = user | {"PolicyArn": managed["Policy"]["Arn"]}
    inline = user | {"PolicyName": "Gateway"}

    def claim() -> str:
        bucket = unique("new")
        signed = thief.capture(tenant.root, "PUT", f"/{bucket}", headers={"Host": f"a.{domain}"})
        return thief.claim(arn(bucket), tenant.id, signed)

    operator.attach_user_policy(**managed)
    assert claim() == "ACCESS_DENIED"
    operator.detach_user_policy(**managed)
    operator.put_user_policy(**inline, PolicyDocument=document.replace("/", "\\/"))
    assert claim() == "ACCESS_DENIED"
    operator.delete_user_policy(**inline)
    assert claim() == "ok"


def test_the_settings_are_those_that_were_signed(gateway, thief, tenant, other_tenant):
    bucket = gateway.create_bucket(tenant.root)
    own, foreign = grant(bucket, tenant.id), grant(bucket, other_tenant.id)
    target = f"/{bucket}?policy"

    def put(signed: dict, document: str) -> str:
        return thief.write("PutResourcePolicy", arn(bucket), signed, policy=document)

    signed = thief.capture(tenant.root, "PUT", target, own)
    assert put(signed, foreign) == "ACCESS_DENIED"
    assert put(signed | {"body": encode(foreign)}, foreign) == "ACCESS_DENIED"
    assert thief.write("DeleteResourcePolicy", arn(bucket), signed) == "ACCESS_DENIED"
    assert put(signed, own) == "ok"

    block = "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>"
    block += "</PublicAccessBlockConfiguration>"
    signed = thief.capture(tenant.root, "PUT", f"/{bucket}?publicAccessBlock", block)
    assert thief.write("PutPublicAccessBlock", arn(bucket), signed) == "ACCESS_DENIED"

    cors = "<CORSConfiguration><CORSRule><AllowedOrigin>a</AllowedOrigin>"
    cors += "<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"
    signed = thief.capture(tenant.root, "PUT", f"/{bucket}?cors", cors)
    for forged in ("", cors.replace(">a<", ">*<")):
        code = thief.write("PutCorsConfiguration", arn(bucket), signed, cors_configuration=forged)
        assert code == "ACCESS_DENIED"

    # A policy can rule out requests whose body is not signed, whatever the gateway reports.
    hashed = {"StringNotLike": {"s3:x-amz-content-sha256": "*UNSIGNED*"}}
    user = tenant.user({"Action": "s3:*", "Condition": hashed})
    signed = thief.capture(user, "PUT", target, own, {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"})
    lie = {"action": "s3:PutBucketPolicy", "resource": arn(bucket)}
    lie["context"] = [{"key": "s3:x-amz-content-sha256", "values": ["0" * 64]}]
    assert put(signed | {"body": encode(foreign), "permissions": [lie]}, foreign) == "ACCESS_DENIED"
    assert gateway.request(user, "PUT", target, body=own.encode()).status == 204


def test_the_policies_of_other_services_need_a_request_too(gateway, thief, tenant, other_tenant):
    secrets = gateway.client("secretsmanager", tenant.root)
    names = [unique("secret") for _ in range(2)]
    arns = [secrets.create_secret(Name=name, SecretString="x")["ARN"] for name in names]
    own, foreign = (
        policy({"Principal": {"AWS": account.id}, "Action": "secretsmanager:*"})
        for account in (tenant, other_tenant)
    )
    for name in names:
        secrets.put_resource_policy(SecretId=name, ResourcePolicy=own)
    body = json.dumps({"SecretId": names[0], "ResourcePolicy": foreign})
    headers = {"X-Amz-Target": "secretsmanager.PutResourcePolicy"}
    signed = thief.capture(tenant.root, "POST", "/", body, headers, "secretsmanager")
    assert thief.write("PutResourcePolicy", arns[0], policy=foreign) == "ACCESS_DENIED"
    assert thief.write("PutResourcePolicy", arns[1], signed, policy=foreign) == "ACCESS_DENIED"
    assert thief.write("ReleaseResource", arns[0], signed) == "ACCESS_DENIED"
    assert thief.write("PutResourcePolicy", arns[0], signed, policy=foreign) == "ok"
