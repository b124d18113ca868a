"""Three regions, in which only the link between the home region and the second one is cut."""

import json
import re
import time

import pytest

from support.links import proxied_cluster
from support.wait import wait_until

TOPOLOGY = ("--voter", "eu-central-1", "--voter", "us-east-1", "--voter", "ap-southeast-2")
# More than twice as long as the home region waits before it takes the leadership back.
SETTLED_SECONDS = 8


def leaders(cluster, node: int) -> set[str]:
    status = json.loads(cluster.tidegate("--at", f"n{node}", "status", "-o", "json").stdout)
    return {group["leader"] for group in status["groups"]}


@pytest.fixture(scope="module")
def cluster(tidegate):
    with proxied_cluster(tidegate, TOPOLOGY) as (cluster, links):
        wait_until(lambda: leaders(cluster, 2) == {"n1"}, "the home region to lead")
        links.cut(1, 2)
        yield cluster


def test_the_second_region_completes_its_writes(cluster):
    for name in ("ada", "grace", "edsger"):
        cluster.tidegate("--at", "n2", "--timeout", "60s", "user", "create", name)


def test_the_second_region_does_not_stay_stale(cluster):
    def is_fresh() -> bool:
        read = ("--at", "n2", "--consistency", "bounded:1s", "user", "get", "fresh")
        return cluster.tidegate(*read, code=None).returncode == 0

    cluster.tidegate("--at", "n1", "--timeout", "60s", "user", "create", "fresh")
    # The bound that n2 had before the cut may still be low enough.
    written_at = time.monotonic()
    wait_until(lambda: time.monotonic() - written_at > 1 and is_fresh(), "a fresh read at n2")


def test_a_wait_learns_of_the_other_end_through_the_third_region(cluster):
    for node in ("n1", "n2"):
        cluster.tidegate("--at", node, "--timeout", "60s", "user", "create", node, "--wait=all")


def test_doctor_names_the_link_and_blames_no_disk(cluster):
    def names_the_link() -> bool:
        report = json.loads(cluster.tidegate("doctor", "-o", "json", code=None).stdout)
        problems = [finding for finding in report["findings"] if finding["level"] != "ok"]
        assert not [problem for problem in problems if "replace its disk" in problem["advice"]]
        return any(re.search("link between n[12] and .*n[12]", p["message"]) for p in problems)

    wait_until(names_the_link, "a finding about the link between n1 and n2")


def test_the_leadership_stays_in_the_region_that_reaches_both(cluster):
    first_seen: dict[float, float] = {}

    def has_settled() -> bool:
        if leaders(cluster, 3) != {"n3"}:
            return False
        # Any election raises the sum of the terms, and so restarts the period.
        terms = cluster.metric(3, "tidegate_raft_term")
        now = time.monotonic()
        return now - first_seen.setdefault(terms, now) > SETTLED_SECONDS

    wait_until(has_settled, "n3 to lead every group, with no further election")
