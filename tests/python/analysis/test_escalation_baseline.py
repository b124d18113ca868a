"""The baseline, the exit code and the list of outside callers of `policy escalation`."""

import json

import pytest

from support.analysis import (
    FINDING,
    IAM,
    PASSED,
    UNKNOWN,
    account,
    allow,
    deny,
    role,
    run_policy,
    trust,
    user,
)

ISSUER = "token.actions.githubusercontent.com"
GITHUB = f"{IAM}:oidc-provider/{ISSUER}"
VENDOR = {"AWS": "arn:aws:iam::999999999999:root"}
ALL = allow("*")
DEPLOY = allow("lambda:UpdateFunctionCode", "arn:aws:lambda:*:*:function:web")
CHECK = ("--baseline", "baseline.json")


def github(*subjects: str) -> dict:
    condition = {"StringLike": {f"{ISSUER}:sub": subjects}}
    return trust({"Federated": GITHUB}, "sts:AssumeRoleWithWebIdentity", Condition=condition)


def vendor(*ids: str) -> dict:
    return trust(VENDOR, Condition={"StringEquals": {"sts:ExternalId": ids}})


ENTITIES = [
    role("api", github("repo:acme/api:*"), ALL),
    role("web", github("repo:acme/web:*"), ALL),
    role("vendor", vendor("one"), ALL),
    role("function", trust({"Service": "lambda.amazonaws.com"}), ALL),
    user("deployer", DEPLOY),
]
OPEN = role("web", github("repo:*"), ALL)


def changed(entity: dict) -> list:
    return [other for other in ENTITIES if other["Arn"] != entity["Arn"]] + [entity]


@pytest.fixture
def check(tidegate, tmp_path):
    def run(entities: list, code: int, *args) -> str:
        export = account(*entities)
        result = run_policy(tidegate, tmp_path, "escalation", "--account", export, *args)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout

    return run


@pytest.mark.parametrize(
    ("entity", "code", "shown"),
    [
        (OPEN, FINDING, "StringLike repo:*"),
        (role("web", github("repo:acme/web:*", "repo:evil/x:*"), ALL), FINDING, "repo:evil/x:*"),
        (role("vendor", trust(VENDOR), ALL), FINDING, "sts:ExternalId StringEquals one"),
        (role("vendor", vendor("one", "two"), ALL), FINDING, "one, two"),
        (user("deployer", DEPLOY | {"Resource": "*"}), FINDING, "UpdateFunctionCode on *"),
        (user("deployer", DEPLOY, allow("sts:AssumeRoot")), FINDING, "sts:AssumeRoot"),
        (user("new", ALL), FINDING, "user/new"),
        (role("docs", github("repo:*"), allow("s3:GetObject")), PASSED, "assumes: no SCPs"),
        (role("docs", trust(VENDOR), allow("s3:GetObject")), PASSED, "nothing new"),
        (role("api", github("repo:acme/api:ref:main"), ALL), PASSED, "nothing new"),
        (user("deployer", allow("s3:GetObject"), DEPLOY), PASSED, "nothing new"),
    ],
)
def test_only_new_and_wider_ways_fail(check, entity, code, shown):
    check(ENTITIES, PASSED, *CHECK, "--update-baseline")
    assert shown in check(changed(entity), code, *CHECK)


def test_a_principal_selects_the_ways_that_it_can_use(check):
    check(ENTITIES, PASSED, *CHECK, "--update-baseline")
    check(changed(OPEN), FINDING, *CHECK, "--principal", GITHUB)
    # The deployer can become an administrator, who can use every role.
    check(changed(OPEN), FINDING, *CHECK, "--principal", f"{IAM}:user/deployer")
    check([*changed(OPEN), user("guest")], PASSED, *CHECK, "--principal", f"{IAM}:user/guest")


def test_an_accepted_unknown_result_cannot_grow(check):
    before = [user("ada", allow("sts:AssumeRoot", VENDOR["AWS"]))]
    assert "--accept-unknown" in check(before, UNKNOWN, *CHECK, "--update-baseline")
    check(before, PASSED, *CHECK, "--update-baseline", "--accept-unknown")
    check(before, PASSED, *CHECK)
    check(before, UNKNOWN, *CHECK, "--deadline", "0s")
    check([user("ada", allow("sts:AssumeRoot"))], FINDING, *CHECK)


def test_a_second_path_through_a_helper_fails(check):
    ada = user("ada", allow(["iam:PassRole", "glue:CreateJob"]))
    by_ada = trust({"AWS": ada["Arn"]})
    before = [ada, role("admin", by_ada, ALL)]
    before.append(role("glue", trust({"Service": "glue.amazonaws.com"}), ALL))
    check([*before, role("helper", by_ada)], PASSED, *CHECK, "--update-baseline")
    helper = role("helper", by_ada, allow("glue:StartJobRun"))
    assert "role/helper" in check([*before, helper], FINDING, *CHECK)


def test_an_action_beyond_the_end_of_a_path_fails(check):
    admin = role("admin", trust({"AWS": f"{IAM}:user/ada"}), ALL, deny(["iam:*", "kms:*"]))
    check([admin, user("ada")], PASSED, *CHECK, "--update-baseline", "--accept-unknown")
    check([admin, user("ada", allow("sqs:SendMessage"))], PASSED, *CHECK)
    assert "kms:Decrypt" in check([admin, user("ada", allow("kms:Decrypt"))], FINDING, *CHECK)


def test_removing_an_exception_fails(check):
    kept = (ALL, deny(["iam:*", "sts:*"]))
    check([user("ada", *kept, deny("cloudtrail:StopLogging"))], PASSED, *CHECK, "--update-baseline")
    assert "cloudtrail:StopLogging" in check([user("ada", *kept)], FINDING, *CHECK)


@pytest.mark.parametrize("args", [(), ("--principal", GITHUB)])
def test_every_role_is_shown_and_the_public_ones_come_first(check, args):
    first, rest = check(changed(OPEN), FINDING, *args).split("\n\n", 1)
    assert first.startswith("Anyone on the internet") and "role/web" in first
    assert "repo:acme/api:*" in rest


LEAVER = user("leaver", allow("sts:AssumeRole", "arn:aws:iam::999999999999:role/x"))


@pytest.mark.parametrize(
    ("entities", "code"),
    [
        ([user("ada")], PASSED),
        ([user("ada", ALL), role("docs", trust(VENDOR))], PASSED),
        ([LEAVER], UNKNOWN),
        ([LEAVER, user("eve", allow("iam:PutUserPolicy"))], FINDING),
    ],
)
def test_exit_code_and_assumptions(check, entities, code):
    assert json.loads(check(entities, code, "-o", "json"))["assumptions"]
