"""Keys with a tab or carriage return, and prefixes that no key can have."""

from urllib.parse import unquote
from xml.etree import ElementTree

import pytest

from support.aws import error_code
from support.gateway import on_stores

KEYS = sorted(["d/\ta", "d/\rb", "d/Icon\r", "d/x\t/y"])
# The keys that a store or an XML parser could take them for.
LOOKALIKES = sorted(["d/a", "d/b", "d/Icon", "d/Icon\n", "d/x/y"])
TESTED = ("garage", "minio", "seaweedfs", "moto")


@pytest.fixture
def s3(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


@on_stores(*TESTED)
def test_a_tab_or_carriage_return_is_kept(gateway, s3, bucket, shared_tenant):
    for key in KEYS:
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    # moto's `NextMarker` is a hash instead of a key.
    version_1 = [] if gateway.store.kind == "moto" else ["list_objects"]
    for operation in [*version_1, "list_objects_v2"]:
        paginator = s3.get_paginator(operation)
        pages = paginator.paginate(Bucket=bucket, Prefix="d/", PaginationConfig={"PageSize": 1})
        assert [entry["Key"] for page in pages for entry in page.get("Contents", [])] == KEYS
    # boto3 always asks for `encoding-type=url`.
    for query in ("list-type=2", "marker=d%2F&prefix=d%2F", "versions="):
        body = gateway.request(shared_tenant.root, "GET", f"/{bucket}?{query}").body
        assert sorted(e.text for e in ElementTree.fromstring(body).findall(".//{*}Key")) == KEYS

    # moto cannot store a line feed.
    others = [key for key in LOOKALIKES if gateway.store.kind != "moto" or "\n" not in key]
    for key in others:
        gateway.store.put(bucket, key, b"other")
    for key in KEYS:
        s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": key})
        assert gateway.store.get(bucket, "copy") == key.encode()
    name = {"Bucket": bucket, "Key": "d/Icon\r"}
    upload = name | {"UploadId": s3.create_multipart_upload(**name)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"new")["ETag"]}]
    completed = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert completed["Key"] == name["Key"] and s3.get_object(**name)["Body"].read() == b"new"

    result = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in KEYS]})
    assert sorted(entry["Key"] for entry in result["Deleted"]) == KEYS
    assert [gateway.store.get(bucket, key) for key in KEYS] == [None] * len(KEYS)
    assert {gateway.store.get(bucket, key) for key in others} == {b"other"}


@on_stores("minio", "seaweedfs", "rclone")
def test_other_keys_are_still_rejected(gateway, s3, bucket, shared_tenant):
    untested = ["Icon\r", "a\tb"] if gateway.store.kind == "rclone" else []
    for key in ["a\nb", "a\x0bb", "a/..\r/b", "a/\t./b", "\t/a", *untested]:
        assert error_code(s3.put_object, Bucket=bucket, Key=key) == "InvalidArgument", key
    unencoded = {"x-amz-copy-source": f"{bucket}/a\tb"}
    assert gateway.request(shared_tenant.root, "PUT", f"/{bucket}/c", unencoded).status == 400
    assert gateway.store.keys(bucket) == []


@on_stores("garage", "minio", "seaweedfs")
def test_a_prefix_that_no_key_can_have_lists_nothing(gateway, s3, bucket, shared_tenant):
    s3.put_object(Bucket=bucket, Key="a/b")
    for prefix in ("/", "/a/", "a\0", "a" * 1025):
        for call in (s3.list_objects, s3.list_objects_v2, s3.list_object_versions):
            page = call(Bucket=bucket, Prefix=prefix, Delimiter="/")
            assert (unquote(page["Prefix"]), page["IsTruncated"]) == (prefix, False)
            assert not {"Contents", "CommonPrefixes", "Versions"} & set(page)
    assert s3.list_objects_v2(Bucket=bucket, Prefix="/", StartAfter="/a")["KeyCount"] == 0
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket, Prefix="/")

    listing = {"Bucket": bucket, "Prefix": "/"}
    outsider = gateway.client("s3", shared_tenant.user())
    assert error_code(outsider.list_objects, **listing) == "AccessDenied"
    assert error_code(s3.list_objects, **listing, ExpectedBucketOwner="9" * 12) == "AccessDenied"
    assert error_code(s3.list_objects, Bucket="no-such-bucket", Prefix="/") == "NoSuchBucket"


@on_stores("minio")
def test_a_rejected_prefix_of_valid_keys_is_not_reported_as_empty(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a/.profile")
    assert error_code(s3.list_objects, Bucket=bucket, Prefix="a/.") == "InvalidArgument"
    assert "Contents" not in s3.list_objects(Bucket=bucket, Prefix="a/./")


@on_stores("seaweedfs")
# A listing could not continue from the first two, and could skip the third.
@pytest.mark.parametrize("key", ["\t/", "d/\r/", "d/\t"], ids=ascii)
def test_a_key_that_would_break_listings_is_rejected(s3, bucket, key):
    assert error_code(s3.put_object, Bucket=bucket, Key=key) == "InvalidArgument"


@on_stores("garage")
def test_a_lifecycle_rule_keeps_a_carriage_return(s3, bucket):
    rule = {"Status": "Enabled", "Filter": {"Prefix": "Icon\r"}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == [rule]
