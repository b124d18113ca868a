"""The "Who can do this?" page, in an account of its own."""

import html
import re
import urllib.parse

import pytest

from support.callers import Connection
from support.cluster import ACCOUNT
from support.console import Console
from support.sign_in import PASSWORD, Browser, Page, concurrently, policy
from support.tenant_organization import TenantOrganization
from support.wait import wait_until

pytestmark = pytest.mark.slow

OTHER = "210987654321"
BUCKET = "arn:aws:s3:::who-photos"
LEDGER = "arn:aws:s3:::who-ledger"
OBJECTS = {"Action": "s3:GetObject", "Resource": f"{BUCKET}/*"}
EVERYTHING = {"Action": ["*", "tidegate:*"], "Resource": "*"}
XSS = "<img src=x id=injected>"


class Account:
    def __init__(self, cluster, name: str = "who-can"):
        self.cluster, self.connection = cluster, Connection(cluster)
        self.id, self.keys = cluster.create_account(name)
        self.iam = cluster.client("iam", path="/read-your-writes", keys=self.keys)
        self.arn = f"arn:aws:iam::{self.id}"

    def user(self, name: str, *statements: dict, **options) -> str:
        arn = self.iam.create_user(UserName=name, **options)["User"]["Arn"]
        if statements:
            self.allow(name, *statements)
        return arn

    def allow(self, name: str, *statements: dict) -> None:
        self.iam.put_user_policy(
            UserName=name, PolicyName="own", PolicyDocument=policy(*statements)
        )

    def browser(self, name: str, *statements: dict) -> Browser:
        self.user(name, *statements)
        self.iam.create_login_profile(UserName=name, Password=PASSWORD)
        return Browser(self.cluster).signed_in(name, account=self.id)

    def role(self, name: str, *trust: dict, **options) -> None:
        self.iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(*trust), **options)

    def bucket(self, arn: str, *statements: dict, **block: bool) -> None:
        call, bucket = self.connection.operator.call_ok, {"arn": arn, "account_id": self.id}
        adopted = call("ResourceService/AdoptResource", **bucket)
        claim = bucket | {"claim_id": adopted["resource"]["claim_id"]}
        call("ResourceService/PutPublicAccessBlock", **claim)
        call("ResourceService/PutResourcePolicy", **claim, policy=policy(*statements))
        call("ResourceService/PutPublicAccessBlock", **claim, public_access_block=block)
        self.connection.sync()


@pytest.fixture(scope="module")
def account(shared_cluster) -> Account:
    account = Account(shared_cluster)
    iam = account.iam
    account.user("ada", Path="/eng/")
    iam.create_group(GroupName="viewers")
    iam.put_group_policy(
        GroupName="viewers", PolicyName="view", PolicyDocument=policy(OBJECTS | {"Sid": "View"})
    )
    iam.add_user_to_group(GroupName="viewers", UserName="ada")
    office = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
    account.user("bob", OBJECTS | {"Resource": f"{BUCKET}/reports/*", "Condition": office})
    account.user("writer", OBJECTS | {"Action": "s3:PutObject"})
    account.user("bounded", OBJECTS, PermissionsBoundary="arn:aws:iam::aws:policy/IAMFullAccess")
    denied, named = account.user("denied", OBJECTS), account.user("named")
    ec2 = {"Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}}
    account.role("backup", ec2, Path="/jobs/")
    iam.attach_role_policy(
        RoleName="backup", PolicyArn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    )
    account.bucket(
        BUCKET,
        OBJECTS | {"Sid": "Partner", "Principal": {"AWS": [OTHER, named]}},
        OBJECTS | {"Effect": "Deny", "Principal": {"AWS": denied}},
    )
    return account


@pytest.fixture(scope="module")
def mia(account) -> Browser:
    return account.browser("mia", EVERYTHING)


def ask(browser: Browser, resource: str, **fields: str) -> Page:
    page = browser.send("/who-can?" + urllib.parse.urlencode({"resource": resource} | fields))
    assert page.status == 200, page
    return page


def plain(markup: str) -> str:
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", markup)).split())


def rows(page: Page) -> dict[str, str]:
    """Returns the markup of each row, by the principal's name."""
    found = re.findall(r"<tr>\s*<td>(.*?)</tr>", page.text, re.DOTALL)
    return {plain(re.search("<b>(.*?)</b>", row)[1]): row for row in found}


def links(markup: str, label: str) -> list[str]:
    return [html.unescape(url) for url in re.findall(f'href="([^"]*)">{re.escape(label)}<', markup)]


@pytest.mark.parametrize("resource", ["who-photos", "s3://who-photos/", BUCKET, f"{BUCKET}/*"])
def test_lists_the_readers_of_a_bucket(mia, resource):
    page = ask(mia, resource)
    found = {name: plain(row) for name, row in rows(page).items()}
    assert list(found) == [OTHER, "root", "ada", "bob", "mia", "named", "backup"]
    assert page.heading.startswith("7 principals can read who-photos")
    assert "Allowed s3:GetObject view (inline in group viewers), statement View" in found["ada"]
    assert all(text in found["bob"] for text in ("Conditional", "reports/*", "10.0.0.0/8"))
    assert "If its own account also allows it. Resource policy, statement Partner" in found[OTHER]
    assert "s3:ListBucket" in found["backup"] and "s3:ListBucket" not in found["ada"]


@pytest.mark.parametrize(
    ("resource", "fields", "expected"),
    [
        ("who-photos", {"access": "write"}, ["root", "mia", "writer"]),
        ("who-photos", {"action": "S3:putobject"}, ["root", "mia", "writer"]),
        ("who-photos", {"access": "manage"}, ["root", "mia"]),
        ("who-photos/cat.jpg", {"q": "B"}, ["backup"]),
        ("who-photos/reports/", {"q": "B"}, ["bob", "backup"]),
        ("who-photos", {"action": "*", "q": "er"}, ["writer"]),
        ("", {"action": "iam:CreateUser"}, ["root", "mia"]),
        ("user/new", {"action": "iam:CreateUser"}, ["root", "mia"]),
    ],
)
def test_narrows_the_question(mia, resource, fields, expected):
    page = ask(mia, resource, **fields)
    assert list(rows(page)) == expected
    assert "banner-warning" not in page.text.partition("<h1")[2], page


def test_why_links_lead_to_an_allowed_request(mia):
    for name, row in rows(ask(mia, "who-photos")).items():
        assert links(row, "Why?"), name
        for url in links(row, "Why?"):
            page = mia.send(url)
            expected = "who-photos" if name == OTHER else f"{name} is allowed to"
            assert page.heading.startswith(expected), (url, page)


@pytest.mark.parametrize("is_blocked", [False, True])
def test_public_access(account, mia, is_blocked):
    name = f"who-public-{is_blocked}".lower()
    arn = f"arn:aws:s3:::{name}"
    public = OBJECTS | {"Principal": "*", "Resource": f"{arn}/*"}
    account.bucket(arn, public, restrict_public_buckets=is_blocked)
    page = ask(mia, name, q="nobody")
    assert list(rows(page)) == ([] if is_blocked else ["Anyone", "Any account"])
    assert page.heading.startswith("No one matching" if is_blocked else "Anyone can read")


@pytest.mark.parametrize(
    ("name", "denied", "status", "wording"),
    [
        ("who-tls", {"Bool": {"aws:SecureTransport": "false"}}, "Allowed", "over TLS"),
        ("who-http", {"Bool": {"aws:SecureTransport": "true"}}, "Conditional", "without TLS"),
        (
            "who-office",
            {"NotIpAddress": {"aws:SourceIp": ["10.0.0.0/8", "192.0.2.0/24"]}},
            "Conditional",
            "from an IP address in 10.0.0.0/8, 192.0.2.0/24",
        ),
        # Keys and values that imitate the wording of other conditions.
        (
            "who-fake-list",
            {"StringNotEquals": {"aws:RequestedRegion": "a`, `b"}},
            "Conditional",
            'when the region is "a`, `b"',
        ),
        (
            "who-fake-value",
            {"StringEquals": {"aws:UserAgent": 'a" or over TLS'}},
            "Conditional",
            r'when not StringEquals aws:UserAgent "a\" or over TLS"',
        ),
        (
            "who-fake-key",
            {"Bool": {"aws:SecureTransport/ or over TLS": "false"}},
            "Conditional",
            'when not Bool "aws:SecureTransport/ or over TLS" "false"',
        ),
    ],
)
def test_words_conditions_and_marks_outsiders(account, mia, name, denied, status, wording):
    arn = f"arn:aws:s3:::{name}"
    public = OBJECTS | {"Principal": "*", "Resource": f"{arn}/*"}
    account.bucket(arn, public, public | {"Effect": "Deny", "Condition": denied})
    page = ask(mia, name, q="ada")
    found = rows(page)
    assert f"{status} s3:GetObject Only {wording}." in plain(found["ada"])
    assert page.heading.startswith("Anyone can") == (status == "Allowed")
    outside = [name for name, row in found.items() if "Outside this account" in row]
    assert outside == ["Anyone", "Any account"]


def test_organization_condition_includes_the_accounts_own_users(account, mia):
    arn, member = "arn:aws:s3:::who-org", {"Null": {"aws:PrincipalOrgID": "false"}}
    account.bucket(arn, OBJECTS | {"Principal": "*", "Resource": f"{arn}/*", "Condition": member})
    assert "writer" not in rows(ask(mia, "who-org"))
    account.cluster.client("organizations", keys=account.keys).create_organization()
    assert "Allowed" in rows(ask(mia, "who-org"))["writer"]


def test_trust_follows_unique_ids(account, mia):
    renamed, replaced = account.user("before"), account.user("replaced")
    url = "https://token.actions.githubusercontent.com"
    github = account.iam.create_open_id_connect_provider(Url=url, ClientIDList=["sts"])
    provider, subject = github["OpenIDConnectProviderArn"], {f"{url[8:]}:sub": "repo:acme/shop"}
    account.role(
        "deploy",
        {"Action": "sts:AssumeRole", "Principal": {"AWS": [renamed, replaced]}},
        {
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Principal": {"Federated": provider},
            "Condition": {"StringEquals": subject},
        },
        Path="/ci/",
    )
    account.iam.update_user(UserName="before", NewUserName="after")
    account.iam.delete_user(UserName="replaced")
    account.user("replaced")
    page = ask(mia, "role/DEPLOY")
    assert list(rows(page)) == [provider, "after"]
    assert page.heading == "2 principals can assume deploy"
    assert "repo:acme/shop" in rows(page)[provider]


def test_anyone_on_the_internet_is_listed_first(account, mia):
    gitlab = account.iam.create_open_id_connect_provider(Url="https://gitlab.com")
    statement = {
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": gitlab["OpenIDConnectProviderArn"]},
        "Condition": {"StringLike": {"gitlab.com:sub": "project_path:*"}},
    }
    account.role("open", statement)
    queue = f"{account.arn.replace(':iam::', ':sqs:us-east-1:')}:open"
    document = policy({"Action": "sqs:PurgeQueue", "Resource": queue})
    account.iam.put_role_policy(RoleName="open", PolicyName="own", PolicyDocument=document)
    for page in (ask(mia, "role/open"), ask(mia, queue, action="sqs:PurgeQueue")):
        assert next(iter(rows(page))) == "Anyone on the internet", page
    # The role could read the public buckets of later tests.
    account.iam.delete_role_policy(RoleName="open", PolicyName="own")
    account.iam.delete_role(RoleName="open")


def test_wildcards_in_a_path_do_not_hide_a_role(account, mia):
    account.role("hidden", {"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}, Path="/*/")
    for resource in ("role/hidden", f"{account.arn}:role/*/hidden"):
        page = ask(mia, resource)
        assert page.heading == "1 principal can assume hidden", page
        assert ACCOUNT in "".join(rows(page))


def test_groups_and_policies_are_found_without_their_path(account, mia):
    iam = account.iam
    group = iam.create_group(GroupName="Owners", Path="/teams/")["Group"]["Arn"]
    managed = iam.create_policy(PolicyName="Base", Path="/teams/", PolicyDocument=policy(OBJECTS))
    account.user("steward", {"Action": "iam:*", "Resource": [group, managed["Policy"]["Arn"]]})
    for name, action in (("group/owners", "AddUserToGroup"), ("policy/base", "DeletePolicy")):
        assert "steward" in rows(ask(mia, f"{account.arn}:{name}", action=f"iam:{action}"))


@pytest.mark.parametrize(
    ("resource", "reason"),
    [
        ("who-missing", "is not among this account’s resources"),
        ("who-*", "only if you enter one resource"),
        (f"arn:aws:iam::{ACCOUNT}:role/any", f"belongs to account {ACCOUNT}"),
        (f"arn:aws:sqs:us-east-1:{OTHER}:jobs", f"belongs to account {OTHER}"),
    ],
)
def test_unknown_policy_is_never_reported_as_no_access(mia, resource, reason):
    page = ask(mia, resource)
    assert reason in page.text and "may be able to" in page.heading, page
    assert "Possible" in rows(page)["mia"]
    assert ask(mia, resource, q="nobody").heading.startswith("It is unknown who")


@pytest.mark.parametrize(
    ("resource", "action", "message"),
    [
        ("Who Photos", "", "not a valid bucket name"),
        ("arn:aws", "", "not a valid ARN"),
        ("arn:aws-cn:s3:::who-photos", "", "must start with arn:aws:"),
        ("role/missing", "", "does not exist"),
        (f"arn:aws:iam:us-east-1:{OTHER}:role/backup", "", "has no region"),
        ("who-photos", "s3:GetObjct", "did you mean s3:GetObject?"),
        ("role/backup", "sts:PassRole", "did you mean iam:PassRole?"),
        ("jobs", "sqs:SendMessage", "Enter the ARN of jobs"),
        ("*", "", "Enter an action"),
        (XSS, "", "not a valid bucket name"),
    ],
)
def test_bad_input_is_explained_and_kept(mia, resource, action, message):
    page = ask(mia, resource, action=action)
    assert message in plain(page.text) and XSS not in page.text
    assert f'value="{resource}"' in html.unescape(page.text)


def test_marks_quarantined_and_disabled_users(account, mia):
    send = {"Action": "sqs:SendMessage", "Resource": "*"}
    leaked, _ = account.user("leaked", send), account.user("left", send)
    mia.send("/live", {"Action": "Quarantine", "arn": leaked, "reason": "test", "duration": "1h"})
    assert mia.send("/live", {"Action": "DisableUser", "user": "left", "reason": "test"}).location

    def marks() -> dict:
        found = rows(ask(mia, "", action="sqs:SendMessage"))
        return {name: re.findall('status-error">(.*?)<', row) for name, row in found.items()}

    expected = {"root": [], "mia": [], "leaked": ["Quarantined"], "left": ["Disabled"]}
    wait_until(lambda: marks() == expected, "both users are marked")


def test_pages_through_all_principals(account, mia):
    names = [f"many-{number:02}" for number in range(52)]
    concurrently(4, lambda worker: [account.user(name) for name in names[worker::4]])
    arn = "arn:aws:s3:::who-many"
    account.bucket(arn, OBJECTS | {"Principal": "*", "Resource": f"{arn}/*"})
    first = ask(mia, "who-many", q="many")
    second = mia.send(*links(first.text, "Next page"))
    assert [*rows(first), *rows(second)] == ["Anyone", "Any account", *names]
    assert len(rows(first)) == 50 and not links(second.text, "Next page")


def test_reveals_only_what_the_user_may_read(account):
    details = {"Action": "iam:GetAccountAuthorizationDetails", "Resource": "*"}
    eve = account.browser("eve", details)
    page = ask(eve, "who-photos")
    assert "ada" in rows(page) and "tidegate:GetResource" in page.text
    assert not any(text in page.text for text in (OTHER, "Partner", "Why?"))
    assert "Quarantined principals are not marked" in page.text
    audit = account.browser("auditor", {"Action": "cloudtrail:LookupEvents", "Resource": "*"})
    assert audit.send("/who-can?resource=who-photos").status == 403
    search = "/audit?principal=eve&action=GetAccountAuthorizationDetails&show=all"
    wait_until(lambda: "/event?id=" in audit.send(search).text, "the analysis is audited")


@pytest.fixture(scope="module")
def chains(shared_cluster) -> tuple[Account, Browser]:
    """An account in which `reader` can read a bucket, and `hop` can assume `reader`."""
    account = Account(shared_cluster, "who-chains")

    def trust(*names: str, **condition) -> dict:
        principal = {"AWS": [f"{account.arn}:{name}" if "/" in name else name for name in names]}
        return {"Action": "sts:AssumeRole", "Principal": principal, "Condition": condition}

    read = OBJECTS | {"Resource": f"{LEDGER}/*"}
    for name in ("ada", "careful", "intern"):
        account.user(name)
    account.user("direct", read)
    account.user("denied", {"Effect": "Deny", "Action": "sts:*", "Resource": "*"})
    account.user("editor", {"Action": "iam:UpdateAssumeRolePolicy", "Resource": "*"})
    mfa = trust("user/careful", Bool={"aws:MultiFactorAuthPresent": "true"})
    account.role("hop", trust("user/ada", "user/direct", "user/denied", ACCOUNT), mfa, Path="/x/")
    account.role("reader", trust("role/x/hop"))
    account.role("narrow", trust("user/ada", "user/intern"))
    for role, grant in (("reader", read), ("narrow", read | {"Resource": f"{LEDGER}/2020/*"})):
        account.iam.put_role_policy(RoleName=role, PolicyName=role, PolicyDocument=policy(grant))
    account.bucket(LEDGER, read | {"Action": "s3:PutObject", "Principal": "*"})
    return account, account.browser("mia", EVERYTHING)


def test_lists_access_through_role_chains(chains):
    page = ask(chains[1], LEDGER)
    found = {name: plain(row).replace(" ,", ",") for name, row in rows(page).items()}
    users = ["ada", "careful", "direct", "intern", "mia"]
    assert list(found) == [ACCOUNT, "root", *users, "hop", "narrow", "reader"]
    assert page.heading == "10 principals can read who-ledger"
    chain = "s3:GetObject by assuming hop, then reader"
    # The shorter chain through `narrow` gives only conditional access.
    assert f"Allowed {chain} reader (inline in role reader)" in found["ada"]
    assert all(f"Conditional {chain} That needs" in found[name] for name in ("careful", ACCOUNT))
    assert "by assuming narrow Only for resources that match" in found["intern"]
    assert "by assuming" not in found["direct"]
    assert list(rows(ask(chains[1], LEDGER, q="ada"))) == ["ada"]
    assert list(rows(ask(chains[1], "role/reader"))) == [ACCOUNT, "ada", "careful", "direct", "hop"]


def test_words_the_conditions_of_a_role_chain(account, mia):
    trust = {"Action": "sts:AssumeRole", "Principal": {"AWS": account.user("commuter")}}
    account.role("office", trust | {"Condition": {"IpAddress": {"aws:SourceIp": "10.1.2.3/32"}}})
    grant = policy({"Action": "iam:CreateAccountAlias", "Resource": "*"})
    account.iam.put_role_policy(RoleName="office", PolicyName="own", PolicyDocument=grant)
    row = plain(rows(ask(mia, "", action="iam:CreateAccountAlias"))["commuter"])
    assert "Conditional" in row and 'That needs an allowed IP address, such as "10.1.2.3".' in row


def test_trust_conditions_do_not_hide_outsiders(shared_cluster):
    account, assume = Account(shared_cluster, "who-outsiders"), {"Action": "sts:AssumeRole"}
    browser, arn = account.browser("mia", EVERYTHING), "arn:aws:s3:::who-outsiders"
    account.role("outer", assume | {"Principal": {"AWS": account.id}})
    outer = {"Principal": {"AWS": f"{account.arn}:role/outer"}}
    account.role("inner", assume | outer)
    read = OBJECTS | {"Resource": f"{arn}/*", "Principal": {"AWS": f"{account.arn}:role/inner"}}
    account.bucket(arn, read, read | outer | {"Action": "s3:PutObject"})
    for principal, key, value, expected in (
        ("*", "aws:PrincipalAccount", OTHER, [OTHER]),
        ("*", "aws:PrincipalOrgID", "o-abcdefghij", ["Any account"]),
        (ACCOUNT, "aws:PrincipalArn", f"arn:aws:iam::{ACCOUNT}:role/ci", [ACCOUNT]),
        ("*", "aws:PrincipalAccount", account.id, []),
    ):
        trust = {"Principal": {"AWS": principal}, "Condition": {"StringEquals": {key: value}}}
        document = policy(assume | trust)
        account.iam.update_assume_role_policy(RoleName="outer", PolicyDocument=document)
        for access, chain in (("read", "outer , then inner"), ("write", "outer")):
            found = rows(ask(browser, arn, access=access))
            assert [name for name in found if "Outside this account" in found[name]] == expected
            assert all(f"assuming {chain} That needs" in plain(found[name]) for name in expected)


def test_role_chains_in_a_browser(chains, chromium):
    with Console(chains[0].cluster, chromium, "mia", chains[0].id) as console:
        console.follow("Simulator", "Who can do this?")
        console.submit("Find principals", fields={"Resource": "who-ledger"})
        console.expect_text("by assuming hop, then reader")
        console.check_page("who-can-chains")


def test_applies_scps_and_rcps_without_showing_their_text(chains):
    (account, browser), rcp = chains, "RESOURCE_CONTROL_POLICY"
    org = TenantOrganization(account.connection)
    org.do("EnablePolicyType", RootId=org.root, PolicyType=rcp)
    org.connection.operator.call_ok(
        "AccountService/AddOrganizationMember", account_id=account.id, organization_id=org.id
    )

    def ask_under(denied: str, access: str = "read", **elements) -> dict[str, str]:
        attached = org.deny(account.id, denied, **elements)
        org.connection.sync()
        page = ask(browser, LEDGER, access=access)
        org.do("DetachPolicy", PolicyId=attached, TargetId=account.id)
        assert "999988887777" not in page.text, page
        return {name: plain(row) for name, row in rows(page).items()}

    assert not ask_under("s3:*")
    direct = ["root", "direct", "mia", "narrow", "reader"]
    assert list(ask_under("sts:AssumeRole", kind=rcp, Principal="*")) == direct
    network = {"StringNotEquals": {"aws:SourceVpc": "vpc-999988887777"}}
    assert "Conditional" in ask_under("sts:AssumeRole", Condition=network)["ada"]
    narrow = ask_under("s3:GetObject", Condition=network)["narrow"]
    assert "2020/*" in narrow and "policies limit this access" in narrow
    partner = {"StringNotEquals": {"aws:PrincipalAccount": "999988887777"}}
    found = ask_under("s3:*", "write", kind=rcp, Principal="*", Condition=partner)
    assert list(found) == ["Any account"] and "Conditional" in found["Any account"]

    plaintext = {"BoolIfExists": {"aws:SecureTransport": "false"}}
    for condition in ({"Bool": {"aws:SecureTransport": "true"}}, plaintext | network):
        row = ask_under("s3:*", Condition=condition)["direct"]
        assert "Conditional" in row and "policies limit this access" in row and "TLS" not in row
    for elements in ({}, {"kind": rcp, "Principal": "*"}):
        found = ask_under("s3:*", Condition=plaintext, **elements)
        assert "Allowed s3:GetObject Only over TLS." in found["direct"]
        assert "Allowed" in found["ada"] and "Conditional" in found["narrow"]
        assert not any("policies limit this access" in row for row in found.values())


def test_in_a_browser(account, mia, chromium):
    with Console(account.cluster, chromium, "mia", account.id) as console:
        console.follow("Simulator", "Who can do this?")
        console.check_page("who-can-empty")
        console.submit("Find principals", fields={"Resource": "who-photos"})
        console.expect_text("can read who-photos", "h1")
        console.check_page("who-can")
        console.follow("backup", "Who can assume it?")
        console.expect_text("ec2.amazonaws.com")
        console.follow("Resources", "who-photos", "Who has access?")
        console.expect_text("can read who-photos", "h1")
        console.follow("Home", "Find out who has access")
        console.expect_text("Who can read who-photos?")


def test_uses_the_owner_of_a_registered_bucket(shared_cluster):
    account, arn = Account(shared_cluster, "who-can-owner"), "arn:aws:s3:::who-owned"
    read = {"Action": "s3:GetObject", "Resource": "*"}
    elsewhere = {"StringNotEquals": {"s3:ResourceAccount": account.id}}
    account.user("deploy", read | {"Condition": elsewhere})
    account.bucket(arn, read | {"Resource": f"{arn}/*", "Principal": {"AWS": OTHER}})
    browser = account.browser("mia", EVERYTHING)
    assert "deploy" not in rows(ask(browser, "who-owned"))
    page = ask(browser, "who-unregistered")
    assert "deploy" in rows(page) and "assumes that it is this account" in page.text
