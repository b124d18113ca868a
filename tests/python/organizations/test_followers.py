"""An agent enforces its account's SCPs and RCPs, and tokens and waits cover changes to them."""

import functools
import json

import pytest
from tidegate import AtLeast, Client

from support.agent import running_agent, write_profile
from support.callers import Caller, Connection, policy_document
from support.follower import RawFollower
from support.permission_matrix.organization import RCP
from support.tenant_organization import TenantOrganization
from support.wait import wait_until

pytestmark = pytest.mark.replicated(timeout_factor=1)


SEND = "sqs:SendMessage"


@pytest.fixture(scope="module")
def cluster(memory_cluster):
    memory_cluster.wait_for_staleness_bounds()
    return memory_cluster


@pytest.fixture(scope="module")
def organization(cluster):
    created = TenantOrganization(Connection(cluster))
    created.do("EnablePolicyType", RootId=created.root, PolicyType=RCP)
    return created


@pytest.fixture
def member(organization):
    return organization.member()


@pytest.fixture
def agent(cluster, member):
    cli(member.root, "wait")
    with running_agent(cluster, (member.admin.key.id, member.admin.key.secret)) as started:
        yield started


@pytest.fixture
def decide(agent, member):
    with Client(agent=agent.address, timeout=60) as opened:
        yield functools.partial(opened.check, principal=member.admin.arn, include_message=True)


def cli(caller: Caller, *args: str, code: int | None = 0):
    cluster = caller.connection.cluster
    profile = cluster.folder / "caller.toml"
    write_profile(cluster, (caller.key.id, caller.key.secret), profile)
    return cluster.tidegate(*args, code=code, env={"TIDEGATE_PROFILE": str(profile)})


def queue(account: str) -> str:
    return f"arn:aws:sqs:eu-central-1:{account}:jobs"


def test_agent_enforces_every_change_locally(organization, member, agent, decide):
    def check(action: str):
        cli(organization.manager, "wait", "--scope", "followers")
        return decide(action, queue(member.id))

    first, second = organization.unit(), organization.unit()
    organization.move(member, first)
    assert check("docs:Read")
    scp = organization.deny(first, "docs:Read")
    assert check("docs:Read").message.endswith(f"/service_control_policy/{scp}")
    path = f"{organization.id}/{organization.root}/{first}/"
    condition = {"ForAnyValue:StringEquals": {"aws:PrincipalOrgPaths": path}}
    content = policy_document({"Effect": "Deny", "Action": "docs:Pay", "Condition": condition})
    organization.do("UpdatePolicy", PolicyId=scp, Content=content)
    assert check("docs:Read") and not check("docs:Pay")
    organization.deny(second, SEND, RCP, Principal="*")
    assert check(SEND)
    organization.move(member, second)
    assert check("docs:Pay") and "resource control policy" in check(SEND).message
    organization.do("RemoveAccountFromOrganization", AccountId=member.id)
    cli(member.root, "wait", "--scope", "followers")
    assert check(SEND)
    assert agent.metric("forwarded_decisions_total") == 0


def test_agent_forwards_a_request_for_another_accounts_resource(organization, agent, decide):
    owner = organization.account()
    organization.deny(owner, SEND, RCP, Principal="*")
    consistency = AtLeast(organization.connection.latest_token)
    decision = decide(SEND, queue(owner), consistency=consistency)
    assert "resource control policy" in decision.message
    assert agent.metric("forwarded_decisions_total") == 1


def test_scp_can_end_the_stream(organization, member, agent):
    scp = organization.deny(member.id, "tidegate:Follow")
    wait_until(lambda: not agent.is_ready(), "the agent stops deciding")
    organization.do("DetachPolicy", PolicyId=scp, TargetId=member.id)
    wait_until(agent.is_ready, "the agent resumes")


def test_agent_takes_the_largest_set_of_scps(organization, member, agent, decide):
    targets = [organization.root]
    for _ in range(5):
        targets.append(organization.unit(ParentId=targets[-1]))
    for level, target in enumerate([*targets, member.id]):
        for number in range(9):
            organization.deny(target, f"docs:Level{level}Number{number}", Sid="a" * 10_000)
    organization.move(member, targets[-1])
    cli(organization.manager, "wait", "--scope", "followers")
    assert decide("docs:Read", "*")
    assert not any(decide(f"docs:Level{level}Number8", "*") for level in range(7))
    assert agent.metric("forwarded_decisions_total") == 0


def test_management_account_waits_for_members_followers(organization, member):
    manager, scope = organization.manager, ("--scope", "followers")
    with RawFollower(member.admin) as follower:
        follower.update()
        organization.deny(member.id, "docs:Read")
        token = organization.connection.latest_token
        follower.update(acknowledge=False)
        listed = member.root.call_ok("PropagationService/ListFollowers")["followers"]
        behind = cli(manager, "wait", token, *scope, "--timeout", "1s", "-o", "json", code=3)
        missing = [f for f in json.loads(behind.stdout)["followers"] if not f.get("reached")]
        assert listed[0]["follower_id"] in [f["follower_id"] for f in missing]
        cli(manager, "wait", token, "--scope", f"followers:{organization.management.id}")
        follower.send(acknowledged=follower.checkpoint.sequence)
        follower.wait_for(token)
        cli(manager, "wait", token, "--scope", f"followers:{member.id}")
    for caller, account in ((member.root, organization.management.id), (manager, f"{1:012}")):
        response = caller.call("PropagationService/ListFollowers", {"account_id": account})
        assert response.code == "ACCESS_DENIED"


def test_node_without_an_scp_serves_only_eventual_reads(cluster, organization, member):
    def authorize(consistency: str, code: int | None = None, timeout="1s"):
        options = ("--at", "n5", "--consistency", consistency, "--timeout", timeout)
        return cli(member.admin, "authorize", "docs:Read", *options, code=code)

    cli(member.root, "wait")
    cluster.tidegate("cluster", "freeze", "--at", "n5")
    try:
        organization.deny(member.id, "docs:Read")
        with_token = f"at-least-as-fresh:{organization.connection.latest_token}"
        authorize("eventual", 0, "60s")
        for consistency in (with_token, "strong", "bounded:1s"):
            assert authorize(consistency).returncode not in (0, 2), consistency
        cli(organization.manager, "wait", "--timeout", "1s", code=3)
    finally:
        cluster.tidegate("cluster", "thaw")
    authorize(with_token, 2, "60s")
