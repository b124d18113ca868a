"""Features and errors of particular stores, and invalid keys in `DeleteObjects`."""

import base64
import io
import json
import os
import subprocess

import pytest

from support.aws import assert_error
from support.gateway import STORES, Store, on_stores, running, running_gateway, unique
from support.tools import require


@pytest.fixture
def s3(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


class MinioWithKey(Store):
    """MinIO with its built-in key service."""

    def spawn(self, *command, env=None, stdout=None) -> None:
        key = {"MINIO_KMS_SECRET_KEY": f"default:{base64.b64encode(b'k' * 32).decode()}"}
        super().spawn(*command, env=env | key, stdout=stdout)


def test_default_encryption_on_minio(gateway_cluster, tenant):
    with (
        running(MinioWithKey, "minio") as store,
        running_gateway(gateway_cluster, store, tls=True) as gateway,
    ):
        s3, bucket = gateway.client("s3", tenant.root), gateway.create_bucket(tenant.root)
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        setting = {"Bucket": bucket, "ServerSideEncryptionConfiguration": {"Rules": rules}}
        reader = gateway.client("s3", tenant.user({"Action": "s3:Get*"}))
        assert_error("AccessDenied", 403, reader.put_bucket_encryption, **setting)
        s3.put_bucket_encryption(**setting)
        stored = reader.get_bucket_encryption(Bucket=bucket)
        assert stored["ServerSideEncryptionConfiguration"]["Rules"] == rules
        for data in (b"small", os.urandom(9 << 20)):
            s3.upload_fileobj(io.BytesIO(data), bucket, "key")
            read = s3.get_object(Bucket=bucket, Key="key")
            assert (read["ServerSideEncryption"], read["Body"].read()) == ("AES256", data)
        s3.delete_bucket_encryption(Bucket=bucket)
        assert "ServerSideEncryption" not in s3.put_object(Bucket=bucket, Key="key")


@on_stores("minio")
def test_mc_manages_lifecycle_rules(gateway, bucket, shared_tenant, tmp_path):
    require("mc")
    user = shared_tenant.user({"Action": ["s3:*LifecycleConfiguration", "s3:GetBucketLocation"]})
    url = gateway.url.replace("//", f"//{user.key_id}:{user.secret}@")
    variables = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "MC_HOST_gateway": url}

    def rule(*args: str, text="") -> str:
        command = ["mc", "--quiet", "ilm", "rule", *args, f"gateway/{bucket}"]
        done = subprocess.run(
            command, env=variables, input=text, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    rule("add", "--expire-days", "3", "--prefix", "a/", "--tags", "a=b", "--size-gt", "1MiB")
    rule("add", "--noncurrent-expire-days", "3", "--expire-delete-marker")
    exported = rule("export")
    first, second = (found["ID"] for found in json.loads(exported)["Rules"])
    rule("edit", "--id", first, "--expire-days", "4")
    rule("rm", "--id", second)
    assert [found["Expiration"] for found in json.loads(rule("export"))["Rules"]] == [{"Days": 4}]
    rule("rm", "--all", "--force")
    rule("import", text=exported)
    assert second in rule("ls")


@on_stores("minio")
def test_restoring_an_object_needs_its_permission(gateway, bucket, shared_tenant):
    gateway.store.put(bucket, "key", b"data")
    request = {"Bucket": bucket, "Key": "key", "RestoreRequest": {"Days": 1}}
    allowed, denied = (
        gateway.client("s3", shared_tenant.user({"Action": action})).restore_object
        for action in ("s3:RestoreObject", "s3:GetObject")
    )
    assert_error("AccessDenied", 403, denied, **request)
    # The object is not archived.
    assert_error("InvalidObjectState", 403, allowed, **request, VersionId="null")
    elsewhere = {"OutputLocation": {"S3": {"BucketName": "other", "Prefix": "a"}}}
    assert_error("NotImplemented", 501, allowed, **request | {"RestoreRequest": elsewhere})


@on_stores("garage")
def test_a_full_bucket_on_garage(gateway, s3, bucket):
    garage = ["garage", "-c", gateway.store.folder / "garage.toml", "bucket"]
    listing = subprocess.run([*garage, "list"], capture_output=True, text=True, check=True).stdout
    rows = [line.replace(":", " ").split() for line in listing.splitlines()]
    [bucket_id] = [row[0] for row in rows if bucket in row]
    for option, value in (("--max-size", "10"), ("--max-objects", "0")):
        command = [*garage, "set-quotas", bucket_id, option, value]
        subprocess.run(command, capture_output=True, check=True)
        with pytest.raises(s3.exceptions.ClientError, match="AccessDenied.* quota is reached"):
            s3.put_object(Bucket=bucket, Key="key", Body=b"x" * 100)


@on_stores("garage", "minio", "seaweedfs")
def test_an_error_that_precedes_the_end_of_an_upload(gateway, bucket, shared_tenant):
    """The store answers by the request's head, and closes the connection."""
    headers = {
        "x-amz-content-sha256": "UNSIGNED-PAYLOAD",
        "x-amz-server-side-encryption-customer-algorithm": "AES256",
        "x-amz-server-side-encryption-customer-key": "short",
        "x-amz-server-side-encryption-customer-key-md5": "wrong",
    }
    for _ in range(10):
        path = f"/{bucket}/key"
        assert (
            gateway.request(shared_tenant.root, "PUT", path, headers, bytes(8 << 20)).status == 400
        )


@on_stores(*STORES)
def test_an_invalid_key_fails_only_its_own_deletion(gateway, s3, bucket):
    invalid = [
        ({"Key": "delete\x7f"}, "InvalidArgument"),
        ({"Key": "x" * 1025}, "KeyTooLongError"),
        ({"Key": "kept", "VersionId": "../a"}, "InvalidArgument"),
        ({"Key": "kept", "ETag": "1"}, "NotImplemented"),
    ]
    objects = [entry for entry, _ in invalid]
    expected = [(entry["Key"], code) for entry, code in invalid]
    key = unique("key")
    for name in (key, "kept"):
        gateway.store.put(bucket, name, b"data")
    for valid in ([], [{"Key": key}]):
        result = s3.delete_objects(Bucket=bucket, Delete={"Objects": objects + valid})
        assert [(error["Key"], error["Code"]) for error in result["Errors"]] == expected
        assert [{"Key": entry["Key"]} for entry in result.get("Deleted", [])] == valid
    assert gateway.store.keys(bucket) == ["kept"]
    body = b"<Delete><Object><Key></Key></Object></Delete>"
    assert gateway.request(None, "POST", f"/{bucket}?delete", body=body).code == "InvalidArgument"
