"""Single sign-on in Chromium, with real identity providers: `samlp` and OpenBao."""

import contextlib
import pathlib
import re
import subprocess
import urllib.parse

import httpx
import pytest

from support.chromium import launch_chromium
from support.cluster import ACCOUNT, dev_cluster
from support.sign_in import PASSWORD, Browser, ConsoleCluster, policy
from support.sign_in_window import SignInWindow
from support.tools import REPOSITORY, free_port, require
from support.wait import wait_until

pytestmark = pytest.mark.slow

NODE_MODULES = REPOSITORY / "tests/python/node_modules"


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, log="error,openraft=off") as cluster:
        yield cluster


@pytest.fixture
def window(cluster):
    with launch_chromium() as chromium:
        yield SignInWindow(cluster, chromium)


def create_roles(cluster, provider: str, action: str, *names: str, **more) -> None:
    for name in names:
        trust = policy({"Action": action, "Principal": {"Federated": provider}} | more)
        cluster.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)


def choose_provider(window, name: str) -> None:
    window.page.goto(window.cluster.console_url("n4") + "/signin")
    window.press("with your identity provider")
    window.expect_heading("identity provider", "sso")
    window.press("Continue", account=ACCOUNT)
    window.expect_heading("identity provider", "providers")
    window.page.get_by_role("link", name=f"Continue with {name}").click()


def fetch(url: str) -> str:
    """Returns the body of `url` once its server is up."""

    def attempt():
        with contextlib.suppress(httpx.HTTPError):
            return httpx.get(url).raise_for_status().text

    return wait_until(attempt, url)


def test_saml(cluster, window, spawn):
    require("node", "openssl")
    if not (NODE_MODULES / "samlp").is_dir():
        pytest.skip("samlp is not installed: run `npm ci --ignore-scripts` in tests/python")
    port = free_port()
    arn, path = f"arn:aws:iam::{ACCOUNT}:saml-provider/idp", f"/saml/{ACCOUNT}/okta"
    args = "req -x509 -newkey rsa:2048 -nodes -subj /CN=idp -keyout idp.key -out idp.pem".split()
    subprocess.run(["openssl", *args], cwd=cluster.folder, check=True, capture_output=True)
    pairs = [f"arn:aws:iam::{ACCOUNT}:role/{name},{arn}" for name in ("reader", "writer", "absent")]
    script = pathlib.Path(__file__).resolve().with_name("saml_provider.js")
    spawn("node", script, str(port), cluster.console_url("n4") + path, *pairs, cwd=cluster.folder)
    cluster.iam.create_saml_provider(
        Name="idp", SAMLMetadataDocument=fetch(f"http://127.0.0.1:{port}/metadata")
    )
    create_roles(cluster, arn, "sts:AssumeRoleWithSAML", "reader", "writer", "withheld")
    cluster.tidegate("sign-in", "put-provider", "okta", arn, "--at", "n1", "--wait")
    assert not Browser(cluster).send(f"/signin/sso?account={ACCOUNT}&provider=okta").location
    choose_provider(window, "okta")
    window.expect_heading("Choose a role", "roles")
    form = window.hidden_fields() | {"role": f"arn:aws:iam::{ACCOUNT}:role/reader"}
    assert "did not request it" in Browser(cluster, "n4").send("/signin" + path, form).text
    assert (
        window.http_client()
        .send("/signin" + path, form | {"role": form["role"].replace("reader", "withheld")})
        .status
        == 403
    )
    window.page.get_by_label("writer").check()
    window.press("Sign in")
    window.expect_heading("alice", "home-of-a-role")
    assert "assumed-role/writer/alice" in window.page.content()
    assert "already been used" in window.http_client().send("/signin" + path, form).text
    window.page.goto(f"http://127.0.0.1:{port}/idp", wait_until="commit")
    window.expect_heading("Access denied", "access-denied", 403)
    cluster.tidegate("sign-in", "put-provider", "okta", arn, "--allow-unsolicited", "--wait")
    window.page.goto(f"http://127.0.0.1:{port}/idp", wait_until="commit")
    window.expect_heading("Sign in as alice?", "unsolicited")
    form |= window.hidden_fields()
    assert Browser(cluster, "n4").send(path, form, origin="https://evil.example").status == 200, (
        "another site cannot confirm the sign-in"
    )
    window.press("Sign in")
    window.expect_heading("Signed in as")
    cluster.tidegate("sign-in", "delete-provider", "okta", "--wait")
    assert not window.http_client().is_signed_in()


def test_oidc(cluster, window, spawn):
    require("bao")
    address, path = f"127.0.0.1:{free_port()}", f"/signin/oidc/{ACCOUNT}/bao"
    spawn(
        "bao",
        "server",
        "-dev",
        "-dev-no-store-token",
        "-dev-root-token-id=root",
        f"-dev-listen-address={address}",
    )
    issuer = f"http://{address}/v1/identity/oidc/provider/default"
    fetch(f"{issuer}/.well-known/openid-configuration")
    bao = httpx.Client(
        base_url=f"http://{address}/v1", headers={"x-vault-token": "root"}, timeout=60
    )
    wait_until(
        lambda: bao.post("/sys/auth/userpass", json={"type": "userpass"}).is_success,
        "OpenBao accepts its root token",
    )
    bao.post("/auth/userpass/users/bo", json={"password": PASSWORD})
    bao.post(
        "/identity/oidc/client/tidegate",
        json={"redirect_uris": [cluster.console_url("n4") + path], "assignments": ["allow_all"]},
    )
    client = bao.get("/identity/oidc/client/tidegate").json()["data"]
    bao.headers["x-vault-token"] = bao.post(
        "/auth/userpass/login/bo", json={"password": PASSWORD}
    ).json()["auth"]["client_token"]
    arn = cluster.iam.create_open_id_connect_provider(
        Url=issuer, ClientIDList=[client["client_id"]]
    )["OpenIDConnectProviderArn"]
    (cluster.folder / "secret").write_text(client["client_secret"])
    cluster.tidegate(
        "sign-in",
        "put-provider",
        "bao",
        arn,
        "--client-id",
        client["client_id"],
        "--client-secret",
        cluster.folder / "secret",
        "--at",
        "n1",
        "--wait",
    )

    window.page.goto(cluster.console_url("n4") + "/signin")

    def authorized() -> str:
        """Returns the callback URL to which OpenBao redirects a signed-in user."""
        browser, start = window.http_client(), f"/signin/sso?account={ACCOUNT}&provider=bao&"
        redirect = browser.send(
            start + re.search(r"click=\w+", browser.send(start).text)[0]
        ).location
        return f"{path}?" + urllib.parse.urlencode(
            bao.get(f"{issuer}/authorize?{redirect.partition('?')[2]}").json()
        )

    action = "sts:AssumeRoleWithWebIdentity"
    create_roles(
        cluster,
        arn,
        action,
        "others",
        Condition={"StringEquals": {f"{issuer[7:]}:sub": "another-user"}},
    )
    page = window.http_client().send(authorized())
    assert "no role in this account trusts your identity" in page.text, page
    create_roles(cluster, arn, action, "staff")
    callback = authorized()
    assert "did not request it" in Browser(cluster, "n4").send(callback).text
    window.page.goto(cluster.console_url("n4") + callback)
    window.expect_heading("Signed in as")
    assert window.http_client().send(callback).status == 403
    create_roles(cluster, arn, action, "on-call")
    window.page.goto(cluster.console_url("n4") + authorized())
    window.expect_heading("Choose a role")
    form = window.hidden_fields() | {"role": f"arn:aws:iam::{ACCOUNT}:role/staff"}
    window.press("Sign in")
    window.expect_heading("Signed in as")
    assert "already been used" in window.http_client().send(path, form).text
    cluster.wait_for_record("ConsoleLogin", "assumed-role/on-call", "Success")
    cluster.iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=arn)
    wait_until(
        lambda: not window.http_client().is_signed_in(), "its sessions end with the provider"
    )
