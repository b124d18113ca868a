"""The escalation search on an organization with 5,000 principals in 20 accounts."""

import json
import os
import subprocess
import time

import pytest

from support.large_organization import generate

pytestmark = pytest.mark.timing


def search(tidegate, export, *args) -> tuple[dict, float]:
    """Returns each principal's finding, and the time in seconds."""
    command = [tidegate, "policy", "escalation", "--export", export, "-o", "json", *args]
    started = time.monotonic()
    result = subprocess.run(command, capture_output=True, text=True, timeout=600)
    elapsed = time.monotonic() - started
    assert result.stdout, result.stderr
    report = json.loads(result.stdout)
    print(f"{elapsed:.1f} s", *args, report["summary"])
    assert result.returncode == 5, "the injected paths are findings"
    assert not [row for row in report["findings"] if row["result"] == "unknown"]
    first = [row for row in report["findings"] if not row["onward"] and not row["beyond"]]
    return {row["principal"]: row for row in first}, elapsed


def test_injected_paths_are_found_within_a_minute_and_confirmed(tidegate, tmp_path):
    seed = int(os.environ.get("TIDEGATE_TEST_SEED", "1"))
    print(f"seed {seed}")
    injected = generate(tmp_path, seed)
    found, elapsed = search(tidegate, tmp_path)
    assert sum(row["kind"] in ("user", "role") for row in found.values()) == 5000
    assert {principal: found[principal]["result"] for principal in injected} == injected
    assert elapsed < 60

    found, _ = search(tidegate, tmp_path, "--verify")
    certain = [row for row in found.values() if row["result"] == "certain"]
    assert not [row for row in certain if not row["confirmed"]]
