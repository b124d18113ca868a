"""A cluster at apply version 1 upgrades by stopping all nodes.

The previous release stands in for 0.1: held at that version, it looks the same to its peers.
"""

from support.production import production_cluster
from support.upgrade import MARKS, REPLICA, Operator
from support.wait import wait_until

pytestmark = MARKS

REFUSED = "incompatible peer protocol"


def test_builds_refuse_each_other_until_all_nodes_are_upgraded(tidegate, previous):
    with production_cluster(previous, start=False) as cluster:
        operator = Operator(cluster, previous, tidegate)
        operator.holds_apply_version = False
        cluster.start(args=["--set", "raft.apply_version_max=1"])
        cluster.wait_healthy()
        cluster.tidegate("user", "create", "ada", "--wait=all")
        assert operator.apply_versions(REPLICA) == {1}

        operator.stop(3)
        operator.upgraded.add(3)
        operator.start(3)
        for node in (1, 3):
            wait_until(lambda node=node: REFUSED in cluster.logs(node), f"n{node} to refuse a peer")

        cluster.stop()
        cluster.program = tidegate
        cluster.start()
        operator.wait_for_current_apply_version()
        cluster.wait_healthy()
        cluster.tidegate("user", "create", "grace", "--wait=all")
        for node in cluster.nodes:
            users = cluster.client("iam", node).list_users()["Users"]
            assert {"ada", "grace"} <= {user["UserName"] for user in users}
