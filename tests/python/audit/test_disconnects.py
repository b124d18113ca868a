"""Changes are audited even if the client disconnects. Failed sign-in steps are also audited.

Each scenario sends one request for every point of a sweep, and disconnects at that point. A request
may or may not take effect. One that does must be recorded as a success.

The disconnect that matters comes between a proposal and its commit, which a client cannot observe.
The sweep therefore spreads its points over the request. It measures progress in the health checks
that the node has answered since, so that the points follow the node's speed instead of the clock.
"""

import concurrent.futures
import dataclasses
import functools
import hashlib
import json
import secrets
import time
import urllib.parse
from collections.abc import Callable

import pytest
from cryptography.hazmat.primitives import serialization

from support.audit import FAST_DELIVERY, delivered_records, sink_settings
from support.callers import TIMEOUT_SECONDS, Connection, encode_request
from support.cluster import ACCOUNT, dev_cluster
from support.permission_matrix.entities import numbered, quarantine_request
from support.raw_http import connect, iam_request
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, ConsoleCluster, concurrently
from support.wait import wait_until

# A voter, and a read replica that forwards.
NODES = ("n1", "n5")
# The sweep: numbers of health checks, and fractions of the number that a complete request takes. A
# request that hashes a password commits near its end.
COUNTS = (1, 4, 10)
FRACTIONS = (0.6, 0.9)
RECOVERY_REQUEST, RECOVERY_FORM = "/v1/root-recovery", "/signin/recover"

# Sends a request. Disconnects when the given function returns, or after the response if `None`.
Sender = Callable[[Callable[[], None] | None], None]


@dataclasses.dataclass
class Change:
    send: Sender
    took_effect: Callable[[], bool]
    # The name of the expected event, and a substring that identifies its record.
    event: str
    subject: str
    # A substring of the expected `RootRecovery` alarm.
    alarm: str = ""

    def is_recorded(self, records: list[dict]) -> bool:
        def contains(event: str, *texts: str) -> bool:
            return any(
                all(text in json.dumps(record) for text in texts)
                for record in records
                if record["eventName"] == event and not is_failure(record)
            )

        has_alarm = not self.alarm or contains("Alarm", "RootRecovery", self.alarm)
        return has_alarm and contains(self.event, self.subject)


def user_name() -> str:
    """Returns a user name that is not a substring of any other."""
    return numbered("user") + "-"


def is_failure(record: dict) -> bool:
    is_count = record["eventName"] == "AuthenticationFailed"
    return is_count or bool(record.get("errorCode") or record.get("errorMessage"))


def http_sender(cluster: ConsoleCluster, url: str, request: bytes) -> Sender:
    connection = connect(cluster, url)

    def send(wait: Callable[[], None] | None) -> None:
        with connection:
            connection.sendall(request)
            if wait is None:
                status = connection.recv(4096).split()[1]
                assert status in (b"200", b"303"), status
            else:
                wait()

    return send


def form_sender(browser: Browser, path: str, form: dict) -> Sender:
    return http_sender(browser.cluster, browser.url, browser.encode(path, form))


class Scenarios:
    """Prepares changes that are sent to one node."""

    def __init__(self, cluster: ConsoleCluster, node: str):
        self.cluster, self.node = cluster, node
        self.operator = Connection(cluster, node).operator
        pem = (cluster.data / "recovery.pem").read_bytes()
        self.recovery_key = serialization.load_pem_private_key(pem, None)
        self.administrator: Browser | None = None

    def check_health(self, count: int = 1) -> None:
        """Waits until the node has answered `count` consecutive health checks."""
        check = self.operator.connection.channel.unary_unary("/grpc.health.v1.Health/Check")
        for _ in range(count):
            check(b"", timeout=TIMEOUT_SECONDS)

    def browser(self, **options) -> Browser:
        browser = Browser(self.cluster, self.node, **options)
        browser.send("/signin")
        return browser

    def user(self, *actions: str) -> str:
        """Creates a user with a password, and waits until the user is visible on the node."""
        name = self.cluster.create_user(user_name(), *actions)
        self.operator.call_ok("IamService/GetUser", user_name=name, consistency={"strong": True})
        return name

    def user_exists(self, name: str) -> bool:
        return self.operator.call("IamService/GetUser", {"user_name": name}).ok

    def has_session(self, name: str) -> bool:
        return "sessions" in self.operator.call_ok("SignInService/ListSessions", user_name=name)

    def grpc_sender(self, operation: str, parameters: dict) -> Sender:
        request = encode_request(operation, parameters)
        metadata = self.operator.metadata(operation, request)

        def send(wait: Callable[[], None] | None) -> None:
            call = self.operator.connection.start_rpc(operation, request, metadata, "unary_stream")
            if wait is None:
                next(call)
            else:
                wait()
            call.cancel()

        return send

    def new_recovery(self) -> tuple[dict, str]:
        """Creates an account. Returns a signed root recovery command and the recovery code."""
        _, account = self.operator.connection.create_account(numbered("shop").replace(".", "-"))
        self.operator.connection.sync()
        code = secrets.token_hex(16)
        command = {
            "account": account,
            "time": str(time.time_ns() // 1_000_000),
            "code_hash": hashlib.sha256(code.encode()).hexdigest(),
        }
        host = urllib.parse.urlsplit(self.cluster.console_url(self.node)).hostname
        parts = ("root recovery", host, *command.values())
        signed = b"".join(len(part).to_bytes(8, "big") + part.encode() for part in parts)
        return command | {"signature": self.recovery_key.sign(signed).hex()}, code

    def is_open(self, command: dict, code: str) -> bool:
        """Whether the code is accepted. The passwords differ, so nothing changes."""
        form = {"account": command["account"], "code": code, "new": "one", "again": "another"}
        page = self.browser().send(RECOVERY_FORM, form)
        assert page.status == 200, page
        return "Incorrect account or code" not in page.text

    def start_recovery(self) -> tuple[dict, str]:
        command, code = self.new_recovery()
        page = self.browser().send(RECOVERY_REQUEST, command)
        assert page.status == 200, page
        return command, code

    def recovery_completion(self, command: dict, code: str) -> Change:
        account = command["account"]
        form = {"account": account, "code": code, "new": NEW_PASSWORD, "again": NEW_PASSWORD}
        return Change(
            form_sender(self.browser(), RECOVERY_FORM, form),
            lambda: not self.is_open(command, code),
            "PasswordRecoveryCompleted",
            account,
            alarm=f"{account} was recovered",
        )

    def recovery_request(self) -> Change:
        command, code = self.new_recovery()
        return Change(
            form_sender(self.browser(), RECOVERY_REQUEST, command),
            lambda: self.is_open(command, code),
            "PasswordRecoveryRequested",
            command["account"],
            alarm=f"{command['account']} can be recovered",
        )

    def sign_in(self) -> Change:
        name = self.user()
        form = {"account": ACCOUNT, "user": name, "password": PASSWORD}
        send = form_sender(self.browser(), "/signin", form)
        return Change(send, lambda: self.has_session(name), "ConsoleLogin", name)

    def sign_out(self) -> Change:
        name = self.user()
        browser = self.browser().signed_in(name)
        send = form_sender(browser, "/signout", {})
        return Change(send, lambda: not browser.is_signed_in(), "ConsoleLogout", name)

    def password_change(self) -> Change:
        name = self.user("iam:ChangePassword")
        browser = self.browser().signed_in(name)
        form = {"old": PASSWORD, "new": NEW_PASSWORD, "again": NEW_PASSWORD}
        send = form_sender(browser, "/me/password", form)
        # A new password ends all sessions.
        return Change(send, lambda: not browser.is_signed_in(), "ChangePassword", name)

    def console_form(self) -> Change:
        self.administrator = self.administrator or self.browser().signed_in(self.user("iam:*"))
        name = user_name()
        send = form_sender(self.administrator, "/users", {"Action": "CreateUser", "UserName": name})
        return Change(send, lambda: self.user_exists(name), "CreateUser", name)

    def aws_create_user(self) -> Change:
        name, endpoint = user_name(), self.cluster.endpoint(self.node)
        request = iam_request(
            endpoint, self.cluster.keys, {"Action": "CreateUser", "UserName": name}
        )
        send = http_sender(self.cluster, endpoint["aws"], request)
        return Change(send, lambda: self.user_exists(name), "CreateUser", name)

    def grpc_create_user(self) -> Change:
        name = user_name()
        send = self.grpc_sender("IamService/CreateUser", {"user_name": name})
        return Change(send, lambda: self.user_exists(name), "CreateUser", name)

    def quarantine(self) -> Change:
        name = user_name()
        arn = self.operator.call_ok("IamService/CreateUser", user_name=name)["user"]["arn"]
        request = quarantine_request({"principal_arn": arn})
        return Change(
            self.grpc_sender("QuarantineService/Quarantine", request),
            lambda: name in str(self.operator.call_ok("QuarantineService/ListQuarantines")),
            "Quarantine",
            name,
        )

    def wrong_recovery_code(self, browser: Browser) -> None:
        command, _ = self.start_recovery()
        form = {"account": command["account"], "code": "wrong", "new": PASSWORD, "again": PASSWORD}
        assert "Incorrect account or code" in browser.send(RECOVERY_FORM, form).text

    def badly_signed_recovery_request(self, browser: Browser) -> None:
        command, _ = self.new_recovery()
        assert browser.send(RECOVERY_REQUEST, command | {"signature": "00" * 64}).status == 403

    def wrong_current_password(self, browser: Browser) -> None:
        browser.signed_in(self.user("iam:ChangePassword"))
        form = {"old": "wrong", "new": NEW_PASSWORD, "again": NEW_PASSWORD}
        assert "current password is incorrect" in browser.send("/me/password", form).text

    def wrong_password(self, browser: Browser) -> None:
        assert not browser.can_sign_in(self.user(), "wrong")


CHANGES = (
    "recovery_request",
    "sign_in",
    "sign_out",
    "password_change",
    "console_form",
    "aws_create_user",
    "grpc_create_user",
    "quarantine",
)
FAILURES = (
    "wrong_recovery_code",
    "badly_signed_recovery_request",
    "wrong_current_password",
    "wrong_password",
)


def sweep(at_node: Scenarios, prepare: Callable[[], Change]) -> dict[str, Change]:
    """Sends one complete request, then one for each point. Returns them by point."""
    changes, total = {"complete": prepare()}, 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        complete = pool.submit(changes["complete"].send, None)
        while not complete.done():
            at_node.check_health()
            total += 1
        complete.result()
    points = {f"{count} checks": count for count in COUNTS}
    points |= {f"{part:.0%} of {total} checks": round(part * total) for part in FRACTIONS}
    for point, count in points.items():
        changes[point] = prepare()
        changes[point].send(functools.partial(at_node.check_health, count))
    return changes


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        cluster.start(FAST_DELIVERY + sink_settings("files", "folder", cluster.folder / "files"))
        yield cluster


@pytest.fixture(scope="module")
def scenarios(cluster) -> dict[str, Scenarios]:
    return {node: Scenarios(cluster, node) for node in NODES}


@pytest.fixture(scope="module")
def sweeps(cluster, scenarios) -> dict[tuple[str, str], dict]:
    """Runs all sweeps before any test, so that their records are delivered together."""
    count = 1 + len(COUNTS) + len(FRACTIONS)
    recoveries = {node: [scenarios[node].start_recovery() for _ in range(count)] for node in NODES}
    cluster.advance_clock(24 * 3600 + 60)
    swept = {}

    def sweep_all(node: str) -> None:
        at_node = scenarios[node]
        swept["recovery_completion", node] = sweep(
            at_node, lambda: at_node.recovery_completion(*recoveries[node].pop())
        )
        for name in CHANGES:
            swept[name, node] = sweep(at_node, getattr(at_node, name))

    concurrently(len(NODES), lambda n: sweep_all(NODES[n]))
    return swept


@pytest.fixture(scope="module")
def failures(cluster, scenarios) -> dict[tuple[str, str], str]:
    """Fails each step from a unique IP address. Returns the addresses by scenario and node."""
    addresses = {}
    for node, at_node in scenarios.items():
        for name in FAILURES:
            addresses[name, node] = address = f"127.0.1.{len(addresses) + 1}"
            getattr(at_node, name)(at_node.browser(address=address))
    # A node writes its aggregated counts once a minute, and when it stops.
    cluster.stop()
    cluster.start()
    return addresses


@pytest.mark.parametrize("node", NODES)
@pytest.mark.parametrize("scenario", ("recovery_completion", *CHANGES))
def test_change_is_recorded_whenever_the_client_disconnects(cluster, sweeps, scenario, node):
    changes = sweeps[scenario, node]
    wait_until(changes["complete"].took_effect, "the complete request takes effect")
    effective = {point: change for point, change in changes.items() if change.took_effect()}

    def unrecorded() -> list:
        records = delivered_records(cluster.folder / "files")
        return [point for point, change in effective.items() if not change.is_recorded(records)]

    try:
        wait_until(lambda: not unrecorded(), "all records")
    except AssertionError:
        pytest.fail(f"unrecorded changes, by point: {unrecorded()} of {list(effective)}")


@pytest.mark.parametrize("node", NODES)
@pytest.mark.parametrize("scenario", FAILURES)
def test_failed_sign_in_step_is_recorded_or_counted(cluster, failures, scenario, node):
    def is_recorded() -> bool:
        return any(
            record.get("sourceIPAddress") == failures[scenario, node] and is_failure(record)
            for record in delivered_records(cluster.folder / "files")
        )

    wait_until(is_recorded, "an event or an `AuthenticationFailed` count")
