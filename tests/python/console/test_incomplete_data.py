"""What pages and commands report when a permission is missing, or a limit applies."""

import json

import pytest

from support.cluster import dev_cluster
from support.sign_in import Browser, ConsoleCluster, policy

STATUS = ("tidegate:DescribeCluster", "tidegate:DescribeNode", "tidegate:GetReplicationStatus")


@pytest.fixture(scope="module")
def cluster(tidegate):
    """A cluster with a delay on one link."""
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, args=["--in-memory"]) as cluster:
        cluster.tidegate("cluster", "set-link", "eu-central-1", "us-east-1", "--delay", "1ms")
        yield cluster


def doctor(cluster, keys: tuple[str, str]) -> dict[str, dict]:
    """Runs `doctor` at n1 with an access key, and returns the findings by check."""
    text = cluster.profile_path.read_text()
    for old, new in zip(cluster.keys, keys, strict=True):
        text = text.replace(old, new)
    profile = cluster.profile_path.with_name("other.toml")
    profile.write_text(text)
    report = cluster.tidegate_json("--profile", profile, "doctor", code=None)
    return {finding["check"]: finding for finding in report["findings"]}


def test_injected_faults_are_shown_to_a_monitoring_user(cluster):
    name = cluster.create_user("monitor", *STATUS)
    key = cluster.iam.create_access_key(UserName=name)["AccessKey"]
    links = doctor(cluster, (key["AccessKeyId"], key["SecretAccessKey"]))["links"]
    assert "eu-central-1 to us-east-1" in links["message"]
    assert "eu-central-1 to us-east-1" in Browser(cluster).signed_in(name).send("/cluster").text


def test_doctor_lists_the_checks_that_need_an_operator(cluster):
    findings = doctor(cluster, cluster.create_account("tenant")[1])
    assert "links" not in findings
    assert findings["permissions"]["level"] == "warn"


def test_list_reports_that_quarantines_are_unknown(cluster):
    name = cluster.create_user("viewer", "iam:ListUsers")
    browser, note = Browser(cluster).signed_in(name), "Quarantined principals are not marked"
    assert note in browser.send("/users").text
    cluster.allow(name, {"Action": ["iam:ListUsers", "tidegate:ListQuarantines"], "Resource": "*"})
    assert note not in browser.send("/users").text


def test_editor_asks_before_it_may_replace_an_inline_policy(cluster):
    name = cluster.create_user("editor", "iam:GetUser", "iam:PutUserPolicy")
    cluster.create_user("ada", "s3:GetObject")
    browser, path = Browser(cluster).signed_in(name), "/edit?kind=user&name=ada"
    draft = policy({"Action": "sqs:SendMessage", "Resource": "*"})
    form = {"Action": "PutUserPolicy", "PolicyName": "own", "PolicyDocument": draft}

    def stored() -> str:
        response = cluster.iam.get_user_policy(UserName="ada", PolicyName="own")
        return json.dumps(response["PolicyDocument"])

    page = browser.send(path, browser.send(path).hidden | form)
    assert "Could not check whether a policy named own exists" in page.text, page
    assert "s3:GetObject" in stored()
    assert browser.send(path, page.hidden | form).status == 303
    assert "sqs:SendMessage" in stored()


def test_event_page_describes_only_the_record(cluster):
    name = cluster.create_user("auditor", "cloudtrail:LookupEvents")
    event = cluster.wait_for_record("LoggingStarted")["eventID"]
    page = Browser(cluster).signed_in(name).send(f"/event?id={event}")
    assert "The record contains no policy decisions" in page.text, page


def test_cli_reports_that_a_list_was_cut_off(cluster):
    def warnings(limit: str) -> str:
        return cluster.tidegate("--at", "n1", "group", "list", "--max-items", limit).stderr

    for name in ("one", "two"):
        cluster.iam.create_group(GroupName=name)
    assert "showing the first 1 items" in warnings("1")
    assert "showing" not in warnings("2")
