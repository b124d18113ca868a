"""Sign-in latency. Run with `-s` to see the measurements."""

import collections
import concurrent.futures
import random
import statistics
import time

import pytest

from support.cluster import NODES, dev_cluster
from support.sign_in import PASSWORD, Browser, ConsoleCluster, fail_sign_ins, user_with_mfa

pytestmark = pytest.mark.timing

# The flood: wrong passwords per second, its duration, and its spread. Half of the names exist.
RATE = 100
SECONDS = 30
ADDRESSES = 200
NAMES = 10_000
# At first the flood's addresses have no history, so a correct sign-in can wait as long as a wrong
# one: up to the queue's timeout of two seconds. One more second covers the check and the write.
LATENCY_SECONDS_MAX = 3
MEDIAN_SECONDS_MAX = 1


@pytest.fixture
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        cluster.start_nodes()
        yield cluster


def timed(browser: Browser, name: str, password: str) -> tuple[int, float]:
    browser.cookies["__Host-tidegate-flow"] = "0" * 64
    start = time.monotonic()
    return browser.sign_in(name, password).status, time.monotonic() - start


def summary(seconds: list[float]) -> str:
    median, longest = statistics.median(seconds) * 1000, max(seconds) * 1000
    return f"{len(seconds)} attempts, median {median:.0f} ms, longest {longest:.0f} ms"


def test_every_kind_of_failure_is_padded(cluster):
    """The minimum duration of a failure hides why it failed."""
    fail_sign_ins(Browser(cluster), cluster.create_user("locked"), 5)
    cluster.create_user("plain")
    user_with_mfa(cluster, "with-mfa")
    for name, options in (
        ("locked", {}),
        ("plain", {"password": "x"}),
        ("with-mfa", {}),
        ("unknown", {"password": "x"}),
        ("unknown", {"password": "x", "account": "no-such-firm"}),
    ):
        start = time.monotonic()
        assert not Browser(cluster, "n4").can_sign_in(name, code="12345", **options)
        assert time.monotonic() - start > 0.5, (name, options)


def test_correct_sign_ins_stay_fast_during_a_flood(cluster):
    """Keycloak issue 14082.

    Each correct sign-in comes from a new browser, at an address that has just mistyped a name.
    """
    seed = random.randrange(2**32)
    print(f"seed: {seed}")
    rng, users = random.Random(seed), NAMES // 2
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(cluster.create_user, ["ada", *(f"user{n}" for n in range(1, users))]))

    def legitimate(n: int, name: str = "ada") -> tuple[int, float]:
        browser = Browser(cluster, NODES[n % 5], address=f"127.0.{1 + n % 250}.1")
        return timed(browser, name, PASSWORD)

    with concurrent.futures.ThreadPoolExecutor(400) as pool:
        list(pool.map(lambda n: legitimate(n, "aad"), range(2 * SECONDS)))
        baseline = [legitimate(n)[1] for n in range(10)]
        start, wrong, correct = time.monotonic(), [], []
        for n in range(RATE * SECONDS):
            time.sleep(max(0, start + n / RATE - time.monotonic()))
            user = rng.randrange(1, NAMES)
            browser = Browser(cluster, rng.choice(NODES), address=f"127.{1 + n % ADDRESSES}.0.1")
            wrong.append((user < users, pool.submit(timed, browser, f"user{user}", "wrong")))
            if n % (RATE // 2) == 0:
                correct.append(pool.submit(legitimate, len(correct)))
        rate = len(wrong) / (time.monotonic() - start)

    by_status = collections.Counter(future.result()[0] for _, future in wrong)
    print(f"{rate:.0f} wrong passwords per second: {dict(by_status)}")
    for label, expected in (("existing names", True), ("unknown names", False)):
        print(f"{label}:", summary([f.result()[1] for exists, f in wrong if exists == expected]))
    statuses, times = zip(*(future.result() for future in correct))
    print(f"correct, before: {summary(baseline)}\ncorrect, during: {summary(times)}")
    assert set(statuses) == {303}
    assert max(times) < LATENCY_SECONDS_MAX
    # If there were no priority, correct sign-ins would wait as long as the flood does.
    assert statistics.median(times) < MEDIAN_SECONDS_MAX
