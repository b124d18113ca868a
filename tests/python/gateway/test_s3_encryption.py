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
    cases = [(headers, "InvalidArgument") for headers in INVALID]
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
def test_a_customer_key_cannot_start_an_upload_of_clear_parts(gateway, bucket, shared_tenant):
    for method, query in (("POST", "uploads"), ("PUT", "partNumber=1&uploadId=1")):
        response = gateway.request(shared_tenant.root, method, f"/{bucket}/key?{query}", CUSTOMER)
        assert response.code == "NotImplemented"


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
        ("minio", "PUT", "/key", "x-amz-website-redirect-location", "/a", None),
        ("rclone", "GET", "", "max-keys", "0", "1"),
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
