"""The health checks on the metrics port, and their counterparts in the gRPC health service."""

import pathlib
import shutil
import signal

import grpc
import pytest
from botocore.exceptions import ClientError

from support.production import THREE_VOTERS, production_cluster
from support.wait import wait_until

VOTERS, REPLICA = (1, 2, 3), 4


@pytest.fixture(scope="module")
def cluster(tidegate):
    topology = (*THREE_VOTERS, "--replica", "eu-central-1")
    with production_cluster(tidegate, topology, start=False) as created:
        # A liveness probe must not kill the first pod while it waits for the others.
        created.start(1, wait=False)
        created.wait_ready(1, path="/livez")
        wait_for_failure(created, 1, "/readyz", "has not joined")
        wait_for_failure(created, 1, "/safe-to-stop", "voters are unknown")
        created.start()
        created.wait_ready(path="/readyz?voter")
        yield created


def check(cluster, node: int, name: str, wait="90s", code=0) -> str:
    address = cluster.address(node, "metrics")
    return cluster.tidegate("health", address, "--check", name, "--wait", wait, code=code).stdout


def wait_for_failure(cluster, node: int, path: str, reason: str) -> None:
    def fails():
        status, body = cluster.get(node, path)
        return status == 503 and reason in body

    wait_until(fails, f"{path} of n{node} reports {reason!r}")


def is_serving(cluster, node: int, service: str = "") -> bool:
    credentials = grpc.ssl_channel_credentials(pathlib.Path(cluster.profile["ca"]).read_bytes())
    with grpc.secure_channel(cluster.address(node, "grpc"), credentials) as channel:
        request = bytes([0x0A, len(service)]) + service.encode()
        response = channel.unary_unary("/grpc.health.v1.Health/Check")(request, timeout=60)
    return response == b"\x08\x01"


def wait_for_unready(cluster, node: int, reason: str) -> None:
    """Waits until all three signals of readiness agree, and checks that the node is still alive."""
    wait_for_failure(cluster, node, "/readyz", reason)
    wait_until(lambda: not is_serving(cluster, node), "NOT_SERVING")
    wait_until(lambda: cluster.metric(node, "tidegate_ready") == 0, "the readiness metric")
    assert cluster.get(node, "/livez") == (200, "alive\n")


def test_wrong_signing_region_names_the_valid_ones(cluster):
    valid = ", ".join(sorted({cluster.endpoint(1)["region"], "us-east-1"}))
    with pytest.raises(ClientError, match=f"a valid region. Valid regions: {valid}.$"):
        cluster.client("sts", region="sa-east-1").get_caller_identity()


def test_drained_node_is_not_ready(cluster):
    wait_until(lambda: is_serving(cluster, 2, "voter"), "SERVING")
    assert cluster.metric(2, "tidegate_ready") == 1
    cluster.tidegate("cluster", "drain", 2)
    wait_for_unready(cluster, 2, "n2 is drained")
    assert check(cluster, 2, "ready", wait="0s", code=1) == "not ready\nn2 is drained\n"
    cluster.tidegate("cluster", "drain", 2, "--undo")
    check(cluster, 2, "voter")


def test_volumes_are_replaced_one_by_one_guided_only_by_safe_to_stop(cluster):
    cluster.tidegate("user", "create", "ada")
    for node in VOTERS:
        check(cluster, node, "safe-to-stop")
        cluster.kill(node)
        shutil.rmtree(cluster.node_dir(node) / "data")
        status, body = cluster.get(node % 3 + 1, "/safe-to-stop")
        assert status == 503 and f"n{node}" in body.split("not caught up:")[1], body
        cluster.start(node, wait=False)
    for node in VOTERS:
        check(cluster, node, "voter")
    cluster.tidegate("user", "create", "grace", "--wait=all", "--timeout", "90s")
    users = cluster.client("iam", "n3").list_users()["Users"]
    assert {user["UserName"] for user in users} == {"ada", "grace"}


def test_nodes_without_a_quorum_are_ready_until_the_hard_staleness_limit(cluster):
    cluster.kill(2, 3)
    # A voter that responds, but has not caught up, does not count.
    shutil.rmtree(cluster.node_dir(2) / "data")
    cluster.start(2, wait=False)
    cluster.wait_ready(2, path="/livez")
    assert cluster.get(2, "/readyz?voter")[0] == 503
    wait_for_failure(cluster, 1, "/safe-to-stop", "not caught up: n2, n3")
    assert cluster.get(1, "/readyz?voter") == (200, "ready\n")
    assert cluster.get(REPLICA, "/safe-to-stop") == (200, "safe to stop\n")

    cluster.restart(REPLICA, args=["--set", "limits.staleness_soft_ms=1"])
    wait_until(lambda: is_serving(cluster, REPLICA), "SERVING")
    assert not is_serving(cluster, REPLICA, "freshness")
    cluster.restart(REPLICA, args=["--set", "limits.staleness_hard_ms=3000"], wait=False)
    wait_for_unready(cluster, REPLICA, "exceeds the staleness limit")

    cluster.start(3)
    cluster.wait_ready(path="/readyz?voter")


def fake_wall_clock(**settings: str) -> dict[str, str]:
    """Returns an environment in which libfaketime moves only the wall clock."""
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        pytest.skip("libfaketime is not installed")
    return {"LD_PRELOAD": str(library), "FAKETIME_DONT_FAKE_MONOTONIC": "1", **settings}


def test_staleness_includes_a_suspension_of_the_machine(cluster, tmp_path):
    offset = tmp_path / "offset"
    offset.write_text("+0")
    env = fake_wall_clock(FAKETIME_TIMESTAMP_FILE=str(offset), FAKETIME_NO_CACHE="1")
    cluster.restart(REPLICA, env=env, args=["--set", "limits.staleness_hard_ms=180000"])
    read = ("--at", f"n{REPLICA}", "user", "list", "--consistency", "bounded:120s")
    wait_until(lambda: cluster.tidegate(*read, code=None).returncode == 0, "a bounded read")

    # To a process, a suspension is time that passes only on the wall clock.
    cluster.kill(*VOTERS)
    cluster.processes[REPLICA].send_signal(signal.SIGSTOP)
    offset.write_text("+200")
    cluster.processes[REPLICA].send_signal(signal.SIGCONT)
    try:
        assert "may be older than 120000 ms" in cluster.tidegate(*read, code=None).stderr
        wait_for_failure(cluster, REPLICA, "/readyz", "exceeds the staleness limit")
    finally:
        cluster.kill(REPLICA)
        cluster.start()
        cluster.wait_ready(path="/readyz?voter")


def test_node_with_a_wrong_clock_is_not_ready(cluster):
    cluster.restart(3, env=fake_wall_clock(FAKETIME="+60"), wait=False)
    wait_for_unready(cluster, 3, "the clock of n3")
    wait_for_failure(cluster, 1, "/safe-to-stop", "not caught up: n3")
    assert [cluster.get(node, "/readyz")[0] for node in (1, 2, REPLICA)] == [200] * 3
    cluster.restart(3)


def test_decommissioned_node_is_not_ready(cluster):
    cluster.tidegate("cluster", "decommission", REPLICA, "--timeout", "90s")
    # The node "is leaving" or "was permanently removed from" it, depending on what it learns first.
    wait_for_unready(cluster, REPLICA, "the cluster; try another node")
