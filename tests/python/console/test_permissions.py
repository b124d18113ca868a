"""Authorization in the console, and attacks on its HTTP interface."""

import html
import http.client
import re
import socket
import ssl
import urllib.parse

import pytest

from support import raw_http
from support.callers import Connection, Response, policy_document, resolve
from support.cluster import ACCOUNT, dev_cluster
from support.permission_matrix.matrix import Matrix, golden_rows, permission_matrix
from support.sign_in import PASSWORD, SESSION_COOKIE, Browser, ConsoleCluster, Page
from support.tools import REPOSITORY
from support.wait import wait_until

SOURCES = REPOSITORY / "crates/server/console/src"
EVERYTHING = {"Action": ["*", "tidegate:*"]}
# n3 serves the console over TLS, under this name. The other nodes serve plain HTTP.
TLS_HOST = "n4.dev.tidegate"
HTTP_NODES = ("n1", "n2", "n4", "n5")
KINDS = ("User", "Group", "Role", "Policy")
PAGES = {f"iam Get{kind}": f"/{kind.lower()}" for kind in KINDS} | {
    f"iam List{kinds}": f"/{kinds.lower()}" for kinds in ("Users", "Groups", "Roles", "Policies")
}
PAGES |= {"ResourceService/GetResource": "/resource", "ResourceService/ListResources": "/resources"}
PAGES |= {
    "AccountService/GetAccount": "/account",
    "AccountService/ListAccounts": "/accounts",
    "iam GetAccountPasswordPolicy": "/password-policy",
    "iam GetInstanceProfile": "/instance-profile",
    "iam GetOpenIDConnectProvider": "/provider",
    "iam GetSAMLProvider": "/provider",
    "iam ListInstanceProfiles": "/instance-profiles",
    "organizations DescribeOrganization": "/organization",
}
# Operations that need the result of another one.
PREREQUISITES = {
    "SignInService/DeleteSignInProvider": "SignInService/PutSignInProvider",
    "iam DeleteAccountPasswordPolicy": "iam UpdateAccountPasswordPolicy",
}
KEPT = f"arn:aws:iam::{ACCOUNT}:policy/kept"
BUCKET = "arn:aws:s3:::ledgers"
SAML = f"arn:aws:iam::{ACCOUNT}:saml-provider/Idp"
# Maps the parameters of Tidegate's own operations to the fields of their forms.
TIDEGATE_FORMS = {
    "AccountService/CreateAccount": lambda p: p,
    "AccountService/DeleteAccount": lambda p: {"id": p["account_id"], "confirm": p["account_id"]},
    "AccountService/SetQuota": lambda p: p | {"id": p["account_id"]},
    "SignInService/DeleteSignInProvider": lambda p: p,
    "SignInService/PutSignInProvider": lambda p: p | {"arn": p["provider_arn"], "unsolicited": "1"},
    "SignInService/SetSignInRules": lambda p: p,
    "QuarantineService/Quarantine": lambda p: {
        "arn": p["target"]["principal_arn"],
        "reason": "a test",
        "duration": "1h",
    },
    "QuarantineService/LiftQuarantine": lambda p: {"id": p["quarantine_ids"][0]},
    "QuarantineService/RevokeSessionsBefore": lambda p: {"arn": p["role_arn"]},
    "SignInService/RevokeSessions": lambda p: {"role": p["role_name"]},
    "UserStatusService/DisableUser": lambda p: {"user": p["user_name"], "reason": p["reason"]},
    "UserStatusService/EnableUser": lambda p: {"user": p["user_name"]},
    "UserStatusService/UpdateUserStatus": lambda p: {"user": p["user_name"], "type": "service"},
    "UserStatusService/SetUserMfaRequirement": lambda p: {"user": p["user_name"]},
    "SignInService/UnlockUser": lambda p: {"user": p["user_name"]},
}
FORGED_FORM = {"Action": "CreateGroup", "GroupName": "forged"}


def console_operations() -> list[str]:
    """Returns the operations that have a form or a page."""
    listed = re.search(r"const OPERATIONS.*?\];", (SOURCES / "submit.rs").read_text(), re.DOTALL)[0]
    forms = {
        f"iam {name.replace('*', kind)}" for name in re.findall('"(.*?)"', listed) for kind in KINDS
    }
    operations = sorted({*forms, *PAGES, *TIDEGATE_FORMS} & golden_rows().keys())
    assert len(operations) > 50, "submit.rs was not parsed correctly"
    return operations


def console_paths() -> list[str]:
    paths = re.findall(r'^ +\("(/[\w/-]*)", "', (SOURCES / "routes.rs").read_text(), re.MULTILINE)
    assert "/users" in paths, "routes.rs was not parsed correctly"
    return paths


def query_fields(value, name: str = "") -> dict:
    """Flattens parameters as the Query protocol does."""
    if isinstance(value, list):
        value = {f"member.{n}": item for n, item in enumerate(value, 1)}
    if isinstance(value, dict):
        return {
            k: v
            for key, item in value.items()
            for k, v in query_fields(item, f"{name}.{key}".lstrip(".")).items()
        }
    return {name: str(value).lower() if isinstance(value, bool) else value}


class ConsoleUser:
    """A signed-in user that the permission matrix can use like a `Caller`."""

    def __init__(self, cluster: ConsoleCluster, matrix: Matrix, node: str):
        self.connection, self.name = matrix.connection, matrix.user("Tess").name
        matrix.operator.call_ok("iam CreateLoginProfile", UserName=self.name, Password=PASSWORD)
        self.connection.sync()
        self.browser = Browser(cluster).signed_in(self.name).at(node)
        wait_until(self.browser.is_signed_in, f"{node} knows the session")

    def send(self, path: str, form: dict | None = None) -> Page:
        """Sends a request once the node has the operator's latest change."""
        status = "/live?" + urllib.parse.urlencode({"saved": self.connection.latest_token})

        def has_change() -> bool:
            text = self.browser.send(status).text
            return "Saved." in text and "Not yet visible on this node" not in text

        wait_until(has_change, "the node has the latest change")
        return self.browser.send(path, form)

    def call(self, operation: str, parameters: dict) -> Response:
        parameters = resolve(parameters)
        if operation in PAGES:
            query = urllib.parse.urlencode({"name": next(iter(parameters.values()), "")})
            page = self.send(f"{PAGES[operation]}?{query}")
            error = page.status != 200 and re.search('class="lead">(.*?)</p>', page.text)
        else:
            fields = TIDEGATE_FORMS.get(operation, query_fields)(parameters)
            page = self.send("/live", {"Action": re.split("[ /]", operation)[1]} | fields)
            error = re.search("The request failed.</b> (.*?)</p>", page.text, re.DOTALL)
        if not error:
            assert page.status in (200, 303) and not page.location.startswith("/signin"), page
            return Response("ok")
        # Pages show the message of an error, but not its code.
        message = html.unescape(error[1])
        return Response(
            "AccessDenied" if "not authorized" in message else "ValidationError", message
        )


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        # Production settings, with a certificate for browsers that is not the node's own.
        config, n4 = cluster.data / "n3.toml", cluster.data / "n4"
        settings = f'"https://{TLS_HOST}"\ncertificate = "{n4}/node.pem"\nkey = "{n4}/node.key"'
        config.write_text(config.read_text().replace(f'"{cluster.console_url("n3")}"', settings))
        cluster.start()
        yield cluster


@pytest.fixture(scope="module")
def matrix(cluster):
    with permission_matrix(Connection(cluster)) as created:
        yield created


@pytest.fixture(scope="module")
def testers(cluster, matrix) -> dict[str, ConsoleUser]:
    return {node: ConsoleUser(cluster, matrix, node) for node in HTTP_NODES}


@pytest.fixture(scope="module")
def ada_key(cluster) -> str:
    """Creates the user `ada` with a group and policies, and returns the ID of the access key."""
    iam = cluster.iam
    inline = policy_document({"Action": "s3:GetObject"}, {"Sid": "Hidden", "Action": "sqs:*"})
    iam.create_user(UserName="ada")
    iam.create_group(GroupName="secret-club")
    iam.add_user_to_group(GroupName="secret-club", UserName="ada")
    iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=inline)
    managed = iam.create_policy(
        PolicyName="kept", PolicyDocument=inline.replace("GetObject", "PutObject")
    )
    iam.attach_user_policy(UserName="ada", PolicyArn=managed["Policy"]["Arn"])
    key = iam.create_access_key(UserName="ada")["AccessKey"]["AccessKeyId"]
    deny = {"Effect": "Deny", "Principal": "*", "Resource": f"{BUCKET}/*"}
    cluster.register_bucket(
        BUCKET, deny | {"Action": "s3:GetObject"}, deny | {"Sid": "Concealed", "Action": "s3:Put*"}
    )
    for event, text in (
        ("CreateUser", '"ada"'),
        ("PutUserPolicy", '"ada"'),
        ("CreateAccessKey", key),
    ):
        cluster.wait_for_record(event, text)
    return key


@pytest.fixture(scope="module")
def mia(cluster) -> Browser:
    """The browser of an administrator."""
    return Browser(cluster).signed_in(cluster.create_user("mia", "*", "tidegate:*"))


@pytest.mark.parametrize(
    ("operation", "node"),
    [
        pytest.param(operation, HTTP_NODES[n % len(HTTP_NODES)], id=operation.replace(" ", ":"))
        for n, operation in enumerate(console_operations())
    ],
)
def test_requires_the_same_permissions_as_the_api(matrix, testers, operation, node):
    if first := PREREQUISITES.get(operation):
        matrix.operator.call_ok(first, **matrix.parameters(first))
    assert matrix.discover(operation, testers[node]) == golden_rows()[operation]


@pytest.mark.parametrize(
    ("path", "action", "text"),
    [
        ("/users?q=ada", "iam:ListGroupsForUser", "secret-club"),
        ("/users?q=ada", "iam:GetCredentialReport", "Oldest access key"),
        ("/users/new", "iam:CreateUser", "Initial password"),
        ("/users/new", "iam:CreateLoginProfile", "Initial password"),
        ("/users/new", "iam:AttachUserPolicy", "Additional policy"),
        ("/roles/new", "iam:CreateRole", "Review role"),
        ("/roles/usage?name=Ci", "iam:GetRole", "Use the role Ci"),
        ("/roles/new?template=github", "iam:CreateOpenIDConnectProvider", "Add GitHub"),
        ("/roles", "iam:GetRole", ">not recorded<"),
        ("/suggestions?kind=group&q=club", "iam:ListGroups", "secret-club"),
        ("/user?name=ada", "iam:ListAccessKeys", "{key}"),
        ("/user/delete?name=ada", "iam:ListAccessKeys", "{key}"),
        ("/user/delete?name=ada", "iam:DeleteUserPolicy", "DeleteEntity"),
        ("/group/delete?name=secret-club", "iam:RemoveUserFromGroup", "DeleteEntity"),
        ("/role/delete?name=Ci", "iam:DeleteRole", "DeleteEntity"),
        (f"/policy/delete?name={KEPT}", "iam:DetachUserPolicy", "DeleteEntity"),
        ("/user?name=ada", "cloudtrail:LookupEvents", "by root"),
        ("/user?name=ada", "iam:GenerateServiceLastAccessedDetails", "No recorded activity"),
        ("/audit?resource=ada", "cloudtrail:LookupEvents", "PutUserPolicy"),
        ("/simulator?principal=ada&action=s3:GetObject", "tidegate:Explain", "ada is allowed to"),
        ("/simulator?principal=ada&action=s3:GetObject", "iam:GetUserPolicy", "Hidden"),
        ("/simulator?principal=ada&action=s3:PutObject", "iam:GetPolicyVersion", "Hidden"),
        (
            f"/simulator?principal=ada&action=s3:GetObject&resource={BUCKET}/a",
            "tidegate:GetResource",
            "Concealed",
        ),
        ("/providers", "iam:ListOpenIDConnectProviders", "oidc-provider%2F"),
        ("/providers", "iam:ListSAMLProviders", "saml-provider%2FIdp"),
        (f"/provider?name={SAML}", "iam:ListRoles", "/role?name="),
        ("/password-policy", "tidegate:GetSignInSettings", "most common passwords"),
        ("/role?name=Ci", "iam:ListInstanceProfilesForRole", "Not in any instance profile"),
        ("/who-can?resource=ledgers", "iam:GetAccountAuthorizationDetails", "s3:ListBucket"),
        ("/who-can?resource=ledgers", "tidegate:GetResource", "can read ledgers"),
        ("/who-can", "tidegate:ListResources", "ledgers"),
        ("/audit/export?format=csv&incomplete=allow", "cloudtrail:LookupEvents", "PutUserPolicy"),
        ("/resources", "tidegate:ListResources", "ledgers"),
        (f"/resource?name={BUCKET}", "tidegate:GetResource", "Concealed"),
        ("/edit?kind=group&name=secret-club", "iam:GetAccountAuthorizationDetails", "1 principal"),
        ("/live", "tidegate:GetReplicationStatus", "n4: "),
        ("/propagation", "tidegate:GetReplicationStatus", "us-east-1"),
        ("/cluster", "tidegate:DescribeNode", "up for"),
        ("/development", "tidegate:ConfigureLinkModel", "ms from the home region"),
    ],
)
def test_each_part_of_a_page_requires_its_permission(matrix, testers, ada_key, path, action, text):
    tess, text = testers["n1"], text.format(key=ada_key)
    matrix.grant(tess, EVERYTHING)
    page = tess.send(path)
    assert text in page.text, page
    matrix.grant(tess, EVERYTHING, {"Effect": "Deny", "Action": action})
    page = tess.send(path)
    assert text not in page.text, page


def test_development_form_requires_its_permission(matrix, testers):
    tess = testers["n1"]
    matrix.grant(tess, EVERYTHING, {"Effect": "Deny", "Action": "tidegate:ConfigureLinkModel"})
    assert (
        "The request failed"
        in tess.send("/development", {"Action": "Partition", "region": "us-east-1"}).text
    )


def test_read_replica_preserves_browser_context_for_conditions_and_audit(cluster, matrix, testers):
    tess, form = testers["n5"], {"Action": "CreateGroup", "GroupName": "office"}
    condition = {
        "IpAddress": {"aws:SourceIp": "127.0.0.9"},
        "StringEquals": {"aws:UserAgent": "Lynx"},
    }
    matrix.grant(tess, {"Action": "iam:*", "Condition": condition})
    assert tess.send("/groups").status == 403
    assert "not authorized" in tess.send("/live", form).text
    office = Browser(cluster, "n5", tess.browser.cookies, "127.0.0.9")
    assert office.send("/groups", user_agent="Lynx").status == 200
    assert office.send("/groups", form, user_agent="Lynx").status == 303
    for event in ("ListGroups", "CreateGroup"):
        cluster.wait_for_record(event, "127.0.0.9", "Lynx", tess.name)


def test_every_user_agent_line_is_tested(cluster, matrix, testers):
    tess, form = testers["n5"], {"Action": "CreateGroup", "GroupName": "agents"}
    banned = {"StringLike": {"aws:UserAgent": "*banned*"}}
    deny = {"Effect": "Deny", "Action": "iam:CreateGroup", "Condition": banned}
    matrix.grant(tess, {"Action": "iam:*"}, deny)
    # Unlike the raw requests, this one waits until n5 has the policy.
    assert tess.send("/groups").status == 200
    for second, is_created in ((b"banned", False), (b"fine", True)):
        lines = b"\r\nuser-agent: first\r\nuser-agent: %s\r\n" % second
        request = tess.browser.encode("/groups", form).replace(b"\r\n", lines, 1)
        with raw_http.connect(cluster, tess.browser.url) as connection:
            assert (raw_http.exchange(connection, request) == 303) == is_created


def test_form_is_offered_if_its_permission_depends_on_its_fields(matrix, testers, ada_key):
    tess, condition = testers["n5"], {"ArnLike": {"iam:PolicyARN": "arn:aws:iam::aws:policy/*"}}
    matrix.grant(
        tess, {"Action": "iam:GetUser"}, {"Action": "iam:AttachUserPolicy", "Condition": condition}
    )
    forms = re.findall('name="Action" value="(.*?)"', tess.send("/user?name=ada").text)
    assert forms == ["AttachUserPolicy"]


def test_cross_site_requests_change_nothing(cluster, mia):
    for origin in (
        "",
        "null",
        "https://evil.example",
        "http://localhost:1",
        mia.url + ".evil.example",
    ):
        assert mia.send("/groups", FORGED_FORM, origin=origin).status == 403, origin
    assert (
        mia.send("/groups", FORGED_FORM, host="evil.example", origin="http://evil.example").status
        == 403
    )
    assert mia.send("/groups?" + urllib.parse.urlencode(FORGED_FORM)).status == 200
    for exempt in ("/saml", "/v1/token", "/saml/../groups"):
        mia.send(exempt, FORGED_FORM, origin="https://evil.example")
    # The query string of a link must not override the fields of a form.
    crafted = "/groups?" + "&".join(["GroupName=forged"] * 100)
    assert "name=meant" in mia.send(crafted, FORGED_FORM | {"GroupName": "meant"}).location
    # Once n1 shows the last write, it would also show any forged one.
    wait_until(lambda: mia.send("/group?name=meant").status == 200, "n1 shows the new group")
    assert mia.send("/group?name=forged").status == 404


def test_operations_without_a_form_are_rejected(mia):
    assert (
        "Unknown form action"
        in mia.send("/", {"Action": "CreateAccountAlias", "AccountAlias": "forged"}).text
    )


def test_no_open_redirect(mia):
    assert mia.send("//evil.example/", host="127.0.0.1").location == mia.url + "/evil.example/"
    assert mia.send("//evil.example/", FORGED_FORM).status == 404


def test_oversized_form_is_rejected(mia):
    assert mia.send("/groups", "x" * (256 * 1024 + 1)).status == 413


def test_failed_form_does_not_echo_the_password(mia):
    form = {"Action": "SetUpUser", "UserName": "mia", "console": "true", "Password": PASSWORD}
    assert PASSWORD not in mia.send("/users/new", form).text


def test_session_fixation_grants_no_access(cluster, mia):
    attacker = Browser(cluster)
    attacker.send("/signin")
    attacker.cookies[SESSION_COOKIE] = "chosen-by-the-attacker"
    assert attacker.at("n1").signed_in("mia").is_signed_in()
    for path in (*console_paths(), "/nowhere"):
        assert attacker.send(path).location.startswith("/signin"), path


def test_no_page_can_be_framed_or_cached(mia):
    for path in (*console_paths(), "/nowhere"):
        headers = mia.send(path).headers
        assert "frame-ancestors 'none'" in headers["content-security-policy"], path
        assert headers["cache-control"] == "no-store", path


def test_console_has_one_origin_over_tls(cluster):
    port = urllib.parse.urlsplit(cluster.console_url("n3")).port
    tls = ssl.create_default_context(cafile=cluster.profile["ca"])

    def send(method: str, **headers) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(TLS_HOST)
        connection.sock = tls.wrap_socket(
            socket.create_connection(("127.0.0.1", port)), server_hostname=TLS_HOST
        )
        connection.request(method, "/users", headers=headers)
        return connection.getresponse()

    headers = send("GET").headers
    assert headers["location"].startswith("/signin")
    assert "max-age" in headers["strict-transport-security"]
    assert send("GET", host="other.example").headers["location"] == f"https://{TLS_HOST}/users"
    assert send("POST", origin=f"http://{TLS_HOST}").status == 403
    assert send("POST", origin=f"https://{TLS_HOST}").status == 303


def test_accounts_are_isolated(cluster, matrix, ada_key):
    root, account = matrix.connection.create_account("other")
    name = matrix.user("Eve", EVERYTHING, root=root).name
    root.call_ok("iam CreateLoginProfile", UserName=name, Password=PASSWORD)
    matrix.connection.sync()
    eve = Browser(cluster).signed_in(name, account=account)
    event = cluster.wait_for_record("CreateGroup", "secret-club")["eventID"]
    expected = {
        "/cluster": 403,
        "/development": 403,
        "/user?name=ada": 404,
        f"/event?id={event}": 404,
        f"/resource?name={BUCKET}": 404,
    }
    assert {path: eve.send(path).status for path in expected} == expected
    page = eve.send(f"/simulator?action=s3:GetObject&principal=arn:aws:iam::{ACCOUNT}:user/ada")
    assert "is not in the caller's account" in html.unescape(page.text)
    assert "ledgers" not in eve.send("/resources").text
    page = eve.send(f"/simulator?action=s3:GetObject&resource={BUCKET}/a")
    assert page.heading.startswith("Unknown whether") and "Concealed" not in page.text
    for path in ("/", "/groups", "/propagation", "/audit"):
        assert "secret-club" not in eve.send(path).text, path
