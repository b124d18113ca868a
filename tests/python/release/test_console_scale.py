"""The console in an account that has reached its quotas. Run with `-s` to see the measurements.

Every page must load. The durations are reported, and have no threshold.
"""

import os
import pathlib
import statistics
import time

import pytest

from support.aws import READ_POLICY_JSON, TRUST
from support.bulk import call_all
from support.chromium import copy_cookies, launch_chromium
from support.cluster import ACCOUNT, dev_cluster
from support.grpc import GrpcClient, generate_stubs
from support.sign_in import Browser, ConsoleCluster

pytestmark = [pytest.mark.timing, pytest.mark.timeout(3600)]

EVENTS = 1_000_000
ARN = f"arn:aws:iam::{ACCOUNT}"
SETTINGS = '\n[[audit.decisions]]\nresource = "*"\n'
CLIENTS, VIEWERS, SECONDS = 32, 20, 20
TIMES = """() => {
  const [paint] = performance.getEntriesByName('first-contentful-paint');
  return paint && [performance.getEntriesByType('navigation')[0].responseEnd, paint.startTime];
}"""


def fill_account(cluster: ConsoleCluster) -> None:
    for quota in ("Users", "Groups", "Roles", "Policies"):
        cluster.tidegate("account", "set-quota", ACCOUNT, f"{quota}PerAccount", "10000")
    # Leave room for the user who signs in.
    users = [{"UserName": f"user-{n}"} for n in range(9_999)]
    call_all(cluster, "CreateUser", users)
    call_all(cluster, "CreateAccessKey", users)
    call_all(cluster, "CreateGroup", [{"GroupName": f"group-{n}"} for n in range(10_000)])
    call_all(cluster, "AddUserToGroup", [user | {"GroupName": "group-7"} for user in users])
    call_all(
        cluster,
        "CreateRole",
        [{"RoleName": f"role-{n}", "AssumeRolePolicyDocument": TRUST} for n in range(10_000)],
    )
    call_all(
        cluster,
        "CreatePolicy",
        [{"PolicyName": f"policy-{n}", "PolicyDocument": READ_POLICY_JSON} for n in range(10_000)],
    )
    cluster.iam.attach_group_policy(GroupName="group-7", PolicyArn=f"{ARN}:policy/policy-7")


def fill_audit_log(cluster: ConsoleCluster, protos: pathlib.Path, events: int) -> None:
    """Makes n1 record decisions. It may drop some, so they are counted by sequence number."""
    generate_stubs(protos)
    from tidegate.decision.v1 import decision_pb2

    client = GrpcClient(cluster.profile, "n1")
    requests = [
        {
            "principal": f"{ARN}:user/user-{n}",
            "action": "s3:GetObject",
            "resource": f"arn:aws:s3:::photos/{n}",
        }
        for n in range(1_000)
    ]
    numbers = []
    while not numbers or numbers[-1] - numbers[0] < events:
        for _ in range(20):
            client.call(
                "/tidegate.decision.v1.DecisionService/BatchAuthorize",
                decision_pb2.BatchAuthorizeRequest(requests=requests),
                decision_pb2.BatchAuthorizeResponse,
            )
        newest = cluster.tidegate_json("audit", "search", "--decisions", "--limit", "1")["Records"]
        numbers += [record["additionalEventData"]["sequence"] for record in newest]
    print(
        f"n1 has recorded more than {numbers[-1] - numbers[0]} events, most of them decisions",
        flush=True,
    )


@pytest.fixture(scope="module")
def cluster(tidegate, protos):
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        config = cluster.data / "n1.toml"
        config.write_text(config.read_text() + SETTINGS)
        cluster.start_nodes()
        fill_account(cluster)
        fill_audit_log(cluster, protos, EVENTS)
        cluster.create_user("mia", "*", "tidegate:*")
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


def cpu_share(cluster: ConsoleCluster, browser: Browser, viewers: int, is_busy: bool) -> float:
    """Returns the share of a core that n1 uses while viewers poll the propagation page."""

    def used() -> float:
        fields = pathlib.Path(f"/proc/{cluster.nodes[0].pid}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    before, start = used(), time.monotonic()
    for second in range(SECONDS):
        for viewer in range(viewers):
            for address in (
                ("/live", "/propagation") if is_busy and (second + viewer) % 5 == 0 else ("/live",)
            ):
                assert browser.send(address, x_tidegate_passive="1").status == 200
        time.sleep(max(0, start + second + 1 - time.monotonic()))
    return (used() - before) / SECONDS


def test_cpu_cost_of_a_propagation_page_viewer(cluster, browser):
    idle = cpu_share(cluster, browser, 0, False)
    for is_busy, when in ((False, "while nothing changes"), (True, "under constant changes")):
        share = (cpu_share(cluster, browser, VIEWERS, is_busy) - idle) / VIEWERS
        print(f"a propagation page viewer {when}: {share:.2%} of a core")
