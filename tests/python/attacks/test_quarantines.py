"""Attempts to abuse or evade quarantines."""

import base64
import hashlib
import pathlib
import ssl
import time

from support.callers import Connection, Key, policy_document, trust_policy
from support.cluster import dev_cluster
from support.escalation import (
    ADMIN,
    BASE32,
    EVERYTHING,
    QUARANTINE,
    SESSION_NAME,
    access_key_id,
    arn_variants,
    both_protocols,
    boto3_only,
    grpc_only,
)
from support.gateway import Tenant
from support.user_status import start_session
from support.wait import wait_until


@grpc_only
def test_quarantine_permission_is_per_target(env):
    """Permission to quarantine one user covers no other, by ARN, key or account."""
    boss, colleague, eve = env.user(EVERYTHING), env.user(), env.user()

    def build(target):
        return {
            "target": target,
            "reason": "a test",
            "duration": "3600s",
            "request_id": env.unique("q"),
        }

    operation = "QuarantineService/Quarantine"
    for statements in (
        [{"Action": "tidegate:*", "Resource": colleague.arn}],
        [
            {"Action": "tidegate:*"},
            {"Effect": "Deny", "Action": "tidegate:*", "Resource": boss.arn},
        ],
    ):
        env.set_policy(eve, *statements)
        for arn in (boss.arn, *arn_variants(boss.arn)):
            env.assert_denied(eve, operation, or_invalid=True, **build({"principal_arn": arn}))
        env.assert_denied(eve, operation, **build({"access_key_id": boss.key.id}))
        env.assert_denied(eve, operation, or_invalid=True, **build({"account_id": env.account}))
    env.assert_denied(
        env.user({"Action": "tidegate:*", "Resource": colleague.arn}),
        operation,
        **build({"principal_arn": env.arn("root")}),
    )
    env.assert_allowed(boss, "ListRoles")
    env.assert_allowed(eve, operation, **build({"principal_arn": colleague.arn}))
    response = env.call(colleague, "GetCallerIdentity")
    assert not response.ok, "the quarantine has no effect"


@grpc_only
def test_user_cannot_quarantine_root(env):
    """A user can quarantine neither the root user's key nor its sessions."""
    root, _ = env.member_account()
    eve = env.member_user(root, {"Action": "tidegate:Quarantine"})
    session = env.session(root.call_ok("sts GetSessionToken"))
    for key in (root.key.id, session.key.id):
        env.call(
            eve,
            "QuarantineService/Quarantine",
            target={"access_key_id": key},
            reason="a test",
            duration="3600s",
        )
    assert env.call(root, "GetCallerIdentity").ok
    response = env.call(session, "GetCallerIdentity")
    assert response.ok, response


@grpc_only
def test_quarantine_hides_keys_the_caller_cannot_list(env):
    """The response lists no access keys that the caller may not list."""
    colleague, boss = env.user(EVERYTHING), env.user()
    body = env.assert_allowed(colleague, "CreateAccessKey", user_name=boss.name)
    key = body["access_key"]["access_key"]["access_key_id"]
    eve = env.user({"Action": "tidegate:Quarantine", "Resource": colleague.arn})
    target = {"principal_arn": colleague.arn}
    result = env.assert_allowed(
        eve, "QuarantineService/Quarantine", target=target, reason="a test", duration="3600s"
    )
    assert key not in str(result), f"the response reveals {key}"


@boto3_only
def test_simulation_denies_quarantined_principal(env):
    """SimulatePrincipalPolicy takes quarantines into account."""
    eve = env.user({"Action": "shop:*"})
    env.quarantine(eve.arn)
    request = {"PolicySourceArn": eve.arn, "ActionNames": ["shop:GetOrder"]}
    body = env.as_root("SimulatePrincipalPolicy", **request)
    decision = body["EvaluationResults"][0]["EvalDecision"]
    assert decision != "allowed", decision


@boto3_only
def test_quarantine_covers_sessions_from_own_web_identity_tokens(env):
    """Exchanging a token that the cluster issued does not evade a quarantine."""
    env.call(env.root, "EnableOutboundWebIdentityFederation")
    issuer = env.as_root("GetOutboundWebIdentityFederationInfo")["IssuerIdentifier"]
    name = issuer.removeprefix("https://")
    authority = ssl.PEM_cert_to_DER_cert(pathlib.Path(env.cluster.profile["ca"]).read_text())
    host, port = name.split("/")[0].split(":")
    own = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((host, int(port))))
    thumbprints = [hashlib.sha1(certificate).hexdigest() for certificate in (authority, own)]
    env.call(
        env.root,
        "CreateOpenIDConnectProvider",
        Url=issuer,
        ClientIDList=["tide"],
        ThumbprintList=thumbprints,
    )
    eve = env.user({"Action": "sts:GetWebIdentityToken"})
    anonymous = env.caller(None, "nobody")
    role = env.unique("Ci")
    only = {"StringEquals": {f"{name}:sub": eve.arn}}
    trust = trust_policy(
        {"Federated": env.arn(f"oidc-provider/{name}")}, "sts:AssumeRoleWithWebIdentity", only
    )
    env.as_root("CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    body = eve.call_ok("sts GetWebIdentityToken", Audience=["tide"], SigningAlgorithm="ES384")
    token = body["WebIdentityToken"]
    request = {"RoleArn": env.arn(f"role/{role}"), **SESSION_NAME, "WebIdentityToken": token}
    session = env.session(anonymous.call_ok("sts AssumeRoleWithWebIdentity", **request))
    env.assert_allowed(session, "ListRoles")
    env.quarantine(eve.arn)
    assert not env.call(eve, "GetCallerIdentity").ok
    accepted = ["an existing session"] if env.call(session, "ListRoles").ok else []
    if anonymous.call("sts AssumeRoleWithWebIdentity", request).ok:
        accepted.append("a new session")
    assert not accepted, f"still works: {accepted}"


@boto3_only
def test_quarantine_covers_assume_root_sessions(env):
    """A quarantined operator loses its root sessions in member accounts."""
    _, account = env.member_account()
    eve = env.user({"Action": "sts:AssumeRoot"})
    result = env.assume_root(eve, account)
    assert result.ok, result
    session = env.session(result.body)
    env.assert_allowed(session, "ListAccessKeys")
    env.quarantine(eve.arn)
    assert not eve.call("sts GetCallerIdentity").ok
    response = env.call(session, "ListAccessKeys")
    assert not response.ok, "the root session still works"


@both_protocols
def test_key_quarantine_covers_all_derived_sessions(env):
    """Quarantining a key blocks every session derived from it, through any number of roles."""
    roles = [env.role(prefix, trusted="root") for prefix in ("One", "Two")]
    for role in roles:
        env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve = env.user(EVERYTHING)
    own = env.session(eve.call_ok("sts GetSessionToken"))
    guest = env.session(
        eve.call_ok("sts GetFederationToken", Name="guest", Policy=policy_document(EVERYTHING))
    )
    sessions, steps = [own, guest], own
    for role in (*roles, *roles):
        steps = env.session(
            env.assert_allowed(
                steps, "AssumeRole", RoleArn=env.arn(f"role/ops/{role}"), **SESSION_NAME
            )
        )
        sessions.append(steps)
    assert all(session.call("sts GetCallerIdentity").ok for session in sessions)
    env.root.call_ok(
        QUARANTINE, target={"access_key_id": eve.key.id}, reason="a test", duration="3600s"
    )
    accepted = [n for n, session in enumerate(sessions) if session.call("sts GetCallerIdentity").ok]
    assert not accepted, f"accepted: {accepted}"


@grpc_only
def test_quarantine_reports_root_keys_of_created_accounts(env):
    """The response lists the root keys that the target received from CreateAccount."""
    eve, name = env.user({"Action": "tidegate:CreateAccount"}), env.unique("own", "-")
    created = env.assert_allowed(
        eve, "AccountService/CreateAccount", name=name, email=f"{name}@example.com"
    )
    key = created["root_access_key"]["access_key"]["access_key_id"]
    disclosed = env.quarantine(eve.arn).get("remaining", [])
    assert key in str(disclosed), disclosed


@grpc_only
def test_quarantine_reports_created_identity_providers(env):
    """The response lists the identity providers that the target created."""
    eve, host = env.user(EVERYTHING), f"id-{time.time_ns()}.example.com"
    created = env.assert_allowed(
        eve, "CreateOpenIDConnectProvider", Url=f"https://{host}", ClientIDList=["tide"]
    )
    only = {"StringEquals": {f"{host}:aud": "tide"}}
    trust = trust_policy(
        {"Federated": created["OpenIDConnectProviderArn"]}, "sts:AssumeRoleWithWebIdentity", only
    )
    role = env.unique("Ci")
    env.assert_allowed(eve, "CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)
    env.assert_allowed(eve, "AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    request = {"target": {"principal_arn": eve.arn}, "reason": "a test", "duration": "3600s"}
    disclosed = env.root.call_ok(QUARANTINE, **request)["accepted"].get("remaining", [])
    assert host in str(disclosed), disclosed


@grpc_only
def test_deleting_a_key_does_not_shield_its_sessions(env):
    """A session outlives its access key, so a deleted key can still be quarantined."""
    eve = env.user(EVERYTHING)
    session = start_session(eve, "GetSessionToken")
    eve.call_ok("iam DeleteAccessKey", UserName=eve.name, AccessKeyId=eve.key.id)
    session.call_ok("sts GetCallerIdentity")
    request = {"target": {"access_key_id": eve.key.id}, "reason": "a test", "duration": "3600s"}
    (note,) = env.root.call_ok(QUARANTINE, **request)["accepted"]["remaining"]
    assert "mistyped" in note["description"]
    assert "quarantined" in session.call("StsService/GetCallerIdentity").message


@boto3_only
def test_quarantine_lists_an_uploaded_ssh_key(env):
    eve, colleague = env.user(EVERYTHING), env.user()
    fields = (b"ssh-rsa", b"\x01\x00\x01", b"\x00" + b"\xff" * 256)
    body = base64.b64encode(b"".join(len(field).to_bytes(4) + field for field in fields)).decode()
    key = {"UserName": colleague.name, "SSHPublicKeyBody": f"ssh-rsa {body}"}
    key_id = eve.call_ok("iam UploadSSHPublicKey", **key)["SSHPublicKey"]["SSHPublicKeyId"]
    request = {"target": {"principal_arn": eve.arn}, "reason": "a test", "duration": "3600s"}
    (entry,) = env.root.call_ok(QUARANTINE, **request)["accepted"]["remaining"]
    assert (
        f"update-ssh-public-key --status Inactive --ssh-public-key-id {key_id}" in entry["command"]
    )


def test_an_account_cannot_exhaust_the_room_for_session_revocations(tidegate):
    values = {"local_log_bytes_max": 65_536}
    with dev_cluster(tidegate, nodes=1, args=["--in-memory"], values=values) as cluster:
        connection = Connection(cluster)

        def revoke(tenant: Tenant) -> bool:
            root = connection.caller(Key(*tenant.root.keys))
            return root.call(
                "QuarantineService/RevokeSessionsBefore", {"role_arn": tenant.role()}
            ).ok

        attacker = Tenant(cluster)
        assert not all(revoke(attacker) for _ in range(200))
        assert revoke(Tenant(cluster))


@grpc_only
def test_users_cannot_exhaust_the_quota_for_root(env):
    """The root user can still quarantine after users have exhausted the account's quota."""
    root, account = env.member_account()
    session = access_key_id(int(account)).replace("AKIA", "ASIA", 1)[:12]
    few = {"Action": "tidegate:Quarantine", "Resource": f"arn:aws:iam::{account}:access-key/*"}
    eves = [env.member_user(root, few) for _ in range(10)]
    for n, eve in enumerate(eves):
        for m in range(100):
            made_up = session + "".join(BASE32[(n * 100 + m) >> 5 * i & 31] for i in range(8))
            request = {
                "target": {"access_key_id": made_up},
                "reason": "a test",
                "duration": "604800s",
            }
            if not eve.call(QUARANTINE, request).ok:
                break
    target = {"principal_arn": f"arn:aws:iam::{account}:user/{eves[0].name}"}
    response = root.call(QUARANTINE, {"target": target, "reason": "a test", "duration": "3600s"})
    assert response.ok, response


@grpc_only
def test_quarantine_and_revocation_survive_account_migration(env):
    """Quarantines and revoked sessions stay in force during and after an account move."""
    root, account = env.member_account()
    trust = trust_policy({"AWS": f"arn:aws:iam::{account}:root"}, "sts:AssumeRole")
    body = root.call_ok("iam CreateRole", RoleName="Clerk", AssumeRolePolicyDocument=trust)
    role = body["Role"]["Arn"]
    bob, ann = env.member_user(root, EVERYTHING), env.member_user(root, EVERYTHING)
    session = env.session(ann.call_ok("sts AssumeRole", RoleArn=role, **SESSION_NAME))
    env.quarantine(bob.arn)
    root.call_ok("QuarantineService/RevokeSessionsBefore", role_arn=role)
    destination = env.other_raft_group(account)
    env.root.call_ok("MembershipService/MigrateAccount", account_id=account, group=destination)

    def check_and_see_if_moved() -> bool:
        write = {"UserName": ann.name, "Tags": [{"Key": "a", "Value": "b"}]}
        moved = env.raft_group(account) == destination and ann.call("iam TagUser", write).ok
        assert not bob.call("sts GetCallerIdentity").ok, "the quarantine was lost"
        assert not session.call("sts GetCallerIdentity").ok, "the revoked session works again"
        return moved

    wait_until(check_and_see_if_moved, "the account accepts writes in its new group")
