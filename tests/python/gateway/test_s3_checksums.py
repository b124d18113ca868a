"""The checksums of multipart uploads are verified on every store, and kept where possible."""

import base64
import io
import random

import pytest

from support.aws import error_code
from support.checksums import ALGORITHMS, checksum
from support.gateway import STORES, on_stores, unique

LARGE = random.Random(0).randbytes(5 << 20)
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"k" * 32}
KINDS = [
    *((name, "COMPOSITE") for name in ("crc32", "crc32c", "sha1", "sha256")),
    *((name, "FULL_OBJECT") for name in ("crc32", "crc32c", "crc64nvme")),
]


@pytest.fixture(scope="module")
def s3(gateway, shared_tenant):
    options = {"request_checksum_calculation": "when_required"}
    return gateway.client("s3", shared_tenant.root, **options)


@pytest.fixture(scope="module")
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


class Upload:
    """A multipart upload. `options` are those of `CreateMultipartUpload`."""

    def __init__(self, s3, bucket: str, **options):
        self.s3, self.object = s3, {"Bucket": bucket, "Key": unique("key")}
        created = s3.create_multipart_upload(**self.object, **options)
        self.id, self.parts = self.object | {"UploadId": created["UploadId"]}, []

    def add(self, data: bytes, algorithm: str | None = None, **options) -> None:
        part = {"PartNumber": len(self.parts) + 1}
        if algorithm:
            part[f"Checksum{algorithm.upper()}"] = checksum(algorithm, data)
        uploaded = self.s3.upload_part(**self.id, **part, **options, Body=data)
        self.parts.append(part | {"ETag": uploaded["ETag"]})

    def complete(self, parts=None, client=None, **options) -> str | None:
        """Returns the error code."""
        call = (client or self.s3).complete_multipart_upload
        return error_code(
            call, **self.id, MultipartUpload={"Parts": parts or self.parts}, **options
        )


def of_object(algorithm: str, kind: str, parts: list[bytes]) -> str:
    if kind == "FULL_OBJECT":
        return checksum(algorithm, b"".join(parts))
    joined = b"".join(base64.b64decode(checksum(algorithm, part)) for part in parts)
    return f"{checksum(algorithm, joined)}-{len(parts)}"


@on_stores(*STORES)
@pytest.mark.parametrize(("algorithm", "kind"), KINDS)
def test_the_checksum_of_the_object_is_verified(gateway, s3, bucket, algorithm, kind):
    store, member = gateway.store.kind, f"Checksum{algorithm.upper()}"
    parts = [b"first", b"second part"]
    if store in ("minio", "moto", "seaweedfs"):
        # They enforce the minimum size of a part.
        parts = [LARGE, b"last"] if algorithm == "crc32" else [b"only"]
    upload = Upload(s3, bucket, ChecksumAlgorithm=algorithm.upper(), ChecksumType=kind)
    for part in parts:
        upload.add(part, algorithm)
    assert len(s3.list_parts(**upload.id)["Parts"]) == len(parts)
    right, wrong = (of_object(algorithm, kind, data) for data in (parts, [b"x"] * len(parts)))
    size = sum(map(len, parts))
    assert upload.complete(ChecksumType=kind, **{member: wrong}) == "BadDigest"
    assert upload.complete(**{member: wrong}) == "BadDigest"
    assert upload.complete(MpuObjectSize=size + 1) == "InvalidRequest"
    altered = [part | {member: checksum(algorithm, b"x")} for part in upload.parts]
    assert upload.complete(altered, **{member: wrong}) == "InvalidPart"
    assert gateway.store.get(bucket, upload.object["Key"]) is None

    assert upload.complete(ChecksumType=kind, MpuObjectSize=size, **{member: right}) is None
    assert s3.get_object(**upload.object)["Body"].read() == b"".join(parts)
    if store in ("garage", "minio"):
        head = s3.head_object(**upload.object, ChecksumMode="ENABLED")
        assert (head[member], head["Metadata"]) == (right, {})


@on_stores(*STORES)
def test_a_checksum_that_cannot_be_verified_is_an_error(s3, bucket):
    upload, value = Upload(s3, bucket), checksum("crc32", b"data")
    upload.add(b"data")
    assert upload.complete(ChecksumCRC32=value) == "InvalidRequest"
    assert upload.complete([upload.parts[0] | {"ChecksumCRC32": value}]) == "InvalidPart"
    assert upload.complete(ChecksumSHA512=value) == "NotImplemented"
    assert upload.complete() is None


@on_stores(*STORES)
def test_parts_can_have_checksums_that_their_upload_did_not_declare(s3, bucket):
    upload = Upload(s3, bucket)
    upload.add(b"data", "crc32")
    assert upload.complete(ChecksumCRC32=checksum("crc32", b"data")) is None


@on_stores(*STORES)
def test_another_gateway_completes_an_upload(gateways, gateway, s3, bucket, shared_tenant):
    other = gateways(gateway.store.kind, tls=True).client("s3", shared_tenant.root)
    upload = Upload(s3, bucket, ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")
    for part in (LARGE, b"last"):
        upload.add(part, "crc32")
    for data, code in ((LARGE, "BadDigest"), (LARGE + b"last", None)):
        assert upload.complete(client=other, ChecksumCRC32=checksum("crc32", data)) == code


@on_stores(*STORES)
def test_a_default_transfer_over_tls_has_trailers(gateways, gateway, bucket, shared_tenant):
    s3 = gateways(gateway.store.kind, tls=True).client("s3", shared_tenant.root)
    for data in (b"small", LARGE * 2):
        target = {"Bucket": bucket, "Key": unique("key")}
        s3.upload_fileobj(io.BytesIO(data), **target, ExtraArgs={"ContentEncoding": "br"})
        read = s3.get_object(**target)
        assert (read["Body"].read(), read["ContentEncoding"]) == (data, "br")
        assert s3.get_object(**target, Range="bytes=1-2")["Body"].read() == data[1:3]
        if gateway.store.kind in ("garage", "minio", "moto"):
            assert "ChecksumCRC32" in read


@on_stores("garage")
@pytest.mark.parametrize("key", [{}, CUSTOMER_KEY], ids=["plain", "encrypted"])
def test_a_part_without_the_checksum_of_its_upload_does_not_crash_garage(s3, bucket, key):
    upload = Upload(s3, bucket, ChecksumAlgorithm="SHA1", **key)
    for algorithm in (None, *(name for name in ALGORITHMS if name != "sha1")):
        assert error_code(upload.add, data=b"data", algorithm=algorithm, **key) == "InvalidRequest"
    # With the wrong key, Garage does not list checksums.
    for wrong in ({} if key else CUSTOMER_KEY, CUSTOMER_KEY | {"SSECustomerKey": b"x" * 32}):
        assert error_code(upload.add, data=b"data", **wrong)
    upload.add(b"data", "sha1", **key)
    assert upload.complete(**key) is None


@on_stores("minio")
def test_a_marker_at_the_last_part_does_not_crash_minio(s3, bucket):
    upload = Upload(s3, bucket)
    for number in (1, 3, 4):
        s3.upload_part(**upload.id, PartNumber=number, Body=b"data")

    def numbers(page: dict) -> list[int]:
        return [part["PartNumber"] for part in page.get("Parts", [])]

    for marker, expected in [(4, []), (5, []), (2, [3, 4])]:
        page = s3.list_parts(**upload.id, PartNumberMarker=marker)
        assert (numbers(page), page["IsTruncated"]) == (expected, False)
    pages = s3.get_paginator("list_parts").paginate(**upload.id, PaginationConfig={"PageSize": 2})
    assert [numbers(page) for page in pages] == [[1, 3], [4]]


@on_stores("garage", "minio", "moto")
def test_a_copy_keeps_the_checksum(gateways, gateway, bucket, shared_tenant):
    s3 = gateways(gateway.store.kind, tls=True).client("s3", shared_tenant.root)
    source, copy = ({"Bucket": bucket, "Key": unique("key")} for _ in range(2))
    s3.put_object(**source, Body=b"data", ChecksumAlgorithm="SHA256")
    s3.copy_object(**copy, CopySource=source)
    assert s3.get_object(**copy)["ChecksumSHA256"] == checksum("sha256", b"data")
