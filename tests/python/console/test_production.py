"""The console over HTTPS, in a production cluster with certificates from OpenSSL."""

import base64
import contextlib
import html
import http.client
import json
import os
import pathlib
import re
import secrets
import ssl
import subprocess
import urllib.parse

import pytest

from support.tools import free_port, require
from support.wait import wait_until

ACCOUNT, EMAIL, PASSWORD = "123456789012", "operator@example.org", "the tide comes in at 6"
KEY = "AKIA" + base64.b32encode(int(ACCOUNT).to_bytes(5) + bytes(5)).decode()
REGIONS = {1: "eu-central-1", 2: "eu-central-1", 3: "eu-central-1", 4: "us-east-1"}
VOTERS = [1, 2, 3]
POLICY = f"arn:aws:iam::{ACCOUNT}:policy/photos"
# Maps each page to text that appears only if the page's API calls succeeded.
PAGES = {
    "/": "Signed in as",
    "/propagation": "us-east-1",
    "/users": "name=ada",
    "/groups": "name=staff",
    "/roles": "name=reader",
    "/policies": "photos",
    "/user?name=ada": "Quarantine ada",
    "/group?name=staff": "group/staff",
    "/role?name=reader": "role/reader",
    f"/policy?name={POLICY}": "s3:GetObject",
    f"/versions?name={POLICY}&left=v1&right=v1": "v1",
    f"/edit?kind=policy&name={POLICY}": "s3:GetObject",
    "/simulator?principal=ada&action=s3:GetObject": "ada is allowed to",
    "/who-can?resource=role/reader": "can assume reader",
    "/resources": "No resources",
    "/organization": "not in an organization",
    "/audit": "/event?",
    "/compliance/reviews": "No open reviews",
    "/compliance/report": "not a certification",
    "/cluster": "up for",
    "/suggestions?kind=group&q=st": "staff",
    "/live": "n4: ",
    "/me/password": "Change your password",
    "/me/app": "Add an authenticator app",
    "/me/passkey": "Add a passkey",
}


def toml(head: str, **values) -> str:
    return f"{head}\n" + "".join(
        f"{name} = {json.dumps(value)}\n" for name, value in values.items()
    )


class ProductionCluster:
    """Three voters with the sealing key, and a read replica without it."""

    def __init__(self, program: str, folder: pathlib.Path):
        self.program, self.folder, self.nodes = program, folder, {}
        self.listen = {
            n: {
                listener: f"127.0.0.1:{free_port()}"
                for listener in ("grpc", "peer", "aws", "console")
            }
            for n in REGIONS
        }
        self.host = self.listen[4]["console"].replace("127.0.0.1", "localhost")
        secret = secrets.token_hex(20)
        new = "req -x509 -nodes -days 365 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        for name, text in {
            "cluster.key": secrets.token_hex(32),
            "sealing.key": secrets.token_hex(32),
            "operator.secret": secret,
        }.items():
            (folder / name).write_text(text)
        self.openssl(
            f"{new} -subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=critical,keyCertSign"
        )
        self.openssl("genpkey -algorithm ed25519 -out recovery.pem")
        self.openssl("pkey -in recovery.pem -pubout -out recovery.pub.pem")
        profile = toml("", access_key_id=KEY, secret_access_key=secret, ca=str(folder / "ca.pem"))
        for n, region in REGIONS.items():
            names = f"subjectAltName=DNS:n{n}.prod.tidegate,DNS:localhost,IP:127.0.0.1"
            self.openssl(
                f"{new} -subj /CN=n{n} -keyout n{n}.key -out n{n}.pem -CA ca.pem -CAkey ca.key"
                f" -addext basicConstraints=CA:FALSE -addext {names}"
            )
            text = toml(
                "",
                cluster="prod",
                node=n,
                region=region,
                data=f"data/n{n}",
                cluster_key="cluster.key",
                recovery_key="recovery.pub.pem",
            )
            if n in VOTERS:
                text += toml("", sealing_key="sealing.key") + toml(
                    "[bootstrap]", groups=2, voters=VOTERS, operator_account=ACCOUNT
                )
                text += toml(
                    "",
                    operator_email=EMAIL,
                    operator_access_key_id=KEY,
                    operator_secret_file="operator.secret",
                )
            text += toml("[tls]", ca="ca.pem", certificate=f"n{n}.pem", key=f"n{n}.key")
            text += toml("[listen]", **self.listen[n]) + toml(
                "[console]", url=f"https://{self.host}"
            )
            for peer in REGIONS.keys() - {n}:
                text += toml(
                    "[[peers]]",
                    node=peer,
                    region=REGIONS[peer],
                    address=self.listen[peer]["peer"],
                    grpc=self.listen[peer]["grpc"],
                )
            (folder / f"n{n}.toml").write_text(text)
            profile += toml(
                "[[endpoints]]",
                region=region,
                node=f"n{n}",
                address=f"https://{self.listen[n]['grpc']}",
                aws=f"https://{self.listen[n]['aws']}",
            )
        (folder / "profile.toml").write_text(profile)

    def openssl(self, args: str) -> None:
        subprocess.run(["openssl", *args.split()], cwd=self.folder, capture_output=True, check=True)

    def start(self, n: int, *more: str) -> None:
        with open(self.folder / f"n{n}.log", "a") as log:
            self.nodes[n] = subprocess.Popen(
                [self.program, "node", "--config", f"n{n}.toml", *more], cwd=self.folder, stderr=log
            )

    def stop(self) -> None:
        for node in self.nodes.values():
            node.kill()
            node.wait()

    def tidegate(
        self, args: str, stdin: str = "", check: bool = True
    ) -> subprocess.CompletedProcess:
        env = os.environ | {"TIDEGATE_PROFILE": "profile.toml"}
        result = subprocess.run(
            [self.program, *args.split()],
            cwd=self.folder,
            env=env,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
        )
        assert not (check and result.returncode), result
        return result

    def send(
        self, n: int, cookies: dict, path: str, form: dict | None = None
    ) -> http.client.HTTPResponse:
        """Sends a request to one node under the console's host name, as a load balancer does."""
        headers = {
            "host": self.host,
            "origin": f"https://{self.host}",
            "cookie": "; ".join(f"{k}={v}" for k, v in cookies.items()),
        }
        trust = ssl.create_default_context(cafile=self.folder / "ca.pem")
        with contextlib.closing(
            http.client.HTTPSConnection(self.listen[n]["console"], timeout=90, context=trust)
        ) as connection:
            connection.request(
                "GET" if form is None else "POST",
                path,
                urllib.parse.urlencode(form or {}) or None,
                headers,
            )
            page = connection.getresponse()
            page.text = html.unescape(page.read().decode())
        cookies.update(
            line.split(";")[0].split("=", 1) for line in page.headers.get_all("set-cookie", [])
        )
        return page


def bootstrap(cluster: ProductionCluster) -> None:
    for n in REGIONS:
        cluster.start(n)
    wait_until((cluster.folder / "data/n1").exists, "n1 has started")
    cluster.tidegate("bootstrap --config n1.toml")
    wait_until(
        lambda: cluster.tidegate("doctor", check=False).returncode == 0, "the cluster is healthy"
    )
    cluster.tidegate("sign-in root-password -", PASSWORD + "\n")

    def policy(**more):
        return json.dumps({"Version": "2012-10-17", "Statement": {"Effect": "Allow"} | more})

    cluster.tidegate("policy create photos -", policy(Action="s3:GetObject", Resource="*"))
    cluster.tidegate(
        "role create reader --trust -", policy(Action="sts:AssumeRole", Principal={"AWS": ACCOUNT})
    )
    for args in ("group create staff", "user create ada", f"user attach ada {POLICY} --wait"):
        cluster.tidegate(args)


@pytest.fixture(scope="module")
def cluster(tidegate, tmp_path_factory):
    require("openssl")
    # Nodes reject key files that other users can read.
    umask = os.umask(0o077)
    try:
        cluster = ProductionCluster(tidegate, tmp_path_factory.mktemp("production"))
    finally:
        os.umask(umask)
    try:
        bootstrap(cluster)
        yield cluster
    finally:
        cluster.stop()


def test_mismatched_console_certificate_is_reported(cluster):
    start = "node --config n4.toml --set console.certificate=n1.pem --set console.key="
    assert (
        "does not match the private key" in cluster.tidegate(start + "n2.key", check=False).stderr
    )
    assert (
        "in console.url"
        in cluster.tidegate(
            start + "n1.key --set console.url=https://iam.example", check=False
        ).stderr
    )


@pytest.mark.parametrize("n", [1, 4], ids=["voter", "read-replica"])
def test_every_page_is_served(cluster, n):
    cookies = {}
    assert cluster.send(n, cookies, "/users").headers["location"].startswith("/signin")
    assert "strict-transport-security" in cluster.send(n, cookies, "/signin").headers
    assert (
        cluster.send(
            n, cookies, "/signin", {"as": "root", "email": EMAIL, "password": PASSWORD}
        ).status
        == 303
    )
    event = wait_until(
        lambda: re.search(r'href="(/event\?.*?)"', cluster.send(n, cookies, "/audit").text),
        "an event",
    )[1]
    for path, text in (PAGES | {event: "eventName"}).items():
        page = cluster.send(n, cookies, path)
        assert page.status == 200 and text in page.text and '"/development' not in page.text, (
            n,
            path,
            page.status,
            page.text[-1500:],
        )
    assert cluster.send(n, cookies, "/development").status == 404
    assert (
        cluster.send(
            n, cookies, "/groups", {"Action": "CreateGroup", "GroupName": f"of-n{n}"}
        ).status
        == 303
    )
    assert cluster.send(2, cookies, "/").status == 200, "the cookie is valid at another node"
