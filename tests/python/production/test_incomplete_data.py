"""What commands report when they lack data. See docs/reference/incomplete-data.md."""

import json
import subprocess

import pytest

from support.audit import FAST_DELIVERY, sink_settings
from support.production import THREE_VOTERS, production_cluster
from support.wait import wait_until

UNKNOWN = 6
ALLOW = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [ALLOW]})


@pytest.fixture(scope="module")
def survivor(tidegate):
    """A cluster that has lost two of its three voters. Its sink writes to `trail`."""
    with production_cluster(tidegate, THREE_VOTERS, start=False) as cluster:
        trail = cluster.folder / "trail"
        with cluster.config_path(1).open("a") as config:
            config.write(FAST_DELIVERY + sink_settings("archive", "folder", trail))
        cluster.start()
        cluster.wait_healthy()
        cluster.tidegate("user", "create", "ada", "--wait")
        wait_until(
            lambda: cluster.tidegate("audit", "verify", trail, code=None).returncode == 0, "logs"
        )
        cluster.kill(2, 3)
        yield cluster


def test_quarantine_list_names_unreachable_nodes(survivor):
    wait_until(
        lambda: (
            "from n2 n3 may be missing"
            in survivor.tidegate("--at", "n1", "quarantine", "list").stderr
        ),
        "the list reports the stopped nodes",
    )


def test_doctor_does_not_know_the_keys_of_unreachable_nodes(survivor):
    findings = json.loads(survivor.tidegate("doctor", "-o", "json", code=5).stdout)["findings"]
    messages = {finding["check"]: finding["message"] for finding in findings}
    assert messages["sealing key"] == "present on n1; unknown on n2 n3"
    assert "digest" not in messages


def test_one_node_cannot_verify_the_audit_log(survivor):
    def verify():
        # The sink is still being written, so a run can see a digest before its files.
        result = survivor.tidegate("audit", "verify", survivor.folder / "trail", code=None)
        return result if result.returncode in (0, UNKNOWN) else None

    result = wait_until(verify, "the sink's files match")
    assert result.returncode == UNKNOWN and result.stdout.startswith("unknown")
    assert "not compared with the digests of n2, n3" in result.stdout


def test_backup_without_a_quorum_is_marked(survivor, tmp_path):
    create = ("--at", "n1", "backup", "create", "--to", tmp_path, "-o", "json")
    file = json.loads(survivor.tidegate(*create).stdout)["file"]
    result = survivor.tidegate(
        "backup", "verify", file, "--cluster-key", survivor.safe / "cluster.key"
    )
    assert "no quorum confirmed this backup" in result.stderr
    assert "secrets were not checked" in result.stderr


def policy_command(tidegate, *args) -> tuple[int, str]:
    result = subprocess.run([tidegate, "policy", *args], capture_output=True, text=True)
    return result.returncode, result.stdout


@pytest.mark.parametrize(
    ("name", "text", "error"),
    [
        ("export.json", '{"UserDetailList": [], "IsTruncated": true}', "truncated"),
        ("export.json", '{"UserDetailList": [], "NextToken": "x"}', "truncated"),
        ("BROKEN.JSON", '{"Statement": ', "BROKEN.JSON"),
        ("d/" * 40 + "deep.json", POLICY, "nested too deeply"),
    ],
    ids=["first page", "next token", "upper case", "deep"],
)
def test_lint_does_not_pass_what_it_has_not_read(tidegate, tmp_path, name, text, error):
    (tmp_path / "good.json").write_text(POLICY)
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_text(text)
    code, output = policy_command(tidegate, "lint", tmp_path, "-o", "json")
    assert code == (5 if name == "BROKEN.JSON" else 1) and error in output, output


def test_external_access_needs_every_trust_policy(tidegate, tmp_path):
    args = ("external", "--account", tmp_path, "--account-id", "111122223333", "--fail-on", "any")
    proved = "no external access (proved) to 0 roles and 0 other resources\n"
    empty = policy_command(tidegate, *args)
    (tmp_path / "roles/deploy").mkdir(parents=True)
    (tmp_path / "roles/deploy/read.json").write_text(POLICY)
    code, output = policy_command(tidegate, *args)
    assert code == 6 and "its trust policy was not given" in output, output
    assert empty[0] == 0 and empty[1].startswith(proved)


def test_what_can_claims_nothing_about_resource_policies(tidegate, tmp_path):
    (tmp_path / "users/ada").mkdir(parents=True)
    account = ("--account", tmp_path, "--account-id", "111122223333")
    result = policy_command(tidegate, "what-can", "arn:aws:iam::111122223333:user/ada", *account)
    assert result[0] == 0 and result[1].startswith("no permissions from its own policies\n")
