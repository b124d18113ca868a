"""`tidegate policy review` finds access for outsiders that no statement gives them by name."""

import pytest

from support.analysis import IAM, OWN, allow, deny, policy, trust
from support.review import LAMBDA, OBJECTS, QUEUE, READ, VENDOR, app, bucket, review, share
from support.terraform_plan import plan

APP, ROOT = f"{IAM}:role/app", {"AWS": f"{IAM}:root"}
CLOUDFRONT, SES = {"Service": "cloudfront.amazonaws.com"}, {"Service": "ses.amazonaws.com"}


def when(key: str, value: str, operator="StringEquals") -> dict:
    return {"Condition": {operator: {key: value}}}


def vendor(*statements: dict) -> dict:
    return app(*statements, trusted=trust(VENDOR))


def other_role(trusted: dict) -> dict:
    return {"aws_iam_role.other": {"name": "other", "assume_role_policy": policy(trusted)}}


OWN_SOURCE = when("aws:SourceAccount", OWN)
BY_ARN = bucket(share("*", **when("aws:PrincipalArn", APP)))
BY_TAG = READ | when("aws:PrincipalTag/team", "a")
IF_TAGGED = trust(VENDOR, **when("aws:ResourceTag/team", "a"))
FROM_BUCKET = when("aws:SourceArn", "arn:aws:s3:*:*:data", "ArnLike")

# A case has the most serious kind, a configuration, and the resources that change in it.
CASES = {
    "role in a condition": ("indirect", vendor(), BY_ARN),
    "internal role in a condition": ("access", app(), BY_ARN),
    "session of a role": (
        "indirect",
        vendor(),
        bucket(share({"AWS": f"arn:aws:sts::{OWN}:assumed-role/app/a"})),
    ),
    "trust in the account": (
        "indirect",
        vendor(allow("sts:AssumeRole")) | other_role(LAMBDA),
        other_role(trust(ROOT)),
    ),
    "trust that the vendor cannot use": (
        "access",
        vendor(READ) | other_role(LAMBDA),
        other_role(trust(ROOT)),
    ),
    "bucket no longer denies": (
        "indirect",
        vendor(READ) | bucket(deny("s3:*", OBJECTS, Principal={"AWS": APP})),
        bucket(deny("s3:PutObject", OBJECTS, Principal={"AWS": APP})),
    ),
    "new key": (
        "access",
        vendor(allow("kms:DescribeKey")),
        {"aws_kms_key.main": {"policy": policy(share(ROOT, "kms:*", "*"))}},
    ),
    "principal tag": ("indirect", vendor(BY_TAG), app(trusted=trust(VENDOR), tags={"team": "a"})),
    "resource tag": (
        "indirect",
        app(READ, trusted=IF_TAGGED),
        app(trusted=IF_TAGGED, tags={"team": "a"}),
    ),
    "any distribution": ("external", {}, bucket(share(CLOUDFRONT))),
    "own distribution": ("access", {}, bucket(share(CLOUDFRONT, **OWN_SOURCE))),
    "source removed": ("external", bucket(share(SES, **OWN_SOURCE)), bucket(share(SES))),
    "certificates": (
        "external",
        app(READ),
        app(trusted=trust({"Service": "rolesanywhere.amazonaws.com"}, **OWN_SOURCE)),
    ),
    "events of an own bucket": (
        "access",
        bucket(),
        {QUEUE: {"name": "a", "policy": policy(share("*", "sqs:SendMessage", "*", **FROM_BUCKET))}},
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_most_serious_kind(analyze, name):
    kind, before, changes = CASES[name]
    report = review(analyze, plan(before, before | changes))
    assert [finding["kind"] for finding in report["findings"]][:1] == [kind], report


def test_accepted_trust_does_not_cover_a_stronger_role(analyze):
    accepted, wide = ("--accepted", "accepted.json"), allow("s3:*")
    review(analyze, plan(app(READ), vendor(READ)), *accepted, "--update-accepted")
    assert review(analyze, plan(app(wide), vendor(wide)), *accepted)["result"] == "failed"
