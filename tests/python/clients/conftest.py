"""The servers that all client libraries share. The cluster has a process for each node."""

import pytest

from support.clients import ClientCluster
from support.cluster import NODES, dev_cluster
from support.databases import postgresql_server


@pytest.fixture(scope="package")
def cluster(tidegate):
    with dev_cluster(tidegate, start=False, cls=ClientCluster) as started:
        started.spawn_nodes()
        started.wait_for_nodes(*NODES)
        started.populate()
        yield started


@pytest.fixture(scope="package")
def postgresql():
    with postgresql_server() as url:
        yield url
