"""`tidegate dev run` and `tidegate dev --mock`, which start moto themselves."""

import json
import os
import pathlib
import pty
import signal
import subprocess
import sys

import pytest
import requests

from support.tools import REPOSITORY, require
from support.wait import wait_until

APPLICATION = """
import boto3, json, os, subprocess, sys
assert not [name for name, value in os.environ.items() if value == "real"]
session = boto3.Session(profile_name="default")
assert session.available_profiles == ["default"]
s3 = session.client("s3")
if sys.argv[1] == "deploy":
    s3.create_bucket(Bucket="photos")
    principal = {"Service": "lambda.amazonaws.com"}
    trust = {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal}}
    session.client("iam").create_role(RoleName="app", AssumeRolePolicyDocument=json.dumps(trust))
else:
    s3.put_object(Bucket="photos", Key="cat\\u202e")
    print(session.region_name)
"""
# Like Terraform, this uses the cluster after an interrupt, and must not get a second signal.
GRACEFUL = """
import os, signal, subprocess, time
received = []
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda number, _: received.append(number))
print(input(), flush=True)
while not received:
    time.sleep(0.01)
subprocess.run(["tidegate", "dev", "findings"], check=True, capture_output=True)
time.sleep(0.3)
print(received)
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """The working and temporary directory, in which no process or cluster may remain."""
    require("moto_server")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("TIDEGATE_TIMEOUT_FACTOR", "10")
    yield tmp_path
    wait_until(lambda: not processes_in(tmp_path), "all processes have exited")
    assert not list(tmp_path.glob("tidegate-*"))


def processes_in(folder: pathlib.Path) -> set[int]:
    found = set()
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            if (process / "cwd").readlink() == folder:
                found.add(int(process.name))
        except OSError:
            continue
    return found - {os.getpid()}


def dev(tidegate, *args: str, code=0, **env: str) -> subprocess.CompletedProcess:
    command = [tidegate, "dev", *args]
    result = subprocess.run(command, env=os.environ | env, capture_output=True, text=True)
    assert result.returncode == code, result.stderr
    return result


def test_runs_as_a_role_without_the_users_settings(tidegate, folder):
    (folder / "app.py").write_text(APPLICATION)
    (folder / "moto.py").write_text("raise SystemExit")
    script = f"""
        export AWS_DEFAULT_REGION=us-east-1
        {sys.executable} app.py deploy
        eval "$(tidegate dev env --role missing)" && exit 1
        eval "$(tidegate dev env --role app)"
        {sys.executable} app.py test
        (env -i setsid sleep 600 &)
        exit 7
    """
    names = "AWS_PROFILE", "AWS_ENDPOINT_URL_S3", "AWS_ROLE_ARN", "AWS_CONFIG_FILE", "BOTO_CONFIG"
    env = dict.fromkeys(names, "real")
    env |= {"INITIAL_NO_AUTH_ACTION_COUNT": "0", "https_proxy": "http://127.0.0.1:1"}
    options = "--audit-only", "--write-policies=out"
    result = dev(tidegate, "run", *options, "--", "sh", "-ec", script, code=7, **env)
    assert result.stdout == "us-east-1\n"
    for text in ("s3:PutObject on arn:aws:s3:::photos/cat", "1 denial."):
        assert text in result.stderr
    assert "\u202e" not in result.stderr
    assert "s3:PutObject" in (folder / "out/role-app.json").read_text()


@pytest.mark.parametrize("source", ["terminal", "kill"])
def test_command_gets_one_signal(tidegate, folder, source):
    terminal, stdin = pty.openpty()
    script = ["sh", "-c", 'sleep 600 & "$@"; exit 1', "sh", sys.executable, "-c", GRACEFUL]
    command = ["setsid", "--ctty", tidegate, "dev", "run", "--", *script]
    with subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, text=True) as process:
        os.write(terminal, b"yes\n")
        assert process.stdout.readline() == "yes\n"
        if source == "terminal":
            number = signal.SIGINT
            os.write(terminal, b"\x03")
        else:
            number = signal.SIGTERM
            process.send_signal(number)
        assert process.stdout.read() == f"[{number}]\n"
    os.close(terminal)
    os.close(stdin)
    assert process.returncode == 128 + number


@pytest.mark.parametrize("victim", ["tidegate", "moto"])
def test_cluster_and_moto_exit_together(tidegate, folder, victim):
    dev(tidegate, "--mock", "--detach", "--base-port=0")
    status = json.loads(dev(tidegate, "status", "-o", "json").stdout)
    (moto,) = processes_in(folder) - {status["pid"]}
    os.kill(moto if victim == "moto" else status["pid"], signal.SIGKILL)
    wait_until(lambda: not processes_in(folder), "both have exited")
    assert (status["nodes"], status["in_memory"]) == (1, True)
    assert ("moto exited" in (folder / "data/dev.log").read_text()) == (victim == "moto")
    for command in ("status", "env", "denials"):
        assert "no cluster is running" in dev(tidegate, command, code=1).stderr
    assert "AWS_ACCESS_KEY_ID=invalid" in dev(tidegate, "env", code=1).stdout


@pytest.mark.parametrize("is_root", [False, True])
def test_suggests_generating_policies_only_if_one_is_missing(tidegate, folder, is_root):
    (folder / "app.py").write_text(APPLICATION)
    # The CDK makes this call, and no policy lets the root user assume a role.
    as_root = """aws sts assume-role --role-arn arn:aws:iam::000000000001:role/app \
        --role-session-name cdk --endpoint-url "$AWS_ENDPOINT_URL" """
    as_role = f'eval "$(tidegate dev env --role app)"; {sys.executable} app.py test'
    script = f"{sys.executable} app.py deploy; {as_root if is_root else as_role} || exit 3"
    result = dev(tidegate, "run", "--", "sh", "-c", script, code=3)
    assert "1 denial." in result.stderr
    assert ("--write-policies" in result.stderr) != is_root


def test_shows_why_moto_failed(tidegate, folder):
    command = "aws stepfunctions validate-state-machine-definition --definition {}"
    script = f'AWS_MAX_ATTEMPTS=1 {command} --endpoint-url "$AWS_ENDPOINT_URL" || exit 3'
    result = dev(tidegate, "run", "--", "sh", "-c", script, code=3)
    assert "moto's last exception: NotImplementedError" in result.stderr
    assert "rejected: states:ValidateStateMachineDefinition (MockError)" in result.stderr


def test_reports_missing_programs(tidegate, folder):
    assert "pip install" in dev(tidegate, "run", "true", code=1, TIDEGATE_PYTHON="missing").stderr
    (folder / "sitecustomize.py").write_text("raise SystemExit")
    dev(tidegate, "run", "--", "./missing", code=127, PYTHONPATH=".")
    dev(tidegate, "--mock", "--audit-only", "run", "true", code=64)


def python_tag(marker: pathlib.Path) -> dict:
    """Returns a CloudFormation request whose template creates a directory if moto obeys it."""
    template = f"Description: !!python/object/apply:os.mkdir ['{marker}']\nResources: {{}}"
    return {
        "data": {"Action": "CreateStack", "StackName": "a", "TemplateBody": template},
        "headers": {"Authorization": "AWS4-HMAC-SHA256 Credential=a/b/us-east-1/cloudformation/c"},
    }


def test_moto_serves_only_its_gateway(tidegate, folder):
    dev(tidegate, "--mock", "--detach", "--base-port=0")
    try:
        url = json.loads(dev(tidegate, "status", "-o", "json").stdout)["upstream"]
        response = requests.post(url, **python_tag(folder / "marker"))
        assert not (folder / "marker").exists() and response.status_code == 403
        for secret in ("", "wrong", "é"):
            headers = {"x-tidegate-mock-secret": secret}
            assert requests.post(f"{url}moto-api/reset", headers=headers).status_code == 403
        dev(tidegate, "reset")
    finally:
        dev(tidegate, "stop")


def test_moto_loads_yaml_safely(folder):
    launcher = REPOSITORY / "crates/dev/tools/src/cluster/serve_moto.py"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, launcher], **pipes) as moto:
        print("secret", file=moto.stdin, flush=True)
        request = python_tag(folder / "marker")
        request["headers"]["x-tidegate-mock-secret"] = "secret"
        response = requests.post(f"http://127.0.0.1:{int(moto.stdout.readline())}", **request)
    assert not (folder / "marker").exists() and response.status_code == 200
