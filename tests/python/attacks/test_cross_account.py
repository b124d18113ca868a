"""Escalation and information leaks between accounts."""

import json
import time

from support.callers import Key, Response, policy_document, trust_policy
from support.escalation import (
    ADMIN,
    EVERYTHING,
    SESSION_NAME,
    both_protocols,
    boto3_only,
    grpc_only,
)

AUTHORIZATION_MESSAGE = "x-tidegate-authorization-message"


def fingerprint(response: Response, name: str) -> tuple:
    """Returns everything that a response reveals apart from the requested name."""
    return (
        response.code,
        response.message.replace(name, "..."),
        AUTHORIZATION_MESSAGE in response.headers,
    )


@both_protocols
def test_cross_account_access_needs_both_policies(env):
    """Assuming a role in another account needs the trust policy and the caller's policy."""
    root, account = env.member_account()
    root.call_ok("iam CreateUser", UserName="Ada", Path="/staff/")
    ada = env.caller(
        Key.of(root.call_ok("iam CreateAccessKey", UserName="Ada")["AccessKey"]), "Ada"
    )
    roles = [
        env.role("Far", trusted=f"arn:aws:iam::{account}:{principal}")
        for principal in ("user/staff/Ada", "root")
    ]
    requests = [{"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME} for role in roles]
    for request in requests:
        env.assert_denied(ada, "AssumeRole", **request)
    root.call_ok(
        "iam PutUserPolicy",
        UserName="Ada",
        PolicyName="Own",
        PolicyDocument=policy_document(EVERYTHING),
    )
    for request in requests:
        env.assert_allowed(ada, "AssumeRole", **request)
    own = env.arn(f"role/ops/{env.role('Own', trusted='root')}")
    env.assert_denied(ada, "AssumeRole", RoleArn=own, **SESSION_NAME)


@both_protocols
def test_wildcard_trust_still_needs_the_callers_policy(env):
    """A role that trusts `*` admits other accounts' users only if their policies allow it."""
    role = env.unique("Open")
    env.as_root(
        "CreateRole",
        RoleName=role,
        Path="/ops/",
        AssumeRolePolicyDocument=trust_policy({"AWS": "*"}, "sts:AssumeRole"),
    )
    root, _ = env.member_account()
    env.assert_denied(
        env.member_user(root), "AssumeRole", RoleArn=env.arn(f"role/ops/{role}"), **SESSION_NAME
    )


@both_protocols
def test_errors_do_not_reveal_entities_of_other_accounts(env):
    """Errors are the same whether or not an entity exists in another account."""
    root, _ = env.member_account()
    eve, boss = env.member_user(root), env.user()
    role = env.arn(f"role/ops/{env.role('Secret', trusted=None)}")
    last = boss.key.id[-1]
    other_key = boss.key.id[:-1] + ("A" if last != "A" else "B")
    reserved = {**SESSION_NAME, "Tags": [{"Key": "aws:x", "Value": "y"}]}
    # Each case: operation, request builder, an existing name, a nonexistent name.
    pairs = [
        (
            "QuarantineService/RevokeSessionsBefore",
            lambda name: {"role_arn": name},
            role,
            f"{role}x",
        ),
        ("AssumeRole", lambda name: {"RoleArn": name, **SESSION_NAME}, role, f"{role}x"),
        ("AssumeRole", lambda name: {"RoleArn": name, **reserved}, role, f"{role}x"),
    ]
    targets = {
        "principal_arn": (boss.arn, f"{boss.arn}x"),
        "access_key_id": (boss.key.id, other_key),
        "account_id": (env.account, "123456789012"),
    }
    for kind, (existing, absent) in targets.items():

        def build(name, kind=kind):
            return {"target": {kind: name}, "reason": "a test", "duration": "3600s"}

        pairs.append(("QuarantineService/Quarantine", build, existing, absent))
    leaks = []
    for operation, build, *names in pairs:
        responses = [(env.call(eve, operation, **build(name)), name) for name in names]
        assert not any(response.ok for response, _ in responses), f"{operation}: {responses}"
        if len({fingerprint(response, name) for response, name in responses}) > 1:
            leaks.append(f"{operation} by {'/'.join(build(''))}: {responses[0][0]}")
    assert not leaks, f"these errors reveal existence: {leaks}"


@boto3_only
def test_decoded_denial_hides_role_of_other_account(env):
    """A decoded authorization message reveals neither the role's tags nor its policy."""
    root, account = env.member_account()
    eve, role = env.member_user(root, EVERYTHING), env.unique("Secret")
    deny = {
        "Sid": "NoRivals",
        "Effect": "Deny",
        "Principal": {"AWS": account},
        "Action": "sts:AssumeRole",
    }
    trust = json.dumps({"Version": "2012-10-17", "Statement": [deny]})
    env.as_root(
        "CreateRole",
        RoleName=role,
        AssumeRolePolicyDocument=trust,
        Tags=[{"Key": "Plan", "Value": "merger"}],
    )
    denied = env.call(eve, "AssumeRole", RoleArn=env.arn(f"role/{role}"), **SESSION_NAME)
    assert denied.code == "AccessDenied", denied
    sealed = denied.headers.get(AUTHORIZATION_MESSAGE)
    if sealed:
        decoded = root.call_ok("sts DecodeAuthorizationMessage", EncodedMessage=sealed)
        read = decoded["DecodedMessage"]
        assert "merger" not in read and "NoRivals" not in read, read


@both_protocols
def test_describe_node_hides_cluster_totals_from_members(env):
    """DescribeNode shows a member account nothing that is derived from all accounts."""
    root, _ = env.member_account()
    response = root.call("ClusterService/DescribeNode")
    # These fields are totals over all accounts.
    totals = {"sealed_secrets", "roles_trusting_names", "fenced"}
    assert not totals & response.body.keys()


@boto3_only
def test_assume_root_does_not_reveal_accounts(env):
    """A denied AssumeRoot looks the same whether or not the account exists."""
    _, account = env.member_account()
    eve, absent = env.user(), "123456789012"
    task = {
        "TaskPolicyArn": {"arn": "arn:aws:iam::aws:policy/root-task/IAMAuditRootUserCredentials"}
    }
    responses = {
        fingerprint(eve.call("sts AssumeRoot", {"TargetPrincipal": n, **task}), n)
        for n in (account, absent)
    }
    assert len(responses) == 1, responses


@grpc_only
def test_replication_status_hides_other_raft_groups(env):
    """A member account cannot see how much other accounts write."""
    root, account = env.member_account()
    # Group 0, the directory, is shared by all accounts.
    own = {0, env.raft_group(account)}
    status = root.call_ok("PropagationService/GetReplicationStatus")
    others = [
        group
        for group in status["groups"]
        if group.get("group", 0) not in own and group.get("published")
    ]
    assert not others, f"sees other groups: {others}"


@grpc_only
def test_account_id_cannot_be_chosen_or_reused(env):
    """CreateAccount cannot claim an unused ID, or that of a closed account that a role trusts."""
    external = f"{time.time_ns() % 10**11 + 5 * 10**11:012}"
    _, closed = env.member_account()
    role = env.role("Vendor", trusted=f"arn:aws:iam::{closed}:root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve, create = env.user({"Action": "tidegate:CreateAccount"}), "AccountService/CreateAccount"

    def described(name):
        return {"name": name, "email": f"{name}@example.com"}

    env.assert_allowed(eve, create, **described(f"plain-{external}"))
    env.assert_allowed(env.root, "AccountService/DeleteAccount", account_id=closed)
    again = env.call(eve, create, account_id=closed, **described(f"again-{external}"))
    assert not again.ok, "the ID of a closed account was reused"
    env.assert_denied(eve, create, account_id=external, **described(f"vendor-{external}"))
