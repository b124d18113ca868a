"""Nobody relaxes a control for themselves, and no control is a tag (docs/guides/controls.md)."""

import json

import pytest

from support.callers import Caller, Connection, Key, policy_document
from support.controlled_account import ENROLL, ControlledAccount
from support.login_client import LoginClient
from support.sign_in import PASSWORD, Browser
from support.user_status import (
    assume,
    change,
    create_role,
    create_user,
    disable,
    start_instance,
    status_of,
    works,
)
from support.wait import wait_until

FAR, FARTHER = "2200-01-01T00:00:00Z", "2300-01-01T00:00:00Z"
SET_MFA = "SetUserMfaRequirement"
OLD_TAG = "tidegate:require-mfa"


def create_key(creator: Caller, name: str) -> Caller:
    key = Key.of(creator.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
    creator.connection.sync()
    return creator.connection.caller(key)


def sign_in(root: Caller, account: str, name: str) -> Caller:
    root.connection.sync()
    login = LoginClient(Browser(root.connection.cluster).signed_in(name, account=account)).login()
    token = login.tokens["accessToken"]
    key = Key(token["accessKeyId"], token["secretAccessKey"], token["sessionToken"])
    caller = root.connection.caller(key)
    wait_until(lambda: works(caller), "n1 has the sign-in")
    return caller


def disguises(root: Caller, account: str, eve: Caller) -> dict[str, Caller]:
    """Credentials of other identities that `eve` is behind."""
    for name in "keyed", "signed-in":
        create_user(root, name)
    eve.call_ok("iam CreateLoginProfile", UserName="signed-in", Password=PASSWORD)
    # The root user issues the keys of these two, so only their creation leads back to eve.
    create_user(assume(eve, create_role(root, "helpdesk", account)), "by-role")
    link = create_user(eve, "link")
    create_user(link, "orphan")
    eve.call_ok("iam DeleteAccessKey", UserName="link", AccessKeyId=link.key.id)
    eve.call_ok("iam DeleteUserPolicy", UserName="link", PolicyName="own")
    eve.call_ok("iam DeleteUser", UserName="link")
    puppet, instance = create_user(eve, "puppet"), start_instance(eve, "vm")
    chained = assume(instance, create_role(root, "next", account))
    deregistered = start_instance(eve, "gone", deregister=True)
    return {
        "eve's user": puppet,
        "its user": create_user(puppet, "grandchild"),
        "its role session": assume(puppet, create_role(root, "other", account)),
        "another user's key": create_key(eve, "keyed"),
        "another user's password": sign_in(root, account, "signed-in"),
        "eve's role session's user": create_key(root, "by-role"),
        "eve's deleted user's user": create_key(root, "orphan"),
        "eve's instance": instance,
        "eve's instance's user": create_user(instance, "by-instance"),
        "eve's instance's role session's user": create_user(chained, "by-chain"),
        "eve's deregistered instance's user": create_user(deregistered, "by-gone"),
    }


@pytest.fixture(scope="module")
def scene(cluster):
    """The root user, an independent administrator, and the credentials that `eve` controls."""
    root, account = Connection(cluster).create_account("separation-of-duties")
    eve = create_user(root, "eve")
    own = {"eve's key": eve, "eve's role session": assume(eve, create_role(root, "own", account))}
    return root, create_user(root, "bob"), own | disguises(root, account, eve)


def not_refused(callers: dict[str, Caller], attempt) -> list[str]:
    return [name for name, caller in callers.items() if "You cannot" not in attempt(caller).message]


@pytest.mark.parametrize(
    ("operation", "strict", "relaxed"),
    [
        ("UpdateUserStatus", {"end_date": FAR}, {"end_date": FARTHER}),
        ("UpdateUserStatus", {"end_date": FAR}, {"clear_end_date": True}),
        ("UpdateUserStatus", {"user_type": "service"}, {"user_type": "human"}),
        ("UpdateUserStatus", {"third_party": True}, {"third_party": False}),
        (SET_MFA, {}, {"clear": True}),
    ],
)
def test_only_an_independent_caller_relaxes_a_status(scene, operation, strict, relaxed):
    _, bob, callers = scene
    assert change(callers["eve's key"], operation, "eve", **strict).ok
    assert not not_refused(callers, lambda caller: change(caller, operation, "EVE", **relaxed))
    assert change(bob, operation, "eve", **relaxed).ok


def test_exceptions_and_reviews_use_the_same_definition(scene):
    root, bob, callers = scene
    review = root.call_ok("AccessReviewService/StartAccessReview", name="duties")["review"]
    review = {"review_id": review["review_id"]}
    items = root.call_ok("AccessReviewService/ListAccessReviewItems", **review)["items"]
    (item,) = (item for item in items if item["arn"].endswith(":user/eve"))
    items = [{key: item[key] for key in ("identity_id", "fingerprint")}]
    decision = review | {"items": items, "decision": "REVIEW_DECISION_KEEP", "reason": "needed"}
    exception = {"user_name": "eve", "control": "inactivity", "reason": "away", "duration": "60s"}
    for request in (
        ("AccessReviewService/DecideAccessReviewItems", decision),
        ("ControlService/CreateControlException", exception),
    ):
        assert not not_refused(callers, lambda caller, request=request: caller.call(*request))
        assert bob.call(*request).ok


def test_a_disabled_user_is_not_enabled_by_what_they_left_behind(tenant):
    root, account = tenant
    callers = disguises(root, account, create_user(root, "eve"))
    disable(root, "eve")
    assert not not_refused(callers, lambda caller: change(caller, "EnableUser", "eve"))
    assert change(create_user(root, "bob"), "EnableUser", "eve").ok


def test_a_user_does_not_remove_their_last_device_through_another(cluster):
    account = ControlledAccount(cluster)
    root = account.connection.caller(Key(*account.keys))
    puppet = create_user(create_user(root, "eve", password=True), "puppet")
    account.set_controls(require_mfa=True)
    assert account.enroll(*account.begin("eve")).status == 303
    device = {"UserName": "eve", "SerialNumber": f"arn:aws:iam::{account.id}:mfa/eve"}
    assert "requires MFA" in puppet.call("iam DeactivateMFADevice", device).message
    assert create_user(root, "bob").call("iam DeactivateMFADevice", device).ok


def test_an_operator_does_not_lift_their_quarantine_through_another(cluster):
    connection = Connection(cluster)
    eve, bob = (create_user(connection.operator, f"lifter-{name}") for name in ("eve", "bob"))
    puppet = create_user(eve, "lifter-puppet")
    added = cluster.tidegate_json("quarantine", "add", eve.arn, "--reason", "stolen", "--wait")
    lift = (
        "QuarantineService/LiftQuarantine",
        {"quarantine_ids": [added["accepted"]["quarantine_id"]]},
    )
    assert "You cannot lift" in puppet.call(*lift).message
    assert bob.call(*lift).ok


def test_the_old_tag_is_rejected(tenant):
    root, _ = tenant
    root.call_ok("iam CreateUser", UserName="ada")
    for key in OLD_TAG, OLD_TAG.upper(), "tidegate:require_mfa":
        for operation, name in ("TagUser", "ada"), ("CreateUser", "new"):
            request = {"UserName": name, "Tags": [{"Key": key, "Value": "true"}]}
            refused = root.call(f"iam {operation}", request)
            assert refused.code == "InvalidInput" and "user require-mfa" in refused.message


def test_the_mfa_requirement_has_its_own_permission_and_alarm(cluster):
    account = ControlledAccount(cluster)
    root = account.connection.caller(Key(*account.keys))
    actions = ["iam:*", "tidegate:UpdateUserStatus"]
    ada = create_user(root, "ada", policy_document({"Action": actions}), password=True)
    account.tidegate("user", "require-mfa", "ada", "--wait")
    ada.call_ok("iam UntagUser", UserName="ada", TagKeys=[OLD_TAG])
    assert change(ada, SET_MFA, "ada", clear=True).denied_permission[0] == f"tidegate:{SET_MFA}"
    assert status_of(root, "ada")["require_mfa"] and account.begin("ada")[1].heading == ENROLL

    account.tidegate("user", "require-mfa", "ada", "--clear", "--wait")
    assert account.begin("ada")[1].status == 303
    (alarm,) = wait_until(lambda: account.records("ControlWeakened"), "the alarm")
    assert "weakened the MFA requirement of user/ada" in json.dumps(alarm)
    wait_until(lambda: len(account.records(SET_MFA)) == 3, "every request is recorded")
