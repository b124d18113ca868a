"""A private network with its own name server, for only the client side of a test.

Programs run inside it through `Network.enter`. The test and its cluster stay outside, and serve
them on sockets that were created inside. To run a whole test inside one, see `network.py`.
"""

import contextlib
import ipaddress
import pathlib
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator

import pytest

from support.recipes import can_unshare
from support.tools import require

# Packets to the rest of 192.0.2.0/24 are dropped, until `Network.assign` adds their address.
SOURCE = "192.0.2.254"
IPV6 = "2001:db8::1"
SETUP = f"""
set -e
ip link set lo up
ip address add {SOURCE}/32 dev lo
ip address add {IPV6}/128 dev lo nodad
ip route add 192.0.2.0/24 dev lo src {SOURCE}
echo 'nameserver 127.0.0.53' >resolv.conf
echo 'hosts: files dns' >nsswitch.conf
echo '127.0.0.1 localhost' >hosts
for file in resolv.conf nsswitch.conf hosts; do mount --bind $file /etc/$file; done
echo ready
exec cat
"""
SEND_SOCKET = """
import socket, sys
created = socket.socket(*map(int, sys.argv[1:]))
socket.send_fds(socket.socket(fileno=0), [b"."], [created.fileno()])
"""
RECORD_TYPES = {4: 1, 6: 28}
AUTHORITATIVE_RESPONSE = 0x8580
NXDOMAIN = 3


def dns_response(query: bytes, names: dict[str, list[str]]) -> bytes:
    """Returns the A or AAAA records that a query asks for (RFC 1035), which cannot be cached."""
    labels, end = [], 12
    while length := query[end]:
        labels.append(query[end + 1 : end + 1 + length].decode().lower())
        end += 1 + length
    (kind,) = struct.unpack_from("!H", query, end + 1)
    addresses = [ipaddress.ip_address(text) for text in names.get(".".join(labels), [])]
    packed = [address.packed for address in addresses if RECORD_TYPES[address.version] == kind]
    # Each record starts with a pointer to the name in the question.
    records = [struct.pack("!HHHIH", 0xC00C, kind, 1, 0, len(data)) + data for data in packed]
    flags = AUTHORITATIVE_RESPONSE | (0 if addresses else NXDOMAIN)
    header = query[:2] + struct.pack("!5H", flags, 1, len(records), 0, 0)
    return header + query[12 : end + 5] + b"".join(records)


class Network:
    """`enter` starts the command line of a program inside. `names` has each name's addresses."""

    def __init__(self, pid: int):
        self.enter = ["nsenter", f"--target={pid}", "--user", "--mount", "--net"]
        self.enter += ["--preserve-credentials"]
        self.names: dict[str, list[str]] = {}

    def _socket(self, family: int, kind: int) -> socket.socket:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            command = [sys.executable, "-IS", "-c", SEND_SOCKET, f"{family:d}", f"{kind:d}"]
            subprocess.run([*self.enter, *command], stdin=theirs, check=True)
            return socket.socket(fileno=socket.recv_fds(ours, 1, 1)[1][0])

    def listen(self, address: str, port: int) -> socket.socket:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        listener = self._socket(family, socket.SOCK_STREAM)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((address, port))
        listener.listen()
        return listener

    def _route(self, verb: str, address: str) -> None:
        route = ["ip", "route", verb, "local", address, "dev", "lo", "src", SOURCE]
        subprocess.run([*self.enter, *route], check=True)

    def assign(self, address: str) -> None:
        """Makes an IPv4 address respond. It refuses connections unless something listens."""
        self._route("replace", address)

    def silence(self, address: str) -> None:
        """Drops all packets to an assigned address, including those of open connections."""
        self._route("delete", address)

    @contextlib.contextmanager
    def serving_names(self) -> Iterator[None]:
        def serve() -> None:
            while (received := server.recvfrom(512))[0]:
                server.sendto(dns_response(received[0], self.names), received[1])

        with self._socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
            server.bind(("127.0.0.53", 53))
            thread = threading.Thread(target=serve, daemon=True)
            thread.start()
            try:
                yield
            finally:
                server.sendto(b"", server.getsockname())
                thread.join()


@contextlib.contextmanager
def client_network(folder: pathlib.Path) -> Iterator[Network]:
    require("nsenter")
    if not can_unshare():
        pytest.skip("needs user and network namespaces")
    command = ["unshare", "--map-root-user", "--mount", "--net", "sh", "-c", SETUP]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=folder, **pipes) as holder:
        assert holder.stdout.readline() == b"ready\n"
        network = Network(holder.pid)
        with network.serving_names():
            yield network
