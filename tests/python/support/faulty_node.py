"""Faults between a client library and a node."""

import contextlib
import select
import socket
import struct
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
from tidegate import _proto

from support.tools import free_port


class Connection:
    """One relayed connection. Without a `port`, nothing answers the client."""

    def __init__(self, client: socket.socket, port: int | None):
        self.forwards_requests = self.forwards_responses = port is not None
        # The number of response bytes after which the connection is closed.
        self.cut_after: int | None = None
        self._is_reset = False
        self._thread = threading.Thread(target=self._run, args=(client, port), daemon=True)
        self._thread.start()

    def reset(self) -> None:
        self._is_reset = True
        self._thread.join()

    def _run(self, client: socket.socket, port: int | None) -> None:
        with client, socket.socket() as node, contextlib.suppress(OSError):
            if port:
                node.connect(("127.0.0.1", port))
            for end in client, node:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while not self._is_reset:
                sources = [client, node] if self.forwards_responses else [client]
                for source in select.select(sources, [], [], 0.05)[0]:
                    if not (data := source.recv(65536)):
                        return
                    if source is client:
                        if self.forwards_requests:
                            node.sendall(data)
                    elif self.forwards_responses:
                        client.sendall(data[: self.cut_after])
                        if self.cut_after is not None:
                            self.cut_after -= len(data)
                            if self.cut_after <= 0:
                                return
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


class Relay:
    """A TCP relay at `url` to the node at `target`. `listen` opens another socket to accept on."""

    def __init__(self, target: str, listen: Callable[[], socket.socket] | None = None):
        port = free_port()
        self._open = listen or (lambda: socket.create_server(("127.0.0.1", port)))
        self.url = f"https://127.0.0.1:{port}"
        self.connections: list[Connection] = []
        # The number of new connections that are accepted and never answered.
        self.stalls = 0
        self._port = urllib.parse.urlsplit(target).port
        self._listen()

    def _listen(self) -> None:
        self._listener = self._open()
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self.connections.append(Connection(client, None if self.stalls else self._port))
                self.stalls = max(self.stalls - 1, 0)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._listener.close()
        self.reset()

    def reset(self) -> None:
        for connection in list(self.connections):
            connection.reset()

    def drop(self, requests: bool = True) -> None:
        """Discards the responses of the open connections, and by default their requests."""
        for connection in self.connections:
            connection.forwards_responses = False
            connection.forwards_requests &= not requests

    def cut(self, after: int) -> None:
        """Closes each open connection after a number of further bytes from the node."""
        for connection in self.connections:
            connection.cut_after = after

    @contextlib.contextmanager
    def refusing(self) -> Iterator[None]:
        self.close()
        try:
            yield
        finally:
            self._listen()

    @contextlib.contextmanager
    def redirected(self, port: int | None) -> Iterator[None]:
        """Resets the connections, and leads new ones to another port, or else nowhere."""
        original, self._port = self._port, port
        self.reset()
        try:
            yield
        finally:
            self._port = original
            # Nothing tells a client that a stalled connection will never be answered.
            if port:
                self.reset()


class OverloadedNode(grpc.GenericRpcHandler):
    """A server with a node's certificate that throttles every call.

    It sends a batch its allows first, which the status then makes void.
    """

    def __init__(self, key: bytes, certificate: bytes):
        self.server = grpc.server(ThreadPoolExecutor(4), [self])
        credentials = grpc.ssl_server_credentials([(key, certificate)])
        self.port = self.server.add_secure_port("127.0.0.1:0", credentials)
        self.server.start()

    def service(self, call):
        def respond(requests, context):
            if call.method == _proto.BATCH.path:
                count = len(_proto.BATCH.request.FromString(next(requests)).requests)
                allows = _proto.BATCH.response(decisions=[{"effect": "EFFECT_ALLOW"}] * count)
                yield allows.SerializeToString()
            info = _proto.ErrorInfo(reason="OVERLOADED", metadata={"retryable": "true"})
            type_url = "type.googleapis.com/google.rpc.ErrorInfo"
            detail = {"type_url": type_url, "value": info.SerializeToString()}
            code = grpc.StatusCode.RESOURCE_EXHAUSTED
            # `_proto.Status` lacks the first field, which is the code.
            status = bytes([8, code.value[0]]) + _proto.Status(details=[detail]).SerializeToString()
            context.set_trailing_metadata([("grpc-status-details-bin", status)])
            context.abort(code, "too many requests")

        return grpc.stream_stream_rpc_method_handler(respond)
