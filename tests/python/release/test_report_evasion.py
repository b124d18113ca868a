"""Findings that depend on an account's history, not only on its current settings."""

import pytest

from support.callers import Connection
from support.cluster import dev_cluster
from support.evidence_report import DAY, findings, review
from support.sign_in import ConsoleCluster
from support.wait import wait_until


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster) as started:
        yield started


def test_a_crash_in_the_examined_period_makes_retention_unknown(cluster):
    cluster.process.kill()
    cluster.stop()
    cluster.start()
    for node in cluster.profile["endpoints"]:
        cluster.wait_for_record("RecordsLost", f"{node['node']} did not shut down cleanly")
    operator = Connection(cluster).operator

    def retention(days: int) -> dict:
        call = "ReportService/GetComplianceReport"
        report = operator.call_ok(call, standard="pci-dss", audit_days=days)["report"]
        return next(found for found in report["findings"] if found["requirement"] == "10.5.1")

    wait_until(lambda: "RecordsLost" in retention(3)["summary"], "the crash is reported")
    assert retention(3)["status"].endswith("UNKNOWN")


def test_changing_the_type_does_not_avoid_reviews(cluster):
    root, _ = Connection(cluster).create_account("evasion")
    for name in ("ada", "eve"):
        root.call_ok("iam CreateUser", UserName=name)
    cluster.advance_clock(185 * DAY)
    root.call_ok("UserStatusService/UpdateUserStatus", user_name="eve", user_type="service")
    review(root, "USERS")
    root.call_ok("UserStatusService/UpdateUserStatus", user_name="eve", user_type="human")
    finding = findings(root)["7.2.4"]
    assert finding["status"].endswith("FAIL")
    assert [user["arn"].split("/")[-1] for user in finding["identities"]] == ["eve"]
    review(root, "USERS")
    wait_until(lambda: findings(root)["7.2.4"]["status"].endswith("PASS"), "everyone is reviewed")
