"""The CPU time that each client library spends on a decision. Run with `pytest -s`."""

import contextlib
import os
import statistics
import sys

import pytest

from support import drivers
from support.clients import READ, ClientCluster
from support.cluster import dev_cluster

pytestmark = pytest.mark.timing

BASELINE = "unary recipe"
COUNT = int(os.environ.get("BENCH_DECISIONS", 10_000))
CONCURRENCY = (1, 64)
ROUNDS = 3


def test_cpu_per_decision(tidegate, tmp_path_factory):
    recipe = ["env", f"PYTHONPATH={drivers.__path__[0]}/../..", sys.executable]
    commands = {BASELINE: [*recipe, "-m", "support.reflection_recipe"]}
    commands |= {name: drivers.build(name, tmp_path_factory.mktemp(name)) for name in drivers.NAMES}
    samples = {name: {concurrency: [] for concurrency in CONCURRENCY} for name in commands}
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(dev_cluster(tidegate, cls=ClientCluster))
        cluster.populate()
        env = drivers.client_environment(cluster, cluster.service_keys)
        running = {n: stack.enter_context(drivers.running(c, env)) for n, c in commands.items()}
        for driver in running.values():
            driver.ok("open")
            driver.ok("bench", request=READ, count=COUNT, concurrency=8)
        # Rounds are interleaved, so that a change in the machine's load affects all clients.
        for concurrency in CONCURRENCY * ROUNDS:
            for name, driver in running.items():
                result = driver.ok("bench", request=READ, count=COUNT, concurrency=concurrency)
                samples[name][concurrency].append(result["cpu_seconds"] / COUNT * 1e6)

    cost = {name: list(map(statistics.median, runs.values())) for name, runs in samples.items()}
    print(f"\nClient CPU per decision in µs (median of {ROUNDS} runs of {COUNT})")
    print(f"{'':14}" + "".join(f"{f'{concurrency} at once':>12}" for concurrency in CONCURRENCY))
    for name, values in cost.items():
        print(f"{name:14}" + "".join(f"{value:12.0f}" for value in values))
    for name in drivers.NAMES:
        assert all(ours < theirs for ours, theirs in zip(cost[name], cost[BASELINE])), name
