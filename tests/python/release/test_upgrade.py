"""A rolling upgrade from the real previous release, with the steps of docs/guides/upgrade.md.

`tidegate check` from each version verifies the consistency guarantees throughout. The upgraded
cluster then changes its voters and loses a region. After every step, `Application`
verifies that all sessions and tokens issued so far still work everywhere.
"""

import contextlib

from support.checker import running_checker
from support.members import roles, voters
from support.upgrade import MARKS, REPLICA, SNAPSHOT_EVERY, STANDBY, Operator, previous_cluster
from support.upgrade_application import Application, running_application
from support.wait import wait_until

pytestmark = MARKS

HOME = "eu-central-1"
# The nodes that join after the upgrade.
SPARE = 6
INVITED_VOTER = 7


def print_report(name: str, report: dict) -> None:
    succeeded = sum(counts["succeeded"] for counts in report["calls"].values())
    failed = sum(counts["failed"] for counts in report["calls"].values())
    checks = sum(guarantee["exercised"] for guarantee in report["guarantees"])
    print(f"{name}: {checks} checks passed; {succeeded} requests succeeded and {failed} failed")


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
    application.verify("let the spare replace a killed leader")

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


def test_rolling_upgrade(tidegate, previous, tmp_path):
    with contextlib.ExitStack() as stack:
        operator = stack.enter_context(previous_cluster(previous, tidegate))
        cluster = operator.cluster
        application = stack.enter_context(running_application(cluster))
        gateway = application.gateway
        agent = application.agent

        # The previous checker's followers stop deciding when the apply version rises, so only the
        # current checker runs until the end.
        previous_checker = stack.enter_context(
            running_checker(previous, cluster, tmp_path / "previous", "--clients=4")
        )
        current_checker = stack.enter_context(
            running_checker(tidegate, cluster, tmp_path / "current", "--clients=4")
        )
        operator.wait_for_writes(1, 3 * SNAPSHOT_EVERY)
        application.verify("start the previous release")

        agent.process.terminate()
        assert agent.process.wait(90) == 0
        agent.command[0] = tidegate
        agent.start()
        application.verify("upgrade the agent")

        for node in (REPLICA, STANDBY, 1):
            operator.upgrade(node)
            application.verify(f"upgrade n{node}")

        operator.kill_leader(2, successor=1)
        application.verify("kill a leader that runs the previous release")
        operator.kill_leader(1, successor=2)
        application.verify("kill a leader that runs the current version")

        for node in (2, 3):
            operator.upgrade(node)
            application.verify(f"upgrade n{node}")

        gateway.process.terminate()
        assert gateway.process.wait(90) == 0
        gateway.stop()
        gateway.launch(tidegate)
        application.verify("upgrade the gateway")

        print_report("previous checker", previous_checker.finish())
        cluster.program = tidegate
        operator.raise_apply_version()
        application.verify("let the apply version rise")
        print_report("current checker", current_checker.finish())

        application.verify_audit_log(node=1)

        replace_a_voter_with_a_spare(operator, application)
        span_regions(operator, application)
        lose_the_home_region(operator, application)

        application.verify_audit_log(node=INVITED_VOTER)
        cluster.wait_ready()
        cluster.wait_healthy()
        counts = len(application.sessions), len(application.grants), len(application.revoked)
        print(
            "{} sessions and {} tokens stayed valid; {} credentials stayed revoked".format(*counts)
        )
