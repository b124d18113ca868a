"""Each weak caller stalls at each place of each listener of `serve`, at the largest accepted sizes.

Memory must stay under the documented ceiling, and another user of the same account must be able to
work. All cases share one process, so memory that is not released adds up.
"""

import struct
import tomllib

import pytest

from support.grpc import Signer
from support.stalls import ADDRESSES, Http2, Stall, http1, running_scene

pytestmark = pytest.mark.timing

CALLERS = ("anonymous", "link", "key")
# Leaves room for the other headers within 64 KiB. Each byte takes three when it is read as text.
LARGE_HEAD = {"user-agent": "\xff" * 63_000}
UNSIGNED_PAYLOAD = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
FORM = {"content-type": "application/x-www-form-urlencoded"}
MESSAGE_BYTES = 1 << 20
AUTHORIZE = "/tidegate.decision.v1.DecisionService/Authorize"
AUTHORIZE_STREAM = "/tidegate.decision.v1.DecisionService/AuthorizeStream"
REFLECTION = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"


@pytest.fixture(scope="module")
def scene(tidegate, stores):
    with running_scene(tidegate, stores("garage")) as scene:
        for index in range(1000):
            target = f"/{scene.bucket}/listed/{index:0900}"
            assert scene.serve.request(scene.user, "PUT", target).status == 200
        yield scene


def port(scene, listener: str) -> int:
    serve = scene.serve
    own = {"s3": serve.port, "console": serve.console_port, "admin": serve.admin_port}
    listen = tomllib.loads((serve.dir / "n1/node.toml").read_text())["listen"]
    return own.get(listener) or int(listen[listener].rpartition(":")[2])


def s3_request(scene, caller, method, target, headers=(), body=b"", missing=0):
    """Encodes a request to the bucket, with the caller's kind of signature."""
    target, headers = f"/{scene.bucket}{target}", scene.host | dict(headers)
    if caller == "link":
        target = scene.link(method, target)
    elif caller == "key":
        unsigned = {name: headers.pop(name) for name in LARGE_HEAD if name in headers}
        headers = scene.serve.sign(scene.nobody, method, target, headers | UNSIGNED_PAYLOAD)
        headers |= unsigned
    return http1(method, target, headers, body, missing)


def delete(scene, caller, body: bytes, missing=0, headers=()) -> bytes:
    return s3_request(scene, caller, "POST", "?delete", headers, body, missing)


def idle(scene, caller):
    return s3_request(scene, caller, "GET", "/small")


def large_head(scene, caller):
    return delete(scene, caller, b"", missing=1, headers=LARGE_HEAD)


def unfinished_document(scene, caller):
    return delete(scene, caller, b" " * ((4 << 20) - 1), missing=1)


def many_elements(scene, caller):
    return delete(scene, caller, b"<Delete>" + b"<a/>" * 99_000 + b"</Delete>")


def unread_denials(scene, caller):
    # Each key is repeated in the response, where escaping makes it five times as long.
    entry = b"<Object><Key><![CDATA[" + b"&" * 800 + b"]]></Key></Object>"
    return delete(scene, caller, b"<Delete>" + entry * 1000 + b"</Delete>")


def unfinished_upload(scene, caller):
    return s3_request(scene, caller, "PUT", "/stalled", (), bytes(256 << 10), 1 << 30)


def unread_object(scene, caller):
    return s3_request(scene, caller, "GET", "/large", LARGE_HEAD)


def unread_listing(scene, caller):
    return s3_request(scene, caller, "GET", "?list-type=2")


def unfinished_form(scene, caller):
    fields = {"key": "form"}
    if who := {"link": scene.sharer, "key": scene.nobody}.get(caller):
        s3 = scene.serve.client("s3", who)
        fields = s3.generate_presigned_post(scene.bucket, "form")["fields"]
    part = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}'
    fields |= {"x-ignore-padding": "a" * 60_000, "file": "a" * 200_000}
    body = "\r\n".join(part.format(*field) for field in fields.items()).encode()
    headers = scene.host | {"content-type": "multipart/form-data; boundary=b"}
    return http1("POST", f"/{scene.bucket}", headers, body, missing=1 << 30)


S3_STALLS = {
    idle: 4_500,
    large_head: 4_500,
    unfinished_document: 400,
    many_elements: 500,
    unread_denials: 300,
    unfinished_upload: 4_500,
    unread_object: 4_500,
    unread_listing: 600,
    unfinished_form: 4_500,
}


@pytest.mark.parametrize("caller", CALLERS)
@pytest.mark.parametrize("build", S3_STALLS, ids=lambda build: build.__name__)
def test_s3(scene, caller, build):
    scene.check(Stall(scene.serve.port, build(scene, caller), connections=S3_STALLS[build]))


def aws_headers(scene, caller, service="sts") -> dict:
    headers = scene.host | FORM
    if caller == "anonymous":
        return headers
    return scene.serve.sign(scene.nobody, "POST", "/", headers, service=service)


@pytest.mark.parametrize("caller", ["anonymous", "key"])
@pytest.mark.parametrize(("service", "size"), [("sts", MESSAGE_BYTES), ("sqs", 16 << 20)])
def test_other_services_at_the_s3_port(scene, caller, service, size):
    headers = aws_headers(scene, caller, service) | LARGE_HEAD
    scene.check(Stall(scene.serve.port, http1("POST", "/", headers, bytes(size - 1), missing=1)))


def unfinished_handshake() -> bytes:
    """Returns most of the largest ClientHello."""
    message = b"\x01" + (65_000).to_bytes(3) + bytes(64_000)
    records = (message[at : at + 16_000] for at in range(0, len(message), 16_000))
    return b"".join(b"\x16\x03\x01" + struct.pack(">H", len(data)) + data for data in records)


@pytest.mark.parametrize("listener", ["s3", "console", "aws", "grpc", "peer"])
def test_unfinished_handshakes(scene, listener):
    scene.check(Stall(port(scene, listener), unfinished_handshake(), protocol=None))


@pytest.mark.parametrize("listener", ["s3", "console", "aws", "metrics", "admin"])
def test_unfinished_http1_heads(scene, listener):
    protocol = None if listener in ("metrics", "admin") else "http/1.1"
    size = 130_000 if protocol else 8_000
    scene.check(Stall(port(scene, listener), b"GET / HTTP/1.1\r\na: " + b"a" * size, protocol))


def node_request(scene, listener, caller) -> tuple[str, dict, int]:
    """Returns the path and headers of a POST request whose body is read, and its largest size."""
    if listener == "console":
        return "/federation", {"host": f"localhost:{scene.serve.console_port}"} | FORM, 256 << 10
    if listener == "aws":
        return "/", aws_headers(scene, caller), MESSAGE_BYTES
    if caller == "anonymous":
        return "/envoy.service.auth.v3.Authorization/Check", grpc_headers(scene), MESSAGE_BYTES
    return AUTHORIZE, grpc_headers(scene, AUTHORIZE), MESSAGE_BYTES


def grpc_headers(scene, signed_path: str | None = None) -> dict:
    host = f"localhost:{port(scene, 'grpc')}"
    signature = Signer(*scene.nobody.keys, host).metadata(signed_path, None) if signed_path else ()
    return {"host": host, "content-type": "application/grpc"} | dict(signature)


# A link is valid only for S3, and the console takes no keys.
NODE_CALLERS = [
    ("console", "anonymous"),
    ("aws", "anonymous"),
    ("aws", "key"),
    ("grpc", "anonymous"),
    ("grpc", "key"),
]


@pytest.mark.parametrize(("listener", "caller"), NODE_CALLERS[:3])
def test_unfinished_http1_bodies(scene, listener, caller):
    path, headers, size = node_request(scene, listener, caller)
    request = http1("POST", path, headers | LARGE_HEAD, bytes(size - 1), missing=1)
    scene.check(Stall(port(scene, listener), request))


@pytest.mark.parametrize(("listener", "caller"), NODE_CALLERS)
@pytest.mark.parametrize("place", ["head", "streams", "body"])
def test_http2(scene, listener, caller, place):
    path, headers, size = node_request(scene, listener, caller)
    client = Http2()
    if place == "head":
        client.head("POST", path, headers | LARGE_HEAD, is_complete=False)
    elif place == "streams":
        for _ in range(128):
            client.head("POST", path, headers | LARGE_HEAD)
    else:
        client.body(client.head("POST", path, headers), bytes(size - 1024))
    scene.check(Stall(port(scene, listener), bytes(client.data), "h2"))


def grpc_message(data: bytes) -> bytes:
    return b"\0" + struct.pack(">I", len(data)) + data


def test_unread_reflection(scene):
    symbol = b"tidegate.iam.v1.IamService"
    message = grpc_message(bytes([4 << 3 | 2, len(symbol)]) + symbol)
    client = Http2()
    for _ in range(64):
        client.body(client.head("POST", REFLECTION, grpc_headers(scene)), message * 400)
    scene.check(Stall(port(scene, "grpc"), bytes(client.data), "h2", connections=1_000))


@pytest.mark.parametrize("place", ["unfinished", "unread"])
def test_decision_streams(scene, place):
    largest = grpc_message(bytes(MESSAGE_BYTES))[:-2048]
    body = largest if place == "unfinished" else grpc_message(b"") * 200_000
    client = Http2()
    client.body(client.head("POST", AUTHORIZE_STREAM, grpc_headers(scene, AUTHORIZE_STREAM)), body)
    scene.check(Stall(port(scene, "grpc"), bytes(client.data), "h2"))


def test_unread_console_pages(scene):
    client = Http2()
    for _ in range(128):
        stream = client.head("GET", "/signin", {"host": f"localhost:{scene.serve.console_port}"})
        client.body(stream, b"", is_complete=True)
    scene.check(Stall(port(scene, "console"), bytes(client.data), "h2", connections=2_000))


def test_the_gateway_and_the_node_are_full_together(scene):
    path, headers, size = node_request(scene, "aws", "key")
    request = http1("POST", path, headers, bytes(size - 1), missing=1)
    scene.check(
        Stall(scene.serve.port, unread_object(scene, "link"), addresses=ADDRESSES[:1]),
        Stall(scene.serve.port, unfinished_document(scene, "key"), connections=200),
        Stall(port(scene, "console"), b"GET / HTTP/1.1\r\na: " + b"a" * 130_000),
        Stall(port(scene, "aws"), request),
    )
