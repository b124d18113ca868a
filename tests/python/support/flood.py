"""Hostile and well-behaved clients for the release checks that measure isolation.

Clients run in their own processes, so that they do not compete for one interpreter lock.
"""

import base64
import collections
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import multiprocessing
import os
import pathlib
import socket
import ssl
import threading
import time
import tomllib
import urllib.parse

from support.callers import Connection, Key, policy_document, trust_policy
from support.cluster import ACCOUNT, Cluster, Profile
from support.wait import wait_until

# The length of each measurement. From 60 on, the checks run at full scale.
SECONDS = float(os.environ.get("FLOOD_SECONDS", "10"))
FULL_SCALE = SECONDS >= 60
# Forking a process that has used gRPC is unsafe.
PROCESSES = multiprocessing.get_context("spawn")


@dataclasses.dataclass
class Latency:
    median_ms: float
    p99_ms: float
    requests: int
    errors: list[str]

    def __repr__(self) -> str:
        summary = f"median {self.median_ms:.1f} ms, p99 {self.p99_ms:.1f} ms"
        return f"{summary}, {self.requests} requests, {len(self.errors)} errors {self.errors[:2]}"


def process_pool(workers: int) -> concurrent.futures.ProcessPoolExecutor:
    return concurrent.futures.ProcessPoolExecutor(workers, mp_context=PROCESSES)


def memory_mib(cluster: Cluster) -> int:
    """Returns the anonymous resident memory. File-backed pages can be reclaimed at any time."""
    status = pathlib.Path(f"/proc/{cluster.process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) // 1024


def measure_latency(profile_path: pathlib.Path) -> Latency:
    """Reads the user `good` at n1 for `SECONDS`, reconnecting every 50 requests."""
    profile, times, errors = Profile(profile_path), [], []
    end = time.monotonic() + SECONDS
    client = profile.client("iam", connect_timeout=5, read_timeout=10)
    while time.monotonic() < end:
        if len(times) % 50 == 49:
            client.close()
            client = profile.client("iam", connect_timeout=5, read_timeout=10)
        start = time.monotonic()
        try:
            client.get_user(UserName="good")
        except Exception as error:
            errors.append(f"{type(error).__name__}: {error}")
        times.append((time.monotonic() - start) * 1000)
        time.sleep(0.02)
    times.sort()
    return Latency(times[len(times) // 2], times[len(times) * 99 // 100], len(times), errors)


def measure_peer_connect(data: pathlib.Path, port: int) -> float:
    """Connects to n1's peer port as n2 for `SECONDS`. Returns the longest wait, in seconds."""
    settings = tomllib.loads((data / "n2.toml").read_text())
    context = ssl.create_default_context(cafile=settings["tls"]["ca"])
    context.load_cert_chain(settings["tls"]["certificate"], settings["tls"]["key"])
    context.set_alpn_protocols(["h2"])
    longest, start, end = 0.0, time.monotonic(), time.monotonic() + SECONDS
    while time.monotonic() < end:
        try:
            plain = socket.create_connection(("127.0.0.1", port), timeout=2)
            with context.wrap_socket(
                plain, server_hostname=f"n1.{settings['cluster']}.tidegate"
            ) as peer:
                peer.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
                connected = bool(peer.recv(9))
        except OSError:
            connected = False
        longest = max(longest, time.monotonic() - start)
        time.sleep(0.25)
        if connected:
            start = time.monotonic()
    return longest


def forged_jwt(kid: str, claims: dict) -> str:
    """Returns a well-formed token with an invalid signature."""
    parts = [json.dumps(part).encode() for part in ({"alg": "RS256", "kid": kid}, claims)]
    return ".".join([*(base64.urlsafe_b64encode(p).decode().rstrip("=") for p in parts), "A" * 342])


def expensive_requests(saml_provider: str) -> list[bytes]:
    """Returns bodies of STS requests that need no signature and are costly to parse."""
    role = f"arn:aws:iam::{ACCOUNT}:role/any"
    namespaces = " ".join(f'xmlns:n{n}="urn:{n}"' for n in range(1_000))
    attributes = " ".join(f'a{n}=""' for n in range(5_000))
    documents = [
        f"<a {namespaces}>" + "<b/>" * 5_000 + "</a>",
        f"<a {attributes}/>",
        "<a>" * 9_000 + "</a>" * 9_000,
        "".join(f'<a{n} xmlns="urn:{n}">' for n in range(2_000))
        + "".join(f"</a{n}>" for n in reversed(range(2_000))),
        "<a>" + "&amp;" * 10_000 + "</a>",
    ]
    forms = [
        {
            "Action": "AssumeRoleWithSAML",
            "RoleArn": role,
            "PrincipalArn": saml_provider,
            "SAMLAssertion": base64.b64encode(d.encode()).decode(),
        }
        for d in documents
    ]
    claims = {
        "iss": "http://127.0.0.1:9",
        "aud": "a",
        "sub": "a",
        **{f"c{n}": [[n]] for n in range(800)},
    }
    web_identity = {"Action": "AssumeRoleWithWebIdentity"}
    token = forged_jwt("k", claims)[:19_000]
    forms.append(
        web_identity | {"RoleArn": role, "RoleSessionName": "aa", "WebIdentityToken": token}
    )
    forms.append(web_identity | {f"PolicyArns.member.{n}.arn": "a" for n in range(1, 900)})
    return [urllib.parse.urlencode(form | {"Version": "2011-06-15"}).encode() for form in forms]


def run_hostile_account(profile_path: pathlib.Path, key: Key, ready, stop) -> None:
    """Floods the node as an account administrator, from `ready` until `stop` is set."""
    # The point is to load the node, not to take CPU time from it.
    os.nice(19)
    root = Connection(Profile(profile_path), read_your_writes=False).caller(key)
    account, scale = root.call_ok("sts GetCallerIdentity")["Account"], 10 if FULL_SCALE else 1
    providers, devices, users = 10 * scale - 1, 50 * scale**2, 10 * scale**2
    trust = trust_policy({"AWS": account}, "sts:AssumeRole")
    role = root.call_ok("iam CreateRole", RoleName="r", AssumeRolePolicyDocument=trust)["Role"]
    # An identity provider that accepts connections and never responds.
    silent = socket.create_server(("127.0.0.1", 0), backlog=512)
    issuer = f"http://127.0.0.1:{silent.getsockname()[1]}"
    for n in range(providers):
        root.call(
            "iam CreateOpenIDConnectProvider",
            {"Url": f"{issuer}/{n}", "ClientIDList": ["a"], "ThumbprintList": ["0" * 40]},
        )
    large = policy_document(
        *({"Action": f"s3:Get{n}*", "Resource": f"arn:aws:s3:::b{n}/*"} for n in range(60))
    )
    simulation = {
        "PolicyInputList": [large] * 10,
        "ActionNames": [f"s3:Get{n}Object" for n in range(100)],
        "ResourceArns": [f"arn:aws:s3:::b{n}/k" for n in range(10)],
    }
    own = {"as_caller": True, "action": "s3:GetObject", "resource": "arn:aws:s3:::a/b"}
    batch = {"requests": [own] * 1000}

    def quarantine(n: int):
        # The eight characters after the prefix of a key ID encode its account.
        session = f"ASIA{key.id[4:12]}" + f"{n:08d}".translate(str.maketrans("0189", "ABCD"))
        return root.call(
            "QuarantineService/Quarantine",
            {"target": {"access_key_id": session}, "reason": "noise", "duration": "3600s"},
        )

    def guess_code(n: int):
        serial = f"arn:aws:iam::{account}:mfa/d{n % devices}"
        codes = {"AuthenticationCode1": "000000", "AuthenticationCode2": "111111"}
        return root.call("iam EnableMFADevice", {"UserName": "u0", "SerialNumber": serial, **codes})

    def federate(n: int):
        now = int(time.time())
        claims = {
            "iss": f"{issuer}/{n % providers}",
            "aud": "a",
            "sub": "s",
            "iat": now,
            "exp": now + 600,
        }
        return root.call(
            "sts AssumeRoleWithWebIdentity",
            {
                "RoleArn": role["Arn"],
                "RoleSessionName": "aa",
                "WebIdentityToken": forged_jwt(str(n), claims),
            },
        )

    attacks = {
        "quarantine": quarantine,
        "code": guess_code,
        "provider": federate,
        "batch": lambda _: root.call("DecisionService/BatchAuthorize", batch),
        "simulation": lambda _: root.call("iam SimulateCustomPolicy", simulation),
        "details": lambda _: root.call("iam GetAccountAuthorizationDetails"),
        "list": lambda _: root.call("iam ListUsers", {"MaxItems": 1000}),
    }
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        created = list(
            pool.map(lambda n: root.call("iam CreateUser", {"UserName": f"u{n}"}), range(users))
        )
        created += pool.map(
            lambda n: root.call("iam CreateVirtualMFADevice", {"VirtualMFADeviceName": f"d{n}"}),
            range(devices),
        )
        if FULL_SCALE:
            list(pool.map(guess_code, range(devices)))
            accepted = sum(response.ok for response in pool.map(quarantine, range(10_000)))
            print(f"hostile account: {accepted} of 10000 quarantines accepted")
    print(f"hostile account: {sum(r.ok for r in created)} users and devices, {providers} providers")
    outcomes = collections.Counter()

    def repeat(name: str, attack) -> None:
        for n in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
            try:
                outcomes[f"{name} {attack(n).code}"] += 1
            except Exception as error:
                outcomes[f"{name} {type(error).__name__}"] += 1

    for attack in [*attacks.items()] * 4:
        threading.Thread(target=repeat, args=attack, daemon=True).start()
    ready.set()
    stop.wait()
    print(f"hostile account: {dict(sorted(outcomes.items()))}", flush=True)


@contextlib.contextmanager
def hostile_account(cluster: Cluster, key: Key):
    """Runs `run_hostile_account` in the background for the duration of the block."""
    ready, stop = PROCESSES.Event(), PROCESSES.Event()
    process = PROCESSES.Process(
        target=run_hostile_account, args=(cluster.profile_path, key, ready, stop)
    )
    process.start()
    try:
        wait_until(lambda: ready.is_set() or not process.is_alive(), "the hostile account", 900)
        yield
        assert process.is_alive(), "the hostile account's process crashed"
    finally:
        stop.set()
        process.join(30)
        process.kill()
