"""Fixtures for tests of the gateway. Servers start on first use and last until the folder is done.

Tests share these servers, so they use unique names, and never stop a server or move the clock. A
test that must do either starts its own with `dev_cluster`, `running_store` or `running_gateway`.
A module that is marked `replicated` has its own cluster and gateways.
"""

import contextlib
import functools

import pytest

from support.cluster import dev_cluster, module_cluster
from support.gateway import Tenant, running_gateway, running_store


@pytest.fixture(scope="package")
def folder_cluster(tidegate):
    """The cluster of all shared gateways."""
    with dev_cluster(tidegate, nodes=1, args=["--in-memory"]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def gateway_cluster(request):
    """The cluster of this module's gateways."""
    with module_cluster(request, "folder_cluster", args=["--in-memory"]) as cluster:
        yield cluster


@pytest.fixture(scope="package")
def stores():
    """`stores(kind)` returns the shared store of that kind."""
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda kind: stack.enter_context(running_store(kind)))


def gateways_on_demand(cluster, stores):
    with contextlib.ExitStack() as stack:

        @functools.cache
        def start(kind, args, tls):
            gateway = running_gateway(cluster, stores(kind), *args, tls=tls)
            return stack.enter_context(gateway)

        yield lambda kind, *args, tls=False: start(kind, args, tls)


@pytest.fixture(scope="package")
def folder_gateways(folder_cluster, stores):
    yield from gateways_on_demand(folder_cluster, stores)


@pytest.fixture(scope="module")
def gateways(request, gateway_cluster, stores):
    """`gateways(kind, *args, tls=False)` returns the shared gateway with these settings."""
    if request.node.get_closest_marker("replicated"):
        yield from gateways_on_demand(gateway_cluster, stores)
    else:
        yield request.getfixturevalue("folder_gateways")


@pytest.fixture(scope="module")
def gateway(request, gateways):
    """A gateway with default settings in front of moto, or of the store that `on_stores` names."""
    return gateways(getattr(request, "param", "moto"))


@pytest.fixture
def tenant(gateway_cluster):
    """A new account."""
    return Tenant(gateway_cluster)


@pytest.fixture
def other_tenant(gateway_cluster):
    """A second new account."""
    return Tenant(gateway_cluster)


@pytest.fixture(scope="module")
def shared_tenant(gateway_cluster):
    """An account that the tests of one module share."""
    return Tenant(gateway_cluster)
