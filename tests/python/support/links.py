"""A TCP proxy in front of each node's peer port, which slows or cuts the links between nodes.

A fault applies to a connection whichever node opened it. The proxy tells the callers apart by the
process that owns the socket.
"""

import collections
import contextlib
import os
import pathlib
import re
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence

from support.production import ProductionCluster, production_cluster
from support.tools import free_port, require

LOOPBACK = "127.0.0.1"
CHUNK_BYTES = 16 << 10


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def has_open(pid: int, target: str) -> bool:
    """Whether a descriptor of the process refers to `target`."""
    with contextlib.suppress(OSError):
        for descriptor in pathlib.Path(f"/proc/{pid}/fd").iterdir():
            # The descriptor may have been closed.
            with contextlib.suppress(OSError):
                if os.readlink(descriptor) == target:
                    return True
    return False


def shut_down(*sockets: socket.socket) -> None:
    """Wakes the threads that are blocked on the sockets, which closing them would not do."""
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


class Links(contextlib.AbstractContextManager):
    """The proxies of a cluster that has not started. `received` counts the bytes to each node."""

    def __init__(self, cluster: ProductionCluster):
        self.cluster = cluster
        self.received: collections.Counter[int] = collections.Counter()
        self._lock = threading.Lock()
        self._cuts: set[frozenset[int]] = set()
        self._bytes_per_second: dict[int, float] = {}
        self._busy_until: dict[int, float] = collections.defaultdict(float)
        self._listeners = [self._intercept(node) for node in cluster.nodes]

    def __exit__(self, *_):
        # The connections end with the nodes.
        shut_down(*self._listeners)

    def limit(self, node: int, bits_per_second: float) -> None:
        """Limits the rate of all data to a node. The excess queues in the sockets' buffers, which
        hold megabytes, so a sender notices the limit late."""
        self._bytes_per_second[node] = bits_per_second / 8

    def cut(self, one: int, other: int) -> None:
        """Discards all data between two nodes from now on, and tells neither of them."""
        self._cuts.add(frozenset((one, other)))

    def _intercept(self, node: int) -> socket.socket:
        """Takes over the address that the other nodes dial, and moves the node's listener."""
        advertised = self.cluster.address(node, "peer")
        port = free_port()
        path = self.cluster.config_path(node)
        moved = f'peer = "{LOOPBACK}:{port}"\nadvertised_peer = "{advertised}"'
        path.write_text(path.read_text().replace(f'peer = "{advertised}"', moved))
        listener = socket.create_server((LOOPBACK, port_of(advertised)))
        threading.Thread(target=self._accept, args=(listener, node, port), daemon=True).start()
        return listener

    def _accept(self, listener: socket.socket, node: int, port: int) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                args = listener.accept()[0], node, port
                threading.Thread(target=self._relay, args=args, daemon=True).start()

    def _caller(self, connection: socket.socket) -> int | None:
        """Returns the node that opened a connection, or `None` if it has closed it since."""
        ends = f"sport = :{connection.getpeername()[1]} and dport = :{connection.getsockname()[1]}"
        listed = subprocess.run(["ss", "-tneH", ends], capture_output=True, text=True, check=True)
        for inode in re.findall(r"ino:(\d+)", listed.stdout):
            for node, process in self.cluster.processes.copy().items():
                if has_open(process.pid, f"socket:[{inode}]"):
                    return node
        return None

    def _relay(self, inbound: socket.socket, node: int, port: int) -> None:
        with (
            inbound,
            contextlib.suppress(OSError),
            socket.create_connection((LOOPBACK, port)) as outbound,
        ):
            if (caller := self._caller(inbound)) is None:
                return
            args = outbound, inbound, node, caller
            responses = threading.Thread(target=self._copy, args=args, daemon=True)
            responses.start()
            self._copy(inbound, outbound, caller, node)
            responses.join()

    def _copy(self, source: socket.socket, sink: socket.socket, sender: int, receiver: int) -> None:
        pair = frozenset((sender, receiver))
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(CHUNK_BYTES):
                if pair not in self._cuts:
                    self._transmit(receiver, len(data))
                    sink.sendall(data)
        if pair not in self._cuts:
            shut_down(source, sink)

    def _transmit(self, receiver: int, size: int) -> None:
        """Counts data, and waits until the receiver's line has carried it."""
        with self._lock:
            self.received[receiver] += size
            if (rate := self._bytes_per_second.get(receiver)) is None:
                return
            now = time.monotonic()
            arrival = max(now, self._busy_until[receiver]) + size / rate
            self._busy_until[receiver] = arrival
        time.sleep(arrival - now)


@contextlib.contextmanager
def proxied_cluster(program: str, topology: Sequence) -> Iterator[tuple[ProductionCluster, Links]]:
    """Yields a healthy cluster whose nodes reach each other only through `Links`."""
    require("ss")
    with production_cluster(program, topology, start=False) as cluster, Links(cluster) as links:
        cluster.start()
        cluster.wait_healthy()
        yield cluster, links
