"""The pages for identity providers, the password policy and instance profiles, and the menu."""

import html
import re
import shlex

import pytest

from support.aws import aws_cli
from support.console import Console
from support.identity_providers import SamlProvider
from support.sign_in import PASSWORD, Browser, policy

pytestmark = pytest.mark.slow

GITHUB = "token.actions.githubusercontent.com"
INSTANCE_TRUST = policy({"Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"})


class Account:
    """A new account whose administrator is mia."""

    def __init__(self, cluster, name: str):
        self.cluster = cluster
        self.id, self.keys = cluster.create_account(name)
        self.iam = cluster.client("iam", path="/read-your-writes", keys=self.keys)
        self.browser = self.sign_in("mia", "*", "tidegate:*")

    def sign_in(self, name: str, *actions: str) -> Browser:
        self.iam.create_user(UserName=name)
        document = policy({"Action": actions, "Resource": "*"})
        self.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document)
        self.iam.create_login_profile(UserName=name, Password=PASSWORD)
        return Browser(self.cluster).signed_in(name, account=self.id)

    def trust(self, role: str, provider: str, effect: str = "Allow", **condition) -> None:
        statement = {
            "Effect": effect,
            "Principal": {"Federated": provider},
            "Action": "sts:AssumeRoleWithWebIdentity",
        } | ({"Condition": condition} if condition else {})
        self.iam.create_role(RoleName=role, AssumeRolePolicyDocument=policy(statement))

    def pages(self, path: str, pattern: str) -> list[list[str]]:
        """Follows the "Next page" links, and returns the matches on each page."""
        text = self.browser.send(path).text
        more = re.findall('href="([^"]*)">Next page', text)
        rest = self.pages(html.unescape(more[0]), pattern) if more else []
        return [re.findall(pattern, text), *rest]


@pytest.fixture(scope="module")
def account(shared_cluster) -> Account:
    return Account(shared_cluster, "settings")


@pytest.fixture
def console(account, chromium):
    with Console(account.cluster, chromium, "mia", account=account.id) as console:
        yield console


def run_command(account: Account, form) -> None:
    """Runs the AWS CLI command that a form shows."""
    words = form.locator(".cmd span:visible").all_inner_texts()
    aws_cli(account.cluster.environment(account.keys), *shlex.split(" ".join(words))[1:])


def test_github_provider(account, console):
    console.follow("Roles", "Identity providers")
    console.submit("Add GitHub Actions")
    arn = f"arn:aws:iam::{account.id}:oidc-provider/{GITHUB}"
    account.trust("deploy", arn, StringLike={f"{GITHUB}:sub": "repo:acme/app:*"})
    console.submit("Add audience", fields={"Audience": "a b&c"})
    console.expect_text("sub StringLike repo:acme/app:*")
    console.check_page("provider-oidc")
    console.submit("Remove", "Audiences")
    described = account.iam.get_open_id_connect_provider(OpenIDConnectProviderArn=arn)
    assert len(described["ClientIDList"]) == 1
    console.submit("Delete provider")
    console.expect_text("Add GitHub Actions")
    fields = {"Provider URL": "https://id.example.com/realm", "Audience": "app"}
    run_command(account, console.open_form("Add OIDC provider", fields=fields))
    console.reload_until("id.example.com/realm")


def test_saml_provider_and_sign_in(account, console):
    metadata = SamlProvider().metadata
    console.follow("Roles", "Identity providers")
    console.submit("Add SAML provider", fields={"Name": "okta", "Metadata": "<x/>"}, fails=True)
    assert console.page.get_by_label("Metadata").input_value() == "<x/>"
    console.check_page("provider-rejected")
    console.page.keyboard.press("Escape")
    console.submit("Add SAML provider", fields={"Metadata": metadata})
    console.submit(
        "Edit metadata", fields={"Metadata (XML)": metadata.replace("urn:corp", "urn:new")}
    )
    console.expect_text("urn:new", "section:has(> h2:text-is('Metadata')) .rows")
    # This provider has no sign-in URL, so only it can start a sign-in.
    form = console.open_form("Enable sign-in", fields={"Name": "staff"})
    form.get_by_label("Allow IdP-initiated").check()
    form.get_by_role("button", name="Enable sign-in").click()
    console.expect_text(f"/saml/{account.id}/staff")
    console.check_page("provider-saml")
    console.follow("Identity providers")
    console.check_page("providers")
    console.submit("Disable sign-in")
    console.expect_text("No provider is enabled")


def test_provider_lists_exactly_the_roles_that_trust_it(account):
    def create(url: str) -> str:
        return account.iam.create_open_id_connect_provider(Url=url)["OpenIDConnectProviderArn"]

    arn, similar = create("https://ci.example.com"), create("https://ci.example.com/other")
    account.trust("similar", similar)
    account.trust("denied", arn, "Deny")
    names = [f"Job-{number:02}" for number in range(51)]
    for name in names:
        account.trust(name, arn, StringEquals={"ci.example.com:aud": "app"})
    path = f"/provider?name={arn}"
    assert account.pages(path, r'"/role\?name=(.*?)"') == [names[:50], names[50:]]
    assert "Not limited to specific identities" in account.browser.send(path).text


def test_provider_marks_roles_that_any_identity_can_assume(account):
    created = account.iam.create_open_id_connect_provider(Url="https://open.example")
    arn, subject = created["OpenIDConnectProviderArn"], "open.example:sub"
    cases = {
        "open-pattern": {"StringLike": {subject: ["job", "*"]}},
        "open-negated": {"StringNotEquals": {subject: "job"}},
        "open-global": {"StringEquals": {"aws:RequestedRegion": "us-east-1"}},
        "open-optional": {"StringEqualsIfExists": {"open.example:email": "a@example.com"}},
        "limited": {"StringLike": {subject: "job-*"}},
    }
    for name, condition in cases.items():
        account.trust(name, arn, **condition)
    rows = account.browser.send(f"/provider?name={arn}").text.split('"/role?name=')[1:]
    marked = {row.partition('"')[0] for row in rows if "Not limited" in row}
    assert len(rows) == len(cases) and marked == set(cases) - {"limited"}


def test_password_policy(account, console):
    console.follow("Users", "Password policy")
    console.expect_text("Default policy")
    form = console.open_form("Change policy", fields={"Passwords to remember": "3"})
    form.get_by_label("Require a digit").check()
    form.get_by_label("Allow users to change").uncheck()
    console.check_page("password-policy-form")
    run_command(account, form)
    console.reload_until("Must include a digit")
    # Saving keeps the settings that were not edited.
    console.submit("Change policy", fields={"Minimum length": "16"})
    saved = account.iam.get_account_password_policy()["PasswordPolicy"]
    assert {name: value for name, value in saved.items() if value} == {
        "MinimumPasswordLength": 16,
        "PasswordReusePrevention": 3,
        "RequireNumbers": True,
    }
    console.check_page("password-policy")
    console.submit("Delete custom policy")
    console.expect_text("Default policy")


def test_instance_profile(account, console):
    account.iam.create_role(RoleName="web", AssumeRolePolicyDocument=INSTANCE_TRUST)
    console.follow("Roles", "Instance profiles")
    console.submit("Create instance profile", fields={"Name": "a+b@c", "Path": "/apps/"})
    console.submit("Add role", fields={"Role": "web"})
    console.check_page("instance-profile")
    console.follow("Instance profiles")
    console.expect_text("Role web")
    console.check_page("instance-profiles")
    console.follow("a+b@c", "web")
    console.submit("Remove", "Instance profiles")
    console.expect_text("Not in any instance profile")
    console.follow("Instance profiles", "a+b@c")
    console.submit("Delete instance profile")
    assert "a+b@c" not in console.page.inner_text("main")


def test_instance_profiles_are_paged(account):
    names = [f"fleet-{number:02}" for number in range(51)]
    for name in names:
        account.iam.create_instance_profile(InstanceProfileName=name)
    assert account.pages("/instance-profiles", r">(fleet-\d+)</a>") == [names[:50], names[50:]]


def test_menu_lists_only_pages_that_the_user_can_view(account):
    def menu(browser: Browser) -> list[str]:
        links = re.search('<nav aria-label="Main">(.*?)</nav>', browser.send("/").text, re.DOTALL)
        return re.findall('href="(.*?)"', links[1])

    limited = account.sign_in("limited", "iam:ListSAMLProviders", "iam:ListGroups")
    assert menu(limited) == ["/", "/groups", "/providers"]
    assert "/roles" in menu(account.browser) and "/accounts" not in menu(account.browser)
    assert account.browser.send("/accounts").status == 403
    for browser in (limited, account.browser):
        assert {browser.send(path).status for path in menu(browser)} == {200}
