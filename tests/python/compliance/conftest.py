"""One cluster for the whole folder. Each test takes a new account."""

import itertools

import pytest

from support.callers import Connection
from support.cluster import dev_cluster, module_cluster
from support.sign_in import ConsoleCluster

NUMBERS = itertools.count()


@pytest.fixture(scope="package")
def shared_cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster) as started:
        yield started


@pytest.fixture(scope="module")
def cluster(request):
    """The shared cluster. A module that moves the clock or sets the minimum starts its own."""
    with module_cluster(request, "shared_cluster", cls=ConsoleCluster) as started:
        yield started


@pytest.fixture
def tenant(cluster):
    """The root caller and the ID of a new account."""
    return Connection(cluster).create_account(f"compliance-{next(NUMBERS)}")
