"""Authenticated clients and other nodes are served while unauthenticated clients flood a node."""

import asyncio
import collections
import itertools
import resource
import ssl
import tomllib

import pytest

from support.cluster import dev_cluster
from support.flood import (
    expensive_requests,
    measure_latency,
    measure_peer_connect,
    memory_mib,
    process_pool,
)
from support.identity_providers import SamlProvider

pytestmark = pytest.mark.timing

IDLE_CONNECTIONS, SLOW_CONNECTIONS, EXPENSIVE_PER_SECOND = 2_000, 50, 20
P99_MS_MAX = 100
PEER_CONNECT_SECONDS_MAX = 2
# The allocator keeps much of the memory that a flood needed, and returns the rest at irregular
# times. The limits therefore apply to peaks: a leak raises the peak when the floods are repeated.
FIRST_FLOODS_MIB_MAX = 100
REPEATED_FLOODS_GROWTH_MAX = 1.1
# Other load on the machine can skew a measurement, so the best attempt is used.
ATTEMPTS = 3
HEAD = "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\n"


class Flood:
    """Idle connections to every port, and slow and expensive requests to the AWS port."""

    def __init__(self, ports: list[int], aws: int, requests: list[bytes], sources: list[str]):
        self.ports, self.aws, self.requests = ports, aws, requests
        self.sources = itertools.cycle(sources)
        self.tls = ssl.create_default_context()
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.statuses = collections.Counter()

    async def idle(self, port: int) -> None:
        """Connects, sends nothing, and reconnects when the node closes the connection."""
        while True:
            try:
                reader, writer = await asyncio.open_connection(
                    "127.0.0.1", port, local_addr=(next(self.sources), 0)
                )
                await reader.read()
                writer.close()
            except OSError:
                pass
            await asyncio.sleep(0.5)

    async def request(self, head: bytes, body: bytes, pause: float = 0.0) -> bytes:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.aws, ssl=self.tls, local_addr=(next(self.sources), 0)
        )
        try:
            writer.write(head)
            for byte in body if pause else ():
                writer.write(bytes([byte]))
                await writer.drain()
                await asyncio.sleep(pause)
            writer.write(b"" if pause else body)
            return await reader.readline()
        finally:
            writer.close()

    async def slow(self) -> None:
        """Sends a request byte by byte."""
        head = f"{HEAD}Content-Length: 9999\r\n\r\n".encode()
        while True:
            try:
                await self.request(head, b"A" * 9999, pause=1.0)
            except OSError:
                pass
            await asyncio.sleep(0.5)

    async def expensive(self, body: bytes) -> None:
        head = f"{HEAD}Connection: close\r\nContent-Length: {len(body)}\r\n\r\n"
        try:
            status = (await self.request(head.encode(), body)).decode().strip()
        except OSError as error:
            status = type(error).__name__
        self.statuses[status] += 1

    async def run(self, until) -> None:
        tasks = [
            asyncio.create_task(self.idle(self.ports[n % len(self.ports)]))
            for n in range(IDLE_CONNECTIONS)
        ]
        tasks += [asyncio.create_task(self.slow()) for _ in range(SLOW_CONNECTIONS)]
        for request in itertools.cycle(self.requests):
            if until():
                break
            tasks.append(asyncio.create_task(self.expensive(request)))
            await asyncio.sleep(1 / EXPENSIVE_PER_SECOND)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@pytest.fixture
def cluster(tidegate):
    # The usual limit on file descriptors is too low, for this process and for the cluster.
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with dev_cluster(tidegate) as started:
        yield started


def test_flood_does_not_stall_clients_or_leak_memory(cluster):
    iam = cluster.client("iam", path="/read-your-writes")
    iam.create_user(UserName="good")
    provider = iam.create_saml_provider(Name="corp", SAMLMetadataDocument=SamlProvider().metadata)
    requests = expensive_requests(provider["SAMLProviderArn"])
    listen = tomllib.loads((cluster.data / "n1.toml").read_text())["listen"]
    ports = {name: int(listen[name].rsplit(":", 1)[1]) for name in ("aws", "grpc", "peer")}
    memory_samples = []

    def within_limits(phase: str, sources: list[str]) -> bool:
        flood = Flood(list(ports.values()), ports["aws"], requests, sources)
        with process_pool(2) as pool:
            latency = pool.submit(measure_latency, cluster.profile_path)
            connect = pool.submit(measure_peer_connect, cluster.data, ports["peer"])

            def sample_until_done() -> bool:
                memory_samples.append(memory_mib(cluster))
                return latency.done()

            if sources:
                asyncio.run(flood.run(sample_until_done))
                assert flood.statuses, "the flood sent no request"
        latency, connect = latency.result(), connect.result()
        print(f"{phase}: {latency}; peer connects in {connect * 1000:.0f} ms")
        print(f"  {memory_mib(cluster)} MiB; flood: {dict(flood.statuses)}")
        # Only a slow attempt is repeated. An error fails the test.
        assert not latency.errors, phase
        return latency.p99_ms <= P99_MS_MAX and connect <= PEER_CONNECT_SECONDS_MAX

    def passes(phase: str, sources: list[str]) -> bool:
        return any(within_limits(phase, sources) for _ in range(ATTEMPTS))

    def peak_memory_in_floods(network: str) -> int:
        memory_samples.clear()
        for phase, sources in (
            ("200 addresses", [f"{network}.{n}" for n in range(1, 201)]),
            ("the client's own address", ["127.0.0.1"]),
        ):
            assert passes(phase, sources), phase
        return max(memory_samples)

    for phase in ("warm-up", "baseline"):
        assert passes(phase, []), phase
    before = memory_mib(cluster)
    first_peak = peak_memory_in_floods("127.0.1")
    second_peak = peak_memory_in_floods("127.0.2")
    print(f"memory: {before} MiB before, peaks of {first_peak} and {second_peak} MiB")
    assert first_peak <= before + FIRST_FLOODS_MIB_MAX
    assert second_peak <= first_peak * REPEATED_FLOODS_GROWTH_MAX
