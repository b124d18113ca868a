"""Every form of an upload's body. A body that fails a check must never be stored."""

import contextlib
import hashlib
import http.client
import random
import socket
import types

import pytest
from botocore.auth import S3SigV4Auth

from support.aws import assert_error
from support.checksums import ALGORITHMS, checksum
from support.gateway import REGION, STORES, Response, on_stores, unique

HASHED, UNSIGNED = "hashed", "UNSIGNED-PAYLOAD"
CHUNKS = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
SIGNED_TRAILER, UNSIGNED_TRAILER = f"{CHUNKS}-TRAILER", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
FORMS = (HASHED, UNSIGNED, CHUNKS, SIGNED_TRAILER, UNSIGNED_TRAILER)
# rclone writes an object in place, so it exposes an upload that is later aborted.
ATOMIC_STORES = [kind for kind in STORES if kind != "rclone"]
CHUNK_BYTES = 64 << 10
# Large enough that the store receives most of it before the gateway can detect a problem.
DATA = random.Random(0).randbytes(8 * CHUNK_BYTES + 100)


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


class Uploader:
    """A user who uploads to a new bucket."""

    def __init__(self, gateway, tenant):
        self.gateway, self.store = gateway, gateway.store
        self.bucket, self.user = gateway.create_bucket(tenant.root), tenant.user({"Action": "s3:*"})

    def encode(self, key: str, form: str, data: bytes, algorithm=None, value=None):
        """Returns the signed headers and the body of an upload. `value` overrides the checksum."""
        headers = {"x-amz-content-sha256": sha256(data) if form == HASHED else form}
        has_trailer, is_chunked = form.endswith("TRAILER"), form.startswith("STREAMING")
        algorithm = algorithm or (has_trailer and "crc32")
        name = f"x-amz-checksum-{algorithm}"
        value = algorithm and (value or checksum(algorithm, data))
        if algorithm:
            headers |= {"x-amz-trailer": name} if has_trailer else {name: value}
        if is_chunked:
            headers["content-encoding"] = "aws-chunked"
            headers["x-amz-decoded-content-length"] = str(len(data))
        headers = self.gateway.sign(self.user, "PUT", f"/{self.bucket}/{key}", headers)
        if not is_chunked:
            return headers, data

        time, previous = headers["X-Amz-Date"], headers["Authorization"][-64:]
        auth = S3SigV4Auth(self.user.credentials(), "s3", REGION)

        def sign(kind: str, *hashes: str) -> str:
            nonlocal previous
            lines = [f"AWS4-HMAC-SHA256-{kind}", time, f"{time[:8]}/{REGION}/s3/aws4_request"]
            request = types.SimpleNamespace(context={"timestamp": time})
            previous = auth.signature("\n".join([*lines, previous, *hashes]), request)
            return previous

        body = b""
        for chunk in [data[i : i + CHUNK_BYTES] for i in range(0, len(data), CHUNK_BYTES)] + [b""]:
            line = f"{len(chunk):x}"
            if form != UNSIGNED_TRAILER:
                line += f";chunk-signature={sign('PAYLOAD', sha256(b''), sha256(chunk))}"
            body += f"{line}\r\n".encode() + (chunk and chunk + b"\r\n")
        if has_trailer:
            body += f"{name}:{value}\r\n".encode()
        if form == SIGNED_TRAILER:
            signature = sign("TRAILER", sha256(f"{name}:{value}\n".encode()))
            body += f"x-amz-trailer-signature:{signature}\r\n".encode()
        return headers, body + b"\r\n"

    def send(self, key: str, headers: dict, body: bytes, missing=0) -> Response:
        """Sends an upload, and ends the connection `missing` bytes before its declared end."""
        with contextlib.closing(self.gateway.connect()) as connection:
            headers = headers | {"content-length": str(len(body))}
            connection.request("PUT", f"/{self.bucket}/{key}", body[: len(body) - missing], headers)
            if missing:
                connection.sock.shutdown(socket.SHUT_WR)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())


@pytest.fixture(scope="module")
def uploader(gateway, shared_tenant):
    return Uploader(gateway, shared_tenant)


def flip(body: bytes, index: int) -> bytes:
    """Replaces one byte with a different hexadecimal digit."""
    return body[:index] + (b"1" if body[index] == ord("0") else b"0") + body[index + 1 :]


@on_stores(*STORES)
@pytest.mark.parametrize("form", FORMS)
def test_a_valid_body_is_stored_decoded(uploader, form):
    for data in (b"", DATA):
        key = unique("key")
        response = uploader.send(key, *uploader.encode(key, form, data))
        assert response.status == 200, response
        assert uploader.store.get(uploader.bucket, key) == data
        head = uploader.gateway.request(uploader.user, "HEAD", f"/{uploader.bucket}/{key}")
        assert "aws-chunked" not in head.headers.get("content-encoding", "")


@on_stores("garage", "seaweedfs")
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_checksums_are_verified_in_every_form(uploader, algorithm):
    data = DATA[:1000]
    right, wrong = checksum(algorithm, data), checksum(algorithm, b"other data")
    for form in FORMS:
        key = unique("key")
        response = uploader.send(key, *uploader.encode(key, form, data, algorithm, wrong))
        assert response.code == "BadDigest", form
        assert uploader.store.get(uploader.bucket, key) is None
        response = uploader.send(key, *uploader.encode(key, form, data, algorithm, right))
        assert response.headers[f"x-amz-checksum-{algorithm}"] == right, (form, response)
        assert uploader.store.get(uploader.bucket, key) == data


@on_stores("garage", "minio", "moto")
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_a_verified_checksum_is_stored(uploader, algorithm):
    cases = [(form, DATA[:1000]) for form in FORMS] + [(UNSIGNED_TRAILER, b"")]
    if algorithm == "crc32":
        # The gateway sends chunks of 1 MiB.
        cases += [(SIGNED_TRAILER, (DATA * 5)[:size]) for size in (1 << 20, (2 << 20) + 1)]
    for form, data in cases:
        key, mode = unique("key"), {"x-amz-checksum-mode": "ENABLED"}
        assert uploader.send(key, *uploader.encode(key, form, data, algorithm)).status == 200
        read = uploader.gateway.request(uploader.user, "GET", f"/{uploader.bucket}/{key}", mode)
        assert read.body == data
        assert read.headers[f"x-amz-checksum-{algorithm}"] == checksum(algorithm, data), form


def in_data(body: bytes) -> bytes:
    return flip(body, 1000)


def in_first_signature(body: bytes) -> bytes:
    return flip(body, body.index(b"signature=") + 20)


def in_last_signature(body: bytes) -> bytes:
    return flip(body, len(body) - 10)


def without_last_chunk(body: bytes) -> bytes:
    return body[: body.rindex(b"\r\n0") + 2]


def without_trailer(body: bytes) -> bytes:
    return body[: body.rindex(b"x-amz-checksum")] + b"\r\n"


@on_stores(*ATOMIC_STORES)
@pytest.mark.parametrize(
    ("form", "tamper", "code"),
    [
        (HASHED, in_data, "XAmzContentSHA256Mismatch"),
        (CHUNKS, in_data, "SignatureDoesNotMatch"),
        (CHUNKS, in_first_signature, "SignatureDoesNotMatch"),
        (CHUNKS, in_last_signature, "SignatureDoesNotMatch"),
        (CHUNKS, without_last_chunk, "IncompleteBody"),
        (SIGNED_TRAILER, in_last_signature, "SignatureDoesNotMatch"),
        (SIGNED_TRAILER, without_trailer, "IncompleteBody"),
        (UNSIGNED_TRAILER, in_data, "BadDigest"),
        (UNSIGNED_TRAILER, without_trailer, "IncompleteBody"),
    ],
)
def test_a_tampered_body_is_not_stored(uploader, form, tamper, code):
    key = unique("key")
    headers, body = uploader.encode(key, form, DATA)
    assert uploader.send(key, headers, tamper(body)).code == code
    assert uploader.store.get(uploader.bucket, key) is None


@on_stores(*ATOMIC_STORES)
@pytest.mark.parametrize("form", FORMS)
def test_a_truncated_body_does_not_replace_the_object(uploader, form):
    key = unique("key")
    uploader.store.put(uploader.bucket, key, b"original")
    for missing in (1, len(DATA) // 2):
        with contextlib.suppress(http.client.RemoteDisconnected, ConnectionResetError):
            assert uploader.send(key, *uploader.encode(key, form, DATA), missing).status == 400
        assert uploader.store.get(uploader.bucket, key) == b"original"


@on_stores("garage", "seaweedfs", "minio")
@pytest.mark.parametrize("algorithm", ["CRC32", "SHA256"])
def test_the_parts_of_an_upload_with_a_checksum_are_verified(uploader, algorithm):
    s3, member = uploader.gateway.client("s3", uploader.user), f"Checksum{algorithm}"
    upload = {"Bucket": uploader.bucket, "Key": unique("key")}
    created = s3.create_multipart_upload(**upload, ChecksumAlgorithm=algorithm)
    upload["UploadId"] = created["UploadId"]
    part = upload | {"PartNumber": 1, member: checksum(algorithm.lower(), DATA)}
    assert_error("BadDigest", 400, s3.upload_part, **part, Body=DATA[1:])
    assert s3.list_parts(**upload).get("Parts", []) == []
    uploaded = s3.upload_part(**part, Body=DATA)
    parts = [{"PartNumber": 1, "ETag": uploaded["ETag"], member: uploaded[member]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert s3.get_object(Bucket=uploader.bucket, Key=upload["Key"])["Body"].read() == DATA
