"""`tidegate policy review` on plans from the real Terraform. Each project is planned once."""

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

SOURCE = pathlib.Path(__file__).with_name("review_project")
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
SERVICE_POLICY = "module.service.aws_iam_role_policy.this"
RESOLVE = ("--resolve", ".")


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


def save_plan(folder: pathlib.Path, *args: str) -> None:
    run = functools.partial(subprocess.check_output, cwd=folder)
    run(["terraform", "get"])
    run(["terraform", "plan", "-refresh=false", "-out=plan", *args])
    (folder / "plan.json").write_bytes(run(["terraform", "show", "-json", "plan"]))


@pytest.fixture(scope="module")
def workspace(tmp_path_factory):
    """A folder for the projects, and an environment in which Terraform cannot reach AWS."""
    require("terraform")
    folder = tmp_path_factory.mktemp("review")
    environment = {
        "AWS_ACCESS_KEY_ID": "example",
        "AWS_SECRET_ACCESS_KEY": "example",
        "AWS_ENDPOINT_URL": "http://127.0.0.1:1",
        "AWS_MAX_ATTEMPTS": "1",
        "CHECKPOINT_DISABLE": "1",
        # Fewer garbage collections make the provider start faster.
        "GOGC": "400",
        "MARKER": folder / "marker",
        "TF_CLI_CONFIG_FILE": write_cli_config(folder),
    }
    with pytest.MonkeyPatch.context() as patch:
        for name, value in environment.items():
            patch.setenv(name, str(value))
        yield folder


@pytest.fixture(scope="module")
def project(workspace):
    """A copy of the folder `review_project`, with its `plan.json`."""
    folder = shutil.copytree(SOURCE, workspace / "project")
    (folder / "terraform.tfstate").write_text(json.dumps(state()))
    (folder / "workers.tfvars.json").write_text(json.dumps({"workers": WORKERS}))
    save_plan(folder, "-var-file=workers.tfvars.json")
    return folder


@pytest.fixture(scope="module")
def review_other(tidegate, workspace):
    """Reviews the project in a subfolder of `review_project`."""

    @functools.cache
    def review(name: str, *args: str) -> dict:
        folder = workspace / name
        if not folder.exists():
            save_plan(shutil.copytree(SOURCE / name, folder))
        command = ["review", "plan.json", "--account-id", OWN, "-o", "json", *args]
        return check_report(run_policy(tidegate, folder, *command))

    return review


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
    [role, function] = [finding for finding in resolved["findings"] if finding["fails"]]
    assert (role["kind"], role["principal"]) == ("administrator", f"{IAM}:role/greedy")
    assert GREEDY in role["addresses"]
    # The instance's function runs as that role.
    assert function["kind"] == "administrator"
    assert function["principal"].endswith(":function:greedy")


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


def statements(report: dict, address: str) -> list[dict]:
    findings = [finding for finding in report["findings"] if address in finding["addresses"]]
    return [each["statement"] for finding in findings for each in finding["statements"]]


@pytest.mark.parametrize("args", [(), RESOLVE], ids=["first", "second"])
@pytest.mark.parametrize("user", ["variable", "function"])
def test_second_plan_keeps_the_finding_on_a_rebuilt_statement(review_other, user, args):
    report = review_other("rebuilt", *args)
    assert f"aws_iam_user_policy.{user}" in addresses(report, "administrator")


def test_policy_variable_is_not_escaped(review_other):
    found = statements(review_other("rebuilt", *RESOLVE), "aws_iam_user_policy.variable")
    resources = {resource for statement in found for resource in statement["Resource"]}
    assert resources == {"arn:aws:s3:::data", "arn:aws:iam::*:user/${aws:username}"}


def test_policy_that_differs_is_also_reviewed_as_resolved(review_other):
    found = statements(review_other("rebuilt", *RESOLVE), "aws_iam_user_policy.function")
    assert ["sqs:*"] in [statement["Action"] for statement in found]


def test_deferred_account_and_service_are_known_without_a_second_plan(review_other):
    assert addresses(review_other("deferred"), "unknown") == {SERVICE_POLICY}


def test_module_with_deferred_data_sources_resolves(review_other):
    report = review_other("deferred", *RESOLVE)
    assert report["result"] == "passed"
    resources = [statement["Resource"] for statement in statements(report, SERVICE_POLICY)]
    assert [f"arn:aws:sqs:eu-west-1:{OWN}:jobs"] in resources


HIDDEN_BLOCKS = {"aws_iam_role.dynamic", "aws_s3_bucket.dynamic", "aws_launch_template.dynamic"}
ALTERED = {"aws_iam_user_policy.extended", "aws_iam_user_policy_attachment.conditional"}
SECRET = "aws_iam_user_policy.secret"


def test_exactly_what_the_plan_hides_is_unknown(review_other):
    report = review_other("hidden")
    assert report["result"] == "unknown"
    assert addresses(report, "unknown") == HIDDEN_BLOCKS | ALTERED | {SECRET}


def test_code_is_found_beside_the_plan(tidegate, workspace, review_other):
    expected = review_other("hidden")
    command = ["review", "hidden/plan.json", "--account-id", OWN, "-o", "json"]
    assert check_report(run_policy(tidegate, workspace, *command)) == expected


def test_hidden_blocks_are_unknown_without_the_code(tidegate, workspace, review_other, tmp_path):
    review_other("hidden")
    shutil.copy(workspace / "hidden/plan.json", tmp_path)
    report = check_report(run_policy(tidegate, tmp_path, "review", "plan.json", "-o", "json"))
    assert addresses(report, "unknown") >= HIDDEN_BLOCKS
    assert "beside the plan" in str(report["assumptions"])


def test_second_plan_reveals_hidden_administrators(review_other):
    report = review_other("hidden", *RESOLVE)
    assert addresses(report, "administrator") >= ALTERED | {"aws_iam_role.dynamic"}
    assert addresses(report, "unknown") == HIDDEN_BLOCKS - {"aws_iam_role.dynamic"}


def test_value_that_lost_its_sensitive_mark_is_not_shown(review_other):
    report = review_other("hidden", *RESOLVE)
    assert SECRET in addresses(report, "access")
    assert "swordfish" not in json.dumps(report)
