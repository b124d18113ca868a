"""Founds a cluster as deploy/README.md does, signs root in over https, and opens every page at a voter and a read replica.

Usage: console_production.py PROGRAM. It needs `openssl`.
"""

import base64
import contextlib
import html
import http.client
import json
import os
import pathlib
import random
import re
import secrets
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.parse

from audit_stage import until

ACCOUNT, EMAIL, PASSWORD = "123456789012", "operator@example.org", "the tide comes in at 6"
KEY = "AKIA" + base64.b32encode(int(ACCOUNT).to_bytes(5) + bytes(5)).decode()
REGIONS = {1: "eu-central-1", 2: "eu-central-1", 3: "eu-central-1", 4: "us-east-1"}
VOTERS = [1, 2, 3]
POLICY = f"arn:aws:iam::{ACCOUNT}:policy/photos"
# Each page, and a text that it shows only if its calls were answered.
PAGES = {
    "/": "You are",
    "/map": "us-east-1",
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
    "/why?who=ada&action=s3:GetObject": "ada may do",
    "/audit": "/event?",
    "/cluster": "up for",
    "/suggestions?kind=group&q=st": "staff",
    "/live": "n4: ",
    "/me/password": "Change your password",
    "/me/app": "Add codes from an app",
    "/me/passkey": "Add a passkey",
}


def free_ports():
    """Below those that the system gives to outgoing connections."""
    for port in range(random.randrange(21001, 31000), 32768):
        with contextlib.suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield port


def toml(head: str, **values) -> str:
    return f"{head}\n" + "".join(f"{name} = {json.dumps(value)}\n" for name, value in values.items())


class Production:
    """Three voters with the sealing key, and a read replica without it."""

    def __init__(self, program: str, folder: pathlib.Path):
        self.program, self.folder, self.nodes, ports = program, folder, {}, free_ports()
        self.listen = {n: {door: f"127.0.0.1:{next(ports)}" for door in ("grpc", "peer", "aws", "console")} for n in REGIONS}
        self.host = self.listen[4]["console"].replace("127.0.0.1", "localhost")
        secret, new = secrets.token_hex(20), "req -x509 -nodes -days 365 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        for name, text in {"cluster.key": secrets.token_hex(32), "sealing.key": secrets.token_hex(32), "operator.secret": secret}.items():
            (folder / name).write_text(text)
        self.openssl(f"{new} -subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=critical,keyCertSign")
        self.openssl("genpkey -algorithm ed25519 -out recovery.pem")
        self.openssl("pkey -in recovery.pem -pubout -out recovery.pub.pem")
        profile = toml("", access_key_id=KEY, secret_access_key=secret, ca=str(folder / "ca.pem"))
        for n, region in REGIONS.items():
            names = f"subjectAltName=DNS:n{n}.prod.tidegate,DNS:localhost,IP:127.0.0.1"
            self.openssl(f"{new} -subj /CN=n{n} -keyout n{n}.key -out n{n}.pem -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext {names}")
            text = toml("", cluster="prod", node=n, region=region, data=f"data/n{n}", cluster_key="cluster.key", recovery_key="recovery.pub.pem")
            if n in VOTERS:
                text += toml("", sealing_key="sealing.key") + toml("[founding]", groups=2, voters=VOTERS, operator_account=ACCOUNT)
                text += toml("", operator_email=EMAIL, operator_access_key_id=KEY, operator_secret_file="operator.secret")
            text += toml("[tls]", ca="ca.pem", certificate=f"n{n}.pem", key=f"n{n}.key")
            text += toml("[listen]", **self.listen[n]) + toml("[console]", url=f"https://{self.host}")
            for peer in REGIONS.keys() - {n}:
                text += toml("[[peers]]", node=peer, region=REGIONS[peer], address=self.listen[peer]["peer"], grpc=self.listen[peer]["grpc"])
            (folder / f"n{n}.toml").write_text(text)
            profile += toml("[[endpoints]]", region=region, node=f"n{n}", address=f"https://{self.listen[n]['grpc']}", aws=f"https://{self.listen[n]['aws']}")
        (folder / "profile.toml").write_text(profile)

    def openssl(self, words: str) -> None:
        subprocess.run(["openssl", *words.split()], cwd=self.folder, capture_output=True, check=True)

    def start(self, n: int, *more: str) -> None:
        with open(self.folder / f"n{n}.log", "a") as log:
            self.nodes[n] = subprocess.Popen([self.program, "node", "--config", f"n{n}.toml", *more], cwd=self.folder, stderr=log)

    def stop(self) -> None:
        for node in self.nodes.values():
            node.kill()
            node.wait()

    def tidegate(self, words: str, given: str = "", check: bool = True) -> subprocess.CompletedProcess:
        env = os.environ | {"TIDEGATE_PROFILE": "profile.toml"}
        done = subprocess.run([self.program, *words.split()], cwd=self.folder, env=env, input=given, capture_output=True, text=True, check=False)
        assert not (check and done.returncode), done
        return done

    def send(self, n: int, cookies: dict, path: str, form: dict | None = None) -> http.client.HTTPResponse:
        """Calls one node by the console's name, as through a load balancer."""
        headers = {"host": self.host, "origin": f"https://{self.host}", "cookie": "; ".join(f"{k}={v}" for k, v in cookies.items())}
        trust = ssl.create_default_context(cafile=self.folder / "ca.pem")
        with contextlib.closing(http.client.HTTPSConnection(self.listen[n]["console"], timeout=60, context=trust)) as connection:
            connection.request("GET" if form is None else "POST", path, urllib.parse.urlencode(form or {}) or None, headers)
            page = connection.getresponse()
            page.text = html.unescape(page.read().decode())
        cookies.update(line.split(";")[0].split("=", 1) for line in page.headers.get_all("set-cookie", []))
        return page


def found(stage: Production) -> None:
    for n in REGIONS:
        stage.start(n)
    until("the cluster is well", lambda: stage.tidegate("doctor", check=False).returncode == 0)
    stage.tidegate("sign-in root-password -", PASSWORD + "\n")
    policy = lambda **more: json.dumps({"Version": "2012-10-17", "Statement": {"Effect": "Allow"} | more})
    stage.tidegate("policy create photos -", policy(Action="s3:GetObject", Resource="*"))
    stage.tidegate("role create reader --trust -", policy(Action="sts:AssumeRole", Principal={"AWS": ACCOUNT}))
    for words in ("group create staff", "user create ada", f"user attach ada {POLICY} --wait"):
        stage.tidegate(words)


def every_page(stage: Production, n: int) -> None:
    cookies = {}
    assert stage.send(n, cookies, "/users").headers["location"].startswith("/signin")
    assert "strict-transport-security" in stage.send(n, cookies, "/signin").headers
    assert stage.send(n, cookies, "/signin", {"as": "root", "email": EMAIL, "password": PASSWORD}).status == 303
    event = until("an event", lambda: re.search(r'href="(/event\?.*?)"', stage.send(n, cookies, "/audit").text))[1]
    for path, text in (PAGES | {event: "eventName"}).items():
        page = stage.send(n, cookies, path)
        assert page.status == 200 and text in page.text and '"/development' not in page.text, (n, path, page.status, page.text[-1500:])
    assert stage.send(n, cookies, "/development").status == 404
    assert stage.send(n, cookies, "/groups", {"Action": "CreateGroup", "GroupName": f"of-n{n}"}).status == 303
    assert stage.send(2, cookies, "/").status == 200, "the cookie counts at another node"


def a_wrong_certificate_is_named(stage: Production) -> None:
    start = "node --config n4.toml --set console.certificate=n1.pem --set console.key="
    assert "does not go with console.key" in stage.tidegate(start + "n2.key", check=False).stderr
    assert "does not go with console.url" in stage.tidegate(start + "n1.key --set console.url=https://iam.example", check=False).stderr


def main() -> None:
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as folder:
        stage = Production(os.path.abspath(sys.argv[1]), pathlib.Path(folder))
        try:
            found(stage)
            a_wrong_certificate_is_named(stage)
            for n in (1, 4):
                every_page(stage, n)
                print(f"n{n}: ok", flush=True)
        finally:
            stage.stop()


if __name__ == "__main__":
    main()
