"""`policy escalation` on paths in which a service uses a role."""

import json

import pytest

from support.analysis import (
    FINDING,
    IAM,
    OWN,
    PASSED,
    UNKNOWN,
    account,
    allow,
    role,
    run_policy,
    trust,
    user,
)

PASS = allow("iam:PassRole", f"{IAM}:role/target")
PROJECT = f"arn:aws:codebuild:eu-west-1:{OWN}:project"
BUILD = allow("codebuild:StartBuild", f"{PROJECT}/docs")
EXIT_CODES = {"no_path": PASSED, "unknown": UNKNOWN, "possible": FINDING, "conditional": FINDING}


def export(service: str, *statements: dict, grants="*", **elements) -> dict:
    trusted = trust({"Service": f"{service}.amazonaws.com"}, **elements)
    profiles = [{"Arn": f"{IAM}:instance-profile/target"}]
    target = role("target", trusted, allow(grants), InstanceProfileList=profiles)
    return account(user("eve", *statements), target)


@pytest.fixture
def search(tidegate, tmp_path):
    return lambda *args: run_policy(tidegate, tmp_path, "escalation", "--account", *args)


def check(search, details: dict, expected: str) -> dict:
    result = search(details, "-o", "json")
    [row] = [r for r in json.loads(result.stdout)["findings"] if r["principal"].endswith("/eve")]
    assert (row["result"], result.returncode) == (expected, EXIT_CODES[expected]), row
    return row


@pytest.mark.parametrize(
    ("service", "action", "expected"),
    [
        ("pods.eks", "eks:*", "possible"),
        ("codepipeline", "codepipeline:*", "conditional"),
        ("ec2", "ec2:CreateFleet", "possible"),
        ("ecs-tasks", "ecs:UpdateService", "possible"),
        ("eks", "eks:*", "unknown"),
        ("monitoring.rds", "rds:ModifyDBInstance", "unknown"),
        ("edgelambda", "cloudfront:UpdateDistribution", "unknown"),
        ("unheard-of", "sqs:CreateQueue", "unknown"),
    ],
)
def test_passing_a_privileged_role_is_never_safe(search, service, action, expected):
    check(search, export(service, PASS, allow(action)), expected)
    elsewhere = {"Condition": {"StringEquals": {"iam:PassedToService": "glue.amazonaws.com"}}}
    for harmless in [
        export(service, PASS, allow(action), grants="s3:GetObject"),
        export(service, PASS, allow(action.split(":")[0] + ":List*")),
        export(service, PASS | elsewhere, allow(action)),
        export(service, allow("iam:PassRole", f"{IAM}:role/other"), allow(action)),
    ]:
        check(search, harmless, "no_path")


def test_the_reason_names_the_role_the_service_and_an_action(search):
    text = search(export("fis", PASS, allow("fis:CreateExperimentTemplate"))).stdout
    assert f"{IAM}:role/target can be passed to fis.amazonaws.com" in text
    assert "fis:CreateExperimentTemplate" in text


def test_a_step_respects_the_type_of_its_resource(search):
    session = allow("ssm:StartSession", "arn:aws:ecs:*:*:task/*")
    check(search, export("ec2", session), "no_path")
    check(search, export("ecs-tasks", session), "possible")


def test_a_step_shows_its_resource(search):
    details = export("codebuild", BUILD)
    assert f"assumes a project that has the role ({PROJECT}/docs)" in search(details).stdout
    assert "project/docs" in search(details, "--format", "mermaid").stdout
    assert check(search, details, "possible")["steps"][0]["call"]["resource"] == f"{PROJECT}/docs"


@pytest.mark.parametrize(("name", "expected"), [("deploy*", "no_path"), ("do*", "possible")])
def test_the_trust_policy_must_accept_the_resource(search, name, expected):
    condition = {"ArnLike": {"aws:SourceArn": f"{PROJECT}/{name}"}}
    check(search, export("codebuild", BUILD, Condition=condition), expected)


def test_a_guess_has_its_own_label(search):
    for statements, label in [([], "possible"), ([PASS], "conditional")]:
        details = export("lambda", allow("lambda:*"), *statements)
        assert f"user/eve: {label}" in search(details).stdout
        check(search, details, label)


def test_creating_a_function_is_not_a_guess(search):
    for invoke in ([], [allow("lambda:InvokeFunction")]):
        for name, label in [("CreateFunction", "conditional"), ("UpdateFunctionCode", "possible")]:
            check(search, export("lambda", PASS, allow(f"lambda:{name}"), *invoke), label)
