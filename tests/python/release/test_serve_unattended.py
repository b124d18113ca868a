"""`tidegate serve` over years, after kills during its first start, and behind a proxy."""

import contextlib
import datetime
import json
import os
import pathlib
import ssl
import time

import pytest

from support.gateway import running_store
from support.ingress import OFFICE, Endpoint, ingress
from support.serve import EMAIL, prepared
from support.sign_in import Browser
from support.tools import free_port


@pytest.fixture
def serve(tidegate, stores):
    with prepared(tidegate, stores("garage")) as serve:
        yield serve


def test_first_start_survives_a_kill_at_any_point(tidegate, stores):
    """Kills each start when a file appears, or shortly afterward, during the following step."""
    files = ".first-start.part", ".first-start.part/n1", ".first-start", "n1"
    files += "gateway.part", "gateway.toml"
    cases = [(name, 0) for name in (*files, "storage.part", "storage.toml", "storage.password")]
    cases += [("gateway.toml", ms / 1000) for ms in (5, 10, 20, 40, 80)]
    for name, delay in cases:
        with prepared(tidegate, stores("garage")) as serve:
            serve.launch()
            deadline = time.monotonic() + 90
            while not any((serve.dir / path).exists() for path in (name, "storage.password")):
                assert serve.process.poll() is None and time.monotonic() < deadline
            time.sleep(delay)
            serve.stop()
            serve.start()
            serve.create_bucket(serve.identity())
            assert serve.can_sign_in(serve.password()), name
            assert serve.tidegate("key", "list", "gateway").count("AKIA") == 1, name
            assert serve.tidegate("account", "list").count(EMAIL) == 1, name


def test_serves_for_years(tidegate, tmp_path, monkeypatch):
    """Only the clocks of `serve` and of its clients move. moto accepts any request time."""
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        pytest.skip("libfaketime is not installed")
    clock = tmp_path / "clock"
    faked = {
        "LD_PRELOAD": str(library),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        "FAKETIME_NO_CACHE": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }

    def move_to(day: int) -> None:
        clock.with_suffix(".new").write_text(f"+{day}d\n")
        clock.with_suffix(".new").replace(clock)
        now = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=day)
        monkeypatch.setattr("botocore.auth.get_current_datetime", lambda: now.replace(tzinfo=None))

    def check(day: int) -> None:
        """Makes a new TLS connection to the node, writes to both kinds of Raft group, signs in."""

        def can_connect():
            with contextlib.suppress(AssertionError):
                return serve.tidegate("whoami", "--timeout=2s", env=os.environ | faked)

        serve.wait_for(can_connect, f"the node's certificate is valid on day {day}")
        create = "user", "create", f"user-{day}"
        serve.tidegate(*create, profile="storage.toml", env=os.environ | faked)
        bucket = serve.create_bucket(root)
        assert serve.request(root, "PUT", f"/{bucket}/x", body=b"new").status == 200
        assert serve.request(root, "GET", f"/{first}/x").body == b"old"
        assert serve.can_sign_in(serve.password())

    with running_store("moto") as store, prepared(tidegate, store) as serve:
        move_to(0)
        serve.env |= faked
        serve.start()
        root, first = serve.identity(), serve.create_bucket(serve.identity())
        serve.request(root, "PUT", f"/{first}/x", body=b"old")
        minimum = "compliance", "controls", "minimum", "--inactive-days=90", "--yes"
        serve.tidegate(*minimum)
        certificate = serve.dir / "n1/node.pem"
        # The last step passes the certificate's expiration.
        for day in (300, 600, 1_100):
            before = certificate.read_text()
            move_to(day)
            serve.wait_for(lambda: certificate.read_text() != before, f"a renewal on day {day}")
            check(day)
        # The second stop outlasts a CA from `tidegate init`.
        for day in (2_200, 6_000):
            serve.process.terminate()
            assert serve.process.wait(90) == 0
            move_to(day)
            serve.start()
            check(day)


def test_reloads_the_users_certificate(serve):
    serve.start()
    serve.issue_certificate()
    new = pathlib.Path(serve.ca).read_text()
    for port in (serve.port, serve.console_port):
        address = "127.0.0.1", port
        serve.wait_for(lambda: ssl.get_server_certificate(address) == new, "the new certificate")


def test_quarantined_gateway_stops_only_s3(serve):
    serve.start()
    user = "arn:aws:iam::000000000001:user/gateway"
    output = serve.tidegate("quarantine", "add", user, "--reason=test", "-o", "json")
    added = json.JSONDecoder().raw_decode(output)[0]["accepted"]
    serve.stop()
    serve.launch()
    serve.wait_for(lambda: "access key cannot be used" in serve.log_tail(), "the warning")
    assert serve.can_sign_in(serve.password())
    serve.tidegate("quarantine", "lift", added["quarantine_id"])
    serve.wait_for(serve.is_ready, "the gateway has started")
    serve.create_bucket(serve.identity())


def test_behind_a_proxy_on_loopback(serve):
    """The proxy's address is also the one from which the gateway calls the node."""
    s3, console = f"https://127.0.0.1:{free_port()}", f"https://localhost:{free_port()}"
    serve.args = ["--url", s3, "--console-url", console]
    serve.args += ["--trusted-proxies", "x-forwarded=127.0.0.0/30"]
    serve.start()
    routes = {
        s3: f"http://127.0.0.1:{serve.port}",
        console: f"https://127.0.0.1:{serve.console_port}",
    }
    with ingress(serve.folder, serve.ca, serve.folder / "tls.key", routes):
        Endpoint(s3, serve.ca).create_bucket(serve.identity())
        serve.console_port = int(console.rpartition(":")[2])
        Browser(serve, address=OFFICE).signed_in(EMAIL, serve.password())
    search = "audit", "search", "--event", "ConsoleLogin", "-o", "json"
    serve.wait_for(lambda: OFFICE in serve.tidegate(*search, profile="storage.toml"), "the record")
