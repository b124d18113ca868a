"""Expensive decisions do not stall a node, and end when their callers disconnect.

The timeouts separate a node that responds in milliseconds from one that is busy for minutes.
"""

import contextlib
import os
import pathlib
import socket
import ssl
import time
import urllib.parse

import pytest

from support.callers import Caller, Connection, encode_request, policy_document
from support.cluster import dev_cluster, is_idle
from support.escalation import Environment
from support.raw_http import connect, iam_request
from support.sign_in import PASSWORD, Browser, ConsoleCluster
from support.wait import wait_until

NODES = ("n1", "n5")
GRPC_METHODS = ("Explain", "Authorize", "BatchAuthorize", "AuthorizeStream")
FRONT_ENDS = (*GRPC_METHODS, "SimulatePrincipalPolicy", "console")
# Reaching the work limit takes seconds, so one front end does it for each kind of evaluation.
EXHAUSTING = ("Explain", "BatchAuthorize", "SimulatePrincipalPolicy")
GROUPS, POLICIES_PER_GROUP, PATTERNS_PER_POLICY = 3, 10, 340
ACTION, RESOURCE, KEY = "s3:GetObject", "arn:aws:s3:::photos/cat.jpg", "shop:Note"
# Every pattern almost matches at every position.
LONG_VALUE = "a" * 50_000
# Requests to each node: more than it has threads for serving requests.
REQUESTS = os.cpu_count() + 2
DECISIONS_PER_REQUEST = 50
TIMEOUT_SECONDS = 10
# The errors with which a node may reject a request that is too expensive.
REJECTIONS = {"LIMIT_EXCEEDED", "LimitExceeded", "TOO_LARGE", "InvalidInput", "PolicyEvaluation"}


def pattern(number: int) -> str:
    return f"*a?aaaa{number:05}*"


def expensive_user(env: Environment, effect: str) -> Caller:
    """Creates a user whose groups allow or deny the action if one of many patterns matches."""
    rights = ["tidegate:*", "iam:*", *([ACTION] if effect == "Deny" else [])]
    user, numbers = env.user({"Action": rights}), iter(range(100_000))
    env.as_root("CreateLoginProfile", UserName=user.name, Password=PASSWORD)
    for _ in range(GROUPS):
        group = env.group("Team")
        env.as_root("AddUserToGroup", GroupName=group, UserName=user.name)
        for _ in range(POLICIES_PER_GROUP):
            condition = {KEY: [pattern(next(numbers)) for _ in range(PATTERNS_PER_POLICY)]}
            statement = {"Effect": effect, "Action": ACTION, "Condition": {"StringLike": condition}}
            request = {"PolicyName": env.unique("P"), "PolicyDocument": policy_document(statement)}
            arn = env.as_root("CreatePolicy", **request)["Policy"]["Arn"]
            env.as_root("AttachGroupPolicy", GroupName=group, PolicyArn=arn)
    return user


def authz_request(user: Caller, value: str) -> dict:
    context = [{"key": KEY, "values": [value]}]
    return {"principal": user.arn, "action": ACTION, "resource": RESOURCE, "context": context}


def simulator_page(user: Caller, value: str) -> str:
    query = {
        "principal": user.arn,
        "action": ACTION,
        "resource": RESOURCE,
        "context": f"{KEY}={value}",
    }
    return f"/simulator?{urllib.parse.urlencode(query)}"


class Attacker:
    """Starts expensive requests at one node. Closing `stack` disconnects them."""

    def __init__(self, user: Caller, browser: Browser, node: str, stack: contextlib.ExitStack):
        self.cluster, self.node, self.stack = browser.cluster, node, stack
        self.user = Connection(self.cluster, node).caller(user.key, user.name, user.arn)
        self.browser = browser.at(node)
        stack.callback(self.user.connection.channel.close)
        self.user.call_ok("StsService/GetCallerIdentity")

    def prepare(self, front_end: str):
        """Connects. Returns a function that sends a request and returns an `is_done` function."""
        if front_end == "console":
            request = self.browser.encode(simulator_page(self.user, LONG_VALUE))
            return self.prepare_http(self.browser.url, request)
        if front_end == "SimulatePrincipalPolicy":
            return self.prepare_simulation()
        operation, one = f"DecisionService/{front_end}", authz_request(self.user, LONG_VALUE)
        # More requests would exceed the size limit of a message.
        message = {"requests": [one] * 15} if front_end == "BatchAuthorize" else {"request": one}
        request, is_stream = encode_request(operation, message), front_end == "AuthorizeStream"
        metadata = self.user.metadata(operation, None if is_stream else request)
        messages = [request] * (DECISIONS_PER_REQUEST if is_stream else 1)
        start = self.user.connection.start_rpc
        return lambda: start(operation, iter(messages), metadata, "stream_stream").done

    def prepare_simulation(self):
        endpoint, entry = self.cluster.endpoint(self.node), "ContextEntries.member.1.ContextKey"
        fields = {
            "Action": "SimulatePrincipalPolicy",
            "PolicySourceArn": self.user.arn,
            "ActionNames.member.1": ACTION,
            f"{entry}Name": KEY,
            f"{entry}Type": "string",
            f"{entry}Values.member.1": LONG_VALUE,
        } | {f"ResourceArns.member.{n + 1}": f"{RESOURCE}{n}" for n in range(DECISIONS_PER_REQUEST)}
        request = iam_request(endpoint, (self.user.key.id, self.user.key.secret), fields)
        return self.prepare_http(endpoint["aws"], request)

    def prepare_http(self, url: str, request: bytes):
        connection = self.stack.enter_context(connect(self.cluster, url))

        def send():
            connection.sendall(request)
            connection.setblocking(False)
            return lambda: has_response(connection)

        return send


def has_response(connection: socket.socket) -> bool:
    """Whether a response has begun to arrive. This consumes one byte of it."""
    try:
        connection.recv(1)
    except (BlockingIOError, ssl.SSLWantReadError):
        return False
    return True


def cpu_seconds(cluster: ConsoleCluster) -> float:
    """Returns the CPU time of the process that runs all nodes."""
    stat = pathlib.Path(f"/proc/{cluster.process.pid}/stat").read_text()
    user, system = stat.rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, args=["--in-memory"]) as cluster:
        yield cluster
        # After a failure, a graceful stop could take minutes.
        cluster.process.kill()


@pytest.fixture(scope="module")
def users(connection) -> dict[str, Caller]:
    """Expensive users, by the effect of their patterns."""
    env = Environment(connection, "boto3")
    users = {effect: expensive_user(env, effect) for effect in ("Allow", "Deny")}
    connection.at("n5").sync()
    return users


@pytest.fixture(scope="module")
def browser(cluster, users) -> Browser:
    browser = Browser(cluster).signed_in(users["Allow"].name)
    wait_until(browser.at("n5").is_signed_in, "n5 knows the session")
    return browser


@pytest.fixture(scope="module")
def neighbors(connection) -> list[Caller]:
    """The root user of another account, at each node."""
    root, _ = connection.create_account("neighbor")
    callers = [connection.at(node).caller(root.key) for node in NODES]
    for caller in callers:
        caller.call_ok("StsService/GetCallerIdentity")
    return callers


@pytest.mark.parametrize("front_end", FRONT_ENDS)
def test_many_patterns_never_yield_a_wrong_effect(users, browser, front_end):
    """Limiting the work of a decision must not skip a deny or produce a false allow."""
    last = GROUPS * POLICIES_PER_GROUP * PATTERNS_PER_POLICY - 1
    padding = LONG_VALUE if front_end in EXHAUSTING else LONG_VALUE[:10]
    for user, value in ((users["Allow"], "a"), (users["Deny"], f"{padding}{last:05}")):
        if front_end == "console":
            heading = browser.send(simulator_page(user, value)).heading
            assert " is not allowed to " in heading or "simulation failed" in heading, heading
            continue
        if front_end == "SimulatePrincipalPolicy":
            entry = {"ContextKeyName": KEY, "ContextKeyType": "string", "ContextKeyValues": [value]}
            request = {"PolicySourceArn": user.arn, "ActionNames": [ACTION]}
            response = user.call(f"iam {front_end}", request | {"ContextEntries": [entry]})
        else:
            one = authz_request(user, value)
            request = {"requests": [one]} if front_end == "BatchAuthorize" else {"request": one}
            response = user.call(f"DecisionService/{front_end}", request)
        assert response.ok or response.code in REJECTIONS, response
        if response.ok:
            body = response.body
            result = body.get("decision") or (body.get("decisions") or body["EvaluationResults"])[0]
            effect = (result.get("effect") or result["EvalDecision"]).lower().replace("_", "")
            assert effect.endswith("explicitdeny" if user is users["Deny"] else "implicitdeny")


@pytest.mark.parametrize("front_end", FRONT_ENDS)
def test_other_accounts_are_served_and_disconnect_cancels_work(
    cluster, users, browser, neighbors, front_end
):
    request = {"as_caller": True, "action": ACTION, "resource": RESOURCE}
    cheap = ("DecisionService/Authorize", {"request": request})
    with contextlib.ExitStack() as stack:
        attackers = [Attacker(users["Allow"], browser, node, stack) for node in NODES]
        prepared = [attacker.prepare(front_end) for attacker in attackers * REQUESTS]
        before = cpu_seconds(cluster)
        running = [send() for send in prepared]
        wait_until(
            lambda: cpu_seconds(cluster) > before + 0.3 or all(is_done() for is_done in running),
            "the expensive requests have started",
        )
        start = time.monotonic()
        for neighbor in neighbors * 3:
            for operation, parameters in (cheap, ("IamService/ListUsers", {})):
                request = encode_request(operation, parameters)
                metadata = neighbor.metadata(operation, request)
                remaining = start + TIMEOUT_SECONDS - time.monotonic()
                neighbor.connection.start_rpc(operation, request, metadata, timeout=remaining)
    process = cluster.process
    # Heartbeats keep waking an idle cluster.
    wait_until(lambda: is_idle(process), "the cluster is idle", TIMEOUT_SECONDS, interval_max=0.02)
