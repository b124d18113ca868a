import pytest

from support.callers import Connection
from support.permission_matrix.matrix import permission_matrix


@pytest.fixture(scope="module")
def matrix(cluster):
    """Calls the last node. Of five, that is a read replica, which forwards every write."""
    with permission_matrix(Connection(cluster, cluster.node_names[-1])) as created:
        yield created
