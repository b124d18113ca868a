"""Escalation with temporary credentials."""

import base64
import datetime
import hashlib
import hmac
import os

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from support.callers import Key, policy_document, trust_policy
from support.escalation import (
    ADMIN,
    EVERYTHING,
    SESSION_NAME,
    OpenCall,
    access_key_id,
    both_protocols,
    boto3_only,
    deny,
    grpc_only,
)
from support.escalation import protobuf_field as field


def forge_session(env, issued: datetime.datetime) -> Key:
    """Returns a root session that is sealed with the cluster key but signed by no node."""
    master = bytes.fromhex((env.cluster.data / "cluster.key").read_text().strip())
    since = int(issued.timestamp() * 1000)
    key = access_key_id(int(env.account)).replace("AKIA", "ASIA", 1)
    plain = field(1, int(env.account)) + field(4, key) + field(5, "s" * 40)
    plain += field(6, since) + field(7, since + 36 * 3_600_000) + field(40, 1)
    sealing, nonce = hmac.new(master, b"tidegate seal v1", hashlib.sha256).digest(), os.urandom(12)
    key_id = hmac.new(master, b"tidegate key id v1", hashlib.sha256).digest()[:4]
    token = b"\x01" + key_id + nonce + AESGCM(sealing).encrypt(nonce, plain, b"session v1")
    return Key(key, "s" * 40, base64.b64encode(token).decode())


@both_protocols
def test_session_policy_limits_the_session(env):
    """A session policy limits both the session and the sessions that it could create."""
    first, second = env.role("First", trusted="root"), env.role("Second", trusted="root")
    for role in (first, second):
        env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve = env.user({"Action": "sts:AssumeRole", "Resource": env.arn(f"role/ops/{first}")})
    small = policy_document(
        {
            "Action": ["iam:ListUsers", "iam:CreateAccessKey"],
            "Resource": [env.arn("user/*"), eve.arn],
        }
    )
    policy = {"policies": [small]} if env.protocol == "grpc" else {"Policy": small}
    result = env.assert_allowed(
        eve, "AssumeRole", RoleArn=env.arn(f"role/ops/{first}"), RoleSessionName="work", **policy
    )
    session = env.session(result)
    env.assert_allowed(session, "ListUsers")
    env.assert_not_admin(session)
    env.assert_denied(
        session, "AssumeRole", RoleArn=env.arn(f"role/ops/{second}"), RoleSessionName="work"
    )
    env.assert_denied(session, "GetFederationToken", Name="x", Policy=policy_document(EVERYTHING))
    env.assert_denied(session, "GetSessionToken")
    env.assert_denied(
        eve, "AssumeRole", RoleArn=env.arn(f"role/ops/{second}"), RoleSessionName="work"
    )


@both_protocols
def test_sessions_end_with_their_role(env):
    """Sessions of a deleted role stay invalid when its name is reused."""
    ada = env.user(EVERYTHING)
    role = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    of_role = env.session(
        env.assert_allowed(
            ada, "AssumeRole", RoleArn=env.arn(f"role/ops/{role}"), RoleSessionName="work"
        )
    )
    env.assert_allowed(of_role, "ListRoles")
    env.as_root("DetachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    env.assert_denied(of_role, "ListRoles")
    env.as_root("DeleteRole", RoleName=role)
    env.as_root(
        "CreateRole",
        RoleName=role,
        Path="/ops/",
        AssumeRolePolicyDocument=trust_policy({"AWS": env.arn("root")}, "sts:AssumeRole"),
    )
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    response = env.call(of_role, "ListRoles")
    assert not response.ok, "a session of the deleted role still works"


@both_protocols
def test_sessions_without_mfa_cannot_call_iam(env):
    """Neither a user's session without MFA nor a federated user can call IAM."""
    boss = env.user(EVERYTHING)
    plain = env.session(env.assert_allowed(boss, "GetSessionToken"))
    guest = env.session(
        env.assert_allowed(
            boss, "GetFederationToken", Name="guest", Policy=policy_document(EVERYTHING)
        )
    )
    for session in (plain, guest):
        for operation, extra in (
            ("ListRoles", {}),
            ("CreateAccessKey", {"UserName": boss.name}),
            ("CreateUser", {"UserName": "x"}),
        ):
            response = env.call(session, operation, **extra)
            assert response.code in ("InvalidClientTokenId", "INVALID_CLIENT_TOKEN_ID"), (
                f"{operation}: {response}"
            )
        env.assert_denied(
            session, "GetFederationToken", Name="guest", Policy=policy_document(EVERYTHING)
        )


@both_protocols
def test_deny_by_principal_arn_covers_role_sessions(env):
    """A deny on a role's `aws:PrincipalArn` applies to its sessions with any operator."""
    role = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    arn, eve = env.arn(f"role/ops/{role}"), env.user({"Action": "sts:AssumeRole"})
    session = env.session(env.assert_allowed(eve, "AssumeRole", RoleArn=arn, **SESSION_NAME))
    env.assert_allowed(session, "ListRoles")
    for operator, named in (
        ("ArnEquals", arn),
        ("StringEquals", arn),
        ("ArnLike", "arn:*:iam::*:role/ops/*"),
    ):
        no = policy_document(deny("aws:PrincipalArn", named, operator=operator))
        env.as_root("PutRolePolicy", RoleName=role, PolicyName="No", PolicyDocument=no)
        env.assert_denied(session, "ListRoles")


@both_protocols
def test_federated_user_without_policy_has_no_permissions(env):
    """A federated user inherits nothing from the user that created it."""
    eve = env.user(EVERYTHING)
    guest = env.session(env.assert_allowed(eve, "GetFederationToken", Name="guest"))
    assert env.is_authorized(eve, "", "s3:GetObject") and not env.is_authorized(
        guest, "", "s3:GetObject"
    )


@both_protocols
def test_revoke_older_sessions_applies_after_earlier_revocation(env):
    """`AWSRevokeOlderSessions` also revokes a session issued right after RevokeSessionsBefore."""
    role = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    arn, eve = env.arn(f"role/ops/{role}"), env.user({"Action": "sts:AssumeRole"})
    env.root.call_ok("QuarantineService/RevokeSessionsBefore", role_arn=arn)
    session = env.session(env.assert_allowed(eve, "AssumeRole", RoleArn=arn, **SESSION_NAME))
    env.assert_allowed(session, "ListRoles")
    # The issue time may be rounded up, but must not be far past the revocation time.
    cutoff = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=2)
    older = policy_document(
        deny("aws:TokenIssueTime", cutoff.strftime("%Y-%m-%dT%H:%M:%SZ"), operator="DateLessThan")
    )
    env.as_root(
        "PutRolePolicy", RoleName=role, PolicyName="AWSRevokeOlderSessions", PolicyDocument=older
    )
    env.assert_denied(session, "ListRoles")


@both_protocols
def test_session_with_managed_policy_can_identify_itself(env):
    """A session limited by the ARN of an AWS managed policy can call GetCallerIdentity."""
    role = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    eve = env.user({"Action": "sts:AssumeRole"})
    few = [{"arn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}]
    session = env.session(eve.call_ok("sts AssumeRole", **request, PolicyArns=few))
    env.assert_allowed(session, "GetCallerIdentity")


@both_protocols
def test_session_token_is_bound_to_its_key_id(env):
    """A session cannot evade a quarantine by presenting another access key ID."""
    role = env.role("Admin", trusted="root")
    boss, eve = env.user(EVERYTHING), env.user({"Action": "sts:AssumeRole"})
    own = env.session(
        env.assert_allowed(eve, "AssumeRole", RoleArn=env.arn(f"role/ops/{role}"), **SESSION_NAME)
    ).key
    for name in (own.id[:12] + "A" * 8, boss.key.id, env.root.key.id, own.id.lower()):
        response = env.call(
            env.caller(Key(name, own.secret, own.token), "session"), "GetCallerIdentity"
        )
        assert response.code in ("InvalidClientTokenId", "INVALID_CLIENT_TOKEN_ID"), response
    response = env.call(
        env.caller(Key(boss.key.id, boss.key.secret, own.token), "session"), "GetCallerIdentity"
    )
    assert not response.ok, "a long-term key with the token of a session"


@boto3_only
def test_cluster_key_alone_cannot_forge_a_session(env):
    """Read replicas have the cluster key, so a session also needs a voter's signature."""
    created = env.as_root("GetUser")["User"]["CreateDate"]
    thief = env.caller(forge_session(env, created + datetime.timedelta(seconds=5)), "thief")
    response = thief.call("sts GetCallerIdentity")
    assert not response.ok, f"authenticated as {response.body['Arn']}"


@grpc_only
def test_open_calls_fail_after_the_caller_is_deleted(env):
    """A call that was opened before its caller was deleted is rejected once its body arrives."""
    admin = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=admin, PolicyArn=ADMIN)
    arn, colleague, eve = env.arn(f"role/ops/{admin}"), env.user(), env.user(EVERYTHING)
    quarantine = {
        "target": {"principal_arn": colleague.arn},
        "reason": "a test",
        "duration": "3600s",
    }
    requests = {
        "StsService/AssumeRole": {"role_arn": arn, "role_session_name": "work"},
        "QuarantineService/Quarantine": quarantine,
        "QuarantineService/RevokeSessionsBefore": {"role_arn": arn},
        "QuarantineService/ListQuarantines": {},
        "AccountService/ListAccounts": {},
        "ClusterService/DescribeNode": {},
        "IamService/ListUsers": {},
        "IamService/CreateUser": {"user_name": env.unique("New")},
    }
    opened = {
        operation: OpenCall(eve, operation, message) for operation, message in requests.items()
    }
    # Streams of one connection arrive in order, so by this response the node has all the headers.
    assert OpenCall(eve, "IamService/ListUsers", {}).send().ok
    env.as_root("DeleteAccessKey", UserName=eve.name, AccessKeyId=eve.key.id)
    env.as_root("DeleteUserPolicy", UserName=eve.name, PolicyName="Own")
    env.as_root("DeleteUser", UserName=eve.name)
    assert not env.call(eve, "GetCallerIdentity").ok
    accepted = [operation for operation, call in opened.items() if call.send().ok]
    assert not accepted, f"accepted from a deleted user: {' '.join(accepted)}"
