"""The federation endpoint: sign-in links for temporary credentials."""

import itertools
import json
import tomllib
import urllib.parse
import urllib.request

import pytest

from support.aws import current_step, one_time_code
from support.cluster import dev_cluster
from support.console import Console
from support.sign_in import Browser, ConsoleCluster, Page, concurrently, policy
from support.wait import wait_until

pytestmark = pytest.mark.replicated


EVERYTHING = {"Action": ["*", "tidegate:*"], "Resource": "*"}
NUMBERS = itertools.count()


class Broker:
    """A new account, with a user `broker` who can assume its role `admin`."""

    def __init__(self, cluster: ConsoleCluster):
        self.cluster = cluster
        self.account, self.root_keys = cluster.create_account(f"broker{next(NUMBERS)}")
        self.iam = cluster.client("iam", keys=self.root_keys, path="/read-your-writes")
        self.user = self.iam.create_user(UserName="broker")["User"]["Arn"]
        own = {"PolicyName": "all", "PolicyDocument": policy(EVERYTHING)}
        self.iam.put_user_policy(UserName="broker", **own)
        actions = ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"]
        trust = {"Action": actions, "Principal": {"AWS": self.account}}
        role = self.iam.create_role(
            RoleName="admin", Path="/team/", AssumeRolePolicyDocument=policy(trust)
        )
        self.role = role["Role"]["Arn"]
        self.iam.put_role_policy(RoleName="admin", **own)
        self.key = self.iam.create_access_key(UserName="broker")["AccessKey"]
        self.sts = cluster.client_for("sts", self.key, path="/read-your-writes")

    def assume(self, sts=None, **more) -> dict:
        request = {"RoleArn": self.role, "RoleSessionName": "grace"} | more
        return (sts or self.sts).assume_role(**request)["Credentials"]

    def federate(self) -> dict:
        return self.sts.get_federation_token(Name="grace", Policy=policy(EVERYTHING))["Credentials"]

    def tidegate(self, *args):
        """Runs the CLI at n1 as the account's root user."""
        text = self.cluster.profile_path.read_text()
        for old, new in zip(self.cluster.keys, self.root_keys, strict=True):
            text = text.replace(old, new)
        profile = self.cluster.data / f"{self.account}.toml"
        profile.write_text(text)
        env = {"TIDEGATE_PROFILE": str(profile)}
        output = self.cluster.tidegate(*args, "-o", "json", "--at", "n1", env=env).stdout
        return json.JSONDecoder().raw_decode(output)[0]

    def request_token(self, credentials: dict, node="n1", post=False, **more) -> Page:
        session = {
            "sessionId": credentials["AccessKeyId"],
            "sessionKey": credentials["SecretAccessKey"],
            "sessionToken": credentials.get("SessionToken", ""),
        }
        fields = {"Action": "getSigninToken", "Session": json.dumps(session)} | more
        client = Browser(self.cluster, node)
        if post:
            return client.send("/federation", fields, origin=None)
        return client.send("/federation?" + urllib.parse.urlencode(fields), origin=None)

    def token(self, credentials: dict | None = None, **options) -> str:
        page = self.request_token(credentials or self.assume(), **options)
        assert page.status == 200, page
        return json.loads(page.text)["SigninToken"]

    def signed_in(self, credentials: dict | None = None, **options) -> Browser:
        browser = Browser(self.cluster)
        page = browser.send(link(self.token(credentials, **options)))
        assert page.location == "/", page
        return browser

    def records(self, event: str) -> list[dict]:
        return self.tidegate("audit", "search", "--event", event).get("Records", [])


def link(token: str, **more) -> str:
    return "/federation?" + urllib.parse.urlencode({"Action": "login", "SigninToken": token} | more)


@pytest.fixture
def broker(shared_cluster) -> Broker:
    return Broker(shared_cluster)


@pytest.fixture(scope="module")
def shared_broker(shared_cluster) -> Broker:
    """For tests that do not change the user, the role or the controls."""
    return Broker(shared_cluster)


@pytest.mark.parametrize(("node", "post"), [("n1", False), ("n5", False), ("n5", True)])
def test_link_signs_in(shared_broker, node, post):
    token = shared_broker.token(node=node, post=post, SessionDuration=43200, SessionType="json")
    browser = Browser(shared_broker.cluster, node)
    assert browser.send(link(token, Destination="/users")).location == "/users"
    assert "broker" in browser.send("/users").text
    assert browser.send("/").heading == "Signed in as admin/grace"


def test_token_works_once(shared_broker):
    url, cluster = link(shared_broker.token()), shared_broker.cluster
    pages = concurrently(5, lambda n: Browser(cluster, f"n{n + 1}").send(url))
    assert sorted(page.status for page in pages) == [303, 403, 403, 403, 403], pages
    assert "already been used" in Browser(cluster).send(url).text


def test_rejects_other_credentials_and_parameters(shared_broker):
    broker, good = shared_broker, shared_broker.assume()
    for credentials in (
        broker.key,
        broker.sts.get_session_token()["Credentials"],
        good | {"SecretAccessKey": "wrong"},
        good | {"AccessKeyId": broker.assume()["AccessKeyId"]},
        good | {"SessionToken": good["SessionToken"][4:]},
    ):
        page = broker.request_token(credentials)
        assert page.status == 403 and "SigninToken" not in json.loads(page.text), page
    chained = broker.assume(broker.cluster.client_for("sts", good))
    durations = [(good, 899), (good, 43201), (good, "x"), (chained, 900), (broker.federate(), 900)]
    for credentials, seconds in durations:
        page = broker.request_token(credentials, SessionDuration=seconds)
        assert page.status == 400 and "SessionDuration" in page.text, page
    assert broker.token(chained)
    assert broker.request_token(good, Session="{").status == 400
    assert broker.request_token(good, Action="other").status == 400
    assert Browser(broker.cluster).send(link(good["SessionToken"])).status == 403


def test_destination_stays_in_the_console(shared_broker):
    for destination, expected in {
        shared_broker.cluster.console_url() + "/roles?a=b": "/roles?a=b",
        "https://console.aws.amazon.com/iam/home#/roles/details/admin": "/role?name=admin",
        "https://eu-west-1.console.aws.amazon.com/console/home?region=eu-west-1": "/",
        "https://evil.example/users": "/",
        "//evil.example": "/",
    }.items():
        url = link(shared_broker.token(), Destination=destination, Issuer="https://evil.example")
        assert Browser(shared_broker.cluster).send(url).location == expected


def test_session_keeps_policies_tags_and_address_restrictions(shared_broker):
    conditions = {
        "IpAddress": {"aws:SourceIp": "127.0.0.1"},
        "StringEquals": {"aws:PrincipalTag/team": "red", "aws:SourceIdentity": "grace"},
    }
    credentials = shared_broker.assume(
        Policy=policy({"Action": "iam:ListUsers", "Resource": "*", "Condition": conditions}),
        Tags=[{"Key": "team", "Value": "red"}],
        SourceIdentity="grace",
    )
    browser = shared_broker.signed_in(credentials)
    assert (browser.send("/users").status, browser.send("/roles").status) == (200, 403)
    browser.address = "127.0.0.2"
    assert browser.send("/users").status == 403


def test_federated_user_gains_nothing(shared_broker):
    browser = shared_broker.signed_in(shared_broker.federate())
    home = browser.send("/").text
    assert "cannot call IAM" in home and 'href="/users"' not in home
    assert browser.send("/audit").status == 200
    users = browser.send("/users")
    assert users.status == 403 and "cannot call IAM" in users.text
    assert browser.send("/groups", {"Action": "CreateGroup", "GroupName": "g"}).status != 303
    assert shared_broker.iam.list_groups()["Groups"] == []
    for path in ("/me/password", "/me/app", "/me/passkey"):
        assert browser.send(path).status == 403, path


def test_session_cannot_authorize_the_command_line(shared_broker):
    query = {
        "client_id": "arn:aws:signin:::devtools/same-device",
        "redirect_uri": "http://127.0.0.1:1/oauth/callback",
        "code_challenge": "c" * 43,
        "code_challenge_method": "S256",
        "response_type": "code",
        "state": "s",
    }
    page = shared_broker.signed_in().send("/v1/authorize?" + urllib.parse.urlencode(query))
    assert page.status == 403 and "sign-in link" in page.text, page


@pytest.mark.parametrize("cause", ["role", "user", "key", "session", "revoke", "disable"])
def test_session_and_unused_link_end_with_their_source(broker, cause):
    credentials = broker.assume()
    browser, unused = broker.signed_in(credentials), link(broker.token(credentials))
    assert browser.is_signed_in()
    targets = {
        "role": broker.role,
        "user": broker.user,
        "key": broker.key["AccessKeyId"],
        "session": credentials["AccessKeyId"],
    }
    if cause == "revoke":
        broker.tidegate("quarantine", "revoke-sessions", broker.role)
    elif cause == "disable":
        broker.tidegate("user", "disable", "broker", "--reason", "test", "--wait")
    else:
        added = broker.tidegate("quarantine", "add", targets[cause], "--reason", "test")
    assert not browser.is_signed_in()
    assert Browser(broker.cluster).send(unused).status == 403
    assert broker.request_token(credentials).status == 403
    if cause in targets:
        broker.tidegate("quarantine", "lift", added["accepted"]["quarantine_id"], "--wait")
        assert not browser.is_signed_in()


def test_role_in_another_account_depends_on_its_user(broker, shared_broker):
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": broker.account}})
    role = shared_broker.iam.create_role(RoleName="guest", AssumeRolePolicyDocument=trust)["Role"]
    credentials = broker.assume(RoleArn=role["Arn"])
    browser = broker.signed_in(credentials)
    broker.tidegate("user", "set", "broker", "--type", "service", "--wait")
    assert not browser.is_signed_in()
    broker.tidegate("user", "set", "broker", "--type", "human", "--wait")
    assert not browser.is_signed_in()
    browser = broker.signed_in(credentials)
    broker.tidegate("user", "require-mfa", "broker", "--wait")
    assert not browser.is_signed_in()
    assert "requires MFA" in broker.request_token(credentials).text
    broker.tidegate("user", "require-mfa", "broker", "--clear", "--wait")
    assert not browser.is_signed_in()
    browser = broker.signed_in(credentials)
    added = broker.tidegate("quarantine", "add", broker.user, "--reason", "test")
    assert not browser.is_signed_in()
    broker.tidegate("quarantine", "lift", added["accepted"]["quarantine_id"], "--wait")
    assert not browser.is_signed_in()
    assert broker.signed_in(credentials).is_signed_in()


def test_administrator_lists_and_revokes_the_session(broker):
    browser = broker.signed_in()
    (session,) = broker.tidegate("sign-in", "sessions", "--role", "admin")["sessions"]
    assert session["subject"] == "grace"
    broker.tidegate("sign-in", "revoke", "--role", "admin", "--wait")
    assert not browser.is_signed_in()


def test_service_user_cannot_sign_in(broker):
    browser = broker.signed_in()
    broker.tidegate("user", "set", "broker", "--type", "service", "--wait")
    assert not browser.is_signed_in()
    for credentials in (broker.assume(), broker.federate()):
        assert "service user" in broker.request_token(credentials).text


def test_required_mfa(broker):
    device = broker.iam.create_virtual_mfa_device(VirtualMFADeviceName="phone")["VirtualMFADevice"]
    serial, seed, step = device["SerialNumber"], device["Base32StringSeed"], current_step()
    broker.iam.enable_mfa_device(
        UserName="broker",
        SerialNumber=serial,
        AuthenticationCode1=one_time_code(seed, step - 1),
        AuthenticationCode2=one_time_code(seed, step),
    )
    with_mfa = broker.assume(SerialNumber=serial, TokenCode=one_time_code(seed, step + 1))
    browser = broker.signed_in()
    broker.tidegate("compliance", "controls", "set", "--require-mfa", "true", "--yes", "--wait")
    assert not browser.is_signed_in()
    for credentials in (broker.assume(), broker.federate()):
        assert "requires MFA" in broker.request_token(credentials).text
    assert broker.signed_in(with_mfa).is_signed_in()


def test_tokens_are_rate_limited(shared_broker):
    credentials = shared_broker.assume()
    # The limit of 60 applies to a fixed window, and these requests can span two.
    assert any(shared_broker.request_token(credentials).status == 429 for _ in range(121))
    assert shared_broker.token()


def test_login_never_silently_replaces_a_session(shared_broker):
    browser = shared_broker.signed_in()
    old, token = browser.at("n1"), shared_broker.token(shared_broker.federate())
    page = browser.send(link(token, Destination="/audit"))
    assert page.heading == "Replace your current session?" and "set-cookie" not in page.headers
    # Browsers send no session cookie with another site's form.
    foreign = {"origin": "https://evil.example", "cookie": None}
    posted = browser.send("/federation", page.hidden | {"Action": "login"}, **foreign)
    assert posted.heading == "Sign in with this link?" and "set-cookie" not in posted.headers
    embedded = browser.send(link(token), cookie=None, sec_fetch_dest="image")
    assert embedded.heading == "Sign in with this link?" and "set-cookie" not in embedded.headers
    assert browser.send("/signin/federation", page.hidden, **foreign).status == 403
    assert browser.send("/signin/federation", page.hidden).location == "/audit"
    assert browser.send("/").heading == "Signed in as grace" and not old.is_signed_in()


def test_logout(shared_broker):
    browser, token = shared_broker.signed_in(), shared_broker.token()
    page = browser.send("/federation?Action=logout&redirect_uri=https://evil.example")
    assert page.heading == "Sign out?" and browser.is_signed_in()
    # The link that `aws-vault login --auto-logout` prints.
    login = "https://us-east-1.signin.aws.amazon.com" + link(token, Issuer="aws-vault")
    query = urllib.parse.urlencode({"Action": "logout", "redirect_uri": login})
    location = browser.send(f"/oauth?{query}").location
    assert location.startswith("/federation?Action=login&")
    assert browser.send(location).hidden["SigninToken"] == token
    stolen = browser.at("n1")
    browser.send("/signout", {})
    assert not stolen.is_signed_in()
    assert browser.send("/federation?Action=logout").location == "/signin?why=out"


def test_confirmation_pages(shared_broker, chromium):
    cluster, token = shared_broker.cluster, shared_broker.token()
    with Console(cluster, chromium, cluster.create_user("broker-visitor", "*")) as console:
        referrers, page = [], console.page
        page.on("request", lambda request: referrers.append(request.headers.get("referer", "")))
        for button in ("Cancel", "Sign in"):
            page.goto(link(token))
            console.expect_text("user/broker-visitor")
            console.expect_text("assumed-role/admin/grace")
            with page.expect_navigation():
                page.get_by_role("button", name=button).click()
        console.expect_text("Signed in as admin/grace")
        console.check_page("broker-home")
        page.goto(link(shared_broker.token()))
        console.check_page("broker-replace")
        assert referrers and not any("SigninToken" in referrer for referrer in referrers)
        page.goto("/federation?Action=logout")
        console.check_page("broker-sign-out")
        page.get_by_role("button", name="Sign out").click()
        console.expect_text("You are signed out")


def test_expiration_audit_and_secrecy(tidegate):
    options = {"log": "info,openraft=off,tidegate=trace", "args": ["--in-memory"]}
    with dev_cluster(tidegate, cls=ConsoleCluster, **options) as cluster:
        broker = Broker(cluster)
        credentials = broker.assume(DurationSeconds=1500)
        tokens = [broker.token(credentials, node="n5") for _ in range(2)]
        browser = Browser(cluster, "n5")
        wrong = credentials | {"SecretAccessKey": credentials["SecretAccessKey"] + "x"}
        pages = [
            broker.request_token(wrong, node="n5"),
            broker.request_token(credentials, Session=json.dumps(credentials["SessionToken"])),
            browser.send(link(tokens[0], Issuer="https://broker.example/start?state=1")),
            browser.send(link(tokens[0])),
            browser.send(link(tokens[1] + "x")),
        ]
        assert [page.status for page in pages] == [403, 400, 303, 403, 403]
        assert {page.headers["referrer-policy"] for page in pages} == {"strict-origin"}

        short = broker.signed_in(credentials, SessionDuration=900)
        long = broker.signed_in(credentials, SessionDuration=43200)
        for expected in [(True, True), (False, True)]:
            cluster.advance_clock(480)
            assert (short.is_signed_in(), long.is_signed_in()) == expected
        pages.append(Browser(cluster).send(link(tokens[1])))
        assert "has expired" in pages[-1].text
        cluster.advance_clock(600)
        assert not long.is_signed_in()

        def recorded(event: str, failed: bool) -> list[dict]:
            def find():
                return [r for r in broker.records(event) if ("errorMessage" in r) == failed]

            return wait_until(find, f"a record of {event} with {failed=}")

        results = itertools.product(("GetSigninToken", "ConsoleLogin"), (False, True))
        records = [record for result in results for record in recorded(*result)]
        assert {r["userIdentity"]["accessKeyId"] for r in records} == {credentials["AccessKeyId"]}
        wait_until(
            lambda: '"https://broker.example/start"' in json.dumps(broker.records("ConsoleLogin")),
            "the issuer is recorded",
        )

        metrics = [
            urllib.request.urlopen(f"http://{config['listen']['metrics']}/metrics").read().decode()
            for config in (tomllib.loads(p.read_text()) for p in cluster.data.glob("n?.toml"))
        ]
        responses = [f"{page.headers}{page.text}" for page in pages]
        seen = "".join([cluster.log.read_text(), json.dumps(records), *metrics, *responses])
        assert "DEBUG" in seen
        for secret in (credentials["SecretAccessKey"], credentials["SessionToken"], *tokens):
            for text in (secret, urllib.parse.quote_plus(secret)):
                assert text[16:40] not in seen
