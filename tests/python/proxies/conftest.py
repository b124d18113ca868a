"""Fixtures for the tests of Envoy and Kubernetes."""

import pytest

from support.proxies import proxy_cluster


@pytest.fixture(scope="module")
def cluster(tidegate):
    with proxy_cluster(tidegate) as started:
        yield started


@pytest.fixture(scope="module")
def iam(cluster):
    return cluster.client("iam")
