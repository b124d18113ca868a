"""Going back to the previous release on one node, before the apply version has risen.

The previous release refuses a data directory that the current version has opened, and changes
nothing. It does run on an empty directory, as docs/guides/upgrade.md says.
"""

import shutil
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
    file_states,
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


def assert_previous_release_refuses(operator: Operator, node: int) -> None:
    folder = operator.cluster.node_dir(node)
    before = file_states(folder)
    command = [operator.previous, "node", "--config", operator.cluster.config_path(node)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=90)
    assert result.returncode == 1, result
    assert f"`{folder / 'data'}` {REFUSAL}" in result.stderr
    assert file_states(folder) == before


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
def test_previous_release_refuses_the_data_and_changes_nothing(operator, application, node):
    cluster = operator.cluster
    # A read replica that is alone can verify a session, but not an access key.
    role = application.tenant.role({"Action": "iam:ListUserPolicies"})
    reader = application.assume(role, node=1)

    operator.stop(node)
    assert_previous_release_refuses(operator, node)
    operator.start(node)
    operator.wait_for(node, "voter")
    application.verify("try the previous release after a clean stop")

    # A crash leaves journals that have not been flushed.
    cluster.kill()
    assert_previous_release_refuses(operator, node)
    assert_starts_alone(operator, node, reader, application.grants)
    for other in set(cluster.nodes) - {node}:
        operator.start(other)
    cluster.wait_ready(path="/readyz?voter")
    application.verify("try the previous release after a crash")
    application.verify_audit_log(node=1)


@on_each_role
def test_previous_release_rejoins_with_an_empty_directory(operator, application, node):
    cluster = operator.cluster
    operator.stop(node)
    shutil.rmtree(cluster.node_dir(node) / "data")
    operator.upgraded.remove(node)
    operator.start(node)
    operator.wait_for(node, "voter")
    if node == VOTER:
        operator.lead_from(node)
    application.verify("go back with an empty directory")

    operator.upgrade(node)
    application.verify("upgrade again")
    application.verify_audit_log(node=1)
    cluster.wait_healthy()
