"""Names of principals, groups and policies on the command line, and dry runs."""

import json
import re
import subprocess

import pytest

from support.callers import policy_document, trust_policy
from support.cluster import ACCOUNT

IAM = f"arn:aws:iam::{ACCOUNT}"
AWS = "arn:aws:iam::aws:policy"
USAGE = 64


@pytest.fixture(scope="module")
def cli(cluster):
    """Runs a command on n1, and returns all of its output."""

    def run(line: str, *more, code: int = 0, user: str | None = None) -> str:
        profile = ("--profile", cluster.folder / f"{user}.toml") if user else ()
        result = cluster.tidegate(*line.split(), *more, "--at", "n1", *profile, code=code)
        return result.stdout + result.stderr

    files = {
        "trust": trust_policy({"AWS": ACCOUNT}, "sts:AssumeRole"),
        "s3": policy_document({"Action": "s3:GetObject"}),
        "blind": policy_document(
            {"Action": ["iam:Attach*", "iam:DeleteUser", "sts:AssumeRole", "tidegate:Authorize"]}
        ),
    }
    for name, text in files.items():
        (cluster.folder / f"{name}.json").write_text(text)
    run("cluster set-propagation none")
    run("policy create policy/team/reads", cluster.folder / "s3.json")
    run("policy create ViewOnlyAccess", cluster.folder / "s3.json")
    run("user create user/eng/ada --attach reads")
    for line in ("user create twin", "user create idle --path /eng/", "group create admins"):
        run(line)
    for role in ("role/ci/deploy", "twin"):
        run(f"role create {role} --trust", cluster.folder / "trust.json")
    run("user create blind --save-profile", cluster.folder / "blind.toml")
    run("user put-policy blind own --wait", cluster.folder / "blind.json")
    return run


@pytest.mark.parametrize("name", ["ada", "user/ADA", "user/eng/ada", f"{IAM}:user/eng/ada"])
def test_every_form_selects_the_same_user(cluster, cli, name):
    assert f"{IAM}:user/eng/ada" in cli("user get", name)
    assert f"{IAM}:policy/team/reads" in cli("explain s3:GetObject --principal", name)
    assert f"{IAM}:user/eng/ada" in cli("policy escalation --all -o json --principal", name)
    cli("compliance review start --dry-run --reviewer", name)
    cli("group add-user group/admins --dry-run", name)
    cluster.tidegate("dev", "env", "--principal", name)


def test_roles_and_policies_are_found_by_name(cluster, cli):
    cli(
        "user create admin --attach AdministratorAccess --save-profile",
        cluster.folder / "admin.toml",
    )
    assert "assumed-role/deploy/work" in cli("role assume deploy work", user="admin")
    cli("role attach role/deploy AWSLambdaBasicExecutionRole")
    assert f"{AWS}/service-role/" in cli(f"role attached {IAM}:role/ci/deploy")
    assert "ada" in cli("policy entities reads")
    cli("quarantine revoke-sessions deploy")
    cluster.tidegate("dev", "env", "--principal", "role/deploy")


def test_a_user_is_created_with_its_policy_and_key_or_not_at_all(cluster, cli):
    profile, missing = cluster.folder / "whole.toml", f"{IAM}:policy/missing"
    assert "NO_SUCH_ENTITY" in cli("user create whole --dry-run --attach", missing, code=1)
    cli("user create whole --attach reads --dry-run --save-profile", profile)
    failed = cli("user create whole --attach", missing, "--save-profile", profile, code=1)
    assert "nothing was changed" in failed and not profile.exists()
    assert f"{IAM}:user/whole" in cli("user create whole --attach reads --save-profile", profile)
    cli("can-i s3:GetObject arn:aws:s3:::photos/a", user="whole")


def test_an_ambiguous_name_lists_the_choices(cluster, cli):
    for line in (
        "explain s3:GetObject --principal twin",
        "compliance review start --reviewer twin",
    ):
        assert f"`{IAM}:role/twin` or `{IAM}:user/twin`" in cli(line, code=USAGE)
    assert (
        f"{IAM}:role/twin" in cluster.tidegate("dev", "env", "--principal", "twin", code=1).stderr
    )
    output = cli("user attach idle ViewOnlyAccess", code=USAGE)
    assert f"{IAM}:policy/ViewOnlyAccess" in output and f"{AWS}/job-function/ViewOnly" in output
    assert "`access-key/twin`" in cli("quarantine add twin --reason test", code=USAGE)
    assert f"{IAM}:role/twin" in cli("quarantine add role/twin --reason test")


@pytest.mark.parametrize(
    ("name", "code", "text"),
    [
        ("arn:aws:iam::999999999999:user/eng/idle", USAGE, f"not in account {ACCOUNT}"),
        (f"arn:aws-cn:iam::{ACCOUNT}:user/eng/idle", USAGE, "partition aws"),
        (f"{IAM}:role/eng/idle", USAGE, "does not name a user"),
        (f"arn:aws:s3::{ACCOUNT}:user/eng/idle", USAGE, "does not name a user"),
        ("role/idle", USAGE, "does not name a user"),
        (f"{IAM}:user/idle", 1, f"did you mean `{IAM}:user/eng/idle`?"),
        ("user/ops/idle", 1, "did you mean `user/idle`?"),
        ("idel", 1, "did you mean `user/idle`?"),
        ("", USAGE, "expected a name"),
    ],
)
def test_a_wrong_name_deletes_nothing(cli, name, code, text):
    assert text in cli("user delete", name, code=code)
    cli("user get idle")


def test_a_near_miss_suggests_the_name(cli):
    assert "`role/deploy`?" in cli("explain s3:GetObject --principal depoly", code=1)
    assert "`policy/AmazonS3FullAccess`?" in cli("user attach idle S3FullAccess", code=1)
    output = cli(f"authorize s3:GetObject --principal {IAM}:user/ada", code=1)
    assert f"`{IAM}:user/eng/ada`?" in output


def test_a_caller_that_cannot_look_up_names(cli):
    def blind(line: str, code: int = 0) -> str:
        return cli(line, code=code, user="blind")

    blind(f"user attach idle {AWS}/ReadOnlyAccess --dry-run")
    blind("user delete user/idle --dry-run")
    blind(f"role assume {IAM}:role/ci/deploy work")
    blind("authorize iam:DeleteUser --principal user/blind")
    assert "did you mean" not in blind("user delete idel", 1)
    assert "if it has another path" in blind("role assume deploy work", 1)
    for line in (
        "authorize s3:GetObject --principal ada",
        "user attach idle ReadOnlyAccess",
        "user delete user/ops/idle",
    ):
        output = blind(line, USAGE)
        assert "not allowed to look up" in output and "not found" not in output


def test_review_items_are_found_by_name(cli):
    review = json.loads(cli("compliance review start --reviewer ada -o json"))["review"][
        "review_id"
    ]
    assert "deploy" in cli(f"compliance review items {review} deploy --assigned-to ada")
    assert "ambiguous" in cli(f"compliance review revoke {review} twin --reason x", code=USAGE)
    assert "`user/idle`?" in cli(f"compliance review items {review} user/idel", code=USAGE)
    assert "1 item" in cli(f"compliance review assign {review} user/eng/idle --to blind")
    cli(f"compliance review cancel {review}")


def test_discarding_decisions_needs_a_confirmation(cli):
    review = json.loads(cli("compliance review start -o json"))["review"]["review_id"]
    cli(f"compliance review revoke {review} user/eng/idle --reason unused")
    assert "add --yes" in cli(f"compliance review cancel {review}", code=USAGE)
    cli(f"compliance review cancel {review} --yes")


def test_a_name_cannot_pass_for_the_id_of_another_review_item(cluster, cli):
    victim = cluster.client("iam").get_user(UserName="idle")["User"]["UserId"]
    cli("user create --wait=all", victim)
    started = json.loads(cli("compliance review start --reviewer ada -o json"))
    review = started["review"]["review_id"]
    output = cli(f"compliance review assign {review} {victim} --to blind", code=USAGE)
    assert f"`{IAM}:user/eng/idle`" in output and f"`{IAM}:user/{victim}`" in output
    cli(f"compliance review cancel {review}")


def test_a_suggested_arn_is_safe_to_paste(cluster, cli, tmp_path):
    def words(text: str) -> list[str]:
        command = ["sh", "-c", f"printf '%s\\n' {text}"]
        return subprocess.check_output(command, cwd=tmp_path, text=True).split()

    path = "/$(id>ran)'/"
    cli("user create hostile --path", path)
    cli("role create hostile --trust", cluster.folder / "trust.json")
    for line, code in (
        ("explain s3:GetObject --principal hostile", USAGE),
        ("quarantine add hostile --reason test", USAGE),
        (f"user delete {IAM}:user/hostile", 1),
    ):
        [choice] = re.findall(r"`([^`]*\$[^`]*)`", cli(line, code=code))
        assert words(choice)[0].endswith(f"user{path}hostile"), line
    assert not (tmp_path / "ran").exists()


def test_offline_commands_accept_names(cluster, tmp_path):
    def policy(*args, code=0) -> str:
        result = cluster.tidegate("policy", *args, code=code)
        return result.stdout + result.stderr

    for entity in ("users/ada", "users/twin", "roles/twin"):
        (tmp_path / entity).mkdir(parents=True)
        (tmp_path / entity / "s3.json").write_text(policy_document({"Action": "s3:GetObject"}))
    (tmp_path / "roles/twin/trust.json").write_text(
        trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
    )
    for command in (
        ("what-can", "--account", tmp_path),
        ("escalation", "--account", tmp_path, "--principal"),
        ("compare", tmp_path, tmp_path, "--principal"),
    ):
        args = (command[0], "--account-id", ACCOUNT, *command[1:])
        assert policy(*args, "ada") == policy(*args, f"{IAM}:user/ada")
        assert f"{IAM}:role/twin" in policy(*args, "twin", code=USAGE)
        assert "`user/ada`?" in policy(*args, "adda", code=USAGE)
    explain = ("explain", "s3:GetObject", "--principal", f"{IAM}:user/ada", "--identity")
    assert f"{AWS}/AdministratorAccess" in policy(*explain, "AdministratorAccess")
    (tmp_path / "AdministratorAccess").write_text("{}")
    command = [cluster.program, "policy", *explain, "AdministratorAccess"]
    assert (
        "ambiguous" in subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stderr
    )


@pytest.mark.parametrize(
    "line",
    [
        "user delete idle",
        "user create new",
        "user disable idle --reason test",
        "user attach idle reads",
        "group delete admins",
        "role delete twin",
        "key create idle",
        f"policy delete {IAM}:policy/ViewOnlyAccess",
        "compliance review schedule --every-days 90",
        "compliance controls set --inactive-days 90",
    ],
)
def test_a_dry_run_says_so(cluster, cli, line):
    assert "dry run, nothing changed" in cli(line, "--dry-run")
    result = cluster.tidegate(*line.split(), "--dry-run", "-o", "json", "--at", "n1")
    assert json.loads(result.stdout)["dry_run"] is True


def test_a_dry_run_saves_no_profile(cli, tmp_path):
    cli("key create idle --dry-run --save-profile", tmp_path / "idle.toml")
    assert not (tmp_path / "idle.toml").exists()


def test_a_failed_wait_says_that_the_change_was_applied(cli):
    assert "the change was applied" in cli("user create waited --wait=region:nowhere-1", code=1)
    cli("user get waited")
