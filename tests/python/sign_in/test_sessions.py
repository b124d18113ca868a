"""Browser sessions: expiry, revocation, partitions and web attacks."""

import re
import ssl
import urllib.parse

import httpx
import pytest

from support.cluster import ACCOUNT
from support.login_client import LoginClient
from support.sign_in import NEW_PASSWORD, PASSWORD, SESSION_COOKIE, Browser, fail_sign_ins, policy
from support.wait import wait_until


@pytest.fixture
def heal(cluster):
    """Reconnects all regions after the test."""
    yield
    cluster.tidegate("cluster", "heal")
    cluster.wait_until_serving()


def test_partitioned_region_rejects_sign_ins_and_keeps_its_sessions(cluster, heal):
    """Keycloak issue 47873."""
    remote = Browser(cluster, "n5").signed_in(cluster.create_user("dora"))
    cluster.tidegate("cluster", "partition", "ap-southeast-2")
    wait_until(lambda: Browser(cluster, "n5").sign_in("nobody").status == 503, "n5 is partitioned")
    for name, password in (("dora", PASSWORD), ("dora", "wrong"), ("nobody", "wrong")):
        page = Browser(cluster, "n5").sign_in(name, password)
        assert page.status == 503 and "ap-southeast-2 cannot reach your account" in page.text, page
    assert remote.is_signed_in() and Browser(cluster, "n4").can_sign_in("dora")
    assert "this browser only" in remote.send("/signout", {}).heading and not remote.is_signed_in()


def test_role_session_survives_a_partition_and_expires_before_the_sign_in(cluster, heal):
    name = cluster.create_user("rosa")
    trust = {"Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/rosa"}, "Action": "sts:AssumeRole"}
    cluster.iam.create_role(RoleName="hourly", AssumeRolePolicyDocument=policy(trust))
    link, active = f"/switchrole?account={ACCOUNT}&roleName=hourly", "Switch back to rosa"
    home, remote = (Browser(cluster, node).signed_in(name) for node in ("n1", "n5"))
    form = home.send(link).hidden
    assert home.send(link, form).status == remote.send(link, form).status == 303

    cluster.tidegate("cluster", "partition", "ap-southeast-2")
    wait_until(lambda: Browser(cluster, "n5").sign_in("nobody").status == 503, "n5 is partitioned")
    assert remote.send(link, form).heading == "You cannot switch roles in this region"
    assert active in remote.send("/").text
    assert "this browser only" in remote.send("/switchrole/exit", {}).heading
    assert remote.is_signed_in() and active not in remote.send("/").text
    cluster.tidegate("cluster", "heal")

    for _ in range(5):
        assert active in home.send("/").text
        cluster.advance_clock(721)
    assert "Your role session has ended" in home.send("/").text


def test_session_expires_when_idle_and_after_twelve_hours(cluster):
    busy = Browser(cluster).signed_in(cluster.create_user("max", "iam:*"))
    idle = Browser(cluster).signed_in("max")
    cluster.advance_clock(600)
    assert busy.is_signed_in() and idle.send("/", x_tidegate_passive="1").status == 200
    assert (
        "why=fresh" in busy.send("/me/passkey").location
        and "why=fresh" in busy.send("/me/app", {}).location
    )
    cluster.advance_clock(600)
    assert busy.is_signed_in() and "why=idle" in idle.send("/").location
    for _ in range(49):
        cluster.advance_clock(840)
        assert "why=fresh" in busy.send("/me/app").location
    cluster.advance_clock(840)
    assert "why=ended" in busy.send("/").location


@pytest.mark.parametrize(
    "cause", ["sign-out", "new-sign-in", "password-change", "revoke", "quarantine", "no-password"]
)
def test_ended_session_is_rejected_in_other_regions(cluster, cause):
    name = cluster.create_user(f"ned-{cause}", "iam:ChangePassword")
    own = Browser(cluster).signed_in(name)
    attacker = own.at("n5")
    assert attacker.is_signed_in()
    match cause:
        case "sign-out":
            own.send("/signout", {})
        case "new-sign-in":
            own.sign_in(name)
        case "password-change":
            own.send("/me/password", {"old": PASSWORD, "new": PASSWORD, "again": PASSWORD})
        case "revoke":
            cluster.tidegate("sign-in", "revoke", name)
        case "quarantine":
            arn = f"arn:aws:iam::{ACCOUNT}:user/{name}"
            added = cluster.tidegate_json("quarantine", "add", arn, "--reason", "test")
            assert not Browser(cluster).can_sign_in(name)
            cluster.tidegate("quarantine", "lift", added["accepted"]["quarantine_id"], "--at", "n1")
            cluster.advance_clock(1)
        case "no-password":
            cluster.iam.delete_login_profile(UserName=name)
    wait_until(lambda: "why=ended" in attacker.send("/").location, "the copied cookie is rejected")
    if cause != "no-password":
        assert Browser(cluster).can_sign_in(name)


def test_session_follows_a_rename_but_not_a_reused_name(cluster):
    browser = Browser(cluster, "n5").signed_in(cluster.create_user("zoe"))
    cluster.iam.update_user(UserName="zoe", NewUserName="abi")
    wait_until(lambda: browser.send("/").heading == "Signed in as abi", "n5 has the new name")
    fail_sign_ins(Browser(cluster), "abi", 5)
    cluster.iam.delete_login_profile(UserName="abi")
    cluster.iam.delete_user(UserName="abi")
    assert (
        Browser(cluster, "n5").can_sign_in(cluster.create_user("abi"))
        and not browser.is_signed_in()
    )


def test_fixation_csrf_framing_and_open_redirects_fail(cluster):
    mallory = Browser(cluster).signed_in(cluster.create_user("mallory"))
    victim = mallory.at("n1")
    page = victim.sign_in(cluster.create_user("olga", "iam:*"))
    assert victim.is_signed_in() and not mallory.is_signed_in()
    assert all(
        re.match("__Host-.*; Path=/; Secure; HttpOnly", line)
        for line in page.headers.get_all("set-cookie")
    )
    assert any(
        line.startswith(SESSION_COOKIE) and "SameSite=Lax" in line
        for line in page.headers.get_all("set-cookie")
    )
    for path in (
        "/signin",
        "/signout",
        "/me/password",
        "/me/app",
        "/v1/authorize",
        f"/signin/saml/{ACCOUNT}/x",
        "/samlx",
    ):
        for origin in ("", "null", "https://evil.example", cluster.console_url("n2")):
            assert victim.send(path, {}, origin=origin).status == 403, (path, origin)
    victim.send("/signout")
    assert victim.is_signed_in()
    for path in ("/signin", "/me/app", LoginClient(victim).path()):
        assert "frame-ancestors 'none'" in victim.send(path).headers["content-security-policy"]
    for target in (
        "//evil.example",
        "https://evil.example",
        "/\\evil.example",
        "/\t/evil.example",
        "/users",
    ):
        victim.send("/signin?" + urllib.parse.urlencode({"next": target}))
        assert victim.sign_in("olga").location == (target if target == "/users" else "/")
    for uri in (
        "https://evil.example/oauth/callback",
        "http://127.0.0.1:1@evil.example/oauth/callback",
        "http://127.0.0.1.evil.example:1/oauth/callback",
    ):
        assert (
            victim.send(LoginClient(victim).path(redirect_uri=uri), {"answer": "no"}).status == 400
        )
    assert "<b>x" not in Browser(cluster).sign_in('"><b>x').text
    trust = ssl.create_default_context(cafile=cluster.profile["ca"])
    cookie = victim.cookies[SESSION_COOKIE]
    response = httpx.post(
        cluster.endpoint("n1")["aws"],
        content="Action=GetUser&Version=2010-05-08",
        headers={"cookie": f"{SESSION_COOKIE}={cookie}"},
        verify=trust,
    )
    assert "MissingAuthenticationToken" in response.text
    assert "iam:EnableMFADevice" in Browser(cluster).signed_in("mallory").send("/me/passkey").text


def test_query_parameters_cannot_override_form_fields(cluster):
    browser = Browser(cluster).signed_in(cluster.create_user("tom", "signin:*", "iam:*"))
    path = LoginClient(browser).path(answer="yes")
    for padding in range(20, 40):
        assert (
            "access_denied"
            in browser.send(
                path + "&x" * padding, browser.send(path).hidden | {"answer": "no"}
            ).location
        )
    browser.send(
        "/me/password?new=Evil-0123&again=Evil-0123" + "&x" * 29,
        {"old": PASSWORD, "new": NEW_PASSWORD, "again": NEW_PASSWORD},
    )
    assert browser.can_sign_in("tom", NEW_PASSWORD)
