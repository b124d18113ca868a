"""Every analysis command treats ambiguous and incomplete input in the same way."""

import json
import pathlib
import shutil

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
    deny,
    group,
    inline,
    managed,
    policy,
    role,
    trust,
    user,
)

READ = allow("s3:GetObject")
ADA = user("ada", READ)
DEPRECATED = "arn:aws:iam::aws:policy/Deprecated"
OLD = f"{IAM}:user/old"
EXAMPLE = pathlib.Path(__file__).parents[3] / "examples/organization"


@pytest.mark.parametrize(
    "entities",
    [
        [user("ada", allow("*"))],
        [user("team/ADA")],
        [group("ops"), group("Ops")],
        [role("ci", trust({"AWS": OWN}))] * 2,
        [managed("p", READ)] * 2,
        [user("bob", UserPolicyList=inline(READ) * 2)],
    ],
)
def test_duplicate_is_an_error(analyze, entities):
    export = account(ADA, *entities)
    for command in (["compare", account(ADA)], ["escalation", "--account"], ["lint"]):
        done = analyze(*command, export)
        assert done.returncode == ERROR and "listed twice" in done.stdout + done.stderr, done


def test_two_trust_files_are_an_error(analyze, tmp_path):
    (tmp_path / "a/roles/ci").mkdir(parents=True)
    for name, trusted in {"trust.json": "*", "trust.yaml": OWN}.items():
        (tmp_path / "a/roles/ci" / name).write_text(json.dumps(policy(trust({"AWS": trusted}))))
    done = analyze("external", "--account", "a", "--account-id", OWN)
    assert done.returncode == ERROR and "duplicates" in done.stderr, done


@pytest.mark.parametrize(
    "gap",
    [
        {"AttachedManagedPolicies": [{"PolicyArn": DEPRECATED}]},
        {"PermissionsBoundary": {"PermissionsBoundaryArn": DEPRECATED}},
        {"GroupList": ["Deprecated"]},
    ],
)
def test_gap_makes_only_its_user_unknown(analyze, gap):
    old = user("old", READ, **gap)
    export = account(ADA, old)
    for command in (
        ["compare", export],
        ["who-can", "s3:GetObject", "--account"],
        ["what-can", OLD, "--account"],
        ["lint"],
    ):
        done = analyze(*command, export)
        assert done.returncode == UNKNOWN and "Deprecated" in done.stdout + done.stderr, done
    assert analyze("what-can", ADA["Arn"], "--account", export).returncode == PASSED
    done = analyze("compare", account(user("ada"), old), export)
    assert done.returncode == FINDING and f"unknown for {OLD}" in done.stdout, done


def test_gap_does_not_make_an_account_unread(analyze, tmp_path):
    path = shutil.copytree(EXAMPLE, tmp_path / "org") / f"accounts/{OWN}.json"
    path.write_text(json.dumps(account(ADA, user("old", GroupList=["gone"]))))
    explain = ["explain", "s3:GetObject", "--export", "org", "--principal"]
    assert analyze(*explain, ADA["Arn"]).returncode == PASSED
    assert analyze(*explain, OLD).returncode == UNKNOWN
    done = analyze("compare", "org", "org")
    assert done.returncode == UNKNOWN and OLD in done.stdout, done


def test_malformed_organization_arn_is_an_error(analyze, tmp_path):
    path = shutil.copytree(EXAMPLE, tmp_path / "org") / "organization.json"
    path.write_text(path.read_text().replace("arn:aws:", "aws-cn:"))
    done = analyze("compare", "org", "org")
    assert done.returncode == ERROR and "organization.json" in done.stderr, done


@pytest.mark.parametrize("document", [account(ADA), policy(READ)])
def test_byte_order_mark_is_ignored(analyze, tmp_path, document):
    (tmp_path / "marked.json").write_text(json.dumps(document), encoding="utf-8-sig")
    assert analyze("compare", "marked.json", document).returncode == PASSED
    assert analyze("lint", "marked.json").returncode == PASSED


@pytest.mark.parametrize("export", [{"UserDetailList": [ADA]}, account(role("ci", {"Novel": 1}))])
def test_external_access_is_unknown_without_trust_policies(analyze, export):
    assert analyze("external", "--account", export).returncode == UNKNOWN


def test_external_applies_rcps(analyze):
    export = account(role("ci", trust({"AWS": "999999999999"})))
    rcp = policy(deny("sts:*", Principal="*"))
    done = analyze("external", "--account", export, "--rcp", rcp, "--fail-on", "account")
    assert done.returncode == PASSED and "service-linked roles only" in done.stdout, done
