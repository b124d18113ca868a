"""Access reviews (docs/guides/access-reviews.md)."""

import hashlib
import json

import pytest

from support.callers import Key
from support.reviews import ADMINISTRATOR, SERVICE, Account, document


@pytest.fixture
def account(tenant):
    return Account(*tenant)


def test_sign_off_applies_revocations_and_fixes_the_result(account):
    root, eve, ada = account.root, account.user("eve"), account.user("ada", "*")
    session = account.assume(ada, account.role("deploy"))
    account.start()
    assert account.decide(root, "eve", "deploy", decision="REVOKE").ok
    assert "1 of 3 items" in account.sign_off(root).message
    assert eve.call("sts GetCallerIdentity").ok
    assert account.decide(root, "ada").ok
    assert account.sign_off(root, result_digest="0" * 64).code == "CONCURRENT_MODIFICATION"
    digest = account.sign_off(root).body["review"]["result_digest"]

    assert not eve.call("sts GetCallerIdentity").ok
    assert not session.call("iam ListUsers").ok
    assume = {"RoleArn": account.arn("role/deploy"), "RoleSessionName": "again"}
    assert ada.call("sts AssumeRole", assume).code == "AccessDenied"
    assert "closed" in account.decide(root, "eve").message

    root.call_ok("iam DeleteUserPolicy", UserName="ada", PolicyName="own")
    result = account.call(root, "ExportAccessReview").body["data"]
    assert hashlib.sha256(result.encode()).hexdigest() == digest
    _, role, user, _ = map(json.loads, result.splitlines())
    assert account.arn("root") in role["access"]["trustPolicy"]
    assert (user["access"]["policies"], user["access"]["administrator"]) == (["inline:own"], True)


@pytest.mark.parametrize("then", ["delete", "restore"])
def test_sessions_derived_from_a_revoked_role_stay_ended(account, then):
    root, ada = account.root, account.user("ada", "*")
    first, second = account.role("first"), account.role("second")
    derived = account.assume(account.assume(ada, first), second)
    direct = account.assume(ada, second)
    account.start()
    assert account.decide(root, "first", decision="REVOKE").ok
    assert account.decide(root, "ada", "second").ok
    assert account.sign_off(root).ok
    assume = {"RoleArn": second, "RoleSessionName": "again"}
    assert direct.call("sts AssumeRole", assume).ok
    assert not derived.call("sts AssumeRole", assume).ok
    assert derived.call("iam ListUsers").code == "InvalidClientTokenId"

    root.call_ok("iam DeleteRolePolicy", RoleName="first", PolicyName="RevokedByAccessReview")
    if then == "restore":
        trust = account.trust_policy("root")
        root.call_ok("iam UpdateAssumeRolePolicy", RoleName="first", PolicyDocument=trust)
        assert account.assume(account.assume(ada, first), second).call("iam ListUsers").ok
    else:
        root.call_ok("iam DetachRolePolicy", RoleName="first", PolicyArn=ADMINISTRATOR)
        root.call_ok("iam DeleteRole", RoleName="first")
        assert derived.call("iam ListUsers").code == "InvalidClientTokenId"
        account.role("first")
    assert derived.call("iam ListUsers").code == "InvalidClientTokenId"
    assert direct.call("iam ListUsers").ok


def test_an_item_lists_a_bounded_number_of_bytes(account):
    root, group = account.root, "g" * 128
    root.call_ok("iam CreateUser", UserName="ada")
    root.call_ok("iam CreateGroup", GroupName=group)
    root.call_ok("iam AddUserToGroup", GroupName=group, UserName="ada")
    for number in range(20):
        policy = {"PolicyName": f"{number:0128}", "PolicyDocument": document("s3:Get*")}
        root.call_ok("iam PutGroupPolicy", GroupName=group, **policy)
    account.start()
    access = account.items()["ada"]["access"]
    assert (len(access["policies"]), access["policy_count"]) == (16, 20)


def test_nobody_decides_on_their_own_access(account):
    ada, bob = account.user("ada", "*"), account.user("bob", "*")
    session = account.assume(ada, account.role("reviewer"))
    account.role("personal", trusted="user/ada")
    key = Key.of(ada.call_ok("iam CreateAccessKey", UserName="bob")["AccessKey"])
    as_bob = ada.connection.caller(key)
    session_as_bob = account.assume(as_bob, account.arn("role/reviewer"))
    account.start()
    for caller, name in [
        (ada, "ada"),
        (ada, "personal"),
        (session, "ada"),
        (session, "reviewer"),
        (as_bob, "ada"),
        (session_as_bob, "ada"),
    ]:
        assert "You cannot decide" in account.decide(caller, name).message
    bob.call_ok("iam DeleteAccessKey", UserName="bob", AccessKeyId=key.id)
    assert not account.decide(session_as_bob, "ada").ok
    assert not account.decide(ada, "bob", "ada").ok
    assert len(account.items(decision="REVIEW_DECISION_PENDING")) == 4
    assert account.decide(bob, "ada").ok and account.decide(session, "bob").ok


def test_deleting_an_intermediate_key_does_not_hide_its_creator(account):
    ada, bob, eve = (account.user(name, "*") for name in ("ada", "bob", "eve"))

    def issue(caller, name):
        key = Key.of(caller.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
        return caller.connection.caller(key)

    as_bob = issue(ada, "bob")
    as_eve = issue(as_bob, "eve")
    bob.call_ok("iam DeleteAccessKey", UserName="bob", AccessKeyId=as_bob.key.id)
    account.start()
    assert "created your user or credentials" in account.decide(as_eve, "ada").message
    assert account.decide(eve, "ada").ok


def test_only_the_assigned_reviewer_decides(account):
    ada, bob = (account.user(name, "tidegate:*AccessReview*") for name in ("ada", "bob"))
    account.user("eve")
    account.start(reviewer_arns=["user/ada"])
    assert set(account.items(bob, decidable=True)) == {"ada"}
    assert "assigned to" in account.decide(bob, "eve").message

    def assign(name):
        ids = [account.items()[name]["identity_id"]]
        parameters = {"identity_ids": ids, "reviewer_arn": account.arn("user/bob")}
        return account.call(account.root, "AssignAccessReviewItems", **parameters)

    assert "its own access" in assign("bob").message
    assert assign("eve").ok
    assert not account.decide(ada, "eve").ok
    assert not account.decide(bob, "eve", reason=" ").ok
    assert account.decide(bob, "eve", "ada", decision="REVOKE").ok
    assert account.decide(ada, "bob").ok
    # Permissions on reviews alone do not allow disabling anyone.
    assert account.sign_off(bob).denied_permission[0] == "tidegate:DisableUser"


def test_changed_access_needs_a_new_decision(account):
    root = account.root
    for name in ("member", "keyed", "gone", "same"):
        root.call_ok("iam CreateUser", UserName=name)
    account.role("app")
    policy = root.call_ok("iam CreatePolicy", PolicyName="p", PolicyDocument=document("s3:Get*"))
    policy = policy["Policy"]["Arn"]
    root.call_ok("iam CreateGroup", GroupName="team")
    root.call_ok("iam AttachGroupPolicy", GroupName="team", PolicyArn=policy)
    root.call_ok("iam AddUserToGroup", GroupName="team", UserName="member")
    account.start()
    seen = account.items()
    assert account.decide(root, *seen).ok

    version = {"PolicyDocument": document("*"), "SetAsDefault": True}
    root.call_ok("iam CreatePolicyVersion", PolicyArn=policy, **version)
    root.call_ok("iam CreateAccessKey", UserName="keyed")
    root.call_ok("iam DeleteUser", UserName="gone")
    root.call_ok("iam CreateUser", UserName="new")
    trust = account.trust_policy("user/new")
    root.call_ok("iam UpdateAssumeRolePolicy", RoleName="app", PolicyDocument=trust)
    pending = account.items(decision="REVIEW_DECISION_PENDING")
    assert {name: item["change"].split("_")[-1] for name, item in pending.items()} == {
        "member": "MODIFIED",
        "keyed": "MODIFIED",
        "app": "MODIFIED",
        "gone": "DELETED",
        "new": "CREATED",
    }
    assert set(account.items(administrator=True, search="TEAM")) == {"member"}
    assert not account.sign_off(root).ok
    assert account.decide(root, "member", seen=seen).code == "CONCURRENT_MODIFICATION"
    assert account.decide(root, *pending).ok
    assert account.sign_off(root).body["review"]["counts"] == {"total": 6, "keep": 6, "changed": 5}


def test_sign_off_keeps_an_administrator(account):
    root, ada = account.root, account.user("ada", "sts:AssumeRole")
    account.user("bob")
    root.call_ok("iam AttachUserPolicy", UserName="bob", PolicyArn=ADMINISTRATOR)
    session = account.assume(ada, account.role("admin"))
    account.start()
    assert account.decide(root, "bob", "admin", decision="REVOKE").ok
    assert account.decide(root, "ada").ok
    root.call_ok("iam DeleteAccessKey", AccessKeyId=root.key.id)
    account.root = session
    assert "last administrator" in account.sign_off(session).message
    assert account.decide(session, "bob").ok
    assert account.sign_off(session).ok


def test_retention_keeps_the_latest_sign_off(account):
    root = account.root
    account.start()
    assert root.call(f"{SERVICE}/StartAccessReview").code == "ENTITY_ALREADY_EXISTS"
    assert account.sign_off(root).ok
    for _ in range(12):
        account.start()
        assert account.call(root, "CancelAccessReview").ok
    reviews = root.call_ok(f"{SERVICE}/ListAccessReviews")["reviews"]
    assert [int(review["review_id"]) for review in reviews] == [*range(13, 2, -1), 1]
