"""Fixtures for an account that meets PCI DSS, and helpers that read its evidence report."""

import http.server
import threading
from collections.abc import Sequence

import pytest

from support.audit import FAST_DELIVERY
from support.callers import Caller, Connection, Key, policy_document, trust_policy
from support.cluster import dev_cluster
from support.sign_in import ConsoleCluster
from support.wait import wait_until

DAY = 86_400
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
END_DATE = "2099-01-01T00:00:00Z"
PASSWORD_POLICY = {
    "MinimumPasswordLength": 12,
    "RequireNumbers": True,
    "RequireLowercaseCharacters": True,
    "PasswordReusePrevention": 4,
    "MaxPasswordAge": 90,
}
LOGGED = ["10.2.1", *(f"10.2.1.{n}" for n in range(2, 8)), "10.2.2", "10.3.2", "10.5.1"]
SINKS = ["10.3.3", "10.3.4", "10.4.1.1"]
REPORT = ["compliance", "report", "--standard", "pci-dss", "--at", "n1"]
# The exit code of a report with unknown requirements and no failed ones.
EXIT_UNKNOWN = 6


class Receiver(http.server.BaseHTTPRequestHandler):
    """A webhook and an object store, which discards everything."""

    broken_paths: set = set()

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(500 if self.path in self.broken_paths else 200)
        self.send_header("ETag", '"0"')
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_PUT = do_POST

    def log_message(self, *_):
        pass


def findings(caller: Caller) -> dict[str, dict]:
    report = caller.call_ok("ReportService/GetComplianceReport", standard="pci-dss")["report"]
    return {finding["requirement"]: finding for finding in report["findings"]}


def problems(caller: Caller) -> dict[str, str]:
    """Returns the status of each requirement that neither passes nor is out of scope."""
    statuses = {n: f["status"].removeprefix("FINDING_STATUS_") for n, f in findings(caller).items()}
    return {n: status for n, status in statuses.items() if status in ("FAIL", "UNKNOWN")}


def expect(caller: Caller, *failing: str, unknown: Sequence[str] = ()) -> None:
    """Waits until exactly the `failing` requirements fail, and exactly `unknown` are unknown."""
    wanted = dict.fromkeys(failing, "FAIL") | dict.fromkeys(unknown, "UNKNOWN")
    try:
        wait_until(lambda: problems(caller) == wanted, f"the problems are {wanted}")
    except AssertionError as error:
        found = findings(caller)
        raise AssertionError({n: found[n]["summary"] for n in problems(caller)}) from error


def review(caller: Caller, scope: str) -> None:
    """Completes a review that keeps everyone's access."""
    call = lambda rpc, **more: caller.call_ok(f"AccessReviewService/{rpc}", **more)  # noqa: E731
    started = call("StartAccessReview", name="periodic", scope=f"REVIEW_SCOPE_{scope}")
    which = {"review_id": started["review"]["review_id"]}
    items = call("ListAccessReviewItems", **which)["items"]
    items = [{name: item[name] for name in ("identity_id", "fingerprint")} for item in items]
    keep = {"decision": "REVIEW_DECISION_KEEP", "reason": "needed"}
    call("DecideAccessReviewItems", **which, items=items, **keep)
    digest = call("GetAccessReview", **which)["review"]["result_digest"]
    call("SignOffAccessReview", **which, result_digest=digest)


def exempt(caller: Caller, control: str, user: str, reason: str = "approved") -> None:
    caller.call_ok(
        "ControlService/CreateControlException",
        control=control,
        user_name=user,
        reason=reason,
        duration=f"{366 * DAY}s",
    )


def service_user(creator: Caller, name: str, *actions: str) -> Caller:
    creator.call_ok("iam CreateUser", UserName=name)
    creator.call_ok("UserStatusService/UpdateUserStatus", user_name=name, user_type="service")
    if actions:
        document = policy_document({"Action": actions})
        creator.call_ok("iam PutUserPolicy", UserName=name, PolicyName="p", PolicyDocument=document)
    key = creator.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"]
    return creator.connection.caller(Key.of(key), name)


def run_report(cluster, caller: Caller, *args, code: int) -> str:
    """Runs the CLI's report, checks its exit code and returns its output.

    Some requirements are unknown while n1's copy of a peer's audit log is more than five seconds
    old, which happens on a busy machine. This waits out that state, and no other.
    """
    profile = cluster.folder / f"{caller.name}.toml"
    text = cluster.profile_path.read_text()
    text = text.replace(cluster.keys[0], caller.key.id).replace(cluster.keys[1], caller.key.secret)
    profile.write_text(text)

    def run():
        result = cluster.tidegate(*REPORT, "--profile", profile, *args, code=None)
        if result.returncode == code:
            return result
        is_lagging = "This node has not synchronized with" in result.stdout
        assert result.returncode == EXIT_UNKNOWN and is_lagging, result.stdout + result.stderr
        return None

    return wait_until(run, "n1 has synchronized with its peers' audit logs").stdout


@pytest.fixture(scope="module")
def cluster(tidegate):
    settings = FAST_DELIVERY + 'account_hosts = ["127.0.0.1"]\nprivate_hosts = true\n'
    with dev_cluster(tidegate, cls=ConsoleCluster, settings=settings) as started:
        yield started


@pytest.fixture(scope="module")
def receiver():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def create_bucket_sink(caller: Caller, receiver: str) -> None:
    bucket = {"kind": "s3", "address": f"{receiver}/bucket/logs", "access_key_id": "id"}
    caller.call_ok("AuditService/CreateSink", sink_name="bucket", secret="secret", **bucket)


@pytest.fixture(scope="module")
def admin(cluster, receiver) -> Caller:
    """The administrator of a compliant account."""
    root, account = Connection(cluster).create_account("cards")
    call = root.call_ok
    for name, alarms_only in (("pager", True), ("siem", False)):
        hook = {"kind": "webhook", "address": f"{receiver}/{name}", "alarms_only": alarms_only}
        call("AuditService/CreateSink", sink_name=name, **hook)
    create_bucket_sink(root, receiver)
    call("SignInService/SetSignInRules", rules="pci")
    call("iam UpdateAccountPasswordPolicy", **PASSWORD_POLICY)
    admin = service_user(root, "robot", "*", "tidegate:*")
    service_user(root, "batch")
    call("iam CreateUser", UserName="ada")
    call("iam AttachUserPolicy", UserName="ada", PolicyArn=ADMINISTRATOR)
    call("iam CreateUser", UserName="vendor")
    call(
        "UserStatusService/UpdateUserStatus",
        user_name="vendor",
        end_date=END_DATE,
        third_party=True,
    )
    trust = trust_policy({"AWS": account}, "sts:AssumeRole")
    call("iam CreateRole", RoleName="deploy", AssumeRolePolicyDocument=trust)
    call("ControlService/SetControls", update={"preset": "pci-dss", "key_age_days_max": 200})
    exempt(root, "inactivity", "robot", '=HYPERLINK("http://example.com") <script>')
    exempt(root, "key-age", "robot")
    review(root, "ALL")
    expect(admin, "8.2.2")
    call("iam DeleteAccessKey", AccessKeyId=root.key.id)
    return admin
