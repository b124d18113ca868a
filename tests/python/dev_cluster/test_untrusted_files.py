"""Commands in a directory that a pull request has prepared."""

import json
import os
import pathlib
import shutil
import subprocess

import pytest

from support.tools import REPOSITORY, require

SECRET = "private-words"
POLICY = json.dumps({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}})
CREATE = ("dev", "--base-port=0", "--write-configs-only")
EXTERNAL = ("policy", "external", "--export", "export")
HOSTILE = "a\nforged\n::error::x ##[error]y \x1b[2J"


def write(name: str, text: str = "") -> pathlib.Path:
    path = pathlib.Path(name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


@pytest.fixture
def secret(tmp_path, monkeypatch):
    """A file in the working directory that must not change."""
    monkeypatch.chdir(tmp_path)
    path = write("secret.json", SECRET).absolute()
    yield path
    assert path.read_text() == SECRET


@pytest.fixture
def run(tidegate, secret):
    """Runs a command, and checks that its output has no secret and no forged line."""

    def run(*args, code=1):
        result = subprocess.run([tidegate, *args], capture_output=True, text=True, timeout=60)
        output = result.stdout + result.stderr
        assert code in (None, result.returncode), output
        assert not any(text in output for text in (SECRET, "##[", "\x1b")), output
        assert not any(x.lstrip().startswith(("::", "forged")) for x in output.splitlines()), output
        return output

    return run


@pytest.fixture
def export(secret):
    return shutil.copytree(REPOSITORY / "examples/organization", pathlib.Path("export"))


@pytest.mark.parametrize("plant", [shutil.copy, os.symlink, os.link])
def test_dev_refuses_a_directory_with_files(run, secret, plant):
    os.mkdir("data")
    plant(secret, "data/ca.key")
    write("data/.incomplete-1")
    for command in (CREATE, CREATE[:2], (*CREATE[:2], "--detach")):
        assert "contains no cluster" in run(*command)
    assert sorted(os.listdir("data")) == [".incomplete-1", "ca.key"]
    assert pathlib.Path("data/ca.key").read_text() == SECRET


def test_dev_finishes_an_interrupted_start_and_ignores_its_keys(run):
    write("data/ca.key", "half")
    marker = write(f"data/.incomplete-{os.stat('data').st_ino}")
    run(*CREATE, code=0)
    assert "*" in pathlib.Path("data/.gitignore").read_text().splitlines()
    assert not marker.exists()


@pytest.mark.parametrize("name", ["root.password", "n6.toml", "n1/store/db"])
def test_dev_refuses_a_cluster_with_links(run, secret, name):
    run(*CREATE, code=0)
    os.symlink(secret, f"data/{name}")
    assert "symbolic link" in run("dev", "--add-node=6:us-east-1")


def test_the_ca_is_valid_only_for_the_served_names(run):
    require("openssl")
    run(*CREATE, "--listen=127.0.0.1", "--host=box.test", code=0)
    served = ["DNS:localhost", "DNS:bucket.localhost", "DNS:box.test", "IP:127.0.0.1"]
    for name in [*served, "DNS:example.com", "DNS:notlocalhost", "DNS:other.test"]:
        issue = (
            "openssl req -x509 -nodes -newkey ed25519 -subj /CN=leaf -keyout key -out leaf"
            f" -CA data/ca.pem -CAkey data/ca.key -addext subjectAltName={name}"
        )
        subprocess.run(issue.split(), check=True, capture_output=True)
        verified = subprocess.run(["openssl", "verify", "-CAfile", "data/ca.pem", "leaf"])
        assert (verified.returncode == 0) == (name in served), name


@pytest.mark.parametrize("name", ["parents.txt", "scps/p-protect1.json", "scps"])
def test_an_export_cannot_link_outside(run, secret, export, name):
    (export / name).rename("moved")
    for target in (secret, secret.with_name("moved"), secret.with_name("missing")):
        (export / name).symlink_to(target)
        assert "outside the input directory" in run(*EXTERNAL)
        (export / name).unlink()


def test_an_export_cannot_exhaust_memory(run, export):
    os.truncate(export / "roots.json", (128 << 20) + 1)
    assert "too large" in run(*EXTERNAL)


def test_a_directory_of_policies_cannot_link_outside(run, secret):
    os.makedirs("account/users/ada")
    os.symlink(write("outside.json", POLICY).absolute(), "account/users/ada/a.json")
    who_can = ("who-can", "s3:GetObject", "--account-id=111122223333", "--account")
    for command in (who_can, ("lint", "--fix"), ("test",)):
        assert "outside the input directory" in run("policy", *command, "account")


def test_a_case_file_loads_only_policies_from_outside(run, secret):
    write("policies/a.json", POLICY)
    for name, code in [("../policies/a.json", 0), ("../secret.json", 1), (secret, 1)]:
        case = {"name": "a", "document": {"file": str(name)}, "expect": "wellFormed"}
        write("cases/a.yaml", f"cases: [{json.dumps(case)}]")
        assert ("outside the input" in run("policy", "test", "cases", code=code)) == bool(code)


def test_a_kubernetes_volume_is_read_once(run):
    write("volume/..2027/a.json", POLICY)
    for name, target in {"..data": "..2027", "a.json": "..data/a.json", "loop": "."}.items():
        os.symlink(target, f"volume/{name}")
    for path in ("volume", "volume/a.json"):
        results = json.loads(run("policy", "lint", path, "-o", "json", code=0))
        assert [result["file"] for result in results] == ["volume/a.json"]


def test_a_named_output_is_not_written_through_a_link(run, secret):
    lint = ("policy", "lint", write("a.json", POLICY), "--junit")
    os.symlink(secret, "report.xml")
    run(*lint, "report.xml", code=0)
    assert not os.path.islink("report.xml")
    assert "<testsuites" in run(*lint, "/dev/stdout", code=0)
    run(*lint, "/dev/null", code=0)


def test_a_file_name_in_an_export_forges_no_line(run, export):
    write(f"export/scps/{HOSTILE}.json", "{")
    assert r"\nforged" in run(*EXTERNAL)
    assert r"\nforged" in run(*CREATE[:2], "--import", "export")


@pytest.mark.parametrize("name", ["ProtectData", "deploy", "Workloads", "o-a1b2c3d4e5", "Allow"])
def test_a_name_in_an_export_forges_no_line(run, export, name):
    for path in export.rglob("*.json"):
        path.write_text(path.read_text().replace(name, json.dumps(HOSTILE)[1:-1]))
    run(*EXTERNAL, code=None)
    run("policy", "lint", "export", code=None)
    run("policy", "who-can", "s3:DeleteBucket", "--export", "export", code=None)


def test_policies_and_cases_forge_no_line(run):
    write(f"::error::{HOSTILE}.json", POLICY)
    write(f"{HOSTILE}.json", json.dumps({"Statement": {HOSTILE: 1}}))
    case = {"name": HOSTILE, "document": {"file": HOSTILE}, "expect": "wellFormed"}
    cases = write(f"{HOSTILE}.yaml", f"cases: [{json.dumps(case)}]")
    for command in (("check",), ("lint",), ("lint", "--fix", "--dry-run")):
        run("policy", *command, f"::error::{HOSTILE}.json", f"{HOSTILE}.json", code=5)
    assert "FAILED" in run("policy", "test", cases)
    run("policy", "lint", f"--{HOSTILE}", code=None)
    run("policy", "lint", f"-o{HOSTILE}", code=64)
    assert "&#35;[error]" in run("policy", "test", cases, "--junit", "/dev/stdout")


def test_dev_accepts_a_placeholder_file(run):
    write("data/.gitkeep")
    run(*CREATE, code=0)


def test_dry_run_is_not_ignored(run):
    run(*CREATE, code=0)
    for command in (("dev", "reset", "--dry-run"), ("--dry-run", "dev", "reset")):
        assert "does not support --dry-run" in run(*command, code=64)
    assert os.path.exists("data/ca.key")


def test_a_linked_case_file_is_not_quoted(run, secret):
    os.symlink(secret, "a.yaml")
    assert "`cases`" in run("policy", "test", "a.yaml")


def test_a_link_to_an_outside_directory_is_skipped(run, secret):
    write("policies/a.json", POLICY)
    os.symlink(secret.parent, "policies/result")
    assert "skipped `policies/result`" in run("policy", "lint", "policies", code=0)


def test_a_case_file_loads_policies_from_the_working_tree(run, monkeypatch):
    for name in ("repo/.git", "repo/a.json", "repo/cases/a.yaml", "a.json"):
        write(name, POLICY)
    monkeypatch.chdir("repo/cases")
    for name, code in [("../a.json", 0), ("../../a.json", 1)]:
        case = {"name": "a", "document": {"file": name}, "expect": "wellFormed"}
        write("a.yaml", f"cases: [{json.dumps(case)}]")
        assert ("working tree" in run("policy", "test", "a.yaml", code=code)) == bool(code)
