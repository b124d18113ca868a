"""The date range and the export of the audit search."""

import csv
import datetime
import html
import io
import json
import re
import urllib.parse

import pytest

from support.console import Console
from support.sign_in import PASSWORD, Browser, Page, concurrently, policy
from support.wait import wait_until

GROUPS = [f"group-{number:02}" for number in range(52)]
FORMULA = '=HYPERLINK("http://evil.example","a,b");=1+1; "@x;y'
TODAY = datetime.datetime.now(datetime.UTC).date()
YESTERDAY, NEXT_WEEK = (str(TODAY + datetime.timedelta(days)) for days in (-1, 7))
SEARCH = {"action": "CreateGroup", "from": YESTERDAY, "until": NEXT_WEEK}


def get(browser: Browser, path: str, **fields: str) -> Page:
    return browser.send(f"{path}?{urllib.parse.urlencode(SEARCH | fields)}")


def link(page: Page, label: str) -> str:
    return html.unescape(re.search(f'href="([^"]*)">{label}<', page.text)[1])


def download(browser: Browser, url: str) -> Page:
    """Waits until the node has every other node's events, and returns the file."""

    def attempt() -> Page | None:
        page = browser.send(url)
        return page if "content-disposition" in page.headers else None

    return wait_until(attempt, "the export is complete")


@pytest.fixture(scope="module")
def account(shared_cluster) -> str:
    account, keys = shared_cluster.create_account("audit-export")
    iam = shared_cluster.client("iam", path="/read-your-writes", keys=keys)
    for name, actions in (("mia", ["*", "tidegate:*"]), ("eve", "iam:*")):
        iam.create_user(UserName=name)
        document = policy({"Action": actions, "Resource": "*"})
        iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document)
        iam.create_login_profile(UserName=name, Password=PASSWORD)
    concurrently(4, lambda worker: [iam.create_group(GroupName=g) for g in GROUPS[worker:-1:4]])
    return account


@pytest.fixture(scope="module")
def mia(shared_cluster, account) -> Browser:
    mia = Browser(shared_cluster).signed_in("mia", account=account)
    form = {"Action": "CreateGroup", "GroupName": GROUPS[-1]}
    assert mia.send("/groups", form, user_agent=FORMULA).status == 303

    def has_all_events() -> bool:
        page = get(mia, "/audit/export", format="json", incomplete="allow")
        return len(json.loads(page.text)["Records"]) == len(GROUPS)

    wait_until(has_all_events, "the audit log has all groups")
    return mia


def test_range_is_kept_through_paging_and_the_export_has_all_pages(mia):
    older = link(get(mia, "/audit"), "Show older events")
    assert SEARCH.items() <= dict(urllib.parse.parse_qsl(older.partition("?")[2])).items()
    second = mia.send(older)
    assert second.text.count("/event?id=") == 2
    file = download(mia, link(second, "Export JSON"))
    names = [r["requestParameters"]["groupName"] for r in json.loads(file.text)["Records"]]
    assert sorted(names) == GROUPS
    name = r'attachment; filename="audit-\d{12}(-\d{8}T\d{6}Z){2}\.json"'
    assert re.fullmatch(name, file.headers["content-disposition"])


def test_range_includes_both_days_and_no_others(mia):
    day = re.search(r"<td>(\d{4}-\d\d-\d\d) ", get(mia, "/audit").text)[1]
    assert "/event?id=" in get(mia, "/audit", **{"from": day, "until": day}).text
    assert "/event?id=" not in get(mia, "/audit", **{"from": NEXT_WEEK}).text
    assert "/event?id=" not in get(mia, "/audit", until=YESTERDAY).text


def test_csv_cells_are_never_formulas(mia):
    file = download(mia, link(get(mia, "/audit"), "Export CSV"))
    rows = list(csv.DictReader(io.StringIO(file.text)))
    assert len(rows) == len(GROUPS)
    # Some spreadsheets split at semicolons.
    defused = "'" + FORMULA.replace(";", ";'", 2)
    assert [row["userAgent"] for row in rows if row["userName"] == "mia"] == [defused]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"from": "2026-02-30"}, "The start date “2026-02-30” is not valid"),
        ({"until": "tomorrow"}, "The end date “tomorrow” is not valid"),
        ({"from": NEXT_WEEK, "until": YESTERDAY}, "is after the end date"),
    ],
)
def test_invalid_range_is_rejected(mia, fields, message):
    page = get(mia, "/audit", **fields)
    assert message in page.text and 'value="CreateGroup"' in page.text
    assert "/event?id=" not in page.text
    page = get(mia, "/audit/export", format="csv", **fields)
    assert page.status == 400 and message in page.text


def test_export_requires_the_permission_to_search(shared_cluster, account):
    eve = Browser(shared_cluster).signed_in("eve", account=account)
    assert get(eve, "/audit/export", format="json", incomplete="allow").status == 403


def test_incomplete_export_needs_confirmation(shared_cluster, account, mia, chromium):
    with Console(shared_cluster, chromium, "mia", account) as console:
        page = console.page
        page.goto("/audit?resource=group-07")
        page.get_by_label("Start date (UTC)").fill(NEXT_WEEK)
        page.get_by_label("End date (UTC)").fill(YESTERDAY)
        console.expect_text("is after the end date")
        page.get_by_label("Start date (UTC)").fill(YESTERDAY)
        page.get_by_label("End date (UTC)").fill(NEXT_WEEK)
        console.expect_text("Export CSV")
        console.check_page("audit-range")
        page.goto("/audit/export?format=json&until=2001-01-01")
        console.expect_text("after the end date")
        console.check_page("audit-export")
        with page.expect_download() as started:
            page.get_by_role("link", name="Export anyway").click()
        assert started.value.suggested_filename.endswith("-incomplete.json")
