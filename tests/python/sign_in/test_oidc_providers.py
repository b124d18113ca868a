"""OIDC providers as they are: groups at userinfo, methods of client authentication, and names."""

import base64
import contextlib
import html
import json
import pathlib
import urllib.parse
import uuid

import httpx
import pytest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from tidegate import Client

from support.aws import error_code
from support.cluster import ACCOUNT, dev_cluster
from support.login_client import LoginClient, session_client
from support.real_oidc import SECRET, check_real_provider, secret_option, wait_for_discovery
from support.sign_in import Browser, ConsoleCluster, Page, policy
from support.storage import Provider
from support.tools import REPOSITORY, free_port, require

ACTION = "sts:AssumeRoleWithWebIdentity"
ACCESS_TOKEN = "an-access-token"
BASIC, POST = "client_secret_basic", "client_secret_post"


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster) as cluster:
        yield cluster
        records = cluster.tidegate_json("audit", "search", "--limit", "1000")
        logged = json.dumps(records) + cluster.log.read_text()
        assert "hush" not in logged and ACCESS_TOKEN not in logged


def respond(handler, status: int, body: dict | str, **headers) -> None:
    encoded = (body if isinstance(body, str) else json.dumps(body)).encode()
    handler.send_response(status)
    for name, value in (headers | {"content-length": len(encoded)}).items():
        handler.send_header(name.replace("_", "-"), value)
    handler.end_headers()
    handler.wfile.write(encoded)


class StrictProvider(Provider):
    """A provider that accepts only its client's `method`, and serves `userinfo`.

    `metadata` is added to its discovery document, and `attempts` lists the methods that were tried.
    """

    def __init__(self):
        super().__init__()
        self.method, self.attempts = "none", []
        self.metadata = {"userinfo_endpoint": f"{self.url}/userinfo"}
        self.userinfo = 200, {"sub": "ada", "groups": ["staff"]}, {}
        handler = self.server.RequestHandlerClass
        serve_documents = handler.do_GET
        handler.do_POST = lambda request: self.redeem(request)
        handler.do_GET = lambda request: (
            self.serve_userinfo if request.path == "/userinfo" else serve_documents
        )(request)

    def discovery(self):
        return super().discovery() | self.metadata

    def redeem(self, request) -> None:
        body = request.rfile.read(int(request.headers["content-length"])).decode()
        form = dict(urllib.parse.parse_qsl(body))
        if header := request.headers["authorization"]:
            pair = base64.b64decode(header.removeprefix("Basic ")).decode().split(":")
            method, (client, secret) = BASIC, map(urllib.parse.unquote_plus, pair)
        else:
            client, secret = form["client_id"], form.get("client_secret")
            method = POST if secret else "none"
        self.attempts.append(method)
        if (method, client) != (self.method, "tide") or secret not in (None, SECRET):
            description = f"<b>{secret}\x1b is wrong" + "." * 2000
            respond(request, 401, {"error": "invalid_client", "error_description": description})
        else:
            respond(request, 200, {"id_token": form["code"], "access_token": ACCESS_TOKEN})

    def serve_userinfo(self, request) -> None:
        self.requests.append(request.path)
        assert request.headers["authorization"] == f"Bearer {ACCESS_TOKEN}"
        status, body, headers = self.userinfo
        respond(request, status, body, **headers)

    def enable(self, cluster, *options) -> None:
        self.cluster, self.alias = cluster, uuid.uuid4().hex
        self.arn = super().enable(cluster, self.alias, "--scopes", "groups", *options)

    def visit(self, browser: Browser | None = None, groups=None, **claims) -> Page:
        browser = browser or Browser(self.cluster)
        return self.sign_in(browser, ACCOUNT, self.alias, groups, **{"sub": "ada"} | claims)

    def create_role(self, allow: dict, deny: dict | None = None) -> str:
        """Creates a role whose trust policy has the conditions `allow` and `deny`."""
        statement = {"Action": ACTION, "Principal": {"Federated": self.arn}}
        statements = [statement | {"Condition": allow}]
        if deny:
            statements.append(statement | {"Effect": "Deny", "Condition": deny})
        role = {"RoleName": uuid.uuid4().hex, "AssumeRolePolicyDocument": policy(*statements)}
        return self.cluster.iam.create_role(**role)["Role"]["Arn"]


@pytest.fixture
def provider(cluster):
    with contextlib.closing(StrictProvider()) as provider:
        yield provider
    for enabled in cluster.tidegate_json("sign-in", "settings").get("providers", []):
        cluster.tidegate("sign-in", "delete-provider", enabled["name"])


def provider_error(cluster, *texts: str) -> dict:
    return cluster.wait_for_record("ConsoleLogin", "providerError", *texts)


def administrator(cluster) -> Browser:
    name = cluster.create_user(uuid.uuid4().hex, "iam:*", "tidegate:*", "cloudtrail:*")
    return Browser(cluster).signed_in(name)


def test_groups_at_userinfo(cluster, provider):
    provider.enable(cluster)
    assert "no role in this account" in provider.visit().text
    assert "/userinfo" not in provider.requests

    admin, address = administrator(cluster), f"/provider?name={provider.arn}"
    form = {"Action": "PutSignInProvider", "name": provider.alias, "arn": provider.arn}
    form |= {"client_id": "tide", "scopes": "groups", "userinfo": "on"}
    assert admin.send(address, form).location
    assert "also reads groups" in admin.send(address).text
    cluster.wait_for_record("PutSignInProvider", provider.alias, '"userinfo": true')
    assert provider.visit().status == 303
    assert provider.visit(groups=["guests"]).status == 403, "a signed claim is not replaced"


def test_role_choice_keeps_the_userinfo_of_its_own_token(cluster, provider):
    provider.enable(cluster, "--userinfo")
    role = provider.create_role({}, {"StringEquals": {f"{provider.name}:groups": "banned"}})
    browser, path = Browser(cluster), f"/signin/oidc/{ACCOUNT}/{provider.alias}"
    earlier = provider.visit(browser, jti="1").hidden
    page = provider.visit(browser, jti="2")
    assert page.heading == "Choose a role" and ACCESS_TOKEN not in page.text
    form = page.hidden | {"role": role}
    for replaced in ("", earlier["userinfo"]):
        assert browser.send(path, form | {"userinfo": replaced}).status == 403
    assert browser.send(path, form).status == 303


def test_userinfo_supplies_no_privileges(cluster, provider):
    provider.enable(cluster, "--userinfo")
    provider.create_role({"ForAnyValue:StringEquals": {f"{provider.name}:amr": "mfa"}})
    provider.create_role({"StringEquals": {"aws:RequestTag/team": "ops"}})
    provider.create_role({}, {"StringEquals": {f"{provider.name}:department": "sales"}})
    tags = {"https://aws.amazon.com/tags": {"principal_tags": {"team": ["ops"]}}}
    provider.userinfo = 200, {"sub": "ada", "amr": ["mfa"], "department": "sales"} | tags, {}
    assert "no role in this account" in provider.visit().text
    cluster.wait_for_record("ConsoleLogin", provider.arn, "unusable claims", "department")


def test_failed_userinfo_refuses_the_sign_in(cluster, provider):
    provider.enable(cluster, "--userinfo")
    challenge = f'Bearer error="insufficient_scope", error_description="{ACCESS_TOKEN}"'
    for reason, response in {
        "sub claim differs": (200, {"sub": "eve", "groups": ["staff"]}, {}),
        "not a JSON object": (200, "<html>", {}),
        "exceeds 32 KiB": (200, {"sub": "ada", "padding": "x" * 40_000}, {}),
        "too large": (200, "x" * 300_000, {}),
        "application/jwt": (200, provider.token(), {"content_type": "application/jwt"}),
        "insufficient_scope": (403, "", {"www_authenticate": challenge}),
        "HTTP 302": (302, "", {"location": f"{provider.url}/keys"}),
    }.items():
        provider.userinfo = response
        # The token alone would be enough for the role.
        page = provider.visit(groups=["staff"])
        assert page.status == 403 and reason not in page.text, page
        assert provider_error(cluster, provider.arn, reason)["userIdentity"]["userName"] == "ada"


def test_only_administrators_learn_why_a_private_token_endpoint_failed(cluster, provider):
    provider.metadata = {"token_endpoint": "https://192.168.1.10/token"}
    provider.enable(cluster)
    page = provider.visit()
    assert page.status == 403 and "192.168" not in page.text and "private_" not in page.text, page
    provider_error(cluster, "token endpoint", "federation.private_providers")


def test_userinfo_url_is_checked(cluster, provider):
    provider.metadata = {"userinfo_endpoint": "https://169.254.169.254/userinfo"}
    provider.enable(cluster, "--userinfo")
    assert provider.visit(groups=["staff"]).status == 403
    provider_error(cluster, provider.arn, "permitted address")
    for url in (None, "http://idp.example.com/userinfo"):
        provider.metadata = {"userinfo_endpoint": url}
        args = "put-provider", "other", provider.arn, "--client-id", "tide", "--userinfo"
        assert "https userinfo URL" in cluster.tidegate("sign-in", *args, code=None).stderr


def test_claims_are_unknown_where_userinfo_is_not_read(cluster, provider):
    provider.enable(cluster, "--userinfo")
    groups, sts = f"{provider.name}:groups", cluster.client("sts", path="/read-your-writes")
    banned = {"ForAnyValue:StringEquals": {groups: "banned"}}

    def assume(role: str, **claims) -> dict:
        token = provider.token(**claims)
        parameters = {"RoleArn": role, "RoleSessionName": "run", "WebIdentityToken": token}
        return sts.assume_role_with_web_identity(**parameters)["Credentials"]

    def decide(role: str) -> bool:
        address, keys = cluster.endpoint("n1")["address"], Credentials(*cluster.keys)
        with Client(address, credentials=keys, ca_bundle=cluster.profile["ca"]) as client:
            subject = {"principal": role, "web_identity_token": provider.token()}
            return client.check("iam:ListUsers", "*", **subject).allowed

    def allow_listing(role: str, *more: dict) -> None:
        document = policy({"Action": "iam:List*", "Resource": "*"}, *more)
        name = role.rpartition("/")[2]
        cluster.iam.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=document)

    guarded = [
        provider.create_role({}, banned),
        provider.create_role({"StringNotEquals": {groups: "banned"}}),
        provider.create_role({"StringEqualsIfExists": {groups: "staff"}}),
        provider.create_role({"ForAllValues:StringEquals": {groups: "staff"}}),
    ]
    for role in [*guarded, provider.create_role({"Null": {groups: "true"}})]:
        allow_listing(role)
        with pytest.raises(ClientError, match=f"tests {groups}, but the token lacks it"):
            assume(role)
        assert not decide(role)
    for role in guarded:
        assume(role, groups=["staff"])

    role = provider.create_role({"StringLike": {f"{provider.name}:sub": "repo:*"}})
    allow_listing(role)
    assert decide(role)
    deny = {"Effect": "Deny", "Action": "iam:ListUsers", "Resource": "*", "Condition": banned}
    allow_listing(role, deny)
    assert not decide(role)
    session = session_client(cluster, {"Credentials": assume(role)}, "iam")
    session.list_groups()
    assert error_code(session.list_users) == "AccessDenied"


@pytest.mark.parametrize(
    ("offered", "attempts"),
    [
        (None, [BASIC]),
        ([POST], [POST]),
        ([POST, BASIC], [BASIC]),
        ([BASIC, POST], [BASIC, POST]),
        ([BASIC], ["none"]),
    ],
)
def test_client_authentication(cluster, provider, offered, attempts):
    provider.metadata = {"token_endpoint_auth_methods_supported": offered}
    provider.method = attempts[-1]
    provider.enable(cluster, *(secret_option(cluster) if provider.method != "none" else ()))
    assert provider.visit(groups=["staff"]).status == 303
    assert provider.attempts == attempts


def test_only_administrators_see_the_error_of_the_provider(cluster, provider):
    provider.method = POST
    provider.enable(cluster, *secret_option(cluster))
    page = provider.visit()
    assert page.status == 403 and "audit log" in page.text and "invalid_client" not in page.text
    assert provider.attempts == [BASIC]
    expected = rf"with {BASIC}, HTTP 401: invalid_client (<b>*\u001b is wrong"
    record = provider_error(cluster, "is wrong")
    error = record["additionalEventData"]["providerError"]
    assert expected in error and len(error) <= 512
    shown = administrator(cluster).send(f"/event?id={record['eventID']}").text
    assert "provider’s error" in shown and "<b>*" not in shown

    provider.metadata = {"token_endpoint_auth_methods_supported": ["private_key_jwt"]}
    args = "put-provider", "other", provider.arn, "--client-id", "tide", *secret_option(cluster)
    assert "offers neither" in cluster.tidegate("sign-in", *args, code=None).stderr


def test_display_name(cluster, provider):
    provider.enable(cluster)
    document = policy({"Action": ["signin:*", "iam:CreateGroup"], "Resource": "*"})
    cluster.iam.put_role_policy(RoleName=provider.alias, PolicyName="own", PolicyDocument=document)
    browser = Browser(cluster)
    provider.visit(
        browser, ["staff"], sub="00u1", email="lovelace@example.com", preferred_username="al"
    )
    home = browser.send("/")
    assert home.heading == "Signed in as “lovelace@example.com”"
    login = LoginClient(browser).login()
    identity = login.client("sts").get_caller_identity()
    assert "00u1" in identity["Arn"] and "lovelace" not in json.dumps(identity)
    shown = f"{identity['Arn'].partition('/')[2]} (“lovelace@example.com”)"
    assert shown in html.unescape(home.text)

    login.client("iam").create_group(GroupName="named")
    for event in ("ConsoleLogin", "CreateGroup"):
        record = cluster.wait_for_record(event, '"federatedDisplayName": "lovelace@example.com"')
        assert record["userIdentity"]["arn"] == identity["Arn"]
    assert shown in cluster.tidegate("audit", "search", "--event", "CreateGroup").stdout
    assert shown in html.unescape(administrator(cluster).send("/audit?action=CreateGroup").text)

    provider.visit(None, ["staff"], sub="00u2", preferred_username="<i>root”\u202e\n" + "x" * 99)
    sessions = cluster.tidegate_json("sign-in", "sessions", "--role", provider.alias)["sessions"]
    assert {(session["subject"], session["display_name"]) for session in sessions} == {
        ("00u1", "lovelace@example.com"),
        ("00u2", "<i>root " + "x" * 56 + "…"),
    }


@pytest.mark.parametrize("method", [BASIC, POST])
def test_oidc_provider_from_npm(cluster, spawn, method):
    require("node")
    if not (REPOSITORY / "tests/python/node_modules/oidc-provider").is_dir():
        pytest.skip("oidc-provider is not installed: run tests/install-tools")
    port, name = free_port(), method.replace("_", "-")
    issuer, script = (
        f"http://127.0.0.1:{port}",
        pathlib.Path(__file__).with_name("oidc_provider.mjs"),
    )
    redirect = f"{cluster.console_url()}/signin/oidc/{ACCOUNT}/{name}"
    spawn("node", script, str(port), redirect, SECRET, method)
    wait_for_discovery(issuer)

    def authorize(url: str) -> str:
        with httpx.Client(timeout=60) as client:
            while url.startswith(issuer):
                url = urllib.parse.urljoin(url, client.get(url).headers["location"])
        return url

    check_real_provider(cluster, name, issuer, authorize)
    provider_error(cluster, method, "invalid_client (client authentication failed)")
