"""`policy compare` and `policy who-can` claim nothing about what they were not given."""

import json
import subprocess

import pytest

OWN, OTHER = "111111111111", "222222222222"
IAM = f"arn:aws:iam::{OWN}"
ADA, CI, ADMIN = f"{IAM}:user/ada", f"{IAM}:role/ci", f"{IAM}:role/admin"
SESSION = f"arn:aws:sts::{OWN}:assumed-role/ci/s1"
ADA_ID, CI_ID = "AIDAEXAMPLE00000ADA", "AROAEXAMPLE000000CI"
KEY = f"arn:aws:kms:eu-west-1:{OWN}:key/k"
ASSUMED = "if the resource's policy allows it"


def allow(action: str, principal=None, resource="*", **conditions) -> dict:
    statement = {"Effect": "Allow", "Action": action, "Resource": resource}
    statement |= {"Principal": {"AWS": principal}} if principal else {}
    tests = {f"aws:{key}": value for key, value in conditions.items()}
    return statement | ({"Condition": {"StringLike": tests}} if tests else {})


def deny(*args, **conditions) -> dict:
    return allow(*args, **conditions) | {"Effect": "Deny"}


def trust(principal, **conditions) -> dict:
    statement = allow("sts:AssumeRole", principal, **conditions)
    return {key: value for key, value in statement.items() if key != "Resource"}


def policy(*statements: dict) -> dict:
    return {"Version": "2012-10-17", "Statement": statements}


def account(trusted: dict | None = None, ada=(), ci=(), boundary=()) -> dict:
    """Returns an export with the user ada, the role ci, and the role admin that has `trusted`."""

    def inline(statements) -> list:
        return [{"PolicyName": "p", "PolicyDocument": policy(*statements)}] if statements else []

    limit = f"{IAM}:policy/limit"
    version = {"Document": policy(*boundary), "IsDefaultVersion": True}
    role = {"Arn": CI, "RoleId": CI_ID, "RolePolicyList": inline(ci)}
    role |= {"AssumeRolePolicyDocument": policy(trust(OWN))}
    role |= {"PermissionsBoundary": {"PermissionsBoundaryArn": limit}} if boundary else {}
    admin = {"Arn": ADMIN, "RoleId": "AROAEXAMPLE000ADMIN"}
    admin |= {"AssumeRolePolicyDocument": policy(trusted or trust(OWN))}
    return {
        "UserDetailList": [{"Arn": ADA, "UserId": ADA_ID, "UserPolicyList": inline(ada)}],
        "RoleDetailList": [role, admin],
        "Policies": [{"Arn": limit, "PolicyVersionList": [version]}],
    }


def limit_ada(export: dict) -> dict:
    """Gives ada the boundary of ci."""
    boundary = export["RoleDetailList"][0]["PermissionsBoundary"]
    export["UserDetailList"][0]["PermissionsBoundary"] = boundary
    return export


@pytest.fixture
def run(tidegate, tmp_path):
    """Runs `tidegate policy`, with each dictionary among the arguments as a file."""

    def run(*args) -> subprocess.CompletedProcess:
        command = [tidegate, "policy"]
        for n, arg in enumerate(args):
            if isinstance(arg, dict):
                (tmp_path / f"{n}.json").write_text(json.dumps(arg))
            command.append(f"{n}.json" if isinstance(arg, dict) else arg)
        return subprocess.run(command, capture_output=True, text=True, cwd=tmp_path)

    return run


def not_widened(run, *args) -> str:
    result = run("compare", *args, "--fail-on", "widened", "-o", "json")
    assert result.stdout, result
    outcome = json.loads(result.stdout)["not_widened"]["result"]
    assert result.returncode == {"proved": 0, "refuted": 5, "unknown": 6}[outcome]
    return outcome


READ, ASSUME = allow("s3:GetObject"), allow("sts:AssumeRole")
PARTNER = allow("s3:GetObject", OTHER)
OWNED = ("--resource-account", OWN)
WIDENED = {
    "account to any of its principals": (account(), account(trust("*", PrincipalAccount=OWN))),
    "account to a user without a policy": (account(), account(trust(ADA))),
    "account to a unique ID": (account(), account(trust(ADA_ID))),
    "account to a session": (account(), account(trust(SESSION))),
    "account to a session's ID": (account(), account(trust(f"{CI_ID}:s1"))),
    "account to an unlisted user": (account(), account(trust(f"{IAM}:user/bob"))),
    "role to its session": (account(trust(CI)), account(trust(SESSION))),
    "deny of a trusted session": (
        account(trust(SESSION), ci=[deny("sts:*")]),
        account(trust(SESSION)),
    ),
    "member's deny of buckets": (account(ada=[deny("s3:*")]), account()),
    "role's boundary": (account(boundary=[READ]), account(boundary=[allow("s3:*")])),
    "boundary that allows all": (account(boundary=[allow("*")]), account()),
    "user's boundary": (limit_ada(account(boundary=[READ])), account(boundary=[READ])),
    "identity deny": (policy(READ, deny("iam:*")), policy(READ)),
    "boundary deny": (policy(READ, deny("sqs:*")), policy(READ), "--kind", "boundary"),
    "session deny": (policy(READ, deny("iam:*")), policy(READ), "--kind", "session"),
    "SCP deny": (policy(READ, deny("iam:*")), policy(READ), "--kind", "scp"),
    "bucket deny": (policy(PARTNER, deny("s3:DeleteObject", "*")), policy(PARTNER), *OWNED),
    "trust file": (policy(trust(OWN)), policy(trust(ADA))),
    "key policy": (policy(allow("kms:*", OWN)), policy(allow("kms:*", ADA)), *OWNED),
    "bucket names a session": (policy(allow("s3:*", CI)), policy(allow("s3:*", SESSION)), *OWNED),
    "one principal": (policy(trust(OWN)), policy(trust(ADA)), "--principal", ADA),
    "session's ID and its name": (
        policy(PARTNER),
        policy(PARTNER, allow("s3:PutObject", f"{CI_ID}:s1", userid=f"{CI_ID}:s1")),
    ),
    "another partition": (
        policy(READ),
        policy(READ, allow("s3:PutObject", PrincipalArn="arn:aws-cn:*")),
        "--principal",
        ADA.replace(":aws:", ":aws-cn:"),
    ),
}
NOT_WIDENED = {
    "account to a user who is allowed": (account(ada=[ASSUME]), account(trust(ADA), ada=[ASSUME])),
    "account to the ID of that user": (account(ada=[ASSUME]), account(trust(ADA_ID), ada=[ASSUME])),
    "account to a denied user": (
        account(ada=[deny("sts:*")]),
        account(trust(ADA), ada=[deny("sts:*")]),
    ),
    "account to a role that its boundary limits": (
        account(boundary=[READ]),
        account(trust(CI), boundary=[READ]),
    ),
    "member's deny of IAM, which nothing allows": (account(ada=[deny("iam:*")]), account()),
    "added boundary": (account(), account(boundary=[allow("*")])),
    "user to account": (policy(trust([ADA, OWN])), policy(trust(OWN))),
    "added deny": (policy(READ), policy(READ, deny("iam:*"))),
    "partner to its user": (
        policy(trust(OTHER)),
        policy(trust(ADA.replace(OWN, OTHER))),
        *OWNED,
    ),
    "role's ID to its session, outside": (
        policy(allow("s3:*", CI_ID, PrincipalAccount=OTHER)),
        policy(allow("s3:*", f"{CI_ID}:s1", PrincipalAccount=OTHER)),
        *OWNED,
    ),
    "role's ID and a user's ARN": (policy(trust(OTHER)), policy(trust(CI_ID)), "--principal", ADA),
}


@pytest.mark.parametrize("case", WIDENED)
def test_widening_is_refuted(run, case):
    assert not_widened(run, *WIDENED[case]) == "refuted"


@pytest.mark.parametrize("case", NOT_WIDENED)
def test_harmless_change_is_proved(run, case):
    assert not_widened(run, *NOT_WIDENED[case]) == "proved"


def test_difference_names_the_policy_that_it_assumes(run):
    output = run("compare", *WIDENED["identity deny"]).stdout
    assert "  applies  with another policy that allows it\n" in output
    # A difference that needs no other policy is listed once, without an assumption.
    output = run("compare", policy(allow("s3:*"), deny("s3:GetObject")), policy(allow("s3:*")))
    assert "applies" not in output.stdout and "1 widened, 0 narrowed (proved)" in output.stdout


@pytest.mark.parametrize(
    ("arn", "unique_id"), [(ADA, ADA_ID), (SESSION, CI_ID), (SESSION, f"{CI_ID}:s1")]
)
def test_arn_does_not_determine_a_unique_id(run, arn, unique_id):
    old, new = policy(trust(OTHER)), policy(trust([OTHER, unique_id]))
    assert not_widened(run, old, new, "--principal", arn) == "unknown"


@pytest.mark.parametrize("key", ["userid", "PrincipalTag/team"])
def test_directory_does_not_determine_ids_or_tags(run, tmp_path, key):
    condition = {key: ADA_ID}
    for name, statements in {"old": [READ], "new": [READ, allow("sqs:*", **condition)]}.items():
        (tmp_path / name / "users/ada").mkdir(parents=True)
        (tmp_path / name / "users/ada/own.json").write_text(json.dumps(policy(*statements)))
    assert not_widened(run, "old", "new", "--account-id", OWN) == "refuted"


@pytest.mark.parametrize(
    ("action", "resource", "listed"),
    [
        ("sts:AssumeRole", ADMIN.replace(OWN, OTHER), {ADA, OTHER}),
        ("sts:AssumeRole", ADMIN.replace(OWN, "*"), {ADA}),
        ("sqs:SendMessage", f"arn:aws:sqs:eu-west-1:{OTHER}:q", {f"{IAM}:root", ADA, OTHER}),
        ("sts:AssumeRole", f"{IAM}:role/unlisted", {ADA, ADMIN, "*"}),
        ("kms:Decrypt", KEY, {f"{IAM}:root", ADA, ADMIN, "*"}),
        ("kms:Decrypt", "*", {f"{IAM}:root", ADA, ADMIN, "*"}),
    ],
)
def test_missing_resource_policy_is_unknown(run, action, resource, listed):
    export = account(trust(CI), ada=[allow("*")], ci=[deny("*")])
    result = run("who-can", action, resource, "--account", export)
    rows = result.stdout.splitlines()[1:]
    assert result.returncode == 6 and all(ASSUMED in row for row in rows), result
    assert {row.split()[0] for row in rows} == listed
    assert "the result is unknown" in result.stderr and "pass --resource-policy" in result.stderr


def test_nobody_is_proved_if_no_identity_policy_allows_any_role(run):
    result = run("who-can", "sts:AssumeRole", ADMIN.replace(OWN, "*"), "--account", account())
    assert result.returncode == 0 and result.stdout.startswith("none of"), result


def test_who_can_lists_a_session_that_its_id_names(run):
    export = account(trust(f"{CI_ID}:s1"))
    assert SESSION in run("who-can", "sts:AssumeRole", ADMIN, "--account", export).stdout


def test_who_can_cites_only_real_policies(run):
    export = account(trust(OWN) | {"Principal": {"Service": "lambda.amazonaws.com"}})
    output = run("who-can", "sts:AssumeRole", ADMIN, "--account", export).stdout
    assert "lambda.amazonaws.com" in output and "session/" not in output


def test_compare_does_not_understate_a_wildcard(run):
    assert " and at least " in run("compare", *WIDENED["identity deny"]).stdout


def test_compare_asks_for_the_owner_only_if_it_may_matter(run):
    assert "--resource-account" in run("compare", *WIDENED["trust file"]).stderr
    assert not run("compare", *WIDENED["trust file"], *OWNED).stderr
    narrowed = run("compare", policy(trust(OWN)), policy(trust(OWN, SourceVpc="vpc-1")))
    assert not narrowed.stderr and "0 widened (proved), 1 narrowed" in narrowed.stdout
