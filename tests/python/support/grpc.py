"""A gRPC client that shares no code with the server."""

import atexit
import datetime
import functools
import hashlib
import hmac
import importlib.resources
import pathlib
import shutil
import sys
import tempfile

import grpc
from grpc_tools import protoc


@functools.cache
def generate_stubs(protos: pathlib.Path) -> None:
    """Compiles the .proto files, once per process, and makes `tidegate.*.v1` importable."""
    out = tempfile.mkdtemp(prefix="tidegate-stubs-")
    atexit.register(shutil.rmtree, out, ignore_errors=True)
    files = [str(p.relative_to(protos)) for p in sorted(protos.glob("tidegate/*/v1/*.proto"))]
    include = importlib.resources.files("grpc_tools") / "_proto"
    arguments = [
        "protoc",
        f"-I{protos}",
        f"-I{include}",
        f"--python_out={out}",
        f"--grpc_python_out={out}",
        *files,
    ]
    assert protoc.main(arguments) == 0, "the .proto files do not compile"
    sys.path.insert(0, out)
    # The client library looks for generated packages only when it is imported.
    if client := sys.modules.get("tidegate"):
        client.__path__.append(f"{out}/tidegate")


class Signer:
    """Signature Version 4 in gRPC metadata, written from docs/reference/signing.md."""

    service = "tidegate"

    def __init__(
        self,
        access_key_id: str,
        secret: str,
        host: str,
        region: str = "eu-central-1",
        token: str | None = None,
    ):
        self.access_key_id, self.secret, self.host, self.region, self.token = (
            access_key_id,
            secret,
            host,
            region,
            token,
        )

    def metadata(self, path: str, message: bytes | None, now: datetime.datetime | None = None):
        """Returns the metadata that signs one call. Without a message the payload is unsigned."""
        now = now or datetime.datetime.now(datetime.timezone.utc)
        stamp, date = now.strftime("%Y%m%dT%H%M%SZ"), now.strftime("%Y%m%d")
        digest = "UNSIGNED-PAYLOAD" if message is None else hashlib.sha256(message).hexdigest()
        headers = [("host", self.host), ("x-amz-content-sha256", digest), ("x-amz-date", stamp)]
        if self.token:
            headers.append(("x-amz-security-token", self.token))
        names = ";".join(name for name, _ in headers)
        canonical = (
            f"POST\n{path}\n\n" + "".join(f"{n}:{v}\n" for n, v in headers) + f"\n{names}\n{digest}"
        )
        scope = f"{date}/{self.region}/{self.service}/aws4_request"
        to_sign = (
            f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        )
        key = f"AWS4{self.secret}".encode()
        for part in (date, self.region, self.service, "aws4_request"):
            key = hmac.digest(key, part.encode(), "sha256")
        signature = hmac.digest(key, to_sign.encode(), "sha256").hex()
        credential = f"Credential={self.access_key_id}/{scope}"
        authorization = (
            f"AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={signature}"
        )
        return [("authorization", authorization), *headers[1:]]


class GrpcClient:
    """Signed calls to one node."""

    def __init__(self, profile: dict, name: str):
        endpoint = next(e for e in profile["endpoints"] if e["node"] == name)
        host = endpoint["address"].removeprefix("https://")
        credentials = grpc.ssl_channel_credentials(pathlib.Path(profile["ca"]).read_bytes())
        self.channel = grpc.secure_channel(host, credentials)
        self.signer = Signer(profile["access_key_id"], profile["secret_access_key"], host)

    def _call(self, kind, path, message, response_type):
        data = message.SerializeToString()
        method = getattr(self.channel, kind)(
            path, request_serializer=lambda m: data, response_deserializer=response_type.FromString
        )
        return method(message, metadata=self.signer.metadata(path, data), timeout=90)

    def call(self, path, message, response_type):
        return self._call("unary_unary", path, message, response_type)

    def stream(self, path, message, response_type):
        return self._call("unary_stream", path, message, response_type)
