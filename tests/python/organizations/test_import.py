"""`tidegate dev --import`: an organization that is exported from one cluster and run in another."""

import json
import shlex
import subprocess
from types import SimpleNamespace

import pytest

from support.aws import allow, assert_error, error_code
from support.cluster import ACCOUNT, dev_cluster
from support.tools import require

pytestmark = pytest.mark.slow

ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
READ_ONLY = "arn:aws:iam::aws:policy/ReadOnlyAccess"
NOVEL = "arn:aws:iam::aws:policy/NewerThanThisBuild"
LINKED_ROLE = "role/aws-service-role/autoscaling.amazonaws.com/AWSServiceRoleForAutoScaling"
SCP = "SERVICE_CONTROL_POLICY"

# What decides, the principal, the action or the role to assume, and whether it is allowed.
DECISIONS = [
    ("group's policy", "app:user/team/ada", "s3:GetObject", True),
    ("group's inline deny", "app:user/team/ada", "s3:GetObjectAcl", False),
    ("version that is not the default", "app:user/team/ada", "s3:PutObject", False),
    ("IDs and tags in a condition", "app:user/team/ada", "sqs:SendMessage", True),
    ("inside a boundary", "app:user/bounded", "s3:GetObject", True),
    ("outside a boundary", "app:user/bounded", "s3:PutObject", False),
    ("trusted user", "app:user/team/ada", "app:role/first", True),
    ("untrusted user", "app:user/admin", "app:role/first", False),
    ("cyclic trust", "app:role/first", "app:role/second", True),
    ("cyclic trust, reversed", "app:role/second", "app:role/first", True),
    ("trust across accounts", "management:user/admin", "app:role/second", True),
    ("trust in a deleted user", "management:user/recreated", "app:role/second", False),
    ("SCPs allow", "app:user/admin", "s3:PutObject", True),
    ("SCP denies", "app:user/admin", "s3:DeleteBucket", False),
    ("SCP denies the root user", "app:root", "s3:DeleteBucket", False),
    ("no SCP of a unit allows", "app:user/admin", "ec2:RunInstances", False),
    ("service-linked role is exempt", f"app:{LINKED_ROLE}", "ec2:RunInstances", True),
    ("management account is exempt", "management:user/admin", "s3:DeleteBucket", True),
    ("SCP of an unread account", "unread:root", "iam:ListUsers", False),
]


def arn(world, name: str) -> str:
    account, resource = name.split(":")
    return f"arn:aws:iam::{world.accounts[account]}:{resource}"


def credentials(cluster, principal: str) -> dict:
    script = cluster.tidegate("dev", "env", "--principal", principal).stdout
    exported = dict(word.split("=", 1) for word in shlex.split(script) if "=" in word)
    return {
        "AccessKeyId": exported["AWS_ACCESS_KEY_ID"],
        "SecretAccessKey": exported["AWS_SECRET_ACCESS_KEY"],
        "SessionToken": exported.get("AWS_SESSION_TOKEN"),
    }


def client(cluster, service: str, principal: str, **options):
    return cluster.client_for(service, credentials(cluster, principal), **options)


def trust(*principals: str) -> str:
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principals}}
    return json.dumps({"Version": "2012-10-17", "Statement": statement})


def add_administrator(iam, name: str, **options) -> None:
    iam.create_user(UserName=name, **options)
    iam.attach_user_policy(UserName=name, PolicyArn=ADMINISTRATOR)


def build_organization(cluster, world) -> None:
    organizations = cluster.client("organizations")
    world.id = organizations.create_organization()["Organization"]["Id"]
    root = organizations.list_roots()["Roots"][0]["Id"]
    organizations.enable_policy_type(RootId=root, PolicyType=SCP)
    unit = organizations.create_organizational_unit(ParentId=root, Name="Production")
    unit = unit["OrganizationalUnit"]["Id"]
    world.path = f"{world.id}/{root}/{unit}/"
    for name in ("app", "unread"):
        status = organizations.create_account(AccountName=name, Email=f"{name}@example.com")
        world.accounts[name] = status["CreateAccountStatus"]["AccountId"]
    organizations.move_account(
        AccountId=world.accounts["app"], SourceParentId=root, DestinationParentId=unit
    )
    for target, content in [
        (root, allow("s3:DeleteBucket", Effect="Deny")),
        (unit, allow("s3:*", "sqs:*", "iam:*", "sts:*", "tidegate:*")),
        (world.accounts["unread"], allow("iam:*", "sts:*", Effect="Deny")),
    ]:
        policy = organizations.create_policy(Name=target, Description="", Type=SCP, Content=content)
        organizations.attach_policy(
            PolicyId=policy["Policy"]["PolicySummary"]["Id"], TargetId=target
        )
    organizations.detach_policy(PolicyId="p-FullAWSAccess", TargetId=unit)


def build_users(iam, world) -> None:
    policy = iam.create_policy(PolicyName="read", Path="/team/", PolicyDocument=allow("sns:*"))
    policy = policy["Policy"]["Arn"]
    iam.create_policy_version(PolicyArn=policy, PolicyDocument=allow("s3:Get*"), SetAsDefault=True)
    iam.create_policy_version(PolicyArn=policy, PolicyDocument=allow("s3:*"))
    iam.delete_policy_version(PolicyArn=policy, VersionId="v1")
    iam.create_group(GroupName="Readers", Path="/team/")
    iam.attach_group_policy(GroupName="Readers", PolicyArn=policy)
    no_acls = allow("s3:*Acl", Effect="Deny")
    iam.put_group_policy(GroupName="Readers", PolicyName="NoAcls", PolicyDocument=no_acls)
    ada = iam.create_user(UserName="ada", Path="/team/", Tags=[{"Key": "site", "Value": "東京"}])
    iam.add_user_to_group(GroupName="Readers", UserName="ada")
    condition = {
        "StringEquals": {"aws:userid": ada["User"]["UserId"], "aws:PrincipalTag/site": "東京"},
        "ForAnyValue:StringEquals": {"aws:PrincipalOrgPaths": world.path},
    }
    send = allow("sqs:SendMessage", Condition=condition)
    iam.put_user_policy(UserName="ada", PolicyName="Send", PolicyDocument=send)
    add_administrator(iam, "admin")
    add_administrator(iam, "bounded", PermissionsBoundary=policy)


def build_roles(iam, management, world) -> None:
    def trusting(*names: str) -> str:
        return trust(*(arn(world, name) for name in names))

    add_administrator(management, "admin")
    management.create_user(UserName="recreated")
    iam.create_role(RoleName="first", AssumeRolePolicyDocument=trusting("app:root"))
    document = trusting("app:role/first", "management:user/admin", "management:user/recreated")
    iam.create_role(RoleName="second", AssumeRolePolicyDocument=document)
    document = trusting("app:role/second", "app:user/team/ada")
    iam.update_assume_role_policy(RoleName="first", PolicyDocument=document)
    management.delete_user(UserName="recreated")
    add_administrator(management, "recreated")
    iam.create_instance_profile(InstanceProfileName="Web", Path="/team/")
    iam.add_role_to_instance_profile(InstanceProfileName="Web", RoleName="first")
    iam.create_service_linked_role(AWSServiceName="autoscaling.amazonaws.com")


def is_allowed(cluster, world, principal: str, action: str) -> bool:
    if ":role/" in action:
        sts = client(cluster, "sts", arn(world, principal))
        code = error_code(sts.assume_role, RoleArn=arn(world, action), RoleSessionName="test")
        assert code in (None, "AccessDenied")
        return code is None
    own = credentials(cluster, arn(world, principal))
    text = cluster.profile_path.read_text()
    text = text.replace(cluster.keys[0], own["AccessKeyId"])
    text = text.replace(cluster.keys[1], own["SecretAccessKey"])
    token = f'session_token = "{own["SessionToken"]}"\n' if own["SessionToken"] else ""
    profile = cluster.folder / "principal.toml"
    profile.write_text(token + text)
    result = cluster.tidegate("--profile", profile, "--at", "n1", "can-i", action, code=None)
    assert result.returncode in (0, 2), result
    return result.returncode == 0


def decide(cluster, world) -> dict:
    return {name: is_allowed(cluster, world, *request) for name, *request, _ in DECISIONS}


def describe(cluster, world) -> dict:
    """Returns what a copy must have in common with the original."""
    iam = client(cluster, "iam", arn(world, "app:root"))
    details = iam.get_paginator("get_account_authorization_details").paginate().build_full_result()
    for role in details["RoleDetailList"]:
        del role["RoleLastUsed"]
    organizations = cluster.client("organizations")
    for policy in organizations.list_policies(Filter=SCP)["Policies"]:
        details[policy["Arn"]] = (
            organizations.describe_policy(PolicyId=policy["Id"])["Policy"],
            organizations.list_targets_for_policy(PolicyId=policy["Id"])["Targets"],
        )
    return details


def add_what_only_aws_has(path) -> None:
    """Adds a role that no API call could create in Tidegate."""
    details = json.loads(path.read_text())
    for policy, action in [(READ_ONLY, "iam:ListRoles"), (NOVEL, "iam:ListGroups")]:
        version = {"VersionId": "v999", "IsDefaultVersion": True, "Document": allow(action)}
        details["Policies"].append({"Arn": policy, "PolicyVersionList": [version]})
    role = {
        "Arn": f"arn:aws:iam::{ACCOUNT}:role/aws-reserved/sso.amazonaws.com/vendor",
        "AssumeRolePolicyDocument": trust("arn:aws:iam::999999999999:role/scanner"),
        "AttachedManagedPolicies": [{"PolicyArn": READ_ONLY}, {"PolicyArn": NOVEL}],
        # Together, these do not fit in one log entry.
        "RolePolicyList": [
            {"PolicyName": f"p{n}", "PolicyDocument": allow("sns:*", Sid="a" * 9000)}
            for n in range(8)
        ],
    }
    details["RoleDetailList"].append(role)
    path.write_text(json.dumps(details))


@pytest.fixture(scope="module")
def world(tidegate, tmp_path_factory):
    """An exported organization, with what its own cluster reported about it."""
    require("aws")
    export = tmp_path_factory.mktemp("import") / "export"
    world = SimpleNamespace(accounts={"management": ACCOUNT}, export=export)
    with dev_cluster(tidegate, args=["--in-memory"]) as cluster:
        build_organization(cluster, world)
        iam = client(cluster, "iam", arn(world, "app:root"))
        build_users(iam, world)
        build_roles(iam, cluster.client("iam"), world)
        world.decisions, world.description = decide(cluster, world), describe(cluster, world)
        admin = credentials(cluster, arn(world, "management:user/admin"))
        env = cluster.environment((admin["AccessKeyId"], admin["SecretAccessKey"]))
        script = cluster.tidegate("policy", "export-script").stdout
        command = [
            "bash",
            "-c",
            script,
            "export",
            "--endpoint-url",
            env["AWS_ENDPOINT_URL"],
            export,
        ]
        result = subprocess.run(command, env=env, capture_output=True, text=True)
        assert result.returncode == 2, result.stderr
    add_what_only_aws_has(export / f"accounts/{ACCOUNT}.json")
    return world


@pytest.fixture(scope="module")
def copy(tidegate, world):
    with dev_cluster(tidegate, args=["--import", world.export]) as cluster:
        yield cluster


def test_the_copy_makes_the_same_decisions(world, copy):
    assert world.decisions == {name: expected for name, *_, expected in DECISIONS}
    assert decide(copy, world) == world.decisions


def test_the_copy_has_the_same_entities_and_ids(world, copy):
    assert describe(copy, world) == world.description


def test_reports_what_is_missing(world, copy):
    output = copy.log.read_text()
    assert "no resource policies, identity providers or credentials" in output
    assert "Not imported, or changed (2):" in output
    assert f"account {ACCOUNT}: merged into the operator account" in output
    assert f"account {world.accounts['unread']}: it has only its root user" in output


def test_the_exported_aws_managed_policies_are_in_effect(copy):
    iam = client(copy, "iam", f"arn:aws:sts::{ACCOUNT}:assumed-role/vendor/test", node="n5")
    codes = [error_code(call) for call in (iam.list_roles, iam.list_groups, iam.list_users)]
    assert codes == [None, None, "AccessDenied"]
    for policy in (READ_ONLY, NOVEL):
        found = copy.client("iam").get_policy(PolicyArn=policy)["Policy"]
        assert (found["DefaultVersionId"], found["AttachmentCount"]) == ("v999", 1)


def test_issues_credentials_despite_an_scp_that_denies_iam_and_sts(world, copy):
    root = arn(world, "unread:root")
    assert credentials(copy, root) == credentials(copy, root)
    assert client(copy, "sts", root, node="n5").get_caller_identity()["Arn"] == root
    message = assert_error("AccessDenied", 403, client(copy, "iam", root).create_access_key)
    assert "service control policy" in message


def test_rejects_an_unknown_principal(world, copy):
    for principal in (arn(world, "app:user/ada"), "arn:aws:iam::999999999999:root"):
        result = copy.tidegate("dev", "env", "--principal", principal, code=1)
        assert "does not exist" in result.stderr and "=invalid" in result.stdout


def test_a_reset_restores_the_import(world, copy):
    iam = client(copy, "iam", arn(world, "app:user/admin"))
    iam.delete_user_permissions_boundary(UserName="bounded")
    copy.reset()
    assert describe(copy, world) == world.description
