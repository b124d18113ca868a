"""A voter and a read replica that are over 2 MB behind, on slow links."""

import json
import secrets

import pytest

from support.links import proxied_cluster
from support.production import THREE_VOTERS
from support.wait import wait_until

TOPOLOGY = (*THREE_VOTERS, "--replica", "eu-central-1")
VOTER, REPLICA = 3, 4
# At these rates, 2 MiB of Raft entries or a pull of 1 MiB takes about two seconds.
BITS_PER_SECOND = {VOTER: 10_000_000, REPLICA: 4_000_000}
POLICIES, POLICY_BYTES = 400, 6_000
# Even on a fast link, a voter can receive five times the size of the policies: it gets them in the
# Raft log, by gossip and in the audit log.
RECEIVED_MAX = 10 * POLICIES * POLICY_BYTES


def at(cluster, node: int, *args, code: int | None = 0):
    return cluster.tidegate("--at", f"n{node}", "--timeout", "60s", *args, code=code)


def has_user(cluster, node: int, name: str) -> bool:
    return at(cluster, node, "user", "get", name, code=None).returncode == 0


def write_policies(cluster) -> None:
    """Writes policies that do not compress well."""
    iam = cluster.client("iam", retries={"total_max_attempts": 10})
    for number in range(POLICIES):
        resource = f"arn:aws:s3:::photos/{secrets.token_urlsafe(POLICY_BYTES)[:POLICY_BYTES]}"
        statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": resource}
        document = json.dumps({"Version": "2012-10-17", "Statement": statement})
        iam.create_policy(PolicyName=f"p{number}", PolicyDocument=document)


@pytest.fixture(scope="module")
def behind_slow_links(tidegate):
    """A cluster whose stopped voter and replica have missed over 2 MB of changes."""
    with proxied_cluster(tidegate, TOPOLOGY) as (cluster, links):
        cluster.stop(VOTER, REPLICA)
        at(cluster, 1, "user", "create", "first")
        write_policies(cluster)
        at(cluster, 1, "user", "create", "last")
        links.received.clear()
        for node, rate in BITS_PER_SECOND.items():
            links.limit(node, rate)
        yield cluster, links


def test_a_replica_catches_up_over_a_slow_link(behind_slow_links):
    cluster, links = behind_slow_links
    cluster.start(REPLICA, wait=False)

    def has_caught_up() -> bool:
        assert links.received[REPLICA] < RECEIVED_MAX
        return cluster.get(REPLICA, "/readyz")[0] == 200 and has_user(cluster, REPLICA, "last")

    wait_until(has_caught_up, "the last change at the replica")


def test_a_voter_catches_up_over_a_slow_link_and_completes_the_quorum(behind_slow_links):
    cluster, links = behind_slow_links
    cluster.start(VOTER, wait=False)

    def has_caught_up() -> bool:
        assert links.received[VOTER] < RECEIVED_MAX
        return cluster.get(2, "/safe-to-stop")[0] == 200

    wait_until(has_caught_up, "the cluster to do without n2")
    cluster.kill(2)
    at(cluster, 1, "user", "create", "afterward")
