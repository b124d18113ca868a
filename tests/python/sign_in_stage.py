"""Five nodes as processes, and a browser without an engine: the stage for tests of sign-in."""

import base64
import contextlib
import dataclasses
import hmac
import html
import http.client
import json
import os
import pathlib
import re
import subprocess
import tempfile
import time
import urllib.parse

from audit_stage import Stage, until

ACCOUNT = "000000000001"
PASSWORD = "the tide comes in at 6"
SESSION = "__Host-tidegate-session"
NODES = ("n1", "n2", "n3", "n4", "n5")


def policy(*statements: dict) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | s for s in statements]})


def totp(seed: str, now: float) -> str:
    digest = hmac.digest(base64.b32decode(seed), int(now // 30).to_bytes(8), "sha1")
    return f"{(int.from_bytes(digest[digest[-1] & 15:][:4]) & 0x7FFFFFFF) % 10**6:06}"


class People(Stage):
    """A cluster, with the calls of its operator."""

    def __init__(self, program: str, folder: pathlib.Path):
        super().__init__(program, folder)
        self.nodes, self.ahead = [], 0
        self.iam = self.cluster.client("iam", path="/read-your-writes")

    def start_nodes(self) -> None:
        with open(self.folder / "log", "a") as log:
            self.nodes = [subprocess.Popen([self.program, "node", "--config", self.data / f"{n}.toml"], stderr=log) for n in NODES]
        self.wait_for_all()

    def wait_for_all(self) -> None:
        def serves(node: str) -> bool:
            with contextlib.suppress(OSError):
                return Browser(self, node).sign_in("nobody").heading == "Is it you?"
            return False

        for node in NODES:
            until(f"{node} signs people in", lambda: serves(node))

    def stop(self) -> None:
        super().stop()
        for node in self.nodes:
            node.kill()
            node.wait()

    def url(self, node: str = "n1") -> str:
        return self.cluster.endpoint(node)["console"]

    def json(self, *words, **more):
        """The first value that a command prints."""
        return json.JSONDecoder().raw_decode(self.tidegate(*words, "-o", "json", "--at", "n1", **more).stdout)[0]

    def wrong_tries(self, name: str) -> int:
        return self.json("sign-in", "show", name, "--consistency", "strong").get("wrong_tries", 0)

    def now(self) -> float:
        return time.time() + self.ahead

    def advance(self, seconds: int) -> None:
        self.tidegate("cluster", "set-clock", "--advance", f"{seconds}s", "--wait")
        self.ahead += seconds

    def user(self, name: str, *actions: str) -> str:
        self.iam.create_user(UserName=name)
        if actions:
            self.allow(name, {"Action": actions, "Resource": "*"})
        self.iam.create_login_profile(UserName=name, Password=PASSWORD)
        return name

    def allow(self, name: str, *statements: dict) -> None:
        self.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))

    def record(self, event: str, *texts: str) -> dict:
        """Waits for a record of the trail that holds all the texts."""

        def found():
            records = self.json("audit", "search", "--event", event, "--limit", "1000")["Records"]
            return next((r for r in records if all(text in json.dumps(r) for text in texts)), None)

        return until(f"a record of {event} with {texts}", found)


@contextlib.contextmanager
def people(program: str):
    with tempfile.TemporaryDirectory() as folder:
        stage = People(os.path.abspath(program), pathlib.Path(folder))
        try:
            yield stage
        finally:
            stage.stop()


@dataclasses.dataclass(repr=False)
class Page:
    status: int
    headers: http.client.HTTPMessage
    text: str

    def __repr__(self) -> str:
        return f"{self.status} {self.to} {' '.join(re.sub('<[^>]*>', ' ', self.text).split())[:500]}"

    @property
    def to(self) -> str:
        return self.headers.get("location", "")

    @property
    def heading(self) -> str:
        return "".join(re.findall("<h1[^>]*>(.*?)</h1>", self.text))

    @property
    def hidden(self) -> dict:
        return {name: html.unescape(value) for name, value in re.findall(r'type="hidden" name="(\w+)" value="(.*?)"', self.text)}

    @property
    def codes(self) -> list[str]:
        return re.findall("<code>(.*?)</code>", self.text)


class Browser:
    """Keeps cookies, and follows no redirect."""

    def __init__(self, stage: People, node: str = "n1", cookies: dict | None = None, address: str = "127.0.0.1"):
        self.stage, self.url, self.cookies, self.address = stage, stage.url(node), dict(cookies or {}), address

    def at(self, node: str) -> "Browser":
        """A copy that calls another node."""
        return Browser(self.stage, node, self.cookies)

    def send(self, path: str, form: dict | str | None = None, **headers) -> Page:
        site = urllib.parse.urlsplit(self.url)
        usual = {"host": site.netloc, "origin": self.url, "cookie": "; ".join(f"{k}={v}" for k, v in self.cookies.items())}
        headers = {name.replace("_", "-"): value for name, value in (usual | headers).items() if value}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", site.port, 60, (self.address, 0))) as connection:
            body = urllib.parse.urlencode(form) if isinstance(form, dict) else form
            connection.request("GET" if form is None else "POST", path, body, headers)
            answer = connection.getresponse()
            page = Page(answer.status, answer.headers, answer.read().decode())
        self.cookies.update(line.split(";")[0].split("=", 1) for line in page.headers.get_all("set-cookie", []))
        return page

    def sign_in(self, name: str, password: str = PASSWORD, code: str = "", account: str = ACCOUNT) -> Page:
        """Takes the steps of a user, or of a root user where the name is an e-mail address."""
        if not self.cookies:
            self.send("/signin")
        who = {"as": "root", "email": name} if "@" in name else {"account": account, "user": name}
        page = self.send("/signin", who | {"password": password})
        return self.send("/signin/code", page.hidden | {"code": code}) if code else page

    def gets_in(self, *words, **more) -> bool:
        page = self.sign_in(*words, **more)
        assert page.status in (200, 303), page
        return page.status == 303

    def entered(self, *words, **more) -> "Browser":
        page = self.sign_in(*words, **more)
        assert page.status == 303, page
        return self

    def is_in(self) -> bool:
        return self.send("/").status == 200
