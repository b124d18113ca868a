"""The home page's findings: outside access, and administrators without MFA."""

import html
import re

import pytest

from support.audit import lookup_events
from support.callers import Connection
from support.cluster import ACCOUNT
from support.console import Console
from support.gateway import Tenant
from support.sign_in import PASSWORD, Browser, policy
from support.wait import wait_until

GITHUB = "token.actions.githubusercontent.com"
OUTSIDE, ADMINISTRATORS = "Public or outside access", "Administrators without MFA"
READ_ALL = {
    "Action": ["iam:Get*", "iam:List*", "iam:GenerateCredentialReport", "tidegate:*Resource*"]
}


class Account(Tenant):
    def login(self, name: str, *statements: dict) -> str:
        self.iam.create_user(UserName=name)
        if statements:
            document = policy(*({"Resource": "*"} | statement for statement in statements))
            self.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document)
        self.iam.create_login_profile(UserName=name, Password=PASSWORD)
        return name

    def browser(self, name: str, *statements: dict) -> Browser:
        return Browser(self.cluster).signed_in(self.login(name, *statements), account=self.id)

    def trusting(self, name: str, principal, **more) -> str:
        trust = policy({"Action": "sts:AssumeRole", "Principal": principal} | more)
        return self.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]

    def share(self, name: str, principal, **block: bool) -> None:
        arn, connection = f"arn:aws:s3:::{name}", Connection(self.cluster)
        call, bucket = connection.operator.call_ok, {"arn": arn, "account_id": self.id}
        adopted = call("ResourceService/AdoptResource", **bucket)
        claim = bucket | {"claim_id": adopted["resource"]["claim_id"]}
        read = {"Principal": principal, "Action": "s3:GetObject", "Resource": f"{arn}/*"}
        call("ResourceService/PutPublicAccessBlock", **claim, public_access_block=block)
        call("ResourceService/PutResourcePolicy", **claim, policy=policy(read))
        connection.sync()


@pytest.fixture(scope="module")
def account(shared_cluster) -> Account:
    account = Account(shared_cluster)
    iam, own = account.iam, {"AWS": account.id}
    account.share("attention-site", "*")
    account.share("attention-blocked", "*", restrict_public_buckets=True)
    account.share("attention-shared", {"AWS": ACCOUNT})
    account.share("attention-private", own)
    account.share("attention-cdn", {"Service": "cloudfront.amazonaws.com"})
    account.trusting("open", {"AWS": "*"})
    external_id = {"StringEquals": {"sts:ExternalId": "x"}}
    account.trusting("vendor", {"AWS": ACCOUNT}, Condition=external_id)
    account.trusting("service", {"Service": "ec2.amazonaws.com"})
    provider = iam.create_open_id_connect_provider(Url=f"https://{GITHUB}", ClientIDList=["sts"])
    account.trusting(
        "ci",
        {"Federated": provider["OpenIDConnectProviderArn"]},
        Action="sts:AssumeRoleWithWebIdentity",
        Condition={"StringLike": {f"{GITHUB}:sub": "repo:example/shop:*"}},
    )
    admin = account.trusting("admin", own)
    iam.attach_role_policy(
        RoleName="admin", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess"
    )
    account.login("boss", {"Action": "*"})
    account.login("climber", {"Action": "sts:AssumeRole", "Resource": admin})
    account.login("clerk", {"Action": "s3:GetObject"})
    return account


def findings(browser: Browser, path: str = "/attention") -> dict[str, str]:
    """Returns the text of each row by its label."""
    section = re.search("(?s)<h2>Needs attention</h2>(.*?)</section>", browser.send(path).text)[1]
    rows = re.findall(r"(?s)<li>\s*<[ab].*?>(.*?)</[ab]>(.*?)</li>", section)
    plain = lambda markup: " ".join(html.unescape(re.sub("<[^>]*>", "", markup)).split())  # noqa: E731
    return {plain(label): plain(text) for label, text in rows}


def test_findings(account):
    found = findings(account.browser("auditor", READ_ALL))
    assert {name: text.split(".")[0] for name, text in found.items()} == {
        "attention-site": "Public",
        "open": "Public",
        "attention-shared": "Outside access",
        "attention-cdn": "Outside access",
        "vendor": "Outside access",
        "ci": "Outside access",
        "Root user": "No MFA",
        "boss": "No MFA",
        "climber": "No MFA",
    }, found
    assert f"account {ACCOUNT} (with conditions)" in found["vendor"]
    assert "outsiders through cloudfront.amazonaws.com" in found["attention-cdn"]
    assert found["open"] == "Public. Role open to any account."


def test_home_page_leads_with_findings(account, chromium):
    user = account.login("mia", {"Action": ["*", "tidegate:*"]})
    with Console(account.cluster, chromium, user, account=account.id) as console:
        assert console.page.locator("main h2").first.inner_text() == "Needs attention"
        console.reload_until("attention-site")
        console.check_page("home-findings")
        console.follow("Run the full check")
        console.check_page("attention")
        console.follow("vendor")


@pytest.mark.parametrize(
    ("denied", "unchecked"),
    [
        (None, []),
        ("iam:GetAccountAuthorizationDetails", [OUTSIDE, ADMINISTRATORS]),
        ("tidegate:ListResources", [OUTSIDE]),
        ("tidegate:GetResource", [OUTSIDE]),
        ("iam:GetCredentialReport", [ADMINISTRATORS]),
    ],
)
def test_a_missing_permission_is_reported_but_not_attempted(shared_cluster, denied, unchecked):
    account = Account(shared_cluster)
    denies = [{"Effect": "Deny", "Action": denied}] if denied else []
    browser = account.browser("viewer", READ_ALL, *denies, {"Action": "iam:CreateGroup"})
    found = findings(browser)
    assert [name for name, text in found.items() if "Not checked" in text] == unchecked
    assert all(denied in found[name] for name in unchecked)
    assert ("None found" in found[OUTSIDE]) == (OUTSIDE not in unchecked)
    assert ("Root user" in found) == (ADMINISTRATORS not in unchecked)
    findings(browser, "/")
    browser.send("/groups", {"Action": "CreateGroup", "GroupName": "last"})

    def events() -> list[dict] | None:
        found = lookup_events(shared_cluster, keys=account.root.keys)
        return found if any(event["EventName"] == "CreateGroup" for event in found) else None

    recorded = wait_until(events, "the last request is in the audit log")
    assert not [event for event in recorded if "AccessDenied" in event["CloudTrailEvent"]]
    names = [event["EventName"] for event in recorded]
    assert names.count("GetAccountAuthorizationDetails") <= 2 and "GetResource" not in names
