"""`AssumeRoot`, IAM's root access features and its access report apply to one organization."""

import pytest

from support.callers import Caller, Connection, Key
from support.permission_matrix.organization import IAM, RCP
from support.tenant_organization import Account, TenantOrganization

TASKS = "arn:aws:iam::aws:policy/root-task/"
DELETE = TASKS + "IAMDeleteRootUserCredentials"
UNLOCK = TASKS + "S3UnlockBucketPolicy"
ENABLE = "iam EnableOrganizationsRootCredentialsManagement"


@pytest.fixture(scope="module")
def connection(memory_cluster):
    return Connection(memory_cluster)


@pytest.fixture(scope="module")
def organization(connection):
    created = TenantOrganization(connection)
    created.manager.call_ok(ENABLE)
    return created


@pytest.fixture(scope="module")
def member(organization):
    return organization.member()


def assume(caller: Caller, target: str, task: str = DELETE):
    """Calls `AssumeRoot`, and checks that a decision predicts its result."""
    response = caller.call("sts AssumeRoot", request(target, task))
    question = {
        "as_caller": True,
        "action": "sts:AssumeRoot",
        "resource": f"arn:aws:iam::{target}:root",
        "context": [{"key": "sts:TaskPolicyArn", "values": [task]}],
    }
    decision = caller.call_ok("DecisionService/Authorize", request=question)["decision"]
    assert (decision["effect"] == "EFFECT_ALLOW") == response.ok, (decision, response)
    return response


def request(target: str, task: str = DELETE) -> dict:
    return {"TargetPrincipal": target, "TaskPolicyArn": {"arn": task}}


def session(caller: Caller, target: str, task: str = DELETE) -> Caller:
    response = assume(caller, target, task)
    assert response.ok, response
    return caller.connection.caller(Key.of(response.body["Credentials"]))


def denial(caller: Caller, target: str, task: str = DELETE) -> str:
    response = assume(caller, target, task)
    assert response.code == "AccessDenied", response
    return response.message


def test_session_is_the_members_root_user_for_one_task(organization):
    member, admin = organization.member(), organization.management.admin
    root = session(admin, member.id)
    identity = root.call_ok("sts GetCallerIdentity")
    assert (identity["Arn"], identity["Account"]) == (f"arn:aws:iam::{member.id}:root", member.id)
    assert root.call("iam CreateUser", {"UserName": "mallory"}).code == "AccessDenied"
    root.call_ok("iam DeleteAccessKey", AccessKeyId=member.root.key.id)
    assert member.root.call("iam ListUsers").code == "InvalidClientTokenId"
    other = "arn:aws:iam::aws:policy/AdministratorAccess"
    assert assume(admin, member.id, other).code == "ValidationError"


def test_only_permitted_users_of_a_managing_account_can_call(connection, organization, member):
    management = organization.management
    assert "root user credentials" in denial(management.root, member.id)
    assert "no identity-based policy" in denial(management.user("bob", "iam:*"), member.id)
    for caller in (member.admin, Account(connection).admin):
        assert "neither the management account" in denial(caller, member.id)


def test_target_must_be_another_member(connection, organization):
    admin, removed = organization.management.admin, organization.member()
    assert "is the management account" in denial(admin, organization.management.id)
    session(admin, removed.id)
    organization.do("RemoveAccountFromOrganization", AccountId=removed.id)
    foreign = TenantOrganization(connection)
    foreign.manager.call_ok(ENABLE)
    foreign.do("EnablePolicyType", RootId=foreign.root, PolicyType=RCP)
    foreign.deny(foreign.root, "sts:*", RCP, Principal="*")
    for target in (removed.id, foreign.account(), "000000000001", "999999999999"):
        assert denial(admin, target).endswith("the target is not a member account")


def test_each_organization_enables_its_own_features(connection, organization, member):
    other = TenantOrganization(connection)
    admin, target = other.management.admin, other.account()
    listed = admin.call_ok("iam ListOrganizationsFeatures")
    assert (listed["OrganizationId"], listed["EnabledFeatures"]) == (other.id, [])
    assert "feature required" in denial(admin, target)
    assert admin.call_ok(ENABLE)["EnabledFeatures"] == ["RootCredentialsManagement"]
    enabled = admin.call_ok("iam EnableOrganizationsRootSessions")["EnabledFeatures"]
    assert enabled == ["RootCredentialsManagement", "RootSessions"]
    session(admin, target, UNLOCK)
    assert "feature required" in denial(organization.management.admin, member.id, UNLOCK)
    other.do("DisableAWSServiceAccess", ServicePrincipal=IAM)
    assert "trusted access" in denial(admin, target)


def test_delegated_administrator_for_iam(connection):
    organization = TenantOrganization(connection)
    organization.manager.call_ok(ENABLE)
    delegate, target = organization.member(), organization.account()
    config = {"ServicePrincipal": "config.amazonaws.com"}
    organization.do("EnableAWSServiceAccess", **config)
    organization.do("RegisterDelegatedAdministrator", AccountId=delegate.id, **config)
    assert "neither the management account" in denial(delegate.admin, target)
    organization.do("RegisterDelegatedAdministrator", AccountId=delegate.id, ServicePrincipal=IAM)
    session(delegate.admin, target)
    assert "is the management account" in denial(delegate.admin, organization.management.id)
    assert "root user credentials" in denial(delegate.root, target)
    assert "no identity-based policy" in denial(delegate.user("bob", "iam:*"), delegate.id)
    organization.deny(delegate.id, "sts:AssumeRoot")
    assert "service control policy" in denial(delegate.admin, target)
    disabled = delegate.admin.call_ok("iam DisableOrganizationsRootCredentialsManagement")
    assert disabled["EnabledFeatures"] == []


def test_members_scps_bind_the_session(organization):
    target = organization.account()
    root = session(organization.management.admin, target)
    root.call_ok("iam ListAccessKeys")
    organization.deny(target, "iam:ListAccessKeys")
    assert "service control policy" in root.call("iam ListAccessKeys").message


def test_access_report_covers_only_paths_of_the_organization(organization, member):
    generate, manager = "iam GenerateOrganizationsAccessReport", organization.manager

    def report(path: str) -> dict:
        job = manager.call_ok(generate, EntityPath=path)["JobId"]
        return manager.call_ok("iam GetOrganizationsAccessReport", JobId=job)

    root, unit = f"{organization.id}/{organization.root}", organization.unit()
    for path in (root, f"{root}/{unit}", f"{root}/{member.id}"):
        assert report(path)["JobStatus"] == "COMPLETED"
    for path in (f"{organization.id}/r-0000", f"{root}/{unit}/{member.id}", f"{root}/{1:012}"):
        failed = report(path)
        assert (failed["JobStatus"], failed["ErrorDetails"]["Code"]) == ("FAILED", "InvalidInput")
    for caller in (member.root, manager.connection.operator):
        assert caller.call(generate, {"EntityPath": root}).code == "AccessDenied"


def test_access_report_omits_services_that_scps_deny(organization):
    manager, account = organization.manager, organization.member()
    root = f"{organization.id}/{organization.root}"

    def accessible(path: str) -> int:
        job = manager.call_ok("iam GenerateOrganizationsAccessReport", EntityPath=path)["JobId"]
        report = manager.call_ok("iam GetOrganizationsAccessReport", JobId=job)
        return int(report["NumberOfServicesAccessible"])

    organization.deny(account.id, "sqs:*")
    organization.deny(account.id, "s3:Get*")
    organization.deny(account.id, "sns:*", Condition={"Bool": {"aws:SecureTransport": "false"}})
    organization.connection.sync()
    assert accessible(f"{root}/{account.id}") == accessible(root) - 1

    empty = organization.unit()
    organization.deny(empty, "sqs:*")
    organization.connection.sync()
    assert accessible(f"{root}/{empty}") == accessible(root) - 1
