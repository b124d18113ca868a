"""The cluster-wide minimum, and lockouts. These tests change the cluster and move its clock."""

import pytest

from support.callers import Connection, Key
from support.cluster import ACCOUNT, dev_cluster
from support.escalation import Environment
from support.sign_in import PASSWORD, ConsoleCluster
from support.wait import wait_until

GET, SET = "ControlService/GetControls", "ControlService/SetControls"
MINIMUM = "ControlService/SetControlMinimum"
DAY = 86400


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, args=["--in-memory"]) as started:
        yield started


def test_the_minimum_reaches_every_account_and_can_only_be_tightened(cluster):
    connection = Connection(cluster)
    operator, (old, old_id) = connection.operator, connection.create_account("old")
    old.call_ok(SET, update={"inactive_days": 3000})
    update = {"update": {"inactive_days": 2000}}
    for name, request in (("Get", {}), ("Preview", update), ("Set", update)):
        assert old.call(f"ControlService/{name}ControlMinimum", request).code == "ACCESS_DENIED"
    operator.call_ok(MINIMUM, **update, validate_only=True)
    assert old.call_ok(GET)["effective"]["inactive_days"] == 3000

    operator.call_ok(MINIMUM, **update)
    env = Environment(connection, "grpc")
    group = env.other_raft_group(old_id)
    operator.call_ok("MembershipService/MigrateAccount", account_id=old_id, group=group)
    wait_until(lambda: env.raft_group(old_id) == group and old.call(GET).ok, "the migration")
    new, _ = connection.create_account("new")
    for root in (old, new):
        assert root.call_ok(GET)["effective"]["inactive_days"] == 2000
        for weaker in ({"inactive_days": 0}, {"inactive_days": 2001}, {"inactive_warning_days": 1}):
            assert "minimum" in root.call(SET, {"update": weaker}).message
    new.call_ok(SET, update={"inactive_days": 1000})

    operator.call_ok(MINIMUM, update={"inactive_days": 0})
    assert [root.call_ok(GET)["effective"]["inactive_days"] for root in (old, new)] == [3000, 1000]
    cluster.wait_for_record("Alarm", "minimum: inactivity from 2000 days to off")


def test_a_maximum_key_age_cannot_lock_out_the_last_administrator(cluster):
    connection = Connection(cluster)
    root, account = connection.create_account("aging")
    root.call_ok("iam CreateUser", UserName="ada")
    root.call_ok("iam CreateLoginProfile", UserName="ada", Password=PASSWORD)
    exception = {"control": "mfa", "user_name": "ada", "reason": "lost", "duration": f"{DAY}s"}
    root.call_ok("ControlService/CreateControlException", **exception)
    cluster.advance_clock(40 * DAY)
    listed = root.call_ok("ControlService/ListControlExceptions")["exceptions"]
    assert [exception["state"] for exception in listed] == ["EXPIRED"]

    update = {"update": {"key_age_days_max": 30}}
    preview = root.call_ok("ControlService/PreviewControls", **update)["preview"]
    assert preview["locked_out_accounts"] == [account]
    assert [impact["access_key_id"] for impact in preview["impacts"]] == [root.key.id]
    assert root.call(SET, update).code == "UNMODIFIABLE_ENTITY"
    refused = connection.operator.call(MINIMUM, update)
    assert refused.code == "UNMODIFIABLE_ENTITY" and account in refused.message

    renewed = connection.caller(Key.of(root.call_ok("iam CreateAccessKey")["AccessKey"]))
    renewed.call_ok(SET, **update)
    assert renewed.call(GET).ok and not root.call(GET).ok


def test_the_operator_can_force_a_minimum_on_other_accounts(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, args=["--in-memory"]) as cluster:
        connection = Connection(cluster)
        root, account = connection.create_account("stubborn")
        connection.operator.call_ok("iam DeleteLoginProfile")
        cluster.advance_clock(40 * DAY)
        request = {"update": {"key_age_days_max": 30}, "force": True}
        refused = connection.operator.call(MINIMUM, request)
        assert ACCOUNT in refused.message and account not in refused.message

        key = connection.operator.call_ok("iam CreateAccessKey")["AccessKey"]
        command = ("compliance", "controls", "minimum", "--key-age-days-max", "30", "--yes")
        assert "--force" in cluster.tidegate(*command, code=None).stderr
        assert account in cluster.tidegate(*command, "--force", "--dry-run").stderr
        connection.caller(Key.of(key)).call_ok(MINIMUM, **request)
        profile = cluster.profile_path.read_text().replace(cluster.keys[0], key["AccessKeyId"])
        cluster.profile_path.write_text(profile.replace(cluster.keys[1], key["SecretAccessKey"]))
        record = cluster.wait_for_record("SetControlMinimum", "forcedAccounts", key["AccessKeyId"])
        assert record["additionalEventData"]["forcedAccounts"] == account
        assert root.call_ok(GET)["effective"]["key_age_days_max"] == 30
        (grace,) = root.call_ok("ControlService/ListControlExceptions")["exceptions"]
        assert (grace["control"], grace["state"]) == ("key-age", "ACTIVE")
        cluster.advance_clock(8 * DAY)
        assert root.call(GET).code == "EXPIRED_TOKEN"
