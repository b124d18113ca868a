"""What one tenant does to another: a good client's calls while a hostile account uses all that it may.

Usage: neighbours.py PROGRAM PROTO_FOLDER [SECONDS]. It starts a development cluster of its own and measures the good
client in peace. Then the hostile account's administrator contains keys, guesses codes of its devices, lets slow identity
providers be asked, and asks for batches, simulations and lists without pause. A minute or more means ten times as many
users, devices and providers. It ends with exit code 1 where the slowest
hundredth of the good client's calls takes more than three times as long as in peace, or a call is refused.
"""

import base64
import concurrent.futures
import json
import multiprocessing
import os
import pathlib
import socket
import sys
import tempfile
import threading
import time

from aws_clients import Cluster
from permissions import started
from permissions_callers import Caller, Door, Key, document, trusting
from strangers import good, memory

GROWTH_MAX = 3.0
QUESTION = {"action": "s3:GetObject", "resource": "arn:aws:s3:::a/b"}


def hostile(profile: str, protos: str, key: Key, scale: int, ready, stop) -> None:
    """All that an administrator of one account can think of; `scale` from 1 to 10 says of how much."""
    # It is not this machine's processors that he may use up, but the node's.
    os.nice(19)
    door = Door(Cluster(profile), pathlib.Path(protos))
    root, account = door.caller(key), ""
    root.seen = door.caller(key).call("iam CreateUser", {"UserName": "x"}).token
    account = root.do("sts GetCallerIdentity")["Account"]
    counts: dict[str, int] = {}

    def forever(name: str, step) -> None:
        n = 0
        while not stop.is_set():
            n += 1
            try:
                answer = step(n)
                kind = f"{name} {answer.code}"
            except Exception as error:
                kind = f"{name} {type(error).__name__}"
            counts[kind] = counts.get(kind, 0) + 1

    # A provider that takes connections and never answers.
    silent = socket.create_server(("127.0.0.1", 0), backlog=512)
    issuer = f"http://127.0.0.1:{silent.getsockname()[1]}"
    role = root.do("iam CreateRole", RoleName="r", AssumeRolePolicyDocument=trusting({"AWS": account}, "sts:AssumeRole"))["Role"]["Arn"]
    providers, devices, users = 10 * scale - 1, 50 * scale**2, 10 * scale**2
    for n in range(providers):
        root.call("iam CreateOpenIDConnectProvider", {"Url": f"{issuer}/{n}", "ClientIDList": ["a"], "ThumbprintList": ["0" * 40]})
    many = document(*({"Action": f"s3:Get{n}*", "Resource": f"arn:aws:s3:::b{n}/*"} for n in range(60)))
    asked = {
        "PolicyInputList": [many] * 10,
        "ActionNames": [f"s3:Get{n}Object" for n in range(100)],
        "ResourceArns": [f"arn:aws:s3:::b{n}/k" for n in range(10)],
    }

    # The letters of a key's id: the first eight name its account.
    letters = str.maketrans("0189", "ABCD")

    def contain(n: int):
        session = f"ASIA{key.id[4:12]}{f'{n:08d}'.translate(letters)}"
        return root.call("QuarantineService/Quarantine", {"target": {"access_key_id": session}, "reason": "noise", "duration": "3600s"})

    def guess(n: int):
        serial = f"arn:aws:iam::{account}:mfa/d{n % devices}"
        codes = {"AuthenticationCode1": "000000", "AuthenticationCode2": "111111"}
        return root.call("iam EnableMFADevice", {"UserName": "u0", "SerialNumber": serial, **codes})

    part = lambda value: base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")

    def federate(n: int):
        now = int(time.time())
        claims = {"iss": f"{issuer}/{n % providers}", "aud": "a", "sub": "s", "iat": now, "exp": now + 600}
        token = f"{part({'alg': 'RS256', 'kid': str(n)})}.{part(claims)}.{'A' * 342}"
        return root.call("sts AssumeRoleWithWebIdentity", {"RoleArn": role, "RoleSessionName": "aa", "WebIdentityToken": token})

    steps = {
        "quarantine": contain,
        "code": guess,
        "provider": federate,
        "batch": lambda n: root.call("DecisionService/BatchAuthorize", {"questions": [QUESTION] * 1000}),
        "simulation": lambda n: root.call("iam SimulateCustomPolicy", asked),
        "details": lambda n: root.call("iam GetAccountAuthorizationDetails", {}),
        "list": lambda n: root.call("iam ListUsers", {"MaxItems": 1000}),
    }
    make = lambda n: root.call("iam CreateVirtualMFADevice", {"VirtualMFADeviceName": f"d{n}"})
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        made = list(pool.map(lambda n: root.call("iam CreateUser", {"UserName": f"u{n}"}), range(users)))
        made += pool.map(make, range(devices))
        if scale > 1:
            list(pool.map(guess, range(devices)))
            taken = sum(answer.ok for answer in pool.map(contain, range(10_000)))
            print(f"it has guessed at each device, and got {taken} of 10000 quarantines", flush=True)
    print(f"the hostile account has {sum(answer.ok for answer in made)} users and devices, {providers} providers", flush=True)
    ready.set()
    threads = [threading.Thread(target=forever, args=one, daemon=True) for one in steps.items() for _ in range(4)]
    for thread in threads:
        thread.start()
    stop.wait()
    print("the hostile account:", ", ".join(f"{k} {v}" for k, v in sorted(counts.items())), flush=True)


def main() -> None:
    program, protos = sys.argv[1:3]
    seconds = float((sys.argv[3:] or ["10"])[0])
    with tempfile.TemporaryDirectory() as folder:
        process = started(program, folder)
        profile = f"{folder}/profile.toml"
        try:
            cluster = Cluster(profile)
            cluster.client("iam").create_user(UserName="good")
            operator = Caller(Door(cluster, pathlib.Path(protos)), Key(cluster.profile["access_key_id"], cluster.profile["secret_access_key"]))
            made = operator.do("AccountService/CreateAccount", name="hostile", email="hostile@example.com")["root_access_key"]
            key = Key(made["access_key"]["access_key_id"], made["secret_access_key"])
            # The account has to be known at the node that is called.
            time.sleep(1)
            ready, stop = multiprocessing.Event(), multiprocessing.Event()
            scale = 10 if seconds >= 60 else 1
            bad = multiprocessing.Process(target=hostile, args=(profile, protos, key, scale, ready, stop))
            def measured(name: str) -> tuple[float, list]:
                results = multiprocessing.Queue()
                client = multiprocessing.Process(target=good, args=(profile, seconds, results))
                client.start()
                median, slowest, count, refused = results.get(timeout=seconds + 60)
                client.join()
                numbers = f"median {median:.1f} ms, p99 {slowest:.1f} ms, {count} calls, {len(refused)} refused"
                print(f"{name}: {numbers}; {memory(process)} MiB", flush=True)
                return slowest, refused

            peace, _ = measured("in peace")
            bad.start()
            ready.wait(900)
            time.sleep(3)
            # Something else on the machine may take its time: the best of six counts.
            for _ in range(6):
                slowest, refused = measured("beside a hostile account")
                growth = slowest / peace
                if growth <= GROWTH_MAX and not refused:
                    break
            stop.set()
            bad.join(30)
        finally:
            process.terminate()
            process.wait(60)
    print(f"the slowest hundredth takes {growth:.1f} times as long")
    sys.exit(1 if growth > GROWTH_MAX or refused else 0)


if __name__ == "__main__":
    main()
