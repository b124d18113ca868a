"""A cluster with console users, and a minimal HTTP client that stands in for a browser."""

import concurrent.futures
import contextlib
import dataclasses
import functools
import html
import http.client
import json
import pathlib
import re
import ssl
import time
import urllib.parse

from support.aws import one_time_code
from support.callers import Connection
from support.cluster import ACCOUNT, NODES, Cluster
from support.raw_http import http_request
from support.wait import wait_until

PASSWORD = "the tide comes in at 6"
NEW_PASSWORD = "and goes out again at 12"
SESSION_COOKIE = "__Host-tidegate-session"


def policy(*statements: dict) -> str:
    """Returns a policy document. `Effect` defaults to `Allow`."""
    statements = [{"Effect": "Allow"} | statement for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def totp(seed: str, now: float) -> str:
    return one_time_code(seed, int(now // 30))


class ConsoleCluster(Cluster):
    """A cluster with shortcuts for the operator. Pass it to `dev_cluster` as `cls`."""

    def __init__(self, program: str, folder: pathlib.Path, nodes: int = 5):
        super().__init__(program, folder, nodes)
        self.clock_offset = 0
        self.iam = self.client("iam", path="/read-your-writes")

    def start_nodes(self) -> None:
        """Runs each node in its own process, and waits until all of them serve sign-ins."""
        self.spawn_nodes()
        self.wait_until_serving()

    def wait_until_serving(self) -> None:
        def serves(node: str) -> bool:
            with contextlib.suppress(OSError):
                return (
                    Browser(self, node).sign_in("nobody").heading == "Multi-factor authentication"
                )
            return False

        for node in self.node_names:
            wait_until(lambda: serves(node), f"{node} serves sign-ins")

    def set_storage_url(self, url: str) -> None:
        """Enables the Storage page. Call it before starting the cluster."""
        for config in self.data.glob("n?.toml"):
            section = f'[console]\nstorage_url = "{url}"'
            config.write_text(config.read_text().replace("[console]", section))

    def console_url(self, node: str = "n1") -> str:
        return self.endpoint(node)["console"]

    def tidegate_json(self, *args, **options):
        """Runs the CLI at n1, and returns the first JSON value that it prints."""
        output = self.tidegate(*args, "-o", "json", "--at", "n1", **options).stdout
        return json.JSONDecoder().raw_decode(output)[0]

    def failed_attempts(self, name: str) -> int:
        shown = self.tidegate_json("sign-in", "show", name, "--consistency", "strong")
        return shown.get("failed_attempts", 0)

    def now(self) -> float:
        """Returns the time of the cluster's development clock."""
        return time.time() + self.clock_offset

    def advance_clock(self, seconds: int) -> None:
        self.tidegate("cluster", "set-clock", "--advance", f"{seconds}s", "--wait")
        self.clock_offset += seconds

    def create_user(self, name: str, *actions: str) -> str:
        """Creates a user who has `PASSWORD` and is allowed `actions`. Returns the name."""
        self.iam.create_user(UserName=name)
        if actions:
            self.allow(name, {"Action": actions, "Resource": "*"})
        self.iam.create_login_profile(UserName=name, Password=PASSWORD)
        return name

    def allow(self, name: str, *statements: dict) -> None:
        """Replaces the user's inline policy."""
        self.iam.put_user_policy(
            UserName=name, PolicyName="own", PolicyDocument=policy(*statements)
        )

    def register_bucket(self, arn: str, *statements: dict, **block: bool) -> None:
        """Gives the operator's account a bucket with a policy and Block Public Access settings."""
        connection = Connection(self)
        call, bucket = connection.operator.call_ok, {"arn": arn, "account_id": ACCOUNT}
        adopted = call("ResourceService/AdoptResource", **bucket)
        claim = bucket | {"claim_id": adopted["resource"]["claim_id"]}
        call("ResourceService/PutPublicAccessBlock", **claim, public_access_block=block)
        call("ResourceService/PutResourcePolicy", **claim, policy=policy(*statements))
        connection.sync()

    def wait_for_record(self, event: str, *texts: str) -> dict:
        """Waits for an audit record of `event` that contains all `texts`, and returns it."""

        def find():
            found = self.tidegate_json("audit", "search", "--event", event, "--limit", "1000")
            return next(
                (r for r in found["Records"] if all(t in json.dumps(r) for t in texts)), None
            )

        return wait_until(find, f"a record of {event} with {texts}")


@dataclasses.dataclass(repr=False)
class Page:
    """An HTTP response of the console."""

    status: int
    headers: http.client.HTTPMessage
    text: str

    def __repr__(self) -> str:
        text = " ".join(re.sub("<[^>]*>", " ", self.text).split())
        return f"{self.status} {self.location} {text[:500]}"

    @property
    def location(self) -> str:
        return self.headers.get("location", "")

    @property
    def heading(self) -> str:
        return "".join(re.findall("<h1[^>]*>(.*?)</h1>", self.text))

    @property
    def hidden(self) -> dict:
        return {
            name: html.unescape(value)
            for name, value in re.findall(r'type="hidden" name="(\w+)" value="(.*?)"', self.text)
        }

    @property
    def codes(self) -> list[str]:
        return re.findall("<code>(.*?)</code>", self.text)


class Browser:
    """An HTTP client that keeps cookies and does not follow redirects."""

    def __init__(
        self,
        cluster: ConsoleCluster,
        node: str = "n1",
        cookies: dict | None = None,
        address: str = "127.0.0.1",
    ):
        self.cluster = cluster
        self.url = cluster.console_url(node)
        self.cookies = dict(cookies or {})
        self.address = address

    def at(self, node: str) -> "Browser":
        """Returns a copy that sends its requests to another node."""
        return Browser(self.cluster, node, self.cookies)

    def headers(self, **overrides) -> dict:
        defaults = {
            "host": urllib.parse.urlsplit(self.url).netloc,
            "origin": self.url,
            "cookie": "; ".join(f"{k}={v}" for k, v in self.cookies.items()),
        }
        return {
            name.replace("_", "-"): value for name, value in (defaults | overrides).items() if value
        }

    def encode(self, path: str, form: dict | None = None) -> bytes:
        """Returns a request as bytes, for tests that manage the connection themselves."""
        body = None if form is None else urllib.parse.urlencode(form)
        return http_request(path, self.headers(), body)

    def send(self, path: str, form: dict | str | None = None, **headers) -> Page:
        site, headers = urllib.parse.urlsplit(self.url), self.headers(**headers)
        connect = http.client.HTTPConnection
        if site.scheme == "https":
            context = ssl.create_default_context(cafile=self.cluster.profile["ca"])
            connect = functools.partial(http.client.HTTPSConnection, context=context)
        connection = connect("127.0.0.1", site.port, timeout=90, source_address=(self.address, 0))
        with contextlib.closing(connection):
            body = urllib.parse.urlencode(form) if isinstance(form, dict) else form
            connection.request("GET" if form is None else "POST", path, body, headers)
            response = connection.getresponse()
            page = Page(response.status, response.headers, response.read().decode())
        self.cookies.update(
            line.split(";")[0].split("=", 1) for line in page.headers.get_all("set-cookie", [])
        )
        return page

    def sign_in(
        self, name: str, password: str = PASSWORD, code: str = "", account: str = ACCOUNT
    ) -> Page:
        """Submits the sign-in forms, as the root user if `name` is an email address."""
        if not self.cookies:
            self.send("/signin")
        identity = (
            {"as": "root", "email": name} if "@" in name else {"account": account, "user": name}
        )
        page = self.send("/signin", identity | {"password": password})
        return self.send("/signin/code", page.hidden | {"code": code}) if code else page

    def can_sign_in(self, *args, **more) -> bool:
        page = self.sign_in(*args, **more)
        assert page.status in (200, 303), page
        return page.status == 303

    def signed_in(self, *args, **more) -> "Browser":
        page = self.sign_in(*args, **more)
        assert page.status == 303, page
        return self

    def is_signed_in(self) -> bool:
        return self.send("/").status == 200


def user_with_mfa(cluster: ConsoleCluster, name: str) -> tuple[Browser, str]:
    """Creates a user with an authenticator app. Returns a signed-in browser and the TOTP seed."""
    browser = Browser(cluster, "n4").signed_in(cluster.create_user(name, "iam:*", "signin:*"))
    page = browser.send("/me/app")
    assert "Incorrect code" in browser.send("/me/app", page.hidden | {"code": "12345"}).text
    assert (
        browser.send("/me/app", page.hidden | {"code": totp(page.codes[0], cluster.now())}).location
        == "/"
    )
    # Enrollment has used up the current code.
    cluster.advance_clock(30)
    return browser, page.codes[0]


def concurrently(count: int, call) -> list:
    """Runs `call(0)` to `call(count - 1)` at the same time, and returns the results."""
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(call, range(count)))


def fail_sign_ins(browser: Browser, name: str, count: int) -> None:
    """Submits `count` wrong passwords at the same time, spread over the nodes."""
    assert not any(
        concurrently(count, lambda n: browser.at(NODES[n % 5]).can_sign_in(name, "wrong"))
    )
