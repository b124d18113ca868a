"""Authorization codes and refresh tokens of `aws login`."""

import copy
import datetime

from support.aws import assert_error
from support.cluster import ACCOUNT, NODES
from support.login_client import LoginClient, session_client
from support.sign_in import (
    NEW_PASSWORD,
    SESSION_COOKIE,
    Browser,
    concurrently,
    policy,
    totp,
    user_with_mfa,
)


def test_authorization_code_is_single_use_and_expires(cluster):
    browser = Browser(cluster).signed_in(cluster.create_user("pia"))
    assert not LoginClient(browser).consent().code
    cluster.allow("pia", {"Action": ["signin:*", "iam:GetUser"], "Resource": "*"})
    cli, late = LoginClient(browser).consent(), LoginClient(browser).consent()
    assert cli.redeem("x" * 64) == "AUTHCODE_EXPIRED" and cli.redeem() == "ok"
    assert "PasswordLastUsed" in cli.client("iam").get_user()["User"]
    assert cli.redeem() == "AUTHCODE_EXPIRED"
    assert_error("InvalidClientTokenId", 403, cli.client("iam").get_user)
    cluster.advance_clock(301)
    assert late.redeem() == "AUTHCODE_EXPIRED"


def test_refresh_token_reuse_revokes_derived_sessions(cluster):
    owner = LoginClient(
        Browser(cluster).signed_in(cluster.create_user("quin", "signin:*", "sts:AssumeRole"))
    ).login()
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    role = cluster.iam.create_role(RoleName="loot", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    keyless = LoginClient(owner.browser)
    keyless.tokens = owner.tokens
    assert keyless.refresh() == "TOKEN_EXPIRED"
    copies = [copy.copy(owner) for _ in NODES]
    assert set(concurrently(5, lambda n: copies[n].refresh(NODES[n]))) == {"ok"}
    attacker = copies[0]
    assert all(other.tokens == attacker.tokens != owner.tokens for other in copies)
    loot = session_client(
        cluster, attacker.client("sts").assume_role(RoleArn=role, RoleSessionName="attacker")
    )
    loot.get_caller_identity()
    assert attacker.refresh() == "ok"
    assert owner.refresh() == attacker.refresh() == "TOKEN_EXPIRED"
    assert_error("InvalidClientTokenId", 403, loot.get_caller_identity)
    cluster.wait_for_record("Alarm", "TokenReused", "quin")


def test_credentials_cannot_assume_a_role_for_more_than_an_hour(cluster):
    user = cluster.create_user("ravi", "signin:*", "sts:AssumeRole")
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    created = cluster.iam.create_role(
        RoleName="long", AssumeRolePolicyDocument=trust, MaxSessionDuration=7200
    )
    role = {"RoleArn": created["Role"]["Arn"], "RoleSessionName": "long"}
    sts = LoginClient(Browser(cluster).signed_in(user)).login().client("sts")
    assert sts.assume_role(**role, DurationSeconds=3600)
    assert "1 hour session limit" in assert_error(
        "ValidationError", 400, sts.assume_role, **role, DurationSeconds=7200
    )


def test_lost_refresh_responses_can_be_retried(cluster):
    browser = Browser(cluster).signed_in(cluster.create_user("lou", "signin:*"))
    cli, robbed = LoginClient(browser).login(), LoginClient(browser).login()
    thief = copy.copy(robbed)
    assert thief.refresh() == "ok"
    issued = set()
    for _ in range(3):
        # Processes that share a cache file retry at the same time, and none saves the response.
        copies = [copy.copy(cli) for _ in range(3)]
        assert set(concurrently(3, lambda n: copies[n].refresh(NODES[n + 1]))) == {"ok"}
        issued |= {other.tokens["refreshToken"] for other in copies}
        cluster.advance_clock(35)
    assert len(issued) == 3
    assert cli.refresh() == cli.refresh() == "ok"
    cli.client("sts").get_caller_identity()
    cluster.wait_for_record("CreateOAuth2Token", "replacedUnusedToken", "user/lou")

    # The owner's retry invalidates the token that the thief received.
    assert robbed.refresh() == "ok"
    assert thief.refresh() == robbed.refresh() == "TOKEN_EXPIRED"
    cluster.wait_for_record("Alarm", "TokenReused", robbed.tokens["accessToken"]["accessKeyId"])
    assert cli.refresh() == "ok"


def test_old_session_cannot_create_or_reactivate_credentials(cluster):
    iam = (
        LoginClient(Browser(cluster).signed_in(cluster.create_user("yara", "signin:*", "iam:*")))
        .login()
        .client("iam")
    )

    def create():
        return iam.create_service_specific_credential(
            UserName="yara", ServiceName="codecommit.amazonaws.com"
        )

    create()
    key = cluster.iam.create_access_key(UserName="yara")["AccessKey"]["AccessKeyId"]
    cluster.advance_clock(301)
    assert_error("AccessDenied", 403, create)
    iam.update_access_key(AccessKeyId=key, Status="Inactive")
    assert_error(
        "AccessDenied", 403, lambda: iam.update_access_key(AccessKeyId=key, Status="Active")
    )


def test_attacker_cannot_evict_a_ticket_or_outlast_a_revocation(cluster):
    own, seed = user_with_mfa(cluster, "uma")
    ticket, cli = own.sign_in("uma").hidden, LoginClient(own).login()
    for _ in range(4):
        concurrently(9, lambda _: Browser(cluster).sign_in("uma"))
    other = own.at("n1")
    del other.cookies[SESSION_COOKIE]
    assert other.send("/signin/code", ticket | {"code": totp(seed, cluster.now())}).status == 303, (
        "the ticket was evicted"
    )
    cluster.advance_clock(300)
    assert "Sign in again" in assert_error("AccessDenied", 403, cli.client("iam").create_access_key)
    assert "Sign in again" in assert_error(
        "AccessDenied",
        403,
        cli.client("iam").update_login_profile,
        UserName="UMA",
        Password=NEW_PASSWORD,
    )
    cluster.tidegate(
        "sign-in", "revoke", "uma", "--session", own.send(cli.path()).hidden["session"]
    )
    assert cli.refresh() == "TOKEN_EXPIRED" and other.is_signed_in()


def test_refresh_reevaluates_policies_and_preserves_the_mfa_age(cluster):
    browser, seed = user_with_mfa(cluster, "rex")
    plain = LoginClient(browser).login()
    cli = LoginClient(browser.signed_in("rex", code=totp(seed, cluster.now()))).login()
    recent_mfa = {
        "Bool": {"aws:MultiFactorAuthPresent": "true"},
        "NumericLessThan": {"aws:MultiFactorAuthAge": "600"},
    }
    cluster.allow("rex", {"Action": "iam:GetUser", "Resource": "*", "Condition": recent_mfa})
    cli.client("iam").get_user()
    assert_error("AccessDenied", 403, plain.client("iam").get_user)
    assert cli.refresh() == "INSUFFICIENT_PERMISSIONS"
    cluster.allow(
        "rex",
        {"Action": "iam:GetUser", "Resource": "*", "Condition": recent_mfa},
        {"Action": ["signin:*", "iam:Deact*"], "Resource": "*"},
    )
    cluster.advance_clock(11 * 3600)
    assert cli.refresh() == "ok"
    assert_error("AccessDenied", 403, cli.client("iam").get_user)
    assert "Sign in again" in assert_error(
        "AccessDenied",
        403,
        cli.client("iam").deactivate_mfa_device,
        UserName="rex",
        SerialNumber=f"arn:aws:iam::{ACCOUNT}:mfa/rex",
    )
    cluster.advance_clock(3600)
    assert cli.refresh() == "TOKEN_EXPIRED"
    cli = LoginClient(browser.signed_in("rex", code=totp(seed, cluster.now()))).login()
    cluster.iam.update_login_profile(UserName="rex", Password=NEW_PASSWORD)
    assert cli.refresh() == "USER_CREDENTIALS_CHANGED"


def test_roles_assumed_from_a_sign_in_expire_with_it(cluster):
    account, keys = cluster.create_account("partner")
    iam = cluster.client("iam", path="/read-your-writes", keys=keys)
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": [ACCOUNT, account]}})
    role = iam.create_role(RoleName="long", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.attach_role_policy(RoleName="long", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    name = cluster.create_user("late", "signin:*", "sts:AssumeRole")
    cli = LoginClient(Browser(cluster).signed_in(name)).login()
    cluster.advance_clock(11 * 3600 + 1800)
    assert cli.refresh() == "ok"
    session = cluster.tidegate_json("sign-in", "sessions", name)["sessions"][0]
    end = datetime.datetime.fromisoformat(session["expires"])
    token = cli.tokens["accessToken"]
    keys = (token["accessKeyId"], token["secretAccessKey"])
    sts = cluster.client("sts", "n1", "/strong", keys, token["sessionToken"])
    # The second caller derives from a sign-in of another account.
    for _ in range(2):
        assumed = sts.assume_role(RoleArn=role, RoleSessionName="long")
        assert assumed["Credentials"]["Expiration"] <= end
        sts = session_client(cluster, assumed)
