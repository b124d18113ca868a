"""One cluster, with a process for each node, that all client libraries share."""

import pytest

from support.clients import ClientCluster
from support.cluster import NODES, dev_cluster


@pytest.fixture(scope="package")
def cluster(tidegate):
    with dev_cluster(tidegate, start=False, cls=ClientCluster) as started:
        started.spawn_nodes()
        started.wait_for_nodes(*NODES)
        started.populate()
        yield started
