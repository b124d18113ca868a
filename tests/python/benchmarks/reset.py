"""The time that it takes to reset a seeded development cluster."""

import pathlib
import tempfile
import time

from support.seeded import ADA, seeded_cluster


def run(tidegate: str) -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        seeded_cluster(tidegate, pathlib.Path(folder)) as cluster,
    ):
        times = sorted(cluster.reset()["milliseconds"] for _ in range(10))
        start = time.monotonic()
        cluster.reset()
        cluster.client("sts", keys=ADA).get_caller_identity()
        total = (time.monotonic() - start) * 1000
    print(f"reset: {times[0]:.0f} to {times[-1]:.0f} ms, median {times[5]:.0f} ms")
    print(f"reset and first request: {total:.0f} ms")
