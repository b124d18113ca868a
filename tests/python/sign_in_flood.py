"""Times right sign-ins under 100 wrong tries a second from 200 addresses (Keycloak's issue 14082).

Usage: sign_in_flood.py PROGRAM [NAMES [SECONDS [BOUND [ADDRESSES]]]]. Half of the 10,000 names are unknown. Each
right sign-in comes from a new browser at an address of its own, where somebody has mistyped a name before. It must take
less than BOUND seconds: 1 by default.
"""

import collections
import concurrent.futures
import random
import statistics
import sys
import time

from sign_in_stage import NODES, PASSWORD, Browser, people

RATE = 100


def timed(browser: Browser, name: str, password: str) -> tuple[int, float]:
    browser.cookies["__Host-tidegate-flow"] = "0" * 64
    start = time.monotonic()
    return browser.sign_in(name, password).status, time.monotonic() - start


def summary(seconds: list[float]) -> str:
    return f"{len(seconds)} times, median {statistics.median(seconds) * 1000:.0f} ms, longest {max(seconds) * 1000:.0f} ms"


def main(program: str, names="10000", seconds="30", bound="1", addresses="200") -> None:
    with people(program) as stage, concurrent.futures.ThreadPoolExecutor(400) as pool:
        stage.start_nodes()
        users = int(names) // 2
        with concurrent.futures.ThreadPoolExecutor(4) as few:
            list(few.map(stage.user, ["ada", *(f"user{n}" for n in range(1, users))]))
        person = lambda n: Browser(stage, NODES[n % 5], address=f"127.0.{1 + n % 250}.1")
        right = lambda n: timed(person(n), "ada", PASSWORD)
        list(pool.map(lambda n: timed(person(n), "aad", PASSWORD), range(2 * int(seconds))))
        calm = [right(n)[1] for n in range(10)]
        start, wrong, good = time.monotonic(), [], []
        for n in range(RATE * int(seconds)):
            time.sleep(max(0, start + n / RATE - time.monotonic()))
            name = random.randrange(1, 2 * users)
            browser = Browser(stage, random.choice(NODES), address=f"127.{1 + n % int(addresses)}.0.1")
            wrong.append((name < users, pool.submit(timed, browser, f"user{name}", "wrong")))
            if n % (RATE // 2) == 0:
                good.append(pool.submit(right, len(good)))
        rate = len(wrong) / (time.monotonic() - start)
        print(f"{rate:.0f} wrong tries a second:", dict(collections.Counter(done.result()[0] for _, done in wrong)))
        for exists in (True, False):
            print("real names:" if exists else "unknown names:", summary([done.result()[1] for real, done in wrong if real == exists]))
        statuses, times = zip(*(done.result() for done in good))
        print(f"right, calm: {summary(calm)}\nright, attacked: {summary(times)}")
        assert set(statuses) == {303} and max(times) < float(bound), (statuses, times)


if __name__ == "__main__":
    main(*sys.argv[1:])
