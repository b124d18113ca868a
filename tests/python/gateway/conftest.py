"""The fixtures of the gateway tests, which the release checks use too."""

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
