"""Signed gRPC calls and the authorization stream to one node."""

import contextlib
import hashlib
import ipaddress
import itertools
import queue
import threading
import time
import urllib.parse
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

import grpc
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from google.protobuf.message import DecodeError

from . import _gevent, _proto
from ._agent import AgentToken
from ._errors import TidegateError, invalid
from ._proto import Message, Method

# Checks on one stream that have not been answered.
PENDING_MAX = 10_000
# A stream is signed once, so it is replaced after this many seconds to pick up new credentials.
STREAM_LIFETIME = 60.0
# A channel that cannot reach its node is replaced once it is this many seconds old.
_FAILED_CHANNEL_LIFETIME = 1.0
_CHANNEL_OPTIONS = (
    # Like the other libraries, this one connects directly. A proxy from the environment must also
    # not see an agent's token or answer in its place.
    ("grpc.enable_http_proxy", 0),
    # A silent connection is given up early enough to open another within the default deadline.
    ("grpc.keepalive_time_ms", 1_000),
    ("grpc.keepalive_timeout_ms", 2_500),
    ("grpc.http2.ping_timeout_ms", 2_500),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    # Despite its name, this is the timeout for connecting.
    ("grpc.min_reconnect_backoff_ms", 3_500),
    ("grpc.max_receive_message_length", 64 << 20),
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),
)
_DETAILS_HEADER = "grpc-status-details-bin"
_TRANSIENT = {"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "INTERNAL", "UNKNOWN"}

Callback: TypeAlias = Callable[[Message | TidegateError], None]


def closed() -> TidegateError:
    return TidegateError("CLOSED", "the client is closed")


def parse_endpoint(url: str) -> str:
    """Returns the `host:port` of an endpoint URL."""
    with contextlib.suppress(ValueError):
        parts = urllib.parse.urlsplit(url.strip())
        has_extras = parts.path.strip("/") or parts.query or "@" in parts.netloc
        if parts.scheme == "https" and parts.hostname and not has_extras:
            host = parts.hostname
            if ":" in host:
                # gRPC compares it with the certificate's addresses as text.
                host = f"[{ipaddress.IPv6Address(host)}]"
            return f"{host}:{parts.port or 443}"
    raise invalid(f"the endpoint {url!r} is not of the form https://HOST:PORT")


def _to_index(text: str) -> int | None:
    return int(text) if text.isdecimal() else None


def _to_error(error: Exception, address: str) -> TidegateError:
    if isinstance(error, TidegateError):
        return error
    if not isinstance(error, grpc.RpcError):
        return TidegateError("UNAVAILABLE", f"{address}: {error}", retryable=True)
    status = dict(error.trailing_metadata() or ()).get(_DETAILS_HEADER, b"")
    with contextlib.suppress(DecodeError):
        for detail in _proto.Status.FromString(status).details:
            if detail.type_url.endswith("/google.rpc.ErrorInfo"):
                info = _proto.ErrorInfo.FromString(detail.value)
                retryable = info.metadata.get("retryable") == "true"
                failure = TidegateError(info.reason, error.details(), retryable)
                failure.step = _to_index(info.metadata.get("step", ""))
                failure.precondition = _to_index(info.metadata.get("precondition", ""))
                return failure
    code = error.code().name
    reason = "UNAVAILABLE" if code in _TRANSIENT and code != "DEADLINE_EXCEEDED" else code
    return TidegateError(reason, f"{address}: {error.details()}", code in _TRANSIENT)


class Signer:
    """Signature Version 4, with the credentials that are current at each call."""

    def __init__(self, credentials: Callable[[], Any], region: str) -> None:
        self.lock = threading.Lock()
        self._credentials, self._region = credentials, region

    def sign(self, host: str, path: str, payload: bytes | None) -> list[tuple[str, str]]:
        try:
            _gevent.repair_botocore()
            with self.lock:
                credentials = self._credentials()
            if hasattr(credentials, "get_frozen_credentials"):
                with _gevent.credentials_lock():
                    credentials = credentials.get_frozen_credentials()
        except Exception as error:
            message = f"failed to load AWS credentials: {error}"
            raise TidegateError("MISSING_AUTHENTICATION_TOKEN", message, retryable=True) from error
        if credentials is None:
            message = 'no AWS credentials were found: run `eval "$(tidegate env)"`, or pass them'
            raise TidegateError("MISSING_AUTHENTICATION_TOKEN", message)
        digest = "UNSIGNED-PAYLOAD" if payload is None else hashlib.sha256(payload).hexdigest()
        headers = {"host": host, "x-amz-content-sha256": digest}
        request = AWSRequest("POST", f"https://{host}{path}", headers)
        SigV4Auth(credentials, "tidegate", self._region).add_auth(request)
        return [(name.lower(), value) for name, value in request.headers.items() if name != "host"]


class Node:
    """The connection to one node or agent. It is opened on first use."""

    def __init__(self, address: str, ca: bytes | None, signer: Signer | AgentToken) -> None:
        self.address, self.signer = address, signer
        self._ca = ca
        self._lock = threading.Lock()
        self._channel: Any = None
        self._opened_at = 0.0
        self._gevent_pool: Any = None
        self._stream: Stream | None = None
        self._is_closed = False

    def channel(self) -> Any:
        with self._lock:
            if self._is_closed:
                raise closed()
            if self._channel is None:
                if self._gevent_pool is None:
                    self._gevent_pool = _gevent.reserve_thread()
                self._channel = self._open_channel()
                self._opened_at = time.monotonic()
            return self._channel

    def _open_channel(self) -> Any:
        if isinstance(self.signer, AgentToken):
            options = (*_CHANNEL_OPTIONS, ("grpc.default_authority", "localhost"))
            return grpc.insecure_channel(self.address, options)
        options = (*_CHANNEL_OPTIONS, ("grpc.default_authority", self.address))
        tls = grpc.ssl_channel_credentials(self._ca)
        return grpc.secure_channel(f"dns:///{self.address}", tls, options)

    def on_failure(self, channel: Any, cause: Exception) -> TidegateError:
        """Converts the failure of a call, and discards `channel` if it did not reach the node.

        A new channel resolves the name at once. The old one would keep its addresses for 30
        seconds, and wait up to two minutes after failed lookups.
        """
        error = _to_error(cause, self.address)
        if not isinstance(cause, grpc.RpcError) or cause.code() != grpc.StatusCode.UNAVAILABLE:
            return error
        if _DETAILS_HEADER in dict(cause.trailing_metadata() or ()):
            return error
        with self._lock:
            is_new = time.monotonic() < self._opened_at + _FAILED_CHANNEL_LIFETIME
            if channel is not self._channel or is_new:
                return error
            self._channel = None
        channel.close()
        return error

    def stream(self) -> "Stream":
        with self._lock:
            if self._is_closed:
                raise closed()
            stream = self._stream
            if stream is None or stream.error or time.monotonic() > stream.expires:
                if stream:
                    stream.retire()
                stream = self._stream = Stream(self)
            return stream

    def metadata(
        self, method: Method, payload: bytes, tokens: Sequence[str]
    ) -> list[tuple[str, str]]:
        """Returns the headers that authenticate a call, and make it wait for `tokens`."""
        metadata = self.signer.sign(self.address, method.path, payload)
        if tokens:
            metadata.append(("x-tidegate-at-least", ",".join(tokens)))
        return metadata

    def call(
        self, method: Method, request: Message, tokens: Sequence[str], timeout: float
    ) -> tuple[Message, str]:
        """Returns the last response of a call, and the join of `tokens` if there are several."""
        payload = request.SerializeToString()
        metadata = self.metadata(method, payload, tokens)
        channel = None
        try:
            channel = self.channel()
            # On the wire, a unary response is a stream of one message.
            start = channel.unary_stream(method.path, None, method.response.FromString)
            call = start(payload, timeout=timeout, metadata=metadata)
            *_, response = call
            return response, dict(call.initial_metadata()).get("x-tidegate-joined", "")
        except (grpc.RpcError, ValueError) as error:
            raise self.on_failure(channel, error) from None

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            stream, channel = self._stream, self._channel
            pool, self._gevent_pool = self._gevent_pool, None
        if stream:
            stream.fail(closed())
        if channel:
            channel.close()
        if pool is not None:
            pool.maxsize -= 1


class Stream:
    """One `AuthorizeStream` call. A thread opens it and delivers its responses."""

    def __init__(self, node: Node) -> None:
        self.address = node.address
        self.expires = time.monotonic() + STREAM_LIFETIME
        self.error: TidegateError | None = None
        # Tokens that the node has reached. Its state never goes back, so they need not be resent.
        self.reached: frozenset[str] = frozenset()
        self._ids = itertools.count(1)
        self._lock = threading.Lock()
        self._pending: dict[int, Callback] = {}
        self._outbox: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._is_retired = False
        threading.Thread(target=self._run, args=(node,), name="tidegate", daemon=True).start()

    def send(self, message: Message, callback: Callback) -> int:
        """Queues a message without blocking. Returns its ID, for `abandon`."""
        correlation_id: int = next(self._ids)
        message.correlation_id = correlation_id
        payload = message.SerializeToString()
        with self._lock:
            if self.error or self._is_retired:
                raise self._failure()
            if max(len(self._pending), self._outbox.qsize()) >= PENDING_MAX:
                text = f"{PENDING_MAX} checks are waiting for {self.address}"
                raise TidegateError("OVERLOADED", text, retryable=True)
            self._pending[correlation_id] = callback
            self._outbox.put(payload)
        return correlation_id

    def abandon(self, correlation_id: int) -> None:
        with self._lock:
            self._pending.pop(correlation_id, None)

    def retire(self) -> None:
        """Ends the stream once the node has answered the messages that were sent."""
        with self._lock:
            self._is_retired = True
            self._outbox.put(None)

    def fail(self, error: TidegateError) -> None:
        with self._lock:
            self.error = self.error or error
            pending, self._pending = self._pending, {}
            self._outbox.put(None)
        for callback in pending.values():
            callback(self._failure())

    def _failure(self) -> TidegateError:
        # Each caller raises its own exception, because raising one modifies it.
        return TidegateError(*(self.error or self._ended()).args)

    def _ended(self) -> TidegateError:
        return TidegateError("UNAVAILABLE", f"the stream to {self.address} ended", retryable=True)

    def _run(self, node: Node) -> None:
        method = _proto.STREAM
        channel = None
        try:
            metadata = node.signer.sign(node.address, method.path, None)
            channel = node.channel()
            start = channel.stream_stream(method.path, None, method.response.FromString)
            for response in start(iter(self._outbox.get, None), metadata=metadata):
                with self._lock:
                    callback = self._pending.pop(response.correlation_id, None)
                if callback:
                    callback(response)
            self.fail(self._ended())
        except Exception as error:
            self.fail(node.on_failure(channel, error))
