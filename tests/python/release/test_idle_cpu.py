"""The CPU time of an idle cluster."""

import contextlib
import os
import pathlib
import re
import subprocess
import time

import pytest

from support.wait import wait_until

pytestmark = pytest.mark.timing

SETTLE_SECONDS, MEASURE_SECONDS = 3, 10


def cpu_seconds(processes: list[subprocess.Popen]) -> float:
    stats = (pathlib.Path(f"/proc/{process.pid}/stat").read_text() for process in processes)
    ticks = sum(int(n) for stat in stats for n in stat.rpartition(")")[2].split()[11:13])
    return ticks / os.sysconf("SC_CLK_TCK")


def idle_cores(program: str, folder: pathlib.Path, groups: int) -> float:
    """Returns the cores that three voters and two read replicas use together."""
    setup = [program, "dev", "--data", folder, "--base-port", "0", "--write-configs-only"]
    subprocess.run(setup, check=True, capture_output=True)
    doctor = [program, "--profile", folder / "profile.toml", "doctor"]
    with contextlib.ExitStack() as stack:
        nodes = []
        for config in sorted(folder.glob("n?.toml")):
            config.write_text(re.sub(r"(?m)^groups = .*", f"groups = {groups}", config.read_text()))
            command = [program, "node", "--config", config]
            nodes.append(stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL)))
            stack.callback(nodes[-1].kill)
        wait_until(lambda: subprocess.run(doctor, capture_output=True).returncode == 0, "a cluster")
        time.sleep(SETTLE_SECONDS)
        before = cpu_seconds(nodes)
        time.sleep(MEASURE_SECONDS)
        return (cpu_seconds(nodes) - before) / MEASURE_SECONDS


def test_an_idle_cluster_uses_little_cpu(tidegate, tmp_path):
    cores = {}
    for groups in (4, 64):
        cores[groups] = idle_cores(tidegate, tmp_path / str(groups), groups)
        print(f"{groups} Raft groups: {cores[groups]:.1%} of a core")
    assert cores[4] < 0.1
