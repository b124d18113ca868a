"""Clusters in which read replicas keep in contact only with the voters and the standby."""

import json
import subprocess

import pytest

from support.production import THREE_VOTERS, production_cluster
from support.wait import wait_until

VOTERS, STANDBY, REPLICAS = (1, 2, 3), 4, (5, 6, 7, 8, 9, 10)
TOPOLOGY = (*THREE_VOTERS, "--standby", "us-east-1", *("--replica", "ap-southeast-2") * 6)


@pytest.fixture(scope="module")
def cluster(tidegate):
    # With this limit, the other nodes used to take the connections that the voters needed.
    with production_cluster(tidegate, TOPOLOGY, args=("--set", "limits.connections_max=20")) as c:
        yield c


def at(cluster, node: int, *args, code: int | None = 0):
    return cluster.tidegate("--at", f"n{node}", *args, code=code)


def contacted(cluster, node: int) -> list[int]:
    """Returns the other node of each of `node`'s peer connections, whichever side opened it."""
    sockets = subprocess.run(["ss", "-tnpH"], capture_output=True, text=True, check=True).stdout
    owners = {
        tuple(line.split()[3:5]): owner
        for line in sockets.splitlines()
        for owner, process in cluster.processes.items()
        if f"pid={process.pid}," in line
    }
    listeners = {cluster.address(other, "peer") for other in cluster.nodes}
    return sorted(
        owner
        for (local, remote), owner in owners.items()
        if owners.get((remote, local)) == node and listeners & {local, remote}
    )


def test_an_idle_replica_has_one_connection_to_each_voter_and_standby(cluster):
    def is_settled() -> bool:
        status = json.loads(at(cluster, 10, "status", "-o", "json").stdout)
        are_alive = all(node.get("alive") for node in status["nodes"])
        return are_alive and contacted(cluster, 10) == [*VOTERS, STANDBY]

    wait_until(is_settled, "idle connections to close, and all nodes to count as alive")


def test_a_wait_at_a_replica_is_exact(cluster):
    at(cluster, 10, "user", "create", "everywhere", "--wait")
    for node in REPLICAS:
        at(cluster, node, "user", "get", "everywhere")
    cluster.kill(9)
    result = at(cluster, 10, "user", "create", "partly", "--wait", "--timeout", "5s", code=3)
    lines = (result.stdout + result.stderr).splitlines()
    (missing,) = (line for line in lines if "not yet propagated to" in line)
    assert "n9" in missing and "n8" not in missing, result
    cluster.start(9)


def test_a_search_at_a_replica_finds_or_reports_the_other_replicas_events(cluster):
    def search() -> str:
        result = at(cluster, 10, "audit", "search", "--event", "GetUser")
        return result.stdout + result.stderr

    at(cluster, 1, "user", "create", "searched", "--wait")
    at(cluster, 8, "user", "get", "searched")
    wait_until(lambda: "searched" in (text := search()) and " n8" not in text, "a complete log")
    cluster.kill(8)
    wait_until(lambda: " n8" in (text := search()) and " n7" not in text, "a warning about only n8")
    cluster.start(8)


def test_a_relayed_quarantine_raises_no_alarm(cluster):
    at(cluster, 1, "user", "create", "relayed", "--wait")
    at(cluster, 10, "quarantine", "add", "user/relayed", "--reason", "test")
    assert not [node for node in cluster.nodes if "forgery" in cluster.logs(node)]


@pytest.mark.parametrize("down", [VOTERS, (*VOTERS, STANDBY)], ids=["voters", "all hubs"])
def test_a_quarantine_spreads_without_the_home_region(cluster, down):
    user = f"leaked-{len(down)}"
    at(cluster, 1, "user", "create", user, "--wait")
    for node in REPLICAS:
        # Each replica gets a signing key for the operator while it can.
        at(cluster, node, "quarantine", "list")
    cluster.kill(*down)
    arguments = ("quarantine", "add", f"user/{user}", "--reason", "test", "--timeout", "5s")
    output = at(cluster, 10, *arguments, code=3).stdout
    for node in REPLICAS:
        assert f"n{node}" in output
        wait_until(lambda n=node: user in at(cluster, n, "quarantine", "list").stdout, f"n{node}")
    cluster.start(*down)
    cluster.wait_healthy()
