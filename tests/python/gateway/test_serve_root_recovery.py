"""`tidegate recover-root --offline` on the directory of `tidegate serve`."""

import json
import os
import random
import shutil
import subprocess
import time

import pytest

from support.serve import EMAIL, prepared
from support.wait import wait_until

OPERATOR = "000000000001"
NOBODY = 65534


@pytest.fixture
def serve(tidegate, stores):
    with prepared(tidegate, stores("garage")) as serve:
        serve.start()
        yield serve


def command(serve, account=EMAIL, profile="storage.toml", key="safe/recovery.pem") -> list:
    return [
        *(serve.program, "recover-root", account, "--recovery-key", key, "-o", "json"),
        *("--offline", "n1/node.toml", "--save-profile", profile),
    ]


def recover(serve, **options) -> dict:
    result = subprocess.run(command(serve, **options), cwd=serve.dir, capture_output=True)
    assert result.returncode == 0, result
    return json.loads(result.stdout)


def rejection(serve, **options) -> str:
    result = subprocess.run(command(serve, **options), cwd=serve.dir, capture_output=True)
    assert result.returncode != 0 and not requests(serve), result
    return result.stderr.decode()


def requests(serve) -> list:
    return sorted(serve.dir.glob("n1/data/root-recovery-" + "?" * 12))


def works(serve, identity) -> bool:
    return serve.request(identity, "GET", "/").status == 200


def recovery_alarms(serve, profile: str) -> list[str]:
    search = "audit", "search", "--event", "RootRecovery", "-o", "json"
    records = json.loads(serve.tidegate(*search, profile=profile))["Records"]
    return [record["additionalEventData"]["message"] for record in records]


def test_both_root_users_get_new_credentials_once(serve):
    old, old_password = serve.identity(), serve.password()
    assert "n1 is running" in rejection(serve)
    serve.stop()
    generate = "openssl", "genpkey", "-algorithm", "ed25519", "-out", serve.dir / "other.pem"
    subprocess.run(generate, check=True)
    assert "not signed with this cluster's recovery key" in rejection(serve, key="other.pem")
    assert EMAIL in rejection(serve, account="nobody@example.org")
    for profile in ("gateway.toml", "admin/profile.toml"):
        assert "choose a new file" in rejection(serve, profile=profile)
    assert "choose a new file" in rejection(serve, account=OPERATOR, profile="gateway.toml")

    storage = recover(serve)
    recover(serve, account=OPERATOR, profile="operator.toml")
    used = {path: path.read_bytes() for path in requests(serve)}
    new = serve.identity()
    for secret in (new.secret, storage["password"]):
        assert not any(secret.encode() in contents for contents in used.values())
    serve.start()
    assert works(serve, new) and not works(serve, old) and not requests(serve)
    assert serve.can_sign_in(storage["password"]) and not serve.can_sign_in(old_password)
    assert EMAIL in serve.tidegate("account", "list", profile="operator.toml")
    for profile, count in (("storage.toml", 1), ("operator.toml", 2)):
        wait_until(lambda: len(recovery_alarms(serve, profile)) == count, "the alarms")
    assert "from the data directory of n1" in recovery_alarms(serve, "storage.toml")[0]

    # A replay would bring back a deleted key.
    serve.tidegate("key", "delete", new.key_id, profile="storage.toml")
    serve.stop()
    for path, contents in used.items():
        path.write_bytes(contents)
    serve.start()
    assert not works(serve, new) and not requests(serve)
    assert serve.log.read_text().count("already been used") == 2


def test_bad_files_do_not_stop_the_node_and_a_restored_cluster_rejects_a_request(serve):
    old, data = serve.identity(), serve.dir / "n1/data"
    serve.tidegate("backup", "create", "--to", "../backups")
    serve.stop()
    recover(serve, profile="new.toml")
    [path] = requests(serve)
    request = path.read_bytes()
    shutil.rmtree(data)
    assert "has no store" in rejection(serve) and not data.exists()
    [backup] = serve.folder.glob("backups/*.tidegate-backup")
    serve.tidegate("restore", backup, "--config", "n1/node.toml")

    path.write_bytes(request)
    (data / "root-recovery-000000000002").write_bytes(request[:-1])
    (data / "root-recovery-000000000003").write_bytes(bytes(2 << 20))
    (data / "root-recovery-000000000004").symlink_to("/dev/zero")
    (data / "root-recovery-000000000005").mkdir()
    os.mkfifo(data / "root-recovery-000000000006")
    serve.start()
    assert works(serve, old) and not works(serve, serve.identity("new.toml"))
    log = serve.log.read_text()
    assert log.count("rejected a root user recovery") == 6 and "for another cluster" in log


def test_node_with_a_pending_voter_change_is_rejected(serve):
    serve.tidegate("cluster", "register-node", "2", "us-east-1", "127.0.0.1:1", "127.0.0.1:2")
    serve.tidegate("cluster", "register-node", "3", "us-east-1", "127.0.0.1:3", "127.0.0.1:4")
    change = "cluster", "change-voters", "1,2,3", "--timeout", "3s"
    with pytest.raises(AssertionError):
        serve.tidegate(*change)
    serve.process.terminate()
    serve.process.wait(90)
    assert "not the only voter" in rejection(serve)


def test_command_and_node_can_be_killed_at_any_point(serve):
    seed = int(os.environ.get("TIDEGATE_TEST_SEED", random.getrandbits(32)))
    print(f"TIDEGATE_TEST_SEED={seed}")
    rng, bucket = random.Random(seed), serve.create_bucket(serve.identity())
    started = time.monotonic()
    serve.stop()
    recover(serve)
    duration = time.monotonic() - started
    for _ in range(6):
        process = subprocess.Popen(command(serve), cwd=serve.dir, stdout=subprocess.DEVNULL)
        time.sleep(rng.uniform(0, duration))
        process.kill()
        process.wait()
    password = recover(serve)["password"]
    for _ in range(4):
        serve.launch()
        time.sleep(rng.uniform(0, 2 * duration))
        serve.stop()
    serve.start()
    assert serve.request(serve.identity(), "GET", f"/{bucket}").status == 200
    assert serve.can_sign_in(password) and not requests(serve)
    wait_until(lambda: recovery_alarms(serve, "storage.toml"), "the alarm")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change a file's owner")
def test_root_leaves_every_file_to_the_nodes_user(serve):
    serve.stop()
    for path in (serve.folder, serve.dir, *serve.dir.rglob("*")):
        os.chown(path, NOBODY, NOBODY)
    key = shutil.copy(serve.dir / "safe/recovery.pem", serve.folder / "only-for-root.pem")
    recover(serve, key=key)
    recover(serve, account=OPERATOR, profile="operator.toml", key=key)
    assert len(requests(serve)) == 2
    for path in serve.dir.rglob("*"):
        found = path.stat()
        assert (found.st_uid, found.st_gid, found.st_mode & 0o077) == (NOBODY, NOBODY, 0), path
