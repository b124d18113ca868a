"""Going back to the previous release on one node, which works until the apply version rises."""

import subprocess

import pytest

from support.gateway import Identity
from support.upgrade import (
    MARKS,
    PREVIOUS_APPLY_VERSION,
    REFUSAL,
    REPLICA,
    STANDBY,
    Operator,
    previous_cluster,
)
from support.upgrade_application import Grant, running_application

pytestmark = MARKS

VOTER = 2
on_each_role = pytest.mark.parametrize("node", [VOTER, REPLICA], ids=["voter", "replica"])


@pytest.fixture
def operator(tidegate, previous):
    with previous_cluster(previous, tidegate) as operator:
        yield operator


@pytest.fixture
def application(operator):
    """An application that has written through every node, before and after their upgrade."""
    with running_application(operator.cluster) as application:
        application.verify("start the previous release")
        for node in (REPLICA, STANDBY, 1, 2, 3):
            operator.upgrade(node)
        operator.lead_from(VOTER)
        application.verify("upgrade all nodes")
        assert operator.apply_versions(VOTER) == {PREVIOUS_APPLY_VERSION}
        yield application


def assert_starts_alone(operator: Operator, node: int, reader: Identity, grants: list[Grant]):
    """Starts a node while all others are stopped, so that it cannot fetch what it has lost."""
    cluster = operator.cluster
    operator.start(node)
    operator.wait_for(node, "live")
    iam = cluster.client("iam", node, keys=reader.keys, token=reader.token)
    for grant in grants:
        assert iam.list_user_policies(UserName=grant.name)["PolicyNames"] == ["Read"], grant
    assert not (cluster.node_dir(node) / "data/set-aside").exists()


@on_each_role
def test_previous_release_runs_on_the_data_until_the_version_rises(operator, application, node):
    cluster = operator.cluster
    # A read replica that is alone can verify a session, but not an access key.
    role = application.tenant.role({"Action": "iam:ListUserPolicies"})
    reader = application.assume(role, node=1)

    operator.stop(node)
    operator.upgraded.remove(node)
    operator.start(node)
    operator.wait_for(node, "voter")
    if node == VOTER:
        operator.lead_from(node)
    application.verify("go back after a clean stop")

    operator.upgrade(node)
    application.verify("upgrade again")

    # A crash leaves journals that have not been flushed.
    cluster.kill()
    operator.upgraded.remove(node)
    assert_starts_alone(operator, node, reader, application.grants)
    for other in set(cluster.nodes) - {node}:
        operator.start(other)
    cluster.wait_ready(path="/readyz?voter")
    application.verify("go back after a crash")
    application.verify_audit_log(node=1)

    operator.upgrade(node)
    operator.raise_apply_version()
    operator.stop(node)
    command = [operator.previous, "node", "--config", cluster.config_path(node)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=90)
    assert result.returncode == 1, result
    assert REFUSAL in result.stderr

    operator.start(node)
    operator.wait_for(node, "voter")
    application.verify_node(node)
    cluster.wait_healthy()
