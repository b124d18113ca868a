"""Control settings and exceptions (docs/guides/controls.md)."""

import json

import pytest

from support.callers import Key, policy_document, trust_policy
from support.cluster import ACCOUNT
from support.login_client import LoginClient
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser
from support.user_status import assume as assume_role
from support.user_status import create_role, works
from support.wait import wait_until

GET, SET = "ControlService/GetControls", "ControlService/SetControls"
CREATE = "ControlService/CreateControlException"
MANAGED = "arn:aws:iam::aws:policy/"
EXCEPTION = {"control": "mfa", "reason": "lost token", "duration": "86400s"}


def create_user(root, name: str, policy="AdministratorAccess"):
    root.call_ok("iam CreateUser", UserName=name)
    root.call_ok("iam AttachUserPolicy", UserName=name, PolicyArn=MANAGED + policy)
    return create_key(root, name)


def create_key(creator, name: str):
    key = creator.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"]
    return creator.connection.caller(Key.of(key), name)


def assume(caller, root, account: str, trusted: str):
    trust = trust_policy({"AWS": trusted}, "sts:AssumeRole")
    root.call_ok("iam CreateRole", RoleName="approver", AssumeRolePolicyDocument=trust)
    document = policy_document({"Action": "tidegate:CreateControlException"})
    root.call_ok("iam PutRolePolicy", RoleName="approver", PolicyName="p", PolicyDocument=document)
    role = f"arn:aws:iam::{account}:role/approver"
    session = caller.call_ok("sts AssumeRole", RoleArn=role, RoleSessionName="someone")
    return caller.connection.caller(Key.of(session["Credentials"]))


def exceptions(caller) -> list[dict]:
    return caller.call_ok("ControlService/ListControlExceptions").get("exceptions", [])


@pytest.fixture
def cli(cluster, tenant, tmp_path):
    """Runs the CLI as the tenant's root user."""
    root, profile = tenant[0], tmp_path / "profile.toml"
    text = (cluster.data / "profile.toml").read_text()
    profile.touch(0o600)
    profile.write_text(
        text.replace(cluster.keys[0], root.key.id).replace(cluster.keys[1], root.key.secret)
    )

    def run(*args, code=0):
        root.connection.sync()
        return cluster.tidegate(*args, "--at", "n1", "--profile", profile, code=code)

    return run


def test_the_cli_previews_a_change_and_needs_confirmation(tenant, cli):
    root, _ = tenant
    for name in ("ada", "bob"):
        root.call_ok("iam CreateUser", UserName=name)
        root.call_ok("iam CreateLoginProfile", UserName=name, Password=PASSWORD)
    root.call_ok(CREATE, user_name="bob", **EXCEPTION)
    change = ("compliance", "controls", "set", "--preset", "pci-dss")
    for result in (cli(*change, "--dry-run"), cli(*change, code=64)):
        assert "user/ada" in result.stdout and "user/bob" not in result.stdout
    assert not any(root.call_ok(GET, consistency={"strong": True})["effective"].values())

    cli(*change, "--inactive-days", "30", "--yes")
    shown = json.loads(cli("compliance", "controls", "show", "-o", "json").stdout)
    assert shown["effective"]["inactive_days"] == 30 and shown["effective"]["require_mfa"]
    assert {state["since"] for state in shown["states"][:4]} == {shown["history"][0]["time"]}
    assert root.call_ok(SET, update={"preset": "pci-dss"})["effective"]["inactive_days"] == 30


def test_only_weakening_raises_an_alarm(tenant, cli):
    root, _ = tenant
    for days in (200, 100, 150):
        root.call_ok(SET, update={"key_age_days_max": days})
    search = ("audit", "search", "--event", "ControlWeakened", "-o", "json")
    alarms = wait_until(lambda: json.loads(cli(*search).stdout)["Records"], "the alarm")
    assert len(alarms) == 1 and "key-age from 100 days to 150 days" in json.dumps(alarms)


def test_invalid_requests_change_nothing(tenant):
    root, _ = tenant
    root.call_ok("iam CreateUser", UserName="ada")
    for update in (
        {},
        {"preset": "soc2"},
        {"key_age_days_max": 3651},
        {"inactive_warning_days": 5},
        {"inactive_days": 10, "inactive_warning_days": 10},
    ):
        assert root.call(SET, {"update": update}).code == "VALIDATION_ERROR", update
    for change in (
        {"control": "everything"},
        {"control": "root-reason"},
        {"root": True},
        {"reason": " "},
        {"reason": "two\nlines"},
        {"duration": None},
        {"duration": f"{367 * 86400}s"},
        {"duration": None, "expire_date": "2020-01-01T00:00:00Z"},
    ):
        request = EXCEPTION | {"user_name": "ada"} | change
        assert root.call(CREATE, request).code == "VALIDATION_ERROR", change
    assert not exceptions(root) and not root.call_ok(GET).get("history")


def test_nobody_approves_their_own_exception(tenant):
    root, account = tenant
    eve, bob = create_user(root, "eve"), create_user(root, "bob")
    for approver in (
        eve,
        assume(eve, root, account, account),
        create_key(eve, "bob"),
        create_user(create_user(eve, "puppet"), "grandchild"),
    ):
        response = approver.call(CREATE, EXCEPTION | {"user_name": "EVE"})
        assert "You cannot approve" in response.message, response
    created = bob.call_ok(CREATE, user_name="eve", **EXCEPTION)["exception"]
    assert created["approver"] == f"arn:aws:iam::{account}:user/bob"


def test_deleting_a_key_does_not_hide_who_created_a_credential(tenant):
    root, account = tenant
    eve, _ = create_user(root, "eve"), create_user(root, "bob")
    root.call_ok("iam CreateUser", UserName="cy")
    root.call_ok("iam AttachUserPolicy", UserName="cy", PolicyArn=MANAGED + "AdministratorAccess")
    borrowed = create_key(eve, "cy")
    session = assume_role(borrowed, create_role(root, "administrator", account))
    eve.call_ok("iam DeleteAccessKey", UserName="cy", AccessKeyId=borrowed.key.id)
    response = create_key(session, "bob").call(CREATE, EXCEPTION | {"user_name": "eve"})
    assert "cannot be traced" in response.message, response


def test_changing_a_password_does_not_hide_who_set_it(cluster, tenant):
    root, account = tenant
    eve, _ = create_user(root, "eve"), create_user(root, "bob")
    eve.call_ok("iam CreateLoginProfile", UserName="bob", Password=NEW_PASSWORD)
    borrowed = create_key(eve, "bob")
    borrowed.call_ok("iam ChangePassword", OldPassword=NEW_PASSWORD, NewPassword=PASSWORD)
    eve.call_ok("iam DeleteAccessKey", UserName="bob", AccessKeyId=borrowed.key.id)
    root.connection.sync()
    token = LoginClient(Browser(cluster).signed_in("bob", account=account)).login()
    token = token.tokens["accessToken"]
    bob = root.connection.caller(
        Key(token["accessKeyId"], token["secretAccessKey"], token["sessionToken"])
    )
    wait_until(lambda: works(bob), "n1 has the sign-in")
    response = bob.call(CREATE, EXCEPTION | {"user_name": "eve"})
    assert "created your user or credentials" in response.message, response


def test_another_account_approves_for_the_root_user(tenant):
    root, account = tenant
    for approver in (root, create_user(root, "ada")):
        assert approver.call(CREATE, EXCEPTION | {"root": True}).code == "ACCESS_DENIED"
    operator = create_user(root.connection.operator, f"operator-{account}")
    assume(operator, root, account, ACCOUNT).call_ok(CREATE, root=True, **EXCEPTION)


def test_replaced_and_revoked_exceptions_stay_visible_to_an_auditor(tenant, cli):
    root, _ = tenant
    auditor = create_user(root, "ada", "TidegateComplianceAuditor")
    request = EXCEPTION | {"user_name": "ada", "request_id": "once"}
    first, retried = (root.call_ok(CREATE, **request)["exception"] for _ in range(2))
    assert first == retried
    create = ("compliance", "exception", "create", "mfa", "--user", "ada", "--reason", "longer")
    assert "already covers" in cli(*create, "--for", "1h", code=1).stderr
    cli(*create, "--for", "30d")
    active, replaced = exceptions(auditor)
    assert (active["state"], replaced["state"]) == ("ACTIVE", "REVOKED")
    cli("compliance", "exception", "delete", active["exception_id"])
    assert [exception["state"] for exception in exceptions(auditor)] == ["REVOKED"] * 2
    assert auditor.call(SET, {"update": {"require_mfa": False}}).code == "ACCESS_DENIED"


def test_the_console_previews_a_change_and_manages_exceptions(cluster, tenant):
    root, account = tenant
    for name in ("ada", "bob"):
        create_user(root, name)
        root.call_ok("iam CreateLoginProfile", UserName=name, Password=PASSWORD)
    root.connection.sync()
    browser, path = Browser(cluster).signed_in("ada", account=account), "/compliance/controls"
    form = {"Action": "CreateControlException", "control": "mfa", "reason": "<b>lost</b>"}
    form["duration"] = "7days"
    assert "it is your own access" in browser.send(path, form | {"user": "ada"}).text
    listed = browser.send(browser.send(path, form | {"user": "bob"}).location).text
    assert "Approved by user/ada" in listed and "<b>lost" not in listed

    preview = browser.send(path, {"Action": "PreviewControls", "preset": "pci-dss"})
    assert preview.text.count("must enroll") == 1
    assert not root.call_ok(GET).get("history")
    assert browser.send(path, preview.hidden).status == 303
    assert root.call_ok(GET)["effective"]["require_mfa"]
