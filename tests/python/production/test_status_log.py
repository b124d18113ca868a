"""With the default log filter, a node logs each change of a peer, a leader or a quorum once."""

import json

from support.production import THREE_VOTERS, production_cluster
from support.wait import wait_until

DEFAULT_FILTER = {"TIDEGATE_LOG": None}


def test_the_survivor_logs_the_loss_and_return_of_the_other_voters(tidegate):
    def logged(message: str, field: str) -> list[str]:
        lines = [json.loads(line) for line in cluster.logs(1)[start:].split("\n")[:-1]]
        events = [line.get("fields", line) for line in lines]
        values = [event[field] for event in events if event["message"] == message]
        return sorted(item for value in values for item in value.split(", "))

    def expect(message: str, field: str, values: list[str]) -> None:
        wait_until(lambda: logged(message, field) == values, f"{message}: {values}", timeout=30)

    with production_cluster(tidegate, THREE_VOTERS, env=DEFAULT_FILTER) as cluster:
        groups = [f"g{n}" for n in range(cluster.config(1)["bootstrap"]["groups"] + 1)]
        start = 0
        wait_until(lambda: set(logged("leader changed", "groups")) == set(groups), "leaders", 30)
        cluster.tidegate("cluster", "transfer-leader", 2)
        wait_until(lambda: "n2" in logged("leader changed", "leader"), "n2 as the leader", 30)

        start = len(cluster.logs(1))
        cluster.kill(3)
        expect("peer is unreachable", "peer", ["n3"])
        assert logged("lost contact with a quorum", "groups") == []
        cluster.kill(2)
        expect("peer is unreachable", "peer", ["n2", "n3"])
        expect("lost contact with a quorum", "groups", groups)

        cluster.start(2, 3)
        expect("peer is reachable again", "peer", ["n2", "n3"])
        expect("regained contact with a quorum", "groups", groups)
        assert logged("peer is unreachable", "peer") == ["n2", "n3"]
        assert logged("lost contact with a quorum", "groups") == groups
