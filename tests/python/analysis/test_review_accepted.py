"""Accepting a finding of `tidegate policy review` never hides a wider one."""

import pytest

from support.analysis import allow, deny, policy, trust
from support.review import (
    BUCKET,
    EVERYTHING,
    NEW_QUEUE,
    READ,
    VENDOR,
    app,
    bucket,
    github,
    hidden,
    review,
    share,
    unexamined,
)
from support.terraform_plan import Sensitive, plan

ACCEPTED = ("--accepted", "accepted.json")
SHARE = share(VENDOR, resource="arn:aws:s3:::data/reports/*")
PRIVATE = deny("s3:GetObject", "arn:aws:s3:::data/reports/private/*", Principal="*")


def network(cidr: str) -> dict:
    return bucket(SHARE | {"Condition": {"IpAddress": {"aws:SourceIp": cidr}}})


def secret_trust(pattern: str) -> dict:
    statement = trust(VENDOR, Condition={"StringLike": {"sts:ExternalId": pattern}})
    return app(assume_role_policy=Sensitive(policy(statement)))


# The accepted configuration, and a wider one.
WIDER = {
    "action": (bucket(SHARE), bucket(SHARE | {"Action": "s3:*"})),
    "resource": (bucket(SHARE), bucket(share(VENDOR))),
    "condition": (network("203.0.113.0/28"), network("203.0.113.0/24")),
    "no condition": (network("203.0.113.0/28"), bucket(SHARE)),
    "principal": (bucket(SHARE), bucket(SHARE, SHARE | {"Principal": {"AWS": "888888888888"}})),
    "public": (bucket(SHARE), bucket(SHARE | {"Principal": "*"})),
    "no Deny": (bucket(SHARE, PRIVATE), bucket(SHARE)),
    "repository": (app(trusted=github("repo:acme/shop:*")), app(trusted=github("repo:acme/*"))),
    "role of a vendor": (
        app(READ, trusted=trust(VENDOR)),
        app(allow("s3:*"), trusted=trust(VENDOR)),
    ),
    "administrator without exceptions": (app(EVERYTHING, deny("iam:*")), app(EVERYTHING)),
    "another administrator": (app(EVERYTHING), app(EVERYTHING, name="other")),
    "sensitive condition": (secret_trust("hunter2-5f3a"), secret_trust("hunter2*")),
    "policy that is not examined": (unexamined(SHARE), unexamined(share("*"))),
}


def accept(analyze, configuration: dict) -> dict:
    """Accepts the findings of a new configuration, and returns the report of the next review."""
    review(analyze, plan({}, configuration), *ACCEPTED, "--update-accepted")
    return review(analyze, plan({}, configuration), *ACCEPTED)


@pytest.mark.parametrize("name", WIDER)
def test_wider_finding_is_not_accepted(analyze, name):
    narrow, wide = WIDER[name]
    report = accept(analyze, narrow)
    assert report["result"] == "passed", report
    assert any(finding["accepted"] for finding in report["findings"])
    # The wider version can arrive in the same pull request, or in a later one.
    for before in ({}, narrow):
        report = review(analyze, plan(before, wide), *ACCEPTED)
        assert report["result"] != "passed", report


def test_report_says_that_an_acceptance_has_lapsed(analyze):
    narrow, wide = WIDER["action"]
    accept(analyze, narrow)
    assert "similar finding was accepted" in analyze("review", plan({}, wide), *ACCEPTED).stdout


def test_hidden_policy_cannot_be_accepted(analyze):
    assert accept(analyze, hidden())["result"] == "unknown"


def test_acceptance_survives_an_unrelated_change(analyze):
    accept(analyze, bucket(SHARE))
    change = plan({}, bucket(SHARE) | NEW_QUEUE | app(READ))
    assert review(analyze, change, *ACCEPTED)["result"] == "passed"


def test_file_has_the_principal_action_resource_and_conditions(analyze, tmp_path):
    accept(analyze, network("203.0.113.0/28"))
    for text in ("999999999999", "s3:GetObject", SHARE["Resource"], "203.0.113.0/28"):
        assert text in (tmp_path / "accepted.json").read_text()


@pytest.mark.parametrize("flags", [(), ("--format", "markdown")], ids=["text", "markdown"])
def test_report_lists_accepted_findings(analyze, flags):
    change = plan({}, bucket(SHARE))
    analyze("review", change, *ACCEPTED, "--update-accepted")
    result = analyze("review", change, *ACCEPTED, *flags)
    assert result.returncode == 0, result
    assert "accepted" in result.stdout.lower() and BUCKET in result.stdout
