"""Unused users and access keys are disabled after a warning, and only on complete data."""

import datetime

import pytest

from support.callers import Connection, policy_document
from support.cluster import dev_cluster
from support.inactivity import DAY, Account, advance_days, all_in, works
from support.sign_in import ConsoleCluster
from support.wait import wait_until


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster) as started:
        yield started


def test_unused_users_and_keys_are_warned_and_then_disabled(cluster):
    account = Account(cluster)
    root = account.root
    idle, late, busy, excepted = map(account.create_user, ["idle", "late", "busy", "excepted"])
    spare, temporary = account.create_key("busy"), account.create_user("temporary")
    end = datetime.datetime.fromtimestamp(cluster.now() + 30 * DAY, datetime.UTC)
    root.call_ok(
        "UserStatusService/UpdateUserStatus", user_name="temporary", end_date=end.isoformat()
    )
    root.call_ok(
        "ControlService/CreateControlException",
        control="inactivity",
        user_name="excepted",
        reason="parental leave",
        duration=f"{150 * DAY}s",
    )
    exempt = all_in("exception", excepted)

    # All are past 90 days at once, and still get the whole warning period.
    advance_days(cluster, 100)
    account.wait_for(all_in("warned", idle, late, busy) | {spare.key.id: "warned"} | exempt)
    assert account.cause("temporary") == "end-date" and not works(temporary)
    assert "warned" in account.tidegate("compliance", "inactive")
    assert works(busy)
    advance_days(cluster, 13)
    assert works(late)
    account.wait_for(all_in("warned", idle) | {spare.key.id: "warned"} | exempt)

    advance_days(cluster, 1)
    account.wait_for(exempt)
    assert account.cause("idle") == "inactivity" and not works(idle) and not works(spare)
    assert works(late) and works(busy)
    for event, text in [
        ("InactivityWarningIssued", "user/idle"),
        ("InactivityWarningCanceled", "user/late"),
        ("InactiveUserDisabled", "user/idle"),
        ("InactiveAccessKeyDeactivated", spare.key.id),
        ("UserEndDateReached", "user/temporary"),
        ("InactivityWarning", "will be disabled unless used"),
    ]:
        search = ["audit", "search", "--event", event, "-o", "json"]
        wait_until(lambda: text in account.tidegate(*search), f"{event} is recorded")

    # Enabling, reactivating and the end of an exception each restart the period.
    root.call_ok("UserStatusService/EnableUser", user_name="idle")
    root.call_ok("iam UpdateAccessKey", UserName="busy", AccessKeyId=spare.key.id, Status="Active")
    advance_days(cluster, 75)
    account.wait_for({})
    assert works(idle) and works(spare) and works(excepted)


def test_the_last_administrator_keeps_a_key_that_is_not_a_service_account(cluster):
    account = Account(cluster)
    root, ada, auditor = account.root, account.create_user("ada"), account.create_user("auditor")
    for name, action in (("ada", "*"), ("auditor", "tidegate:List*")):
        document = policy_document({"Action": action})
        root.call_ok("iam PutUserPolicy", UserName=name, PolicyName="p", PolicyDocument=document)
    advance_days(cluster, 1)
    account.connection.operator.call_ok(
        "AccountService/ImportAccessKey",
        account_id=account.id,
        user_name="ada",
        access_key_id="service-account",
        secret_access_key="throwaway",
        service_account=True,
    )
    root.call_ok("iam DeleteAccessKey", AccessKeyId=root.key.id)
    account.root = auditor
    advance_days(cluster, 76)
    account.wait_for(all_in("last-administrator", ada) | {"service-account": "warned"})


def test_nobody_is_disabled_while_a_region_is_unreachable(cluster):
    account = Account(cluster)
    idle, remote = account.create_user("idle"), account.create_user("remote")
    advance_days(cluster, 76)
    account.wait_for(all_in("warned", idle, remote))
    far = Connection(cluster, "n5", read_your_writes=False).caller(remote.key)
    # The region must know the time and the key before it is cut off.
    cluster.tidegate("cluster", "set-clock", "--advance", "1s", "--wait")
    cluster.tidegate("cluster", "partition", cluster.endpoint("n5")["region"])
    try:
        assert works(far)
        advance_days(cluster, 14)
        account.wait_for(all_in("blocked", idle, remote))
        wait_until(lambda: account.listing()["missing_nodes"] == ["n5"], "only n5 is missing")
        assert "waiting for last-used data from n5" in account.tidegate("compliance", "inactive")
        assert account.cause("idle") == account.cause("remote") == ""
    finally:
        cluster.tidegate("cluster", "heal")
    account.wait_for({})
    assert (account.cause("idle"), account.cause("remote")) == ("inactivity", "")
