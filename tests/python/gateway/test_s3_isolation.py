"""State and APIs of a store that lie outside the request that was authorized."""

import base64
import gzip
import hashlib

import pytest

from support.aws import assert_error
from support.gateway import on_stores, policy, running_gateway, running_store, unique


def hand_over(gateway, bucket: str, old, new) -> None:
    assert gateway.request(old.root, "DELETE", f"/{bucket}").status == 204
    assert gateway.request(new.root, "PUT", f"/{bucket}").status == 200


@pytest.fixture
def s3(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


@on_stores("seaweedfs")
def test_the_next_owner_does_not_inherit_a_lifecycle(gateway, s3, bucket, shared_tenant, tenant):
    rule = {"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 1}}
    request = {"Bucket": bucket, "LifecycleConfiguration": {"Rules": [rule]}}
    assert_error("NotImplemented", 501, s3.put_bucket_lifecycle_configuration, **request)
    assert_error("NotImplemented", 501, s3.delete_bucket_lifecycle, Bucket=bucket)
    gateway.store.client("s3", gateway.store.admin).put_bucket_lifecycle_configuration(**request)
    assert b"<Rule>" in gateway.request(shared_tenant.root, "GET", f"/{bucket}?lifecycle").body
    hand_over(gateway, bucket, shared_tenant, tenant)
    assert b"<Rule>" not in gateway.request(tenant.root, "GET", f"/{bucket}?lifecycle").body


@on_stores("minio")
def test_the_next_owner_does_not_inherit_uploads(gateway, s3, bucket, shared_tenant, tenant):
    upload = s3.create_multipart_upload(Bucket=bucket, Key="a b")["UploadId"]
    s3.upload_part(Bucket=bucket, Key="a b", UploadId=upload, PartNumber=1, Body=b"secret")
    hand_over(gateway, bucket, shared_tenant, tenant)
    parts = gateway.request(tenant.root, "GET", f"/{bucket}/a%20b?uploadId={upload}")
    assert parts.code == "NoSuchUpload"


@on_stores("moto")
def test_the_next_owner_does_not_inherit_tags(gateway, s3, bucket, shared_tenant, tenant):
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
    hand_over(gateway, bucket, shared_tenant, tenant)
    assert gateway.request(tenant.root, "GET", f"/{bucket}?tagging").code == "NoSuchTagSet"


@on_stores("seaweedfs")
def test_a_marker_does_not_change_the_listed_directory(gateway, s3, bucket):
    for key in ("home/a/hidden/x", "home/b/x", "later/x"):
        gateway.store.put(bucket, key, b"")

    def listed(marker: str) -> list[str]:
        page = s3.list_objects_v2(Bucket=bucket, Prefix="home/", Delimiter="/", StartAfter=marker)
        return [entry["Prefix"] for entry in page.get("CommonPrefixes", [])]

    assert listed("home/a/a") == ["home/b/"]
    assert listed("home/") == ["home/a/", "home/b/"]


@on_stores("seaweedfs")
@pytest.mark.parametrize("operation", ["list_objects", "list_objects_v2"])
def test_a_listing_continues_after_a_directory_of_versions(s3, bucket, operation):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("d/a", "d/b"):
        s3.put_object(Bucket=bucket, Key=key)
    pages = s3.get_paginator(operation).paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    assert list(pages.search("Contents[].Key")) == ["d/a", "d/b"]


@on_stores("seaweedfs")
def test_reading_an_object_does_not_reveal_its_tags(gateway, s3, bucket):
    s3.put_object(Bucket=bucket, Key="key", Tagging="label=secret")
    response = s3.get_object(Bucket=bucket, Key="key")
    assert response["TagCount"] == 1
    assert "secret" not in response["ResponseMetadata"]["HTTPHeaders"].values()


@on_stores("moto")
def test_an_anonymous_client_cannot_override_response_headers(gateway, s3, bucket):
    s3.put_object(Bucket=bucket, Key="key", Body=b"<script>", ContentType="text/plain")
    s3.delete_public_access_block(Bucket=bucket)
    grant = {"Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(grant))
    assert gateway.request(None, "GET", f"/{bucket}/key").status == 200
    response = gateway.request(None, "GET", f"/{bucket}/key?response-content-type=text%2Fhtml")
    assert response.code == "InvalidRequest"


def test_the_next_owner_cannot_use_an_upload_from_before_minio_restarted(tenant, other_tenant):
    with running_store("minio") as store, running_gateway(tenant.cluster, store) as gateway:
        ada, bob = (gateway.client("s3", who.root) for who in (tenant, other_tenant))

        def begin(s3, bucket: str, body: bytes) -> tuple[dict, dict]:
            upload = {"Bucket": bucket, "Key": "key"}
            upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
            etag = s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]
            return upload, {"Parts": [{"PartNumber": 1, "ETag": etag}]}

        bucket, kept = (gateway.create_bucket(tenant.root) for _ in range(2))
        left, parts = begin(ada, bucket, b"secret")
        resumed, resumed_parts = begin(ada, kept, b"kept")
        store.restart()
        hand_over(gateway, bucket, tenant, other_tenant)

        own, own_parts = begin(bob, bucket, b"own")
        for prefix in ("", "key"):
            uploads = bob.list_multipart_uploads(Bucket=bucket, Prefix=prefix)["Uploads"]
            assert [upload["UploadId"] for upload in uploads] == [own["UploadId"]]
        assert_error("NoSuchUpload", 404, bob.list_parts, **left)
        assert_error("NoSuchUpload", 404, bob.upload_part, **left, PartNumber=2, Body=b"")
        complete = bob.complete_multipart_upload
        assert_error("NoSuchUpload", 404, complete, **left, MultipartUpload=parts)
        assert store.get(bucket, "key") is None

        complete(**own, MultipartUpload=own_parts)
        ada.complete_multipart_upload(**resumed, MultipartUpload=resumed_parts)
        assert (store.get(bucket, "key"), store.get(kept, "key")) == (b"own", b"kept")


@on_stores("moto", "minio", "seaweedfs")
def test_a_lock_and_a_tag_count_are_shown_only_with_their_permissions(gateway, s3, shared_tenant):
    target = {"Bucket": unique("locked"), "Key": "key"}
    s3.create_bucket(Bucket=target["Bucket"], ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": "2100-01-01T00:00:00Z"}
    s3.put_object(**target, **lock, ObjectLockLegalHoldStatus="ON", Tagging="a=b", Body=b"x")
    for action, expected in [
        ("s3:GetObject", set()),
        ("s3:GetObjectRetention", set(lock)),
        ("s3:GetObjectLegalHold", {"ObjectLockLegalHoldStatus"}),
        ("s3:GetObjectTagging", {"TagCount"}),
    ]:
        user = gateway.client("s3", shared_tenant.user({"Action": ["s3:GetObject", action]}))
        read, head = user.get_object(**target), user.head_object(**target)
        assert read["Body"].read() == b"x"
        assert read.keys() & {*lock, "ObjectLockLegalHoldStatus", "TagCount"} == expected
        assert head.keys() & {*lock, "ObjectLockLegalHoldStatus"} == expected - {"TagCount"}


@on_stores("seaweedfs")
def test_a_copy_does_not_import_locks_or_tags(gateway, s3, shared_tenant):
    bucket = unique("locked")
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2100-01-01T00:00:00Z"}
    source = {"Bucket": bucket, "Key": "source"}
    s3.put_object(**source, **lock, ObjectLockLegalHoldStatus="ON", Tagging="approved=yes")
    user = gateway.client("s3", shared_tenant.user({"Action": ["s3:GetObject", "s3:PutObject"]}))
    copy = {"Bucket": bucket, "Key": "copy"}
    version = user.copy_object(**copy, CopySource=source, TaggingDirective="REPLACE")["VersionId"]
    assert s3.get_object_tagging(**copy)["TagSet"] == []
    s3.delete_object(**copy, VersionId=version)
    s3.copy_object(**copy, CopySource=source, ObjectLockLegalHoldStatus="OFF")
    assert s3.head_object(**copy)["ObjectLockLegalHoldStatus"] == "OFF"


@on_stores("seaweedfs")
def test_a_streamed_copy_honors_its_parameters(gateway, s3, bucket):
    source, copy = {"Bucket": bucket, "Key": "d/a b"}, {"Bucket": bucket, "Key": "copy"}
    assert_error("NoSuchKey", 404, s3.copy_object, **copy, CopySource=source)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    body, metadata = gzip.compress(b"old"), {"ContentEncoding": "gzip", "Metadata": {"a": "1"}}
    old = s3.put_object(**source, Body=body, **metadata, Tagging="k=v")
    new = s3.put_object(**source, Body=b"new", **metadata | {"ContentEncoding": "identity"})

    result = s3.copy_object(**copy, CopySource=source | {"VersionId": old["VersionId"]})
    assert result["CopyObjectResult"]["ETag"] == old["ETag"]
    assert result["CopySourceVersionId"] == old["VersionId"]
    stored = s3.get_object(**copy)
    assert stored["Body"].read() == body
    assert stored.items() >= (metadata | {"TagCount": 1}).items()

    s3.copy_object(**copy, CopySource=copy, MetadataDirective="REPLACE", Metadata={"b": "2"})
    assert s3.head_object(**copy)["Metadata"] == {"b": "2"}
    for condition in ({"CopySourceIfMatch": old["ETag"]}, {"CopySourceIfNoneMatch": new["ETag"]}):
        assert_error(
            "PreconditionFailed", 412, s3.copy_object, **copy, CopySource=source, **condition
        )
    s3.delete_object(**source)
    for key in ("d/a b", "d"):
        assert_error("NoSuchKey", 404, s3.copy_object, **copy, CopySource=source | {"Key": key})


@on_stores("seaweedfs")
def test_a_marker_does_not_reveal_the_object_of_the_same_name(gateway, s3, bucket, shared_tenant):
    s3.put_object(Bucket=bucket, Key="pin", Body=b"1234")
    user = shared_tenant.user({"Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/pin/*"})
    assert gateway.request(user, "PUT", f"/{bucket}/pin/x").status == 200
    for method in ("HEAD", "GET"):
        assert gateway.request(user, method, f"/{bucket}/pin/").status == 403


@on_stores("moto", "garage", "seaweedfs", "minio")
def test_a_write_once_policy_prevents_overwrites(gateway, bucket, shared_tenant):
    conditional = {"Action": "s3:PutObject", "Condition": {"Null": {"s3:if-none-match": False}}}
    user = shared_tenant.user({"Action": "s3:GetObject"}, conditional)
    gateway.store.put(bucket, "key", b"original")
    gateway.store.put(bucket, "source", b"other")
    for value in ("*", '"other"'):
        for copy in ({}, {"x-amz-copy-source": f"{bucket}/source"}):
            gateway.request(user, "PUT", f"/{bucket}/key", copy | {"if-none-match": value})
            assert gateway.store.get(bucket, "key") == b"original"
    created = gateway.request(user, "PUT", f"/{bucket}/new", {"if-none-match": "*"})
    assert created.status == (501 if gateway.store.kind == "garage" else 200)


@on_stores("moto")
@pytest.mark.parametrize("mode", ["GOVERNANCE", "COMPLIANCE"])
def test_retention_cannot_be_weakened(gateway, s3, shared_tenant, mode):
    def until(year: int, mode: str = mode) -> dict:
        return {"Mode": mode, "RetainUntilDate": f"{year}-01-01T00:00:00Z"}

    key = {"Bucket": unique("locked"), "Key": "a b"}
    s3.create_bucket(Bucket=key["Bucket"], ObjectLockEnabledForBucket=True)
    version = s3.put_object(**key)["VersionId"]
    user = gateway.client("s3", shared_tenant.user({"Action": "s3:PutObjectRetention"}))
    for year in (2100, 2101):
        user.put_object_retention(**key, Retention=until(year))
    s3.put_object(**key)
    key["VersionId"] = version
    other = "COMPLIANCE" if mode == "GOVERNANCE" else "GOVERNANCE"
    for weaker in (until(2100), until(2102, other), {"Mode": mode}):
        assert_error("AccessDenied", 403, user.put_object_retention, **key, Retention=weaker)
    bypass = key | {"Retention": until(2099), "BypassGovernanceRetention": True}
    assert_error("AccessDenied", 403, user.put_object_retention, **bypass)
    if mode == "GOVERNANCE":
        s3.put_object_retention(**bypass)
    else:
        assert_error("AccessDenied", 403, s3.put_object_retention, **bypass)
    suspend = {"Bucket": key["Bucket"], "VersioningConfiguration": {"Status": "Suspended"}}
    assert_error("InvalidBucketState", 409, s3.put_bucket_versioning, **suspend)


@on_stores("moto")
def test_suspended_versioning_does_not_expose_versions(gateway, s3, bucket, shared_tenant):
    key, new = ({"Bucket": bucket, "Key": name} for name in ("a +b", "a"))
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    version = s3.put_object(**key)["VersionId"]
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    actions = ["s3:DeleteObject", "s3:GetObject", "s3:PutObject"]
    user = gateway.client("s3", shared_tenant.user({"Action": actions}))
    user.put_object(**new)
    batch = {"Objects": [{"Key": "a"}, {"Key": key["Key"]}]}
    assert_error("AccessDenied", 403, user.delete_object, **key)
    assert_error("AccessDenied", 403, user.delete_objects, Bucket=bucket, Delete=batch)
    assert_error("AccessDenied", 403, user.put_object, **key)
    assert_error("AccessDenied", 403, user.copy_object, **key, CopySource=new)
    user.delete_object(**new)
    assert [v["VersionId"] for v in s3.list_object_versions(Bucket=bucket)["Versions"]] == [version]
    s3.delete_object(**key)


@on_stores("minio")
def test_a_copy_does_not_inherit_the_storage_class(s3, bucket):
    source, copy = ({"Bucket": bucket, "Key": key} for key in ("source", "copy"))
    reduced = {"StorageClass": "REDUCED_REDUNDANCY"}
    s3.put_object(**source, **reduced)
    s3.copy_object(**copy, CopySource=source)
    assert s3.head_object(**copy).get("StorageClass", "STANDARD") == "STANDARD"
    s3.copy_object(**copy, CopySource=source, **reduced)
    assert s3.head_object(**copy).items() >= reduced.items()


@on_stores("minio")
def test_a_version_id_has_one_spelling(gateway, s3, bucket, shared_tenant):
    key = {"Bucket": bucket, "Key": "key"}
    s3.put_object(**key)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    version = s3.put_object(**key)["VersionId"]
    others = {"StringNotEquals": {"s3:versionid": [version, "null"]}}
    user = gateway.client("s3", shared_tenant.user({"Action": "s3:*", "Condition": others}))
    nil = "00000000-0000-0000-0000-000000000000"
    for alias in (version.upper(), version.replace("-", ""), f"x{version}x", nil):
        target = {"Key": "key", "VersionId": alias}
        assert_error("InvalidArgument", 400, user.get_object, **key | target)
        assert_error("InvalidArgument", 400, user.copy_object, **key, CopySource=key | target)
        batch = {"Objects": [target]}
        result = user.delete_objects(Bucket=bucket, Delete=batch)
        assert [error["Code"] for error in result["Errors"]] == ["InvalidArgument"]
        assert "Deleted" not in result
    for canonical in (version, "null"):
        s3.get_object(**key, VersionId=canonical)


def test_an_unrecognized_store_does_not_pass_on_state(gateways, shared_tenant, tenant):
    gateway = gateways("minio", "--upstream-kind", "other")
    s3 = gateway.client("s3", shared_tenant.root)
    store = gateway.store.client("s3", gateway.store.admin)
    bucket = gateway.create_bucket(shared_tenant.root)
    source, copy = ({"Bucket": bucket, "Key": key} for key in ("source", "copy"))
    upload = s3.create_multipart_upload(**copy)["UploadId"]
    hand_over(gateway, bucket, shared_tenant, tenant)
    s3 = gateway.client("s3", tenant.root)
    assert_error("NoSuchUpload", 404, s3.list_parts, **copy, UploadId=upload)

    store.put_object(**source, Tagging="approved=yes", StorageClass="REDUCED_REDUNDANCY")
    s3.copy_object(**copy, CopySource=source)
    assert store.get_object_tagging(**copy)["TagSet"] == []
    assert store.head_object(**copy).get("StorageClass", "STANDARD") == "STANDARD"


@on_stores("minio")
def test_an_upload_id_is_not_a_path(gateway, s3, bucket, tenant):
    victim, content = gateway.create_bucket(tenant.root), bytes(256 << 10)
    gateway.store.put(victim, "key", content)
    s3.create_multipart_upload(Bucket=bucket, Key="key")
    forged = base64.urlsafe_b64encode(f"x.../../../{victim}/key".encode()).decode().rstrip("=")
    part = {"Bucket": bucket, "Key": "key", "UploadId": forged, "PartNumber": 1}
    assert_error("NoSuchUpload", 404, s3.upload_part, **part, Body=b"x" * len(content))
    assert gateway.store.get(victim, "key") == content


@on_stores("minio")
def test_a_listing_position_is_not_a_path(gateway, s3, bucket, tenant):
    victim, keys = gateway.create_bucket(tenant.root), ["a", "b.txt", "c[1]/d", "e"]
    for key in keys:
        gateway.store.put(bucket, key, b"")
    marker = f"a[minio_cache:v2,return:,id:../../../../{victim}/injected]"
    token = base64.b64encode(marker.encode()).decode()
    assert_error("InvalidArgument", 400, s3.list_objects_v2, Bucket=bucket, ContinuationToken=token)
    for options in ("v2,return:,id:..]", "v2", "v2,p:-1]"):
        marker = f"a[minio_cache:{options}"
        assert_error("InvalidArgument", 400, s3.list_objects, Bucket=bucket, Marker=marker)
    for operation in ("list_objects", "list_objects_v2", "list_object_versions"):
        paginator = s3.get_paginator(operation)
        pages = paginator.paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
        assert list(filter(None, pages.search("(Contents || Versions)[].Key"))) == keys


@on_stores("seaweedfs")
def test_a_part_is_not_copied_from_a_noncurrent_version(gateway, s3, bucket, shared_tenant):
    for key in ("deleted", "replaced", "unchanged"):
        gateway.store.put(bucket, key, b"old")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.delete_object(Bucket=bucket, Key="deleted")
    gateway.store.put(bucket, "replaced", b"new")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    actions = ["s3:GetObject", "s3:ListBucket", "s3:PutObject"]
    user = gateway.client("s3", shared_tenant.user({"Action": actions}))

    def copy(source: str) -> bytes:
        upload = {"Bucket": bucket, "Key": f"{source}-copy"}
        upload["UploadId"] = user.create_multipart_upload(**upload)["UploadId"]
        part = user.upload_part_copy(**upload, PartNumber=1, CopySource=f"{bucket}/{source}")
        parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
        user.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        return gateway.store.get(bucket, upload["Key"])

    assert copy("replaced") == b"new"
    assert copy("unchanged") == b"old"
    assert_error("NoSuchKey", 404, copy, source="deleted")


@on_stores("seaweedfs")
def test_an_upload_that_was_never_created_is_rejected(gateway, s3, bucket):
    gateway.store.put(bucket, "source", b"data")
    upload = {"Bucket": bucket, "Key": "key", "UploadId": f"{hashlib.sha1(b'key').hexdigest()}_0"}
    part = upload | {"PartNumber": 1, "CopySource": f"{bucket}/source"}
    assert_error("NoSuchUpload", 404, s3.upload_part_copy, **part)
    # A copy that overlaps `AbortMultipartUpload` can leave such a part.
    copied = gateway.store.client("s3", gateway.store.admin).upload_part_copy(**part)
    parts = {"Parts": [{"PartNumber": 1, "ETag": copied["CopyPartResult"]["ETag"]}]}
    assert_error("NoSuchUpload", 404, s3.complete_multipart_upload, **upload, MultipartUpload=parts)


@on_stores("moto", "garage", "seaweedfs", "minio")
def test_only_a_cors_rule_lets_another_origin_read(gateway, s3, bucket, shared_tenant):
    def allowed(origin: str) -> str | None:
        response = gateway.request(shared_tenant.root, "GET", f"/{bucket}", {"origin": origin})
        assert response.status == 200
        return response.headers["access-control-allow-origin"]

    assert allowed("https://app.test") is None
    rule = {"AllowedOrigins": ["https://app.test"], "AllowedMethods": ["GET"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    assert allowed("https://app.test") == "https://app.test"
    assert allowed("https://other.test") is None


@on_stores("garage")
def test_a_token_does_not_reveal_keys_before_the_prefix(gateway, s3, bucket):
    keys = ["home/a/x", "home/b", "home/c/x"]
    for key in ("a/secret", *keys):
        gateway.store.put(bucket, key, b"")
    listing = {"Bucket": bucket, "Prefix": "home/"}
    for bound in "[]":
        for guess in (b"a/r", b"a/t", b"home", b""):
            token = bound + base64.b64encode(guess).decode()
            request = listing | {"ContinuationToken": token}
            assert_error("InvalidArgument", 400, s3.list_objects_v2, **request)
    paginator = s3.get_paginator("list_objects_v2")
    pages = paginator.paginate(**listing, Delimiter="/", PaginationConfig={"PageSize": 1})
    entries = pages.search("[Contents[].Key, CommonPrefixes[].Prefix][]")
    assert list(filter(None, entries)) == ["home/a/", "home/b", "home/c/"]


@on_stores("garage")
@pytest.mark.parametrize(
    ("action", "field"),
    [("Expiration", "Days"), ("AbortIncompleteMultipartUpload", "DaysAfterInitiation")],
)
def test_a_lifecycle_period_cannot_overflow(s3, bucket, action, field):
    def put(days: int) -> None:
        rule = {"Status": "Enabled", "Filter": {"Prefix": "a"}, action: {field: days}}
        configuration = {"Rules": [rule]}
        s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration=configuration)

    put(2**31 - 1)
    for days in (2**31, 2**53, -1):
        assert_error("MalformedXML", 400, put, days=days)


@on_stores("seaweedfs")
def test_a_lock_on_the_null_version_is_rejected(s3, bucket):
    retention = {"Mode": "COMPLIANCE", "RetainUntilDate": "2100-01-01T00:00:00Z"}
    locks = {
        "retained": (s3.put_object_retention, {"Retention": retention}),
        "held": (s3.put_object_legal_hold, {"LegalHold": {"Status": "ON"}}),
    }
    for key in locks:
        s3.put_object(Bucket=bucket, Key=key)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    enabled = {"ObjectLockEnabled": "Enabled"}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=enabled)
    for key, (put, lock) in locks.items():
        null = {"Bucket": bucket, "Key": key, "VersionId": "null"}
        assert_error("NotImplemented", 501, put, **null, **lock)
