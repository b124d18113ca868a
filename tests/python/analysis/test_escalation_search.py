"""Calls that are not steps, administrators with exceptions, and long searches."""

import json

import pytest

from support.analysis import (
    FINDING,
    IAM,
    UNKNOWN,
    account,
    allow,
    deny,
    group,
    managed,
    role,
    run_policy,
    trust,
    user,
)

EVE = f"{IAM}:user/eve"
BOUNDED = {"PermissionsBoundary": {"PermissionsBoundaryArn": f"{IAM}:policy/limit"}}
JOIN = allow("iam:AddUserToGroup", f"{IAM}:group/team-*")


@pytest.fixture
def search(tidegate, tmp_path):
    def run(entities: list, *args):
        return run_policy(tidegate, tmp_path, "escalation", "--account", account(*entities), *args)

    return run


def rows(result) -> list:
    return [row for row in json.loads(result.stdout)["findings"] if row["principal"] == EVE]


@pytest.mark.parametrize(
    "action",
    ["sts:AssumeRoot", "sso:*", "cloudformation:CreateStackInstances", "organizations:*"],
)
def test_calls_of_a_management_account_are_unknown(search, action):
    result = search([user("eve", allow(action))])
    assert result.returncode == UNKNOWN
    assert action.rstrip("*") in result.stdout and "management account" in result.stdout


def test_renaming_is_unknown_only_if_it_can_help(search):
    for resource, expected in (("*", "unknown"), (JOIN["Resource"], "no_path")):
        eve = user("eve", JOIN, allow("iam:UpdateGroup", resource))
        result = search([eve, group("admins", allow("*"))], "-o", "json")
        assert [row["result"] for row in rows(result)] == [expected]


def test_a_path_to_an_administrator_with_exceptions(search):
    limit = managed("limit", allow("*"), deny(["cloudtrail:StopLogging", "iam:*"]))
    ops = role("ops", trust({"AWS": EVE}), allow("*"), **BOUNDED)
    result = search([user("eve"), ops, limit], "--verify")
    assert result.returncode == FINDING
    assert f"{EVE}: certain, confirmed on Tidegate" in result.stdout
    assert "role/ops is an administrator with exceptions" in result.stdout
    assert "except cloudtrail:StopLogging" in result.stdout


def test_exceptions_do_not_hide_a_path_to_full_access(search):
    limit = managed("limit", allow("*"), deny("cloudtrail:StopLogging"))
    result = search([user("eve", allow("*"), **BOUNDED), limit], "-o", "json")
    now, beyond = rows(result)
    assert (now["steps"], now["exceptions"]) == ([], ["cloudtrail:StopLogging"])
    assert beyond["steps"] and "exceptions" not in beyond
    assert result.returncode == FINDING


def test_attaching_any_policy_but_the_obvious_ones(search):
    names = [f"arn:aws:iam::aws:policy/{name}*" for name in ("Admin", "IAM")]
    attach = allow("iam:AttachUserPolicy", Condition={"ArnNotLike": {"iam:PolicyARN": names}})
    result = search([user("eve", attach)], "--work-limit", 200_000, "--verify", "-o", "json")
    last = rows(result)[-1]
    assert last["confirmed"] and "exceptions" not in last
    assert result.returncode == FINDING


def test_attaching_any_policy_that_is_not_denied(search):
    names = [f"arn:aws:iam::aws:policy/{name}*" for name in ("Admin", "IAM")]
    guard = deny("iam:AttachUserPolicy", Condition={"ArnLike": {"iam:PolicyARN": names}})
    result = search([user("eve", allow("iam:AttachUserPolicy"), guard)], "-o", "json")
    assert {row["result"] for row in rows(result)} == {"certain"}
    assert result.returncode == FINDING


def test_unfinished_principals_are_unknown_at_the_deadline(search):
    entities = [user("eve", allow("iam:PutUserPolicy"))]
    assert search(entities, "--deadline", "1h").returncode == FINDING
    result = search(entities, "--deadline", "0s")
    assert result.returncode == UNKNOWN and "reached the deadline" in result.stderr


def test_existing_access_does_not_hide_a_path_around_its_conditions(search):
    with_mfa = allow("*", Condition={"Bool": {"aws:MultiFactorAuthPresent": "true"}})
    admin = role("admin", trust({"Service": "lambda.amazonaws.com"}), allow("*"))
    result = search([user("eve", with_mfa), admin])
    assert result.returncode == 0 and f"{EVE}: existing access" in result.stdout
    assert "2 with the access already, 0 certain, 0 conditional" in result.stdout
    result = search([user("eve", with_mfa, allow(["iam:PassRole", "lambda:*"])), admin])
    assert result.returncode == FINDING


def test_a_role_attaching_any_policy_that_is_not_denied(search):
    names = [f"arn:aws:iam::aws:policy/{prefix}*" for prefix in ("Admin", "IAM")]
    denied = deny("iam:*", Condition={"ArnLike": {"iam:PolicyARN": names}})
    trusted = trust({"Service": "ec2.amazonaws.com"})
    result = search([role("app", trusted, allow("iam:AttachRolePolicy"), denied)])
    assert result.returncode == FINDING and "role/app: certain" in result.stdout
    assert "administrator with exceptions" in result.stdout
