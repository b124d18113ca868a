"""One node that all tests share, and agents that follow it."""

import pytest
from tidegate import Client

from support.agent import AgentCluster, running_agent
from support.cluster import RUNNING
from support.grpc import generate_stubs


@pytest.fixture(scope="package")
def cluster(tidegate, tmp_path_factory):
    started = AgentCluster(tidegate, tmp_path_factory.mktemp("cluster"))
    RUNNING.append(started)
    try:
        started.start()
        started.wait_healthy()
        started.populate()
        yield started
    finally:
        RUNNING.remove(started)
        started.kill()


@pytest.fixture(scope="module")
def agent(cluster):
    """An agent on a Unix socket."""
    with running_agent(cluster, cluster.service_keys) as started:
        yield started


@pytest.fixture(scope="module")
def tcp_agent(cluster):
    """An agent on a TCP port, with a token."""
    with running_agent(cluster, cluster.service_keys, tcp=True) as started:
        yield started


@pytest.fixture
def client(agent):
    with Client(agent=agent.address, timeout=60) as opened:
        yield opened


@pytest.fixture(scope="package")
def pb(protos):
    """The messages of the decision API."""
    generate_stubs(protos)
    from tidegate.decision.v1 import decision_pb2

    return decision_pb2
