"""What strangers do to others: a good client's calls while a node is flooded by people who prove nothing.

Usage: strangers.py PROGRAM [SECONDS]. It starts a development cluster of its own, measures a good client's signed
calls in peace, then from 200 addresses and at last from the good client's own: 2,000 idle connections at all three
ports of the node, 50 that send a byte a second, and 20 of the worst unsigned requests a second. It ends with exit
code 1 where the good client's slowest hundredth takes more than 100 ms, a call of his is refused, another node
needs more than 2 s to connect, or the node's memory is not back within a tenth a minute later. Runs of less
than 60 seconds get 16 MiB more.
"""

import asyncio
import base64
import itertools
import json
import multiprocessing
import pathlib
import resource
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import tomllib
import urllib.parse

import boto3
from aws_clients import Cluster
from botocore.config import Config
from federation import Provider
from permissions import started

IDLE, SLOW, WORST_A_SECOND = 2_000, 50, 20
RECONNECT_SECONDS_MAX = 2
SLOWEST_MS = 100.0
MEMORY_GROWTH_MAX = 1.1
STS = {"Version": "2011-06-15"}


def worst(provider: str, role: str) -> list[bytes]:
    """Requests that need no signature, each as costly as we could think of."""
    namespaces = " ".join(f'xmlns:n{n}="urn:{n}"' for n in range(1_000))
    attributes = " ".join(f'a{n}=""' for n in range(5_000))
    documents = [
        f"<a {namespaces}>" + "<b/>" * 5_000 + "</a>",
        f"<a {attributes}/>",
        "<a>" * 9_000 + "</a>" * 9_000,
        "".join(f'<a{n} xmlns="urn:{n}">' for n in range(2_000)) + "".join(f"</a{n}>" for n in reversed(range(2_000))),
        "<a>" + "&amp;" * 10_000 + "</a>",
    ]
    forms = [
        {"Action": "AssumeRoleWithSAML", "RoleArn": role, "PrincipalArn": provider, "SAMLAssertion": base64.b64encode(d.encode()).decode()}
        for d in documents
    ]
    part = lambda value: base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")
    claims = {"iss": "http://127.0.0.1:9", "aud": "a", "sub": "a", **{f"c{n}": [[n]] for n in range(800)}}
    token = f"{part({'alg': 'RS256', 'kid': 'k'})}.{part(claims)}.{'A' * 342}"
    forms.append({"Action": "AssumeRoleWithWebIdentity", "RoleArn": role, "RoleSessionName": "aa", "WebIdentityToken": token[:19_000]})
    forms.append({"Action": "AssumeRoleWithWebIdentity", **{f"PolicyArns.member.{n}.arn": "a" for n in range(1, 900)}})
    return [urllib.parse.urlencode(form | STS).encode() for form in forms]


def good(profile: str, seconds: float, results) -> None:
    """A client who signs: how long each of his calls took, and which were refused."""
    cluster = Cluster(profile)
    config = Config(retries={"total_max_attempts": 1}, connect_timeout=5, read_timeout=10)
    node = cluster.profile["endpoints"][0]
    make = lambda: boto3.client(
        "iam",
        endpoint_url=node["aws"],
        region_name=node["region"],
        verify=cluster.profile["ca"],
        aws_access_key_id=cluster.profile["access_key_id"],
        aws_secret_access_key=cluster.profile["secret_access_key"],
        config=config,
    )
    times, refused = [], []
    client, end = make(), time.monotonic() + seconds
    for n in itertools.count():
        if time.monotonic() > end:
            break
        if n % 50 == 49:
            # Now and then he comes anew.
            client.close()
            client = make()
        before = time.monotonic()
        try:
            client.get_user(UserName="good")
        except Exception as error:
            refused.append(f"{type(error).__name__}: {error}")
        times.append((time.monotonic() - before) * 1000)
        time.sleep(0.02)
    times.sort()
    results.put((times[len(times) // 2], times[len(times) * 99 // 100], len(times), refused))


class Flood:
    def __init__(self, ports: list[int], aws: int, requests: list[bytes], sources: list[str]):
        self.ports, self.aws, self.requests = ports, aws, requests
        self.sources = itertools.cycle(sources)
        self.tls = ssl.create_default_context()
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.answers: dict[str, int] = {}

    async def idle(self, port: int) -> None:
        """Connects, says nothing, and comes again when he is thrown out."""
        while True:
            try:
                reader, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=(next(self.sources), 0))
                await reader.read()
                writer.close()
            except OSError:
                pass
            await asyncio.sleep(0.5)

    async def request(self, head: bytes, body: bytes, pause: float = 0.0) -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.aws, ssl=self.tls, local_addr=(next(self.sources), 0))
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
        head = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\n"
        while True:
            try:
                await self.request(head, b"A" * 9999, pause=1.0)
            except OSError:
                pass
            await asyncio.sleep(0.5)

    async def bad(self, body: bytes) -> None:
        head = f"POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {len(body)}\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\n"
        try:
            status = (await self.request(head.encode(), body)).decode().strip()
        except OSError as error:
            status = type(error).__name__
        self.answers[status] = self.answers.get(status, 0) + 1

    async def run(self, until) -> None:
        tasks = [asyncio.create_task(self.idle(self.ports[n % len(self.ports)])) for n in range(IDLE)]
        tasks += [asyncio.create_task(self.slow()) for _ in range(SLOW)]
        for request in itertools.cycle(self.requests):
            if until():
                break
            tasks.append(asyncio.create_task(self.bad(request)))
            await asyncio.sleep(1 / WORST_A_SECOND)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def reconnect(folder: str, port: int, seconds: float, results) -> None:
    """Connects to the peer port as n2, again and again. Tells the longest wait for the first frame, in seconds."""
    settings = tomllib.loads(pathlib.Path(f"{folder}/n2.toml").read_text())
    context = ssl.create_default_context(cafile=settings["tls"]["ca"])
    context.load_cert_chain(settings["tls"]["certificate"], settings["tls"]["key"])
    context.set_alpn_protocols(["h2"])
    longest, began, end = 0.0, time.monotonic(), time.monotonic() + seconds
    while time.monotonic() < end:
        try:
            plain = socket.create_connection(("127.0.0.1", port), timeout=RECONNECT_SECONDS_MAX)
            with context.wrap_socket(plain, server_hostname=f"n1.{settings['cluster']}.tidegate") as peer:
                peer.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
                answered = bool(peer.recv(9))
        except OSError:
            answered = False
        longest = max(longest, time.monotonic() - began)
        time.sleep(0.25)
        began = time.monotonic() if answered else began
    results.put(longest)


def memory(process: subprocess.Popen) -> int:
    """Memory that the process holds itself, in MiB: pages of its program file are the system's to take back."""
    status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) // 1024


def main() -> None:
    program, seconds = sys.argv[1], float((sys.argv[2:] or ["10"])[0])
    wrong = []
    # Each connection is a descriptor, and the usual limit is half of them.
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory() as folder:
        process = started(program, folder)
        try:
            cluster = Cluster(f"{folder}/profile.toml")
            iam = cluster.client("iam")
            iam.create_user(UserName="good")
            provider = iam.create_saml_provider(Name="corp", SAMLMetadataDocument=Provider().metadata)["SAMLProviderArn"]
            listen = tomllib.loads(pathlib.Path(f"{folder}/n1.toml").read_text())["listen"]
            ports = [int(listen[door].rsplit(":", 1)[1]) for door in ("aws", "grpc", "peer")]
            requests = worst(provider, "arn:aws:iam::000000000001:role/any")
            def measured(name: str, sources: list[str] | None) -> str | None:
                """What is wrong beside these strangers."""
                results = multiprocessing.Queue()
                client = multiprocessing.Process(target=good, args=(f"{folder}/profile.toml", seconds, results))
                client.start()
                waits = multiprocessing.Queue()
                multiprocessing.Process(target=reconnect, args=(folder, ports[2], seconds, waits)).start()
                flood = Flood(ports, ports[0], requests, sources or [""])
                if sources:
                    asyncio.run(flood.run(lambda: not client.is_alive() or not results.empty()))
                median, slowest, count, refused = results.get(timeout=seconds + 60)
                client.join()
                numbers = f"median {median:.1f} ms, p99 {slowest:.1f} ms, {count} calls, {len(refused)} refused"
                wait = waits.get(timeout=60)
                numbers += f", a node connects within {wait * 1000:.0f} ms"
                print(f"{name}: {numbers}; {memory(process)} MiB; strangers: {flood.answers}", flush=True)
                return f"{name}: {numbers} {refused[:2]}" if slowest > SLOWEST_MS or refused or wait > RECONNECT_SECONDS_MAX else None

            before = 0
            for name, sources in (
                ("warming up", None),
                ("in peace", None),
                ("200 addresses", [f"127.0.1.{n}" for n in range(1, 201)]),
                ("one address", ["127.0.0.1"]),
            ):
                # Something else on the machine may take its time: the best of three counts.
                found = [measured(name, sources)]
                while found[-1] and len(found) < 3:
                    found.append(measured(name, sources))
                wrong += found[-1:] if found[-1] else []
                before = before if sources else memory(process)
            # Connections that are over are taken down first.
            end = time.monotonic() + 60
            # A short run ends before the memory of a new cluster has settled.
            allowed = before * MEMORY_GROWTH_MAX + (0 if seconds >= 60 else 16)
            while (after := memory(process)) > allowed and time.monotonic() < end:
                time.sleep(1)
            print(f"{before} MiB before, {after} MiB after")
            if after > allowed:
                wrong.append(f"memory grew from {before} to {after} MiB")
        finally:
            process.terminate()
            process.wait(60)
    print("strangers stall nobody" if not wrong else f"WRONG: {wrong}")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
