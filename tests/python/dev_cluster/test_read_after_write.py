"""A node serves the writes that it has acknowledged, unless a propagation model delays them."""

import pytest

from support.aws import READ_POLICY_JSON
from support.callers import Connection, trust_policy
from support.cluster import ACCOUNT, dev_cluster
from support.permission_matrix.entities import numbered
from support.sign_in import Browser, ConsoleCluster, concurrently
from support.wait import wait_until

FRONT_ENDS = ("aws", "grpc", "console")
# The three voters include the leader and its followers. n5 is a read replica, which forwards.
NODES = ("n1", "n2", "n3", "n5")
CLIENTS, ROUNDS = 6, 4


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def administrator(cluster) -> Browser:
    return Browser(cluster).signed_in(cluster.create_user("mia", "iam:*"))


@pytest.fixture
def create_then_get(cluster, administrator, front_end, node):
    """A function that creates an entity, and returns whether the next request finds it."""
    browser = administrator.at(node)
    wait_until(browser.is_signed_in, f"{node} knows the session")
    operator = Connection(cluster, node, read_your_writes=False).operator
    prefix = "iam " if front_end == "aws" else "IamService/"
    operator.call_ok(f"{prefix}ListGroups")

    def through_api() -> bool:
        name = numbered("Policy")
        operator.call_ok(f"{prefix}CreatePolicy", PolicyName=name, PolicyDocument=READ_POLICY_JSON)
        arn = f"arn:aws:iam::{ACCOUNT}:policy/{name}"
        response = operator.call(f"{prefix}GetPolicy", {"PolicyArn": arn})
        assert response.code in ("ok", "NoSuchEntity", "NO_SUCH_ENTITY"), response
        return response.ok

    def through_console() -> bool:
        name = numbered("Group")
        page = browser.send("/groups", {"Action": "CreateGroup", "GroupName": name})
        assert page.status == 303, page
        # Do not follow the redirect, because its URL contains a consistency token.
        page = browser.send(f"/group?name={name}")
        assert page.status in (200, 404), page
        return page.status == 200

    return through_console if front_end == "console" else through_api


@pytest.mark.parametrize("node", NODES)
@pytest.mark.parametrize("front_end", FRONT_ENDS)
def test_node_serves_its_own_writes_under_load(create_then_get):
    misses = concurrently(CLIENTS, lambda _: sum(not create_then_get() for _ in range(ROUNDS)))
    assert sum(misses) == 0, f"of {CLIENTS * ROUNDS} reads"


@pytest.mark.parametrize("node", ["n5"])
@pytest.mark.parametrize("front_end", FRONT_ENDS)
def test_propagation_model_delays_a_write_at_the_node_that_acknowledged_it(
    cluster, create_then_get
):
    cluster.tidegate("cluster", "set-propagation", "fixed:10m")
    try:
        assert not create_then_get()
    finally:
        cluster.tidegate("cluster", "set-propagation", "instant")


def test_forwarded_instance_defaults_to_the_region_of_the_endpoint(cluster):
    operator = Connection(cluster, "n5").operator
    trust = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
    operator.call_ok("iam CreateRole", RoleName="Web", AssumeRolePolicyDocument=trust)
    registered = operator.call_ok("InstanceService/RegisterInstance", role_name="Web")
    assert registered["instance"]["region"] == cluster.endpoint("n5")["region"]
