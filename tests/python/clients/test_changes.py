"""Change sets and the watch in every client library. See clients/testdata/README.md."""

import contextlib
import time
import uuid

import pytest

from support import drivers
from support.agent import running_agent
from support.clients import CASES, IAM, PATIENT, READ, assert_retryable, policy, subset
from support.faulty_node import Relay
from support.tools import free_port
from support.wait import wait_until

ALLOW = {"Effect": "Allow", "Action": "docs:Read", "Resource": "*"}


@pytest.fixture(params=drivers.ALL)
def driver(request, start, cluster):
    """A driver with a new client that prefers the read replica n5."""
    started = start(request.param)
    started.ok("open", endpoints=cluster.urls("n5", "n4"))
    return started


def step(operation: str, **parameters) -> dict:
    return {"operation": operation, "parameters": parameters}


def new_user() -> tuple[str, str]:
    """Returns an unused name and its ARN."""
    name = uuid.uuid4().hex
    return name, f"{IAM}user/{name}"


def create_user(cluster) -> str:
    name, arn = new_user()
    cluster.iam.create_user(UserName=name)
    return arn


def start_watch(driver) -> dict:
    """Starts a watch, and returns its first checkpoint."""
    driver.ok("watch")
    return driver.ok("next")["checkpoint"]


def read_until(driver, arn: str) -> tuple[dict[str, dict], dict]:
    """Reads up to the checkpoint after `arn`. Returns the changes by ARN, and that checkpoint."""
    changes, deadline = {}, time.monotonic() + 90
    while time.monotonic() < deadline:
        event = driver.ok("next")
        assert "reset" not in event
        changes |= {change["arn"]: change for change in event.get("changes", ())}
        if "checkpoint" in event and arn in changes:
            return changes, event["checkpoint"]
    raise AssertionError(f"{arn} is not among {list(changes)}")


@pytest.mark.parametrize("case", CASES["change_sets"], ids=lambda case: case["name"])
def test_case(driver, case):
    result = driver.call("apply", **PATIENT | case["command"])
    assert subset(result, case["expect"]) == case["expect"], result


def test_too_many_steps(driver):
    error = driver.call("apply", steps=[step("CreateUser", UserName="a")] * 1001)["error"]
    assert (error["reason"], error["outcome_unknown"]) == ("TOO_LARGE", False)


def test_own_retry_returns_first_result(driver):
    name, _ = new_user()
    steps = [step("CreateUser", UserName=name), step("CreateAccessKey", UserName=name)]
    first, second = (driver.ok("apply", steps=steps, request_id=name, **PATIENT) for _ in range(2))
    assert first["outputs"][1]["AccessKey"]["SecretAccessKey"]
    assert (second["outputs"], second["revision"]) == (first["outputs"], first["revision"])


@pytest.mark.parametrize("others", [[], ["n4"]], ids=["one", "several"])
def test_lost_response_is_applied_once(driver, cluster, others):
    name, _ = new_user()
    cluster.iam.create_user(UserName=name)
    cluster.wait_for_nodes("n4", "n5")
    iam = cluster.client("iam", path="/strong")

    def keys() -> list[str]:
        listed = iam.list_access_keys(UserName=name)["AccessKeyMetadata"]
        return [key["AccessKeyId"] for key in listed]

    def is_connected() -> bool:
        driver.ok("open", endpoints=[relay.url, *cluster.urls(*others)])
        return driver.ok("batch", requests=[READ], **PATIENT)["results"][0]["node"] == "n5"

    with contextlib.closing(Relay(*cluster.urls("n5"))) as relay:
        wait_until(is_connected, "the client uses its first address")
        relay.drop(requests=False)
        driver.send("apply", steps=[step("CreateAccessKey", UserName=name)], **PATIENT)
        wait_until(keys, "the key exists")
        relay.reset()
        result = driver.receive()
    assert keys() == [result["outputs"][0]["AccessKey"]["AccessKeyId"]]


def test_never_decides_from_before_own_change_set(driver, cluster):
    name, arn = new_user()
    request = READ | {"principal": arn}

    def put(effect: str) -> dict:
        document = policy(ALLOW | {"Effect": effect})
        return step("PutUserPolicy", UserName=name, PolicyName="p", PolicyDocument=document)

    driver.ok("apply", steps=[step("CreateUser", UserName=name), put("Allow")], **PATIENT)
    assert driver.ok("check", **request, **PATIENT)["allowed"]
    cluster.wait_for_nodes("n4", "n5")
    with contextlib.closing(Relay(*cluster.urls("n4"))) as relay, cluster.lagging("n5"):
        driver.ok("open", endpoints=[relay.url, *cluster.urls("n5")])
        driver.ok("apply", steps=[put("Deny")], **PATIENT)
        with relay.refusing():
            assert not driver.call("check", **request, timeout_ms=300).get("allowed")
    assert not driver.ok("check", **request, **PATIENT)["allowed"]


def test_change_set_fails_without_nodes(driver):
    driver.ok("open", endpoints=[f"https://127.0.0.1:{free_port()}"])
    assert_retryable(driver.call("apply", steps=[step("CreateUser", UserName="a")], timeout_ms=50))


@pytest.mark.parametrize("name", drivers.NAMES)
def test_an_agent_is_rejected(cluster, build, name):
    with (
        running_agent(cluster, cluster.service_keys) as agent,
        drivers.running(build(name), agent.environment()) as driver,
    ):
        driver.ok("open")
        for result in driver.call("apply", steps=[step("CreateUser")]), driver.call("watch"):
            assert result["error"]["reason"] == "VALIDATION_ERROR"
            assert "AWS credentials" in result["error"]["message"]


def test_watch_reports_changes_and_resumes(driver, cluster):
    start_watch(driver)
    name, arn = new_user()
    applied = driver.ok("apply", steps=[step("CreateUser", UserName=name)], **PATIENT)
    changes, checkpoint = read_until(driver, arn)
    expected = {"account": arn.split(":")[4], "arn": arn, "revision": applied["revision"]}
    assert changes[arn] == expected | {"deleted": False}
    driver.ok("close_watch")

    cluster.iam.delete_user(UserName=name)
    driver.ok("open", endpoints=cluster.urls("n1"))
    driver.ok("watch", token=checkpoint["token"])
    assert read_until(driver, arn)[0][arn]["deleted"]


@pytest.mark.parametrize("fault", ["killed", "frozen"])
def test_watch_survives_its_node(driver, cluster, fault):
    start_watch(driver)
    # This change is on its way, and the application has no checkpoint after it.
    before = create_user(cluster)
    with getattr(cluster, fault)("n5"):
        during = create_user(cluster)
        changes, _ = read_until(driver, during)
    assert before in changes
    cluster.wait_for_nodes("n5")


def test_watch_stops_on_invalid_token(driver):
    driver.ok("watch", token="bm90LWEtdG9rZW4")
    error = driver.call("next")["error"]
    assert (error["reason"], error["retryable"]) == ("INVALID_TOKEN", False)


def test_watch_stops_when_permission_ends(driver, cluster):
    start_watch(driver)
    denial = {"UserName": "service", "PolicyName": "no-watch"}
    document = policy({"Effect": "Deny", "Action": "tidegate:Watch", "Resource": "*"})
    cluster.iam.put_user_policy(**denial, PolicyDocument=document)
    try:
        error = wait_until(lambda: driver.call("next").get("error"), "the watch ends")
    finally:
        cluster.iam.delete_user_policy(**denial)
        cluster.wait_for_nodes(*cluster.node_names)
    assert error["reason"] == "ACCESS_DENIED"
