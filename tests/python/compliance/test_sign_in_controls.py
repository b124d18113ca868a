"""Required MFA and the root user's reason for signing in."""

import pytest

from support.aws import assert_error
from support.callers import Key
from support.chromium import launch_chromium
from support.controlled_account import ADMINISTRATOR, ENROLL, MFA_PROMPT, REASON, ControlledAccount
from support.login_client import LoginClient, session_client
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, policy, totp
from support.sign_in_window import SignInWindow
from support.user_status import assume
from support.wait import wait_until

pytestmark = pytest.mark.replicated


EXPIRED = "The page has expired"
SEED_COOKIE = "__Host-tidegate-new-app"
NEW_PASSWORDS = {"new": NEW_PASSWORD, "again": NEW_PASSWORD}


@pytest.fixture
def account(cluster):
    return ControlledAccount(cluster)


def wait_for_record(account, event: str, text: str) -> dict:
    def find():
        return next((record for record in account.records(event) if text in str(record)), None)

    return wait_until(find, f"a record of {event} with {text}")


def outside_approver(account) -> tuple[str, str, str]:
    """Returns a session of a user in another account, who can approve exceptions for root."""
    other = ControlledAccount(account.cluster)
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": other.id}})
    role = account.iam.create_role(RoleName="approver", AssumeRolePolicyDocument=trust)["Role"]
    account.iam.attach_role_policy(RoleName="approver", PolicyArn=ADMINISTRATOR)
    sts = account.cluster.client("sts", keys=other.create_key(other.create_user("eve")))
    session = sts.assume_role(RoleArn=role["Arn"], RoleSessionName="eve")["Credentials"]
    return session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"]


def test_a_user_without_a_device_can_only_enroll(account):
    account.create_user("ada", PasswordResetRequired=True)
    account.set_controls(require_mfa=True)
    assert account.begin("ada", "wrong")[1].heading == MFA_PROMPT
    browser, page = account.begin("ada")
    assert page.heading == ENROLL
    for path in ("/", "/me/app", LoginClient(browser).path()):
        assert browser.send(path).location.startswith("/signin"), path
    for path in ("/signin/password", "/signin/reason"):
        assert EXPIRED in browser.send(path, page.hidden | NEW_PASSWORDS | {"reason": "x"}).text
    code = totp(page.codes[0], account.cluster.now())
    assert "is incorrect" in browser.send("/signin/code", page.hidden | {"code": code}).text

    browser, page = account.begin("ada")
    retry = browser.send("/signin/enroll", page.hidden | {"code": "12345"})
    assert "Incorrect code" in retry.text and retry.codes == page.codes
    change = account.enroll(browser, retry)
    assert "on the credentials of" in str(wait_for_record(account, "Alarm", "user/ada called"))
    assert change.heading == "Set a new password"
    assert browser.send("/signin/password", change.hidden | NEW_PASSWORDS).status == 303
    assert browser.is_signed_in()
    assert account.begin("ada", NEW_PASSWORD)[1].heading == MFA_PROMPT

    serial = f"arn:aws:iam::{account.id}:mfa/ada"
    assert wait_for_record(account, "EnableMFADevice", serial)["userIdentity"]["userName"] == "ada"
    assert (
        wait_for_record(account, "ConsoleLogin", "'Success'")["additionalEventData"][
            "MFAIdentifier"
        ]
        == serial
    )


def test_reloading_keeps_the_seed_within_one_sign_in(account):
    account.create_user("ada")
    account.create_user("bob")
    account.set_controls(require_mfa=True)
    browser, abandoned = account.begin("ada")
    browser.send("/signin")
    first, reloaded = (browser.sign_in("ada", account=account.id) for _ in range(2))
    assert abandoned.codes != first.codes == reloaded.codes
    assert browser.at("n1").sign_in("bob", account=account.id).codes[0] != first.codes[0]
    other, _ = account.begin("ada")
    other.cookies[SEED_COOKIE] = browser.cookies[SEED_COOKIE]
    assert other.sign_in("ada", account=account.id).codes[0] != first.codes[0]
    assert account.enroll(browser, reloaded).status == 303
    assert browser.send("/me/app").codes[0] != first.codes[0]


def test_reloading_keeps_the_seed_until_the_app_is_added(account):
    account.create_user("ada")
    (browser, _), (other, _) = account.begin("ada"), account.begin("ada")
    page = browser.send("/me/app")
    seed, cookie = page.codes[0], browser.cookies[SEED_COOKIE]
    assert browser.send("/me/app").codes[0] == seed
    other.cookies[SEED_COOKIE] = cookie
    assert other.send("/me/app").codes[0] != seed
    code = totp(seed, account.cluster.now())
    assert browser.send("/me/app", page.hidden | {"code": code}).location == "/"
    assert not browser.cookies[SEED_COOKIE]
    browser.cookies[SEED_COOKIE] = cookie
    assert seed not in browser.send("/me/app").text
    assert seed not in browser.send("/me/app", page.hidden | {"code": "1"}).text


def test_a_password_alone_cannot_add_a_second_device(account):
    account.create_user("ada")
    account.set_controls(require_mfa=True)
    (owner, owner_page), (thief, thief_page) = account.begin("ada"), account.begin("ada")
    # A ticket works only in the browser that it was issued to.
    assert EXPIRED in account.enroll(thief, owner_page).text
    assert account.enroll(owner, owner_page).status == 303
    assert EXPIRED in account.enroll(thief, thief_page).text
    ticket = thief.sign_in("ada", account=account.id).hidden["ticket"]
    form = thief_page.hidden | {"ticket": ticket, "code": "123456"}
    assert EXPIRED in thief.send("/signin/enroll", form).text
    assert len(account.iam.list_mfa_devices(UserName="ada")["MFADevices"]) == 1


def test_requiring_mfa_stops_single_factor_sessions(account):
    cluster = account.cluster
    browser = Browser(cluster).signed_in(account.create_user("ada"), account=account.id)
    exempt = Browser(cluster).signed_in(account.create_user("bob"), account=account.id)
    account.create_user("cy", PasswordResetRequired=True)
    halfway, change = account.begin("cy")
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": account.id}})
    role = account.iam.create_role(RoleName="r", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    login, unredeemed = LoginClient(browser).login(), LoginClient(browser).consent()
    assumed = session_client(
        cluster, login.client("sts").assume_role(RoleArn=role, RoleSessionName="ada")
    )
    key = cluster.client("sts", path="/strong", keys=account.create_key("ada"))
    assumed.get_caller_identity()

    account.grant_exception("mfa", "bob", days=1)
    account.set_controls(require_mfa=True)
    assert not browser.is_signed_in()
    assert (login.refresh(), unredeemed.redeem()) == ("TOKEN_EXPIRED", "AUTHCODE_EXPIRED")
    for client in (login.client("sts"), assumed):
        assert_error("InvalidClientTokenId", 403, client.get_caller_identity)
    assert halfway.send("/signin/password", change.hidden | NEW_PASSWORDS).heading == ENROLL
    key.get_caller_identity()
    assert exempt.is_signed_in() and account.begin("bob")[1].status == 303


@pytest.mark.parametrize("relaxation", ["user", "control", "exception"])
def test_relaxing_the_requirement_brings_no_session_back(account, relaxation):
    browser = Browser(account.cluster).signed_in(account.create_user("ada"), account=account.id)
    sts = LoginClient(browser).login().client("sts")
    if relaxation == "user":
        account.tidegate("user", "require-mfa", "ada", "--wait")
        account.tidegate("user", "require-mfa", "ada", "--clear", "--wait")
    elif relaxation == "control":
        account.set_controls(require_mfa=True)
        account.set_controls(require_mfa=False)
    else:
        account.set_controls(require_mfa=True)
        account.grant_exception("mfa", "ada", days=1)
    assert not browser.is_signed_in()
    assert_error("InvalidClientTokenId", 403, sts.get_caller_identity)
    assert Browser(account.cluster).signed_in("ada", account=account.id).is_signed_in()


def test_only_an_administrator_removes_the_last_device(account):
    account.create_user("ada")
    account.set_controls(require_mfa=True)
    browser, page = account.begin("ada")
    assert account.enroll(browser, page).status == 303
    serial = f"arn:aws:iam::{account.id}:mfa/ada"
    device = {"UserName": "ada", "SerialNumber": serial}
    assert "cannot remove" in browser.send(f"/me/remove?serial={serial}").heading
    assert "Add another MFA device" in browser.send("/me/remove", {"serial": serial}).text
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": account.id}})
    role = account.iam.create_role(RoleName="helpdesk", AssumeRolePolicyDocument=trust)["Role"]
    account.iam.attach_role_policy(RoleName="helpdesk", PolicyArn=ADMINISTRATOR)
    ada = account.connection.caller(Key(*account.create_key("ada")))
    account.connection.sync()
    for own in (ada, assume(ada, role["Arn"])):
        refused = own.call("iam DeactivateMFADevice", device)
        assert refused.code == "ValidationError" and "requires MFA" in refused.message
    account.iam.deactivate_mfa_device(**device)
    assert not browser.is_signed_in()
    assert account.begin("ada")[1].heading == ENROLL


def test_the_root_user_gives_a_reason_after_authenticating(account):
    account.create_user("ada")
    assert account.begin(account.email)[1].status == 303
    account.set_controls(require_root_reason=True)
    assert account.begin("ada")[1].status == 303
    outsider, prompt = account.begin(account.email, "wrong")
    assert prompt.heading == MFA_PROMPT
    assert EXPIRED in outsider.send("/signin/reason", prompt.hidden | {"reason": "guess"}).text

    browser, page = account.begin(account.email)
    assert page.heading == REASON and not browser.is_signed_in()
    assert EXPIRED in browser.send("/signin/password", page.hidden | NEW_PASSWORDS).text
    for reason in ("", " \u200b ", "two\nlines", "x" * 257):
        assert browser.send("/signin/reason", page.hidden | {"reason": reason}).heading == REASON
    form = page.hidden | {"reason": " Ada, <INC-4711> "}
    assert browser.send("/signin/reason", form).status == 303 and browser.is_signed_in()
    assert EXPIRED in browser.send("/signin/reason", form).text
    record = wait_for_record(account, "ConsoleLogin", "INC-4711")
    assert record["additionalEventData"]["signInReason"] == "Ada, <INC-4711>"
    assert record["responseElements"] == {"ConsoleLogin": "Success"}

    account.grant_exception("root-reason", "", days=1, approver=outside_approver(account))
    assert account.begin(account.email)[1].status == 303


def test_the_root_user_enrolls_and_gives_a_reason_in_a_browser(account):
    cluster = account.cluster
    account.set_controls(require_mfa=True, require_root_reason=True)
    with launch_chromium() as chromium:
        window = SignInWindow(cluster, chromium)
        window.page.goto(cluster.console_url("n4") + "/signin?as=root")
        window.press("Continue", email=account.email, password=PASSWORD)
        window.expect_heading(ENROLL, "enroll")
        seed = window.page.inner_text("code")
        window.press("Add MFA device", code=totp(seed, cluster.now()))
        window.expect_heading(REASON, "root-reason")
        window.press("Continue", reason="Ada, CHG-12")
        window.expect_heading("root")

    # The password alone does not reach the reason step.
    browser, prompt = account.begin(account.email)
    assert EXPIRED in browser.send("/signin/reason", prompt.hidden | {"reason": "skip"}).text
    code = totp(seed, cluster.now() + 30)
    assert browser.send("/signin/code", prompt.hidden | {"code": code}).heading == REASON
