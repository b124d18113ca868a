"""Honest nodes raise no alarms, although they learn of signing keys and voters at different times.

The clusters run concurrently, because contention for the CPU widens the races.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest

from support.members import add
from support.production import ONE_VOTER, THREE_VOTERS, production_cluster

# Several replicas in each region, so that they relay frames and serve each other's catch-ups.
REPLICAS = ("--replica", "eu-central-1", "--replica", "us-east-1") * 2


def assert_no_errors(cluster):
    lines = [line for node in cluster.nodes for line in cluster.logs(node).splitlines()]
    assert any('"level":"INFO"' in line for line in lines)
    assert [line for line in lines if '"level":"ERROR"' in line] == []


def repeat_concurrently(scenario, times: int):
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda _: scenario(), range(times)))


@pytest.mark.parametrize("voters", [ONE_VOTER, THREE_VOTERS], ids=["one-voter", "three-voters"])
def test_new_cluster(tidegate, voters):
    def scenario():
        with production_cluster(tidegate, voters + REPLICAS) as cluster:
            assert_no_errors(cluster)

    repeat_concurrently(scenario, 9)


def test_voter_changes(tidegate):
    def scenario():
        with production_cluster(tidegate, ONE_VOTER + REPLICAS) as cluster:
            added = cluster.nodes[-1] + 1
            add(cluster, added, "--voter", "eu-central-1")
            cluster.read_profile()
            for voter in (added, 1, added):
                cluster.tidegate("cluster", "change-voters", voter, "--timeout", "2m")
                cluster.wait_healthy()
            assert_no_errors(cluster)

    repeat_concurrently(scenario, 3)
