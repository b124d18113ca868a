"""The servers that all client libraries share. The cluster has a process for each node."""

import contextlib
import functools

import pytest

from support import drivers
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
def build(tmp_path_factory):
    """Returns the command line of a library's driver, which is built once."""
    return functools.cache(lambda name: drivers.build(name, tmp_path_factory.mktemp(name)))


@pytest.fixture(scope="module")
def start(cluster, build):
    """Returns the driver of a library, which is started once for a module."""
    env = drivers.client_environment(cluster, cluster.service_keys)
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda name: stack.enter_context(drivers.running(build(name), env)))


@pytest.fixture(scope="package")
def postgresql():
    with postgresql_server() as url:
        yield url
