"""The output of `tidegate policy review`: order, redaction, escaping, size, errors and replay."""

import json
import re

import pytest

from support.analysis import ERROR, FINDING, UNKNOWN, USAGE, account, allow, policy, trust, user
from support.review import (
    BUCKET,
    ENDPOINT,
    EVERYTHING,
    GRANT,
    ORGANIZATION,
    READ,
    ROLE,
    VENDOR,
    app,
    bucket,
    grant,
    only_region,
    review,
    scp,
    share,
    unexamined,
)
from support.terraform_plan import REGION, Sensitive, plan

MARKDOWN = ("--format", "markdown")
FORMATS = {"text": (), "markdown": MARKDOWN, "json": ("-o", "json")}
SECRET = "hunter2x5f3a"
WITH_SECRET = {"Condition": {"StringEquals": {"sts:ExternalId": SECRET}}}


def secret(*statements: dict) -> Sensitive:
    return Sensitive(policy(*statements))


SECRET_TRUST = app(EVERYTHING, assume_role_policy=secret(trust(VENDOR) | WITH_SECRET))
SENSITIVE = {
    "external ID on a path": ({}, SECRET_TRUST),
    "old value": (SECRET_TRUST, app(EVERYTHING, trusted=trust(VENDOR))),
    "resource": (
        {},
        app(trusted=trust(VENDOR)) | grant(secret(allow("s3:*", f"arn:aws:s3:::{SECRET}"))),
    ),
    "principal": (
        {},
        app(assume_role_policy=secret(trust({"AWS": f"arn:aws:iam::999999999999:role/{SECRET}"}))),
    ),
    "name": ({}, app(EVERYTHING, name=Sensitive(SECRET))),
    "invalid policy": ({}, app() | grant(secret(READ | {"Effect": SECRET}))),
    "policy that is not examined": ({}, {ENDPOINT: {"policy": secret(share("*") | WITH_SECRET)}}),
}


@pytest.mark.parametrize("name", SENSITIVE)
def test_sensitive_value_is_never_written(analyze, tmp_path, name):
    change = plan(*SENSITIVE[name])
    for flags in FORMATS.values():
        result = analyze("review", change, *flags)
        assert result.returncode in (FINDING, UNKNOWN), result
        assert SECRET not in result.stdout + result.stderr
    result = analyze("review", change, "--accepted", "accepted.json", "--update-accepted")
    assert SECRET not in result.stdout + result.stderr + (tmp_path / "accepted.json").read_text()


def test_sensitive_variable_is_redacted_where_it_has_no_mark(analyze):
    change = plan({}, app(trusted=trust(VENDOR) | WITH_SECRET), secret=SECRET)
    report = review(analyze, change)
    assert report["result"] == "failed" and SECRET not in str(report)


@pytest.mark.parametrize("form", FORMATS)
def test_most_serious_finding_comes_first(analyze, form):
    vendor = {"aws_iam_role.vendor": app(name="vendor", trusted=trust(VENDOR))[ROLE]}
    after = unexamined(share("*")) | app(EVERYTHING) | vendor | bucket(share("*"))
    result = analyze("review", plan(app(), after), *FORMATS[form])
    assert result.returncode == FINDING, result
    positions = [result.stdout.index(address) for address in (BUCKET, *vendor, GRANT, ENDPOINT)]
    assert positions == sorted(positions)


def outside_code(markdown: str) -> str:
    """Removes the fenced blocks, escaped characters and code spans of a CommonMark document."""
    markdown = re.sub(r"(?ms)^ *(`{3,})[^`\n]*\n.*?^ *\1`* *$", "", markdown)
    return re.sub(r"\\[^\w\s]|(?<!`)(`+)(?!`).*?(?<!`)\1(?!`)", "", markdown)


@pytest.mark.parametrize("escape", ["", "`", "`` ", "\n\n```\n\n", "\r````\r", "</details>\x1b[2J"])
def test_plan_cannot_inject_markup(analyze, escape):
    markup = ["<img src=x>", "[a](//example.com)", "**approved**", "@everyone"]
    text = escape + " ".join(markup)
    key = f"[{json.dumps(text)}]"
    trusted = trust(VENDOR, Condition={"StringEquals": {"sts:ExternalId": text}})
    after = {ROLE + key: app(name="vendor", trusted=trusted)[ROLE]} | app(READ | {"Effect": text})
    after[ENDPOINT + key] = unexamined(share("*"))[ENDPOINT]
    result = analyze("review", plan({}, after), *MARKDOWN)
    assert result.returncode in (FINDING, UNKNOWN) and "approved" in result.stdout, result
    assert [each for each in markup if each in outside_code(result.stdout)] == []
    assert "\x1b" not in result.stdout + analyze("review", plan({}, after)).stdout


@pytest.mark.parametrize(("count", "length"), [(400, 100), (1, 40_000)])
def test_comment_fits_and_keeps_the_most_serious_finding(analyze, count, length):
    attributes = unexamined(share("*"))[ENDPOINT]
    noise = {f'{ENDPOINT}["{index:0{length}}"]': attributes for index in range(count)}
    change = plan({}, noise | bucket(share("*")))
    result = analyze("review", change, *MARKDOWN)
    assert result.returncode == FINDING and BUCKET in result.stdout, result
    assert len(result.stdout) <= 32_000
    assert result.stdout.count("<details") == result.stdout.count("</details>")
    assert len(review(analyze, change)["findings"]) > count


VALID = plan(app(), app(READ))
BAD_INPUT = {
    "errored plan": (ERROR, VALID | {"errored": True}),
    "future format": (ERROR, VALID | {"format_version": "2.0"}),
    "malformed change": (ERROR, VALID | {"resource_changes": [{"address": ROLE}]}),
    "state": (
        ERROR,
        VALID["prior_state"] | {"format_version": "1.0", "terraform_version": "1.15.5"},
    ),
    "export": (ERROR, account(user("ada"))),
    "empty object": (ERROR, {}),
    "binary plan": (ERROR, "binary"),
    "missing plan": (ERROR, "missing"),
    "missing export": (ERROR, VALID, "--account", "missing"),
    "missing trail": (ERROR, VALID, "--trail", "missing"),
    "malformed accepted file": (ERROR, VALID, "--accepted", "binary"),
    "update without a file": (USAGE, VALID, "--update-accepted"),
    "misspelled kind": (USAGE, VALID, "--fail-on", "publik"),
}


@pytest.mark.parametrize("name", BAD_INPUT)
def test_bad_input(analyze, tmp_path, name):
    code, *args = BAD_INPUT[name]
    (tmp_path / "binary").write_bytes(b"PK\x03\x04\xff")
    result = analyze("review", *args)
    assert (result.returncode, result.stdout) == (code, ""), result


def test_help_warns_that_terraform_runs_the_project(analyze):
    assert "credentials" in analyze("review", "--help").stdout


DEPLOY = "arn:aws:iam::222222222222:role/deploy"


def call(day: int) -> dict:
    return {
        "eventVersion": "1.09",
        "eventID": f"event-{day}",
        "eventType": "AwsApiCall",
        "eventTime": f"2026-03-{day}T12:00:00Z",
        "eventSource": "ec2.amazonaws.com",
        "eventName": "DescribeInstances",
        "awsRegion": REGION,
        "sourceIPAddress": "203.0.113.7",
        "recipientAccountId": "222222222222",
        "userIdentity": {
            "type": "AssumedRole",
            "accountId": "222222222222",
            "arn": "arn:aws:sts::222222222222:assumed-role/deploy/ci",
            "sessionContext": {"sessionIssuer": {"type": "Role", "arn": DEPLOY}},
        },
    }


@pytest.mark.parametrize(("region", "is_broken"), [(REGION, False), ("us-east-1", True)])
def test_region_scp_breaks_only_the_calls_in_a_closed_region(analyze, region, is_broken):
    trail = {"Records": [call(12), call(11)]}
    args = plan({}, scp(only_region(region))), *ORGANIZATION, "--trail", trail
    report = review(analyze, *args)
    assert report["result"] == "passed"
    replay = str(report["replay"])
    assert (
        all(text in replay for text in (DEPLOY, "ec2:DescribeInstances", "2026-03-12")) == is_broken
    )
    report = review(analyze, *args, "--fail-on", "broken")
    assert report["result"] == ("failed" if is_broken else "passed")
    assert "data events" in analyze("review", *args).stdout.lower()
