"""An upgrade from the real previous release, as "Move the majority" in docs/guides/upgrade.md says.

`tidegate check` from each version verifies the consistency guarantees throughout, each in its own
Raft group. All voters hold the apply version back, so only the drain keeps the spare from acting.
"""

import contextlib
import json
import pathlib

from support.agent import write_profile
from support.checker import running_checker
from support.gateway import Tenant, unique
from support.members import roles
from support.upgrade import (
    HOME,
    MARKS,
    REPLICA,
    SNAPSHOT_EVERY,
    SPARE,
    STANDBY,
    VOTERS,
    Operator,
    previous_cluster,
)
from support.upgrade_application import Application, running_application
from support.wait import wait_until

pytestmark = MARKS

OPERATOR_GROUP = 1

SPARE_DELAY = "5s"
# Long enough that a swap would have begun by the time a wait fails.
WAIT_TIMEOUT = "12s"

PREVIOUS_REFUSAL = "incompatible peer protocol: run the same build on both nodes"
CURRENT_REFUSAL = "incompatible peer protocol: the two nodes run different releases"


def print_report(name: str, report: dict) -> None:
    succeeded = sum(counts["succeeded"] for counts in report["calls"].values())
    failed = sum(counts["failed"] for counts in report["calls"].values())
    checks = sum(guarantee["exercised"] for guarantee in report["guarantees"])
    print(f"{name}: {checks} checks passed; {succeeded} requests succeeded and {failed} failed")


def create_account_in_another_group(operator: Operator, profile: pathlib.Path) -> int:
    """Writes the profile of an account outside the operator's Raft group, and returns its group.

    The account is not migrated there, because 0.2 then reports old revisions for repeated writes.
    """
    cluster = operator.cluster
    while True:
        tenant = Tenant(cluster)
        accounts = json.loads(cluster.tidegate("account", "list", "--output", "json").stdout)
        (group,) = (int(a["group"]) for a in accounts["accounts"] if a["id"] == tenant.id)
        if group != OPERATOR_GROUP:
            write_profile(cluster, tenant.root.keys, profile)
            return group


def kill_leader(operator: Operator, leader: int, majority: tuple[int, int]) -> None:
    """Kills the leader of all Raft groups. The majority needs it, so it starts again at once."""
    operator.lead_from(leader)
    operator.cluster.kill(leader)
    operator.start(leader)
    operator.wait_for(leader, "voter")
    operator.wait_for_leaders(leader, among=majority)
    operator.wait_for_writes(leader, operator.busy_groups, count=5)


def assert_wait_fails_without_a_swap(operator: Operator, node: int, cut_off: int) -> None:
    write = ["user", "create", unique("user"), "--wait=all", "--timeout", WAIT_TIMEOUT]
    result = operator.cluster.tidegate("--at", f"n{node}", *write, code=3)
    assert f"n{cut_off}" in result.stdout + result.stderr
    assert {tuple(map(int, group["voters"])) for group in operator.placements(node)} == {VOTERS}


def upgrade_the_minority(operator: Operator, application: Application) -> None:
    cluster = operator.cluster
    operator.drain(3)
    cluster.tidegate("cluster", "set-spare", SPARE, "--after", SPARE_DELAY)
    operator.upgrade(3)
    operator.wait_until_drained(3)
    wait_until(lambda: PREVIOUS_REFUSAL in cluster.logs(1), "n1 to refuse the current version")
    wait_until(lambda: CURRENT_REFUSAL in cluster.logs(3), "n3 to refuse the previous release")

    # n3 will have to catch up from a snapshot that the previous release took.
    for _ in range(2 * SNAPSHOT_EVERY):
        application.tenant.iam.create_user(UserName=unique("filler"))
    kill_leader(operator, 1, majority=(1, 2))
    application.issue_at(1)
    assert_wait_fails_without_a_swap(operator, 1, cut_off=3)


def move_the_majority(operator: Operator, application: Application) -> None:
    cluster = operator.cluster
    # Only a spare of its own version could tempt the new majority.
    operator.upgrade(2, SPARE)
    operator.wait_for(2, "voter")
    operator.wait_for_leaders(2, among=(2,))
    kill_leader(operator, 2, majority=(2,))
    application.issue_at(2)

    user = application.users.pop(0)
    iam = cluster.client("iam", 2, keys=application.tenant.root.keys)
    iam.delete_access_key(UserName=user.name, AccessKeyId=user.key_id)
    application.revoked.append(user)
    assert_wait_fails_without_a_swap(operator, 2, cut_off=1)
    assert application.is_rejected(user, 2)
    assert application.identify(user, 1) == user.arn, "an old node decides on its last state"


def upgrade_the_rest(operator: Operator) -> None:
    operator.upgrade(1, STANDBY, REPLICA)
    operator.wait_for(1, "voter")
    # The voters restart again later, which can take longer than the short delay.
    operator.cluster.tidegate("cluster", "set-spare", SPARE, "--after", "10m")
    operator.end_drain(3)


def test_moving_the_majority(tidegate, previous, tmp_path):
    with contextlib.ExitStack() as stack:
        operator = stack.enter_context(previous_cluster(previous, tidegate))
        cluster = operator.cluster
        operator.invite(SPARE, "--spare", HOME)
        profile = tmp_path / "profile.toml"
        operator.busy_groups = (OPERATOR_GROUP, create_account_in_another_group(operator, profile))
        application = stack.enter_context(running_application(cluster))
        application.upgrade_agent(tidegate)
        application.verify("upgrade the agent")

        previous_checker = stack.enter_context(
            running_checker(previous, cluster.profile_path, tmp_path / "previous", "--clients=4")
        )
        current_checker = stack.enter_context(
            running_checker(tidegate, profile, tmp_path / "current", "--clients=4")
        )
        operator.wait_for_writes(1, operator.busy_groups, SNAPSHOT_EVERY)

        upgrade_the_minority(operator, application)
        move_the_majority(operator, application)
        upgrade_the_rest(operator)
        application.verify("upgrade all nodes")

        # The previous checker's followers stop deciding when the apply version rises.
        print_report("previous checker", previous_checker.finish())
        application.upgrade_gateway(tidegate)
        cluster.program = tidegate
        operator.raise_apply_version()
        application.verify("let the apply version rise")
        print_report("current checker", current_checker.finish())

        application.verify_audit_log(node=1)
        assert roles(cluster)[SPARE] == "spare"
        operator.wait_for_clean_report()
