"""A new cluster forms without alarms, although its nodes learn the signing keys at different times.

The clusters start concurrently, because contention for the CPU widens the races.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest

from support.production import ONE_VOTER, THREE_VOTERS, production_cluster

# Several replicas in each region, so that they relay frames and serve each other's catch-ups.
REPLICAS = ("--replica", "eu-central-1", "--replica", "us-east-1") * 2


@pytest.mark.parametrize("voters", [ONE_VOTER, THREE_VOTERS], ids=["one-voter", "three-voters"])
def test_new_clusters_log_no_errors(tidegate, voters):
    def errors_of_new_cluster(_):
        with production_cluster(tidegate, voters + REPLICAS) as cluster:
            lines = [line for node in cluster.nodes for line in cluster.logs(node).splitlines()]
        assert any('"level":"INFO"' in line for line in lines)
        return [line for line in lines if '"level":"ERROR"' in line]

    with ThreadPoolExecutor(3) as pool:
        assert [errors for errors in pool.map(errors_of_new_cluster, range(9)) if errors] == []
