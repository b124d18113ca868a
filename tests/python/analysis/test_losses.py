"""`policy compare` tells a change that breaks an application from one that spares it."""

import json
import shutil

import pytest

from support.analysis import FINDING, OWN, PASSED, account, allow, inline, policy, user
from support.tools import REPOSITORY

APP = "arn:aws:iam::222222222222:role/reports"
QUEUE = "arn:aws:sqs:eu-west-1:222222222222:jobs"
SENDS = allow("sqs:SendMessage", QUEUE)
GLOBAL_ACTIONS = ["iam:*", "kms:*", "sts:*", "ec2:DescribeRegions", "s3:GetBucketLocation"]


def only_in(*regions: str) -> dict:
    """Returns a statement in the form of Control Tower's Region deny control."""
    condition = {
        "StringNotEquals": {"aws:RequestedRegion": regions},
        "ArnNotLike": {"aws:PrincipalARN": "arn:aws:iam::*:role/AWSControlTowerExecution"},
    }
    return {"Effect": "Deny", "NotAction": GLOBAL_ACTIONS, "Resource": "*", "Condition": condition}


@pytest.fixture
def attach(analyze, tmp_path):
    """Compares the example organization, in which `APP` uses a queue, with and without an SCP."""

    def attach(statement: dict, *args) -> str:
        old = shutil.copytree(REPOSITORY / "examples/organization", tmp_path / "old")
        path = old / "accounts/222222222222.json"
        details = json.loads(path.read_text())
        role = next(role for role in details["RoleDetailList"] if role["Arn"] == APP)
        role["RolePolicyList"] = inline(SENDS)
        path.write_text(json.dumps(details))
        new = shutil.copytree(old, tmp_path / "new")
        (new / "scps/regions.json").write_text(json.dumps(policy(statement)))
        with (new / "attachments.txt").open("a") as attachments:
            attachments.write("regions r-ab12\n")
        return analyze("compare", old, new, *args).stdout

    return attach


def test_an_scp_that_spares_the_application_is_summarized(attach):
    output = attach(only_in("eu-west-1", "us-east-1"))
    heading, *rest = output.splitlines()
    assert heading == "possibly lost when aws:RequestedRegion is not eu-west-1 or us-east-1"
    assert len(rest) < 25 and "role/reports" not in output and "newly denied" not in output
    assert "assumes: for lost access, a regional resource is called in the region" in output


def test_an_scp_that_closes_its_region_is_a_certain_loss(attach):
    output = attach(only_in("us-east-1"))
    assert output.startswith(f"newly denied: sqs:SendMessage\n  on       {QUEUE}\n")
    assert "lose access: 1 principal; " in output


def test_json_has_the_summary_and_the_details(attach):
    result = json.loads(attach(only_in("us-east-1"), "-o", "json"))
    assert [loss["principals"] for loss in result["losses"] if loss["certain"]] == [[APP]]
    assert any("ec2:RunInstances" in found["actions"] for found in result["differences"])


@pytest.mark.parametrize(
    ("required", "code"),
    [
        ({"aws:RequestedRegion": "eu-west-1"}, PASSED),
        ({"aws:RequestedRegion": "us-east-1"}, FINDING),
        ({"aws:ResourceAccount": "222222222222"}, PASSED),
        ({"aws:ResourceAccount": OWN}, FINDING),
    ],
)
@pytest.mark.parametrize("build", [policy, lambda *statements: account(user("ada", *statements))])
def test_an_arn_decides_a_condition_for_losses_only(analyze, build, required, code):
    old, new = build(SENDS), build(SENDS | {"Condition": {"StringEquals": required}})
    result = analyze("compare", old, new, "--fail-on", "narrowed")
    assert result.returncode == code and "assumes: for lost access" in result.stdout
    assert result.stdout.startswith("newly denied") == (code == FINDING)
    assert analyze("compare", new, old).returncode == FINDING
