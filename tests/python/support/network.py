"""A private network for one test: its own names, misbehaving addresses and an HTTP proxy."""

import contextlib
import functools
import os
import pathlib
import select
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator

import pytest

from support.recipes import UNSHARE, can_unshare
from support.tools import REPOSITORY

INSIDE = "IN_PRIVATE_NETWORK"
# The resolver keeps these two in the order in which they are listed.
BAD_ADDRESS, GOOD_ADDRESS = "127.0.0.2", "127.0.0.3"
FAULTS = "refuses", "drops", "hangs"


def in_private_network(test):
    """Runs a test in a second pytest, in namespaces with only loopback and their own /etc/hosts."""

    @functools.wraps(test)
    def wrapper(**fixtures):
        if INSIDE in os.environ:
            with tempfile.NamedTemporaryFile() as hosts:
                subprocess.run(["mount", "--bind", hosts.name, "/etc/hosts"], check=True)
                set_hosts({})
                return test(**fixtures)
        if not can_unshare():
            pytest.skip("needs user and network namespaces")
        name = os.environ["PYTEST_CURRENT_TEST"].removesuffix(" (call)")
        command = [
            *UNSHARE,
            sys.executable,
            "-m",
            "pytest",
            "-q",
            REPOSITORY / "tests/python" / name,
        ]
        env = os.environ | {INSIDE: "1", "RESOLV_MULTI": "on"}
        result = subprocess.run(command, env=env, capture_output=True, text=True)
        assert result.returncode == 0, result.stdout + result.stderr

    return wrapper


def set_hosts(names: dict[str, list[str]]) -> None:
    """Replaces the names of the private network."""
    assert INSIDE in os.environ
    names = {"localhost": ["127.0.0.1"]} | names
    lines = [f"{address} {name}\n" for name, addresses in names.items() for address in addresses]
    pathlib.Path("/etc/hosts").write_text("".join(lines))


def sysctl(name: str, value: int) -> None:
    """Changes a setting of the private network, such as `ipv6/bindv6only`."""
    assert INSIDE in os.environ
    pathlib.Path("/proc/sys/net", name).write_text(str(value))


@contextlib.contextmanager
def bad_address(fault: str, *ports: int) -> Iterator[None]:
    """Makes `BAD_ADDRESS` refuse connections, drop their packets, or accept them and hang."""
    with contextlib.ExitStack() as stack:
        for port in ports if fault != "refuses" else ():
            backlog = 0 if fault == "drops" else 1000
            stack.enter_context(socket.create_server((BAD_ADDRESS, port), backlog=backlog))
            # The kernel ignores new connections while the backlog is full.
            stack.enter_context(socket.create_connection((BAD_ADDRESS, port)))
        yield


class Tunnel(socketserver.StreamRequestHandler):
    def handle(self):
        target = self.rfile.readline().decode().split()[1]
        headers = b"".join(iter(self.rfile.readline, b"\r\n")).decode()
        self.server.targets.append(target)
        route = self.server.routes.get(target, 403)
        if self.server.authorization not in headers:
            route = 407
        if route == "hangs":
            self.rfile.read()
        elif isinstance(route, int):
            self.wfile.write(f"HTTP/1.1 {route} Refused\r\n\r\n".encode())
        else:
            with socket.create_connection(route) as upstream, contextlib.suppress(ConnectionError):
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                other = {self.connection: upstream, upstream: self.connection}
                while True:
                    source = select.select(list(other), [], [])[0][0]
                    if not (data := source.recv(65536)):
                        return
                    other[source].sendall(data)


class ConnectProxy(socketserver.ThreadingTCPServer):
    """An HTTP proxy. `routes` maps a `CONNECT` target to an address, a status or "hangs", and
    `targets` lists those that were requested. Requests must contain `authorization`."""

    daemon_threads = True

    def __init__(self, authorization: str = ""):
        super().__init__(("127.0.0.1", 0), Tunnel)
        self.authorization, self.routes, self.targets = authorization, {}, []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
