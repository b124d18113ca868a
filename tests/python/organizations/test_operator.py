"""Account creation, the operator's commands, alarms, quarantines and backups."""

import concurrent.futures
import contextlib
import json
import shutil
import uuid

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from support.callers import policy_document
from support.cluster import ACCOUNT
from support.gateway import Tenant, unique
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

pytestmark = pytest.mark.replicated


ROLE = "OrganizationAccountAccessRole"
SCP = "SERVICE_CONTROL_POLICY"
NO_GROUPS = policy_document({"Effect": "Deny", "Action": "iam:CreateGroup"})
EVERYTHING = {"Action": ["*", "tidegate:*"]}
MEMBERSHIP = "OrganizationMembershipChanged"


class Manager(Tenant):
    """A new account that manages an organization with SCPs enabled. `api` calls as `admin`."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.admin = self.user(EVERYTHING)
        self.api = cluster.client("organizations", keys=self.admin.keys)
        self.organization = self.api.create_organization()["Organization"]["Id"]
        self.root_id = self.api.list_roots()["Roots"][0]["Id"]
        self.api.enable_policy_type(RootId=self.root_id, PolicyType=SCP)

    def member_iam(self, account: str, role: str = ROLE):
        session = self.assume(f"arn:aws:iam::{account}:role/{role}", self.admin)
        return self.cluster.client("iam", keys=session.keys, token=session.token)


def create_account(api, **parameters) -> dict:
    name = unique("member")
    defaults = {"AccountName": name, "Email": f"{name}@example.com"}
    return api.create_account(**defaults | parameters)["CreateAccountStatus"]


def attach_policy(api, target: str) -> str:
    created = api.create_policy(Name=unique("scp"), Description="", Type=SCP, Content=NO_GROUPS)
    policy = created["Policy"]["PolicySummary"]["Id"]
    api.attach_policy(PolicyId=policy, TargetId=target)
    return policy


def run(cluster, *args) -> dict:
    output = cluster.tidegate(*args, "--at", "n1", "-o", "json").stdout
    return json.JSONDecoder().raw_decode(output)[0]


def wait_for_alarm(cluster, account: str, rule: str, text: str) -> str:
    def find():
        records = run(cluster, "audit", "search", "--account", account, "--event", rule)["Records"]
        return next((record for record in map(json.dumps, records) if text in record), None)

    return wait_until(find, f"{rule} in {account} with {text}")


def assert_limited(iam) -> None:
    with pytest.raises(ClientError, match="explicit deny in a service control policy"):
        iam.create_group(GroupName="denied")


@pytest.fixture
def manager(cluster) -> Manager:
    return Manager(cluster)


@pytest.mark.parametrize("parameters", [{}, {"RoleName": "Landlord"}])
def test_the_role_is_the_only_way_into_a_new_member(manager, parameters):
    status, name = create_account(manager.api, **parameters), parameters.get("RoleName", ROLE)
    assert status["State"] == "SUCCEEDED"
    iam = manager.member_iam(status["AccountId"], name)
    (role,) = iam.list_roles()["Roles"]
    assert role["AssumeRolePolicyDocument"]["Statement"] == [
        {"Effect": "Allow", "Principal": {"AWS": manager.root.arn}, "Action": "sts:AssumeRole"}
    ]
    (attached,) = iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"]
    assert attached["PolicyArn"] == "arn:aws:iam::aws:policy/AdministratorAccess"
    summary = iam.get_account_summary()["SummaryMap"]
    assert summary["AccountAccessKeysPresent"] == summary["AccountPasswordPresent"] == 0


def test_invalid_role_name_creates_nothing(manager):
    with pytest.raises(ClientError, match="InvalidInputException"):
        create_account(manager.api, RoleName="a role")
    assert len(manager.api.list_accounts()["Accounts"]) == 1


def test_retry_at_other_nodes_returns_the_same_account(cluster, manager):
    invocation, accounts = str(uuid.uuid4()), set()

    def as_retry(request, **_):
        request.headers["amz-sdk-invocation-id"] = invocation

    for node in ("n1", "n2", "n5"):
        api = cluster.client("organizations", node, "/strong", manager.root.keys)
        api.meta.events.register("before-send", as_retry)
        accounts.add(create_account(api, AccountName="once", Email="once@example.com")["AccountId"])
    (account,) = accounts
    manager.member_iam(account).get_role(RoleName=ROLE)


def test_operator_places_and_removes_an_account(cluster, manager):
    tenant = Tenant(cluster)
    attach_policy(manager.api, manager.root_id)
    assert not run(cluster, "account", "get", tenant.id)["account"].get("organization_id")

    run(cluster, "account", "join-organization", tenant.id, manager.organization)
    shown = run(cluster, "account", "get", tenant.id)["account"]
    assert shown["organization_id"] == manager.organization
    assert shown["management_account_id"] == manager.id
    assert tenant.iam.list_roles()["Roles"] == []
    assert_limited(tenant.iam)

    run(cluster, "account", "leave-organization", tenant.id, manager.organization)
    tenant.iam.create_group(GroupName="allowed")
    for account in (tenant.id, manager.id, ACCOUNT):
        for verb in ("placed", "removed"):
            alarm = wait_for_alarm(cluster, account, MEMBERSHIP, f"{verb} account {tenant.id}")
            assert (f"arn:aws:iam::{ACCOUNT}" in alarm) == (account == ACCOUNT)


def test_closing_a_member_raises_an_alarm(cluster, manager):
    member = create_account(manager.api)["AccountId"]
    manager.api.close_account(AccountId=member)
    wait_for_alarm(cluster, manager.id, MEMBERSHIP, f"{manager.admin.arn} closed account {member}")


def test_a_closed_member_stays_listed_and_can_be_reopened(cluster, manager):
    def status() -> tuple[str, str]:
        found = manager.api.describe_account(AccountId=member)["Account"]
        return found["Status"], found["State"]

    member = create_account(manager.api)["AccountId"]
    iam = manager.member_iam(member)
    iam.create_user(UserName="ada")
    manager.api.close_account(AccountId=member)
    assert status() == ("SUSPENDED", "CLOSED")
    assert run(cluster, "account", "get", member)["account"]["state"] == "CLOSED"
    with pytest.raises(ClientError, match="InvalidClientTokenId"):
        iam.list_users()
    with pytest.raises(ClientError, match="AccessDenied"):
        manager.member_iam(member)

    run(cluster, "account", "reopen", member)
    assert status() == ("ACTIVE", "ACTIVE")
    assert manager.member_iam(member).get_user(UserName="ada")["User"]["UserName"] == "ada"
    cluster.tidegate("account", "reopen", member, code=1)


def test_rejected_membership_changes(cluster, manager):
    other, alone = Manager(cluster), Tenant(cluster)
    member = create_account(manager.api)["AccountId"]
    before = run(cluster, "account", "list")["accounts"]
    for verb, account, organization in [
        ("join", ACCOUNT, manager.organization),
        ("join", other.id, manager.organization),
        ("join", member, other.organization),
        ("join", "999999999999", manager.organization),
        ("join", alone.id, "o-0000000000"),
        ("leave", manager.id, manager.organization),
        ("leave", member, other.organization),
        ("leave", alone.id, manager.organization),
    ]:
        command = ("account", f"{verb}-organization", account, organization, "--at", "n1")
        cluster.tidegate(*command, code=1)
    assert run(cluster, "account", "list")["accounts"] == before


def test_management_account_is_not_an_operator(cluster, manager, tmp_path):
    text, profile = cluster.profile_path.read_text(), tmp_path / "manager.toml"
    for own, other in zip(cluster.keys, manager.root.keys, strict=True):
        text = text.replace(own, other)
    profile.write_text(text)
    for args in [
        ("join-organization", Tenant(cluster).id, manager.organization),
        ("set-quota", manager.id, "CreatedAccounts", "5000"),
    ]:
        result = cluster.tidegate("--profile", profile, "account", *args, code=1)
        assert "restricted to the operator account" in result.stderr


def test_account_limit_counts_removed_accounts(cluster, manager):
    run(cluster, "account", "set-quota", manager.id, "CreatedAccounts", "1")
    quotas = run(cluster, "account", "quotas", manager.id)["quotas"]
    assert [quota["value"] for quota in quotas if quota["name"] == "CreatedAccounts"] == [1]
    member = create_account(manager.api)["AccountId"]
    manager.api.remove_account_from_organization(AccountId=member)
    assert create_account(manager.api)["FailureReason"] == "ACCOUNT_LIMIT_EXCEEDED"
    wait_for_alarm(cluster, member, MEMBERSHIP, f"account {manager.id} removed account {member}")
    run(cluster, "account", "delete", member, "--yes")
    assert create_account(manager.api)["State"] == "SUCCEEDED"


def test_changes_that_can_lift_a_restriction_raise_alarms(cluster, manager):
    api, root = manager.api, manager.root_id
    member, policy = create_account(api)["AccountId"], attach_policy(api, root)
    unit = api.create_organizational_unit(ParentId=root, Name="Lax")["OrganizationalUnit"]["Id"]
    api.update_policy(PolicyId=policy, Description="raises no alarm")
    with pytest.raises(ClientError, match="PolicyNotAttached"):
        api.detach_policy(PolicyId=policy, TargetId=unit)
    api.update_policy(PolicyId=policy, Content=policy_document({"Action": "*"}))
    api.detach_policy(PolicyId=policy, TargetId=root)
    api.move_account(AccountId=member, SourceParentId=root, DestinationParentId=unit)
    api.enable_aws_service_access(ServicePrincipal="iam.amazonaws.com")
    api.register_delegated_administrator(AccountId=member, ServicePrincipal="iam.amazonaws.com")
    api.disable_policy_type(RootId=root, PolicyType=SCP)
    verbs = ("attached", "replaced", "detached", "moved", "made", "disabled")
    for verb in verbs:
        wait_for_alarm(cluster, manager.id, "GuardrailChanged", f"{manager.admin.arn} {verb}")
    found = run(cluster, "audit", "search", "--account", manager.id, "--event", "GuardrailChanged")
    assert len(found["Records"]) == len(verbs)


def test_quarantine_stops_a_thief_and_lists_their_changes(cluster, manager):
    thief, root = manager.user(EVERYTHING), manager.root_id
    api = cluster.client("organizations", keys=thief.keys)
    untouched, rewritten, detached = (attach_policy(manager.api, root) for _ in range(3))
    legitimate = create_account(manager.api)["AccountId"]
    kept, hidden = (create_account(api)["AccountId"] for _ in range(2))
    api.remove_account_from_organization(AccountId=hidden)
    api.update_policy(PolicyId=rewritten, Content=policy_document({"Action": "*"}))
    api.detach_policy(PolicyId=detached, TargetId=root)
    created = attach_policy(api, root)
    manager.api.update_policy(PolicyId=rewritten, Name="Renamed")

    accepted = run(cluster, "quarantine", "add", thief.key_id, "--reason", "stolen")["accepted"]
    listed = "\n".join(entry["description"] for entry in accepted["remaining"])
    for text in (kept, hidden, rewritten, detached, created, "changes to the members"):
        assert text in listed
    assert legitimate not in listed and untouched not in listed
    for call in (api.describe_organization, lambda: create_account(api)):
        with pytest.raises(ClientError, match="quarantine"):
            call()


def test_organization_survives_a_crash_and_a_restore(tidegate, tmp_path):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        manager = Manager(cluster)
        attach_policy(manager.api, manager.root_id)
        run(cluster, "account", "set-quota", manager.id, "CreatedAccounts", "17")

        def create() -> None:
            with contextlib.suppress(BotoCoreError):
                create_account(manager.api)

        def assert_enforced() -> list[dict]:
            def statuses(*states: str) -> list[dict]:
                return manager.api.list_create_account_status(States=states)[
                    "CreateAccountStatuses"
                ]

            cluster.start()
            cluster.wait_healthy()
            wait_until(lambda: not statuses("IN_PROGRESS"), "the accounts are created")
            created = statuses("SUCCEEDED")
            assert 0 < len(created) == len(manager.api.list_accounts()["Accounts"]) - 1
            for status in created:
                assert_limited(manager.member_iam(status["AccountId"]))
            assert "CreatedAccounts 17" in " ".join(
                cluster.tidegate("account", "quotas", manager.id).stdout.split()
            )
            return created

        # The node dies while the other requests are at various steps.
        with concurrent.futures.ThreadPoolExecutor(10) as pool:
            next(concurrent.futures.as_completed([pool.submit(create) for _ in range(10)]))
            cluster.kill(1)
        created = assert_enforced()

        backup = run(cluster, "backup", "create", "--to", tmp_path)["file"]
        cluster.stop()
        for path in cluster.node_dir(1).iterdir():
            if path.is_dir():
                shutil.rmtree(path)
        cluster.tidegate("restore", backup, "--config", cluster.config_path(1))
        assert assert_enforced() == created
