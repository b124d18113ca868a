"""Measures the console in a full account: the time of each page, and the cost of a viewer of the map.

Usage: console_scale.py PROGRAM PROTO_FOLDER [EVENTS]. Give it a release build. It prints numbers and
judges none. The account gets the most users, groups, roles and policies that its quotas allow.
"""

import concurrent.futures
import http.client
import os
import pathlib
import shutil
import ssl
import statistics
import sys
import time
import urllib.parse

import botocore.auth
import botocore.awsrequest
import botocore.credentials
from aws_clients import READS, TRUST
from permissions_callers import Door, Key
from playwright.sync_api import sync_playwright
from sign_in_stage import ACCOUNT, Browser, People, people

ARN = f"arn:aws:iam::{ACCOUNT}"
SETTINGS = '\n[[audit.decisions]]\nresource = "*"\n'
CLIENTS, VIEWERS, SECONDS = 32, 20, 20
TIMES = """() => {
  const [paint] = performance.getEntriesByName('first-contentful-paint');
  return paint && [performance.getEntriesByType('navigation')[0].responseEnd, paint.startTime];
}"""


def call_all(stage: People, action: str, forms: list[dict]) -> None:
    """Makes many calls without boto3, which would take more of the machine than the cluster does."""
    profile, url = stage.cluster.profile, stage.cluster.endpoint("n1")["aws"]
    signer = botocore.auth.SigV4Auth(botocore.credentials.Credentials(profile["access_key_id"], profile["secret_access_key"]), "iam", "us-east-1")

    def client(place: int) -> None:
        connection = http.client.HTTPSConnection(url.removeprefix("https://"), context=ssl.create_default_context(cafile=profile["ca"]))
        for form in forms[place::CLIENTS]:
            body = urllib.parse.urlencode({"Action": action, "Version": "2010-05-08"} | form).encode()
            request = botocore.awsrequest.AWSRequest("POST", url, data=body)
            signer.add_auth(request)
            connection.request("POST", "/", body, dict(request.headers))
            answer = connection.getresponse()
            text = answer.read()
            assert answer.status == 200, text

    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(client, range(CLIENTS)))


def fill_account(stage: People) -> None:
    for quota in ("Users", "Groups", "Roles", "Policies"):
        stage.tidegate("account", "set-quota", ACCOUNT, f"{quota}PerAccount", "10000")
    # The last place is for the person who looks.
    users = [{"UserName": f"user-{n}"} for n in range(9_999)]
    call_all(stage, "CreateUser", users)
    call_all(stage, "CreateAccessKey", users)
    call_all(stage, "CreateGroup", [{"GroupName": f"group-{n}"} for n in range(10_000)])
    call_all(stage, "AddUserToGroup", [user | {"GroupName": "group-7"} for user in users])
    call_all(stage, "CreateRole", [{"RoleName": f"role-{n}", "AssumeRolePolicyDocument": TRUST} for n in range(10_000)])
    call_all(stage, "CreatePolicy", [{"PolicyName": f"policy-{n}", "PolicyDocument": READS} for n in range(10_000)])
    stage.iam.attach_group_policy(GroupName="group-7", PolicyArn=f"{ARN}:policy/policy-7")


def fill_trail(stage: People, protos: pathlib.Path, events: int) -> None:
    """Has n1 record decisions. It may drop some, so the numbers of its records tell how many there are."""
    profile = stage.cluster.profile
    root = Door(stage.cluster, protos).caller(Key(profile["access_key_id"], profile["secret_access_key"]))
    questions = [{"principal": f"{ARN}:user/user-{n}", "action": "s3:GetObject", "resource": f"arn:aws:s3:::photos/{n}"} for n in range(1_000)]
    numbers = []
    while not numbers or numbers[-1] - numbers[0] < events:
        for _ in range(20):
            root.do("DecisionService/BatchAuthorize", questions=questions)
        newest = stage.json("audit", "search", "--decisions", "--limit", "1")["Records"]
        numbers += [record["additionalEventData"]["sequence"] for record in newest]
    print(f"n1 has recorded more than {numbers[-1] - numbers[0]} events, most of them decisions", flush=True)


def times(browser: Browser) -> None:
    policy = f"{ARN}:policy/policy-7"
    pages = (
        *("/", "/map", "/users", "/users?q=77", "/groups", "/roles", "/policies", "/policies?q=77"),
        *("/user?name=user-7", "/group?name=group-7", "/role?name=role-7", f"/policy?name={policy}", f"/edit?kind=policy&name={policy}"),
        *("/why?who=user-7&action=s3:PutObject&on=photos/7", "/audit", "/audit?on=user-7&show=decisions", "/audit?who=nobody", "/cluster"),
    )
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        page = chromium.new_page(base_url=browser.url, viewport={"width": 1440, "height": 900})
        page.context.add_cookies([{"name": name, "value": value, "domain": "localhost", "path": "/", "secure": True} for name, value in browser.cookies.items() if value])
        # The browser's own start is over after this.
        page.goto("/signin")
        time.sleep(5)
        print("| page | arrived, median | first contentful paint, median | slowest |\n|---|---|---|---|")
        for address in pages:
            taken = []
            for _ in range(11):
                assert page.goto(address).status == 200 and "/signin" not in page.url
                taken.append(page.wait_for_function(TIMES).json_value())
                time.sleep(0.2)
            arrived, painted = zip(*taken)
            print(f"| `{address}` | {statistics.median(arrived):.0f} ms | {statistics.median(painted):.0f} ms | {max(painted):.0f} ms |", flush=True)
    start = time.monotonic()
    assert browser.send(f"/edit?kind=policy&name={policy}", {"PolicyDocument": READS.replace("Get", "Put")}).status == 200
    print(f"gains and losses of a draft that 9,999 users have: {(time.monotonic() - start) * 1_000:.0f} ms")


def load(stage: People, browser: Browser, viewers: int, is_busy: bool) -> float:
    """The share of a core that n1 takes while viewers ask what the map's script asks."""

    def used() -> float:
        fields = pathlib.Path(f"/proc/{stage.nodes[0].pid}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    before, start = used(), time.monotonic()
    for second in range(SECONDS):
        for viewer in range(viewers):
            for address in ("/live", "/map") if is_busy and (second + viewer) % 5 == 0 else ("/live",):
                assert browser.send(address, x_tidegate_passive="1").status == 200
        time.sleep(max(0, start + second + 1 - time.monotonic()))
    return (used() - before) / SECONDS


def measure(stage: People, browser: Browser) -> None:
    times(browser)
    idle = load(stage, browser, 0, False)
    for is_busy, when in ((False, "while nothing changes"), (True, "while changes never stop")):
        print(f"a viewer of the map {when}: {(load(stage, browser, VIEWERS, is_busy) - idle) / VIEWERS:.2%} of a core")


def main() -> None:
    with people(sys.argv[1]) as stage:
        config = stage.data / "n1.toml"
        config.write_text(config.read_text() + SETTINGS)
        stage.start_nodes()
        fill_account(stage)
        fill_trail(stage, pathlib.Path(sys.argv[2]), int(sys.argv[3]) if sys.argv[3:] else 1_000_000)
        measure(stage, Browser(stage).entered(stage.user("mia", "*", "tidegate:*")))


if __name__ == "__main__":
    main()
