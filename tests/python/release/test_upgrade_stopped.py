"""An upgrade from the real previous release that stops all nodes, and what the cluster does next.

After every step, `Application` verifies that all credentials and tokens issued so far still work
everywhere.
"""

from support.members import roles, voters
from support.upgrade import HOME, MARKS, REPLICA, SPARE, STANDBY, Operator, previous_cluster
from support.upgrade_application import Application, running_application
from support.wait import wait_until

pytestmark = MARKS

INVITED_VOTER = 7


def upgrade_all(operator: Operator) -> None:
    operator.held_version = None
    operator.upgrade(*operator.cluster.nodes)
    operator.cluster.program = operator.current
    operator.wait_for_all()
    operator.wait_for_current_apply_version()
    operator.wait_for_clean_report()


def replace_a_voter_with_a_spare(operator: Operator, application: Application) -> None:
    cluster = operator.cluster
    operator.invite(SPARE, "--spare", HOME)
    assert roles(cluster)[SPARE] == "spare"
    application.verify("invite a spare")

    cluster.tidegate("cluster", "set-spare", SPARE, "--after", "5s")
    operator.lead_from(3)
    cluster.kill(3)
    wait_until(lambda: roles(cluster)[3] == "replica", "the end of the swap")
    assert voters(cluster) == {(1, 2, SPARE)}
    # The replaced voter is still a member, so a wait counts it.
    waited = cluster.tidegate("user", "create", "swapped", "--wait=all", "--timeout", "5s", code=3)
    assert "not yet propagated to: n3\n" in waited.stderr

    operator.start(3)
    operator.wait_for(3, "ready")
    application.verify("start the replaced voter")


def span_regions(operator: Operator, application: Application) -> None:
    cluster = operator.cluster
    operator.invite(INVITED_VOTER, "--voter", "ap-southeast-2")
    application.verify("invite a voter in another region")

    spanning = (1, STANDBY, INVITED_VOTER)
    cluster.tidegate("cluster", "change-voters", ",".join(map(str, spanning)), "--timeout", "2m")
    assert voters(cluster) == {spanning}
    application.verify("spread the voters across three regions")


def lose_the_home_region(operator: Operator, application: Application) -> None:
    cluster = operator.cluster
    lost = [node for node in cluster.nodes if cluster.endpoint(node)["region"] == HOME]
    operator.wait_for(1, "safe-to-stop")
    cluster.kill(*lost)
    for node in (STANDBY, INVITED_VOTER):
        operator.wait_for_leaders(node, among=(STANDBY, INVITED_VOTER))
        application.sessions.append(application.assume(application.role, node))
        application.grants.append(application.grant(node))
    application.verify_issued()

    for node in lost:
        operator.start(node)
    for node in lost:
        operator.wait_for(node, "voter")
    operator.wait_for_leaders(1, among=(1,))
    application.verify("lose the home region, and start it again")


def test_upgraded_cluster_changes_its_voters_and_loses_a_region(tidegate, previous):
    with (
        previous_cluster(previous, tidegate) as operator,
        running_application(operator.cluster) as application,
    ):
        application.verify("start the previous release")
        application.upgrade_agent(tidegate)
        upgrade_all(operator)
        application.upgrade_gateway(tidegate)
        application.verify("upgrade all nodes")

        replace_a_voter_with_a_spare(operator, application)
        span_regions(operator, application)
        lose_the_home_region(operator, application)

        application.verify_audit_log(node=INVITED_VOTER)
        operator.cluster.wait_ready()
        operator.cluster.wait_healthy()


def test_cluster_at_apply_version_1(tidegate, previous):
    with previous_cluster(previous, tidegate, apply_version=1) as operator:
        cluster = operator.cluster
        cluster.tidegate("user", "create", "ada", "--wait=all")
        assert operator.apply_versions(REPLICA) == {1}

        upgrade_all(operator)
        cluster.tidegate("user", "create", "grace", "--wait=all")
        for node in cluster.nodes:
            users = cluster.client("iam", node).list_users()["Users"]
            assert {"ada", "grace"} <= {user["UserName"] for user in users}
