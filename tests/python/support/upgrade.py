"""Clusters that the real previous release created, and the steps of docs/guides/upgrade.md."""

import contextlib
import filecmp
import json
import re
import subprocess
from collections.abc import Iterator, Sequence

import pytest

from support.members import add
from support.production import ProductionCluster, production_cluster
from support.tools import REPOSITORY
from support.wait import wait_until

# The limit does not include the first build of the previous release.
MARKS = [pytest.mark.upgrade, pytest.mark.timeout(1800, func_only=True)]

PREVIOUS_RELEASE = "0.2"
PREVIOUS_APPLY_VERSION = 2
# The previous release says this about a data directory after the apply version has risen.
REFUSAL = f"but this node supports at most {PREVIOUS_APPLY_VERSION}: start a newer build"

# Nodes 1 to 3 are the voters.
STANDBY = 4
REPLICA = 5
# The voter that holds the apply version back until everything has been upgraded.
HOLDER = 3
# Low enough that a killed voter needs a snapshot when it returns.
SNAPSHOT_EVERY = 50


def build_previous(current: str) -> str:
    """Returns the path of the previous release's binary."""
    command = [REPOSITORY / "tests/compatibility/build-release", PREVIOUS_RELEASE]
    path = subprocess.check_output(command, text=True).strip()
    assert not filecmp.cmp(path, current, shallow=False), "both versions are the same binary"
    return path


def current_apply_version() -> int:
    source = (REPOSITORY / "crates/iam/model/src/record/version.rs").read_text()
    return int(re.search(r"pub const APPLY_VERSION: u32 = (\d+);", source)[1])


class Operator:
    """Restarts the nodes of a cluster, and knows which version each one runs."""

    def __init__(self, cluster: ProductionCluster, previous: str, current: str):
        self.cluster = cluster
        self.previous = previous
        self.current = current
        self.upgraded: set[int] = set()
        self.holds_apply_version = True

    def start(self, node: int) -> None:
        """Starts a node with its version, and does not wait for it."""
        args = ["--set", f"raft.snapshot_every={SNAPSHOT_EVERY}"]
        if node == HOLDER and self.holds_apply_version:
            args += ["--set", f"raft.apply_version_max={PREVIOUS_APPLY_VERSION}"]
        program = self.current if node in self.upgraded else self.previous
        self.cluster.start(node, args=args, program=program, wait=False)

    def wait_for(self, node: int, check: str) -> None:
        address = self.cluster.address(node, "metrics")
        self.cluster.tidegate("health", address, "--check", check, "--wait", "2m")

    def stop(self, node: int) -> None:
        self.wait_for(node, "safe-to-stop")
        process = self.cluster.processes[node]
        self.cluster.stop(node)
        assert process.returncode == 0, f"n{node} did not stop cleanly"

    def upgrade(self, node: int) -> None:
        """Stops a node, and starts the current version on its data."""
        self.stop(node)
        self.upgraded.add(node)
        self.start(node)
        self.wait_for(node, "voter")

    def invite(self, node: int, flag: str, region: str) -> None:
        """Adds a machine that runs the current version, and gives the tests its addresses."""
        add(self.cluster, node, flag, region)
        self.upgraded.add(node)
        endpoint = {
            "node": f"n{node}",
            "region": region,
            "address": f"https://{self.cluster.address(node, 'grpc')}",
            "aws": f"https://{self.cluster.address(node, 'aws')}",
        }
        self.cluster.profile["endpoints"].append(endpoint)

    def groups(self, node: int) -> list[dict]:
        result = self.cluster.tidegate("--at", f"n{node}", "status", "--output", "json")
        return json.loads(result.stdout)["groups"]

    def wait_for_leaders(self, node: int, among: Sequence[int]) -> None:
        """Waits until a node knows a leader of every Raft group, and each is one of `among`."""
        names = {f"n{leader}" for leader in among}
        wait_until(
            lambda: {group["leader"] for group in self.groups(node)} <= names,
            f"n{node} to see leaders among {sorted(names)}",
        )

    def lead_from(self, node: int) -> None:
        """Makes a voter the leader of all Raft groups."""
        self.cluster.tidegate("cluster", "transfer-leader", node)
        self.wait_for_leaders(node, among=[node])

    def wait_for_writes(self, node: int, count: int) -> None:
        """Waits until the workload has advanced a Raft group by `count` positions on a node."""

        def position() -> int:
            return max(int(group["published"]) for group in self.groups(node))

        goal = position() + count
        wait_until(lambda: position() >= goal, f"{count} writes to reach n{node}")

    def kill_leader(self, leader: int, successor: int) -> None:
        """Kills a leader, and lets it catch up from a snapshot that `successor` sends."""
        self.lead_from(leader)
        self.wait_for_writes(leader, SNAPSHOT_EVERY)
        self.cluster.kill(leader)
        self.wait_for_writes(successor, 3 * SNAPSHOT_EVERY)
        self.lead_from(successor)
        self.start(leader)
        self.wait_for(leader, "voter")

    def apply_versions(self, node: int) -> set[int]:
        result = self.cluster.tidegate("--at", f"n{node}", "cluster", "groups", "--output", "json")
        return {group["apply_version"] for group in json.loads(result.stdout)["groups"]}

    def raise_apply_version(self) -> None:
        assert self.apply_versions(HOLDER) == {PREVIOUS_APPLY_VERSION}
        self.holds_apply_version = False
        self.upgrade(HOLDER)
        self.wait_for_current_apply_version()

    def wait_for_current_apply_version(self) -> None:
        for node in self.cluster.nodes:
            wait_until(
                lambda node=node: self.apply_versions(node) == {current_apply_version()},
                f"n{node} to use the current apply version",
            )


@contextlib.contextmanager
def previous_cluster(previous: str, current: str) -> Iterator[Operator]:
    """Yields the operator of a healthy cluster of five nodes that run the previous release."""
    with production_cluster(previous, start=False) as cluster:
        operator = Operator(cluster, previous, current)
        for node in cluster.nodes:
            operator.start(node)
        cluster.wait_ready()
        cluster.wait_healthy()
        yield operator
