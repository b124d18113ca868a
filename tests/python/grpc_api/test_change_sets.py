"""Change sets: all or nothing, and never more than the same steps one by one."""

import json
import uuid

import grpc
import pytest
from tidegate import Precondition, TidegateError, _proto

from support.audit import lookup_records
from support.callers import Caller, Connection, Key, grpc_error, policy_document, trust_policy
from support.changes import apply, library, rejection, step
from support.tenant_organization import Account, TenantOrganization
from support.wait import wait_until

pytestmark = pytest.mark.replicated

EC2 = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
READ = policy_document({"Action": "docs:Read"})
ADA = step("CreateUser", UserName="ada")
BOB = step("CreateUser", UserName="bob")
KEY = step("CreateAccessKey", UserName="ada")


@pytest.fixture
def account(cluster) -> Account:
    return Account(Connection(cluster))


def put_policy(user: str, *statements: dict):
    document = policy_document(*statements)
    return step("PutUserPolicy", UserName=user, PolicyName="own", PolicyDocument=document)


def users(account: Account) -> dict[str, int]:
    """Returns the revision of each user, except the administrator."""
    listed = account.root.call_ok("IamService/ListUsers")["users"]
    found = {user["arn"].rpartition("/")[2]: int(user["etag"]) for user in listed}
    return {name: revision for name, revision in found.items() if name != "admin"}


def assert_rejected(caller: Caller, reason: str, index: int, *steps) -> str:
    error = rejection(caller, *steps)
    assert (error.reason, error.step, error.precondition) == (reason, index, None), error
    return error.message


def test_steps_build_on_each_other_and_share_a_revision(account):
    document = json.loads(READ)
    policy = f"arn:aws:iam::{account.id}:policy/read"
    applied = apply(
        account.admin,
        ADA,
        BOB,
        step("CreatePolicy", PolicyName="read", PolicyDocument=document),
        step("AttachUserPolicy", UserName="ada", PolicyArn=policy),
        KEY,
    )
    assert applied.outputs[2]["Policy"]["Arn"] == policy
    assert users(account) == {"ada": applied.revision, "bob": applied.revision}
    ada = account.root.connection.caller(Key.of(applied.outputs[4]["AccessKey"]))
    arn = ada.call_ok("StsService/GetCallerIdentity")["arn"]
    with library(account.admin) as client:
        assert client.check("docs:Read", "*", principal=arn)


def test_rejection_names_the_step_and_changes_nothing(account):
    malformed = step("PutUserPolicy", UserName="ada", PolicyName="p", PolicyDocument="{")
    for reason, last in [
        ("ENTITY_ALREADY_EXISTS", ADA),
        ("NO_SUCH_ENTITY", step("AddUserToGroup", UserName="ada", GroupName="missing")),
        ("DELETE_CONFLICT", step("DeleteUser", UserName="ada")),
        ("MALFORMED_POLICY_DOCUMENT", malformed),
        ("VALIDATION_ERROR", step("CreateUser", UserName="no spaces")),
        ("VALIDATION_ERROR", step("NoSuchOperation")),
        # A read, a write to the directory, and a write that verifies a secret.
        ("VALIDATION_ERROR", step("GetUser", UserName="ada")),
        ("VALIDATION_ERROR", step("CreateAccountAlias", AccountAlias="alias")),
        ("VALIDATION_ERROR", step("ChangePassword", OldPassword="a", NewPassword="b")),
    ]:
        assert_rejected(account.admin, reason, 2, ADA, KEY, last)
    assert users(account) == {}


def test_caller_loses_and_gains_permissions_between_steps(account):
    revoke = step("DeleteUserPolicy", UserName="admin", PolicyName="own")
    assert_rejected(account.admin, "ACCESS_DENIED", 1, revoke, ADA)
    key = {"UserName": "admin", "AccessKeyId": account.admin.key.id, "Status": "Inactive"}
    assert rejection(account.admin, step("UpdateAccessKey", **key), ADA).step == 1

    eve = account.user("eve", "iam:PutUserPolicy")
    grant = put_policy("eve", {"Action": "iam:*"})
    assert_rejected(eve, "ACCESS_DENIED", 0, ADA, grant)
    apply(eve, grant, ADA)


def test_boundary_applies_from_the_step_that_sets_it(account):
    document = policy_document({"Action": "iam:CreateGroup"})
    created = apply(account.root, step("CreatePolicy", PolicyName="b", PolicyDocument=document))
    arn = created.outputs[0]["Policy"]["Arn"]
    bound = step("PutUserPermissionsBoundary", UserName="admin", PermissionsBoundary=arn)
    unbound = step("DeleteUserPermissionsBoundary", UserName="admin")
    group = step("CreateGroup", GroupName="g")
    assert_rejected(account.admin, "ACCESS_DENIED", 2, bound, group, ADA)
    assert_rejected(account.admin, "ACCESS_DENIED", 1, bound, unbound)


def test_new_role_needs_pass_role(account):
    eve = account.user("eve", "iam:Create*", "iam:AddRoleToInstanceProfile")
    steps = [
        step("CreateRole", RoleName="app", AssumeRolePolicyDocument=EC2),
        step("CreateInstanceProfile", InstanceProfileName="app"),
        step("AddRoleToInstanceProfile", InstanceProfileName="app", RoleName="app"),
    ]
    assert "iam:PassRole" in assert_rejected(eve, "ACCESS_DENIED", 2, *steps)
    apply(account.admin, *steps)


def test_quota_applies_to_intermediate_states(account):
    assert_rejected(account.admin, "LIMIT_EXCEEDED", 3, ADA, KEY, KEY, KEY)
    assert users(account) == {}


def test_scp_applies_to_intermediate_states(cluster):
    organization = TenantOrganization(Connection(cluster))
    member = organization.member()
    locked = {"StringEquals": {"aws:ResourceTag/locked": "yes"}}
    organization.deny(member.id, "iam:PutUserPolicy", Condition=locked)
    lock = step("TagUser", UserName="ada", Tags=[{"Key": "locked", "Value": "yes"}])
    unlock = step("UntagUser", UserName="ada", TagKeys=["locked"])
    grant = put_policy("ada", {"Action": "*"})
    # Neither the first nor the last state has the tag.
    message = assert_rejected(member.admin, "ACCESS_DENIED", 2, ADA, lock, grant, unlock)
    assert "service control policy" in message
    apply(member.admin, ADA, lock)
    apply(member.admin, unlock, grant, lock)


def test_retry_at_a_read_replica_returns_the_first_result(account):
    request_id = uuid.uuid4().hex
    first = apply(account.admin, ADA, KEY, request_id=request_id)
    with library(account.admin, "n5") as replica:
        second = replica.apply_change_set([ADA, KEY], request_id=request_id)
    assert first.outputs[1]["AccessKey"]["SecretAccessKey"]
    assert (second.outputs, second.revision) == (first.outputs, first.revision)
    other = rejection(account.admin, ADA, BOB, request_id=request_id)
    assert other.reason == "IDEMPOTENCY_MISMATCH"


def test_retry_returns_a_secret_only_while_its_step_is_allowed(account):
    eve = account.user("eve", "iam:CreateUser", "iam:CreateAccessKey", "iam:DeleteUserPolicy")
    with_secret, without_secret = uuid.uuid4().hex, uuid.uuid4().hex
    first = apply(eve, ADA, KEY, request_id=with_secret)
    revoke = step("DeleteUserPolicy", UserName="eve", PolicyName="own")
    revoked = apply(eve, BOB, revoke, request_id=without_secret)
    assert apply(eve, BOB, revoke, request_id=without_secret).outputs == revoked.outputs
    error = rejection(eve, ADA, KEY, request_id=with_secret)
    assert (error.reason, error.step) == ("ENTITY_ALREADY_EXISTS", None), error
    assert "still authorized" in error.message
    assert first.outputs[1]["AccessKey"]["SecretAccessKey"] not in str(error)


def test_set_cannot_return_a_secret_and_revoke_its_own_key(account):
    create = step("CreateAccessKey", UserName="admin")
    delete = step("DeleteAccessKey", UserName="admin", AccessKeyId=account.admin.key.id)
    for dry_run in True, False:
        error = rejection(account.admin, create, delete, dry_run=dry_run)
        assert (error.reason, error.step) == ("VALIDATION_ERROR", None), error
        assert "two change sets" in error.message
    apply(account.admin, create)
    apply(account.admin, delete)


def test_read_replica_forwards_a_set_and_its_rejection(account):
    with library(account.admin, "n5") as replica:
        applied = replica.apply_change_set([ADA, put_policy("ada", {"Action": "docs:Read"})])
        assert replica.check("docs:Read", "*", principal=applied.outputs[0]["User"]["Arn"])
        with pytest.raises(TidegateError, match="ENTITY_ALREADY_EXISTS") as caught:
            replica.apply_change_set([BOB, ADA])
    assert caught.value.step == 1


def test_preconditions(account):
    ada, bob = (f"arn:aws:iam::{account.id}:user/{name}" for name in ("ada", "bob"))
    apply(account.admin, ADA, preconditions=[Precondition(ada, 0)])
    as_read = [Precondition(bob, 0), Precondition(ada, str(users(account)["ada"]))]
    apply(account.admin, put_policy("ada", {"Action": "docs:Read"}), preconditions=as_read)
    for stale, index in (as_read, 1), ([Precondition(ada, 0)], 0), ([Precondition(bob, 1)], 0):
        error = rejection(account.admin, BOB, preconditions=stale)
        assert (error.reason, error.step) == ("CONCURRENT_MODIFICATION", None), error
        assert error.precondition == index
    assert "bob" not in users(account)


def test_a_precondition_does_not_reveal_an_entity_with_the_same_name(account):
    apply(account.admin, step("CreateUser", UserName="ada", Path="/hidden/"))
    absent = [Precondition(f"arn:aws:iam::{account.id}:user/ADA", 0)]
    assert rejection(account.admin, BOB, preconditions=absent).reason == "CONCURRENT_MODIFICATION"
    error = rejection(account.user("eve", "iam:CreateUser"), BOB, preconditions=absent)
    assert (error.reason, error.precondition) == ("ACCESS_DENIED", 0)
    assert "hidden" not in str(error)


def test_dry_run_is_authorized_and_returns_no_secret(account):
    applied = apply(account.admin, ADA, KEY, dry_run=True)
    assert (applied.token, applied.revision, len(applied.outputs)) == ("", 0, 2)
    assert not applied.outputs[1].get("AccessKey", {}).get("SecretAccessKey")
    assert users(account) == {}
    error = rejection(account.user("eve", "iam:CreateUser"), ADA, KEY, dry_run=True)
    assert (error.reason, error.step) == ("ACCESS_DENIED", 1)


def test_audit_log_has_each_step_with_a_shared_id(cluster, account):
    password = "Correct-horse-battery-9"
    login = step("CreateLoginProfile", UserName="ada", Password=password)
    apply(account.admin, step("CreateGroup", GroupName="dry"), dry_run=True)
    applied = apply(account.admin, ADA, KEY, login)
    names = {"CreateGroup", "CreateUser", "CreateAccessKey", "CreateLoginProfile"}

    def all_records() -> dict | None:
        keys = (account.root.key.id, account.root.key.secret)
        found = lookup_records(cluster, keys=keys, AccessKeyId=account.admin.key.id)
        by_name = {record["eventName"]: record for record in found}
        return by_name if names <= by_name.keys() else None

    records = wait_until(all_records, "the steps are in the audit log")
    steps = [records[name] for name in names - {"CreateGroup"}]
    assert {record["requestParameters"]["userName"] for record in steps} == {"ada"}
    (shared,) = {record["additionalEventData"]["changeSetId"] for record in steps}
    assert shared != records["CreateGroup"]["additionalEventData"]["changeSetId"]
    for secret in password, applied.outputs[1]["AccessKey"]["SecretAccessKey"]:
        assert secret not in json.dumps(records)


def test_limits(account):
    def send(*steps: dict) -> str:
        """Sends steps without the library, which checks the limits itself."""
        request = _proto.APPLY.request(steps=steps).SerializeToString()
        metadata = account.admin.signer.metadata(_proto.APPLY.path, request)
        with pytest.raises(grpc.RpcError) as caught:
            call = account.admin.connection.channel.unary_unary(_proto.APPLY.path)
            call(request, metadata=metadata, timeout=90)
        return grpc_error(caught.value).code

    create = {"operation": "CreateUser", "parameters": '{"UserName": "ada"}'}
    assert send() == "VALIDATION_ERROR"
    assert send(*[create] * 1001) == "TOO_LARGE"
    assert send(create | {"parameters": create["parameters"] + " " * (3 << 20)}) == "TOO_LARGE"
    pairs = [ADA, step("DeleteUser", UserName="ada")] * 499
    assert len(apply(account.admin, *pairs, ADA, BOB).outputs) == 1000
    assert users(account).keys() == {"ada", "bob"}


def test_cli_applies_a_file(cluster, tmp_path):
    file = tmp_path / "changes.yaml"
    file.write_text(
        "steps:\n"
        "  - {operation: CreateGroup, parameters: {GroupName: cli}}\n"
        "  - {operation: CreateUser, parameters: {UserName: cli}}\n"
    )
    command = ["--at", "n1", "changes", "apply", file]
    cluster.tidegate(*command, "--dry-run")
    result = json.JSONDecoder().raw_decode(cluster.tidegate(*command, "-o", "json").stdout)[0]
    assert result["results"][1]["output"]["User"]["UserName"] == "cli"
    file.write_text(file.read_text().replace("GroupName: cli", "GroupName: other"))
    assert "step 2 (CreateUser)" in cluster.tidegate(*command, code=1).stderr
    assert [g["GroupName"] for g in cluster.client("iam").list_groups()["Groups"]] == ["cli"]
