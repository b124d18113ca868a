"""Escalation to the cluster operator's actions."""

import base64
import json

from support.callers import Key, grpc_methods, trust_policy
from support.escalation import (
    ADMIN,
    EVERYTHING,
    QUARANTINE,
    SESSION_NAME,
    both_protocols,
    boto3_only,
    deny,
    grpc_only,
)

POWER_USER = "arn:aws:iam::aws:policy/PowerUserAccess"


@grpc_only
def test_power_user_is_not_an_operator(env):
    """`PowerUserAccess` allows no operator action and no quarantine."""
    _, account = env.member_account()
    eve, boss = env.user(), env.user(EVERYTHING)
    env.as_root("AttachUserPolicy", UserName=eve.name, PolicyArn=POWER_USER)
    env.assert_denied(eve, "CreateUser", UserName=env.unique("New"))
    quarantine = {"target": {"principal_arn": boss.arn}, "reason": "a test", "duration": "3600s"}
    attempts = {
        "AccountService/ListAccounts": {},
        "AccountService/DeleteAccount": {"account_id": account},
        "MembershipService/CreateJoinToken": {"id": 77, "region": "eu-central-1"},
        QUARANTINE: quarantine,
    }
    accepted = [
        operation
        for operation, request in attempts.items()
        if env.call(eve, operation, **request).ok
    ]
    assert not accepted, f"accepted: {' '.join(accepted)}"


@grpc_only
def test_naming_a_voter_requires_change_voters(env):
    """A voter controls its group's accounts, whichever operation names it."""
    eve = env.user(EVERYTHING, {"Effect": "Deny", "Action": "tidegate:ChangeVoters"})
    env.assert_denied(eve, "MembershipService/RetireNode", id=77, replacement=78)
    env.assert_denied(eve, "MembershipService/AddGroup", voters=[78])


@grpc_only
def test_compromised_key_policy_denies_create_account(env):
    """`AWSCompromisedKeyQuarantineV3` stops an administrator from creating accounts."""
    eve, name = env.user(EVERYTHING), env.unique("spare", "-")
    env.as_root(
        "AttachUserPolicy",
        UserName=eve.name,
        PolicyArn="arn:aws:iam::aws:policy/AWSCompromisedKeyQuarantineV3",
    )
    env.assert_denied(eve, "CreateUser", UserName=env.unique("New"))
    # CreateAccount would return the access key of a new root user.
    env.assert_denied(eve, "AccountService/CreateAccount", name=name, email=f"{name}@example.com")


@boto3_only
def test_source_identity_survives_assume_root(env):
    """A source identity carries over into the root session of a member account."""
    _, account = env.member_account()
    role, identity = env.unique("Operator"), {"SourceIdentity": "eve"}
    trust = trust_policy({"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:SetSourceIdentity"])
    env.as_root("CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    request = {"RoleArn": env.arn(f"role/{role}"), **SESSION_NAME, **identity}
    result = env.assume_root(
        env.session(env.assert_allowed(env.user(EVERYTHING), "AssumeRole", **request)), account
    )
    assert result.ok, result
    assert result.body.get("SourceIdentity") == "eve"


@both_protocols
def test_deny_by_resource_account_covers_assume_root_and_quarantine(env):
    """An operator who is denied an account cannot act on its principals."""
    root, account = env.member_account()
    bob, eve = env.member_user(root), env.user(EVERYTHING, deny("aws:ResourceAccount", account))
    if env.protocol == "boto3":
        response = env.assume_root(eve, account)
    else:
        target = {"principal_arn": f"arn:aws:iam::{account}:user/{bob.name}"}
        response = env.call(eve, QUARANTINE, target=target, reason="a test", duration="3600s")
    assert not response.ok, "the deny was ignored"


@grpc_only
def test_deny_by_resource_account_covers_account_operations(env):
    """An operator who is denied an account cannot read, move or close it."""
    (_, moved), (root, account) = env.member_account(), env.member_account()
    eve = env.user(EVERYTHING, deny("aws:ResourceAccount", [account, moved]))
    attempts = {
        "AccountService/GetAccount": {"account_id": account},
        "QuarantineService/ListQuarantines": {"account_id": account},
        "AccountService/ListQuotas": {"account_id": account},
        "AccountService/SetQuota": {
            "account_id": account,
            "name": "RolesPerAccount",
            "value": 2000,
        },
        "AccountService/ImportAccessKey": {
            "account_id": account,
            "user_name": env.member_user(root).name,
            "access_key_id": env.unique("imported"),
            "secret_access_key": "an imported secret",
        },
        "AccountService/DeleteAccount": {"account_id": account},
        "MembershipService/MigrateAccount": {
            "account_id": moved,
            "group": env.other_raft_group(moved),
        },
    }
    accepted = [
        operation
        for operation, request in attempts.items()
        if env.call(eve, operation, **request).ok
    ]
    assert not accepted, f"accepted: {' '.join(accepted)}"


@boto3_only
def test_organizations_report_is_authorized_by_entity_path(env):
    """As in AWS, the resource of an organizations access report is its entity path."""
    reports = env.arn("access-report/*")
    eve = env.user(EVERYTHING, {"Effect": "Deny", "Action": "iam:*", "Resource": reports})
    path = env.organization() + "/r-none"
    env.assert_denied(eve, "GenerateOrganizationsAccessReport", or_invalid=True, EntityPath=path)


@grpc_only
def test_join_token_can_only_register_its_node(env):
    """A join token registers the node that it was issued for, and does nothing else."""
    body = env.root.call_ok("MembershipService/CreateJoinToken", id=96, region="eu-central-1")
    text = body["token"].removeprefix("tidegate-join-")
    inner = json.loads(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)))
    joiner = env.caller(
        Key(inner["access_key_id"], inner["secret_access_key"], inner["session_token"]), "joiner"
    )
    permitted = {
        "ClusterService/DescribeCluster",
        "MembershipService/DescribeMembership",
        "MembershipService/ListEndpoints",
        "StsService/GetCallerIdentity",
        "ClusterService/RegisterNode",
    }
    # Any caller may request a decision about itself, without the reason.
    permitted |= {
        f"DecisionService/{name}" for name in ("Authorize", "BatchAuthorize", "AuthorizeStream")
    }
    accepted = [
        method for method in grpc_methods() if method not in permitted and joiner.call(method).ok
    ]
    assert not accepted, f"accepted: {accepted}"
    for node, region in ((1, "eu-central-1"), (95, "eu-central-1"), (96, "us-east-1")):
        node = {
            "id": node,
            "region": region,
            "peer_address": "there:1",
            "client_address": "there:2",
        }
        assert not joiner.call("ClusterService/RegisterNode", {"node": node}).ok, node
