"""Sign-in with groups from Glewlwyd, an OpenID provider that Debian packages."""

import contextlib
import pathlib
import shutil
import sqlite3
import subprocess

import httpx
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from support.cluster import ACCOUNT, dev_cluster
from support.real_oidc import SECRET, check_real_provider, wait_for_discovery
from support.sign_in import PASSWORD, ConsoleCluster
from support.tools import free_port, require
from support.wait import wait_until

SCOPES = ["openid", "email", "groups"]


@contextlib.contextmanager
def glewlwyd(folder: pathlib.Path):
    """Runs the server with a new database, and yields the URL of its API."""
    usr = pathlib.Path(shutil.which("glewlwyd")).resolve().parents[1]
    modules, port = usr / "lib/glewlwyd", free_port()
    with contextlib.closing(sqlite3.connect(folder / "db")) as database:
        schema = usr / "share/dbconfig-common/data/glewlwyd/install/sqlite3"
        database.executescript(schema.read_text())
    (folder / "conf").write_text(f"""
        port={port}; bind_address="127.0.0.1"; external_url="http://127.0.0.1:{port}";
        api_prefix="api"; login_url="login.html"; cookie_secure=0; log_mode="console";
        admin_scope="g_admin"; profile_scope="g_profile";
        user_module_path="{modules}/user"; client_module_path="{modules}/client";
        user_middleware_module_path="{folder}/empty";
        user_auth_scheme_module_path="{folder}/empty"; plugin_module_path="{modules}/plugin";
        database={{ type="sqlite3"; path="{folder}/db"; }};
    """)
    (folder / "empty").mkdir()
    with subprocess.Popen(["glewlwyd", "--config-file", folder / "conf"]) as process:
        try:
            yield f"http://127.0.0.1:{port}/api"
        finally:
            process.kill()


def session(api: str, user: str, password: str) -> httpx.Client:
    client = httpx.Client(base_url=api, timeout=60)

    def sign_in():
        with contextlib.suppress(httpx.ConnectError):
            credentials = {"username": user, "password": password}
            return client.post("/auth/", json=credentials).raise_for_status()

    wait_until(sign_in, "Glewlwyd is up")
    return client


def configure(api: str, redirect: str) -> None:
    """Creates the issuer, the client and a user. The groups are a claim of the scope `groups`."""
    admin = session(api, "admin", "password")
    users = admin.get("/mod/user/database").json()
    users["parameters"]["data-format"]["groups"] = {"multiple": True, "read": True, "write": True}
    admin.put("/mod/user/database", json=users).raise_for_status()
    admin.put("/mod/user/database/reset").raise_for_status()
    key, pem = rsa.generate_private_key(65537, 2048), Encoding.PEM
    issuer = {
        "iss": f"{api}/oidc",
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": key.private_bytes(pem, PrivateFormat.PKCS8, NoEncryption()).decode(),
        "cert": key.public_key().public_bytes(pem, PublicFormat.SubjectPublicKeyInfo).decode(),
        "jwks-show": True,
        "access-token-duration": 600,
        "auth-type-code-enabled": True,
        "pkce-allowed": True,
        "allowed-scope": SCOPES,
        "email-claim": "mandatory",
        "claims": [{"name": "groups", "user-property": "groups", "scope": ["groups"]}],
    }
    client = {
        "client_id": "tide",
        "confidential": True,
        "password": SECRET,
        "redirect_uri": [redirect],
        "authorization_type": ["code"],
        "token_endpoint_auth_method": ["client_secret_post"],
    }
    user = {"username": "ada", "password": PASSWORD, "email": "ada@example.com"}
    for path, body in (
        ("/scope/", {"name": "email", "password_required": True}),
        ("/scope/", {"name": "groups", "password_required": True}),
        ("/mod/plugin/", {"module": "oidc", "name": "oidc", "parameters": issuer}),
        ("/client/", client),
        ("/user/", user | {"scope": SCOPES, "groups": ["staff", "everyone"]}),
    ):
        response = admin.post(path, json=body)
        assert response.is_success, response.text


def test_sign_in_with_groups(tidegate, tmp_path):
    require("glewlwyd")
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster) as cluster, glewlwyd(tmp_path) as api:
        configure(api, f"{cluster.console_url()}/signin/oidc/{ACCOUNT}/glewlwyd")
        wait_for_discovery(f"{api}/oidc")
        ada = session(api, "ada", PASSWORD)
        ada.put("/auth/grant/tide", json={"scope": " ".join(SCOPES)}).raise_for_status()

        def authorize(url: str) -> str:
            return ada.get(f"{url}&g_continue").headers["location"]

        check_real_provider(cluster, "glewlwyd", f"{api}/oidc", authorize, signs_groups=True)
