"""The inactivity control with administrators, indirect use, and lost last-used data."""

import pytest

from support.callers import Connection, Key, policy_document, trust_policy
from support.cluster import dev_cluster
from support.inactivity import Account, advance_days, all_in, works
from support.sign_in import ConsoleCluster
from support.wait import wait_until

ALLOW_ALL = policy_document({"Effect": "Allow", "Action": "*", "Resource": "*"})


@pytest.fixture
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster) as started:
        yield started


def test_the_last_administrator_keeps_access(cluster):
    account = Account(cluster)
    root = account.root
    first, second = account.create_user("first"), account.create_user("second")
    for name in ("first", "second"):
        root.call_ok("iam PutUserPolicy", UserName=name, PolicyName="all", PolicyDocument=ALLOW_ALL)
    advance_days(cluster, 1)
    assert works(second)
    root.call_ok("iam DeleteAccessKey", AccessKeyId=root.key.id)
    # Any request by an administrator is a use, so the clock runs out before anyone looks.
    advance_days(cluster, 100)
    wait_until(lambda: "user first" in cluster.log.read_text(), "first is warned")
    advance_days(cluster, 14)
    wait_until(lambda: "disabled for inactivity" in cluster.log.read_text(), "first is disabled")
    assert "user second" not in cluster.log.read_text()
    account.root = second
    wait_until(lambda: account.cause("first") == "inactivity", "n1 has the change")
    assert not works(first)


def test_sessions_and_decisions_count_as_use_of_the_user(cluster):
    account = Account(cluster)
    root, arn = account.root, f"arn:aws:iam::{account.id}"
    idle, chained, asked = map(account.create_user, ["idle", "chained", "asked"])
    trust = trust_policy({"AWS": f"{arn}:user/chained"}, "sts:AssumeRole")
    root.call_ok(
        "iam CreateRole", RoleName="r", AssumeRolePolicyDocument=trust, MaxSessionDuration=43_200
    )
    issued = chained.call_ok(
        "sts AssumeRole", RoleArn=f"{arn}:role/r", RoleSessionName="job", DurationSeconds=43_200
    )
    cluster.advance_clock(11 * 3600)
    assert works(account.connection.caller(Key.of(issued["Credentials"])))
    root.call_ok(
        "DecisionService/Authorize",
        request={"principal": f"{arn}:user/asked", "action": "app:Read", "resource": "*"},
    )
    cluster.advance_clock((76 * 24 - 6) * 3600)
    account.wait_for(all_in("warned", idle) | {chained.key.id: "warned", asked.key.id: "warned"})

    account.set_controls(inactive_days=0)
    search = ["audit", "search", "--event", "InactivityWarningCanceled", "-o", "json"]
    wait_until(lambda: "user/idle" in account.tidegate(*search), "the warning is canceled")


def test_evicting_a_silent_node_restarts_all_periods(cluster):
    account = Account(cluster)
    idle = account.create_user("idle")
    advance_days(cluster, 76)
    account.wait_for(all_in("warned", idle))
    cluster.tidegate("cluster", "partition", cluster.endpoint("n5")["region"])
    advance_days(cluster, 14)
    account.wait_for(all_in("blocked", idle))
    operator = Connection(cluster, "n1").operator
    wait_until(lambda: operator.call("MembershipService/EvictNode", {"id": 5}).ok, "n5 is evicted")
    account.wait_for({})
    assert account.cause("idle") == "" and "data_lost_until" in account.listing()
    advance_days(cluster, 76)
    account.wait_for(all_in("warned", idle))
    advance_days(cluster, 14)
    wait_until(lambda: account.cause("idle") == "inactivity", "idle is disabled")
