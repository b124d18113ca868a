"""Switching to a role in the console, and back."""

import html
import itertools
import json
import re
import urllib.parse

import pytest

from support.audit import lookup_events
from support.cluster import ACCOUNT
from support.console import Console
from support.controlled_account import ControlledAccount
from support.sign_in import PASSWORD, Browser, Page, policy, totp
from support.wait import wait_until

pytestmark = pytest.mark.replicated


ROLE_COOKIE = "__Host-tidegate-role"
ENDED = "Your role session has ended"
DENIED = "You cannot switch to this role"
NUMBERS = itertools.count()


class Target(ControlledAccount):
    """An account whose roles trust the operator's account."""

    def create_role(self, trusted: str = ACCOUNT, condition=None, **options) -> str:
        name = f"Admin+{next(NUMBERS)}"
        trust = {"Principal": {"AWS": trusted}, "Action": "sts:AssumeRole"}
        trust |= {"Condition": condition} if condition else {}
        self.iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(trust), **options)
        everything = policy({"Action": "iam:*", "Resource": "*"})
        self.iam.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=everything)
        return name

    def session_arn(self, role: str, user: str) -> str:
        return f"arn:aws:sts::{self.id}:assumed-role/{role}/{user}"

    def wait_for_record(self, event: str, text: str) -> None:
        wait_until(
            lambda: text in str(lookup_events(self.cluster, keys=self.keys, EventName=event)),
            f"a record of {event} in the role's account",
        )


@pytest.fixture(scope="module")
def cluster(shared_cluster):
    return shared_cluster


@pytest.fixture(scope="module")
def target(cluster) -> Target:
    target = Target(cluster)
    target.iam.create_account_alias(AccountAlias="switch-target")
    return target


def new_user(cluster, node: str = "n1") -> tuple[str, Browser]:
    name = cluster.create_user(f"switcher{next(NUMBERS)}", "sts:AssumeRole", "iam:*", "signin:*")
    return name, Browser(cluster, node).signed_in(name)


def link(account: str, role: str, **more) -> str:
    return "/switchrole?" + urllib.parse.urlencode({"account": account, "roleName": role} | more)


def switch(browser: Browser, account: str, role: str, **more) -> Page:
    url = link(account, role, **more)
    return browser.send(url, browser.send(url).hidden)


def identity(browser: Browser) -> str:
    return html.unescape(re.search('data-identity="(.*?)"', browser.send("/live").text)[1])


def user_arn(name: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:user/{name}"


def group_form(browser: Browser, name: str) -> dict:
    rendered_for = browser.send("/groups").hidden["acting_as"]
    return {"acting_as": rendered_for, "Action": "CreateGroup", "GroupName": name}


@pytest.mark.parametrize("node", ["n1", "n5"])
def test_switches_to_another_account_and_back(cluster, target, node):
    role = target.create_role(Path="/team/", MaxSessionDuration=7200)
    name, browser = new_user(cluster, node)
    assert browser.send(link(target.id, role)).status == 200
    assert identity(browser) == user_arn(name)

    assert switch(browser, target.id, f"team/{role}", redirect_uri="/roles").location == "/roles"
    assert identity(browser) == identity(browser.at("n4")) == target.session_arn(role, name)
    assert browser.send("/groups", group_form(browser, name)).status == 303
    wait_until(lambda: name in str(target.iam.list_groups()), "the role's account has the group")

    before = browser.at(node)
    assert browser.send("/switchrole/exit", {}).location == "/"
    assert identity(browser) == identity(before) == user_arn(name)
    assert ENDED not in browser.send("/").text
    cluster.wait_for_record("AssumeRole", name, '"durationSeconds": 7200')
    for event in ("SwitchRole", "ExitRole"):
        cluster.wait_for_record(event, name, f"role/team/{role}")
        target.wait_for_record(event, f"role/team/{role}")


def test_link_survives_a_sign_in_and_accepts_an_alias(cluster, target):
    role, (name, _) = target.create_role(Path="/team/"), new_user(cluster)
    browser, url = Browser(cluster), link("switch-target", role, redirect_uri="//evil.example")
    browser.send(browser.send(url).location)
    assert browser.sign_in(name).location == url
    assert browser.send(url, browser.send(url).hidden).location == "/"
    assert identity(browser) == target.session_arn(role, name)


def test_second_switch_starts_from_the_user(cluster, target):
    name, browser = new_user(cluster)
    first, second = target.create_role(), target.create_role(user_arn(name))
    chained = target.create_role(f"arn:aws:iam::{target.id}:role/{first}")
    assert switch(browser, target.id, first).status == 303
    assert DENIED in switch(browser, target.id, chained).text
    assert identity(browser) == target.session_arn(first, name)
    assert switch(browser, target.id, second).status == 303
    assert identity(browser) == target.session_arn(second, name)


def test_denial_does_not_reveal_whether_the_role_exists(cluster, target):
    role = target.create_role(target.id, Path="/hidden/", MaxSessionDuration=7200)
    name, browser = new_user(cluster)
    pages = set()
    for account, entered in (
        (target.id, role),
        (target.id, "missing"),
        ("999999999999", role),
        ("no-such-alias", role),
    ):
        pages.add(switch(browser, account, entered).text.replace(account, "").replace(entered, ""))
    (page,) = pages
    assert DENIED in page and "not its name" in page
    for event in ("AssumeRole", "SwitchRole"):
        record = json.dumps(cluster.wait_for_record(event, name, target.id, role))
        assert "hidden" not in record and '"durationSeconds": 7200' not in record


def test_trust_policy_and_account_can_require_mfa(cluster, target):
    role = target.create_role(condition={"Bool": {"aws:MultiFactorAuthPresent": "true"}})
    (name, browser), strict = new_user(cluster), Target(cluster)
    roles = {target.id: role, strict.id: strict.create_role()}
    assert switch(browser, strict.id, roles[strict.id]).status == 303
    strict.set_controls(require_mfa=True)
    assert identity(browser) == user_arn(name)
    for account, role in roles.items():
        assert DENIED in switch(browser, account, role).text
    page = browser.send("/me/app")
    browser.send("/me/app", page.hidden | {"code": totp(page.codes[0], cluster.now())})
    codes = browser.send("/me/recovery-codes", {}).codes
    browser = Browser(cluster).signed_in(name, code=codes[0])
    for account, role in roles.items():
        assert switch(browser, account, role).status == 303
        assert account in identity(browser)


def test_role_does_not_return_when_its_account_stops_requiring_mfa(cluster):
    (name, browser), target = new_user(cluster), Target(cluster)
    role = target.create_role()
    switch(browser, target.id, role)
    target.set_controls(require_mfa=True)
    target.set_controls(require_mfa=False)
    assert identity(browser) == user_arn(name)
    switch(browser, target.id, role)
    assert identity(browser) == target.session_arn(role, name)


def test_form_runs_only_as_the_identity_that_rendered_it(cluster, target):
    role, (name, browser) = target.create_role(), new_user(cluster)
    as_user = group_form(browser, "misplaced")
    switch(browser, target.id, role)
    as_role = group_form(browser, "misplaced")
    for form in (as_user, as_user | {"acting_as": ""}):
        assert browser.send("/groups", form).status == 409
    browser.send("/switchrole/exit", {})
    page = browser.send("/groups", as_role)
    assert page.status == 409 and "Nothing was changed" in page.text, page
    assert "misplaced" not in str([iam.list_groups() for iam in (cluster.iam, target.iam)])

    forms = {url: browser.send(url).hidden for url in ("/me/app", link(target.id, role))}
    other = browser.signed_in(cluster.create_user(f"{name}-other", "sts:AssumeRole", "iam:*"))
    for url, form in forms.items():
        assert "Another user has signed in" in other.send(url, form).text
    assert role not in other.send("/switchrole").text


def test_own_pages_act_as_the_user_and_say_so(cluster, target):
    role, (name, browser) = target.create_role(), new_user(cluster)
    switch(browser, target.id, role)
    page = browser.send("/me/password")
    assert f"This page acts as {name}" in page.text and target.id in page.text, page
    new = dict.fromkeys(("new", "again"), PASSWORD * 2)
    assert browser.send("/me/password", page.hidden | new | {"old": PASSWORD}).status == 303
    assert not browser.is_signed_in()


@pytest.mark.parametrize("cause", ["quarantine", "revocation", "deletion"])
def test_user_returns_with_a_notice_when_the_role_ends(cluster, target, cause):
    role, (name, browser) = target.create_role(), new_user(cluster)
    switch(browser, target.id, role)
    form, arn = group_form(browser, "too-late"), f"arn:aws:iam::{target.id}:role/{role}"
    if cause == "quarantine":
        target.tidegate("quarantine", "add", arn, "--reason", "test")
    elif cause == "revocation":
        target.tidegate("quarantine", "revoke-sessions", arn)
    else:
        target.iam.delete_role_policy(RoleName=role, PolicyName="own")
        target.iam.delete_role(RoleName=role)
    wait_until(lambda: ENDED in browser.send("/").text, "the role session has ended")
    assert identity(browser) == user_arn(name)
    assert browser.send("/groups", form).status == 409
    browser.send("/switchrole/exit", {})
    assert ENDED not in browser.send("/").text


@pytest.mark.parametrize("cause", ["sign-out", "revocation", "quarantine"])
def test_role_ends_with_the_users_session(cluster, target, cause):
    role, (name, browser) = target.create_role(), new_user(cluster)
    switch(browser, target.id, role)
    stolen = browser.at("n1")
    assert stolen.is_signed_in()
    if cause == "sign-out":
        browser.send("/signout", {})
        assert not browser.cookies[ROLE_COOKIE]
    elif cause == "revocation":
        cluster.tidegate("sign-in", "revoke", name)
    else:
        cluster.tidegate("quarantine", "add", user_arn(name), "--reason", "test")
    wait_until(lambda: not stolen.is_signed_in(), "the session has ended")


def test_role_does_not_return_when_its_quarantine_is_lifted(cluster, target):
    role, (name, browser) = target.create_role(), new_user(cluster)
    switch(browser, target.id, role)
    arn = f"arn:aws:iam::{target.id}:role/{role}"
    added = target.tidegate("quarantine", "add", arn, "--reason", "test")
    target.tidegate("quarantine", "lift", added["accepted"]["quarantine_id"], "--wait")
    assert identity(browser) == user_arn(name)
    switch(browser, target.id, role)
    assert identity(browser) == target.session_arn(role, name)


def test_cookie_of_an_earlier_role_cannot_exit_the_active_one(cluster, target):
    first, second, (name, browser) = target.create_role(), target.create_role(), new_user(cluster)
    switch(browser, target.id, first)
    earlier = browser.at("n1")
    switch(browser, target.id, second)
    earlier.send("/switchrole/exit", {})
    assert identity(browser) == target.session_arn(second, name)


def test_role_cookie_is_useless_in_another_session(cluster, target):
    role, (name, browser) = target.create_role(), new_user(cluster)
    switch(browser, target.id, role)
    second = Browser(cluster).signed_in(name)
    second.cookies[ROLE_COOKIE] = browser.cookies[ROLE_COOKIE]
    assert identity(second) == user_arn(name)


def test_root_user_cannot_switch(cluster, target):
    root = Browser(cluster).signed_in(target.email)
    assert "/switchrole" not in root.send("/").text
    assert "root user cannot" in root.send(link(ACCOUNT, "any"), {}).text


def test_switches_in_a_browser(cluster, target, chromium):
    roles, (name, _) = [target.create_role(), target.create_role()], new_user(cluster)
    with Console(cluster, chromium, name) as console:
        page, label = console.page, "<b>Production</b>"
        console.follow("Switch role")
        fields = {"Account ID or alias": target.id, "Role name": "missing", "Color": "red"}
        console.submit("Switch role", fields=fields | {"Display name": label})
        console.expect_text(DENIED)
        console.check_page("switch-role-denied")
        console.submit("Switch role", fields={"Role name": roles[0]})
        console.expect_text(f"{label} Role {roles[0]} in account {target.id}", ".role-bar")

        page.goto("/role?" + urllib.parse.urlencode({"name": roles[1]}))
        console.check_page("switch-role-link")
        console.follow("Switch role link")
        console.submit("Switch role")
        console.follow("Switch role")
        console.check_page("switch-role-recent")
        console.follow("Cancel")
        page.get_by_text("Recent roles").click()
        console.check_page("switch-role-active")
        page.get_by_role("button", name=label).click()
        console.expect_text(label, ".role-bar .label")

        target.iam.delete_role_policy(RoleName=roles[0], PolicyName="own")
        target.iam.delete_role(RoleName=roles[0])
        console.reload_until(ENDED)
        console.check_page("switch-role-ended")
