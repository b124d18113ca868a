"""Expensive requests of one client do not slow down the others."""

import concurrent.futures
import time

import pytest

from support.callers import Connection, Key, policy_document
from support.escalation import Environment
from support.flood import hostile_account, measure_latency, memory_mib, process_pool

pytestmark = pytest.mark.timing

P99_GROWTH_MAX = 3
# Other load on the machine can skew a measurement, so the best attempt is used.
ATTEMPTS = 6


def test_simulation_does_not_delay_decisions_of_its_account(cluster):
    env = Environment(Connection(cluster), "grpc")
    service, eve = env.decision_client(), env.user({"Action": "iam:SimulateCustomPolicy"})
    slow = policy_document(
        *({"Action": "*", "Resource": "arn:aws:s3:::" + "*a" * 60 + str(n)} for n in range(300))
    )
    request = {
        "PolicyInputList": [slow] * 3,
        "ActionNames": [f"s3:Get{n}" for n in range(12)],
        "ResourceArns": ["arn:aws:s3:::" + "a" * 1900 + str(n) for n in range(100)],
    }
    requests = [{"principal": eve.arn, "action": "shop:GetOrder", "resource": "*"}] * 2
    env.assert_allowed(service, "DecisionService/BatchAuthorize", requests=requests)
    start = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        simulation = pool.submit(eve.call, "iam SimulateCustomPolicy", request)
        time.sleep(0.5)
        env.assert_allowed(service, "DecisionService/BatchAuthorize", requests=requests)
        decision_seconds = time.monotonic() - start - 0.5
        print(f"simulation: {simulation.result()}")
    simulation_seconds = time.monotonic() - start
    assert decision_seconds < max(1, simulation_seconds / 2)


@pytest.mark.timeout(1800)
def test_hostile_account_does_not_slow_down_another(cluster):
    cluster.client("iam", path="/read-your-writes").create_user(UserName="good")
    _, keys = cluster.create_account("hostile")

    def measure(phase: str):
        with process_pool(1) as pool:
            latency = pool.submit(measure_latency, cluster.profile_path).result()
        print(f"{phase}: {latency}; {memory_mib(cluster)} MiB")
        return latency

    limit = measure("baseline").p99_ms * P99_GROWTH_MAX
    with hostile_account(cluster, Key(*keys)):
        time.sleep(3)
        for _ in range(ATTEMPTS):
            latency = measure("next to a hostile account")
            if latency.p99_ms <= limit and not latency.errors:
                break
    assert not latency.errors
    assert latency.p99_ms <= limit
