"""A new colleague's first sign-in, when MFA is required for that user only."""

import re

import pytest

from support.cluster import ACCOUNT
from support.console import Console
from support.controlled_account import ENROLL, MFA_PROMPT, ControlledAccount
from support.passkey import add_passkey, passkey_form
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser
from support.sign_in_window import SignInWindow
from support.wait import wait_until

pytestmark = pytest.mark.slow

ENROLL_PASSKEY = "/signin/enroll?with=passkey"


@pytest.fixture(scope="module")
def account(shared_cluster):
    return ControlledAccount(shared_cluster)


def require_mfa(account, name: str, *options: str) -> None:
    account.tidegate("user", "require-mfa", name, "--wait", *options)


def test_colleague_mistypes_the_password_and_then_enrolls_a_passkey(account, chromium):
    cluster = account.cluster
    account.create_user("ada", PasswordResetRequired=True)
    account.iam.update_account_password_policy(MinimumPasswordLength=20, RequireNumbers=True)
    with Console(cluster, chromium, account.create_user("admin"), account.id) as console:
        console.follow("Users", "ada")
        console.submit("Require MFA")
        console.expect_text("MFA is required.")
        console.check_page("mfa-required")

    window = SignInWindow(cluster, chromium)
    window.page.goto(f"{cluster.console_url()}/signin?account={account.id}&user=ada")
    window.press("Continue", password="a typo")
    window.expect_heading(MFA_PROMPT, "mistyped")
    window.press("Re-enter password")
    window.press("Continue", password=PASSWORD)
    window.expect_heading(ENROLL, "enroll-choice")
    window.press("Use a passkey instead")
    window.expect_heading("Set a new password", "password-policy-advice")
    assert "at least 20 characters, including a number." in window.page.inner_text("main")
    window.press("Save and sign in", new=NEW_PASSWORD, again=NEW_PASSWORD)
    window.expect_heading("Signed in as ada")
    window.press("Sign out")
    window.press("Sign in with a passkey")
    window.expect_heading("Signed in as ada")
    window.page.close()


def test_the_requirement_affects_only_its_user(account):
    bob, cy = (
        Browser(account.cluster).signed_in(account.create_user(name), account=account.id)
        for name in ("bob", "cy")
    )
    require_mfa(account, "bob")
    require_mfa(account, "cy", "--clear")
    assert not bob.is_signed_in() and cy.is_signed_in()
    browser, page = account.begin("bob")
    assert account.enroll(browser, page).status == 303
    serial = f"arn:aws:iam::{account.id}:mfa/bob"
    assert "cannot remove" in browser.send(f"/me/remove?serial={serial}").heading
    assert "Started without MFA" not in browser.send("/").text
    assert "/me/remove" not in browser.send("/").text
    add_passkey(browser)
    assert browser.send("/").text.count("/me/remove") == 2
    add_passkey(cy)
    assert "/me/remove" in cy.send("/").text
    assert "Started without MFA" in cy.send("/").text


def test_enrollment_before_a_password_change_is_in_the_timeline(account):
    require_mfa(account, account.create_user("eve", PasswordResetRequired=True))
    assert account.enroll(*account.begin("eve")).heading == "Set a new password"
    auditor = Browser(account.cluster).signed_in(account.create_user("aud"), account=account.id)
    wait_until(
        lambda: "eve added an MFA device" in auditor.send("/user?name=eve").text,
        "the enrollment is in the user's timeline",
    )


def test_a_passkey_is_enrolled_only_as_the_first_device_after_the_password(account):
    require_mfa(account, account.create_user("dee"))
    (owner, owner_page), (thief, thief_page) = account.begin("dee"), account.begin("dee")
    guessed = passkey_form(thief, thief_page) | {"ticket": "guess"}
    assert "has expired" in thief.send(ENROLL_PASSKEY, guessed).text
    # Without JavaScript, the form has no credential.
    retry = owner.send(ENROLL_PASSKEY, owner_page.hidden)
    assert "was not added" in retry.text and retry.codes == owner_page.codes
    assert owner.send(ENROLL_PASSKEY, passkey_form(owner, retry)).status == 303
    assert "has expired" in thief.send(ENROLL_PASSKEY, passkey_form(thief, thief_page)).text
    (device,) = account.iam.list_mfa_devices(UserName="dee")["MFADevices"]
    assert ":u2f/user/dee/" in device["SerialNumber"]


def test_cluster_page_has_readable_values(shared_cluster):
    name = shared_cluster.create_user("cluster-reader", "tidegate:*", "cloudtrail:*")
    text = Browser(shared_cluster).signed_in(name, account=ACCOUNT).send("/cluster").text
    assert "valid for more than 100 years" in text
    assert not re.findall(r"\d{5,} (?:ms|s|days|MiB)\b", text)
