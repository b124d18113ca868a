"""The wheel, installed with pip, and its pytest plugin."""

import os
import socket
import subprocess
import sys
import sysconfig

import pytest

from support.packages import run
from support.recipes import runnable_blocks
from support.tools import REPOSITORY
from support.wait import wait_until

SEED = """
[[account]]
id = "111122223333"
root_key = [{ id = "AKIAROOTROOTROOTROOT", secret = "root-secret" }]
"""
# Both runs of the test must start from the same state, whatever the first one leaves behind.
ISOLATION_TEST = """
import os
import boto3
import pytest

@pytest.mark.parametrize("attempt", [1, 2])
def test_isolation(attempt, tidegate_gateway, tidegate_propagation, tidegate_clock):
    assert "AWS_ENDPOINT_URL_SQS" not in os.environ
    seeded = {"AccessKeyId": "AKIAROOTROOTROOTROOT", "SecretAccessKey": "root-secret"}
    sts = tidegate_gateway.client("sts", credentials=seeded)
    assert sts.get_caller_identity()["Account"] == "111122223333"
    iam, sqs = boto3.client("iam"), boto3.client("sqs")
    assert not sqs.list_queues().get("QueueUrls")
    sqs.create_queue(QueueName="jobs")
    iam.create_user(UserName="ada")
    iam.get_user(UserName="ada")
    tidegate_propagation.set("fixed:5m")
    tidegate_clock.advance("1h")
    tidegate_gateway.admin("/partition", {"region": tidegate_gateway.region})
"""
KILLED_TEST = """
import os
import pathlib

def test_is_killed(tidegate_gateway):
    assert len(tidegate_gateway.profile["endpoints"]) == 1
    pathlib.Path("port").write_text(tidegate_gateway.profile["admin"]["address"].split(":")[1])
    os.kill(os.getpid(), 9)
"""
FINDING_TEST = """
import boto3
import pytest

@pytest.mark.parametrize("is_expected", [True, False])
def test_subscription(tidegate_gateway, is_expected):
    boto3.client("sqs").create_queue(QueueName="jobs")
    sns = boto3.client("sns")
    topic = sns.create_topic(Name="jobs")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=topic.replace("sns", "sqs"))
    if is_expected:
        assert tidegate_gateway.findings()
"""
FAILING_TEST = """
import boto3
import pytest
from test_role import queue

@pytest.mark.tidegate(services=["kinesis"], audit_only=False)
def test_fails(queue, tidegate_role):
    assert boto3.client("kinesis").list_streams()["StreamNames"] == []
    assert boto3.client("firehose").list_delivery_streams()["DeliveryStreamNames"] == []
    sns = boto3.client("sns")
    topic = sns.create_topic(Name="events")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=topic.replace("sns", "sqs")[:-6] + "jobs")
    with pytest.raises(Exception, match="is not enabled"):
        boto3.client("ecs").list_clusters()
    with tidegate_role("worker", service="lambda.amazonaws.com") as session:
        pass
    assert boto3.client("sts").get_caller_identity()["Arn"].endswith(":root")
    session.client("sqs").purge_queue(QueueUrl=queue)
"""


@pytest.fixture(scope="module")
def venv(dist, tmp_path_factory):
    """A virtual environment with the wheel. Its dependencies come from this test's own."""
    venv = tmp_path_factory.mktemp("venv")
    run(sys.executable, "-m", "venv", "--without-pip", venv)
    (site_packages,) = venv.glob("lib/*/site-packages")
    (site_packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
    wheel = f"{next(dist.glob('*manylinux*.whl'))}[moto]"
    run(venv / "bin/python", "-m", "pip", "install", "--no-index", wheel)
    return venv


def test_command_is_installed(venv, tidegate):
    assert run(venv / "bin/tidegate", "--version") == run(tidegate, "--version")


def write_examples(folder) -> None:
    for block in runnable_blocks(REPOSITORY / "docs/guides/pytest.md"):
        (folder / block.options["file"]).write_text(block.text)


def test_failed_test_reports_denials_and_findings(venv, tmp_path):
    write_examples(tmp_path)
    (tmp_path / "test_failing.py").write_text(FAILING_TEST)
    options = "tidegate_services = firehose\ntidegate_audit_only = true\n"
    (tmp_path / "pytest.ini").write_text(f"[pytest]\n{options}")
    command = venv / "bin/python", "-m", "pytest", "--strict-markers", f"--basetemp={tmp_path}/tmp"
    output = subprocess.run(
        [*command, "test_failing.py"], cwd=tmp_path, capture_output=True, text=True
    ).stdout
    assert "Tidegate denials" in output and "Tidegate findings" in output, output
    denials, findings = output.split("Tidegate denials")[1].split("Tidegate findings")
    assert "assumed-role/worker/worker: sqs:PurgeQueue on arn:aws:sqs:" in denials
    assert "(no identity-based policy allows" in denials
    assert "--enable-service ecs" in denials
    assert "subscription: " in findings and "sqs:SendMessage" in findings
    assert ":events -> arn:aws:sqs:" in findings
    assert "werkzeug" not in output


def test_examples_of_the_guide_pass(venv, tmp_path):
    write_examples(tmp_path)
    (tmp_path / "test_isolation.py").write_text(ISOLATION_TEST)
    (tmp_path / "seed.toml").write_text(SEED)
    (tmp_path / "pytest.ini").write_text("[pytest]\ntidegate_seed = seed.toml\n")
    foreign = {"AWS_ENDPOINT_URL_SQS": "http://127.0.0.1:9", "TIDEGATE_AT": "elsewhere"}
    command = venv / "bin/python", "-m", "pytest", "--tb=short", f"--basetemp={tmp_path}/tmp"
    assert "9 passed" in run(
        *command, "-n2", "--dist=loadfile", cwd=tmp_path, env=os.environ | foreign
    )


def test_cluster_stops_if_pytest_is_killed(venv, tmp_path):
    (tmp_path / "test_killed.py").write_text(KILLED_TEST)
    command = venv / "bin/python", "-m", "pytest", f"--basetemp={tmp_path}/tmp"
    assert subprocess.run(command, cwd=tmp_path).returncode == -9

    def is_stopped() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int((tmp_path / "port").read_text()))) != 0

    wait_until(is_stopped, "the cluster has stopped")


def test_an_overlooked_finding_fails_a_test(venv, tmp_path):
    (tmp_path / "test_findings.py").write_text(FINDING_TEST)
    command = venv / "bin/python", "-m", "pytest", "-rA", f"--basetemp={tmp_path}/tmp"
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    assert "FAILED test_findings.py::test_subscription[False]" in output, output
    assert "PASSED test_findings.py::test_subscription[True]" in output, output
