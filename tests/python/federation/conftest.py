"""Fixtures shared by the federation tests."""

import pytest


@pytest.fixture(scope="module")
def iam(cluster):
    return cluster.client("iam", path="/read-your-writes")


@pytest.fixture(scope="module")
def anonymous(cluster):
    """An STS client without valid credentials."""
    return cluster.client("sts", keys=("nobody", "nothing"))
