"""`tidegate serve`: scheduled backups, what `doctor` and the console report, and a new key."""

import json
import random
import signal
import socket
import subprocess
import time

import pytest

from support.gateway import running_store
from support.network import ConnectProxy
from support.serve import EMAIL, Serve, prepared
from support.sign_in import Browser

GATEWAY_USER = "arn:aws:iam::000000000001:user/gateway"


@pytest.fixture
def serve(tidegate, stores):
    with prepared(tidegate, stores("garage")) as serve:
        yield serve


def wait_for_problems(serve: Serve, **levels: str) -> dict[str, dict]:
    """Waits until exactly these checks of `serve` do not pass, and returns the findings."""
    found = {}

    def matches() -> bool:
        found.clear()
        found.update(serve.doctor())
        checks = found.keys() & {"store", "gateway", "backup", "voters", "reachable"}
        return {check: found[check]["level"] for check in checks} == levels

    serve.wait_for(matches, f"doctor reports {levels}")
    return found


def backups(serve: Serve) -> list[str]:
    return sorted(path.name for path in serve.folder.glob("backups/[!.]*"))


def count_backups(serve: Serve) -> int:
    return serve.log.read_text().count("Backed up to")


def verify(serve: Serve, name: str) -> None:
    serve.tidegate("backup", "verify", f"../backups/{name}", "--cluster-key", "n1/cluster.key")


def test_missing_backups_are_reported_and_a_manual_one_counts(serve):
    serve.start()
    assert "--backup-to" in wait_for_problems(serve, backup="warn")["backup"]["advice"]
    browser = Browser(serve).signed_in(EMAIL, serve.password())
    assert "No backup has been taken" in browser.send("/").text
    serve.tidegate("backup", "create", "--to", "../backups")
    wait_for_problems(serve)
    assert "The last backup is" in browser.send("/").text


def test_backups_need_no_key_and_delete_only_their_own_files(serve):
    serve.start()
    serve.tidegate("backup", "create", "--to", "../backups")
    foreign = serve.folder / "backups/prod-2020-01-01T00-00-00Z.0123456789ab.tidegate-backup"
    foreign.touch()
    others = set(backups(serve))
    serve.tidegate("key", "delete", "--user=gateway", serve.identity("gateway.toml").key_id)
    serve.stop()
    (serve.dir / "admin/profile.toml").rename(serve.dir / "admin/moved.toml")
    serve.args += ["--backup-to=backups", "--backup-interval=1s", "--backup-keep=2"]
    serve.launch()
    serve.wait_for(lambda: count_backups(serve) >= 4, "four backups")

    search = "audit", "search", "--event", "RecordBackup", "-o", "json"
    records = json.loads(serve.tidegate(*search, profile="admin/moved.toml"))["Records"]
    callers = [record["userIdentity"] for record in records]
    scheduled = [who for who in callers if who["arn"].endswith("/scheduled-backup")]
    assert {who["type"] for who in scheduled} == {"FederatedUser"}
    serve.stop()
    own = set(backups(serve)) - others
    # The process can be killed before it deletes the oldest one.
    assert len(own) in (2, 3) and others <= set(backups(serve))


def test_a_start_takes_a_backup_only_if_one_is_due(serve):
    serve.args += ["--backup-to=backups"]
    serve.start()
    wait_for_problems(serve)
    (first,) = backups(serve)
    verify(serve, first)
    serve.stop()
    serve.start()
    wait_for_problems(serve)
    assert backups(serve) == [first]
    serve.stop()
    (serve.folder / "backups" / first).unlink()
    serve.start()
    wait_for_problems(serve)
    assert len(backups(serve)) == 1


def test_failing_backups_are_reported_and_retried(serve):
    (serve.folder / "backups").touch()
    serve.args += ["--backup-to=backups"]
    serve.start()
    assert "`backups`" in wait_for_problems(serve, backup="fail")["backup"]["message"]
    assert "`backups`" not in serve.doctor("storage.toml")["backup"]["message"]
    (serve.folder / "backups").unlink()
    wait_for_problems(serve)


def test_backups_go_to_a_bucket(serve, stores):
    store = stores("moto")
    bucket = store.create_bucket(store.admin)
    serve.env |= store.environment(store.admin)
    # The variable is ignored, and the setting does not apply to a private address.
    serve.env |= dict.fromkeys(["HTTP_PROXY", "TIDEGATE_NODE_PROXY__URL"], "http://127.0.0.1:1")
    serve.env |= {"NO_PROXY": "", "no_proxy": ""}
    serve.args += [f"--backup-to=s3://{bucket}/prod"]
    serve.start()
    wait_for_problems(serve)
    (key,) = store.keys(bucket)
    assert key.startswith("prod/prod-")


def test_backups_use_the_proxy_of_the_node(serve):
    with ConnectProxy() as proxy:
        serve.env |= serve.store.environment(serve.store.admin, AWS_ENDPOINT_URL="https://s3.test")
        serve.env["TIDEGATE_NODE_PROXY__URL"] = f"http://{proxy.address}"
        serve.env["TIDEGATE_NODE_PROXY__HOSTS"] = '["s3.test"]'
        serve.args += ["--backup-to=s3://backups"]
        serve.start()
        serve.wait_for(lambda: "s3.test:443" in proxy.targets, "a request for a tunnel")


def test_destination_that_hangs_delays_neither_s3_nor_a_shutdown(serve):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f"http://127.0.0.1:{silent.getsockname()[1]}"
        serve.env |= serve.store.environment(serve.store.admin, AWS_ENDPOINT_URL=endpoint)
        serve.args += ["--backup-to=s3://backups", "--backup-interval=2s"]
        serve.start()
        assert "not finished" in wait_for_problems(serve, backup="fail")["backup"]["message"]
        serve.create_bucket(serve.identity())
        serve.process.terminate()
        assert serve.process.wait(90) == 0


def test_backups_survive_kills(serve):
    serve.start()
    serve.stop()
    serve.args += ["--backup-to=backups", "--backup-interval=1s", "--backup-keep=2"]
    rng = random.Random(1)
    for _ in range(3):
        leftovers = set(serve.folder.glob("backups/.*"))
        done = count_backups(serve)
        serve.launch()
        while set(serve.folder.glob("backups/.*")) <= leftovers and count_backups(serve) == done:
            assert serve.process.poll() is None, serve.log_tail()
            time.sleep(0.002)
        time.sleep(rng.uniform(0, 0.1))
        serve.stop()
    serve.args[-2:] = ["--backup-keep=2"]
    for name in backups(serve):
        verify(serve, name)
        (serve.folder / "backups" / name).unlink()
    serve.start()
    wait_for_problems(serve)
    assert len(list(serve.folder.glob("backups/*"))) == 1


@pytest.mark.parametrize(
    "argument", ["--backup-to=https://s3.test/x", "--backup-to=s3://", "--backup-interval=0s"]
)
def test_invalid_backup_settings_are_rejected(serve, argument):
    serve.args.append(argument)
    serve.launch()
    assert serve.process.wait(90) == 64 and argument.partition("=")[0] in serve.log_tail()
    assert not serve.dir.exists()


def test_store_that_hangs_or_stops_is_reported_at_once(tidegate):
    with running_store("garage") as store, prepared(tidegate, store) as serve:
        serve.args += ["--backup-to=backups"]
        serve.start()
        wait_for_problems(serve)
        store.process.send_signal(signal.SIGSTOP)
        assert "store" in serve.doctor()
        wait_for_problems(serve, store="fail")
        store.process.send_signal(signal.SIGCONT)
        wait_for_problems(serve)
        store.stop()
        assert "store" in serve.doctor()
        assert store.address in wait_for_problems(serve, store="fail")["store"]["message"]
        browser = Browser(serve).signed_in(EMAIL, serve.password())
        page = browser.send("/").text
        assert "S3 is unavailable" in page and store.address not in page


def test_store_that_rejects_its_key_is_reported(serve):
    serve.env |= {"TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY": "wrong"}
    serve.launch()
    serve.wait_for(lambda: "S3 is unavailable" in serve.log_tail(), "the warning")
    found = wait_for_problems(serve, store="fail", backup="warn")
    assert "rejected" in found["store"]["message"]


def test_unusable_gateway_key_is_reported(serve):
    serve.args += ["--backup-to=backups"]
    serve.start()
    key = serve.identity("gateway.toml").key_id
    for breaks, repairs in [
        (f"key set {key} Inactive --user=gateway", f"key set {key} Active --user=gateway"),
        ("user disable gateway --reason=test", "user enable gateway"),
        (f"key delete {key} --user=gateway", "gateway replace-key ."),
    ]:
        serve.tidegate(*breaks.split())
        wait_for_problems(serve, gateway="fail")
        serve.tidegate(*repairs.split())
        wait_for_problems(serve)
    serve.create_bucket(serve.identity())
    serve.tidegate("compliance", "controls", "set", "--key-age-days-max=29", "--yes")
    assert "expires in" in wait_for_problems(serve, gateway="warn")["gateway"]["message"]
    serve.tidegate("quarantine", "add", GATEWAY_USER, "--reason=test")
    assert "quarantine" in wait_for_problems(serve, gateway="fail")["gateway"]["message"].lower()


def gateway_keys(serve: Serve) -> set[str]:
    listed = json.loads(serve.tidegate("key", "list", "gateway", "-o", "json"))
    return {key["access_key_id"] for key in listed["access_keys"]}


def test_replacing_the_key_survives_kills(serve):
    serve.start()
    first = serve.identity("gateway.toml").key_id
    command = [serve.program, "--profile", "admin/profile.toml", "gateway", "replace-key", "."]
    rng = random.Random(1)
    for _ in range(8):
        journal = serve.dir / "gateway.replacing"
        with subprocess.Popen(command, cwd=serve.dir, stdout=subprocess.DEVNULL) as process:
            while not journal.exists() and process.poll() is None:
                time.sleep(0.002)
            time.sleep(rng.uniform(0, 0.3))
            process.kill()
        assert serve.identity("gateway.toml").key_id in gateway_keys(serve)
    serve.tidegate("gateway", "replace-key", ".")
    assert gateway_keys(serve) == {serve.identity("gateway.toml").key_id} != {first}
    serve.wait_for(serve.is_ready, "the gateway has restarted")
    serve.create_bucket(serve.identity())


def test_replacing_the_key_spares_other_gateways_and_needs_an_operator(serve):
    serve.start()
    with pytest.raises(AssertionError, match="operator's account"):
        serve.tidegate("gateway", "replace-key", ".", profile="storage.toml")
    serve.tidegate("key", "create", "gateway", "--save-profile", "../second.toml")
    keys = gateway_keys(serve)
    with pytest.raises(AssertionError, match="no room for another key"):
        serve.tidegate("gateway", "replace-key", ".")
    assert gateway_keys(serve) == keys and not (serve.dir / "gateway.replacing").exists()
