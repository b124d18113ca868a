"""ACLs and query parameters that have no effect."""

import botocore.session
import pytest

from support.aws import error_code
from support.gateway import on_stores, unique

NO_ACLS = ("private", "bucket-owner-full-control")
REJECTED = "AccessControlListNotSupported"


@pytest.fixture(scope="module")
def s3(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture(scope="module")
def bucket(gateway, shared_tenant, s3):
    """A bucket with the object `key`."""
    name = gateway.create_bucket(shared_tenant.root)
    s3.put_object(Bucket=name, Key="key", Body=b"data")
    return name


def acl(*grantees: dict, permission="FULL_CONTROL", **more) -> dict:
    grants = [{"Grantee": grantee, "Permission": permission} for grantee in grantees]
    return {"AccessControlPolicy": {"Grants": grants} | more}


def account(account_id: str) -> dict:
    return {"Type": "CanonicalUser", "ID": account_id}


EVERYONE = {"Type": "Group", "URI": "http://acs.amazonaws.com/groups/global/AllUsers"}


def write_with(gateway, who, bucket: str, canned: str) -> None:
    """Sends a canned ACL with each operation that creates something."""
    s3, target = gateway.client("s3", who), {"Bucket": bucket, "Key": "new", "ACL": canned}
    s3.put_object(**target)
    s3.copy_object(**target, CopySource=f"{bucket}/key")
    s3.create_multipart_upload(**target)
    s3.create_bucket(Bucket=unique("bucket"), ACL=canned)
    url = s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "new", "ACL": canned})
    assert gateway.request(None, "PUT", url, {"x-amz-acl": canned}).status == 200
    assert gateway.request(who, "PUT", f"/{bucket}/new?x-amz-acl={canned}").status == 200


def writer(tenant, canned: str, *actions: str):
    """Returns a user who may write, and use `actions`, only with this ACL."""
    condition = {"StringEquals": {"s3:x-amz-acl": canned}}
    writes = {"Action": ["s3:PutObject", "s3:CreateBucket", *actions], "Condition": condition}
    return tenant.user(writes, {"Action": ["s3:GetObject", "s3:GetObjectTagging"]})


@pytest.mark.parametrize("canned", NO_ACLS)
def test_a_private_acl_needs_only_the_permission_to_write(gateway, bucket, shared_tenant, canned):
    user = writer(shared_tenant, canned)
    write_with(gateway, user, bucket, canned)
    s3 = gateway.client("s3", user)
    assert error_code(s3.put_object, Bucket=bucket, Key="new") == "AccessDenied"
    assert error_code(s3.put_object_acl, Bucket=bucket, Key="key", ACL=canned) == "AccessDenied"
    assert error_code(s3.put_bucket_acl, Bucket=bucket, ACL=canned) == "AccessDenied"


@on_stores("moto", "rclone")
def test_putting_the_only_acl_changes_nothing(gateway, s3, bucket, shared_tenant):
    client = gateway.client("s3", shared_tenant.user({"Action": "s3:Put*Acl"}))
    owner, other = account(shared_tenant.id), account("999999999999")
    for put, target in [(client.put_bucket_acl, {}), (client.put_object_acl, {"Key": "key"})]:
        accepted = [acl(owner), acl(owner, Owner={"ID": shared_tenant.id, "DisplayName": "a"})]
        for request in (*accepted, *({"ACL": canned} for canned in NO_ACLS)):
            put(Bucket=bucket, **target, **request)
        for request, code in [
            ({"ACL": "public-read"}, REJECTED),
            ({"GrantRead": f"id={shared_tenant.id}"}, REJECTED),
            (acl(), REJECTED),
            (acl(owner, EVERYONE), REJECTED),
            (acl(owner, other), REJECTED),
            (acl(owner | EVERYONE), REJECTED),
            (acl(owner, permission="READ"), REJECTED),
            (acl(owner, Owner={"ID": other["ID"]}), REJECTED),
            (acl(EVERYONE) | {"ACL": "private"}, REJECTED),
            ({"ACL": "Private"}, "InvalidArgument"),
            ({}, "MissingSecurityHeader"),
        ]:
            assert error_code(put, Bucket=bucket, **target, **request) == code, request
    assert gateway.store.get(bucket, "key") == b"data"


@pytest.mark.parametrize(
    ("actions", "code"), [([], "AccessDenied"), (["s3:ListBucket"], "NoSuchKey")]
)
def test_the_acl_of_a_missing_key(gateway, bucket, shared_tenant, actions, code):
    client = gateway.client("s3", shared_tenant.user({"Action": ["s3:*ObjectAcl", *actions]}))
    absent = {"Bucket": bucket, "Key": "absent"}
    assert error_code(client.get_object_acl, **absent) == code
    assert error_code(client.put_object_acl, **absent, ACL="private") == code


def test_ignored_acls_grant_nothing_but_set_condition_keys(gateways, tenant):
    gateway = gateways("moto", "--ignore-acls")
    bucket, s3 = gateway.create_bucket(tenant.root), gateway.client("s3", tenant.root)
    key = {"Bucket": bucket, "Key": "key"}
    s3.put_object(**key, GrantRead=f"uri={EVERYONE['URI']}")
    plain = gateway.client("s3", writer(tenant, "public-read"))
    assert error_code(plain.put_object, **key, ACL="public-read") == "AccessDenied"
    assert error_code(plain.create_bucket, Bucket=unique("b"), ACL="public-read") == "AccessDenied"
    user = writer(tenant, "public-read", "s3:PutObjectAcl", "s3:PutBucketAcl")
    write_with(gateway, user, bucket, "public-read")
    s3.put_object_acl(**key, **acl(EVERYONE))
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    for target in (f"/{bucket}", f"/{bucket}/key", f"/{bucket}/new"):
        assert gateway.request(None, "GET", target).code == "AccessDenied"
        for server, who in [(gateway, tenant.root), (gateway.store, gateway.store.admin)]:
            response = server.request(who, "GET", f"{target}?acl")
            assert response.status == 200 and b"AllUsers" not in response.body

    denials = [
        {"Effect": "Deny", "Action": "s3:*", "Condition": {"StringLike": {name: pattern}}}
        for name, pattern in [("s3:x-amz-acl", "public-*"), ("s3:x-amz-grant-read", "*AllUsers*")]
    ]
    limited = gateway.client("s3", tenant.user({"Action": "s3:*"}, *denials))
    for put in (limited.put_object, limited.put_object_acl):
        put(**key, ACL="authenticated-read")
        for request in ({"ACL": "public-read"}, {"GrantRead": f"uri={EVERYONE['URI']}"}):
            assert error_code(put, **key, **request) == "AccessDenied"


def test_reads_drop_unknown_parameters(gateway, s3, bucket, shared_tenant):
    root, path = shared_tenant.root, f"/{bucket}/key"
    for query in ("v=3", "utm_source=", "1700000000", "id=7", "v=1&v=2", "v=%E9", "prefix=a"):
        assert gateway.request(root, "GET", f"{path}?{query}").body == b"data", query
        assert gateway.request(root, "HEAD", f"{path}?{query}").status == 200, query
    assert gateway.request(root, "GET", f"/{bucket}?prefix=k&v=3").keys() == ["key"]
    assert gateway.request(root, "GET", "/?delimiter=%2F&v=3").status == 200
    for method in ("PUT", "DELETE"):
        assert gateway.request(root, method, f"{path}?v=3").code == "NotImplemented"

    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "key"})
    assert gateway.request(None, "GET", f"{url}&v=3").code == "SignatureDoesNotMatch"
    signed = gateway.sign(root, "GET", f"{path}?v=3")
    assert gateway.request(None, "GET", f"{path}?v=4", signed).code == "SignatureDoesNotMatch"


def test_no_subresource_is_dropped(gateway, bucket, shared_tenant):
    model = botocore.session.get_session().get_service_model("s3")
    uris = [model.operation_model(name).http["requestUri"] for name in model.operation_names]
    pairs = [pair for uri in uris for pair in uri.partition("?")[2].split("&") if pair]
    names = {pair.partition("=")[0] for pair in pairs} | {"uploadId", "versionId", "partNumber"}
    assert "website" in names
    queries = [*names, *(name.upper() for name in names), "torrent%20", "Response-Content-Type=a"]
    for query in queries:
        response = gateway.request(shared_tenant.root, "GET", f"/{bucket}/key?{query}")
        assert response.body != b"data" and response.code != "SignatureDoesNotMatch", query
    assert gateway.request(None, "GET", f"/{bucket}/key?%74orrent").code == "NotImplemented"
    for query in ("Prefix=a", "list-type=2&marker=a"):
        assert gateway.request(shared_tenant.root, "GET", f"/{bucket}?{query}").status >= 400


def test_the_operations_of_minio_are_not_mistaken_for_reads(gateway, bucket, shared_tenant):
    for target in ("/key?lambdaArn=redact", "?events=s3%3A%2A&ping=10", "?replication-metrics=2"):
        response = gateway.request(shared_tenant.root, "GET", f"/{bucket}{target}")
        assert response.code == "NotImplemented", target
