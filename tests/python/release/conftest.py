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


def pytest_collectstart(collector):
    collector.add_marker(pytest.mark.replicated(timeout_factor=1))
