"""The release checks use five nodes with the timeouts of production, and some use a gateway."""

import pytest

from support.gateway_fixtures import (  # noqa: F401
    folder_cluster,
    folder_gateways,
    gateway,
    gateway_cluster,
    gateways,
    other_tenant,
    shared_tenant,
    stores,
    tenant,
)
from support.upgrade import build_previous


def pytest_collectstart(collector):
    collector.add_marker(pytest.mark.replicated(timeout_factor=1))


@pytest.fixture(scope="session")
def previous(tidegate) -> str:
    """The path of the previous release's binary. Only tests that are marked `upgrade` use it."""
    return build_previous(tidegate)
