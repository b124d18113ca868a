"""Durations in development mode. Run with `-s` to see the measurements."""

import time

import pytest

from support.seeded import ADA, seeded_cluster

pytestmark = pytest.mark.timing


def test_aws_like_model_delays_changes_by_seconds(cluster):
    cluster.tidegate("cluster", "set-propagation", "aws-like")
    start = time.monotonic()
    cluster.tidegate("user", "create", "ada", "--wait")
    assert time.monotonic() - start > 2


def test_reset_duration(tidegate, tmp_path):
    with seeded_cluster(tidegate, tmp_path) as cluster:
        times = sorted(cluster.reset()["milliseconds"] for _ in range(10))
        start = time.monotonic()
        cluster.reset()
        cluster.client("sts", keys=ADA).get_caller_identity()
        total = (time.monotonic() - start) * 1000
    print(f"reset: {times[0]:.0f} to {times[-1]:.0f} ms, median {times[5]:.0f} ms")
    print(f"reset and first request: {total:.0f} ms")
