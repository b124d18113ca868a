"""The evidence report of a compliant account, and what each broken control changes in it.

The tests share one account and undo their changes.
"""

import csv
import io
import json
import re

import pytest

from support import evidence_report
from support.callers import Connection
from support.evidence_report import (
    ADMINISTRATOR,
    END_DATE,
    EXIT_UNKNOWN,
    LOGGED,
    PASSWORD_POLICY,
    SINKS,
    Receiver,
    create_bucket_sink,
    expect,
    findings,
    run_report,
    service_user,
)
from support.sign_in import Browser
from support.tools import REPOSITORY
from support.wait import wait_until

cluster, receiver, admin = evidence_report.cluster, evidence_report.receiver, evidence_report.admin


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


def test_sink_does_not_inherit_the_status_of_its_predecessor(admin, receiver):
    expect(admin)
    admin.call_ok("AuditService/DeleteSink", sink_name="bucket")
    create_bucket_sink(admin, "http://127.0.0.1:1")
    status = findings(admin)["10.3.4"]["status"]
    admin.call_ok("AuditService/DeleteSink", sink_name="bucket")
    create_bucket_sink(admin, receiver)
    expect(admin)
    assert not status.endswith("PASS")


def test_report_is_unknown_without_permission_to_read_the_log(cluster, admin):
    auditor = service_user(admin, "auditor", "tidegate:GetComplianceReport")
    expect(auditor, unknown=LOGGED + SINKS)
    assert not any("records" in finding for finding in findings(auditor).values())
    assert "cloudtrail:LookupEvents" in run_report(cluster, auditor, code=EXIT_UNKNOWN)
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
    outsider = Browser(cluster).signed_in(cluster.create_user("sam", "iam:*"))
    assert outsider.send("/compliance/report?format=csv").status == 403


def test_console_links_failures_to_their_fixes(cluster):
    def fixes(browser: Browser) -> dict[str, str]:
        page = browser.send("/compliance/report")
        assert page.status == 200, page
        entries = page.text.split("<h3>")[1:]
        return {e.split()[0]: url for e in entries for url in re.findall('<p><a href="(.*?)"', e)}

    browser = Browser(cluster).signed_in(cluster.create_user("fixer", "*", "tidegate:*"))
    found = fixes(browser)
    assert found["7.2.4"] == "/compliance/reviews" and found["8.3.6"] == "/password-policy"
    assert {found[n] for n in ("8.2.2", "8.2.6", "8.4.2", "8.6.3")} == {"/compliance/controls"}
    assert found["8.4.1"].startswith("/user") and "7.2.2" not in found
    assert all(browser.send(url).status == 200 for url in set(found.values()))
    reader = cluster.create_user("assessor", "tidegate:GetComplianceReport")
    assessor = Browser(cluster).signed_in(reader)
    assert "8.4.2" not in fixes(assessor)
    for user in (browser, assessor):
        entries = {e.split()[0]: e for e in user.send("/compliance/report").text.split("<h3>")[1:]}
        failed = [e for e in entries.values() if "status-error" in e.partition("</h3>")[0]]
        assert failed and all('<p><a href="' in e or "docs/guides/" in e for e in failed)
        assert "audit.md#send-records-to-a-sink" in entries["10.3.3"]


def test_reading_the_log_is_recorded(cluster):
    operator = Connection(cluster).operator
    operator.call_ok("AuditService/LookupEvents", page_size=777)
    operator.call_ok("AuditService/FollowEvents")
    operator.call_ok("ReportService/GetComplianceReport", standard="pci-dss")
    cluster.wait_for_record("LookupEvents", '"pageSize": 777')
    cluster.wait_for_record("FollowEvents")
    cluster.wait_for_record("GetComplianceReport", "pci-dss", "cloudtrail:LookupEvents")
