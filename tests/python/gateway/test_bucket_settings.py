"""Bucket policies, Block Public Access, ACLs and regions."""

import pytest

from support.aws import assert_error, error_code
from support.gateway import on_stores, policy, unique

BLOCKS = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")


@pytest.fixture(scope="module")
def s3(gateway, shared_tenant):
    """A client for the root user of the account that owns `bucket`."""
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant, s3):
    """A new bucket with the object `key`."""
    name = gateway.create_bucket(shared_tenant.root)
    s3.put_object(Bucket=name, Key="key", Body=b"data")
    return name


def statement(bucket: str, principal, action="s3:*", **more) -> dict:
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    return {"Principal": principal, "Action": action, "Resource": resources} | more


def block(s3, bucket: str, *enabled: str) -> None:
    settings = {name: name in enabled for name in BLOCKS}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=settings)


def test_policy_is_validated_stored_and_deleted(gateway, s3, bucket, other_tenant):
    for call in (s3.get_bucket_policy, s3.get_bucket_policy_status):
        assert_error("NoSuchBucketPolicy", 404, call, Bucket=bucket)
    principal = {"AWS": other_tenant.id}
    for document, message in [
        ("", "Policies must be valid JSON"),
        ("{", ""),
        (policy(statement("elsewhere", principal)), "Policy has invalid resource"),
        (policy(statement(bucket, principal, "iam:*")), "Policy has invalid action"),
        (policy(statement(bucket, principal, Sid="a" * 30_000)), "maximum allowed size"),
        (policy(statement(bucket, principal, Sid="a" * 400_000)), ""),
    ]:
        request = {"Bucket": bucket, "Policy": document}
        assert message in assert_error("MalformedPolicy", 400, s3.put_bucket_policy, **request)

    document = policy(statement(bucket, principal))
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    as_in_aws = document.replace(other_tenant.id, other_tenant.root.arn)
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == as_in_aws
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"] == {"IsPublic": False}
    assert gateway.store.request(gateway.store.admin, "GET", f"/{bucket}?policy").status == 404
    s3.delete_bucket_policy(Bucket=bucket)
    assert_error("NoSuchBucketPolicy", 404, s3.get_bucket_policy, Bucket=bucket)


def test_only_the_root_user_is_exempt_from_a_policy_lockout(gateway, s3, bucket, shared_tenant):
    document = policy(statement(bucket, "*", Effect="Deny"))
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    admin = shared_tenant.user({"Action": "s3:*"})
    for method in ("GET", "DELETE"):
        assert gateway.request(admin, method, f"/{bucket}?policy").code == "AccessDenied"
    assert error_code(s3.get_object, Bucket=bucket, Key="key") == "AccessDenied"
    s3.put_bucket_policy(Bucket=bucket, Policy=s3.get_bucket_policy(Bucket=bucket)["Policy"])
    s3.delete_bucket_policy(Bucket=bucket)
    assert error_code(s3.get_object, Bucket=bucket, Key="key") is None


def test_cross_account_access_needs_both_policies(gateway, s3, bucket, other_tenant):
    allowed, unprivileged = other_tenant.user({"Action": "s3:*"}), other_tenant.user()
    document = policy(statement(bucket, {"AWS": other_tenant.id}))

    def policy_statuses() -> list[int]:
        calls = [("GET", b""), ("PUT", document.encode()), ("DELETE", b"")]
        return [gateway.request(allowed, m, f"/{bucket}?policy", body=b).status for m, b in calls]

    assert gateway.request(allowed, "GET", f"/{bucket}/key").status == 403
    assert gateway.request(allowed, "DELETE", f"/{bucket}?publicAccessBlock").status == 403
    assert policy_statuses() == [403] * 3
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    assert gateway.request(allowed, "GET", f"/{bucket}/key").body == b"data"
    assert gateway.request(unprivileged, "GET", f"/{bucket}/key").status == 403
    assert gateway.request(None, "GET", f"/{bucket}/key").status == 403
    assert policy_statuses() == [405] * 3
    for target in ("/key", "?publicAccessBlock", ""):
        assert gateway.request(allowed, "DELETE", f"/{bucket}{target}").status == 204


def test_block_public_access(gateway, s3, bucket, other_tenant):
    def settings() -> dict:
        return s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]

    def reads() -> list[int]:
        return [
            gateway.request(w, "GET", f"/{bucket}/key").status for w in (None, other_tenant.root)
        ]

    public = {"Bucket": bucket, "Policy": policy(statement(bucket, "*", "s3:GetObject"))}
    assert settings() == dict.fromkeys(BLOCKS, True)
    message = assert_error("AccessDenied", 403, s3.put_bucket_policy, **public)
    assert "BlockPublicPolicy" in message
    assert f"aws s3api delete-public-access-block --bucket {public['Bucket']}" in message
    assert reads() == [403, 403]

    block(s3, bucket, "RestrictPublicBuckets")
    assert [name for name, value in settings().items() if value] == ["RestrictPublicBuckets"]
    s3.put_bucket_policy(**public)
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"] == {"IsPublic": True}
    assert reads() == [403, 403]

    block(s3, bucket)
    assert settings() == dict.fromkeys(BLOCKS, False)
    assert reads() == [200, 200]
    for method, target in [("PUT", "/key"), ("GET", ""), ("GET", "/absent"), ("GET", "?policy")]:
        assert gateway.request(None, method, f"/{bucket}{target}").status == 403

    block(s3, bucket, *BLOCKS)
    assert reads() == [403, 403]
    s3.delete_public_access_block(Bucket=bucket)
    assert error_code(settings) == "NoSuchPublicAccessBlockConfiguration"
    assert reads() == [200, 200]


def test_anonymous_client_never_owns_or_manages_a_bucket(gateway, s3, bucket):
    block(s3, bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement(bucket, "*")))
    for method, target in [("GET", "/"), ("PUT", f"/{bucket}"), ("PUT", f"/{unique('anonymous')}")]:
        assert gateway.request(None, method, target).code == "AccessDenied"
    assert gateway.request(None, "DELETE", f"/{bucket}?policy").code == "AccessDenied"


def test_acls_are_disabled(s3, bucket, shared_tenant):
    owner = {"ID": shared_tenant.id}
    grants = [{"Grantee": owner | {"Type": "CanonicalUser"}, "Permission": "FULL_CONTROL"}]
    for acl in (s3.get_bucket_acl(Bucket=bucket), s3.get_object_acl(Bucket=bucket, Key="key")):
        assert (acl["Owner"], acl["Grants"]) == (owner, grants)
    assert_error("NoSuchKey", 404, s3.get_object_acl, Bucket=bucket, Key="absent")
    controls = s3.get_bucket_ownership_controls(Bucket=bucket)["OwnershipControls"]
    assert controls == {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls=controls)

    writer = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls=writer)
    assert s3.get_bucket_ownership_controls(Bucket=bucket)["OwnershipControls"] == controls
    for call, request in [
        (s3.put_bucket_acl, {"ACL": "public-read"}),
        (s3.put_object_acl, {"Key": "key", "ACL": "public-read"}),
        (s3.put_object, {"Key": "key", "GrantRead": "id=1"}),
    ]:
        assert_error("AccessControlListNotSupported", 400, call, Bucket=bucket, **request)
    with pytest.raises(s3.exceptions.ClientError, match="--ignore-acls"):
        s3.put_object(Bucket=bucket, Key="key", ACL="public-read")


@on_stores("moto", "garage", "seaweedfs")
def test_listings_name_the_owning_account(gateway, s3, bucket, shared_tenant):
    upload = s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    entries = [
        *s3.list_objects(Bucket=bucket)["Contents"],
        *s3.list_objects_v2(Bucket=bucket, FetchOwner=True)["Contents"],
        *s3.list_multipart_uploads(Bucket=bucket)["Uploads"],
        s3.list_parts(Bucket=bucket, Key="parts", UploadId=upload),
    ]
    # Stores differ in the listings that have an owner.
    assert {str(e["Owner"]) for e in entries if "Owner" in e} == {str({"ID": shared_tenant.id})}
    assert not any("Initiator" in entry for entry in entries)


def test_bucket_is_in_the_region_of_each_client(gateway, s3, shared_tenant):
    regional, bucket = gateway.client("s3", shared_tenant.root, "eu-west-1"), unique("regional")
    configuration = {"LocationConstraint": "eu-west-1"}
    regional.create_bucket(Bucket=bucket, CreateBucketConfiguration=configuration)
    for client, constraint in [(regional, "eu-west-1"), (s3, None)]:
        assert client.get_bucket_location(Bucket=bucket)["LocationConstraint"] == constraint
        assert client.head_bucket(Bucket=bucket)["BucketRegion"] == client.meta.region_name


@on_stores("moto", "garage", "seaweedfs")
def test_missing_configurations_have_their_error_codes(gateway, s3, bucket):
    assert_error("NoSuchCORSConfiguration", 404, s3.get_bucket_cors, Bucket=bucket)
    lifecycle = s3.get_bucket_lifecycle_configuration
    assert_error("NoSuchLifecycleConfiguration", 404, lifecycle, Bucket=bucket)
