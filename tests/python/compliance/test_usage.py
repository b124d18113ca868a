"""Every use counts, and missing data is reported as unknown instead of as no use."""

import csv
import io
import signal

import pytest

from support import inactivity
from support.agent import running_agent
from support.authzen import BASE, evaluation
from support.callers import Connection
from support.cluster import dev_cluster
from support.follower import RawFollower
from support.production import ONE_VOTER, production_cluster
from support.reviews import ADMINISTRATOR, Account
from support.sign_in import PASSWORD, Browser, ConsoleCluster
from support.wait import wait_until


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster) as started:
        yield started


def review_of(root, account_id: str, *roles: str) -> Account:
    """Starts a review of these roles and of the user `idle`, whom nobody uses."""
    account = Account(root, account_id)
    account.idle_key = account.user("idle").key.id
    for name in roles:
        account.role(name)
    account.start()
    return account


def last_used(account: Account, name: str) -> str:
    usage = account.items()[name].get("usage", {})
    return "used" if "last_used" in usage else "never" if usage.get("complete") else "unknown"


def expect(account: Account, **expected: str) -> None:
    for name, state in expected.items():
        wait_until(lambda name=name, state=state: last_used(account, name) == state, expected)


def is_written(caller, role: str) -> bool:
    return "LastUsedDate" in caller.call_ok("iam GetRole", RoleName=role)["Role"]["RoleLastUsed"]


def request_of(account: Account, role: str) -> dict:
    principal = account.arn(f"role/{role}")
    return {"principal": principal, "subject": {"id": "17"}, "action": "shop:Buy", "resource": "*"}


def test_decisions_and_sessions_are_uses_of_a_role_but_explanations_are_not(tenant):
    used = ["single", "batch", "stream", "plan", "assumed"]
    account = review_of(*tenant, *used, "explained")
    root = account.root
    root.call_ok("DecisionService/Explain", request=request_of(account, "explained"))
    root.call_ok(
        "iam SimulatePrincipalPolicy",
        PolicySourceArn=account.arn("role/explained"),
        ActionNames=["s3:GetObject"],
    )
    root.call_ok("DecisionService/Authorize", request=request_of(account, "single"))
    root.call_ok("DecisionService/BatchAuthorize", requests=[request_of(account, "batch")])
    root.call_ok("DecisionService/AuthorizeStream", request=request_of(account, "stream"))
    plan = request_of(account, "plan") | {"resource": f"arn:aws:shop::{account.id}:order/"}
    root.call_ok("DecisionService/PlanResources", request=plan)
    account.assume(account.user("ada", "sts:AssumeRole"), account.arn("role/assumed"))

    expect(account, **dict.fromkeys(used, "used"), explained="never")
    assert not account.items(unused_days=90).keys() & set(used)
    replica = root.connection.at("n5").caller(root.key)
    wait_until(lambda: is_written(replica, "single"), "another node knows of the use")


def test_an_agent_reports_its_uses_and_a_killed_one_leaves_them_unknown(cluster, tenant):
    account = review_of(*tenant, "customer", "spare", "marker")
    root, keys = account.root, (account.root.key.id, account.root.key.secret)
    root.call_ok("iam CreateUser", UserName="mia")
    root.call_ok("iam CreateLoginProfile", UserName="mia", Password=PASSWORD)
    root.call_ok("iam AttachUserPolicy", UserName="mia", PolicyArn=ADMINISTRATOR)
    everything = '{"Statement": {"Effect": "Allow", "Action": "tidegate:*", "Resource": "*"}}'
    root.call_ok("iam PutUserPolicy", UserName="mia", PolicyName="p", PolicyDocument=everything)
    cluster.tidegate("wait", root.connection.latest_token)
    with running_agent(cluster, keys) as agent:
        body = evaluation("17", kind="customer")
        assert agent.request(f"{BASE}/access/v1/evaluation", body)[0] == 200
        assert agent.metric("local_decisions_total") == 1
        expect(account, customer="used", spare="never")
        agent.process.terminate()
        agent.process.wait()
    # Once this use is written, so is the end of the agent's stream.
    root.call_ok("DecisionService/Authorize", request=request_of(account, "marker"))
    wait_until(lambda: is_written(root, "marker"), "the node has written its uses")
    expect(account, spare="never")

    with running_agent(cluster, keys):
        pass
    expect(account, spare="unknown", idle="unknown")
    assert not any(i["usage"].get("known_unused") for i in account.items(unused_days=90).values())

    assert root.call_ok("iam GetRole", RoleName="spare")["Role"]["RoleLastUsed"] == {
        "Region": "unknown"
    }
    key = root.call_ok("iam GetAccessKeyLastUsed", AccessKeyId=account.idle_key)
    assert key["AccessKeyLastUsed"] == {"ServiceName": "unknown", "Region": "unknown"}
    root.call_ok("iam GenerateCredentialReport")
    rows = csv.DictReader(io.StringIO(root.call_ok("iam GetCredentialReport")["Content"].decode()))
    assert {row["user"]: row["access_key_1_last_used_date"] for row in rows}["idle"] == "unknown"
    job = root.call_ok("iam GenerateServiceLastAccessedDetails", Arn=account.arn("role/spare"))
    report = root.call("iam GetServiceLastAccessedDetails", {"JobId": job["JobId"]})
    assert report.body["ServicesLastAccessed"][0]["LastAuthenticatedRegion"] == "unknown"
    assert "follower" in report.headers["x-tidegate-caveats"]

    mia = Browser(cluster).signed_in("mia", account=account.id)
    assert ">unknown<" in mia.send("/roles").text
    assert "Last use unknown" in mia.send("/user?name=idle").text
    assert "last-used data is incomplete" in mia.send("/role?name=spare").text
    page = mia.send(f"/compliance/reviews/campaign?id={account.review}")
    assert "a follower or an agent is overdue" in page.text
    page = mia.send(f"/compliance/reviews/confirm?id={account.review}&do=revoke&all=on&unused=on")
    assert page.heading == "Nothing is selected" and "activity is unknown" in page.text, page


def test_a_follower_reports_only_for_its_own_account(cluster, tenant):
    other = review_of(*Connection(cluster).create_account("not-followed"), "theirs")
    account = review_of(*tenant, "ours", "spare")
    ids = [other.items()["theirs"]["identity_id"], account.items()["ours"]["identity_id"]]
    with RawFollower(account.root) as follower:
        follower.update()
        expect(account, spare="unknown")
        follower.send(uses=[{"entity_id": id} for id in ids], uses_complete=True)
        expect(account, ours="used", spare="never")
    expect(account, spare="unknown")
    expect(other, theirs="never")


def test_use_is_unknown_while_a_region_is_unreachable(cluster, tenant):
    account = review_of(*tenant, "spare")
    cluster.tidegate("cluster", "partition", cluster.endpoint("n5")["region"])
    try:
        expect(account, spare="unknown")
    finally:
        cluster.tidegate("cluster", "heal")
    expect(account, spare="never")


def test_a_shutdown_loses_no_use_and_a_crash_leaves_use_unknown(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        account = review_of(*Connection(cluster).create_account("restarted"), "last", "spare")
        account.root.call_ok("DecisionService/Authorize", request=request_of(account, "last"))
        for number, spare in (signal.SIGTERM, "never"), (signal.SIGKILL, "unknown"):
            cluster.stop(number=number)
            cluster.start()
            cluster.wait_healthy()
            account.root = Connection(cluster).caller(account.root.key)
            expect(account, last="used", spare=spare)


def test_nobody_is_warned_on_the_strength_of_a_silent_follower(cluster):
    account = inactivity.Account(cluster)
    idle = account.create_user("idle")
    with RawFollower(account.root) as follower:
        follower.update()
        wait_until(lambda: account.listing().get("missing_followers"), "the follower is awaited")
    account.set_controls(inactive_days=1, inactive_warning_days=0)
    # Without a stated staleness limit, it may decide for 25 hours, and is awaited for one more.
    inactivity.advance_days(cluster, 1)
    account.wait_for(inactivity.all_in("blocked", idle))
    assert "have not reported" in account.tidegate("compliance", "inactive")
    assert account.cause("idle") == ""
