"""Access reviews in the console. For a large review, see release/test_review_console_scale.py."""

import hashlib
import re
import urllib.parse

import pytest
from playwright.sync_api import expect

from support.callers import policy_document
from support.chromium import launch_chromium
from support.console import Console
from support.sign_in import PASSWORD, Browser, Page
from support.wait import wait_until

REVIEWS = "/compliance/reviews"
EVERYTHING = {"Action": ["*", "tidegate:*"]}
XSS = "\"'><img src=x onerror=alert(1)>"
START = {"Action": "StartAccessReview", "name": "First half", "scope": "all"}


class Account:
    """An account with the administrators mia and tom, and three other users."""

    def __init__(self, cluster, root, account_id: str):
        self.cluster, self.root, self.id = cluster, root, account_id
        for name in ("mia", "tom", "ada", "temp-1", "temp-2"):
            root.call_ok("iam CreateUser", UserName=name, Path="/staff/")
        for name in ("mia", "tom"):
            root.call_ok("iam CreateLoginProfile", UserName=name, Password=PASSWORD)
            self.grant(name, EVERYTHING)

    def grant(self, name: str, *statements: dict) -> None:
        document = policy_document(*statements)
        self.root.call_ok(
            "iam PutUserPolicy", UserName=name, PolicyName="own", PolicyDocument=document
        )
        self.root.call_ok("sts GetCallerIdentity")

    def browser(self, name: str) -> Browser:
        return Browser(self.cluster).signed_in(name, account=self.id)


@pytest.fixture
def account(cluster, tenant) -> Account:
    return Account(cluster, *tenant)


def follow_redirect(browser: Browser, response: Page) -> Page:
    """Returns the page after a form that must have succeeded, once it shows the change."""
    assert response.status == 303, response

    def next_page() -> Page | None:
        page = browser.send(response.location)
        return None if "Not yet visible on this node" in page.text else page

    return wait_until(next_page, "the node has the change")


def submit(browser: Browser, path: str, form: dict) -> Page:
    return follow_redirect(browser, browser.send(path, form))


def confirm_url(review: str, action: str, **filters) -> str:
    query = urllib.parse.urlencode({"id": review, "do": action, "all": "on"} | filters)
    return f"{REVIEWS}/confirm?{query}"


def decide(browser: Browser, url: str) -> Page:
    return submit(browser, url, browser.send(url).hidden | {"reason": "Checked"})


def test_review_is_completed_in_a_browser(cluster, account):
    with launch_chromium() as chromium, Console(cluster, chromium, "mia", account.id) as console:
        page = console.page
        console.follow("Compliance", "Access reviews")
        console.submit("Set schedule", fields={"Scope": "services", "Reviewers": "tom"})
        console.expect_text("Every 180 days")
        console.submit("Remove")
        console.expect_text("No schedules")
        console.submit("Start review", fields={"Name": XSS, "Scope": "users", "Reviewers": "mia"})
        console.expect_text(XSS, "h1")
        console.expect_text("0 of 5 decided")

        console.follow("Revoke ada")
        console.submit("Revoke ada", fields={"Reason": XSS})
        console.expect_text(XSS, "tbody")
        console.check_page("review")

        page.locator("main").get_by_label("Search").fill("temp")
        console.expect_text("2 identities", "#matching")
        page.get_by_label("Select this page").check()
        console.submit("Reassign selected")
        console.submit("Reassign 2 identities", fields={"New reviewer": "tom"})
        expect(page.get_by_text("Reviewer: tom")).to_have_count(2)

        # Neither mia's own access, nor tom's items, nor the revocation is included.
        console.follow("4 undecided", "Keep all 1")
        console.expect_text("Leaves out 3 identities")
        console.expect_text("Administrators: 1")
        console.check_page("review-confirm")
        console.submit("Keep tom", fields={"Reason": "Runs the platform"})
        review = page.locator("[role=search] [name=id]").input_value()
        decide(account.browser("tom"), confirm_url(review, "keep"))

        page.reload()
        console.submit("Sign off", fields={"Comment": "Done"})
        console.expect_text("4 kept")
        console.expect_text("1 revoked")
        with page.expect_download() as download:
            page.get_by_role("link", name="Download result").click()
        digest = hashlib.sha256(download.value.path().read_bytes()).hexdigest()
        assert digest == page.inner_text("#digest")


def test_decision_covers_only_what_was_confirmed(account):
    mia = account.browser("mia")
    review = submit(mia, REVIEWS, START).hidden["id"]
    url = confirm_url(review, "keep")
    for change in (
        lambda: account.root.call_ok("iam CreateUser", UserName="late"),
        lambda: account.grant("ada", EVERYTHING),
    ):
        form = mia.send(url).hidden | {"reason": "Checked"}
        change()
        account.root.call_ok("sts GetCallerIdentity")
        page = mia.send(url, form)
        assert "nothing was recorded" in page.text and 'value="Checked"' in page.text, page

    # An empty selection or a misspelled filter must not match everything.
    assert mia.send(f"{REVIEWS}/confirm?id={review}&do=keep").heading == "Nothing is selected"
    assert mia.send(confirm_url(review, "keep", kind="rolle")).status == 400

    assert "2 of 6 decided" in decide(mia, confirm_url(review, "revoke", q="temp")).text
    page = decide(mia, url)
    assert "2 to revoke" in page.text and "3 to keep" in page.text, page


def test_each_page_and_form_requires_its_permission(account):
    mia, tom = account.browser("mia"), account.browser("tom")

    def check(operation: str, path: str, form: dict | None = None, *more: str) -> Page:
        """Checks that a deny stops the request, and that only the given actions are needed."""
        form = form and {"Action": operation} | form
        account.grant("mia", EVERYTHING, {"Effect": "Deny", "Action": f"tidegate:{operation}"})
        page = mia.send(path, form)
        assert re.search(rf"not authorized to perform: tidegate:{operation}\b", page.text), page
        assert f'name="Action" value="{operation}"' not in page.text
        account.grant("mia", {"Action": [f"tidegate:{name}" for name in (operation, *more)]})
        page = mia.send(path, form)
        assert page.status == (303 if form else 200), page
        return follow_redirect(tom, page) if form else page

    items = "ListAccessReviewItems"
    check("ListAccessReviews", REVIEWS)
    check("PutAccessReviewSchedule", REVIEWS, {"scope": "services", "interval_days": "0"})
    check("CancelAccessReview", REVIEWS, {"id": submit(tom, REVIEWS, START).hidden["id"]})
    review = check("StartAccessReview", REVIEWS, START).hidden["id"]
    campaign = f"{REVIEWS}/campaign?id={review}"
    check("GetAccessReview", campaign, None, items)
    assert "/confirm?" not in check(items, campaign, None, "GetAccessReview").text

    url = confirm_url(review, "assign", q="ada")
    reviewer = {"reviewer": f"arn:aws:iam::{account.id}:user/staff/tom"}
    form = tom.send(url).hidden | reviewer | {"acting_as": mia.send("/").hidden["acting_as"]}
    check("AssignAccessReviewItems", url, form, items)
    url = confirm_url(review, "keep", q="staff/tom")
    account.grant("mia", EVERYTHING)
    check("DecideAccessReviewItems", url, mia.send(url).hidden | {"reason": "Checked"}, items)

    # Changing mia's permissions reopens that item, so sign off a review that has no users.
    submit(tom, REVIEWS, {"Action": "CancelAccessReview", "id": review})
    page = submit(tom, REVIEWS, START | {"scope": "services"})
    form = {name: page.hidden[name] for name in ("id", "digest")}
    check("SignOffAccessReview", REVIEWS, form)
    check("ExportAccessReview", f"{REVIEWS}/download?id={form['id']}")
