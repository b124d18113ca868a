"""A node without the sealing key never becomes a voter, which would lock the operator out."""

import pytest

from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until


@pytest.fixture
def cluster(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        yield cluster


def test_a_node_without_the_sealing_key_stays_a_learner(cluster):
    def is_rejected(*command) -> bool:
        result = cluster.tidegate("cluster", *command, "--timeout", "1s", code=None)
        return "has not reported the sealing key" in result.stderr

    node = cluster.add_node("replica", "eu-central-1")
    assert is_rejected("add-group", node)
    cluster.tidegate("cluster", "change-voters", node, "--timeout", "5s", code=3)
    cluster.start(node)
    wait_until(lambda: is_rejected("change-voters", node), "the node's announcement")
    assert is_rejected("decommission", 1, "--replacement", node)
    cluster.tidegate("user", "create", "ada", "--wait")
    assert "sealing key" in cluster.tidegate("doctor", code=5).stdout
    assert "learner" in cluster.tidegate("cluster", "members").stdout

    cluster.restart(node, args=["--set", f"sealing_key={cluster.safe / 'sealing.key'}"])
    wait_until(
        lambda: "learner" not in cluster.tidegate("cluster", "members").stdout, "the promotion"
    )
    cluster.tidegate("user", "create", "grace")
