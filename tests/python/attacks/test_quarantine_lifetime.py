"""A quarantine ends only when someone lifts it, or with a warning.

The order matters: the first test revokes n5, and the last ones advance the clock.
"""

import json

import pytest

from support.callers import Caller, Connection
from support.cluster import Cluster
from support.user_status import create_user, start_session
from support.wait import wait_until

pytestmark = pytest.mark.replicated


def run(cluster: Cluster, *args: str, at: str = "n1") -> dict:
    """Runs the CLI as the operator, and returns the first JSON value that it prints."""
    output = cluster.tidegate("--at", at, *args, "-o", "json").stdout
    return json.JSONDecoder().raw_decode(output)[0]


def add(cluster: Cluster, target: str, *args: str, at: str = "n1") -> str:
    added = run(cluster, "quarantine", "add", target, "--reason", "a test", *args, at=at)
    return added["accepted"]["quarantine_id"]


def listed(cluster: Cluster, quarantine: str) -> dict:
    """Returns a quarantine as n1 lists it, or an empty dictionary."""
    found = run(cluster, "quarantine", "list")["quarantines"]
    return next((item for item in found if item["quarantine_id"] == quarantine), {})


def works(caller: Caller) -> bool:
    """Returns whether n1 accepts the credentials, which only a quarantine may prevent."""
    caller.connection.sync()
    response = caller.call("StsService/GetCallerIdentity")
    assert response.code in ("ok", "QUARANTINED"), response
    return response.ok


def alarms(root: Caller, rule: str) -> str:
    """Returns the text of the account's alarms of one rule."""
    client = root.connection.cluster.client("cloudtrail", "n1", keys=(root.key.id, root.key.secret))
    named = [{"AttributeKey": "EventName", "AttributeValue": "Alarm"}]
    pages = client.get_paginator("lookup_events").paginate(LookupAttributes=named)
    records = [event["CloudTrailEvent"] for page in pages for event in page["Events"]]
    return "\n".join(record for record in records if f'"{rule}"' in record)


def advance(cluster: Cluster, duration: str) -> None:
    cluster.tidegate("--at", "n1", "cluster", "set-clock", "--advance", duration, "--wait")


def test_revoking_a_node_keeps_its_quarantines_until_they_are_lifted(cluster, connection):
    root, _ = connection.create_account("revoked")
    ada, bob = create_user(root, "ada"), create_user(root, "bob")
    operator = create_user(connection.operator, "olga")
    connection.at("n5").sync()
    kept, ended = add(cluster, ada.arn, at="n5"), add(cluster, operator.arn, at="n5")
    add(cluster, bob.arn)
    wait_until(lambda: listed(cluster, kept).get("imported"), "the home region imports it")
    lift_all = ("--at", "n1", "quarantine", "lift", "--revoked-node", "5", "--wait")
    early = cluster.tidegate(*lift_all, code=None)

    report = cluster.tidegate("--at", "n1", "cluster", "revoke-node", "5", "--yes").stderr
    assert not works(ada) and works(operator)
    assert early.returncode != 0 and "n5 is not revoked" in early.stderr
    assert report.index("have ended") < report.index(ended) < report.index("stay in effect")
    assert report.index("stay in effect") < report.index(kept)
    assert listed(cluster, kept)["node_revoked"] and not listed(cluster, ended)
    refused = root.call("QuarantineService/LiftQuarantine", {"revoked_node": 5})
    assert refused.code == "ACCESS_DENIED", refused

    assert "lifted 1 quarantine of n5" in cluster.tidegate(*lift_all).stdout
    wait_until(lambda: ada.call("iam CreateGroup", {"GroupName": "back"}).ok, "ada can write")
    assert not works(bob), "another node's quarantine stays"
    wait_until(lambda: kept in alarms(root, "Quarantine"), "the account learns of the end")


def test_removing_the_issuers_permission_does_not_end_a_quarantine(cluster, connection):
    root, _ = connection.create_account("dormant")
    thief, responder = create_user(root, "thief"), create_user(root, "responder")
    connection.at("n4").sync()
    replica = Connection(cluster, "n4", read_your_writes=False)
    replica.operator.call_ok("ClusterService/FreezePropagation")
    try:
        root.call_ok("iam DeleteUserPolicy", UserName="responder", PolicyName="own")
        replica.caller(responder.key).call_ok(
            "QuarantineService/Quarantine",
            target={"principal_arn": thief.arn},
            reason="a test",
            duration="3600s",
            timeout="0.1s",
        )
    finally:
        replica.operator.call_ok("ClusterService/ThawPropagation")
    wait_until(lambda: not works(thief), "the home region enforces the quarantine")


def test_a_key_stays_blocked_until_it_and_its_sessions_are_gone(cluster, connection):
    root, _ = connection.create_account("leaked")
    ada, bob = create_user(root, "ada"), create_user(root, "bob")
    of_ada, of_bob = add(cluster, ada.key.id), add(cluster, bob.key.id)
    root.call_ok("iam UpdateAccessKey", UserName="bob", AccessKeyId=bob.key.id, Status="Inactive")
    advance(cluster, "30days")
    root.call_ok("iam UpdateAccessKey", UserName="bob", AccessKeyId=bob.key.id, Status="Active")
    assert not works(ada) and not works(bob)
    assert "until lifted" in ada.call("StsService/GetCallerIdentity").message
    assert "expire_date" not in listed(cluster, of_ada)

    run(cluster, "quarantine", "lift", of_bob, "--account", bob.arn.split(":")[4], "--wait")
    session = start_session(bob, "GetSessionToken", DurationSeconds=36 * 3_600)
    add(cluster, bob.key.id)
    for user in (ada, bob):
        root.call_ok("iam DeleteAccessKey", UserName=user.name, AccessKeyId=user.key.id)
    wait_until(lambda: "expire_date" in listed(cluster, of_ada), "the release is scheduled")
    advance(cluster, "35h")
    assert not works(session) and listed(cluster, of_ada)
    advance(cluster, "2h")
    assert not listed(cluster, of_ada)
    assert session.call("StsService/GetCallerIdentity").code == "EXPIRED_TOKEN"


def test_a_timed_quarantine_warns_before_and_when_it_expires(cluster, connection):
    root, _ = connection.create_account("timed")
    ada, bob = create_user(root, "ada"), create_user(root, "bob")
    expiring, extended = add(cluster, ada.arn), add(cluster, bob.arn)
    add(cluster, bob.arn, "--for", "7days")
    assert not listed(cluster, expiring).get("expires_soon")
    advance(cluster, "19h")
    wait_until(lambda: expiring in alarms(root, "QuarantineExpiring"), "the warning")
    assert not works(ada) and listed(cluster, expiring)["expires_soon"]
    assert "(soon)" in cluster.tidegate("--at", "n1", "quarantine", "list").stdout
    assert "1 will expire soon" in cluster.tidegate("--at", "n1", "doctor", code=None).stdout
    advance(cluster, "6h")
    ended = f"has expired: {expiring}"
    wait_until(lambda: ended in alarms(root, "QuarantineExpiring"), "the alarm at the expiry")
    assert works(ada) and extended not in alarms(root, "QuarantineExpiring")
