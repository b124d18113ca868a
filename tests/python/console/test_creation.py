"""The guided forms for new users and roles, and the links that limited users see."""

import html
import json
import re
import urllib.parse

import pytest

from support.aws import assert_error
from support.callers import Connection
from support.console import Console
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, Page, policy, totp

pytestmark = pytest.mark.slow

GITHUB = "token.actions.githubusercontent.com"
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
DEFAULTS = dict.fromkeys(("console", "self_service", "cli_login"), "true")
WORKFLOW = {"owner": "acme", "repository": "app", "branch": "main", "create_missing": "true"}


class Account:
    """A new account, and the browser of its administrator mia."""

    def __init__(self, cluster):
        self.cluster = cluster
        connection = Connection(cluster)
        root, self.id = connection.create_account("creation")
        key = root.call_ok("iam CreateAccessKey")["AccessKey"]
        connection.sync()
        self.arn = f"arn:aws:iam::{self.id}"
        self.iam = self.client(key)
        self.mia = self.user("mia", {"Action": "*"})

    def client(self, key: dict):
        keys = (key["AccessKeyId"], key["SecretAccessKey"])
        return self.cluster.client("iam", path="/read-your-writes", keys=keys)

    def user(self, name: str, *statements: dict) -> Browser:
        self.iam.create_user(UserName=name)
        if statements:
            document = policy(*({"Resource": "*"} | statement for statement in statements))
            self.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document)
        self.iam.create_login_profile(UserName=name, Password=PASSWORD)
        return self.sign_in(name)

    def sign_in(self, name: str, password: str = PASSWORD) -> Browser:
        return Browser(self.cluster).signed_in(name, password, account=self.id)

    def create_user(self, name: str, browser: Browser | None = None, **fields) -> Page:
        form = {"Action": "SetUpUser", "UserName": name} | DEFAULTS | fields
        return (browser or self.mia).send("/users/new", form)

    def create_role(self, name: str, template: str, browser=None, **fields) -> Page:
        """Submits the form and its review page, and returns the page that follows."""
        browser, path = browser or self.mia, f"/roles/new?template={template}"
        page = browser.send(path, {"Action": "PreviewRole", "RoleName": name} | fields)
        if not failure(page):
            page = browser.send(path, page.hidden | {"Action": "SetUpRole"})
        return browser.send(page.location) if page.location else page

    def statement(self, role: str) -> dict:
        return self.iam.get_role(RoleName=role)["Role"]["AssumeRolePolicyDocument"]["Statement"][0]


def failure(page: Page) -> str:
    return html.unescape("".join(re.findall('id="failure".*?</b>(.*?)</p>', page.text, re.S)))


def snippets(page: Page) -> list[str]:
    plain = re.sub("</?span[^>]*>", "", page.text)
    return [html.unescape(text) for text in re.findall("<pre[^>]*>(.*?)</pre>", plain, re.S)]


@pytest.fixture(scope="module")
def account(shared_cluster) -> Account:
    return Account(shared_cluster)


def test_colleague_signs_in_with_the_link_and_sets_up_mfa(account):
    account.iam.create_group(GroupName="team")
    fields = {"require_mfa": "true", "PasswordResetRequired": "true", "group1": "team"}
    link, password = snippets(account.create_user("a+b", Path="/staff/", **fields))
    assert account.iam.get_group(GroupName="team")["Users"][0]["Path"] == "/staff/"
    browser = Browser(account.cluster)
    assert 'value="a+b"' in browser.send(link.removeprefix(browser.url)).text
    page = browser.sign_in("a+b", password, account=account.id)
    code = totp(page.codes[0], account.cluster.now())
    page = browser.send("/signin/enroll", page.hidden | {"code": code})
    browser.send("/signin/password", page.hidden | {"new": NEW_PASSWORD, "again": NEW_PASSWORD})
    assert "Secret access key" in browser.send("/", {"Action": "CreateAccessKey"}).text
    assert browser.send("/me/app").codes


def test_generated_passwords_meet_the_password_policy(account):
    kinds = ("Symbols", "Numbers", "UppercaseCharacters", "LowercaseCharacters")
    rules = {f"Require{kind}": True for kind in kinds}
    account.iam.update_account_password_policy(MinimumPasswordLength=100, **rules)
    try:
        first = snippets(account.create_user("long"))[1]
        form = {"Action": "UpdateLoginProfile", "UserName": "long", "shows_link": "true"}
        second = snippets(account.mia.send("/user?name=long", form))[1]
        assert len(second) >= 100 and second != first
        account.sign_in("long", second)
    finally:
        account.iam.delete_account_password_policy()


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"group1": "missing"}, "The group missing does not exist"),
        ({"policy1": "missing"}, "The policy missing does not exist"),
        ({"Password": "sh0rt-!"}, "minimum length"),
    ],
)
def test_invalid_input_creates_no_user(account, fields, message):
    page = account.create_user("typo", **fields)
    assert message in failure(page) and 'value="typo"' in page.text and "sh0rt" not in page.text
    assert_error("NoSuchEntity", 404, lambda: account.iam.get_user(UserName="typo"))


def test_user_gets_no_password_after_a_failed_step(account):
    actions = ["iam:CreateUser", "iam:AddUserToGroup", "iam:*LoginProfile", "iam:AttachUserPolicy"]
    page = account.create_user("half", account.user("hal", {"Action": actions}), group1="missing")
    assert "not fully set up" in page.heading and not snippets(page)
    assert_error("NoSuchEntity", 404, lambda: account.iam.get_login_profile(UserName="half"))


def test_missing_permission_is_reported_before_the_first_change(account):
    role = {"template": "instance", "create_missing": "true", "policy1": READ_ONLY}
    needed = ("CreateRole", "AttachRolePolicy", "CreateInstanceProfile", "PassRole")
    cases = [(action, account.create_role, role) for action in needed] + [
        (action, account.create_user, {"require_mfa": "true"})
        for action in ("CreateUser", "AttachUserPolicy", "CreateLoginProfile")
    ]
    cases = [(f"iam:{action}", *rest) for action, *rest in cases]
    cases.append(("tidegate:SetUserMfaRequirement", account.create_user, {"require_mfa": "true"}))
    browser = account.user("lim")
    for action, create, fields in cases:
        allow = {"Action": ["*", "tidegate:*"], "Resource": "*"}
        document = policy(allow, {"Effect": "Deny", "Action": action, "Resource": "*"})
        account.iam.put_user_policy(UserName="lim", PolicyName="own", PolicyDocument=document)
        assert f"requires {action}" in failure(create("denied", browser=browser, **fields))
    assert_error("NoSuchEntity", 404, lambda: account.iam.get_user(UserName="denied"))
    assert_error("NoSuchEntity", 404, lambda: account.iam.get_role(RoleName="denied"))


def test_role_is_created_only_if_all_conditions_are_met(account):
    deny_all = "arn:aws:iam::aws:policy/AWSDenyAll"
    conditions = {"ArnEquals": {"iam:PolicyARN": READ_ONLY, "iam:PermissionsBoundary": READ_ONLY}}
    to_instances = {"StringEquals": {"iam:PassedToService": "ec2.amazonaws.com"}}
    browser = account.user(
        "delegate",
        {"Action": ["iam:CreateRole", "iam:GetRole", "iam:*InstanceProfile"]},
        {"Action": "iam:AttachRolePolicy", "Condition": conditions},
        {
            "Action": "iam:PassRole",
            "Resource": f"{account.arn}:role/app",
            "Condition": to_instances,
        },
    )
    fields = {"create_missing": "true", "policy1": READ_ONLY, "PermissionsBoundary": READ_ONLY}
    for name, more, action in (
        ("app", {"policy2": deny_all}, "AttachRolePolicy"),
        ("app", {"PermissionsBoundary": ""}, "AttachRolePolicy"),
        ("not-app", {}, "PassRole"),
    ):
        page = account.create_role(name, "instance", browser, **fields | more)
        assert f"requires iam:{action}" in failure(page), page
        assert_error("NoSuchEntity", 404, lambda name=name: account.iam.get_role(RoleName=name))
    assert account.create_role("app", "instance", browser, **fields).heading == "Use the role app"


def test_console_user_policy_allows_no_escalation(account):
    browser = account.sign_in("cy", snippets(account.create_user("cy"))[1])
    explain = "/simulator?action=s3:GetObject&principal="
    assert browser.send(explain).heading.startswith("cy is not allowed")
    assert browser.send(explain + "mia").heading == "The simulation failed"
    for form in (
        {"Action": "CreateAccessKey", "UserName": "cy"},
        {"Action": "AttachUserPolicy", "UserName": "cy", "PolicyArn": READ_ONLY},
        {"Action": "SetUserMfaRequirement", "user": "cy", "clear": "true"},
        {"Action": "UpdateLoginProfile", "UserName": "cy", "Password": NEW_PASSWORD},
        {"Action": "UpdateUser", "UserName": "cy", "NewUserName": "boss"},
    ):
        assert "not authorized" in failure(browser.send("/", form)), form
    stolen = account.client(account.iam.create_access_key(UserName="cy")["AccessKey"])
    assert_error(
        "AccessDenied", 403, lambda: stolen.create_virtual_mfa_device(VirtualMFADeviceName="cy")
    )


def test_github_template_creates_the_provider_once_and_shows_the_workflow(account):
    for name in ("ci", "ci-2"):
        page = account.create_role(name, "github", policy1="AmazonS3ReadOnlyAccess", **WORKFLOW)
        assert f'role-to-assume: "{account.arn}:role/{name}"' in snippets(page)[1]
    assert (
        re.search('AWS_ENDPOINT_URL: "(.*)"', snippets(page)[1])[1]
        == (account.cluster.endpoint("n1")["aws"])
    )
    statement = account.statement("ci")
    assert statement["Condition"]["StringEquals"] == {
        f"{GITHUB}:aud": "sts.amazonaws.com",
        f"{GITHUB}:sub": "repo:acme/app:ref:refs/heads/main",
    }
    provider = account.iam.get_open_id_connect_provider(
        OpenIDConnectProviderArn=statement["Principal"]["Federated"]
    )
    assert provider["ClientIDList"] == ["sts.amazonaws.com"]
    attached = account.iam.list_attached_role_policies(RoleName="ci")["AttachedPolicies"]
    assert attached[0]["PolicyArn"] == READ_ONLY
    page = account.create_role("wide", "github", **WORKFLOW | {"branch": "*"})
    assert "wildcard" in failure(page) and 'value="acme"' in page.text


def test_other_templates(account):
    page = account.create_role("partner", "other", account="0000-0000-0001", Path="/x/", mfa="1")
    arn, callers, link = snippets(page)
    assert json.loads(callers)["Statement"][0]["Resource"] == arn == f"{account.arn}:role/x/partner"
    assert link.endswith(f"/switchrole?account={account.id}&roleName=x%2Fpartner")
    assert account.statement("partner")["Principal"] == {"AWS": "arn:aws:iam::000000000001:root"}

    account.create_role("web", "instance", create_missing="true")
    profile = account.iam.get_instance_profile(InstanceProfileName="web")["InstanceProfile"]
    assert profile["Roles"][0]["RoleName"] == "web"

    provider = f"{account.arn}:oidc-provider/id.example"
    account.create_role("pod", "oidc", provider=provider, audience="app", subject='a"b')
    assert account.statement("pod")["Condition"]["StringEquals"]["id.example:sub"] == 'a"b'

    provider = f"{account.arn}:saml-provider/okta"
    page = account.create_role("staff", "saml", provider=provider)
    assert snippets(page)[-1] == f"{account.arn}:role/staff,{provider}"

    page = account.create_role("broken", "custom", document="{unfinished")
    assert failure(page) and "{unfinished</textarea>" in page.text


def broken_links(browser: Browser) -> tuple[dict, set]:
    """Follows all links from the home page. Returns the failures and the paths that were found."""
    queue, sources, broken = ["/"], {"/": ""}, {}
    while queue:
        url = queue.pop()
        page = browser.send(url)
        if page.status >= 400 or "failed" in page.heading:
            broken[url] = sources[url]
        for link in map(html.unescape, re.findall('<a [^>]*href="(/[^"#]*)', page.text)):
            if link not in sources:
                sources[link] = url
                queue.append(link)
    return broken, {urllib.parse.urlsplit(url).path for url in sources}


def test_limited_users_see_no_link_that_fails(account):
    account.iam.create_group(GroupName="readers")
    page = account.create_user("dee", group1="readers", Path="/staff/")
    broken, paths = broken_links(account.sign_in("dee", snippets(page)[1]))
    assert not broken and {"/user", "/simulator", "/me/password", "/me/app"} <= paths
    assert broken_links(account.user("nil")) == ({}, {"/", "/switchrole"})
    broken, paths = broken_links(account.user("lister", {"Action": "iam:List*s"}))
    assert not broken and "/users" in paths


def test_own_page_of_a_default_user(account):
    browser = account.sign_in("flo", snippets(account.create_user("flo"))[1])
    page = browser.send("/user?name=flo")
    assert page.heading == "flo" and 'href="/password-policy"' in page.text
    assert "aria-current" not in page.text and 'href="#quarantine"' not in page.text
    assert "after you sign in with MFA" in page.text
    page = account.mia.send("/user?name=flo")
    assert 'href="/users" aria-current' in page.text and 'href="#quarantine"' in page.text


def test_empty_policy_list_names_its_scope(account):
    text = account.mia.send("/policies?q=AmazonS3").text
    assert "No customer managed policies matching" in text


def test_forms_in_the_browser(account, chromium):
    with Console(account.cluster, chromium, "mia", account.id) as console:
        console.follow("Users", "Create user")
        console.page.get_by_label("Require MFA").check()
        console.submit("Add another policy", fields={"Additional policy": "IAMReadOnlyAccess"})
        console.open_form("Create user", fields={"Name": "grace"})
        console.check_page("new-user")
        console.submit("Create user")
        console.expect_text("grace must set up MFA")
        console.check_page("new-user-done")
        console.follow("View grace")
        console.submit("Reset")
        console.expect_text("grace has a new password", "h1")

        console.follow("Roles", "Create role", "GitHub Actions")
        fields = {"Name": "deploy", "Owner": "acme", "Repository": "shop", "Environment": "prod"}
        console.open_form("Review role", fields=fields)
        console.check_page("new-role")
        console.submit("Review role")
        console.submit("Back")
        console.submit("Review role")
        console.expect_text("repo:acme/shop:environment:prod")
        console.check_page("new-role-review")
        console.submit("Create role")
        console.expect_text('environment: "prod"')
        console.check_page("role-usage")
        console.follow("Roles", "Create role", "GitHub Actions")
        assert not console.page.locator(".draft-notice").count()
