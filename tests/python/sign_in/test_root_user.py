"""Deleting and recovering the password of a root user."""

import json

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from support.aws import assert_error
from support.cluster import ACCOUNT, Profile
from support.login_client import session_client
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, policy
from support.wait import wait_until

MISMATCH = "Incorrect account or code"


def test_management_account_deletes_a_root_password_with_assume_root(cluster):
    saved, email = cluster.folder / "mall.toml", "owner@mall.example"
    account = cluster.tidegate_json("account", "create", "mall", email, "--save-profile", saved)[
        "account"
    ]["id"]
    (cluster.folder / "password").write_text(PASSWORD + "\n")
    cluster.advance_clock(1)
    cluster.tidegate_json(
        "sign-in",
        "root-password",
        cluster.folder / "password",
        env={"TIDEGATE_PROFILE": str(saved)},
    )
    own = Profile(saved).client("iam", path="/strong")
    own.create_account_alias(AccountAlias="mall")
    own.create_user(UserName="clerk")
    own.create_login_profile(UserName="clerk", Password=PASSWORD)
    wait_until(lambda: Browser(cluster).can_sign_in("clerk", account="mall"), "the alias works")
    # Like the root user, a role has no user name, but it must not be treated as the root user.
    role = own.create_role(
        RoleName="all",
        AssumeRolePolicyDocument=policy(
            {"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}
        ),
    )["Role"]["Arn"]
    own.attach_role_policy(RoleName="all", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    key = cluster.iam.create_access_key(UserName=cluster.create_user("opal", "sts:*"))["AccessKey"]
    sts = cluster.client("sts", "n1", "/strong", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
    administrator = session_client(
        cluster, sts.assume_role(RoleArn=role, RoleSessionName="try"), "iam"
    )
    for call in (administrator.get_login_profile, administrator.delete_login_profile):
        assert_error("ValidationError", 400, call)
    browser = Browser(cluster).signed_in(email)
    organizations = cluster.client("organizations")
    organization = organizations.create_organization()["Organization"]["Id"]
    organizations.enable_aws_service_access(ServicePrincipal="iam.amazonaws.com")
    cluster.tidegate("account", "join-organization", account, organization)
    cluster.iam.enable_organizations_root_credentials_management()
    cluster.iam.enable_organizations_root_sessions()
    task = {"arn": "arn:aws:iam::aws:policy/root-task/IAMDeleteRootUserCredentials"}
    root = session_client(
        cluster, sts.assume_root(TargetPrincipal=account, TaskPolicyArn=task), "iam"
    )
    assert root.get_login_profile()["LoginProfile"]["UserName"] == "mall"
    root.delete_login_profile()
    for call in (root.get_login_profile, root.delete_login_profile):
        assert_error("NoSuchEntity", 404, call)
    wait_until(lambda: not browser.is_signed_in(), "the root session ends")
    assert not Browser(cluster).can_sign_in(email)


def test_root_recovery_requires_recovery_key_and_24_hour_wait(cluster):
    saved = cluster.folder / "acme.toml"
    email = "owner@acme.example"
    key = cluster.data / "recovery.pem"
    account = cluster.tidegate_json("account", "create", "acme", email, "--save-profile", saved)[
        "account"
    ]["id"]
    root = {"env": {"TIDEGATE_PROFILE": str(saved)}}
    (cluster.folder / "password").write_text(PASSWORD + "\n")
    cluster.advance_clock(1)
    cluster.tidegate_json("sign-in", "root-password", cluster.folder / "password", **root)
    browser, anonymous = Browser(cluster).signed_in(email), Browser(cluster, "n5")

    def complete(code, of=account):
        return anonymous.send(
            "/signin/recover",
            {"account": of, "code": code, "new": NEW_PASSWORD, "again": NEW_PASSWORD},
        )

    # Recovery fails with the email address, an unrelated key, or a node's key.
    assert MISMATCH in complete("").text and MISMATCH in complete("", email).text
    assert anonymous.send("/v1/root-recovery", {"account": account, "email": email}).status == 403
    pem = ed25519.Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (cluster.folder / "other.pem").write_bytes(pem)
    assert (
        "is not signed with this cluster's recovery key"
        in cluster.tidegate(
            "recover-root", ACCOUNT, "--recovery-key", cluster.folder / "other.pem", code=1, **root
        ).stderr
    )
    cluster.tidegate(
        "recover-root", account, "--recovery-key", cluster.data / "n1/node.key", code=1
    )
    created = cluster.tidegate_json(
        "quarantine", "add", Profile(saved).profile["access_key_id"], "--reason", "test"
    )
    assert "password of the root user" in json.dumps(created), created
    cluster.tidegate_json(
        "quarantine", "lift", created["accepted"]["quarantine_id"], "--account", account
    )
    cluster.advance_clock(1)
    canceled = cluster.tidegate_json("recover-root", account, "--recovery-key", key)["code"]
    assert "has started a root user recovery" in browser.send("/").text
    cluster.tidegate_json("sign-in", "cancel-recovery", **root)
    assert MISMATCH in complete(canceled).text
    code = cluster.tidegate_json("recover-root", account, "--recovery-key", key)["code"]
    cluster.wait_for_record("Alarm", "RootRecovery", account)
    cluster.advance_clock(23 * 3600)
    assert "waiting period ends" in complete(code).text
    cluster.advance_clock(3600)
    keys = Profile(saved).client("sts", path="/strong")
    session = session_client(cluster, keys.get_session_token())
    browser.signed_in(email)
    assert MISMATCH in complete(code, ACCOUNT).text
    assert complete(code).status == 303 and MISMATCH in complete(code).text
    wait_until(lambda: not browser.is_signed_in(), "the root session ends")
    for client in (keys, session):
        assert_error("InvalidClientTokenId", 403, client.get_caller_identity)
    assert not anonymous.can_sign_in(email) and anonymous.can_sign_in(email, NEW_PASSWORD)
