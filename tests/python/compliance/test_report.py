"""The evidence report of a compliant account, and what each broken control changes in it.

The tests share one account and undo their changes. The last ones move the clock and restart the
cluster.
"""

import contextlib
import csv
import http.server
import io
import json
import re
import threading

import pytest

from support.audit import FAST_DELIVERY
from support.callers import Caller, Connection, Key, policy_document, trust_policy
from support.cluster import HOME_REGION, dev_cluster
from support.sign_in import Browser, ConsoleCluster
from support.tools import REPOSITORY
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


def expect(caller: Caller, *failing: str) -> None:
    """Waits until exactly these requirements fail, and none is unknown."""
    wanted = dict.fromkeys(failing, "FAIL")
    try:
        wait_until(lambda: problems(caller) == wanted, f"only {failing} fail")
    except AssertionError as error:
        found = findings(caller)
        raise AssertionError({n: found[n]["summary"] for n in problems(caller)}) from error


def review(caller: Caller, scope: str) -> None:
    """Completes a review that keeps everyone's access."""
    call = lambda name, **more: caller.call_ok(f"AccessReviewService/{name}", **more)  # noqa: E731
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
    profile = cluster.folder / f"{caller.name}.toml"
    text = cluster.profile_path.read_text()
    text = text.replace(cluster.keys[0], caller.key.id).replace(cluster.keys[1], caller.key.secret)
    profile.write_text(text)
    return cluster.tidegate(*REPORT, "--profile", profile, *args, code=code).stdout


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
    call("iam CreateUser", UserName="vendor", Tags=[{"Key": "third-party", "Value": "Acme"}])
    call("UserStatusService/UpdateUserStatus", user_name="vendor", end_date=END_DATE)
    trust = trust_policy({"AWS": account}, "sts:AssumeRole")
    call("iam CreateRole", RoleName="deploy", AssumeRolePolicyDocument=trust)
    call("ControlService/SetControls", update={"preset": "pci-dss", "key_age_days_max": 200})
    exempt(root, "inactivity", "robot", '=HYPERLINK("http://example.com") <script>')
    exempt(root, "key-age", "robot")
    review(root, "ALL")
    expect(admin, "8.2.2")
    call("iam DeleteAccessKey", AccessKeyId=root.key.id)
    return admin


def test_compliant_account_passes(cluster, admin):
    expect(admin)
    assert "0 failed, 0 unknown" in run_report(cluster, admin, code=0)
    wait_until(lambda: findings(admin)["7.2.4"].get("records"), "the sign-off is indexed")
    found = findings(admin)
    assert [r["event_name"] for r in found["7.2.4"]["records"]] == ["SignOffAccessReview"]
    assert found["8.2.6"]["setting"] == "Control inactivity: 90 days"
    assert [e["subject_arn"].split("/")[-1] for e in found["8.2.6"]["exceptions"]] == ["robot"]
    assert all(found[n]["since"] > "2020" for n in ("8.2.2", "8.2.6", "8.3.6", "8.4.2", "8.6.3"))
    admin.call_ok("SignInService/SetSignInRules", rules="pci")
    assert findings(admin)["8.3.6"]["since"] == found["8.3.6"]["since"]


def test_every_requirement_is_documented_with_its_scope(admin):
    rows = re.findall(
        r"(?m)^\| ([\d.]+) \|[^|]+\| ([\w -]+) \|",
        (REPOSITORY / "docs/reference/pci-dss.md").read_text(),
    )
    reported = [(n, f["status"].endswith("OUT_OF_SCOPE")) for n, f in findings(admin).items()]
    assert [(number, scope == "out of scope") for number, scope in rows] == reported


def control(name: str, broken, good):
    return "ControlService/SetControls", {"update": {name: broken}}, {"update": {name: good}}


@pytest.mark.parametrize(
    ("requirement", "change"),
    [
        ("8.2.2", control("require_root_reason", False, True)),
        ("8.2.6", control("inactive_days", 91, 90)),
        ("8.4.2", control("require_mfa", False, True)),
        ("8.6.3", control("key_age_days_max", 0, 200)),
        ("8.3.5", ("SignInService/SetSignInRules", {"rules": "modern"}, {"rules": "pci"})),
        (
            "8.2.7",
            (
                "UserStatusService/UpdateUserStatus",
                {"user_name": "vendor", "clear_end_date": True},
                {"user_name": "vendor", "end_date": END_DATE},
            ),
        ),
    ],
)
def test_breaking_a_control_fails_only_its_requirement(admin, requirement, change):
    operation, broken, good = change
    admin.call_ok(operation, **broken)
    expect(admin, requirement)
    admin.call_ok(operation, **good)
    expect(admin)


def test_each_password_rule_has_its_requirement(admin):
    # The `pci` rules would cover for a weak policy. Without them, 8.3.5 always fails.
    admin.call_ok("SignInService/SetSignInRules", rules="modern")
    for requirement, weaker in (
        ("8.3.6", {"MinimumPasswordLength": 11}),
        ("8.3.7", {"PasswordReusePrevention": 3}),
        ("8.3.9", {"MaxPasswordAge": 91}),
    ):
        admin.call_ok("iam UpdateAccountPasswordPolicy", **PASSWORD_POLICY | weaker)
        expect(admin, "8.3.5", requirement)
    admin.call_ok("SignInService/SetSignInRules", rules="pci")
    expect(admin)


def test_administrator_without_mfa_fails(cluster, admin):
    admin.call_ok("iam CreateLoginProfile", UserName="ada", Password="the tide turns at 12")
    expect(admin, "8.4.1")
    assert "user/ada (no MFA device)" in run_report(cluster, admin, code=5)
    admin.call_ok("iam DeleteLoginProfile", UserName="ada")


def test_each_sink_has_its_requirement(admin, receiver):
    for requirement, path in (("10.3.3", "/siem"), ("10.4.1.1", "/pager")):
        Receiver.broken_paths.add(path)
        # This raises an alarm, so both sinks have something to deliver.
        admin.call_ok("iam AttachUserPolicy", UserName="ada", PolicyArn=ADMINISTRATOR)
        expect(admin, requirement)
        Receiver.broken_paths.clear()
    admin.call_ok("AuditService/DeleteSink", sink_name="bucket")
    expect(admin, "10.3.4")
    create_bucket_sink(admin, receiver)
    expect(admin)


def test_report_is_unknown_without_permission_to_read_the_log(cluster, admin):
    auditor = service_user(admin, "auditor", "tidegate:GetComplianceReport")
    assert problems(auditor) == dict.fromkeys(LOGGED + SINKS, "UNKNOWN")
    assert not any("records" in finding for finding in findings(auditor).values())
    assert "cloudtrail:LookupEvents" in run_report(cluster, auditor, code=6)
    admin.call_ok("UserStatusService/DisableUser", user_name="auditor", reason="done")


def test_formats(cluster, admin):
    numbers = list(findings(admin))
    rows = list(csv.DictReader(io.StringIO(run_report(cluster, admin, "--format", "csv", code=0))))
    assert [row["requirement"] for row in rows] == numbers
    assert not any(cell.startswith(tuple("=+-@")) for row in rows for cell in row.values())
    events = json.loads(run_report(cluster, admin, "--format", "ocsf", code=0))
    assert [event["compliance"]["control"] for event in events] == numbers
    kinds = {(e["class_uid"], e["type_uid"], e["compliance"]["status_id"]) for e in events}
    assert kinds == {(2003, 200301, 1), (2003, 200301, 99)}
    html = run_report(cluster, admin, "--format", "html", code=0)
    assert "not a certification" in html and "HYPERLINK" in html and "<script" not in html


def test_console_shows_and_downloads_the_report(cluster):
    browser = Browser(cluster).signed_in(cluster.create_user("mia", "*", "tidegate:*"))
    assert "Users can sign in with only a password" in browser.send("/compliance/report").text
    for format, start in (("html", "<!doctype"), ("csv", "standard,"), ("ocsf", "[")):
        page = browser.send(f"/compliance/report?format={format}")
        assert page.text.startswith(start) and "attachment" in page.headers["content-disposition"]
    stranger = Browser(cluster).signed_in(cluster.create_user("sam", "iam:*"))
    assert stranger.send("/compliance/report?format=csv").status == 403


def test_reading_the_log_is_recorded(cluster):
    operator = Connection(cluster).operator
    operator.call_ok("AuditService/LookupEvents", page_size=777)
    operator.call_ok("AuditService/FollowEvents")
    operator.call_ok("ReportService/GetComplianceReport", standard="pci-dss")
    cluster.wait_for_record("LookupEvents", '"pageSize": 777')
    cluster.wait_for_record("FollowEvents")
    cluster.wait_for_record("GetComplianceReport", "pci-dss", "cloudtrail:LookupEvents")


def test_unreachable_node_makes_the_report_unknown(cluster, admin):
    far = cluster.endpoint("n5")["region"]
    regions = {endpoint["region"] for endpoint in cluster.profile["endpoints"]} - {far}
    assert HOME_REGION in regions
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.tidegate, "cluster", "clear-links")
        for region in regions:
            cluster.tidegate("cluster", "set-link", region, far, "--partitioned")
            cluster.tidegate("cluster", "set-link", far, region, "--partitioned")
        wanted = dict.fromkeys(["8.2.6", *LOGGED, "10.6.1"], "UNKNOWN")
        wait_until(lambda: problems(admin) == wanted, "the gap is reported")
    expect(admin)


def test_each_deadline_fails_only_its_requirement(cluster, admin):
    def advance_to(days: float) -> None:
        cluster.advance_clock(int(days * DAY) - cluster.clock_offset)

    # The users are warned now, and so remain enabled for two more weeks.
    advance_to(91)
    expect(admin, "8.2.6")
    for user in ("ada", "batch", "vendor"):
        exempt(admin, "inactivity", user)
    expect(admin)
    advance_to(185)
    expect(admin, "7.2.4")
    review(admin, "USERS")
    advance_to(201)
    expect(admin, "8.6.3")
    exempt(admin, "key-age", "batch")
    advance_to(365.5)
    expect(admin, "7.2.5.1")


def test_starting_and_stopping_are_recorded(cluster):
    cluster.wait_for_record("LoggingStarted", "on n4")
    cluster.stop()
    cluster.start()
    cluster.wait_for_record("LoggingStopped", "on n4")
