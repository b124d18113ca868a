"""A node without the sealing key never becomes a voter, which would lock the operator out."""

import secrets

import pytest

from support.callers import Connection
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until


@pytest.fixture
def cluster(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        yield cluster


@pytest.mark.parametrize("has_wrong_key", [False, True])
def test_a_node_without_the_sealing_key_stays_a_learner(cluster, has_wrong_key):
    def is_rejected(*command) -> bool:
        result = cluster.tidegate("cluster", *command, "--timeout", "1s", code=None)
        return "has not reported the sealing key" in result.stderr

    node = cluster.add_replica("eu-central-1")
    assert is_rejected("add-group", node)
    cluster.tidegate("cluster", "change-voters", node, "--timeout", "5s", code=3)
    wrong_key = cluster.folder / "wrong.key"
    wrong_key.touch(0o600)
    wrong_key.write_text(secrets.token_hex(32))
    cluster.start(node, args=["--set", f"sealing_key={wrong_key}"] if has_wrong_key else [])
    wait_until(lambda: is_rejected("change-voters", node), "the node's announcement")
    assert is_rejected("decommission", 1, "--replacement", node)
    cluster.tidegate("user", "create", "ada", "--wait")
    assert "sealing key" in cluster.tidegate("doctor", code=5).stdout
    assert "learner" in cluster.tidegate("cluster", "members").stdout

    # Only the operator can lift the mark that the node got as a read replica.
    profile = cluster.profile_path
    profile.write_text(profile.read_text().replace("untrusted = true", ""))
    cluster.restart(node, args=["--set", f"sealing_key={cluster.safe / 'sealing.key'}"])
    wait_until(
        lambda: "learner" not in cluster.tidegate("cluster", "members").stdout, "the promotion"
    )
    cluster.tidegate("user", "create", "grace")


def test_a_node_that_could_never_vote_is_rejected(cluster):
    def error(*command) -> str:
        return cluster.tidegate("cluster", *command, code=None).stderr

    node = cluster.add_replica("eu-central-1")
    Connection(cluster).operator.call_ok("ClusterService/SetIssuing", id=node, revoke=True)
    assert "permanently revoked" in error("change-voters", node)
    for address in ("host", ":1", "host:65536", "https://host:1", "a b:1", "user@host:1"):
        assert "is not `host:port`" in error("register-node", 9, "eu-central-1", address, "host:1")
    cluster.tidegate("cluster", "register-node", 9, "eu-central-1", "[::1]:1", "localhost:2")
