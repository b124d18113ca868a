import pytest

from support.callers import Connection
from support.permission_matrix.matrix import NODE, permission_matrix


@pytest.fixture(scope="module")
def matrix(cluster):
    with permission_matrix(Connection(cluster, NODE)) as created:
        yield created
