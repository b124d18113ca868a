"""The permission matrix at the console's door, and attacks on that door.

Usage: console_permissions.py PROGRAM PROTO_FOLDER. `permissions.py` finds the needs of each operation
that a form or a page has, and they must be those in `permissions.txt`.
"""

import concurrent.futures
import html
import http.client
import pathlib
import re
import socket
import ssl
import sys
import urllib.parse

import permissions
from audit_stage import until
from permissions_callers import Answer, Caller, Door, Key
from permissions_cases import parameters
from sign_in_stage import PASSWORD, SESSION, Browser, People, people

SOURCES = pathlib.Path(__file__).parents[2] / "crates/console/src"
KINDS = ("User", "Group", "Role", "Policy")
PAGES = {f"iam Get{kind}": f"/{kind.lower()}" for kind in KINDS} | {
    f"iam List{kinds}": f"/{kinds.lower()}" for kinds in ("Users", "Groups", "Roles", "Policies")
}
# The fields of Tidegate's own forms, from the parameters of their operations.
OWN_FORMS = {
    "QuarantineService/Quarantine": lambda given: {"arn": given["target"]["principal_arn"], "reason": "a test", "length": "1h"},
    "QuarantineService/LiftQuarantine": lambda given: {"id": given["quarantine_ids"][0]},
    "SignInService/RevokeSessions": lambda given: {"role": given["role_name"]},
    "SignInService/UnlockUser": lambda given: {"user": given["user_name"]},
    "QuarantineService/VoidSessions": lambda given: {"arn": given["role_arn"]},
}


def flat(value, name: str = "") -> dict:
    """Parameters as the Query protocol writes them."""
    if isinstance(value, list):
        value = {f"member.{place}": item for place, item in enumerate(value, 1)}
    if isinstance(value, dict):
        return {k: v for key, item in value.items() for k, v in flat(item, f"{name}.{key}".lstrip(".")).items()}
    return {name: str(value).lower() if isinstance(value, bool) else value}


class Person:
    """A caller of the matrix who has only a cookie."""

    def __init__(self, stage: People, name: str, node: str):
        stage.iam.create_login_profile(UserName=name, Password=PASSWORD)
        self.name, self.seen, self.browser = name, "", Browser(stage).entered(name).at(node)
        until(f"the session at {node}", self.browser.is_in)

    def get(self, address: str, form: dict | None = None):
        # The node must have the last change of this person's rights before it looks her up.
        waiting = "/live?" + urllib.parse.urlencode({"saved": self.seen})
        until("the grant", lambda: "does not show it yet" not in self.browser.send(waiting).text)
        return self.browser.send(address, form)

    def call(self, operation: str, given: dict) -> Answer:
        given = {name: value() if callable(value) else value for name, value in given.items()}
        if operation in PAGES:
            page = self.get(PAGES[operation] + "?" + urllib.parse.urlencode({"name": next(iter(given.values()), "")}))
            refusal = page.status != 200 and re.search('class="lead">(.*?)</p>', page.text)
        else:
            page = self.get("/live", {"Action": re.split("[ /]", operation)[1]} | OWN_FORMS.get(operation, flat)(given))
            refusal = re.search("That did not work.</b> (.*?)</p>", page.text, re.DOTALL)
        if not refusal:
            assert page.status in (200, 303) and not page.to.startswith("/signin"), page
            return Answer("ok")
        # A page shows the sentence of an error, and not its code.
        message = html.unescape(refusal[1])
        return Answer("AccessDenied" if "not authorized" in message else "ValidationError", message)


def same_needs(matrix: permissions.Matrix, testers: list[Person]) -> None:
    golden = {line.split(":")[0]: line for line in permissions.GOLDEN.read_text().splitlines()}
    listed = re.search(r"const OPERATIONS.*?\];", (SOURCES / "changes.rs").read_text(), re.DOTALL)[0]
    forms = {f"iam {name.replace('*', kind)}" for name in re.findall('"(.*?)"', listed) for kind in KINDS}
    operations = sorted({*forms, *PAGES, *OWN_FORMS} & golden.keys())
    makers = parameters(matrix.world, matrix.testers[0], matrix.door.methods.methods)

    def work(place: int) -> None:
        for operation in operations[place :: len(testers)]:
            matrix.explore(operation, makers[operation](), testers[place])

    with concurrent.futures.ThreadPoolExecutor(len(testers)) as pool:
        list(pool.map(work, range(len(testers))))
    differing = [(row, golden[operation]) for operation, row in matrix.rows.items() if row != golden[operation]]
    assert not differing and not matrix.problems and len(matrix.rows) > 50, (differing, matrix.problems)
    print(f"{len(matrix.rows)} operations need the same as at the other doors")


def each_part_needs_its_permission(stage: People, matrix: permissions.Matrix, tess: Person) -> None:
    """With all rights a page shows a fact. Without the one that gives it, it does not."""
    iam, text = stage.iam, permissions.document({"Action": "s3:GetObject"}, {"Sid": "Hidden", "Action": "sqs:*"})
    iam.create_user(UserName="ada")
    iam.create_group(GroupName="secret-club")
    iam.add_user_to_group(GroupName="secret-club", UserName="ada")
    iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=text)
    iam.attach_user_policy(UserName="ada", PolicyArn=iam.create_policy(PolicyName="kept", PolicyDocument=text.replace("GetObject", "PutObject"))["Policy"]["Arn"])
    key = iam.create_access_key(UserName="ada")["AccessKey"]["AccessKeyId"]
    stage.record("CreateAccessKey", key)
    for address, action, fact in (
        ("/users?q=ada", "iam:ListGroupsForUser", "secret-club"),
        ("/users?q=ada", "iam:GetCredentialReport", "Oldest key"),
        ("/roles", "iam:GetRole", ">never<"),
        ("/suggestions?kind=group&q=club", "iam:ListGroups", "secret-club"),
        ("/user?name=ada", "iam:ListAccessKeys", key),
        ("/user?name=ada", "cloudtrail:LookupEvents", "by root"),
        ("/user?name=ada", "iam:GenerateServiceLastAccessedDetails", "Nodes report uses"),
        ("/audit?on=ada", "cloudtrail:LookupEvents", "PutUserPolicy"),
        ("/why?who=ada&action=s3:GetObject", "tidegate:Explain", "ada may do"),
        ("/why?who=ada&action=s3:GetObject", "iam:GetUserPolicy", "Hidden"),
        ("/why?who=ada&action=s3:PutObject", "iam:GetPolicyVersion", "Hidden"),
        ("/edit?kind=group&name=secret-club", "iam:GetAccountAuthorizationDetails", "1 principal"),
        ("/live", "tidegate:GetReplicationStatus", "n4: "),
        ("/map", "tidegate:GetReplicationStatus", "us-east-1"),
        ("/cluster", "tidegate:DescribeNode", "up for"),
        ("/development", "tidegate:ConfigureLinkModel", "ms from home"),
    ):
        for denied in ((), ({"Effect": "Deny", "Action": action},)):
            matrix.grant(tess, {"Action": ["*", "tidegate:*"]}, *denied)
            page = tess.get(address)
            assert (fact in page.text) != bool(denied), (address, denied, page)
    assert "That did not work" in tess.get("/development", {"Action": "Cut", "region": "us-east-1"}).text
    print("each part of a page needs its own permission")


def conditions_see_the_browser(stage: People, matrix: permissions.Matrix, tess: Person) -> None:
    condition = {"IpAddress": {"aws:SourceIp": "127.0.0.9"}, "StringEquals": {"aws:UserAgent": "Lynx"}}
    matrix.grant(tess, {"Action": "iam:*", "Condition": condition})
    form = {"Action": "CreateGroup", "GroupName": "office"}
    assert tess.get("/groups").status == 403 and "not authorized" in tess.get("/live", form).text
    office = Browser(stage, "n5", tess.browser.cookies, "127.0.0.9")
    assert office.send("/groups", user_agent="Lynx").status == 200
    assert office.send("/groups", form, user_agent="Lynx").status == 303
    for event in ("ListGroups", "CreateGroup"):
        stage.record(event, "127.0.0.9", "Lynx", tess.name)
    # A form is offered where its fields decide.
    matrix.grant(tess, {"Action": "iam:GetUser"}, {"Action": "iam:AttachUserPolicy", "Condition": {"ArnLike": {"iam:PolicyARN": "arn:aws:iam::aws:policy/*"}}})
    assert re.findall('name="Action" value="(.*?)"', tess.get("/user?name=ada").text) == ["AttachUserPolicy"]
    print("conditions and records have the browser's address, also through a read replica")


def attacks(stage: People) -> None:
    mia = Browser(stage).entered(stage.user("mia", "*", "tidegate:*"))
    form = {"Action": "CreateGroup", "GroupName": "forged"}
    for origin in ("", "null", "https://evil.example", "http://localhost:1", mia.url + ".evil.example"):
        assert mia.send("/groups", form, origin=origin).status == 403, origin
    assert mia.send("/groups", form, host="evil.example", origin="http://evil.example").status == 403
    assert mia.send("/groups?" + urllib.parse.urlencode(form)).status == 200
    for exempt in ("/saml", "/v1/token", "/saml/../groups"):
        mia.send(exempt, form, origin="https://evil.example")
    crafted = "/groups?" + "&".join(["GroupName=forged"] * 100)
    assert "name=meant" in mia.send(crafted, form | {"GroupName": "meant"}).to, "a link does not fill in a form"
    assert mia.send("/group?name=forged").status == 404
    assert "no such form" in mia.send("/", {"Action": "CreateAccountAlias", "AccountAlias": "forged"}).text
    assert mia.send("//evil.example/", host="127.0.0.1").to == mia.url + "/evil.example/"
    assert mia.send("//evil.example/", form).status == 404
    assert mia.send("/groups", "x" * (256 * 1024 + 1)).status == 413
    assert PASSWORD not in mia.send("/users", {"Action": "CreateUser", "UserName": "mia", "password": PASSWORD}).text
    planted = Browser(stage)
    planted.send("/signin")
    planted.cookies[SESSION] = "chosen-by-the-attacker"
    assert planted.at("n1").entered("mia").is_in()
    paths = re.findall(r'^ +\("(/\w*)", "', (SOURCES / "routes.rs").read_text(), re.MULTILINE)
    for path in (*paths, "/nowhere"):
        assert planted.send(path).to.startswith("/signin"), path
        headers = mia.send(path).headers
        assert "frame-ancestors 'none'" in headers["content-security-policy"] and headers["cache-control"] == "no-store", path
    print(f"forged forms, open redirects and a planted session fail; {len(paths)} pages need a sign-in")


def another_tenant(stage: People, root: Caller, account: str) -> None:
    root.do("iam CreateUser", UserName="eve")
    root.do("iam PutUserPolicy", UserName="eve", PolicyName="all", PolicyDocument=permissions.document({"Action": ["*", "tidegate:*"]}))
    root.do("iam CreateLoginProfile", UserName="eve", Password=PASSWORD)
    eve = Browser(stage).entered("eve", account=account)
    event = stage.record("CreateGroup", "secret-club")["eventID"]
    for address, status in (("/cluster", 403), ("/development", 403), ("/user?name=ada", 404), (f"/event?id={event}", 404)):
        assert eve.send(address).status == status, address
    assert "of another account" in eve.send("/why?action=s3:GetObject&who=arn:aws:iam::000000000001:user/ada").text
    assert all("secret-club" not in eve.send(address).text for address in ("/", "/groups", "/map", "/audit"))
    print("another account sees nothing of this one")


def over_tls(stage: People) -> None:
    """n3 has the settings of production, and a certificate for browsers that is not its own."""
    port = urllib.parse.urlsplit(stage.url("n3")).port
    trust = ssl.create_default_context(cafile=stage.cluster.profile["ca"])

    def send(method: str, **headers) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("n4.dev.tidegate")
        connection.sock = trust.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname="n4.dev.tidegate")
        connection.request(method, "/users", headers=headers)
        return connection.getresponse()

    answer = send("GET")
    assert answer.headers["location"].startswith("/signin") and "max-age" in answer.headers["strict-transport-security"]
    assert send("GET", host="other.example").headers["location"] == "https://n4.dev.tidegate/users"
    assert [send("POST", origin=f"{scheme}://n4.dev.tidegate").status for scheme in ("http", "https")] == [403, 303]
    print("over TLS the console has one name")


def main() -> None:
    permissions.WORKERS = 4
    with people(sys.argv[1]) as stage:
        config, other = stage.data / "n3.toml", stage.data / "n4"
        settings = f'"https://n4.dev.tidegate"\ncertificate = "{other}/node.pem"\nkey = "{other}/node.key"'
        config.write_text(config.read_text().replace(f'"{stage.url("n3")}"', settings))
        stage.start(log="warn,openraft=off")
        door, profile = Door(stage.cluster, pathlib.Path(sys.argv[2])), stage.cluster.profile
        matrix = permissions.Matrix(door, door.caller(Key(profile["access_key_id"], profile["secret_access_key"])))
        testers = [Person(stage, tester.name, node) for tester, node in zip(matrix.testers, ("n1", "n2", "n4", "n5"))]
        same_needs(matrix, testers)
        each_part_needs_its_permission(stage, matrix, testers[0])
        conditions_see_the_browser(stage, matrix, testers[3])
        attacks(stage)
        over_tls(stage)
        another_tenant(stage, matrix.other.root, matrix.other_account)


if __name__ == "__main__":
    main()
