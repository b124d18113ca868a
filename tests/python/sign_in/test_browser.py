"""The sign-in pages in Chromium, with passkeys, the AWS CLI v2 and `tidegate login`.

The tests share one window, and each leaves ada signed in, except for the last.
"""

import base64
import copy
import json
import os
import pathlib
import re
import subprocess

import pytest

from support.chromium import launch_chromium
from support.cluster import dev_cluster
from support.login_client import LoginClient
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, ConsoleCluster, concurrently, totp
from support.sign_in_window import SignInWindow
from support.tools import require

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, log="error,openraft=off") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def window(cluster):
    with launch_chromium() as chromium:
        yield SignInWindow(cluster, chromium)


@pytest.fixture(scope="module", autouse=True)
def ada(cluster, window):
    """Starts from the output of `tidegate dev`: root creates ada, who registers a passkey."""
    printed = cluster.log.read_text()
    url, email, password = re.search(
        r"(http://\S+)\s+Email +(\S+)\s+Initial password +(\S+)", printed
    ).groups()
    window.page.goto(url)
    window.expect_heading("Sign in as the root user", "root")
    window.press("Continue", email=email, password=password)
    window.expect_heading("root")
    window.press("Users")
    window.press("Create user")
    window.expect_heading("Create user")
    window.press("Create user", UserName="ada", Password=PASSWORD)
    window.expect_heading("ada")
    window.press("Sign out")
    window.page.goto(cluster.console_url("n4"))
    window.expect_heading("Sign in", "user")
    window.submit_password(PASSWORD)
    window.press("Save and sign in", new="Password1", again="Password1")
    window.expect_heading("Set a new password", "first-password")
    window.press("Save and sign in", new=NEW_PASSWORD, again=NEW_PASSWORD)
    window.press("Add passkey")
    window.expect_heading("Add a passkey", "add-passkey")
    window.press("Add passkey", label="<b>blue</b> key")
    window.expect_heading("Signed in as ada")


@pytest.fixture(scope="module")
def seed(cluster, window) -> str:
    """Registers an authenticator app for ada, and returns its seed."""
    window.press("Add authenticator app")
    window.expect_heading("Add an authenticator app", "add-app")
    seed = window.page.inner_text("code")
    window.press("Add MFA device", code=totp(seed, cluster.now()))
    return seed


def pad_cached_keys(home: pathlib.Path) -> None:
    """The AWS CLI saves a private key without its leading zeros, and then cannot load it."""
    for path in home.glob(".aws/login/cache/*"):
        cache = json.loads(path.read_text())
        first, *lines, last = cache["dpopKey"].splitlines()
        der = base64.b64decode("".join(lines))
        # RFC 5915: the sequence's header, the version, and the private key's header.
        if padding := 32 - der[6]:
            der = bytes([der[0], der[1] + padding, *der[2:6], 32, *bytes(padding), *der[7:]])
            cache["dpopKey"] = f"{first}\n{base64.encodebytes(der).decode()}{last}\n"
            path.write_text(json.dumps(cache))


def login(window, spawn, args: list, env: dict, name: str = "") -> None:
    """Runs a login command and approves it in the browser."""
    process = spawn(*args, env=env)
    window.page.goto(next(line.strip() for line in process.stdout if "/v1/authorize" in line))
    window.expect_heading("act as ada?", name)
    window.press("Allow")
    code = ""
    if "--remote" in args:
        window.expect_heading("Paste this code", name and "paste")
        code = window.page.inner_text("code")
    output = process.communicate(code + "\n", 90)[0]
    assert process.returncode == 0 and "user/ada" in output, output
    pad_cached_keys(pathlib.Path(env["HOME"]))


@pytest.fixture
def env(cluster) -> dict:
    """The environment of a terminal that points at n5."""
    env = dict(re.findall(r"export (\w+)='(.*)'", cluster.tidegate("env", "--at", "n5").stdout))
    env |= {
        "HOME": str(cluster.folder),
        "PATH": os.environ["PATH"],
        "BROWSER": "true",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_PAGER": "",
    }
    return env


def test_passkey_clears_a_lockout_and_cannot_be_replayed(cluster, window):
    window.press("Sign out")
    for _ in range(5):
        Browser(cluster).sign_in("ada", "wrong")
    with window.page.expect_request("**/signin/passkey") as posted:
        window.press("Sign in with a passkey")
    window.expect_heading("Signed in as ada")
    assert cluster.failed_attempts("ada") == 0, "a passkey unlocks"
    assert (
        "password or MFA code is incorrect"
        in window.http_client().send("/signin/passkey", posted.value.post_data).text
    ), "a replay"


def test_recovery_codes_and_totp_after_a_password_change(cluster, window, seed):
    window.press("Generate recovery codes")
    window.expect_heading("Generate new recovery codes?", "confirm")
    window.press("Generate codes")
    window.expect_heading("Save your recovery codes", "recovery-codes")
    recovery_code = window.page.inner_text("code")
    window.press("Back to the console")
    window.press("Change password")
    window.expect_heading("Change your password", "own-password")
    window.press("Change password", old=NEW_PASSWORD, new=NEW_PASSWORD, again=NEW_PASSWORD)
    window.submit_password("wrong")
    window.expect_heading("Multi-factor authentication", "second-step")
    window.press("Verify code", code=recovery_code)
    window.expect_heading("Sign in", "no-match")
    for code in (recovery_code, totp(seed, cluster.now() + 30)):
        window.submit_password()
        window.press("Verify code", code=code)
        window.expect_heading("Signed in as ada")
        window.press("Sign out")
    window.press("Sign in with a passkey")
    window.expect_heading("Signed in as ada")


def test_passkey_needs_user_verification_and_a_valid_signature(window):
    window.press("Sign out")
    window.devtools.send(
        "WebAuthn.setResponseOverrideBits", window.authenticator | {"isBadUV": True}
    )
    window.press("Sign in with a passkey")
    window.expect_heading("Sign in")
    window.devtools.send(
        "WebAuthn.setResponseOverrideBits", window.authenticator | {"isBogusSignature": True}
    )
    window.press("Sign in with a passkey")
    window.expect_heading("Sign in")
    window.devtools.send("WebAuthn.setResponseOverrideBits", window.authenticator)
    window.submit_password()
    window.press("Use passkey")
    window.expect_heading("Signed in as ada")


def test_aws_login_and_tidegate_login(cluster, window, spawn, env):
    require("aws2")

    def get_user():
        return subprocess.run(
            ["aws2", "iam", "get-user", "--profile", "ada"],
            env=env,
            capture_output=True,
            text=True,
            check=False,
        )

    login(window, spawn, ["aws2", "login", "--profile", "ada"], env, "aws-login")
    assert "user/ada" in get_user().stdout
    login(window, spawn, ["aws2", "login", "--profile", "ada", "--remote"], env, "aws-login-remote")
    cache = next(cluster.folder.glob(".aws/login/cache/*"))
    stolen = re.sub(r'("expiresAt": ")\d+', r"\g<1>2020", cache.read_text())
    cache.write_text(stolen)
    assert (
        "user/ada" in get_user().stdout
        and json.loads(stolen)["refreshToken"] not in cache.read_text()
    )
    # Restoring the old file is the same as losing the response.
    invalidated = re.sub(r'("expiresAt": ")\d+', r"\g<1>2020", cache.read_text())
    cluster.advance_clock(35)
    cache.write_text(stolen)
    assert "user/ada" in get_user().stdout
    for text in (invalidated, cache.read_text()):
        cache.write_text(text)
        assert get_user().returncode != 0
    for more in ([], ["--remote"]):
        login(
            window,
            spawn,
            [
                cluster.program,
                "login",
                "--profile",
                cluster.data / "profile.toml",
                "--at",
                "n1",
                *more,
            ],
            env,
        )
    tokens = cluster.data / "login.tokens"
    own = {"env": {"TIDEGATE_PROFILE": str(cluster.data / "login.toml")}}
    expired = json.dumps(json.loads(tokens.read_text()) | {"expires": 0})

    def count_sessions(_=None) -> int:
        return len(cluster.tidegate_json("sign-in", "sessions", **own)["sessions"])

    tokens.write_text(expired)
    assert count_sessions() == 4
    cluster.advance_clock(35)
    tokens.write_text(expired)
    assert concurrently(3, count_sessions) == [4, 4, 4]
    window.page.goto(cluster.console_url("n1"))
    window.expect_heading("Signed in as ada", "home")
    for _ in range(3):
        window.confirm("Revoke")
    cluster.tidegate("sign-in", "sessions", "--at", "n1", code=1, **own)


def test_node_rejects_a_console_url_that_would_orphan_passkeys(cluster, window):
    last = window.page.url
    window.page.goto("about:blank")
    cli = LoginClient(Browser(cluster).signed_in(cluster.create_user("lou", "signin:*"))).login()
    assert copy.copy(cli).refresh() == "ok"
    cluster.advance_clock(35)
    cluster.stop()
    args = (
        "node",
        "--config",
        cluster.data / "n1.toml",
        "--set",
        "console.url=https://iam.example",
    )
    assert "users have passkeys for `localhost`" in cluster.tidegate(*args, code=1).stderr
    cluster.start(log="error,openraft=off")
    cluster.wait_until_serving()
    assert cli.refresh() == cli.refresh() == "ok", "a lost response is retried after a restart"
    window.page.goto(last)


def test_removed_passkey_no_longer_signs_in(cluster, window, seed):
    assert len(cluster.iam.list_mfa_devices(UserName="ada")["MFADevices"]) == 2
    cluster.advance_clock(300)
    window.press("Remove")
    window.expect_heading("Sign in")
    window.press("Sign in with a passkey")
    window.expect_heading("Remove “<b>blue</b> key”?", "remove")
    window.press("Remove")
    window.press("Sign out")
    window.press("Sign in with a passkey")
    window.press("as the root user")
    window.press("Forgot password?")
    window.expect_heading("Recover the root user", "recover")
