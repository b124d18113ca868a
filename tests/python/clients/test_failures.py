"""Every client library under network and node failures. See docs/reference/failures.md.

A client reaches n5 through a relay. If it has several addresses, the second one is n4.
"""

import contextlib
import time
import uuid

import pytest

from support import drivers
from support.clients import MIXED, PATIENT, READ, assert_mixed, assert_retryable
from support.faulty_node import OverloadedNode, Relay
from support.wait import wait_until

CONCURRENT = 20
# Checks share a stream, a batch is a unary call, and a wait has a streaming response.
OPS = ["concurrent", "batch", "wait"]
OUTAGES = ["refused", "restarted", "frozen", "no handshake", "throttled"]
ONE_OR_SEVERAL = pytest.mark.parametrize("others", [[], ["n4"]], ids=["one", "several"])
# The other libraries write only with change sets: see test_changes.py.
WRITERS = pytest.mark.parametrize("driver", ["rust"], indirect=True)


@pytest.fixture(params=drivers.ALL)
def driver(request, start):
    return start(request.param)


@pytest.fixture
def relay(cluster):
    with contextlib.closing(Relay(*cluster.urls("n5"))) as opened:
        yield opened


@pytest.fixture(scope="module")
def overloaded(cluster):
    files = (cluster.data / "n5" / name for name in ("node.key", "node.pem"))
    node = OverloadedNode(*(file.read_bytes() for file in files))
    yield node.port
    node.server.stop(None).wait()


@pytest.fixture(params=OUTAGES)
def outage(request, cluster, relay, overloaded):
    """A context in which the first address has no working node."""
    return {
        "refused": relay.refusing(),
        "restarted": cluster.killed("n5"),
        "frozen": cluster.frozen("n5"),
        "no handshake": relay.redirected(None),
        "throttled": relay.redirected(overloaded),
    }[request.param]


def connect(driver, cluster, relay, others=(), op="concurrent") -> dict:
    """Opens a client that is connected through the relay. Returns the arguments of each op."""

    def first_decision():
        driver.ok("open", endpoints=[relay.url, *cluster.urls(*others)])
        # Only a check opens the stream. Without one, the connection is idle between calls.
        first = "concurrent" if op == "concurrent" else "batch"
        (decision,) = driver.ok(first, requests=[READ], **PATIENT)["results"]
        return decision["node"] == "n5" and decision

    token = wait_until(first_decision, "the client uses its first address")["token"]
    return {
        "concurrent": {"requests": MIXED[:CONCURRENT]},
        "batch": {"requests": MIXED},
        "wait": {"token": token},
    }


def assert_succeeded(op: str, result: dict) -> None:
    assert "error" not in result, (op, result)
    if op != "wait":
        assert_mixed(result, CONCURRENT if op == "concurrent" else len(MIXED))


@pytest.mark.timing
@ONE_OR_SEVERAL
@pytest.mark.parametrize("op", OPS)
@pytest.mark.parametrize("fault", ["dropped", "reset", "cut", "stalled handshake"])
def test_replaces_connection_within_default_deadline(driver, cluster, relay, others, fault, op):
    arguments = connect(driver, cluster, relay, others, op)[op]
    connections = len(relay.connections)
    if fault == "cut":
        # A TLS record has up to 16 KiB, so the client can read a part of the batch.
        relay.cut(after={"concurrent": 2_000, "batch": 20_000, "wait": 50}[op])
    elif fault == "stalled handshake":
        relay.stalls = 1
        relay.reset()
    else:
        relay.drop()
    # A wait has a longer default, but must notice the fault as early.
    timeout = {"timeout_ms": 10_000} if op == "wait" else {}
    driver.send(op, **arguments, **timeout)
    if fault == "reset":
        driver.has_result(0.1)
        relay.reset()
    assert_succeeded(op, driver.receive())
    if not others:
        assert len(relay.connections) > connections


@pytest.mark.timing
def test_fails_over_within_default_deadline(driver, cluster, relay, outage):
    arguments = connect(driver, cluster, relay, ["n4"])
    with outage:
        for op in ("concurrent", "batch"):
            assert_succeeded(op, driver.call(op, **arguments[op]))
            # The next client meets the outage before it has a connection.
            driver.ok("open", endpoints=[relay.url, *cluster.urls("n4")])


@pytest.mark.timing
@pytest.mark.parametrize("addresses", [1, 2], ids=["one", "several"])
def test_fails_closed_at_deadline_and_recovers(driver, cluster, relay, outage, addresses):
    driver.ok("open", endpoints=[relay.url] * addresses)
    assert driver.ok("check", **READ, **PATIENT)["allowed"]
    with outage:
        for op in ("concurrent", "batch"):
            started = time.monotonic()
            result = driver.call(op, requests=[READ] * CONCURRENT, timeout_ms=300)
            assert time.monotonic() - started < 1.3, op
            for each in result["results"] if op == "concurrent" else [result]:
                assert_retryable(each)
        driver.send("concurrent", requests=MIXED, **PATIENT)
        is_early = driver.has_result(0.3)
    result = driver.receive()
    assert not is_early, result
    assert_mixed(result)


def lose_response_to_write(driver, cluster, relay, others=()):
    """Sends a write, and waits until it is applied. Returns a function that counts its effects."""
    user = uuid.uuid4().hex
    cluster.iam.create_user(UserName=user)
    cluster.wait_for_nodes("n4", "n5")
    iam = cluster.client("iam", path="/strong")

    def count() -> int:
        return len(iam.list_access_keys(UserName=user)["AccessKeyMetadata"])

    connect(driver, cluster, relay, others)
    relay.drop(requests=False)
    driver.send("create_access_key", user=user)
    wait_until(count, "the key exists")
    return count


@WRITERS
@ONE_OR_SEVERAL
@pytest.mark.parametrize("fault", ["dropped", "reset"])
def test_write_is_applied_once(driver, cluster, relay, others, fault):
    count = lose_response_to_write(driver, cluster, relay, others)
    if fault == "reset":
        relay.reset()
    assert (driver.receive(), count()) == ({}, 1)


@pytest.mark.timing
@WRITERS
def test_throttled_retry_leaves_outcome_unknown(driver, cluster, relay, overloaded):
    lose_response_to_write(driver, cluster, relay)
    with relay.redirected(overloaded):
        error = driver.receive()["error"]
    assert (error["reason"], error["outcome_unknown"]) == ("OVERLOADED", True)
