"""Disabling and enabling users, service users, and the last administrator."""

import json

from support.authzen import evaluation
from support.callers import Key, policy_document
from support.login_client import LoginClient
from support.sign_in import PASSWORD, Browser
from support.user_status import (
    assume,
    bearer_client,
    can_sign_in,
    change,
    create_role,
    create_user,
    disable,
    enable,
    start_session,
    status_of,
    works,
)
from support.wait import wait_until

FAR, FARTHER = "2200-01-01T00:00:00Z", "2300-01-01T00:00:00Z"


def test_disabling_ends_everything_and_enabling_restores_only_keys_and_password(cluster, tenant):
    root, account = tenant
    other_root, _ = root.connection.create_account(f"partner-{account}")
    root.call_ok("iam EnableOutboundWebIdentityFederation")
    ada, bob = create_user(root, "ada", password=True), create_user(root, "bob")
    role, foreign_role = create_role(root, "own", account), create_role(other_root, "far", account)
    browser = Browser(cluster).signed_in("ada", account=account)
    login = LoginClient(browser).login()
    cli = login.tokens["accessToken"]
    cli = root.connection.caller(
        Key(cli["accessKeyId"], cli["secretAccessKey"], cli["sessionToken"])
    )
    wait_until(lambda: works(cli), "n1 has the CLI's sign-in")
    sessions = {
        "session token": start_session(ada, "GetSessionToken"),
        "federation token": start_session(ada, "GetFederationToken", Name="guest"),
        "role": assume(ada, role),
        "chained role": assume(assume(ada, role), role),
        "role in another account": assume(ada, foreign_role),
        "CLI": cli,
        "role from the CLI": assume(cli, foreign_role),
    }
    bearer, bobs_session = bearer_client(ada), assume(bob, role)

    def working() -> set[str]:
        found = {name for name, session in sessions.items() if works(session)}
        found |= {"browser"} if browser.is_signed_in() else set()
        return found | ({"bearer"} if bearer.post(evaluation("ada")).status_code != 401 else set())

    assert working() == {*sessions, "browser", "bearer"}
    disable(root, "ada")
    assert working() == set() and not works(ada) and not can_sign_in(ada)
    assert ada.call("iam ListUsers").code == "InvalidClientTokenId"
    assert works(bob) and works(bobs_session)

    enable(root, "ada")
    assert works(ada) and can_sign_in(ada)
    assert working() == set() and login.refresh() != "ok"
    assert works(assume(assume(ada, role), foreign_role))
    assert ada.call("iam CreateGroup", {"GroupName": "back"}).ok
    assert bearer_client(ada).post(evaluation("ada")).status_code == 200


def test_decisions_plans_and_simulations_deny_a_disabled_user(tenant):
    root, account = tenant
    ada = create_user(root, "ada")
    token = ada.call("sts GetCallerIdentity").headers["x-tidegate-caller"]
    request = {"action": "docs:Read", "resource": f"arn:aws:docs::{account}:document/"}
    by_arn = {"principal": ada.arn}
    with_attributes = by_arn | {"subject": {"attributes": {"team": "red"}}}

    def decide(principal: dict) -> dict:
        root.connection.sync()
        return root.call_ok("DecisionService/Authorize", request=request | principal)["decision"]

    def plan() -> dict:
        return root.call_ok("DecisionService/PlanResources", request=request | by_arn)["filter"]

    principals = (by_arn, with_attributes, {"principal": token})
    assert [decide(p)["effect"] for p in principals] == ["EFFECT_ALLOW"] * 3
    assert plan() == {"constant": True}
    disable(root, "ada")
    for decision in map(decide, principals):
        assert "DENY" in decision["effect"] and decision["message"] == "the user is disabled"
    assert plan() == {"constant": False}
    simulated = root.call_ok(
        "iam SimulatePrincipalPolicy", PolicySourceArn=ada.arn, ActionNames=["s3:GetObject"]
    )
    assert simulated["EvaluationResults"][0]["EvalDecision"] == "explicitDeny"
    enable(root, "ada")
    assert [decide(p)["effect"] == "EFFECT_ALLOW" for p in principals] == [True, True, False]


def test_service_specific_credentials_are_inactive_while_the_user_is_disabled(tenant):
    root, _ = tenant
    root.call_ok("iam CreateUser", UserName="ada")
    service = "codecommit.amazonaws.com"
    root.call_ok("iam CreateServiceSpecificCredential", UserName="ada", ServiceName=service)
    for step, expected in (disable, "Inactive"), (enable, "Active"):
        step(root, "ada")
        listed = root.call_ok("iam ListServiceSpecificCredentials", UserName="ada")
        assert listed["ServiceSpecificCredentials"][0]["Status"] == expected


def test_status_follows_a_rename_and_deleting_the_user_revives_nothing(tenant):
    root, account = tenant
    ada = create_user(root, "ada")
    session = assume(ada, create_role(root, "own", account))
    disable(root, "ada")
    root.call_ok("iam UpdateUser", UserName="ada", NewUserName="eve")
    assert status_of(root, "eve")["state"] == "disabled" and not works(ada)
    root.call_ok("iam DeleteAccessKey", UserName="eve", AccessKeyId=ada.key.id)
    root.call_ok("iam DeleteUserPolicy", UserName="eve", PolicyName="own")
    root.call_ok("iam DeleteUser", UserName="eve")
    assert works(create_user(root, "eve")) and status_of(root, "eve")["state"] == "active"
    assert not works(session)


def test_a_service_user_needs_an_exception_to_sign_in_or_get_a_password(cluster, tenant):
    root, account = tenant
    app = create_user(root, "app", password=True)
    browser = Browser(cluster).signed_in("app", account=account)
    assert change(root, "UpdateUserStatus", "app", user_type="service").ok
    assert works(app) and not browser.is_signed_in() and not can_sign_in(app)
    login = {"UserName": "app", "Password": PASSWORD}
    assert "service user" in root.call("iam UpdateLoginProfile", login).message
    own = {"OldPassword": PASSWORD, "NewPassword": PASSWORD + "!"}
    assert "service user" in app.call("iam ChangePassword", own).message
    root.call_ok("iam DeleteLoginProfile", UserName="app")
    assert "service user" in root.call("iam CreateLoginProfile", login).message

    exception = {"control": "service-sign-in", "reason": "Migration", "duration": "3600s"}
    root.call_ok("ControlService/CreateControlException", user_name="app", **exception)
    root.call_ok("iam CreateLoginProfile", **login)
    assert can_sign_in(app) and not browser.is_signed_in()


def test_bad_requests_change_nothing(tenant):
    root, _ = tenant
    iam_only = create_user(root, "ada", policy_document({"Action": "iam:*"}))
    before = status_of(root, "ada")
    assert change(iam_only, "DisableUser", "ada", reason="r").code == "ACCESS_DENIED"
    assert change(root, "DisableUser", "nobody", reason="r").code == "NO_SUCH_ENTITY"
    assert change(root, "DisableUser", "ada", reason="r", validate_only=True).ok
    for operation, user, fields in (
        ("DisableUser", "", {"reason": "the root user"}),
        ("DisableUser", "ada", {"reason": " "}),
        ("DisableUser", "ada", {"reason": "two\nlines"}),
        ("DisableUser", "ada", {"reason": "x" * 1001}),
        ("UpdateUserStatus", "ada", {}),
        ("UpdateUserStatus", "ada", {"user_type": "robot"}),
        ("UpdateUserStatus", "ada", {"end_date": "1970-01-01T00:00:00Z"}),
        ("UpdateUserStatus", "ada", {"end_date": FAR, "clear_end_date": True}),
    ):
        assert change(root, operation, user, **fields).code == "VALIDATION_ERROR", fields
    assert status_of(root, "ada") == before


def test_the_last_administrator_cannot_be_locked_out(tenant):
    root, _ = tenant
    ada, bob = create_user(root, "ada"), create_user(root, "bob")
    create_user(root, "reader", policy_document({"Action": "iam:Get*"}))
    create_user(root, "denied", policy_document({"Action": "*"}, {"Effect": "Deny", "Action": "*"}))
    root.call_ok("iam DeleteAccessKey", AccessKeyId=root.key.id)
    disable(ada, "bob")
    for operation, fields in (
        ("DisableUser", {"reason": "r"}),
        ("UpdateUserStatus", {"end_date": FAR}),
    ):
        refused = change(ada, operation, "ada", **fields)
        assert refused.code == "UNMODIFIABLE_ENTITY" and "last administrator" in refused.message
    disable(ada, "reader")
    enable(ada, "bob")
    disable(ada, "ada")
    assert works(bob) and not works(ada)


def test_the_cli_shows_the_status_and_changes_are_audited(cluster):
    cluster.iam.create_user(UserName="contractor")

    def user(*args) -> str:
        return cluster.tidegate("user", *args, "--at", "n1").stdout

    assert "2200-01-01T00:00:00Z" in user("set", "contractor", "--end-date", "2200-01-01")
    user("disable", "contractor", "--reason", "Contract paused")
    shown = json.loads(user("status", "contractor", "-o", "json"))["status"]
    assert (shown["state"], shown["cause"]) == ("disabled", "manual")
    assert shown["disabled_by"].endswith(":root")
    assert "Contract paused" in user("statuses")
    cluster.wait_for_record("DisableUser", "user/contractor", "Contract paused")


def test_the_console_shows_and_changes_the_status(cluster, tenant):
    root, account = tenant
    create_user(root, "admin", password=True)
    create_user(root, "ada")
    browser, page = Browser(cluster).signed_in("admin", account=account), "/user?name=ada"

    def submit(action: str, **fields) -> str:
        response = browser.send(page, {"Action": action, "user": "ada"} | fields)
        return (browser.send(response.location) if response.location else response).text

    assert "Enter a date" in submit("UpdateUserStatus", setting="end_date", end_date="soon")
    assert "2200-01-01" in submit("UpdateUserStatus", setting="end_date", end_date="2200-01-01")
    assert "Active until 2200-01-01" in browser.send("/users").text
    text = submit("DisableUser", reason="<b>On leave")
    assert "On leave" in text and "<b>On leave" not in text and "Enable user" in text
    assert "Disabled" in browser.send("/users").text
    assert "Disable user" in submit("EnableUser")
    assert "Service user" in submit("UpdateUserStatus", type="service")
