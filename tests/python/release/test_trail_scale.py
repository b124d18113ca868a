"""Replays a million events by thousands of roles, next to Python parsing the same files."""

import gzip
import json
import random
import shutil
import subprocess
import sys
import time

import pytest

from support.large_organization import ACCOUNTS, generate
from support.trail import event, restrict_region

pytestmark = pytest.mark.timing

FILES, EVENTS_PER_FILE = 100, 10_000
RESTRICTED = ACCOUNTS[5]
# A child's peak memory starts at its parent's, so a small process has to start it.
MEASURE = """import resource, subprocess, sys
subprocess.run(sys.argv[1:])
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss, file=sys.stderr)"""
PARSE = "import gzip, json, sys\nfor path in sys.argv[1:]: json.load(gzip.open(path))"


def measure(label: str, *command) -> tuple[str, int]:
    """Returns a command's output and its peak memory in MiB."""
    started = time.monotonic()
    result = subprocess.run(
        [sys.executable, "-c", MEASURE, *command], capture_output=True, text=True, check=True
    )
    peak = int(result.stderr.split()[-1]) // 1024
    print(f"{label}: {time.monotonic() - started:.1f} s, {peak} MiB")
    return result.stdout, peak


def random_call(rng: random.Random, role: str) -> dict:
    name, account = role.split("/")[-1], role.split(":")[4]
    item = {"bucketName": f"{name}-{account}", "key": rng.randbytes(12).hex()}
    calls = [(f"s3:{verb}Object", item) for verb in ("Get", "Head", "Put")]
    calls += [(f"dynamodb:{verb}Item", {"tableName": name}) for verb in ("Get", "Put", "Update")]
    return event(
        *rng.choice(calls),
        role,
        awsRegion=rng.choice(["eu-west-1", "us-east-1"]),
        eventID=rng.randbytes(16).hex(),
        eventTime=time.strftime("%FT%TZ", time.gmtime(1_772_000_000 + rng.randrange(10**6))),
        sourceIPAddress=f"203.0.{rng.randrange(256)}.{rng.randrange(256)}",
    )


def test_million_events(tidegate, tmp_path):
    old, new, logs = (tmp_path / name for name in ("old", "new", "logs"))
    generate(old)
    restrict_region(shutil.copytree(old, new), RESTRICTED, "eu-west-1")
    details = [json.loads(path.read_text()) for path in sorted(old.glob("accounts/*"))]
    roles = [r["Arn"] for d in details for r in d["RoleDetailList"] if "-app-" in r["Arn"]]
    rng, broken, closed = random.Random(1), 0, (RESTRICTED, "us-east-1")
    logs.mkdir()
    for number in range(FILES):
        calls = [random_call(rng, role) for role in rng.choices(roles, k=EVENTS_PER_FILE)]
        broken += sum((call["recipientAccountId"], call["awsRegion"]) == closed for call in calls)
        content = json.dumps({"Records": calls}).encode()
        (logs / f"{number}.json.gz").write_bytes(gzip.compress(content, 1))

    compare = [tidegate, "policy", "compare", old, new, "-o", "json"]
    measure("Python, parsing only", sys.executable, "-c", PARSE, *logs.iterdir())
    _, base = measure("compare", *compare)
    output, peak = measure("compare --trail", *compare, "--trail", logs)
    report = json.loads(output)["replay"]
    assert sum(call["count"] for call in report["broken"]) == broken
    assert report["unaffected_events"] == FILES * EVENTS_PER_FILE - broken
    assert peak - base < 256
