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

HOME = "eu-central-1"
VOTERS = (1, 2, 3)
STANDBY = 4
REPLICA = 5
# A node that some tests invite.
SPARE = 6
# Low enough that a voter that was cut off needs a snapshot when it returns.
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
        # The voters' `raft.apply_version_max`, if they set it.
        self.held_version: int | None = PREVIOUS_APPLY_VERSION
        # The Raft groups that a workload keeps writing to.
        self.busy_groups: tuple[int, ...] = ()

    def start(self, node: int) -> None:
        """Starts a node with its version, and does not wait for it."""
        args = ["--set", f"raft.snapshot_every={SNAPSHOT_EVERY}"]
        if node in VOTERS and self.held_version:
            args += ["--set", f"raft.apply_version_max={self.held_version}"]
        program = self.current if node in self.upgraded else self.previous
        self.cluster.start(node, args=args, program=program, wait=False)

    def wait_for(self, node: int, check: str) -> None:
        address = self.cluster.address(node, "metrics")
        self.cluster.tidegate("health", address, "--check", check, "--wait", "2m")

    def stop(self, *nodes: int) -> None:
        processes = {node: self.cluster.processes[node] for node in nodes}
        self.cluster.stop(*nodes)
        for node, process in processes.items():
            assert process.returncode == 0, f"n{node} did not stop cleanly"

    def upgrade(self, *nodes: int) -> None:
        """Stops nodes together, and starts the current version on their data. Does not wait."""
        self.stop(*nodes)
        self.upgraded.update(nodes)
        for node in nodes:
            self.start(node)

    def roll_back(self, *nodes: int) -> None:
        """Stops nodes together, and starts the previous release on their data. Does not wait."""
        self.stop(*nodes)
        self.upgraded.difference_update(nodes)
        for node in nodes:
            self.start(node)

    def wait_for_all(self) -> None:
        """Waits until all nodes are ready, and every Raft group has a leader."""
        self.cluster.wait_ready(path="/readyz?voter")
        self.wait_for_leaders(1, among=VOTERS)

    def wait_for_clean_report(self) -> None:
        def is_clean() -> bool:
            nonlocal report
            report = self.cluster.tidegate("doctor", code=None).stdout
            return " 0 warnings, 0 failed" in report

        report = ""
        try:
            wait_until(is_clean, "a clean report from doctor")
        finally:
            print(report)

    def drain(self, node: int) -> None:
        """Drains a node, and waits until it is out of rotation."""
        self.cluster.tidegate("cluster", "drain", node)
        self.wait_until_drained(node)

    def wait_until_drained(self, node: int) -> None:
        wait_until(
            lambda: f"n{node} is drained" in self.cluster.get(node, "/readyz")[1],
            f"n{node} to report its drain",
        )

    def end_drain(self, node: int) -> None:
        self.wait_for_leaders(1, among=VOTERS)
        self.cluster.tidegate("cluster", "drain", node, "--undo")
        self.wait_for_all()

    def invite(self, node: int, flag: str, region: str) -> None:
        """Adds a machine that runs the cluster's binary, and gives the tests its addresses."""
        add(self.cluster, node, flag, region)
        if self.cluster.program == self.current:
            self.upgraded.add(node)
        endpoint = {
            "node": f"n{node}",
            "region": region,
            "address": f"https://{self.cluster.address(node, 'grpc')}",
            "aws": f"https://{self.cluster.address(node, 'aws')}",
        }
        self.cluster.profile["endpoints"].append(endpoint)

    def groups(self, node: int) -> list[dict]:
        """Returns a node's status in each Raft group, or nothing while it is starting."""
        result = self.cluster.tidegate("--at", f"n{node}", "status", "-o", "json", code=None)
        return json.loads(result.stdout)["groups"] if result.stdout else []

    def wait_for_leaders(self, node: int, among: Sequence[int]) -> None:
        """Waits until a node knows a leader of every Raft group, and each is one of `among`."""
        names = {f"n{leader}" for leader in among}

        def has_leaders() -> bool:
            leaders = {group.get("leader") for group in self.groups(node)}
            return bool(leaders) and leaders <= names

        wait_until(has_leaders, f"n{node} to see leaders among {sorted(names)}")

    def lead_from(self, node: int) -> None:
        """Makes a voter the leader of all Raft groups."""
        self.cluster.tidegate("--at", f"n{node}", "cluster", "transfer-leader", node)
        self.wait_for_leaders(node, among=[node])

    def wait_for_writes(self, node: int, groups: Sequence[int], count: int) -> None:
        """Waits until the workload has advanced each Raft group by `count` positions on a node."""

        def positions() -> dict[int, int]:
            return {int(group["group"]): int(group["published"]) for group in self.groups(node)}

        def has_advanced() -> bool:
            now = positions()
            return all(now.get(group, 0) >= start[group] + count for group in groups)

        start = positions()
        wait_until(has_advanced, f"{count} writes to each of {groups} to reach n{node}")

    def placements(self, node: int) -> list[dict]:
        """Returns the Raft groups as a node's directory describes them."""
        result = self.cluster.tidegate("--at", f"n{node}", "cluster", "groups", "--output", "json")
        return json.loads(result.stdout)["groups"]

    def apply_versions(self, node: int) -> set[int]:
        return {group["apply_version"] for group in self.placements(node)}

    def raise_apply_version(self) -> None:
        """Restarts the upgraded voters one at a time, without the setting that holds it back."""
        assert self.apply_versions(1) == {self.held_version}
        self.held_version = None
        for node in VOTERS:
            self.wait_for(node, "safe-to-stop")
            self.stop(node)
            self.start(node)
            self.wait_for(node, "voter")
        self.wait_for_current_apply_version()

    def wait_for_current_apply_version(self) -> None:
        for node in self.cluster.nodes:
            wait_until(
                lambda node=node: self.apply_versions(node) == {current_apply_version()},
                f"n{node} to use the current apply version",
            )


@contextlib.contextmanager
def previous_cluster(
    previous: str, current: str, apply_version: int = PREVIOUS_APPLY_VERSION
) -> Iterator[Operator]:
    """Yields the operator of a healthy cluster of five nodes that run the previous release."""
    with production_cluster(previous, start=False) as cluster:
        operator = Operator(cluster, previous, current)
        operator.held_version = apply_version
        for node in cluster.nodes:
            operator.start(node)
        cluster.wait_ready()
        cluster.wait_healthy()
        yield operator
