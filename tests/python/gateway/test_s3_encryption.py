"""A request does not satisfy a policy with a header that the store would ignore."""

import base64
import hashlib
import os
import secrets
import subprocess
import urllib.parse

import pytest

from support.aws import assert_error, error_code
from support.gateway import STORES, on_stores, unique

SSE = "x-amz-server-side-encryption"
KEY_ARN = "arn:aws:kms:us-east-1:111122223333:key/1234"
KEY = b"k" * 32
AES, KMS, DSSE = ({SSE: algorithm} for algorithm in ("AES256", "aws:kms", "aws:kms:dsse"))
KEY_ID = {f"{SSE}-aws-kms-key-id": KEY_ARN}
CONTEXT = {f"{SSE}-context": base64.b64encode(b'{"a":"b"}').decode()}
BUCKET_KEY = {f"{SSE}-bucket-key-enabled": "true"}
CUSTOMER = {
    f"{SSE}-customer-algorithm": "AES256",
    f"{SSE}-customer-key": base64.b64encode(KEY).decode(),
    f"{SSE}-customer-key-md5": base64.b64encode(hashlib.md5(KEY).digest()).decode(),
}
INVALID = [
    *(algorithm | option for algorithm in ({}, AES) for option in (KEY_ID, CONTEXT, BUCKET_KEY)),
    *({name: value} for name, value in CUSTOMER.items()),
]
IGNORED = {
    "garage": [AES, KMS, KMS | KEY_ID, DSSE],
    "minio": [DSSE, KMS | BUCKET_KEY],
    "moto": [CUSTOMER, KMS | CONTEXT],
    "rclone": [AES, KMS, KMS | KEY_ID, DSSE, CUSTOMER],
    "seaweedfs": [DSSE, DSSE | KEY_ID],
}


@pytest.fixture
def s3(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


def copies_on_disk(store, text: str) -> int:
    found = subprocess.run(["grep", "-raoF", text, store.folder], capture_output=True, check=False)
    return len(found.stdout.splitlines())


def upload_copy(s3, target: dict, source: dict, **options) -> None:
    """Writes `target` as a multipart upload of one copied part."""
    upload = target | {"UploadId": s3.create_multipart_upload(**target, **options)["UploadId"]}
    part = s3.upload_part_copy(**upload, PartNumber=1, **source)["CopyPartResult"]
    parts = [{"PartNumber": 1, "ETag": part["ETag"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


@on_stores(*STORES)
def test_encryption_that_would_be_ignored_is_rejected(gateway, bucket, shared_tenant):
    gateway.store.put(bucket, "source", b"data")
    path, source = f"/{bucket}/key", {"x-amz-copy-source": f"{bucket}/source"}
    # A store's lack of AES256 is reported before a conflict with another header.
    lacks_aes = gateway.store.kind in ("garage", "rclone")
    cases = [
        (h, "NotImplemented" if lacks_aes and AES.items() <= h.items() else "InvalidArgument")
        for h in INVALID
    ]
    cases += [(headers, "NotImplemented") for headers in IGNORED[gateway.store.kind]]
    if gateway.store.kind in ("seaweedfs", "minio", "moto"):
        cases.append((AES | CUSTOMER, "InvalidArgument"))
    for headers, code in cases:
        query = urllib.parse.urlencode(sorted(headers.items()))
        for request in (
            ("PUT", path, headers, b"data"),
            ("PUT", f"{path}?{query}", {}, b"data"),
            ("PUT", path, headers | source),
            ("POST", f"{path}?uploads", headers),
        ):
            assert gateway.request(shared_tenant.root, *request).code == code, request
    assert gateway.store.keys(bucket) == ["source"]


@pytest.mark.parametrize(
    ("gateway", "headers"),
    [("seaweedfs", AES), ("seaweedfs", CUSTOMER), ("garage", CUSTOMER)],
    indirect=["gateway"],
)
def test_accepted_encryption_is_applied(gateway, bucket, shared_tenant, headers):
    root, text = shared_tenant.root, secrets.token_hex()
    body, key = text.encode() + os.urandom(8192), CUSTOMER if headers is CUSTOMER else {}
    source = {name.replace("x-amz-", "x-amz-copy-source-"): value for name, value in key.items()}
    source["x-amz-copy-source"] = f"{bucket}/key"
    assert gateway.request(root, "PUT", f"/{bucket}/key", headers, body).status == 200
    assert gateway.request(root, "PUT", f"/{bucket}/copy", headers | source).status == 200
    assert gateway.request(root, "GET", f"/{bucket}/copy", key).body == body
    assert copies_on_disk(gateway.store, text) == 0


@on_stores("seaweedfs")
@pytest.mark.parametrize("is_default", [False, True], ids=["header", "default"])
def test_a_copied_part_is_encrypted(gateway, s3, bucket, is_default):
    text, target = secrets.token_hex(), {"Bucket": bucket, "Key": "copy"}
    body = text.encode() + os.urandom(8192)
    gateway.store.put(bucket, "source", body)
    assert copies_on_disk(gateway.store, text) == 1
    if is_default:
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": rules})
    options = {} if is_default else {"ServerSideEncryption": "AES256"}
    upload_copy(s3, target, {"CopySource": f"{bucket}/source"}, **options)
    assert copies_on_disk(gateway.store, text) == 1
    assert s3.get_object(**target)["Body"].read() == body


@on_stores("seaweedfs")
def test_a_copied_part_honors_its_range(gateway, s3, bucket):
    gateway.store.put(bucket, "source", b"0123456789")
    target = {"Bucket": bucket, "Key": "copy"}

    def copy(text: str) -> None:
        upload_copy(s3, target, {"CopySource": f"{bucket}/source", "CopySourceRange": text})

    copy("bytes=2-9")
    assert gateway.store.get(bucket, "copy") == b"23456789"
    for text in ("bytes=2-10", "bytes=2-", "bytes=-2"):
        assert_error("InvalidArgument", 400, copy, text=text)


@on_stores("seaweedfs")
def test_a_multipart_upload_with_a_customer_key_has_no_clear_part(
    gateway, s3, bucket, shared_tenant
):
    text, key = secrets.token_hex(), {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": KEY}
    bodies = [text.encode() + os.urandom(size) for size in (5 << 20, 8192)]
    source, target = ({"Bucket": bucket, "Key": name} for name in ("source", "key"))
    s3.put_object(**source, **key, Body=bodies[1])
    copy = {"CopySource": source} | {f"CopySource{name}": value for name, value in key.items()}
    upload = target | {"UploadId": s3.create_multipart_upload(**target, **key)["UploadId"]}
    first = s3.upload_part(**upload, **key, PartNumber=1, Body=bodies[0])
    second = s3.upload_part_copy(**upload, **key, **copy, PartNumber=2)["CopyPartResult"]

    # The store accepts a part without the key, which a policy can rule out.
    s3.upload_part(**upload, PartNumber=3, Body=bodies[1])
    required = {"Null": {f"s3:{SSE}-customer-algorithm": False}}
    strict = gateway.client("s3", shared_tenant.user({"Action": "s3:*", "Condition": required}))
    assert_error("AccessDenied", 403, strict.upload_part, **upload, PartNumber=3, Body=bodies[1])
    assert copies_on_disk(gateway.store, text) == 0

    parts = [{"PartNumber": n, "ETag": part["ETag"]} for n, part in enumerate((first, second), 1)]
    strict.complete_multipart_upload(**upload, **key, MultipartUpload={"Parts": parts})
    assert s3.get_object(**target, **key)["Body"].read() == b"".join(bodies)
    assert_error("InvalidArgument", 400, s3.get_object, **target)


@on_stores("seaweedfs", "moto")
def test_default_encryption_that_would_be_ignored_is_rejected(s3, bucket):
    def rule(algorithm: str, **more) -> dict:
        return {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm} | more}

    def put(*rules: dict) -> str | None:
        configuration = {"ServerSideEncryptionConfiguration": {"Rules": rules}}
        return error_code(s3.put_bucket_encryption, Bucket=bucket, **configuration)

    assert put(rule("AES256", KMSMasterKeyID=KEY_ARN)) == "InvalidArgument"
    assert put(rule("AES256"), rule("aws:kms")) == "MalformedXML"
    blocked = {"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}
    assert put(rule("AES256") | blocked) == "NotImplemented"
    assert put(rule("AES256") | {"BucketKeyEnabled": True}) is None
    assert put(rule("aws:kms", KMSMasterKeyID=KEY_ARN)) is None


@on_stores("moto")
def test_a_lock_that_would_be_ignored_is_rejected(s3):
    key = {"Bucket": unique("locked"), "Key": "key"}
    s3.create_bucket(Bucket=key["Bucket"], ObjectLockEnabledForBucket=True)
    mode, date = {"ObjectLockMode": "COMPLIANCE"}, {"ObjectLockRetainUntilDate": "2100-01-01"}
    assert_error("NotImplemented", 501, s3.create_multipart_upload, **key, **mode, **date)
    assert_error("InvalidArgument", 400, s3.put_object, **key, **mode)
    digest = base64.b64encode(hashlib.md5(b"").digest()).decode()
    s3.put_object(**key, **mode, **date, ContentMD5=digest)


@pytest.mark.parametrize(
    ("gateway", "method", "target", "name", "ignored", "applied"),
    [
        ("garage", "PUT", "/key", "x-amz-storage-class", "GLACIER", "STANDARD"),
        ("garage", "GET", "", "max-keys", "0", "1"),
        ("minio", "PUT", "/key", "x-amz-website-redirect-location", "/a", None),
        ("rclone", "GET", "", "max-keys", "0", "1"),
        ("rclone", "GET", "", "delimiter", "-", "/"),
        ("seaweedfs", "PUT", "/dir/", "x-amz-storage-class", "GLACIER", "STANDARD"),
        ("seaweedfs", "GET", "?versions", "max-keys", "0", "1"),
    ],
    indirect=["gateway"],
)
def test_an_ignored_value_sets_no_condition_key(
    gateway, bucket, shared_tenant, method, target, name, ignored, applied
):
    user = shared_tenant.user({"Action": "s3:*", "Condition": {"Null": {f"s3:{name}": False}}})

    def status(who, value: str) -> int:
        query = ("&" if "?" in target else "?") + urllib.parse.urlencode({name: value})
        return gateway.request(who, method, f"/{bucket}{target}{query}").status

    assert (status(user, ignored), status(shared_tenant.root, ignored)) == (403, 200)
    assert applied is None or status(user, applied) == 200


@on_stores("seaweedfs")
def test_a_directory_marker_has_no_lock_or_tags(gateway, s3, shared_tenant):
    bucket = unique("locked")
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    hold = {"Bucket": bucket, "Key": "dir/", "ObjectLockLegalHoldStatus": "ON"}
    assert_error("NotImplemented", 501, s3.put_object, **hold)
    tagged = {"StringEquals": {"s3:RequestObjectTag/a": "b"}}
    user = gateway.client("s3", shared_tenant.user({"Action": "s3:*", "Condition": tagged}))
    assert_error("AccessDenied", 403, user.put_object, Bucket=bucket, Key="dir/", Tagging="a=b")
    user.put_object(Bucket=bucket, Key="file", Tagging="a=b")
    s3.put_object(Bucket=bucket, Key="dir/", Tagging="a=b")


@on_stores("minio", "seaweedfs", "moto")
def test_if_match_does_not_create_an_object(gateway, s3, bucket):
    key = {"Bucket": bucket, "Key": "key"}
    assert error_code(s3.put_object, **key, IfMatch='"1"') in ("NoSuchKey", "PreconditionFailed")
    assert gateway.store.keys(bucket) == []
    s3.put_object(**key, Body=b"new", IfMatch=s3.put_object(**key)["ETag"])


def test_an_unrecognized_store_may_or_may_not_apply_a_storage_class(gateways, tenant):
    gateway = gateways("minio", "--upstream-kind", "other")
    target = f"/{gateway.create_bucket(tenant.root)}/key"
    headers = {"x-amz-storage-class": "REDUCED_REDUNDANCY"}
    for operator, value, status in (
        ("StringEquals", "REDUCED_REDUNDANCY", 403),
        ("StringNotEquals", "REDUCED_REDUNDANCY", 403),
        ("StringNotEquals", "GLACIER", 200),
    ):
        condition = {operator: {"s3:x-amz-storage-class": value}}
        user = tenant.user({"Action": "s3:*", "Condition": condition})
        assert gateway.request(user, "PUT", target, headers).status == status, condition


@pytest.mark.parametrize(
    ("settings", "region", "constraint", "actual"),
    [
        (["garage"], "eu-west-1", "eu-west-1", "us-east-1"),
        (["garage", "--s3-region", "eu-west-1"], "eu-west-1", "eu-west-1", "eu-west-1"),
        (["garage", "--s3-region", "eu-west-1"], "eu-west-1", "eu-north-1", "eu-west-1"),
        (["garage", "--s3-region", "eu-west-1"], "eu-west-1", None, "eu-west-1"),
        (["moto"], "us-east-1", "eu-west-1", "eu-west-1"),
        (["moto"], "us-east-1", "EU", "us-east-1"),
    ],
)
def test_the_location_constraint_is_the_buckets_region(
    gateways, tenant, settings, region, constraint, actual
):
    asked = {"CreateBucketConfiguration": {"LocationConstraint": constraint}} if constraint else {}
    for operator, code in (("StringNotEquals", "AccessDenied"), ("StringEquals", None)):
        condition = {operator: {"s3:locationconstraint": actual}}
        user = tenant.user({"Action": "s3:CreateBucket", "Condition": condition})
        s3 = gateways(*settings).client("s3", user, region)
        assert error_code(s3.create_bucket, Bucket=unique("located"), **asked) == code
