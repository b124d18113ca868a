"""The placement of the leaders of many Raft groups."""

import json
from collections import Counter

from support.production import THREE_VOTERS, production_cluster
from support.wait import wait_until

GROUPS = 65


def test_the_leaders_of_many_groups_spread_over_the_voters(tidegate):
    def loads() -> Counter[str]:
        status = json.loads(cluster.tidegate("--at", "n1", "status", "-o", "json").stdout)
        return Counter(group.get("leader", "") for group in status["groups"])

    def is_balanced() -> bool:
        led = loads()
        counts = [led[node] for node in ("n1", "n2", "n3")]
        return sum(counts) == GROUPS and max(counts) - min(counts) <= 2

    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        for _ in range(GROUPS - loads().total()):
            cluster.tidegate("cluster", "add-group", "1,2,3")
        wait_until(is_balanced, "each voter to lead about a third of the groups")


def test_a_transfer_to_a_drained_or_stopped_voter_is_refused(tidegate):
    def refusal(node: int) -> str:
        command = ("--at", "n1", "cluster", "transfer-leader", node, "--timeout", "20s")
        result = cluster.tidegate(*command, code=None)
        assert result.returncode != 0, result
        return result.stderr

    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        cluster.tidegate("--at", "n1", "cluster", "drain", 2)
        assert "`tidegate cluster drain 2 --undo`" in refusal(2)
        cluster.tidegate("--at", "n1", "cluster", "drain", 2, "--undo")

        cluster.stop(3)
        assert "n3 is not responding" in refusal(3)
