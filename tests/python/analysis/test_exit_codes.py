"""The analysis commands share one convention for exit codes."""

import json

import pytest

from support.analysis import (
    ERROR,
    FINDING,
    IAM,
    OWN,
    PASSED,
    UNKNOWN,
    account,
    allow,
    policy,
    role,
    run_policy,
    trust,
    user,
)

IDLE, READER = account(user("ada")), account(user("ada", allow("s3:GetObject")))
VENDOR = account(role("r", trust({"AWS": "999999999999"})))
SERVICE = account(role("r", trust({"Service": "ec2.amazonaws.com"})))
MALFORMED = policy({"Effect": "allow"})
NEVER = ("--fail-on", "never")


def cases(document: dict) -> dict:
    return {"cases": [{"name": "a", "document": document, "expect": "wellFormed"}]}


CASES = {
    "check malformed": (FINDING, "check", MALFORMED),
    "check malformed YAML": (FINDING, "check", "broken.yaml"),
    "check unreadable": (ERROR, "check", MALFORMED, "missing.json"),
    "lint malformed": (FINDING, "lint", MALFORMED),
    "lint malformed YAML": (FINDING, "lint", "broken.yaml"),
    "lint unreadable": (ERROR, "lint", MALFORMED, "missing.json"),
    "test failed": (FINDING, "test", cases(MALFORMED)),
    "test unreadable": (ERROR, "test", cases({"file": "missing.json"})),
    "compare widened": (FINDING, "compare", IDLE, READER),
    "compare narrowed": (PASSED, "compare", READER, IDLE),
    "compare as a query": (PASSED, "compare", IDLE, READER, *NEVER),
    "compare unknown beside a difference": (
        UNKNOWN,
        "compare",
        account(user("ada", allow("sqs:*")), user("bob")),
        account(user("ada", allow("sns:*")), user("bob", Tags=[{"Key": "a", "Value": "b"}])),
        *NEVER,
    ),
    "external account": (FINDING, "external", "--account", VENDOR),
    "external service": (PASSED, "external", "--account", SERVICE),
    "external strict": (FINDING, "external", "--account", SERVICE, "--fail-on", "any"),
    "external as a query": (PASSED, "external", "--account", VENDOR, *NEVER),
    "external unknown": (UNKNOWN, "external", "--account", "tree", "--account-id", OWN, *NEVER),
    "who-can with a result": (PASSED, "who-can", "s3:GetObject", "--account", READER),
    "who-can nobody": (PASSED, "who-can", "sts:TagSession", f"{IAM}:role/r", "--account", VENDOR),
    "who-can unknown": (UNKNOWN, "who-can", "kms:Decrypt", "--account", READER),
    "what-can nothing": (PASSED, "what-can", f"{IAM}:user/ada", "--account", IDLE),
}


@pytest.mark.parametrize("name", CASES)
def test_exit_code(tidegate, tmp_path, name):
    code, *args = CASES[name]
    (tmp_path / "broken.yaml").write_text("Statement: [")
    (tmp_path / "tree/roles/without-trust").mkdir(parents=True)
    result = run_policy(tidegate, tmp_path, *args)
    assert result.returncode == code, result


@pytest.mark.parametrize(
    ("service", "source", "args", "code"),
    [
        ("ses", None, (), FINDING),
        ("ses", OWN, (), PASSED),
        ("ses", "999999999999", (), FINDING),
        ("ses", "999999999999", ("--trust", "999999999999"), PASSED),
        ("ses", None, ("--fail-on", "public"), PASSED),
        ("unlisted", None, (), UNKNOWN),
        ("unlisted", OWN, (), PASSED),
    ],
)
def test_external_service_needs_a_trusted_source(tidegate, tmp_path, service, source, args, code):
    principal = {"Service": f"{service}.amazonaws.com"}
    statement = allow("s3:PutObject", "arn:aws:s3:::data/*", Principal=principal)
    if source:
        statement["Condition"] = {"StringEquals": {"aws:SourceAccount": source}}
    (tmp_path / "bucket.json").write_text(json.dumps(policy(statement)))
    resource = ("--resource-policy", "arn:aws:s3:::data=bucket.json")
    result = run_policy(tidegate, tmp_path, "external", "--account-id", OWN, *resource, *args)
    assert result.returncode == code, result
