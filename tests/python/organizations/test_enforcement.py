"""SCPs, RCPs and the organization's condition keys, through every front end."""

import contextlib
import functools
import itertools
import json
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from support import authzen
from support.callers import Connection, Key, trust_policy
from support.cluster import dev_cluster
from support.escalation import QUARANTINE, protobuf_field
from support.gateway import Identity, Tenant, policy, running_gateway, running_store, unique
from support.sign_in import PASSWORD, Browser, ConsoleCluster

SCP, RCP = "SERVICE_CONTROL_POLICY", "RESOURCE_CONTROL_POLICY"
BY_SCP = "with an explicit deny in a service control policy: "
BY_RCP = "with an explicit deny in a resource control policy"


def deny(*actions: str, **condition) -> dict:
    statement = {"Sid": "Confidential", "Effect": "Deny", "Action": list(actions)}
    return statement | ({"Condition": condition} if condition else {})


class Account(Tenant):
    """An account with an administrator and a bucket that has the object `a`."""

    def __init__(self, cluster, gateway):
        super().__init__(cluster)
        self.gateway, self.connection = gateway, Connection(cluster, read_your_writes=False)
        self.admin = self.user({"Action": "*"})
        self.iam.enable_outbound_web_identity_federation()
        self.bucket = gateway.create_bucket(self.root)
        assert gateway.request(self.root, "PUT", f"/{self.bucket}/a").status == 200
        self.record = f"arn:aws:records::{self.id}:record/"

    def call(self, who: Identity, operation: str, **parameters):
        return self.connection.caller(Key(*who.keys)).call(operation, parameters)

    def decide(self, who: Identity, method: str, **request) -> dict:
        request = {"action": "records:read", "resource": self.record} | request
        request["as_caller"] = "principal" not in request
        body = {"requests": [request]} if method == "BatchAuthorize" else {"request": request}
        response = self.call(who, f"DecisionService/{method}", **body)
        assert response.ok, response
        return response.body

    def share_bucket(self, **statement) -> None:
        read = {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        document = policy(read | {"Principal": "*"} | statement)
        self.gateway.client("s3", self.root).put_bucket_policy(Bucket=self.bucket, Policy=document)

    def get_object(self, who: Identity | None):
        return self.gateway.request(who, "GET", f"/{self.bucket}/a")

    @functools.cached_property
    def browser(self) -> Browser:
        self.iam.create_login_profile(UserName=self.admin.name, Password=PASSWORD)
        return Browser(self.cluster).signed_in(self.admin.name, account=self.id)


class Organization:
    """A management account and a member, and an account that is in no organization."""

    def __init__(self, cluster, gateway):
        self.management, self.member, self.outsider = (Account(cluster, gateway) for _ in range(3))
        self.api = cluster.client("organizations", keys=self.management.root.keys)
        self.id = self.api.create_organization()["Organization"]["Id"]
        self.root = self.api.list_roots()["Roots"][0]["Id"]
        for kind in (SCP, RCP):
            self.api.enable_policy_type(RootId=self.root, PolicyType=kind)
        member = {"account_id": self.member.id, "organization_id": self.id}
        Connection(cluster).operator.call_ok("AccountService/AddOrganizationMember", **member)

    @contextlib.contextmanager
    def attached(self, kind: str, statement: dict, target: str = ""):
        """Attaches a policy to `target` or the root, and yields its ARN."""
        content = policy(statement | ({"Principal": "*"} if kind == RCP else {}))
        new = self.api.create_policy(Name=unique("p"), Description="", Type=kind, Content=content)
        summary = new["Policy"]["PolicySummary"]
        attachment = {"PolicyId": summary["Id"], "TargetId": target or self.root}
        self.api.attach_policy(**attachment)
        try:
            yield summary["Arn"]
        finally:
            self.api.detach_policy(**attachment)


@pytest.fixture(scope="module")
def org(tidegate):
    with (
        dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, args=["--in-memory"]) as cluster,
        running_store("moto") as store,
        running_gateway(cluster, store) as gateway,
    ):
        yield Organization(cluster, gateway)


def envoy_allows(account: Account, who: Identity) -> bool:
    """Sends the `CheckRequest` that Envoy would."""

    def entries(tag: int, **pairs: str) -> bytes:
        return b"".join(field(tag, field(1, k) + field(2, v)) for k, v in pairs.items())

    field, sts = protobuf_field, account.cluster.client("sts", keys=who.keys)
    http = entries(3, authorization=f"Bearer {authzen.bearer_token(sts, 'app')}") + field(4, "/")
    settings = {"audience": "app", "action": "records:read", "resource": account.record + "a"}
    route = entries(10, **{f"tidegate_{name}": value for name, value in settings.items()})
    check = account.connection.channel.unary_unary("/envoy.service.auth.v3.Authorization/Check")
    return check(field(1, field(4, field(2, http)) + route)).startswith(field(1, b""))


def outcomes(account: Account, who: Identity) -> dict[str, bool]:
    """Returns whether each front end allows a request."""
    call, decide = functools.partial(account.call, who), functools.partial(account.decide, who)
    evaluation = authzen.evaluation(account.admin.name)
    return {
        "IAM read": call("iam ListRoles").ok,
        "IAM write": call("iam CreateGroup", GroupName=unique("g")).ok,
        "STS": call("sts GetFederationToken", Name="guest").ok,
        "CloudTrail": call("cloudtrail DescribeTrails").ok,
        "Organizations": call("organizations DescribeOrganization").ok,
        "gRPC read": call("IamService/ListRoles").ok,
        "gRPC write": call("IamService/CreateGroup", GroupName=unique("g")).ok,
        "Tidegate": call("QuarantineService/ListQuarantines", account_id=account.id).ok,
        "gateway": account.get_object(who).status == 200,
        "registry": account.gateway.request(who, "PUT", "/" + unique("bucket")).status == 200,
        "Authorize": decide("Authorize")["decision"]["effect"] == "EFFECT_ALLOW",
        "batch": decide("BatchAuthorize")["decisions"][0]["effect"] == "EFFECT_ALLOW",
        "stream": decide("AuthorizeStream")["decision"]["effect"] == "EFFECT_ALLOW",
        "Explain": decide("Explain")["decision"]["effect"] == "EFFECT_ALLOW",
        "plan": decide("PlanResources")["filter"]["constant"],
        "AuthZEN": authzen.Client(account.cluster, keys=who.keys).decide(evaluation),
        "Envoy": envoy_allows(account, who),
    }


@pytest.mark.parametrize("principal", ["admin", "root"])
def test_scp_denies_a_member_through_every_front_end(org, principal):
    def expect(account: Account, is_allowed: bool) -> None:
        found = outcomes(account, getattr(account, principal))
        assert found == dict.fromkeys(found, is_allowed)

    services = [f"{name}:*" for name in ("iam", "s3", "records", "cloudtrail", "organizations")]
    expect(org.member, True)
    with org.attached(SCP, deny(*services, "sts:GetFederationToken", "tidegate:List*")) as arn:
        expect(org.member, False)
        expect(org.management, True)
        who = getattr(org.member, principal)
        assert BY_SCP + arn in org.member.call(who, "iam ListRoles").message
        assert BY_SCP + arn in org.member.get_object(who).body.decode()


def test_scp_applies_in_the_console_without_showing_its_text(org):
    member, management = org.member.browser, org.management.browser
    group = {"Action": "CreateGroup", "GroupName": "console"}
    password = dict.fromkeys(("new", "again"), PASSWORD * 2) | {"old": PASSWORD}
    request = {"principal": org.member.admin.arn, "action": "iam:CreateGroup", "resource": "*"}
    query, hidden = urllib.parse.urlencode(request), member.send("/me/password").hidden
    condition = {"StringNotEquals": {"aws:UserAgent": "Confidential"}}
    with org.attached(SCP, deny("iam:CreateGroup", "iam:ChangePassword", **condition)) as arn:
        assert management.send("/groups", group).status == 303
        assert "service control policy" in member.send("/groups", group).text
        assert "service control policy" in member.send("/me/password", hidden | password).text
        simulation = member.send(f"/simulator?{query}").text
        assert arn in simulation and "Confidential" not in simulation
        access = member.send(f"/who-can?{query}").text
        assert "policies limit this access" in access and "Confidential" not in access
        assert "policies limit this access" not in management.send(f"/who-can?{query}").text


def test_scp_binds_application_subjects_and_narrows_plans(org):
    member, role = org.member, org.member.role({"Action": "records:*"})
    ask = functools.partial(member.decide, member.admin, principal=role, subject={"id": "carol"})
    secret = member.record + "secret"
    with org.attached(SCP, deny("records:read") | {"Resource": secret}) as arn:
        assert ask("Authorize")["decision"]["effect"] == "EFFECT_ALLOW"
        assert ask("Authorize", resource=secret)["decision"]["statements"] == [{"policy": arn}]
        assert '"secret"' in json.dumps(ask("PlanResources")["filter"])


def test_simulation_reports_the_organizations_decision(org):
    def simulate(account: Account, action: str, resource="*") -> tuple[str, bool | None]:
        (result,) = account.iam.simulate_principal_policy(
            PolicySourceArn=account.admin.arn, ActionNames=[action], ResourceArns=[resource]
        )["EvaluationResults"]
        assert "organizations::" not in str(result) and not result["MissingContextValues"]
        detail = result.get("OrganizationsDecisionDetail", {})
        return result["EvalDecision"], detail.get("AllowedByOrganizations")

    send, queue = "sqs:SendMessage", "arn:aws:sqs:us-east-1:{0.id}:jobs".format
    scp = deny("ec2:*", "tidegate:*", Null={"aws:SourceVpc": "true"})
    with org.attached(SCP, scp), org.attached(RCP, deny(send)):
        assert simulate(org.member, "ec2:RunInstances") == ("explicitDeny", False)
        assert simulate(org.management, "ec2:RunInstances") == ("allowed", None)
        assert simulate(org.member, "tidegate:Quarantine") == ("explicitDeny", False)
        assert simulate(org.member, send, queue(org.management)) == ("allowed", True)
        assert simulate(org.management, send, queue(org.member)) == ("explicitDeny", False)


def test_move_applies_an_allow_list(org):
    member, leaked = org.member, org.member.user()
    unit = org.api.create_organizational_unit(ParentId=org.root, Name="storage")
    unit = unit["OrganizationalUnit"]["Id"]
    full_access = {"PolicyId": "p-FullAWSAccess", "TargetId": unit}
    move = functools.partial(org.api.move_account, AccountId=member.id)
    with org.attached(SCP, {"Action": "s3:*"}, unit), contextlib.ExitStack() as undo:
        org.api.detach_policy(**full_access)
        undo.callback(org.api.attach_policy, **full_access)
        assert member.call(member.admin, "iam ListRoles").ok
        move(SourceParentId=org.root, DestinationParentId=unit)
        undo.callback(move, SourceParentId=unit, DestinationParentId=org.root)
        denied = member.call(member.admin, "iam ListRoles")
        assert "because no service control policy allows the iam:ListRoles" in denied.message
        assert member.get_object(member.admin).status == 200
        request = {"target": {"principal_arn": leaked.arn}, "reason": "leak", "duration": "600s"}
        denied = member.call(member.admin, QUARANTINE, **request)
        assert "no service control policy allows the tidegate:Quarantine" in denied.message


def test_organization_keys_admit_no_other_tenant(org):
    member, rival = org.member, Tenant(org.member.cluster)
    member.cluster.client("organizations", keys=rival.root.keys).create_organization()
    member.share_bucket(Condition={"StringEquals": {"aws:PrincipalOrgID": org.id}})
    callers = (org.management.admin, org.outsider.admin, rival.root, None)
    assert [member.get_object(who).status for who in callers] == [200, 403, 403, 403]

    owners = (org.management, org.outsider)
    for owner in owners:
        owner.share_bucket(Principal={"AWS": member.id})
        assert owner.get_object(member.admin).status == 200
    with org.attached(SCP, deny("*", StringNotEquals={"aws:ResourceOrgID": org.id})):
        assert [owner.get_object(member.admin).status for owner in owners] == [200, 403]
        assert member.call(member.root, "iam CreateGroup", GroupName=unique("g")).ok
        assert member.call(member.root, "organizations DescribeOrganization").ok


def test_rcp_overrides_bucket_and_trust_policies(org):
    member, outsider, insider = org.member, org.outsider.admin, org.management.admin
    for owner in (member, org.management):
        member.gateway.client("s3", owner.root).delete_public_access_block(Bucket=owner.bucket)
        owner.share_bucket()
    trust = trust_policy({"AWS": [outsider.arn, insider.arn]}, "sts:AssumeRole")
    role = member.iam.create_role(RoleName="shared", AssumeRolePolicyDocument=trust)["Role"]["Arn"]

    def access(who: Identity) -> tuple[int, str]:
        assumed = member.call(who, "sts AssumeRole", RoleArn=role, RoleSessionName="work")
        return member.get_object(who).status, assumed.code

    assert access(outsider) == (200, "ok") and member.get_object(None).status == 200
    with org.attached(RCP, deny("s3:*", "sts:*", StringNotEquals={"aws:PrincipalOrgID": org.id})):
        assert access(outsider) == (403, "AccessDenied") and member.get_object(None).status == 403
        message = member.get_object(outsider).body.decode()
        assert BY_RCP in message and org.id not in message
        assert access(insider) == (200, "ok")
        assert org.management.get_object(outsider).status == 200


@pytest.mark.parametrize("kind", [SCP, RCP])
def test_gateway_looks_up_the_tags_that_a_guardrail_tests(org, kind):
    kms = org.member.gateway.client("kms", org.member.admin)
    tags = [[{"TagKey": "stage", "TagValue": stage}] for stage in ("test", "live")]
    test, live = (kms.create_key(Tags=each)["KeyMetadata"]["Arn"] for each in tags)
    statement = deny("kms:Encrypt", StringEquals={"aws:ResourceTag/stage": "live"})
    with org.attached(kind, statement) as arn:
        kms.encrypt(KeyId=test, Plaintext=b"x")
        with pytest.raises(ClientError, match=arn):
            kms.encrypt(KeyId=live, Plaintext=b"x")


def race_creation(member: Account, **attributes) -> set[str]:
    """Repeats a change to a role's trust policy while the role is created. Returns the outcomes of
    the first attempts that found it."""
    name, trust = unique("role"), trust_policy({"AWS": member.id}, "sts:AssumeRole")
    change, deadline = {"role_name": name, "policy_document": trust}, time.monotonic() + 30

    def repeat() -> str:
        while time.monotonic() < deadline:
            code = member.call(member.admin, "IamService/UpdateAssumeRolePolicy", **change).code
            if code != "NO_SUCH_ENTITY":
                return code
        raise TimeoutError(name)

    with ThreadPoolExecutor(8) as pool:
        attempts = [pool.submit(repeat) for _ in range(8)]
        member.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust, **attributes)
    return {attempt.result() for attempt in attempts}


@pytest.mark.parametrize(
    ("attributes", "outcome"),
    [
        ({"Path": "/org/"}, "ACCESS_DENIED"),
        ({"Tags": [{"Key": "owner", "Value": "org"}]}, "ACCESS_DENIED"),
        ({"Path": "/team/"}, "ok"),
    ],
    ids=["path", "tags", "unprotected"],
)
def test_scps_are_checked_against_the_role_that_a_write_changes(org, attributes, outcome):
    action = "iam:UpdateAssumeRolePolicy"
    with (
        org.attached(SCP, deny(action) | {"Resource": "arn:aws:iam::*:role/org/*"}),
        org.attached(SCP, deny(action, StringEquals={"aws:ResourceTag/owner": "org"})),
    ):
        for _ in range(30):
            assert race_creation(org.member, **attributes) == {outcome}


def test_an_scp_sees_the_tags_of_a_quarantined_user(org):
    member, user = org.member, org.member.user()
    target = {"target": {"principal_arn": user.arn}, "duration": "600s", "reason": "test"}
    created = member.call(member.root, QUARANTINE, **target).body["accepted"]
    lift = {"account_id": member.id, "quarantine_ids": [created["quarantine_id"]]}
    other_teams = deny("tidegate:LiftQuarantine", StringNotEquals={"aws:ResourceTag/team": "dev"})
    with org.attached(SCP, other_teams):
        denied = member.call(member.root, "QuarantineService/LiftQuarantine", **lift)
        assert BY_SCP in denied.message
        member.iam.tag_user(UserName=user.name, Tags=[{"Key": "team", "Value": "dev"}])
        assert member.call(member.root, "QuarantineService/LiftQuarantine", **lift).ok


def test_scps_are_checked_against_the_caller_at_the_position_of_a_write(org):
    member, target = org.member, org.member.user()

    def move(caller, user, path: str) -> int | None:
        result = member.call(caller, "IamService/UpdateUser", user_name=user.name, new_path=path)
        assert result.ok or BY_SCP in result.message, result
        return int(result.body["metadata"]["revision"]) if result.ok else None

    def write_until_denied() -> int:
        writes = iter(lambda: move(member.admin, target, "/"), None)
        return max(itertools.islice(writes, 100), default=0)

    frozen = {"aws:PrincipalArn": "arn:aws:iam::*:user/frozen/*"}
    with org.attached(SCP, deny("iam:UpdateUser", ArnLike=frozen)):
        for _ in range(10):
            with ThreadPoolExecutor(8) as pool:
                writers = [pool.submit(write_until_denied) for _ in range(8)]
                frozen_at = move(member.root, member.admin, "/frozen/")
            move(member.root, member.admin, "/")
            assert max(writer.result() for writer in writers) < frozen_at
