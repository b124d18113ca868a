"""The grouped menu, the search in the header, and the common tasks on the home page."""

import html
import re
import urllib.parse

import pytest
from playwright.sync_api import expect

from support.callers import Connection
from support.cluster import ACCOUNT, dev_cluster
from support.console import Console
from support.sign_in import PASSWORD, Browser, ConsoleCluster, policy

pytestmark = pytest.mark.slow

RESOURCES = "Buckets and other resources"
# Each section's permission, and its only match for "zebra".
KINDS = {
    "Users": ("iam:ListUsers", "Zebra-keeper"),
    "Groups": ("iam:ListGroups", "zebra-team"),
    "Roles": ("iam:ListRoles", "feed-zebra"),
    "Managed policies": ("iam:ListPolicies", "ZebraAccess"),
    RESOURCES: ("tidegate:ListResources", "zebra-photos"),
}
# One more than the search reads in one call, so zebra-photos is on the second page.
BUCKETS = [f"bulk-{number:03}" for number in range(251)]


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, args=["--in-memory"]) as cluster:
        iam, connection = cluster.iam, Connection(cluster)
        for name in ("Zebra-keeper", "worker", *(f"a-worker-{n}" for n in range(11))):
            iam.create_user(UserName=name)
        iam.create_group(GroupName="zebra-team")
        trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
        iam.create_role(RoleName="feed-zebra", Path="/zoo/", AssumeRolePolicyDocument=trust)
        document = policy({"Action": "s3:GetObject", "Resource": "*"})
        iam.create_policy(PolicyName="ZebraAccess", PolicyDocument=document)
        for name in (*BUCKETS, "zebra-photos"):
            connection.operator.call_ok(
                "ResourceService/AdoptResource", arn=f"arn:aws:s3:::{name}", account_id=ACCOUNT
            )
        connection.sync()
        cluster.create_user("mia", "*", "tidegate:*")
        yield cluster


@pytest.fixture(scope="module")
def mia(cluster) -> Browser:
    return Browser(cluster).signed_in("mia")


def search(browser: Browser, text: str, **query: str) -> dict[str, str]:
    """Returns the markup of each section of the results, by title."""
    page = browser.send(f"/search?{urllib.parse.urlencode({'q': text} | query)}")
    assert page.status == 200, page
    return dict(re.findall(r"(?s)<h2>(.*?)</h2>(.*?)</section>", page.text))


def names(markup: str) -> list[str]:
    return re.findall(r"<li>\s*<[^>]*>(.*?)<", markup)


def link(markup: str, label: str) -> str:
    return html.unescape(re.search(f'href="([^"]*)">{label}', markup)[1])


@pytest.mark.parametrize("allowed", KINDS)
def test_each_kind_requires_its_own_permission(cluster, allowed):
    action, name = KINDS[allowed]
    browser = Browser(cluster).signed_in(cluster.create_user(action.partition(":")[2], action))
    found = search(browser, "zEBRA")
    assert list(found) == list(KINDS)
    assert "href" not in found[allowed], "the user can list the match, but not open it"
    assert names(found.pop(allowed)) == [name]
    for title, markup in found.items():
        assert f"Not searched. You need the {KINDS[title][0]} permission" in markup
        assert "No matches" not in markup and not names(markup)


def test_another_account_finds_nothing(cluster):
    account, keys = cluster.create_account("tenant")
    iam = cluster.client("iam", path="/read-your-writes", keys=keys)
    iam.create_user(UserName="eve")
    document = policy({"Action": ["*", "tidegate:*"], "Resource": "*"})
    iam.put_user_policy(UserName="eve", PolicyName="own", PolicyDocument=document)
    iam.create_login_profile(UserName="eve", Password=PASSWORD)
    found = search(Browser(cluster).signed_in("eve", account=account), "zebra")
    assert [title for title in found if "No matches." in found[title]] == list(KINDS)


def test_arn_is_searched_by_its_name(mia):
    role = f"arn:aws:iam::{ACCOUNT}:role/zoo/feed-zebra"
    assert names(search(mia, role)["Roles"]) == ["feed-zebra"]
    assert names(search(mia, "arn:aws:s3:::zebra-photos")[RESOURCES]) == ["zebra-photos"]
    assert names(search(mia, "arn:aws:s3:::zebra-photos/a/*")[RESOURCES]) == ["zebra-photos"]
    session = f"arn:aws:sts::{ACCOUNT}:assumed-role/feed-zebra/monday"
    assert names(search(mia, session)["Roles"]) == ["feed-zebra"]


def test_empty_query_lists_nothing(mia):
    assert search(mia, " ") == {}


def test_long_result_starts_with_the_exact_match_and_links_to_the_rest(mia):
    users = search(mia, "worker")["Users"]
    assert names(users)[0] == "worker" and len(names(users)) == 10
    assert mia.send(link(users, "Show all 12 users")).heading == "12 users matching “worker”"
    assert "scope=aws" in link(search(mia, "Amazon")["Managed policies"], "Show all")


def test_incomplete_search_can_be_continued(mia):
    first = search(mia, "bulk")[RESOURCES]
    rest = mia.send(link(first, "Continue search")).text
    assert "incomplete" in first and "incomplete" not in rest
    assert names(first) + names(rest) == BUCKETS


def test_failed_listing_is_reported(mia):
    markup = search(mia, "zebra", after="forged")[RESOURCES]
    assert "Failed to list resources" in markup and "matches" not in markup


def test_pages_are_accessible_and_escape_the_query(chromium, cluster):
    with Console(cluster, chromium, "mia") as console:
        page, box = console.page, console.page.get_by_role("searchbox")
        expect(page.locator("main h2").nth(1)).to_have_text("Common tasks")
        console.check_page("home-tasks")
        for text in ('"></title><img src=x id=injected>', "zebra"):
            box.fill(text)
            with page.expect_navigation():
                box.press("Enter")
            console.expect_text(text, "h1")
            expect(box).to_have_value(text)
            expect(page.locator("#injected")).to_have_count(0)
        expect(page.locator(".rows a")).to_have_text([name for _, name in KINDS.values()])
        console.check_page("search")
        console.follow("Roles")
        console.check_page("menu")


def test_menu_and_search_work_on_a_phone_without_javascript(chromium, cluster):
    with Console(cluster, chromium, "mia", java_script_enabled=False) as console:
        page = console.page
        page.set_viewport_size({"width": 320, "height": 700})
        groups = page.get_by_role("navigation", name="Main").get_by_role("group")
        expect(groups).to_have_text(
            [
                "Identity Users Groups Roles",
                "Access Policies Resources Simulator",
                "Governance Audit Compliance Accounts",
                "Operations Propagation Cluster",
            ]
        )
        page.get_by_role("searchbox").fill("zebra")
        with page.expect_navigation():
            page.keyboard.press("Enter")
        console.follow("zebra-team")
        expect(groups.locator("[aria-current]")).to_have_text("Groups")
        console.follow("Tidegate", "Add a user")


def test_empty_groups_and_tasks_are_omitted(cluster):
    browser = Browser(cluster).signed_in(cluster.create_user("tom", "iam:ListPolicies"))
    text = browser.send("/").text
    assert re.findall('role="group" aria-label="(.*?)"', text) == ["Access"]
    assert "Common tasks" not in text


def test_report_leads_to_fixes(shared_cluster, chromium):
    user = shared_cluster.create_user("report-reader", "*", "tidegate:*")
    with Console(shared_cluster, chromium, user) as console:
        console.page.goto("/compliance/report")
        console.expect_text("To add or repair a sink, see docs/guides/audit.md")
        console.check_page("report")
