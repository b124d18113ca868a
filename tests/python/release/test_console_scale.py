"""The console in an account that has reached its quotas. Run with `-s` to see the measurements.

Every page must load. The durations are reported, and have no threshold.
"""

import statistics
import time

import pytest

from support.aws import READ_POLICY_JSON
from support.chromium import copy_cookies, launch_chromium
from support.large_account import ARN, large_account_cluster
from support.sign_in import Browser

pytestmark = [pytest.mark.timing, pytest.mark.timeout(3600)]

TIMES = """() => {
  const [paint] = performance.getEntriesByName('first-contentful-paint');
  return paint && [performance.getEntriesByType('navigation')[0].responseEnd, paint.startTime];
}"""


@pytest.fixture(scope="module")
def cluster(tidegate, protos):
    with large_account_cluster(tidegate, protos) as cluster:
        yield cluster


@pytest.fixture
def browser(cluster):
    return Browser(cluster).signed_in("mia")


def test_page_load_times(browser):
    policy = f"{ARN}:policy/policy-7"
    pages = (
        *(
            "/",
            "/propagation",
            "/users",
            "/users?q=77",
            "/groups",
            "/roles",
            "/policies",
            "/policies?q=77",
        ),
        *(
            "/user?name=user-7",
            "/group?name=group-7",
            "/role?name=role-7",
            f"/policy?name={policy}",
            f"/edit?kind=policy&name={policy}",
        ),
        *(
            "/simulator?principal=user-7&action=s3:PutObject&resource=photos/7",
            "/audit",
            "/audit?resource=user-7&show=decisions",
            "/audit?principal=nobody",
            "/cluster",
        ),
    )
    with launch_chromium() as chromium:
        page = chromium.new_page(base_url=browser.url, viewport={"width": 1440, "height": 900})
        copy_cookies(browser, page.context)
        # Keep the browser's startup out of the measurements.
        page.goto("/signin")
        time.sleep(5)
        print("| page | arrived, median | first contentful paint, median | slowest |")
        print("|---|---|---|---|")
        for address in pages:
            taken = []
            for _ in range(11):
                assert page.goto(address).status == 200 and "/signin" not in page.url
                taken.append(page.wait_for_function(TIMES).json_value())
                time.sleep(0.2)
            arrived, painted = zip(*taken)
            columns = (statistics.median(arrived), statistics.median(painted), max(painted))
            print(f"| `{address}` |", *(f"{ms:.0f} ms |" for ms in columns), flush=True)
    start = time.monotonic()
    assert (
        browser.send(
            f"/edit?kind=policy&name={policy}",
            {"PolicyDocument": READ_POLICY_JSON.replace("Get", "Put")},
        ).status
        == 200
    )
    elapsed = (time.monotonic() - start) * 1_000
    print(f"access changes of a draft that affects 9,999 users: {elapsed:.0f} ms")
