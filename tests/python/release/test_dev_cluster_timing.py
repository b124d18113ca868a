"""Durations in development mode."""

import time

import pytest

pytestmark = pytest.mark.timing


def test_aws_like_model_delays_changes_by_seconds(cluster):
    cluster.tidegate("cluster", "set-propagation", "aws-like")
    start = time.monotonic()
    cluster.tidegate("user", "create", "ada", "--wait")
    assert time.monotonic() - start > 2
