"""Attempts to gain privileges. Each module has its own cluster, and each test its own entities."""

import pytest

from support.callers import Connection
from support.escalation import Environment


@pytest.fixture(scope="module")
def connection(cluster):
    return Connection(cluster)


@pytest.fixture
def env(connection, protocol):
    return Environment(connection, protocol)
