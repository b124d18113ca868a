"""`tidegate dev races`, and the pending writes that `tidegate dev run` names."""

import itertools
import json
import os
import pathlib
import shlex
import subprocess
import sys

import pytest

from support.tools import require

PROGRAMS = [sys.executable, str(pathlib.Path(__file__).with_name("racing_programs.py"))]
ASSUME = "iam:CreateRole/sts:AssumeRole/1"


@pytest.fixture
def dev(tidegate, tmp_path):
    """Runs `tidegate dev` in an empty directory, and checks its exit code."""
    require("moto_server")

    def run(*args: str, code: int) -> subprocess.CompletedProcess:
        env = os.environ | {"TIDEGATE_TIMEOUT_FACTOR": "10"}
        command = [tidegate, "dev", *args]
        result = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
        assert result.returncode == code, result.stdout + result.stderr
        return result

    return run


@pytest.fixture
def races(dev):
    """Returns the tests of a program by their IDs."""

    def run(program: str, *options: str, code: int) -> dict[str, dict]:
        result = dev(
            "races", "--output=json", *options, "--", *PROGRAMS, *program.split(), code=code
        )
        return {test["id"]: test for test in json.loads(result.stdout)["tests"]}

    return run


def results(tests: dict[str, dict]) -> dict[str, str]:
    return {name: test["result"] for name, test in tests.items()}


def test_a_waiter_does_not_prevent_a_race(races):
    assert results(races("waiter", code=5)) == {
        "iam:CreateRole/iam:GetRole/1": "retried",
        ASSUME: "failed",
    }


def test_a_sleep_does_not_either_and_the_report_replays_it(dev):
    report = dev("races", "--", *PROGRAMS, "sleep", "1", code=5).stdout
    rows = dict(line.split(maxsplit=1) for line in report.splitlines() if line.startswith("  "))
    assert rows["write"] == "iam:CreateRole on arn:aws:iam::000000000001:role/job"
    assert rows["error"].startswith("AccessDenied: User: ")
    assert float(rows["gap"].removesuffix(" s")) >= 1
    assert "Traceback" in dev(*shlex.split(rows["replay"])[2:], code=5).stderr


def test_retrying_only_the_first_use_is_a_race(races):
    tests = races("retry_first", code=5)
    first, last = (f"iam:CreateAccessKey/s3:ListBuckets/{number}" for number in (1, 2))
    assert results(tests) == {first: "retried", last: "failed"}
    assert tests[last]["error"]["code"] == "InvalidAccessKeyId"


def test_retrying_each_use_passes_until_the_retries_run_out(races, tmp_path):
    assert results(races("retry_each", code=0)) == {
        "iam:CreateAccessKey/sts:AssumeRole/1": "retried",
        ASSUME: "retried",
    }
    assert not list(tmp_path.iterdir())
    test = races("retry_each", "--replay", ASSUME, "--hide-for=10m", code=5)[ASSUME]
    assert (test["result"], test["attempts"]) == ("failed", 5)


def test_a_swallowed_error_is_not_a_retry(races):
    assert results(races("ignore", "--replay", ASSUME, code=5)) == {ASSUME: "ignored"}


def test_a_removal_is_a_stale_allow(races):
    tests = races("revoke", code=5)
    assert {name: (test["stale_allow"], test["result"]) for name, test in tests.items()} == {
        "iam:DeleteAccessKey/sqs:ListQueues/1": (True, "ignored"),
        "iam:DeleteAccessKey/sts:GetCallerIdentity/1": (True, "ignored"),
    }


def test_finds_pairs_at_every_front_end_and_untested_ones_are_unknown(races):
    assert results(races("every_kind", "--max-runs=1", code=6)) == {
        "iam:CreateAccessKey/iam:ListUsers/1": "not_tested",
        "iam:PutUserPolicy/iam:CreateRole/1": "not_tested",
        "iam:PutUserPolicy/sqs:ListQueues/1": "not_tested",
        "iam:PutUserPolicy/tidegate:Authorize/1": "not_tested",
    }


def test_a_permission_that_changes_part_of_a_response_is_a_pair(races):
    assert results(races("parts_of_a_response", "--max-runs=2", code=5)) == {
        "iam:PutUserPolicy/s3:GetObject/1": "failed",
        "iam:PutUserPolicy/s3:DeleteObjects/1": "not_tested",
    }


def test_targets_strong_reads_waits_and_tokens_do_not_race(races):
    assert races("settled", code=0) == {}


@pytest.mark.parametrize(
    ("program", "pair", "error"),
    [
        (
            "instance_profile",
            "iam:AddRoleToInstanceProfile/ec2:RunInstances",
            'InvalidParameterValue: IAM Instance Profile "arn:aws:iam::000000000001:instance-profile/'
            'web" has no associated IAM Roles',
        ),
        (
            "trust_policy",
            "iam:CreateUser/iam:CreateRole",
            'MalformedPolicyDocument: Invalid principal in policy: "AWS":'
            '"arn:aws:iam::000000000001:user/bob"',
        ),
        (
            "bucket_policy",
            "iam:CreateRole/s3:PutBucketPolicy",
            "MalformedPolicy: Invalid principal in policy",
        ),
        (
            "key_policy",
            "iam:CreateRole/kms:CreateKey",
            "MalformedPolicyDocumentException: Policy contains a statement with one or more invalid "
            "principals.",
        ),
        (
            "notification",
            "iam:CreateRole/lambda:CreateFunction",
            "InvalidParameterValueException: The role defined for the function cannot be assumed by "
            "Lambda.",
        ),
        (
            "notification",
            "lambda:AddPermission/s3:PutBucketNotificationConfiguration",
            "InvalidArgument: Unable to validate the following destination configurations",
        ),
    ],
)
def test_a_hidden_write_causes_the_exact_error_of_aws(races, program, pair, error):
    (test,) = races(program, f"--replay={pair}/1", code=5).values()
    assert "{code}: {message}".format(**test["error"]) == error
    assert test["result"] == "failed"


def test_a_run_that_shows_nothing_does_not_pass(dev, tmp_path):
    assert "No IAM write was seen" in dev("races", "true", code=6).stdout
    assert "although no write was hidden" in dev("races", "false", code=1).stderr
    dev("races", "--propagation=aws-like", "true", code=64)
    (tmp_path / "escape.sh").write_text(f"touch {tmp_path}/terraform.tfstate")
    assert "outside its copy" in dev("races", "sh", "escape.sh", code=1).stderr


def test_dev_run_names_the_pending_writes(dev):
    result = dev("run", "--propagation=fixed:10m", "--", *PROGRAMS, "delayed", code=0)
    assert result.stdout.split() == ["MalformedPolicyDocument", "MalformedPolicy", "AccessDenied"]
    lines = result.stderr.splitlines()
    for call, write in [
        ("Stale allow: s3:ListBuckets", "iam:DeleteAccessKey on"),
        ("MalformedPolicyDocument: iam:CreateRole", "iam:CreateUser on"),
        ("MalformedPolicy: s3:PutBucketPolicy", "role/reader had not propagated"),
        ("AccessDenied: sts:AssumeRole", "role/other had not propagated"),
    ]:
        pairs = itertools.pairwise(lines)
        assert any(one.startswith(call) and write in other for one, other in pairs), result.stderr


def test_new_accounts_get_the_same_raft_groups_and_so_the_same_delays(dev):
    script = """
        for name in a b c d e f; do tidegate account create $name $name@example.com >&2; done
        tidegate account list --output json
    """

    def groups() -> dict[str, int]:
        accounts = json.loads(dev("run", "sh", "-ec", script, code=0).stdout)["accounts"]
        return {account["name"]: account["group"] for account in accounts}

    assert groups() == groups()
