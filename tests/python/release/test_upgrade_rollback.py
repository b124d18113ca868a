"""Going back to the previous release, which works until the apply version rises."""

import subprocess

import pytest

from support.gateway import Identity
from support.upgrade import (
    MARKS,
    PREVIOUS_APPLY_VERSION,
    REFUSAL,
    REPLICA,
    Operator,
    previous_cluster,
)
from support.upgrade_application import Grant, running_application

pytestmark = MARKS

VOTER = 2


@pytest.fixture
def operator(tidegate, previous):
    with previous_cluster(previous, tidegate) as operator:
        yield operator


@pytest.fixture
def application(operator):
    with running_application(operator.cluster) as application:
        application.verify("start the previous release")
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


def test_going_back_after_the_majority_has_moved(operator, application):
    # The setting is not needed while a voter still runs the previous release.
    operator.held_version = None
    operator.drain(3)
    operator.upgrade(3)
    operator.wait_until_drained(3)
    operator.upgrade(2)
    operator.wait_for(2, "voter")
    operator.wait_for_leaders(2, among=(2,))
    application.issue_at(2)

    operator.roll_back(2, 3)
    operator.wait_for(2, "voter")
    operator.end_drain(3)
    application.verify("go back")
    application.verify_audit_log(node=1)
    operator.cluster.wait_healthy()


def test_previous_release_runs_on_the_data_until_the_version_rises(operator, application):
    cluster = operator.cluster
    operator.upgrade(*cluster.nodes)
    operator.wait_for_all()
    operator.lead_from(VOTER)
    # A read replica that is alone can verify a session, but not an access key.
    role = application.tenant.role({"Action": "iam:ListUserPolicies"})
    reader = application.assume(role, node=1)
    application.verify("upgrade all nodes")
    assert operator.apply_versions(VOTER) == {PREVIOUS_APPLY_VERSION}

    # A crash leaves journals that have not been flushed.
    cluster.kill()
    operator.upgraded.clear()
    for node in (VOTER, REPLICA):
        assert_starts_alone(operator, node, reader, application.grants)
        operator.stop(node)
    for node in cluster.nodes:
        operator.start(node)
    operator.wait_for_all()
    application.verify("go back after a crash")
    application.verify_audit_log(node=1)

    operator.held_version = None
    operator.upgrade(*cluster.nodes)
    operator.wait_for_all()
    operator.wait_for_current_apply_version()
    for node in (VOTER, REPLICA):
        operator.stop(node)
        command = [operator.previous, "node", "--config", cluster.config_path(node)]
        result = subprocess.run(command, capture_output=True, text=True, timeout=90)
        assert result.returncode == 1, result
        assert REFUSAL in result.stderr

        operator.start(node)
        operator.wait_for(node, "voter")
        application.verify_node(node)
    cluster.wait_healthy()
