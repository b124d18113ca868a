"""The evidence report during a partition, as deadlines pass, and after a restart."""

import contextlib

from support import evidence_report
from support.cluster import HOME_REGION
from support.evidence_report import (
    DAY,
    LOGGED,
    exempt,
    expect,
    problems,
    review,
)
from support.wait import wait_until

cluster, receiver, admin = evidence_report.cluster, evidence_report.receiver, evidence_report.admin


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
