"""The instructions that `tidegate serve` executes per request, counted with Callgrind.

Unlike CPU time, these counts are repeatable on a busy machine. They cover all threads, but not the
kernel. `TIDEGATE_GOLDEN=update` rewrites the recorded counts of this architecture.
"""

import contextlib
import itertools
import json
import os
import pathlib
import platform
import re
import statistics
import subprocess
import time
from collections.abc import Callable

import pytest

from support.callers import Connection
from support.cluster import Profile
from support.gateway import Identity, policy
from support.serve import Serve, prepared
from support.tools import require

pytestmark = pytest.mark.instructions

GOLDEN = pathlib.Path(__file__).with_name("instruction_counts") / f"{platform.machine()}.json"
TOLERANCE = 0.1
ROUNDS = 5
IDLE_SECONDS = 1

BUCKET, KEY, CONTENT = "instructions", "reports/small", b"x" * 1024
POLICY = policy(
    {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/reports/*"},
    {"Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{BUCKET}"},
    {"Effect": "Deny", "Action": "s3:*", "Condition": {"Bool": {"aws:SecureTransport": "false"}}},
)


class Callgrind:
    """Restarts a server under Callgrind, and reads its instruction counter."""

    def __init__(self, serve: Serve):
        self.serve = serve
        self.prefix = f"--vgdb-prefix={serve.folder}/vgdb"
        serve.process.terminate()
        assert serve.process.wait(90) == 0
        serve.wrapper = ["valgrind", "--tool=callgrind", "--instr-atstart=no", self.prefix]
        # The scheduler's own work would otherwise depend on the number of cores.
        serve.env["TOKIO_WORKER_THREADS"] = "1"
        serve.start()
        self.command("instrumentation", "on")

    def command(self, *words: str) -> str:
        # The server's timers keep Valgrind polling for commands, so vgdb does not need ptrace.
        command = ["vgdb", self.prefix, "--max-invoke-ms=0", *words]
        result = subprocess.run(command, capture_output=True, text=True, timeout=90)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def read(self) -> tuple[int, float]:
        """Returns the instructions that all threads have executed, and the current time."""
        status = self.command("status", "internal")
        counts = re.findall(r"(?m)^events-\d+: (\d+)", status)
        assert counts, status
        return sum(map(int, counts)), time.monotonic()

    def measure(self, work: Callable[[], None]) -> tuple[int, float]:
        """Returns the instructions that were executed during `work`, and its duration."""
        before, start = self.read()
        work()
        after, end = self.read()
        return after - before, end - start

    def per_request(self, request: Callable[[], None], per_round: int) -> int:
        """Returns the instructions of one request, without those of the server's timers."""

        def send():
            for _ in range(per_round):
                request()

        # Fills the caches, and lets Valgrind translate the code.
        send()
        rounds, idle_rates = [], []
        for _ in range(ROUNDS):
            rounds.append(self.measure(send))
            count, seconds = self.measure(lambda: time.sleep(IDLE_SECONDS))
            idle_rates.append(count / seconds)
        # Medians ignore the background jobs that run only occasionally.
        idle_rate = statistics.median(idle_rates)
        total = statistics.median(count - idle_rate * seconds for count, seconds in rounds)
        return round(total / per_round)


def count_instructions(serve: Serve) -> dict[str, int]:
    serve.start()
    root, profile = serve.identity(), Profile(serve.dir / "storage.toml")
    assert serve.request(root, "PUT", f"/{BUCKET}").status == 200
    assert serve.request(root, "PUT", f"/{BUCKET}/{KEY}", body=CONTENT).status == 200
    # The path is relative to the profile.
    profile.profile["ca"] = str(serve.dir / profile.profile["ca"])
    iam = profile.client("iam")
    arn = iam.create_user(UserName="reader")["User"]["Arn"]
    iam.put_user_policy(UserName="reader", PolicyName="Read", PolicyDocument=POLICY)
    reader = Identity.of(iam.create_access_key(UserName="reader")["AccessKey"])

    callgrind = Callgrind(serve)
    node = Connection(profile, read_your_writes=False)
    caller, gateway, numbers = node.operator, serve.connect(), itertools.count()

    def decide():
        resource = f"arn:aws:s3:::{BUCKET}/{KEY}"
        request = {"principal": arn, "action": "s3:GetObject", "resource": resource}
        response = caller.call_ok("DecisionService/Authorize", request=request)
        assert response["decision"]["effect"] == "EFFECT_ALLOW"

    def get():
        target = f"/{BUCKET}/{KEY}"
        gateway.request("GET", target, headers=serve.sign(reader, "GET", target))
        response = gateway.getresponse()
        assert (response.status, response.read()) == (200, CONTENT)

    def write():
        # Each document is new, so that no cache has it.
        document = POLICY.replace("reports", f"{next(numbers):07}")
        parameters = {"UserName": "reader", "PolicyName": "Other", "PolicyDocument": document}
        caller.call_ok("IamService/PutUserPolicy", **parameters)

    with node.channel, contextlib.closing(gateway):
        return {
            "decision": callgrind.per_request(decide, per_round=100),
            "gateway_get": callgrind.per_request(get, per_round=40),
            "write": callgrind.per_request(write, per_round=60),
        }


def test_instruction_counts_match_the_record(tidegate, stores):
    require("valgrind", "vgdb")
    update = os.environ.get("TIDEGATE_GOLDEN") == "update"
    if not update and not GOLDEN.exists():
        pytest.skip(f"no counts are recorded for {GOLDEN.stem}: set TIDEGATE_GOLDEN=update")
    with prepared(tidegate, stores("garage")) as serve:
        counts = count_instructions(serve)
    if update:
        GOLDEN.write_text(json.dumps(counts, indent=2) + "\n")

    recorded = json.loads(GOLDEN.read_text())
    changes = {name: count / recorded[name] - 1 for name, count in counts.items()}
    for name, change in changes.items():
        print(f"{name}: {counts[name]:,} instructions, {change:+.1%} from {recorded[name]:,}")
    grown = [name for name, change in changes.items() if change > TOLERANCE]
    assert not grown, "fix the regression, or accept it with TIDEGATE_GOLDEN=update"
    fallen = [name for name, change in changes.items() if change < -TOLERANCE]
    assert not fallen, "record the improvement with TIDEGATE_GOLDEN=update"
