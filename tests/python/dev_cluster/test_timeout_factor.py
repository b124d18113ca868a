"""`--timeout-factor` lengthens waits and nothing else."""

import re
import time

import pytest

from support.aws import assert_error, error_code
from support.cluster import dev_cluster
from support.wait import wait_until

FACTOR = 3
WAIT_SECONDS, STALENESS_SECONDS = 2, 7


def configure(cluster, node: str, **values) -> None:
    path = cluster.data / f"{node}.toml"
    for name, value in values.items():
        text, count = re.subn(f"(?m)^{name} = .*", f"{name} = {value}", path.read_text())
        assert count == 1, name
        path.write_text(text)


def test_factor_lengthens_a_wait_but_not_the_staleness_limit(tidegate):
    with dev_cluster(tidegate, nodes=5, timeout_factor=FACTOR, start=False) as cluster:
        configure(cluster, "n4", wait_ms_max=WAIT_SECONDS * 1000)
        configure(cluster, "n5", staleness_hard_ms=STALENESS_SECONDS * 1000)
        cluster.start()
        cluster.wait_for_staleness_bounds()
        for node in ("n4", "n5"):
            cluster.tidegate("cluster", "partition", cluster.endpoint(node)["region"])

        iam = cluster.client("iam", node="n4")
        started = time.monotonic()
        assert error_code(iam.create_user, UserName="ada")
        # This is a lower bound, so a busy machine cannot make it fail.
        assert time.monotonic() - started > (FACTOR - 1) * WAIT_SECONDS

        def is_too_stale() -> bool:
            result = cluster.tidegate("authorize", "s3:GetObject", "--at", "n5", code=None)
            return f"staleness limit of {STALENESS_SECONDS} s" in result.stderr

        wait_until(is_too_stale, "n5 enforces its configured staleness limit")


def test_factor_does_not_delay_expiry(tidegate):
    with dev_cluster(tidegate, nodes=1, timeout_factor=FACTOR) as cluster:
        session = cluster.client("sts").get_session_token(DurationSeconds=900)["Credentials"]
        sts = cluster.client_for("sts", session)
        assert sts.get_caller_identity()
        cluster.tidegate("cluster", "set-clock", "--advance", "901s", "--wait=all")
        assert_error("ExpiredToken", 403, sts.get_caller_identity)


def test_factor_requires_development_mode(tidegate):
    with dev_cluster(tidegate, nodes=1, timeout_factor=FACTOR, start=False) as cluster:
        configure(cluster, "n1", development="false")
        with pytest.raises(AssertionError, match="requires a cluster in development mode"):
            cluster.start()
