"""Resource control policies affect only the services that support them."""

import json
import subprocess

import pytest

from support.callers import policy_document

USER = "arn:aws:iam::111122223333:user/ada"


@pytest.fixture
def policy(tidegate, tmp_path):
    """Returns a function that runs `tidegate policy` in a folder with these files."""
    for name, actions in {
        "wide": ["lambda:*", "kms:*", "*:Get*"],
        "lambda": ["lambda:*", "kms:RetireGrant", "sqs:*"],
        "sqs": ["sqs:*"],
    }.items():
        deny = {"Effect": "Deny", "Principal": "*", "Action": actions}
        (tmp_path / f"{name}.json").write_text(policy_document(deny))
    (tmp_path / "full.json").write_text(policy_document({"Principal": "*", "Action": "*"}))
    admin = policy_document({"Action": "*"})
    (tmp_path / "admin.json").write_text(admin)
    inline = [{"PolicyName": "admin", "PolicyDocument": json.loads(admin)}]
    user = {"UserName": "ada", "Arn": USER, "Path": "/", "UserId": "AIDAADA0000000000000"}
    export = {"UserDetailList": [user | {"UserPolicyList": inline}]}
    (tmp_path / "account.json").write_text(json.dumps(export))

    def run(arguments: str) -> subprocess.CompletedProcess:
        command = [tidegate, "policy", *arguments.split()]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)

    return run


@pytest.mark.parametrize("level", ["full.json,wide.json", "wide.json"])
def test_decisions_and_analysis_agree(policy, level):
    for action, is_allowed in {
        "lambda:InvokeFunction": True,
        "iam:GetUser": True,
        "kms:RetireGrant": True,
        "s3:PutObject": True,
        "kms:Decrypt": False,
        "s3:GetObject": False,
    }.items():
        done = policy(f"explain {action} --principal {USER} --identity admin.json --rcp {level}")
        assert done.returncode == (0 if is_allowed else 2), done
        owned = f"* --resource-account {USER.split(':')[4]}"
        done = policy(f"who-can {action} {owned} --account account.json --rcp {level} -o json")
        assert done.stdout and (USER in done.stdout) == is_allowed, done


def test_deny_without_effect_is_no_difference(policy):
    assert policy("compare sqs.json lambda.json --kind rcp --fail-on different").returncode == 0
    assert policy("compare sqs.json wide.json --kind rcp --fail-on narrowed").returncode == 5


def test_linter_warns_about_actions_without_effect(policy):
    output = policy("lint lambda.json --kind rcp").stdout
    assert output.count("RCP_ACTION_WITHOUT_EFFECT") == 2, output
    assert "RCP_ACTION_WITHOUT_EFFECT" not in policy("lint sqs.json --kind rcp").stdout
