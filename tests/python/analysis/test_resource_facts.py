"""`policy who-can` evaluates conditions on facts about the resource, if they are known."""

import pytest

from support.analysis import IAM, OWN, PASSED, account, allow, role, trust, user

OWN_ACCOUNT = trust({"AWS": OWN})


def test_cdk_deploy_role_reads_only_the_buckets_of_other_accounts(analyze):
    elsewhere = {"StringNotEquals": {"s3:ResourceAccount": OWN}}
    export = account(role("deploy", OWN_ACCOUNT, allow("s3:GetObject*", Condition=elsewhere)))
    args = ("who-can", "s3:GetObject", "arn:aws:s3:::photos/*", "--account", export)
    own = analyze(*args, "--resource-account", OWN)
    assert own.returncode == PASSED and "role/deploy" not in own.stdout
    assert "role/deploy" in analyze(*args, "--resource-account", "222222222222").stdout
    default = analyze(*args)
    assert default.stdout == own.stdout and f"assumes: account {OWN} owns" in default.stderr
    any_bucket = analyze("who-can", "s3:GetObject", "--account", export)
    assert "when StringNotEquals s3:ResourceAccount" in any_bucket.stdout


@pytest.mark.parametrize("action", ["sts:AssumeRole", "iam:DeleteRole"])
@pytest.mark.parametrize("key", ["aws:ResourceTag/team", "iam:ResourceTag/team"])
def test_tags_of_a_role_are_known(analyze, action, key):
    users = [
        user(team, allow(action, Condition={"StringEquals": {key: team}}))
        for team in ("red", "blue")
    ]
    export = account(*users, role("app", OWN_ACCOUNT, Tags=[{"Key": "team", "Value": "red"}]))
    result = analyze("who-can", action, f"{IAM}:role/app", "--account", export)
    assert result.returncode == PASSED
    assert "user/red" in result.stdout and "user/blue" not in result.stdout
