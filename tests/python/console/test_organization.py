"""The page with an organization's tree and the policies in effect for an account."""

import html
import re

import pytest
from playwright.sync_api import expect

from support.callers import policy_document
from support.console import Console
from support.gateway import Tenant
from support.sign_in import PASSWORD, Browser

SCP, RCP = "SERVICE_CONTROL_POLICY", "RESOURCE_CONTROL_POLICY"
EVERYTHING = {"Action": ["*", "tidegate:*"]}
PATH = ["Root", "Workloads", "Production"]


def console_user(tenant: Tenant, *denied: dict) -> str:
    name = tenant.user(EVERYTHING, *({"Effect": "Deny"} | deny for deny in denied)).name
    tenant.iam.create_login_profile(UserName=name, Password=PASSWORD)
    return name


def sign_in(tenant: Tenant, *denied: dict) -> Browser:
    return Browser(tenant.cluster).signed_in(console_user(tenant, *denied), account=tenant.id)


class Manager(Tenant):
    """Manages the account `shop` under `PATH`. The policy `KeepLogs` is attached to `Workloads`."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.api = api = cluster.client("organizations", keys=self.root.keys)
        self.organization = api.create_organization()["Organization"]["Id"]
        root = api.list_roots()["Roots"][0]["Id"]
        for policy_type in (SCP, RCP):
            api.enable_policy_type(RootId=root, PolicyType=policy_type)
        self.unit(root, "Sandbox")
        workloads = self.unit(root, "Workloads")
        self.production = self.unit(workloads, "Production")
        created = api.create_account(AccountName="shop", Email=f"shop-{self.id}@example.com")
        self.shop = created["CreateAccountStatus"]["AccountId"]
        api.move_account(
            AccountId=self.shop, SourceParentId=root, DestinationParentId=self.production
        )
        policy = api.create_policy(
            Name="KeepLogs",
            Description="Nobody turns off the audit log.",
            Type=SCP,
            Content=policy_document({"Effect": "Deny", "Action": "cloudtrail:StopLogging"}),
            Tags=[{"Key": "Team", "Value": "security"}],
        )["Policy"]["PolicySummary"]["Id"]
        api.attach_policy(PolicyId=policy, TargetId=workloads)
        self.policy_url = f"/organization?account={self.shop}&policy={policy}"

    def unit(self, parent: str, name: str) -> str:
        tags = [{"Key": "Name", "Value": name}]
        created = self.api.create_organizational_unit(ParentId=parent, Name=name, Tags=tags)
        return created["OrganizationalUnit"]["Id"]


@pytest.fixture(scope="module")
def manager(shared_cluster) -> Manager:
    return Manager(shared_cluster)


@pytest.fixture(scope="module")
def browser(manager) -> Browser:
    return sign_in(manager)


def test_tree_and_policies(manager, chromium):
    with Console(manager.cluster, chromium, console_user(manager), account=manager.id) as console:
        console.follow("Organization", "shop", "KeepLogs")
        rows = console.page.get_by_label("Service control policies").locator("tbody tr")
        expect(rows).to_contain_text([*PATH, "shop"])
        expect(rows.filter(has_text="KeepLogs")).to_contain_text(["Workloads"])
        console.expect_text("cloudtrail:StopLogging")
        console.check_page("organization")
        console.page.get_by_label("Search by name").fill("SHOP")
        expect(console.page.locator(".tree li > :is(a, b)")).to_have_text([*PATH, "shop"])
        console.expect_text("Policies in effect for shop")


def test_tree_shows_where_policies_are_attached(manager, chromium):
    with Console(manager.cluster, chromium, console_user(manager), account=manager.id) as console:
        console.follow("Organization")
        attached = console.page.locator(".tree li:has(.attached)")
        expect(attached).to_have_text([re.compile(r"Workloads.*SCPs:\s+KeepLogs", re.S)])
        console.follow("KeepLogs")
        console.expect_text("AWS CloudTrail", ".policy-summary")
        console.check_page("organization-policy")


def test_tree_shows_that_the_default_policy_is_detached(shared_cluster):
    manager = Manager(shared_cluster)
    manager.api.attach_policy(PolicyId=manager.policy_url.split("=")[-1], TargetId=manager.shop)
    manager.api.detach_policy(PolicyId="p-FullAWSAccess", TargetId=manager.shop)
    assert sign_in(manager).send("/organization").text.count("default policy is detached") == 1


def test_empty_results(manager, browser):
    for query, text in {
        f"account={manager.id}": "never limit its management account",
        "account=000000000001": "not in this organization",
        f"account={manager.shop}&policy=p-00000000": 'id="document" class="banner-warning"',
        "q=nothing": "No unit or account matches",
    }.items():
        assert text in browser.send(f"/organization?{query}").text


def test_outsider_member_and_delegated_administrator(manager, chromium):
    cluster, tenant = manager.cluster, Tenant(manager.cluster)
    with Console(cluster, chromium, console_user(tenant), account=tenant.id) as console:
        console.page.goto(manager.policy_url)
        console.expect_text("not in an organization")
        console.check_page("organization-none")
        cluster.tidegate_json("account", "join-organization", tenant.id, manager.organization)
        console.page.reload()
        console.expect_text(manager.organization)
        assert not re.search("Workloads|KeepLogs|StopLogging", console.page.content())
        console.check_page("organization-member")
        service = {"ServicePrincipal": "iam.amazonaws.com"}
        manager.api.enable_aws_service_access(**service)
        manager.api.register_delegated_administrator(AccountId=tenant.id, **service)
        console.page.reload()
        console.expect_text("cloudtrail:StopLogging")


@pytest.mark.parametrize(
    ("operation", "condition", "text"),
    [
        ("ListAccounts", {}, "shop"),
        ("ListRoots", {}, "<b>Root"),
        ("ListOrganizationalUnitsForParent", {"aws:ResourceTag/Name": "Workloads"}, "Production"),
        ("ListPoliciesForTarget", {"aws:ResourceTag/Name": "Workloads"}, ">KeepLogs</a>"),
        ("ListPoliciesForTarget", {"organizations:PolicyType": RCP}, "RCPFullAWSAccess"),
        ("DescribePolicy", {"aws:ResourceTag/Team": "security"}, "StopLogging"),
    ],
)
def test_each_part_requires_its_permission(manager, browser, operation, condition, text):
    assert text in browser.send(manager.policy_url).text
    action = f"organizations:{operation}"
    deny = {"Action": action} | ({"Condition": {"StringEquals": condition}} if condition else {})
    page = sign_in(manager, deny).send(manager.policy_url)
    assert page.status == 200 and action in page.text and text not in page.text, page


def test_every_page_shows_the_ancestors(manager, browser):
    names = [f"team-{number:02}" for number in range(51)]
    for name in reversed(names):
        manager.unit(manager.production, name)
    for path in ("/organization", "/organization?q=team-", "/organization?q=workloads"):
        pages = []
        while path:
            text = browser.send(path).text
            pages.append(re.findall(r'aria-level="\d">\s*<b>(.*?)</b>', text))
            path = html.unescape("".join(re.findall('href="([^"]*)">Next page', text)))
        first, second = pages
        assert second[:3] == PATH
        assert [name for name in first + second if name.startswith("team-")] == names
