"""No flag or default makes an analysis prove something false, and proofs list assumptions."""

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
    USAGE,
    account,
    allow,
    deny,
    policy,
    role,
    trust,
    user,
)

EXAMPLE = pathlib.Path(__file__).parents[3] / "examples/organization"
ADA, BOB = f"{IAM}:user/ada", "arn:aws:iam::333333333333:user/bob"
OTHER, SEND = "999999999999", "sqs:SendMessage"
OWN_QUEUE, OTHER_QUEUE = (f"arn:aws:sqs:eu-west-1:{owner}:q" for owner in (OWN, OTHER))
IDLE, SENDER = account(user("ada")), account(user("ada", allow(SEND)))
ONLY_USERS, NO_TRUST = {"UserDetailList": [user("ada")]}, account({"Arn": f"{IAM}:role/r"})
SENDS, DENY_ONLY = policy(allow(SEND)), policy(deny("s3:DeleteBucket"))
RCP = policy(deny("sqs:*", Principal="*"))
OUTSIDER = {"StringNotEquals": {"aws:PrincipalOrgID": "o-a1b2c3d4e5"}}
PERIMETER = policy(deny("sqs:*", Principal="*", Condition=OUTSIDER))


def check(result, code: int, text: str):
    assert text in result.stdout + result.stderr and result.returncode == code, result


@pytest.fixture
def exports(tmp_path) -> list[pathlib.Path]:
    """Two copies of the example organization."""
    return [shutil.copytree(EXAMPLE, tmp_path / name) for name in ("old", "new")]


@pytest.mark.parametrize(
    ("trusted", "code", "text"),
    [
        ("333333333333", FINDING, "gain access: 1 principal"),
        (BOB, FINDING, "gain access: 1 principal"),
        (OTHER, PASSED, "gain access: nobody (proved)"),
    ],
)
def test_principal_gains_a_role_in_another_account(analyze, exports, trusted, code, text):
    path = exports[1] / "accounts/222222222222.json"
    details = json.loads(path.read_text())
    role = next(role for role in details["RoleDetailList"] if role["Arn"].endswith("AccessRole"))
    role["AssumeRolePolicyDocument"] = policy(trust({"AWS": [OWN, trusted]}))
    path.write_text(json.dumps(details))
    check(analyze("compare", *exports, "--principal", BOB), code, text)


def test_principal_gains_from_the_rcps_of_another_account(analyze, exports):
    (exports[0] / "rcps/closed.json").write_text(json.dumps(policy(deny("s3:*", Principal="*"))))
    with (exports[0] / "attachments.txt").open("a") as attachments:
        attachments.write("closed 222222222222\n")
    check(analyze("compare", *exports, "--principal", BOB), FINDING, "newly allowed: s3:")


@pytest.mark.parametrize(
    ("principal", "code"),
    [
        (BOB, FINDING),
        (f"arn:aws:iam::{OTHER}:user/eve", PASSED),
        (f"{IAM}:user/typo", USAGE),
        ("ada.king", USAGE),
    ],
)
def test_principal_can_be_outside_the_account(analyze, principal, code):
    old, new = (account(role("r", trust({"AWS": trusted}))) for trusted in (OWN, "333333333333"))
    check(analyze("compare", old, new, "--principal", principal), code, principal)


def test_omitted_list_is_not_a_deletion(analyze):
    old = account(user("ada"), role("r", trust({"AWS": OWN})))
    check(analyze("compare", old, ONLY_USERS), UNKNOWN, "RoleDetailList")


def test_principal_does_not_hide_an_unread_account(analyze, exports):
    (exports[1] / "accounts/222222222222.json").unlink()
    (exports[1] / "unread.txt").write_text("222222222222 AccessDenied\n")
    check(analyze("compare", *exports, "--principal", BOB), UNKNOWN, "some are unknown")


def test_claim_holds_for_every_policy_type(analyze):
    root = {"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:root"}}
    old, new = policy(allow("*"), deny("*", Condition=root)), policy(allow("*"))
    check(analyze("compare", old, new), FINDING, "as an SCP")
    check(analyze("compare", old, new, "--kind", "identity"), PASSED, "equal")
    check(analyze("compare", new, SENDS), PASSED, "0 widened (proved)")


def test_resource_policy_could_be_an_rcp(analyze):
    foreign = {"StringNotEquals": {"aws:PrincipalAccount": OWN}}
    old, new = (policy(deny(a, Principal="*", Condition=foreign)) for a in ("sqs:*", SEND))
    check(analyze("compare", old, new, "--resource-account", OWN), FINDING, "as an RCP")


@pytest.mark.parametrize(
    "command",
    [
        ("compare", SENDER, IDLE),
        ("who-can", SEND, "--account", SENDER),
        ("what-can", ADA, "--account", SENDER),
        ("external", "--account", SENDER),
        ("escalation", "--account", SENDER),
        ("explain", SEND, "--principal", ADA, "--identity", SENDS),
        ("simulate", "--action", SEND, "--principal", ADA, "--identity", SENDS),
    ],
    ids=lambda command: command[0],
)
def test_scp_level_needs_an_allow(analyze, tmp_path, command):
    (tmp_path / "deny.json").write_text(json.dumps(DENY_ONLY))
    check(analyze(*command, "--scp", "deny.json"), ERROR, "FullAWSAccess")
    check(analyze(*command, "--scp", "FullAWSAccess", "--scp", "deny.json"), ERROR, "level 2")
    check(analyze(*command, "--scp", "FullAWSAccess,deny.json"), PASSED, "")


def test_scp_level_in_a_test_file_needs_an_allow(analyze):
    case = {"name": "n", "principal": ADA, "identity": [SENDS], "action": SEND}
    result = analyze("test", {"cases": [case | {"scp": [[DENY_ONLY]], "expect": "implicitDeny"}]})
    assert result.returncode != PASSED and "FullAWSAccess" in result.stdout + result.stderr
    case |= {"scp": [["FullAWSAccess", DENY_ONLY]], "expect": "allowed"}
    check(analyze("test", {"cases": [case]}), PASSED, "")


def test_scp_level_without_an_allow_in_an_export_is_stated(analyze, exports):
    path = exports[0] / "attachments.txt"
    path.write_text(path.read_text().replace("p-FullAWSAccess ou-ab12-workload", "#"))
    check(analyze("compare", exports[0], exports[0]), PASSED, "assumes: account 222222222222")


@pytest.mark.parametrize(
    ("resource", "code", "text"),
    [
        ("*", FINDING, "1 widened"),
        (OTHER_QUEUE, FINDING, "1 widened"),
        (OWN_QUEUE, PASSED, "equal"),
    ],
)
def test_rcp_hides_only_gains_in_its_own_account(analyze, resource, code, text):
    new = account(user("ada", allow(SEND, resource)))
    check(analyze("compare", IDLE, new, "--rcp", RCP), code, text)


def test_queries_apply_an_rcp_only_to_its_own_account(analyze):
    given = ("--account", SENDER, "--rcp", RCP)
    check(analyze("what-can", ADA, *given), PASSED, "* in other accounts")
    check(analyze("who-can", SEND, *given), UNKNOWN, ADA)
    check(analyze("who-can", SEND, OWN_QUEUE, *given), PASSED, "none of 2 principals")
    goal = ("--action", SEND, "--resource", OTHER_QUEUE, "-o", "json")
    assert f"policy in account {OTHER}" in analyze("escalation", *given, *goal).stdout


@pytest.mark.parametrize(
    ("command", "flag", "value"),
    [
        (("compare", SENDS, SENDS), "--scp", SENDS),
        (("compare", SENDS, SENDS), "--rcp", RCP),
        (("compare", SENDS, SENDS), "--org", "o-1=o-1/r-1/"),
        (("compare", SENDS, SENDS), "--account-id", OWN),
        (("compare", SENDS, SENDS), "--resource-account", OWN),
        (("compare", IDLE, IDLE), "--kind", "scp"),
        (("compare", IDLE, IDLE), "--resource-account", OWN),
        (("who-can", SEND, OWN_QUEUE, "--account", IDLE), "--resource-account", OTHER),
        (("external", "--account", IDLE), "--resource-account", OTHER),
    ],
)
def test_flag_that_does_not_apply_is_rejected(analyze, command, flag, value):
    check(analyze(*command, flag, value), USAGE, flag)


@pytest.mark.parametrize("key", ["aws:PrincipalOrgID", "aws:ResourceOrgID"])
def test_missing_organization_is_not_guessed(analyze, key):
    new = account(user("ada", allow("iam:*", Condition={"Null": {key: "false"}})))
    for command in ("compare", IDLE, new), ("escalation", "--account", new):
        check(analyze(*command), UNKNOWN, "pass --org")
        check(analyze(*command, "--org", "o-a1b2c3d4e5=o-a1b2c3d4e5/r-1/"), FINDING, ADA)
    check(analyze("escalation", "--account", new, "--org", "none"), PASSED, "no path")


def test_perimeter_needs_the_organization(analyze):
    command = ("who-can", SEND, OWN_QUEUE, "--account", SENDER, "--rcp", PERIMETER)
    check(analyze(*command), USAGE, "--org")
    check(analyze(*command, "--org", "o-a1b2c3d4e5=o-a1b2c3d4e5/r-1/"), PASSED, ADA)


@pytest.mark.parametrize(
    ("command", "text"),
    [
        (("compare", SENDS, SENDS), "identity or boundary or session or SCP"),
        (("compare", SENDS, SENDS, "--kind", "scp"), "type is SCP"),
        (("compare", IDLE, IDLE), "no SCPs or RCPs apply"),
        (("compare", IDLE, IDLE, "--scp", SENDS), "the given SCPs apply"),
        (("compare", ONLY_USERS, ONLY_USERS), "has no roles"),
        (("compare", NO_TRUST, NO_TRUST), "trust policies that both versions omit"),
        (("compare", EXAMPLE, EXAMPLE, "--principal", BOB), BOB),
        (("who-can", "s3:GetObject", "--account", IDLE, "--scp", SENDS), f"{OWN} owns"),
        (("what-can", ADA, "--account", IDLE), "no resource policy"),
        (("external", "--account", IDLE, "--trust", OTHER), f"{OWN}, {OTHER} is trusted"),
    ],
)
def test_proof_lists_its_assumptions(analyze, command, text):
    lines = analyze(*command).stdout.splitlines()
    assumed = [line.removeprefix("assumes: ") for line in lines if line.startswith("assumes: ")]
    assert any(text in line for line in assumed), lines
    assert json.loads(analyze(*command, "-o", "json").stdout)["assumptions"] == assumed
