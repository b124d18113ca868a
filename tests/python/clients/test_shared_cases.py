"""The behavior that all client libraries share. See clients/testdata/README.md."""

import os
import uuid

import pytest

from support import drivers
from support.agent import running_agent
from support.clients import (
    CASES,
    DOCUMENT,
    IAM,
    MIXED,
    PATIENT,
    READ,
    assert_mixed,
    assert_retryable,
    policy,
    subset,
    token_of,
)
from support.tools import free_port

ALLOW = {"Effect": "Allow", "Action": "docs:Read", "Resource": "*"}
DENY = ALLOW | {"Effect": "Deny"}


@pytest.fixture(scope="module", params=drivers.NAMES)
def command(request, build):
    return build(request.param)


@pytest.fixture(scope="module")
def process(command, cluster):
    env = drivers.client_environment(cluster, cluster.service_keys)
    with drivers.running(command, env) as driver:
        yield driver


@pytest.fixture
def driver(process):
    """A driver with a new client that is configured by the environment."""
    process.ok("open")
    return process


@pytest.fixture
def reader(cluster):
    """The name of a new user who may read, and a request that every node allows."""
    name = uuid.uuid4().hex
    cluster.iam.create_user(UserName=name)
    cluster.iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy(ALLOW))
    cluster.wait_for_nodes("n5")
    return name, READ | {"principal": f"{IAM}user/{name}"}


def revoke(cluster, name: str) -> str:
    """Denies reading to a user, and returns the token of the write."""
    document = policy(DENY)
    return token_of(
        cluster.iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=document)
    )


@pytest.mark.parametrize("case", CASES["cases"], ids=lambda case: case["name"])
def test_case(driver, case):
    result = driver.call(**PATIENT | case["command"])
    assert subset(result, case["expect"]) == case["expect"], result


@pytest.mark.parametrize("tcp", [False, True], ids=["socket", "tcp"])
def test_cases_through_an_agent(cluster, command, tcp):
    with (
        running_agent(cluster, cluster.service_keys, tcp=tcp) as agent,
        drivers.running(command, agent.environment()) as driver,
    ):
        driver.ok("open")
        for case in CASES["cases"]:
            expected = case["expect"]
            if case["name"] == "the principal defaults to the caller":
                expected = {"error": {"reason": "VALIDATION_ERROR"}}
            result = driver.call(**PATIENT | case["command"])
            assert subset(result, expected) == expected, (case["name"], result)
        assert_mixed(driver.ok("concurrent", requests=MIXED, **PATIENT))


@pytest.mark.parametrize("address", ["http://192.0.2.1:1", "http://127.0.0.1.invalid:1", "unix:"])
def test_an_agent_must_be_local(command, address):
    with drivers.running(command, os.environ | {"TIDEGATE_AGENT": address}) as driver:
        assert "127.0.0.1" in driver.call("open")["error"]["message"].replace(address, "")


@pytest.mark.parametrize("case", CASES["plans"], ids=lambda case: case["name"])
def test_plan_matches_checks(driver, case):
    request, rows = case["request"], CASES["rows"]
    plan = driver.ok("plan", **request, rows=rows, **PATIENT)
    checks = [request | {"resource": DOCUMENT + row["name"], "tags": row["tags"]} for row in rows]
    decisions = driver.ok("batch", requests=checks, **PATIENT)["results"]
    assert plan == {"kind": case["kind"], "matches": [d["allowed"] for d in decisions]}


def test_decision_has_metadata(cluster, driver):
    cluster.wait_for_staleness_bounds()
    first, second = (driver.ok("check", **READ, **PATIENT) for _ in range(2))
    assert first["node"].startswith("n") and first["token"] and first["staleness_ms"] >= 0
    assert first["decision_id"] != second["decision_id"]


@pytest.mark.parametrize("op", ["concurrent", "batch"])
def test_results_belong_to_their_requests(driver, op):
    assert_mixed(driver.ok(op, requests=MIXED, **PATIENT))


def test_error_does_not_affect_concurrent_checks(driver):
    requests = [READ, READ | {"resource": "1"}] * 10
    results = driver.ok("concurrent", requests=requests, **PATIENT)["results"]
    assert [r.get("allowed") or r["error"]["reason"] for r in results] == [
        True,
        "VALIDATION_ERROR",
    ] * 10


def test_wrong_secret_is_an_error(driver, cluster):
    keys = {"access_key_id": cluster.service_keys[0], "secret_access_key": "wrong"}
    driver.ok("open", credentials=keys)
    error = driver.call("check", **READ, **PATIENT)["error"]
    assert (error["reason"], error["retryable"]) == ("SIGNATURE_DOES_NOT_MATCH", False)


def test_fails_closed_without_nodes(driver):
    driver.ok("open", endpoints=[f"https://127.0.0.1:{free_port()}" for _ in range(2)])
    for op in ("check", "require", "explain"):
        assert_retryable(driver.call(op, **READ, timeout_ms=50))
    assert_retryable(driver.call("batch", requests=[READ], timeout_ms=50))
    assert_retryable(driver.call("plan", **READ, rows=[], timeout_ms=50))


def test_never_answers_from_before_own_write(driver, cluster, reader):
    name, request = reader
    driver.ok("open", endpoints=cluster.urls("n5"))
    with cluster.lagging("n5"):
        assert driver.ok("check", **request, **PATIENT)["allowed"]
        driver.ok("put_user_policy", user=name, name="p", document=policy(DENY))
        short = {"timeout_ms": 100}
        assert_retryable(driver.call("check", **request, **short))
        bounded = {"bounded_ms": 600_000}
        assert_retryable(driver.call("check", **request, **short, consistency=bounded))
        assert_retryable(driver.call("batch", requests=[request], **short))
        assert_retryable(driver.call("plan", **request, rows=[], **short))
    assert not driver.ok("check", **request, **PATIENT)["allowed"]


def test_token_moves_check_off_lagging_node(driver, cluster, reader):
    name, request = reader
    with cluster.lagging("n5"):
        revoke(cluster, name)
        driver.ok("open", endpoints=cluster.urls("n1"))
        assert not driver.ok("check", **request, **PATIENT)["allowed"]
        token = driver.ok("token")["token"]

        driver.ok("open", endpoints=cluster.urls("n5"))
        assert driver.ok("check", **request, **PATIENT)["allowed"], "n5 has the old policy"
        driver.ok("open", endpoints=cluster.urls("n5", "n1"))
        driver.ok("observe", token=token)
        decision = driver.ok("check", **request, **PATIENT)
        assert (decision["allowed"], decision["node"]) == (False, "n1")


def test_invalid_token_does_not_disable_client(driver):
    driver.call("observe", token="bm90LWEtdG9rZW4")
    first = driver.call("check", **READ, **PATIENT)
    assert first.get("allowed") or first["error"]["reason"] == "INVALID_TOKEN"
    assert driver.ok("check", **READ, **PATIENT)["allowed"]


def test_wait_for_propagation(driver, cluster, reader):
    name, request = reader
    with cluster.lagging("n5"):
        token = revoke(cluster, name)
        assert "error" in driver.call("wait", token=token, timeout_ms=200)
    driver.ok("wait", token=token, **PATIENT)
    driver.ok("open", endpoints=cluster.urls("n5"))
    assert not driver.ok("check", **request, **PATIENT)["allowed"]


def test_reads_are_monotonic_across_failover(driver, cluster, reader):
    name, request = reader
    driver.ok("open", endpoints=cluster.urls("n4", "n5"))
    current = driver.ok("check", **READ, **PATIENT)["node"]
    other = {"n4": "n5", "n5": "n4"}[current]
    cluster.wait_for_nodes(other)
    with cluster.lagging(other):
        revoke(cluster, name)
        strong = {"strong": True}
        assert not driver.ok("check", **request, consistency=strong, **PATIENT)["allowed"]
        with cluster.frozen(current):
            assert_retryable(driver.call("check", **request, timeout_ms=400))
    assert not driver.ok("check", **request, **PATIENT)["allowed"]


def test_bench(driver):
    assert driver.ok("bench", request=READ, count=20, concurrency=4)["cpu_seconds"] >= 0


def test_only_require_asks_for_the_message_by_default(driver):
    request = READ | {"resource": f"{DOCUMENT}secret1"} | PATIENT
    assert driver.ok("check", **request)["message"] == ""
    assert "is not authorized" in driver.ok("require", **request)["denied"]["message"]
