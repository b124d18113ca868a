"""The ranks of members, management accounts and operators, and quarantines of tenants."""

import json

import grpc
import pytest

from support.callers import Connection, Key, trust_policy
from support.cluster import ACCOUNT, dev_cluster
from support.escalation import QUARANTINE
from support.follower import RawFollower
from support.gateway import Identity, Tenant, policy, running_gateway, running_store, unique
from support.wait import wait_until

EVERYTHING = {"Action": "*"}
SCP = "SERVICE_CONTROL_POLICY"
LIST = "QuarantineService/ListQuarantines"


class Organization:
    """A management account, and a member that the operator placed in its organization."""

    def __init__(self, cluster):
        self.cluster, self.connection = cluster, Connection(cluster, read_your_writes=False)
        self.management, self.member = Tenant(cluster), Tenant(cluster)
        self.admin = self.management.user(EVERYTHING)
        self.manager, self.operator = self.caller(self.admin), self.connection.operator
        self.member_root = self.caller(self.member.root)
        self.api = cluster.client("organizations", keys=self.admin.keys)
        organization = self.api.create_organization()["Organization"]["Id"]
        placement = {"account_id": self.member.id, "organization_id": organization}
        self.operator.call_ok("AccountService/AddOrganizationMember", **placement)

    def caller(self, who: Identity):
        return self.connection.caller(Key(*who.keys, who.token))

    def create_account(self) -> tuple[str, Identity]:
        """Returns a new member's ID and an administrator that derives from no other account."""
        name = unique("member")
        created = self.api.create_account(AccountName=name, Email=f"{name}@example.com")
        account = created["CreateAccountStatus"]["AccountId"]
        session = self.management.assume(access_role(account), self.admin)
        iam = self.cluster.client("iam", keys=session.keys, token=session.token)
        arn = iam.create_user(UserName=name)["User"]["Arn"]
        iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=policy(EVERYTHING))
        return account, Identity.of(iam.create_access_key(UserName=name)["AccessKey"], arn)

    def is_quarantined(self, who: Identity) -> bool:
        response = self.caller(who).call("sts GetCallerIdentity", {})
        assert response.ok or "quarantined" in response.message, response
        return not response.ok

    def wait_for_record(self, account: str, event: str, text: str) -> None:
        search = ("audit", "search", "--account", account, "--event", event, "-o", "json")
        wait_until(lambda: text in self.cluster.tidegate(*search).stdout, f"{event} with {text}")


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, args=["--in-memory"]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def org(cluster):
    return Organization(cluster)


def access_role(account: str) -> str:
    return f"arn:aws:iam::{account}:role/OrganizationAccountAccessRole"


def add(caller, **target):
    return caller.call(QUARANTINE, {"target": target, "reason": "test", "duration": "600s"})


def added(caller, **target) -> str:
    response = add(caller, **target)
    assert response.ok, response
    return response.body["accepted"]["quarantine_id"]


def lift(caller, account: str, *ids: str):
    request = {"account_id": account, "quarantine_ids": list(ids)}
    return caller.call("QuarantineService/LiftQuarantine", request)


def listed(caller, account: str) -> list[str]:
    found = caller.call_ok(LIST, account_id=account).get("quarantines", [])
    return [quarantine["quarantine_id"] for quarantine in found]


def test_scps_exempt_only_the_credential_that_signs(org, request):
    member = org.member
    user, colleague, role = member.user(EVERYTHING), member.user(), member.role(EVERYTHING)
    second_key = member.iam.create_access_key(UserName=user.name)["AccessKey"]["AccessKeyId"]
    session, sibling = member.assume(role, user), member.assume(role, user)
    org.api.enable_policy_type(RootId=org.api.list_roots()["Roots"][0]["Id"], PolicyType=SCP)
    content = policy(EVERYTHING | {"Effect": "Deny"})
    scp = org.api.create_policy(Name="frozen", Description="", Type=SCP, Content=content)
    attachment = {"PolicyId": scp["Policy"]["PolicySummary"]["Id"], "TargetId": member.id}
    org.api.attach_policy(**attachment)
    request.addfinalizer(lambda: org.api.detach_policy(**attachment))

    for who, relative in ((session, user), (user, session)):
        caller = org.caller(who)
        for arn in (colleague.arn, user.arn, role):
            assert "service control policy" in add(caller, principal_arn=arn).message
        for key in (colleague.key_id, second_key, sibling.key_id, relative.key_id):
            assert "service control policy" in add(caller, access_key_id=key).message
        added(caller, access_key_id=who.key_id)
        assert org.is_quarantined(who)
    assert "identity-based" in add(org.caller(colleague), access_key_id=colleague.key_id).message


def test_management_learns_of_a_lockout_and_lifts_it(org):
    account, attacker = org.create_account()
    session = org.management.assume(access_role(account), org.admin)
    in_member = {"Action": "tidegate:*", "Resource": f"arn:aws:iam::{account}:*"}
    responder = org.caller(org.management.user(in_member))
    for target in ({"principal_arn": access_role(account)}, {"access_key_id": session.key_id}):
        lockout = added(org.caller(attacker), **target)
        assert org.is_quarantined(session) and listed(responder, account) == [lockout]
        org.wait_for_record(org.management.id, "Alarm", lockout)
        assert lift(responder, account, lockout).ok
        assert not org.is_quarantined(session)
        org.wait_for_record(account, "LiftQuarantine", lockout)


def test_a_lift_needs_the_rank_of_the_issuer(org):
    ranks, user = [org.member_root, org.manager, org.operator], org.member.user()
    for issuer_rank, issuer in enumerate(ranks):
        for rank, lifter in enumerate(ranks):
            response = lift(lifter, org.member.id, added(issuer, principal_arn=user.arn))
            assert response.ok == (rank >= issuer_rank), (issuer_rank, rank, response)
    own = added(org.operator, principal_arn=org.management.user().arn)
    assert "operator" in lift(org.caller(org.management.root), org.management.id, own).message


def test_management_contains_a_root_user_an_account_and_sessions(org):
    root, role = org.member.root, org.member.role()
    for target in ({"principal_arn": root.arn}, {"account_id": org.member.id}):
        quarantine = added(org.manager, **target)
        assert org.is_quarantined(root)
        assert lift(org.manager, org.member.id, quarantine).ok
    session = org.caller(org.member.assume(role))
    org.manager.call_ok("QuarantineService/RevokeSessionsBefore", role_arn=role)
    assert "revoked" in session.call("sts GetCallerIdentity", {}).message


def test_authority_needs_permissions_and_a_current_member(org):
    (account, user), rival = org.create_account(), Organization(org.cluster)
    quarantine = added(org.manager, access_key_id=user.key_id)

    def assert_powerless(caller) -> None:
        assert not add(caller, access_key_id=user.key_id).ok
        assert not caller.call(LIST, {"account_id": account}).ok
        assert not lift(caller, account, quarantine).ok

    for caller in (org.caller(org.management.user()), org.member_root, rival.manager):
        assert_powerless(caller)
    assert not add(org.member_root, principal_arn=org.admin.arn).ok
    org.api.remove_account_from_organization(AccountId=account)
    assert_powerless(org.manager)
    assert org.is_quarantined(user)


def test_closing_an_account_does_not_release_its_sessions(org):
    account, attacker = org.create_account()
    member, connection = org.caller(attacker), org.connection
    trust = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
    member.call_ok("iam CreateRole", RoleName="app", AssumeRolePolicyDocument=trust)
    grant = {"PolicyName": "Own", "PolicyDocument": policy(EVERYTHING)}
    member.call_ok("iam PutRolePolicy", RoleName="app", **grant)
    register = "InstanceService/RegisterInstance"
    secret = member.call_ok(register, role_name="app", region="eu-central-1")["instance_secret"]
    fetch = "WorkloadService/GetRoleCredentials"
    issued = connection.caller(None).call_ok(fetch, instance_secret=secret)["credentials"]
    key = Key(issued["access_key_id"], issued["secret_access_key"], issued["session_token"])
    trust = trust_policy({"AWS": account}, "sts:AssumeRole")
    role = org.member.iam.create_role(RoleName="shared", AssumeRolePolicyDocument=trust)["Role"]
    assume = {"RoleArn": role["Arn"], "RoleSessionName": "guest"}
    assumed = connection.caller(key).call_ok("sts AssumeRole", **assume)
    session = connection.caller(Key.of(assumed["Credentials"]))

    added(org.manager, account_id=account)
    org.api.close_account(AccountId=account)
    rejected = "InvalidClientTokenId"
    wait_until(lambda: session.call("sts GetCallerIdentity", {}).code == rejected, rejected)
    assert lift(org.operator, account, added(org.operator, tenant_account_id=account)).ok


def test_commands_for_another_account_are_comments(org):
    thief, colleague = org.member.user(EVERYTHING), org.member.user()
    org.caller(thief).call_ok("iam CreateAccessKey", UserName=colleague.name)
    for caller, prefix in ((org.manager, f"# in account {org.member.id}: "), (org.member_root, "")):
        entry = add(caller, principal_arn=thief.arn).body["accepted"]["remaining"][0]
        assert entry["command"].startswith(f"{prefix}tidegate key set")


def test_operator_quarantines_a_tenant(org, cluster):
    (account, member), (removed, former_member) = org.create_account(), org.create_account()
    org.api.remove_account_from_organization(AccountId=removed)
    trust = {"Effect": "Allow", "Principal": {"AWS": account}, "Action": "sts:AssumeRole"}
    document = json.dumps({"Version": "2012-10-17", "Statement": trust})
    role = org.member.iam.create_role(RoleName="guest", AssumeRolePolicyDocument=document)["Role"]
    covered = (org.management.root, member, former_member, org.member.assume(role["Arn"], member))
    command = ("quarantine", "add", "--tenant", removed, "--reason", "abuse")

    with RawFollower(org.caller(member)) as follower:
        follower.update()
        assert f"tenant {org.management.id}" in cluster.tidegate(*command, "--at", "n5").stdout
        with pytest.raises(grpc.RpcError, match="quarantined"):
            while True:
                follower.update()
        assert follower.revocation
    assert all(map(org.is_quarantined, covered)) and not org.is_quarantined(org.member.root)
    assert cluster.tidegate("quarantine", "list").stdout.count("(whole tenant)") == 1
    (quarantine,) = listed(org.operator, account)
    with running_store("moto") as store, running_gateway(cluster, store) as gateway:
        assert gateway.request(member, "GET", "/").status == 403
        assert lift(org.operator, org.management.id, quarantine).ok
        assert gateway.request(member, "GET", "/").status == 200
    assert not any(map(org.is_quarantined, covered))
    assert "Only a cluster operator" in add(org.manager, tenant_account_id=account).message
    assert "own tenant" in add(org.operator, tenant_account_id=ACCOUNT).message


def test_tenant_quarantine_covers_an_account_that_is_created_later(org, cluster):
    command = ("quarantine", "add", "--tenant", org.management.id, "--reason", "abuse")
    cluster.tidegate("cluster", "partition", "ap-southeast-2")
    try:
        result = cluster.tidegate(*command, "--at", "n5", "--timeout", "2s", code=3)
        assert "enforced on n5" in result.stdout, result.stderr
        account, user = org.create_account()
    finally:
        cluster.tidegate("cluster", "heal")
    wait_until(lambda: org.is_quarantined(user), "the quarantine")
    cluster.tidegate("quarantine", "lift", *listed(org.operator, account), "--wait")
    assert not org.is_quarantined(user)
