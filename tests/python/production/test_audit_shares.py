"""An account that exhausts its share of the audit log affects no other account."""

import json
import os
import signal

import pytest
from botocore.exceptions import ClientError

from support.audit import fill_share, large_change
from support.gateway import Tenant, unique
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

LIMIT = 2 << 20
SMALL = ["--set", f"audit.bytes_max={LIMIT}"]
EXHAUSTED = "exhausted its share of the audit log"
USED = "tidegate_audit_log_used_ratio"


@pytest.fixture
def cluster(tidegate):
    topology = (*ONE_VOTER, "--replica", "eu-central-1")
    with production_cluster(tidegate, topology, start=False) as cluster:
        cluster.start(1, args=SMALL, wait=False)
        cluster.start(2)
        cluster.wait_healthy()
        yield cluster


def error_of(call, **parameters) -> str:
    try:
        call(**parameters)
    except ClientError as error:
        return str(error)
    return ""


def quarantine(cluster, who, arn: str):
    profile = cluster.profile_path.with_name(f"{who.key_id}.toml")
    text = cluster.profile_path.read_text()
    for operator, own in zip(cluster.keys, who.keys):
        text = text.replace(operator, own)
    profile.touch(0o600)
    profile.write_text(text)
    args = ["--profile", profile, "--at", "n1", "quarantine", "add", arn, "--reason", "test"]
    return cluster.tidegate(*args, code=None)


def test_busy_account_stops_only_itself(cluster):
    busy, quiet = Tenant(cluster), Tenant(cluster)
    stolen, worker = busy.user(), busy.user()
    fill_share(busy)
    quiet.user()
    cluster.client("iam").create_user(UserName="operator")

    # It can still read and revoke access.
    key = {"UserName": stolen.name, "AccessKeyId": stolen.key_id}
    assert busy.iam.list_access_keys(UserName=stolen.name)["AccessKeyMetadata"]
    busy.iam.update_access_key(**key, Status="Inactive")
    assert EXHAUSTED in error_of(busy.iam.update_access_key, **key, Status="Active")
    busy.iam.delete_access_key(**key)
    assert quarantine(cluster, busy.root, stolen.arn).returncode == 0

    # The account and the operator are told.
    for account in ([], ["--account", busy.id]):
        search = ["--at", "n1", "audit", "search", "--event", "AuditShareLow", "-o", "json"]
        wait_until(lambda: busy.id in cluster.tidegate(*search, *account).stdout, "the alarm")
    assert cluster.metric(1, "tidegate_audit_shares_low") == 1
    assert f"account {busy.id} uses" in cluster.tidegate("doctor", code=None).stdout

    # Neither another node nor a restart gives it more room, but the operator can.
    sts = cluster.client("sts", node="n2", keys=worker.keys)
    wait_until(lambda: EXHAUSTED in error_of(sts.get_session_token), "a rejection on the replica")
    cluster.restart(1, args=SMALL)
    cluster.wait_healthy()
    assert EXHAUSTED in error_of(busy.iam.create_user, UserName="late")
    cluster.restart(1)
    cluster.wait_healthy()
    busy.iam.create_user(UserName="late")
    wait_until(lambda: not error_of(sts.get_session_token), "a session on the replica")


def test_limit_is_raised_without_a_restart(tidegate):
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        path = cluster.config_path(1)
        settings = path.read_text() + "\n[audit]\nbytes_max = "

        def reload(limit, message: str) -> None:
            path.write_text(f"{settings}{limit}")
            cluster.signal(1, signal.SIGHUP)
            wait_until(lambda: message in cluster.logs(1), message)

        path.write_text(f"{settings}{LIMIT}")
        # The default log filter must show the start and the result of each reload.
        cluster.start(env={"TIDEGATE_LOG": None})
        wait_until(lambda: "node started" in cluster.logs(1), "the start in the log")
        busy = Tenant(cluster)
        fill_share(busy)
        wait_until(lambda: cluster.metric(1, USED) >= 1, "the share in the metric")

        reload("many", "failed to reload the settings")
        reload(LIMIT // 2, "requires a restart")
        assert cluster.metric(1, "tidegate_audit_log_limit_bytes") == LIMIT
        assert EXHAUSTED in error_of(busy.iam.create_user, UserName="late")

        reload(4 * LIMIT, "raised audit.bytes_max")
        wait_until(lambda: cluster.metric(1, USED) < 0.5, "a larger share")
        busy.iam.create_user(UserName="late")
        node = json.loads(cluster.tidegate("cluster", "node", "-o", "json").stdout)
        assert int(node["audit_log"]["limit_bytes"]) == 4 * LIMIT


def test_many_accounts_and_their_reserves_leave_room_for_the_others(cluster):
    quiet, *busy = [Tenant(cluster) for _ in range(5)]
    victim, other = busy[0].user(), busy[1].user()
    for tenant in busy:
        fill_share(tenant)
    key = {"UserName": victim.name, "AccessKeyId": victim.key_id, "Status": "Inactive"}
    assert any(EXHAUSTED in error_of(busy[0].iam.update_access_key, **key) for _ in range(500))

    quiet.user()
    assert quarantine(cluster, busy[1].root, other.arn).returncode == 0
    cluster.tidegate("--at", "n1", "quarantine", "add", victim.arn, "--reason", "test")
    large_change(cluster.client("iam"))
    assert cluster.metric(1, "tidegate_audit_log_bytes") < LIMIT


def test_denied_requests_cost_neither_their_account_nor_their_target(cluster):
    caller, target = Tenant(cluster), Tenant(cluster)
    sts = cluster.client("sts", keys=caller.user().keys)
    for _ in range(300):
        role = f"arn:aws:iam::{target.id}:role/{os.urandom(200).hex()}/{unique('role')}"
        assert "AccessDenied" in error_of(sts.assume_role, RoleArn=role, RoleSessionName="visit")
    cluster.restart(1, args=SMALL)
    cluster.wait_healthy()
    assert cluster.metric(1, "tidegate_audit_log_bytes") < LIMIT / 4
    for tenant in (caller, target):
        tenant.user()

    def count(event: str, fact: str | None) -> int:
        args = ["audit", "search", "--account", caller.id, "--event", event, "--limit", 1_000]
        records = json.loads(cluster.tidegate("--at", "n1", *args, "-o", "json").stdout)["Records"]
        return sum(int(r["additionalEventData"][fact]) if fact else 1 for r in records)

    recorded, counted = count("AssumeRole", None), count("RequestsNotRecorded", "count")
    assert recorded and counted and recorded + counted == 300
