"""`tidegate policy review` on a plan from the real Terraform. All tests share one plan."""

import functools
import json
import pathlib
import shutil
import subprocess

import pytest

from support.analysis import IAM, OWN, allow, policy, run_policy, trust
from support.review import addresses, check_report
from support.terraform import write_cli_config
from support.tools import require

TOPIC = f"arn:aws:sns:eu-west-1:{OWN}:alerts"
SUBSCRIBE = trust({"AWS": "arn:aws:iam::999999999999:root"}, "sns:Subscribe", Resource=TOPIC)
EXISTING = {"id": TOPIC, "arn": TOPIC, "owner": OWN, "region": "eu-west-1"}
EXISTING["policy"] = json.dumps(policy(SUBSCRIBE))
STATE = {
    "aws_sns_topic": EXISTING | {"name": "alerts", "fifo_topic": False},
    "aws_sns_topic_policy": EXISTING,
}
WORKERS = {"reader": [], "greedy": [allow("*")]}
READER, GREEDY = (f'module.worker["{name}"].aws_iam_role_policy.this' for name in WORKERS)


def state() -> dict:
    provider = 'provider["registry.terraform.io/hashicorp/aws"]'
    common = {"mode": "managed", "name": "alerts", "provider": provider}
    resources = [
        common | {"type": kind, "instances": [{"schema_version": 0, "attributes": attributes}]}
        for kind, attributes in STATE.items()
    ]
    return {"version": 4, "serial": 1, "lineage": "review", "resources": resources}


def contents(folder: pathlib.Path) -> dict:
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """A copy of the folder `project`, with its `plan.json`."""
    require("terraform")
    folder = tmp_path_factory.mktemp("review") / "project"
    shutil.copytree(pathlib.Path(__file__).with_name("review_project"), folder)
    (folder / "terraform.tfstate").write_text(json.dumps(state()))
    (folder / "workers.tfvars.json").write_text(json.dumps({"workers": WORKERS}))
    environment = {
        "AWS_ACCESS_KEY_ID": "example",
        "AWS_SECRET_ACCESS_KEY": "example",
        "AWS_ENDPOINT_URL": "http://127.0.0.1:1",
        "CHECKPOINT_DISABLE": "1",
        # Fewer garbage collections make the provider start faster.
        "GOGC": "400",
        "MARKER": folder.with_name("marker"),
        "TF_CLI_CONFIG_FILE": write_cli_config(folder),
    }
    with pytest.MonkeyPatch.context() as patch:
        for name, value in environment.items():
            patch.setenv(name, str(value))
        run = functools.partial(subprocess.check_output, cwd=folder)
        run(["terraform", "get"])
        run(["terraform", "plan", "-refresh=false", "-var-file=workers.tfvars.json", "-out=plan"])
        (folder / "plan.json").write_bytes(run(["terraform", "show", "-json", "plan"]))
        yield folder


@pytest.fixture(scope="module")
def review(tidegate, project):
    return functools.partial(run_policy, tidegate, project, "review", "plan.json", "-o", "json")


@pytest.fixture(scope="module")
def original_contents(project):
    return contents(project)


@pytest.fixture(scope="module")
def resolved(review, original_contents):
    return check_report(review("--resolve", ".", "--var-file", "workers.tfvars.json"))


def test_hidden_policies_are_unknown_without_a_second_plan(review):
    report = check_report(review())
    assert report["result"] == "unknown"
    assert addresses(report, "unknown") >= {READER, GREEDY}


def test_only_the_instance_with_the_wildcard_fails(resolved):
    [finding] = [finding for finding in resolved["findings"] if finding["fails"]]
    assert (finding["kind"], finding["principal"]) == ("administrator", f"{IAM}:role/greedy")
    assert GREEDY in finding["addresses"]


def test_function_that_reads_its_own_queue_passes(resolved):
    [finding] = [finding for finding in resolved["findings"] if READER in finding["addresses"]]
    assert (finding["kind"], finding["fails"]) == ("access", False)
    [added] = finding["statements"]
    assert added["statement"]["Resource"] == [f"arn:aws:sqs:eu-west-1:{OWN}:reader"]


def test_tag_that_defers_a_document_passes(project, resolved):
    changes = json.loads((project / "plan.json").read_text())["resource_changes"]
    [change] = [each["change"] for each in changes if each["type"] == "aws_sns_topic_policy"]
    assert change["actions"] == ["update"] and change["after_unknown"]["policy"]
    assert "alerts" not in json.dumps(resolved["findings"])


def test_tests_of_the_project_do_not_run(project, resolved):
    assert not project.with_name("marker").exists()


def test_no_file_is_left_or_changed(project, original_contents, resolved):
    assert contents(project) == original_contents
