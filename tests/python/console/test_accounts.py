"""The operator's pages for accounts."""

import html
import re

import pytest
from playwright.sync_api import expect

from support.cluster import ACCOUNT
from support.console import Console
from support.sign_in import Browser

pytestmark = pytest.mark.replicated


ROLE = "OrganizationAccountAccessRole"


@pytest.fixture(scope="module")
def cluster(shared_cluster):
    return shared_cluster


@pytest.fixture(scope="module")
def operator(cluster) -> str:
    return cluster.create_user("account-admin", "*", "tidegate:*")


@pytest.fixture(scope="module")
def browser(cluster, operator) -> Browser:
    return Browser(cluster).signed_in(operator)


def create(browser: Browser, name: str, **fields):
    form = {"Action": "CreateAccount", "name": name, "email": f"{name}@example.com"}
    return browser.send("/accounts", form | fields)


def root_client(cluster, page):
    """Returns an IAM client with the root access key that `page` shows."""
    keys = re.findall(r"ccess key(?: ID)?</b>\s*<span>(.*?)</span>", page.text)
    return cluster.client("iam", path="/strong", keys=tuple(map(html.unescape, keys)))


def test_account_lifecycle(cluster, chromium, operator):
    with Console(cluster, chromium, operator) as console:
        console.follow("Accounts")
        fields = {"Account name": "Pay & <roll>", "email address": "payroll@example.com"}
        expect(console.page.get_by_label("Administrator role")).to_have_value("")
        console.submit("Create account", fields=fields | {"Administrator role": ROLE})
        account = re.search(r"\d{12}", console.page.inner_text(".lead"))[0]
        console.expect_text("Secret access key", "[data-secret]")
        console.check_page("account-created")
        console.follow("Done")
        console.submit("Change", "Quotas", {"Value": "1"}, fails=True)
        console.page.keyboard.press("Escape")
        console.follow("Accounts")
        console.page.get_by_label("Search by name").fill("PAYROLL@")
        console.page.wait_for_url("**q=PAYROLL*")
        expect(console.page.locator("tbody a")).to_have_text(["Pay & <roll>"])
        console.check_page("accounts")
        console.follow("Pay & <roll>")
        console.check_page("account")
        console.follow("Switch to Pay & <roll>")
        with console.page.expect_navigation():
            console.page.locator("main").get_by_role("button", name="Switch role").click()
        console.expect_text(f"arn:aws:sts::{account}:assumed-role/{ROLE}/{operator}")
        console.follow("Roles", ROLE)
        console.expect_text("AdministratorAccess")


def test_role_is_created_through_a_read_replica(cluster, operator):
    page = create(Browser(cluster, "n5").signed_in(operator), "from-replica", role="Admin")
    assert "/switchrole?" in page.text, page
    text = html.unescape(re.sub("</?span[^>]*>", "", page.text))
    assert re.search(r'"Resource": "arn:aws:iam::\d{12}:role/Admin"', text)
    iam = root_client(cluster, page)
    (statement,) = iam.get_role(RoleName="Admin")["Role"]["AssumeRolePolicyDocument"]["Statement"]
    assert statement["Principal"] == {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}


def test_role_is_optional(cluster, browser):
    page = create(browser, "independent", role="")
    assert "/switchrole?" not in page.text
    assert root_client(cluster, page).list_roles()["Roles"] == []


@pytest.mark.parametrize("fields", [{"role": "a role"}, {"role": ROLE, "partition": "aws-cn"}])
def test_unusable_role_creates_no_account(browser, fields):
    page = create(browser, "never-created", **fields)
    assert "The request failed" in page.text and 'value="never-created"' in page.text
    assert "No account matches" in browser.send("/accounts?q=never-created").text


def test_quota_is_changed_and_deletion_needs_the_id(cluster, browser):
    account, _ = cluster.create_account("short-lived")
    path = f"/account?name={account}"
    quota = {"Action": "SetQuota", "id": account, "name": "RolesPerAccount", "value": "2,000"}
    assert "2,000 (default" in browser.send(browser.send(path, quota).location).text
    delete = {"Action": "DeleteAccount", "id": account}
    assert "Nothing was deleted" in browser.send(path, delete | {"confirm": ACCOUNT}).text
    listed = browser.send(browser.send(path, delete | {"confirm": account}).location)
    assert listed.heading == "Accounts" and account not in listed.text


def test_list_and_search_are_paged(browser):
    names = [f"paged-{number:02}" for number in range(51)]
    for name in names:
        assert create(browser, name).heading == f"Account {name} was created"
    for path in ("/accounts", "/accounts?q=paged-"):
        pages = []
        while path:
            text = browser.send(path).text
            pages.append(re.findall(r">(paged-\d+)</a>", text))
            path = html.unescape("".join(re.findall('href="([^"]*)">Next page', text)))
        assert len(pages) > 1 and sorted(name for page in pages for name in page) == names
