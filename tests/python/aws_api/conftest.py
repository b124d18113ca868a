"""Fixtures that give every test of this folder an empty cluster."""

import pytest

from support.pki import Pki


@pytest.fixture
def cluster(empty_cluster):
    return empty_cluster


@pytest.fixture
def iam(cluster):
    """The IAM client of the operator's root user."""
    return cluster.client("iam", path="/read-your-writes")


@pytest.fixture
def ada(iam):
    """The user `ada`, a member of the group `devs`."""
    user = iam.create_user(UserName="ada", Path="/dev/", Tags=[{"Key": "team", "Value": "a + b"}])[
        "User"
    ]
    iam.create_group(GroupName="devs")
    iam.add_user_to_group(GroupName="devs", UserName="ada")
    return user


@pytest.fixture(scope="session")
def pki():
    return Pki()
