"""`tidegate serve`: its first start, and the separation of uploaded pages from the console."""

import json
import os
import re
import subprocess
import time
import tomllib

import pytest
import requests

from support.chromium import launch_chromium
from support.serve import EMAIL, prepared
from support.sign_in import NEW_PASSWORD, SESSION_COOKIE, Browser

READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"


@pytest.fixture(scope="module")
def serve(tidegate, stores):
    with prepared(tidegate, stores("garage")) as serve:
        serve.start()
        yield serve


@pytest.fixture
def unstarted(tidegate, stores):
    with prepared(tidegate, stores("garage")) as serve:
        yield serve


def test_first_start_keeps_its_secrets_private(serve):
    assert serve.can_sign_in(serve.password())
    profiles = "storage.toml", "gateway.toml", "admin/profile.toml"
    secrets = [serve.password(), *(serve.identity(name).secret for name in profiles)]
    assert not [secret for secret in secrets if secret in serve.log.read_text()]
    assert not [path for path in (serve.dir, *serve.dir.rglob("*")) if path.stat().st_mode & 0o077]
    for profile in ("storage.toml", "gateway.toml"):
        with pytest.raises(AssertionError, match="ListAccounts"):
            serve.tidegate("account", "list", profile=profile)
    with pytest.raises(AssertionError, match="development"):
        serve.tidegate("cluster", "set-clock", "--advance", "1s")


def test_default_form_needs_no_account_and_accepts_the_root_users_email(serve):
    def submit(account: str, user: str, password: str):
        browser = Browser(serve)
        browser.send("/signin")
        return browser.send("/signin", {"account": account, "user": user, "password": password})

    iam = serve.client("iam", serve.identity())
    account = iam.create_user(UserName="grace")["User"]["Arn"].split(":")[4]
    iam.create_login_profile(UserName="grace", Password=NEW_PASSWORD)
    assert submit("", "grace", NEW_PASSWORD).status == 303
    for fields in [("", EMAIL), (account, EMAIL), (EMAIL, "root")]:
        assert submit(*fields, serve.password()).status == 303, fields
    assert submit("", "root", serve.password()).status == 200

    # A failure reveals neither the account, nor whether a name exists.
    pages = [submit("", user, "wrong") for user in (EMAIL, "grace", "nobody@example.org")]
    assert len({re.sub("<[^>]*>", "", page.text) for page in pages}) == 1
    for page in (*pages, Browser(serve).send("/signin")):
        assert account not in page.text + str(page.headers) and "as" not in page.hidden

    serve.tidegate("account", "create", "second", "second@example.org", "--wait")
    assert submit("", "grace", NEW_PASSWORD).status == 200
    assert submit(account, "grace", NEW_PASSWORD).status == 303


def test_one_command_creates_a_user_who_can_use_s3(serve):
    bucket = serve.create_bucket(serve.identity())
    create = "user", "create", "ada", "--attach", READ_ONLY, "--save-profile", "ada.toml", "--wait"
    output = serve.tidegate(*create, profile="storage.toml")
    ada = serve.identity("ada.toml")
    assert ada.secret not in output
    assert serve.request(ada, "GET", f"/{bucket}").status == 200
    assert serve.request(ada, "PUT", f"/{bucket}/x").status == 403
    exports = serve.tidegate("env", profile="ada.toml")
    assert f"AWS_ENDPOINT_URL='{serve.url}'" in exports and "AWS_CA_BUNDLE" not in exports


def test_directory_is_locked(serve):
    second = subprocess.run(
        serve.process.args, cwd=serve.folder, env=serve.env, capture_output=True, text=True
    )
    assert "another `tidegate serve` is using" in second.stderr


@pytest.mark.parametrize(
    ("args", "env", "message"),
    [
        (["--console-url", "https://LOCALHOST:{port}/"], {}, "must differ"),
        (["--console-url", "https://localhost.:{port}"], {}, "must be `https://HOST[:PORT]`"),
        (["--console-url", "http://localhost:1"], {}, "must be `https://HOST[:PORT]`"),
        (["--console-url", "https://a.b.test", "--domain", "b.test"], {}, "also be a bucket"),
        (["--audit-only"], {}, "unexpected argument '--audit-only'"),
        ([], {"TIDEGATE_GATEWAY_AUDIT_ONLY": "true"}, "unknown environment variable"),
    ],
)
def test_unsafe_settings_are_rejected(unstarted, args, env, message):
    unstarted.args += [arg.format(port=unstarted.port) for arg in args]
    unstarted.env |= env
    unstarted.launch()
    assert unstarted.process.wait(90) == 64 and message in unstarted.log_tail()
    assert not unstarted.dir.exists()


def test_empty_list_of_proxies_does_not_replace_a_certificate(unstarted):
    unstarted.args = ["--url", unstarted.url, "--trusted-proxies="]
    unstarted.launch()
    assert unstarted.process.wait(90) == 64 and "pass --tls-cert" in unstarted.log_tail()


@pytest.mark.parametrize(
    ("name", "message"), [("prod", "nobody else may write"), (".", "another user controls")]
)
def test_directory_that_others_can_write_is_rejected(unstarted, name, message):
    unstarted.dir.mkdir(0o700)
    (unstarted.folder / name).chmod(0o777)
    unstarted.launch()
    assert unstarted.process.wait(90) == 1 and message in unstarted.log_tail()


@pytest.mark.parametrize("flag", ["--url", "--console-url"])
def test_certificate_for_another_name_is_rejected(unstarted, flag):
    certificate = unstarted.args[2:]
    urls = {"--url": unstarted.url} | {flag: "https://other.test"}
    unstarted.args = [*certificate, *(f"{name}={url}" for name, url in urls.items())]
    unstarted.launch()
    assert unstarted.process.wait(90) == 1
    assert f"--tls-cert `tls.crt` is not valid for `other.test` in {flag}" in unstarted.log_tail()


def test_log_warns_of_a_wrong_store_key_and_an_expiring_gateway_key(unstarted):
    serve, env = unstarted, unstarted.env
    serve.env = env | {"TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY": "wrong"}
    serve.launch()
    serve.wait_for(lambda: "S3 is unavailable" in serve.log_tail(), "the first warning")
    assert "address or key, restart" in serve.log.read_text()
    serve.tidegate("compliance", "controls", "set", "--key-age-days-max=29", "--yes")
    serve.stop()
    serve.env = env
    serve.start()
    warning = f"key {serve.identity('gateway.toml').key_id} reaches the maximum key age on"
    serve.wait_for(lambda: warning in serve.log.read_text(), "the second warning")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change a file's owner")
@pytest.mark.parametrize("name", [".", "prod/.first-start", "prod/storage.password"])
def test_path_that_another_user_controls_is_rejected(unstarted, name):
    (unstarted.dir / ".first-start").mkdir(0o700, parents=True)
    (unstarted.dir / "storage.password").touch(0o600)
    unstarted.dir.chmod(0o700)
    os.chown(unstarted.folder / name, 65534, -1)
    unstarted.launch()
    assert unstarted.process.wait(90) == 1 and "another user controls" in unstarted.log_tail()


def test_secrets_that_others_can_read_are_rejected(unstarted):
    unstarted.dir.mkdir(0o755)
    (unstarted.dir / "safe").mkdir()
    (unstarted.dir / "safe").chmod(0o755)
    unstarted.launch()
    assert unstarted.process.wait(90) == 1 and "only its owner" in unstarted.log_tail()


def test_connection_that_is_diverted_from_the_console_gets_no_object(serve):
    """A browser would run the object as one of the console's scripts, despite the sandbox."""
    root, bucket = serve.identity(), serve.create_bucket(serve.identity())
    serve.request(root, "PUT", f"/{bucket}/sign-in.js", body=b"alert(1)")
    for port, status in [(serve.port, 200), (serve.console_port, 400)]:
        response = serve.request(
            root, "GET", f"/{bucket}/sign-in.js", {"Host": f"localhost:{port}"}
        )
        assert response.status == status, response


def test_only_the_consoles_host_name_is_sandboxed(serve):
    for host, policy in [
        (f"localhost:{serve.port}", "sandbox"),
        ("LocalHost.", "sandbox"),
        ("s3.example.test", None),
    ]:
        response = serve.request(None, "GET", "/missing/x", {"Host": host})
        assert response.headers["content-security-policy"] == policy, host


def test_uploaded_page_cannot_use_a_console_session(serve):
    """The console shares its host name with S3. The IP address stands for a second name of S3."""
    root, bucket = serve.identity(), serve.create_bucket(serve.identity())
    s3 = serve.client("s3", root)
    script = "<title>inert</title><script>document.title = 'ran'; document.cookie = 'a=b'</script>"
    s3.put_object(Bucket=bucket, Key="evil.html", Body=script, ContentType="text/html")
    s3.delete_public_access_block(Bucket=bucket)
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    public["Resource"] = f"arn:aws:s3:::{bucket}/*"
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": public}))
    session = Browser(serve).signed_in(EMAIL, serve.password())
    cookie = session.cookies[SESSION_COOKIE]

    with launch_chromium() as chromium:
        context = chromium.new_context(ignore_https_errors=True)
        scope = {"domain": "localhost", "path": "/", "secure": True, "httpOnly": True}
        context.add_cookies([{"name": SESSION_COOKIE, "value": cookie} | scope])
        page = context.new_page()
        page.goto(f"https://127.0.0.1:{serve.port}/{bucket}/evil.html")
        assert page.title() == "ran"
        page.goto(f"{serve.url}/{bucket}/evil.html")
        assert page.title() == "inert"
        assert [found["name"] for found in context.cookies(serve.url)] == [SESSION_COOKIE]
        page.goto(serve.console_url())
        assert "/signin" not in page.url

    for origin in (serve.url, "null", ""):
        assert session.send("/signout", {}, origin=origin).status == 403
    assert session.is_signed_in()
    # A signature error shows the signed headers, and CORS rules can let another page read it.
    headers = serve.sign(root, "GET", f"/{bucket}/evil.html", {"Cookie": "guess"})
    response = serve.request(None, "GET", f"/{bucket}/evil.html", headers | {"Cookie": cookie})
    assert response.status >= 400 and cookie.encode() not in response.body


def test_a_cookie_from_a_related_host_does_not_block_the_sign_in(serve):
    browser = Browser(serve, cookies={"foreign": "\xe9"})
    browser.send("/signin")
    assert browser.signed_in(EMAIL, serve.password()).is_signed_in()


def test_later_start_restores_no_credential(serve):
    """Runs last, because it changes the shared server."""
    bucket, first = serve.create_bucket(serve.identity()), serve.password()
    serve.tidegate("sign-in", "root-password", "-", profile="storage.toml", input=NEW_PASSWORD)
    serve.tidegate("key", "delete", "--user=gateway", serve.identity("gateway.toml").key_id)
    serve.stop()
    for path in (*serve.dir.glob("safe/*"), serve.dir / "storage.password"):
        if path.name != "ca.key":
            path.unlink()
    (serve.dir / "gateway.toml").unlink()
    (serve.dir / "admin/profile.toml").rename(serve.dir / "admin/moved.toml")
    # A user's own directory must not be mistaken for an interrupted first start.
    (serve.dir / "setup").mkdir()

    serve.launch()
    serve.wait_for(lambda: "gateway.toml` does not exist" in serve.log_tail(), "the warning")
    assert "AKIA" not in serve.tidegate("key", "list", "gateway", profile="admin/moved.toml")
    create = "key", "create", "gateway", "--save-profile", "gateway.toml"
    serve.tidegate(*create, profile="admin/moved.toml")
    serve.wait_for(serve.is_ready, "the gateway uses the new key")
    assert serve.request(serve.identity(), "GET", f"/{bucket}").status == 200
    assert serve.can_sign_in(NEW_PASSWORD) and not serve.can_sign_in(first)
    assert not (serve.dir / "storage.password").exists()


def test_a_stream_of_denials_is_written_in_batches_and_none_is_lost(unstarted):
    serve, sent = unstarted, 0
    serve.start()
    bucket = serve.create_bucket(serve.identity())

    def written() -> int:
        metrics = requests.get(f"http://{node_metrics}/metrics").text
        return int(re.search(r"(?m)^tidegate_audit_records_total (\d+)", metrics)[1])

    def is_deferred() -> bool:
        """Sends a denied request, and returns whether its record misses several flush intervals."""
        nonlocal sent
        before, sent = written(), sent + 1
        assert serve.request(None, "GET", f"/{bucket}/{sent}").status == 403
        deadline = time.monotonic() + 1.5
        while written() == before and time.monotonic() < deadline:
            time.sleep(0.05)
        return written() == before

    (config,) = serve.dir.glob("*/node.toml")
    node_metrics = tomllib.loads(config.read_text())["listen"]["metrics"]
    assert any(is_deferred() for _ in range(20))
    assert sent > 5, "an occasional denial does not wait"
    serve.process.terminate()
    assert serve.process.wait(90) == 0
    serve.start()
    search = "audit", "search", "--decisions", "--denied", "--event", "GetObject", "-o", "json"
    assert len(json.loads(serve.tidegate(*search, profile="storage.toml"))["Records"]) == sent
