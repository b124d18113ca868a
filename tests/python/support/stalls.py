"""Weak callers that make `tidegate serve` hold as much as they can, and a user who must not notice.

A `Stall` is what each of many connections sends before it stops sending and reading.
"""

import contextlib
import dataclasses
import io
import itertools
import pathlib
import resource
import socket
import ssl
import struct

from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest

from support.cluster import aws_client
from support.gateway import REGION, Identity, Store, policy
from support.serve import Serve, prepared

# The ceiling in docs/reference/limits.md, for the process's peak resident memory.
MEMORY_MIB_MAX = 768
# More than a port accepts.
CONNECTIONS = 4_500
# Enough for a flood to be divided more finely than the user's requests. The user is at the first.
ADDRESSES = tuple(f"127.0.0.{n}" for n in range(1, 201))
# A flood ends early once it has sent this much, which is twice the ceiling.
SENT_BYTES_MAX = 2 * MEMORY_MIB_MAX << 20
OBJECT = bytes(8 << 20)


@dataclasses.dataclass
class Stall:
    port: int
    payload: bytes
    # `None` sends the payload without TLS.
    protocol: str | None = "http/1.1"
    connections: int = CONNECTIONS
    addresses: tuple[str, ...] = ADDRESSES
    # Wait for the start of each response, so that the server has done its work.
    awaits_response: bool = False

    @property
    def count(self) -> int:
        return min(self.connections, SENT_BYTES_MAX // len(self.payload))


def http1(method: str, target: str, headers: dict, body=b"", missing=0) -> bytes:
    """Encodes a request whose last `missing` bytes never arrive."""
    lines = [f"{method} {target} HTTP/1.1", f"content-length: {len(body) + missing}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, "", ""]).encode("latin-1") + body


class Http2:
    """Encodes the frames of a client that never grants the server a window (RFC 9113)."""

    DATA, HEADERS, SETTINGS, CONTINUATION = 0, 1, 4, 9
    END_STREAM, END_HEADERS = 1, 4
    INITIAL_WINDOW_SIZE = 4
    FRAME_BYTES = 16_384

    def __init__(self):
        self.data = bytearray(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.streams = itertools.count(1, 2)
        self.frame(self.SETTINGS, 0, 0, struct.pack(">HI", self.INITIAL_WINDOW_SIZE, 0))

    def frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.data += len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload

    def pieces(self, data: bytes) -> list[bytes]:
        return [data[at : at + self.FRAME_BYTES] for at in range(0, len(data), self.FRAME_BYTES)]

    def head(self, method: str, path: str, headers: dict, is_complete=True) -> int:
        """Starts a request, and returns its stream."""
        fields = {":method": method, ":scheme": "https", ":path": path}
        fields[":authority"] = headers["host"]
        fields |= {name.lower(): value for name, value in headers.items() if name != "host"}
        block = b"".join(b"\0" + literal(name) + literal(value) for name, value in fields.items())
        stream, pieces = next(self.streams), self.pieces(block)
        for index, piece in enumerate(pieces):
            flags = self.END_HEADERS if is_complete and index == len(pieces) - 1 else 0
            self.frame(self.CONTINUATION if index else self.HEADERS, flags, stream, piece)
        return stream

    def body(self, stream: int, data: bytes, is_complete=False) -> None:
        for piece in self.pieces(data):
            self.frame(self.DATA, 0, stream, piece)
        if is_complete:
            self.frame(self.DATA, self.END_STREAM, stream, b"")


def literal(text: str) -> bytes:
    """Encodes a string without compression (RFC 7541, section 5.2)."""
    data = text.encode("latin-1")
    if len(data) < 127:
        return bytes([len(data)]) + data
    length, rest = bytearray([127]), len(data) - 127
    while rest >= 128:
        length.append(rest % 128 + 128)
        rest //= 128
    return bytes([*length, rest]) + data


class Scene:
    """One account of a server, with a bucket and three users.

    `user` is honest, `sharer` has signed links, and `nobody` has a key without permissions.
    """

    def __init__(self, serve: Serve):
        self.serve, self.host = serve, {"host": serve.url.removeprefix("https://")}
        self.bucket = serve.create_bucket(serve.identity())
        allow = policy({"Action": "s3:*"})
        self.user, self.sharer = self.create_user("user", allow), self.create_user("sharer", allow)
        self.nobody = self.create_user("nobody", None)
        for key, body in {"large": OBJECT, "small": b"content"}.items():
            assert serve.request(self.user, "PUT", f"/{self.bucket}/{key}", body=body).status == 200

    def create_user(self, name: str, document: str | None) -> Identity:
        serve = self.serve
        iam = aws_client("iam", serve.url, "us-east-1", serve.ca, serve.identity().keys, None)
        iam.create_user(UserName=name)
        if document:
            iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=document)
        return Identity.of(iam.create_access_key(UserName=name)["AccessKey"])

    def link(self, method: str, target: str) -> str:
        """Presigns an encoded path and query. boto3 itself cannot presign `DeleteObjects`."""
        request = AWSRequest(method, self.serve.url + target)
        S3SigV4QueryAuth(self.sharer.credentials(), "s3", REGION).add_auth(request)
        return request.url.removeprefix(self.serve.url)

    def peak_memory_mib(self) -> int:
        status = pathlib.Path(f"/proc/{self.serve.process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) // 1024

    def check(self, *stalls: Stall) -> None:
        """Checks that the user can work during the stalls, and that memory stays bounded."""
        serve, target = self.serve, f"/{self.bucket}/upload"
        # This resets the peak.
        pathlib.Path(f"/proc/{serve.process.pid}/clear_refs").write_text("5")
        with contextlib.ExitStack() as stack:
            uploads = [Upload(stack, self, target)]
            for stall in stalls:
                for index in flood(stack, stall):
                    if index == stall.count // 3:
                        uploads.append(Upload(stack, self, target))
                    if index % 100 == 0:
                        for upload in uploads:
                            upload.send(1024)
            assert [upload.finish() for upload in uploads] == [200] * len(uploads)
            keys = [{"Key": f"{index:0800}"} for index in range(1000)]
            s3 = serve.client("s3", self.user)
            response = s3.delete_objects(Bucket=self.bucket, Delete={"Objects": keys})
            # Some stores report a key that does not exist as an error.
            missing = [e for e in response.get("Errors", []) if e["Code"] == "NoSuchKey"]
            assert len(response.get("Deleted", []) + missing) == len(keys)
            assert serve.request(self.user, "GET", target).body == OBJECT
            peak = self.peak_memory_mib()
        print(f"peak memory: {peak} MiB")
        assert peak <= MEMORY_MIB_MAX


class Upload:
    """A slow upload by the honest user."""

    def __init__(self, stack: contextlib.ExitStack, scene: Scene, target: str):
        self.connection = stack.enter_context(contextlib.closing(scene.serve.connect()))
        headers = scene.serve.sign(scene.user, "PUT", target, scene.host, OBJECT)
        self.connection.request("PUT", target, None, headers | {"content-length": len(OBJECT)})
        self.rest = io.BytesIO(OBJECT)
        # The gateway has verified the upload once it has accepted more than the sockets buffer.
        self.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)
        self.send(len(OBJECT) // 2)

    def send(self, size: int) -> None:
        self.connection.send(self.rest.read(size))

    def finish(self) -> int:
        self.send(len(OBJECT))
        return self.connection.getresponse().status


def flood(stack: contextlib.ExitStack, stall: Stall):
    """Opens the connections of a stall, which `stack` closes. Yields the index of each."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    # Key exchanges take most of a flood's time, and this one is the cheapest.
    tls.set_ecdh_curve("X25519")
    tls.set_alpn_protocols([stall.protocol or "http/1.1"])
    connected = 0
    for index, address in zip(range(stall.count), itertools.cycle(stall.addresses)):
        client = stack.enter_context(socket.socket())
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Leaves no port in TIME_WAIT.
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.settimeout(5)
        client.bind((address, 0))
        # The server may evict any of these connections.
        with contextlib.suppress(OSError):
            client.connect(("127.0.0.1", stall.port))
            if stall.protocol:
                client = stack.enter_context(tls.wrap_socket(client))
            connected += 1
            client.sendall(stall.payload)
            if stall.awaits_response:
                client.recv(1)
        yield index
    assert connected > stall.count // 2, "the flood did not reach the server"


@contextlib.contextmanager
def running_scene(program: str, store: Store):
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with prepared(program, store) as serve:
        serve.start()
        yield Scene(serve)
