"""`tidegate restore --to`, which needs only a backup and the safe."""

import json
import os
import pathlib
import random
import shutil
import subprocess
import time
import tomllib

from support.audit import sink_settings
from support.backups import back_up, lose_all_but_the_safe, start_restored
from support.members import voters
from support.production import ONE_VOTER, THREE_REGIONS, THREE_VOTERS, production_cluster
from support.slow_store import slow_store
from support.wait import wait_until

RELEASED = pathlib.Path(__file__).parents[2] / "compatibility/0.1/cluster"
LONG_TIMEOUT = "--timeout=2m"


def test_cluster_returns_with_its_nodes_and_settings(tidegate, tmp_path):
    backups = tmp_path / "backups"
    with production_cluster(tidegate, THREE_REGIONS, start=False) as cluster:
        for node in (1, 2, 3):
            with cluster.config_path(node).open("a") as config:
                config.write("\n[limits]\nrequests_max = 777\n")
                config.write(sink_settings("archive", "folder", tmp_path / "trail"))
        cluster.start()
        cluster.wait_healthy()
        back_up(cluster, backups)

        # The safe keeps the operator's first key.
        old_key, endpoints = cluster.profile["access_key_id"], cluster.profile["endpoints"]
        new_profile = cluster.dir / "admin/new.toml"
        cluster.tidegate("key", "create", "--save-profile", new_profile, "--wait", LONG_TIMEOUT)
        new_profile.replace(cluster.profile_path)
        cluster.tidegate("key", "delete", old_key, LONG_TIMEOUT)
        cluster.tidegate("user", "create", "ada", "--wait", LONG_TIMEOUT)
        back_up(cluster, backups)
        drill = ["restore", backups, "--safe", cluster.safe, "--to", tmp_path / "drill"]
        assert "is still running" in cluster.tidegate(*drill).stderr
        over = cluster.tidegate(*drill[:-1], cluster.dir, code=1)
        assert "never overwrites" in over.stderr
        safe = lose_all_but_the_safe(cluster)

        # A copy can give the oldest backup the newest modification time.
        files = sorted(backups.iterdir())
        os.utime(files[0])
        verified = cluster.tidegate("backup", "verify", *files, "--safe", safe, "-o", "json")
        assert json.loads(verified.stdout)["file"] == str(files[-1])
        result = cluster.tidegate("restore", *files, "--safe", safe, "--to", cluster.dir)
        assert "from the backup" in result.stdout and "work again" in result.stderr
        start_restored(cluster)
        assert [e["address"] for e in cluster.profile["endpoints"]] == [
            e["address"] for e in endpoints
        ]
        assert voters(cluster) == {(1, 2, 3)}
        assert cluster.config(4)["standby"] and cluster.config(5)["limits"]["requests_max"] == 777
        assert not (cluster.node_dir(5) / "sealing.key").exists()
        assert cluster.config(1)["audit"]["sinks"][0]["name"] == "archive"
        cluster.kill(1)
        cluster.tidegate("--at", "n2", "user", "delete", "ada", LONG_TIMEOUT)


def test_killed_restore_finishes_with_other_nodes_and_a_new_key(tidegate, tmp_path):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        admin = tmp_path / "admin.toml"
        attach = "--attach", "AdministratorAccess"
        cluster.tidegate("user", "create", "ada", *attach, "--save-profile", admin, "--wait")
        cluster.tidegate("key", "delete", cluster.profile["access_key_id"])
        admin.replace(cluster.profile_path)
        back_up(cluster, tmp_path / "backups")
        safe = lose_all_but_the_safe(cluster)

        restore = ["restore", tmp_path / "backups", "--safe", safe, "--base-port=0", *THREE_VOTERS]
        started = time.monotonic()
        cluster.tidegate(*restore, "--to", tmp_path / "timed")
        duration, points = time.monotonic() - started, random.Random(104)
        for trigger in (".restore.part", ".restore.part/n1/data", ".restore", "admin") * 2:
            shutil.rmtree(cluster.dir, ignore_errors=True)
            process = subprocess.Popen([tidegate, *restore, "--to", cluster.dir])
            while process.poll() is None and not (cluster.dir / trigger).exists():
                pass
            time.sleep(points.uniform(0, duration / 2) if "part" in trigger else 0)
            process.kill()
            process.wait()
            result = cluster.tidegate(*restore, "--to", cluster.dir, "-o", "json")
            names = sorted(path.name for path in cluster.dir.iterdir())
            assert names == ["admin", "n1", "n2", "n3", "safe"], trigger

        (key,) = json.loads(result.stdout)["keys"]
        assert key["created"]
        start_restored(cluster)
        assert voters(cluster) == {(1, 2, 3)}
        cluster.tidegate("--at", "n3", "user", "get", "ada")
        alarm = f"a restore created the key {key['access_key_id']}"
        search = "audit", "search", "--event", "Alarm", "-o", "json"
        wait_until(lambda: alarm in cluster.tidegate(*search).stdout, "the alarm")


def test_drill_neither_prunes_nor_displaces_the_original(tidegate, tmp_path):
    backups = tmp_path / "backups"
    create = "backup", "create", "--to", backups, "--keep=1", "-o", "json"
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        original = pathlib.Path(json.loads(cluster.tidegate(*create).stdout)["file"])
        safe = lose_all_but_the_safe(cluster)
        cluster.tidegate("restore", backups, "--safe", safe, "--to", cluster.dir)
        cluster.read_profile()
        cluster.start()
        drill = pathlib.Path(json.loads(cluster.tidegate(*create).stdout)["file"])
        assert set(backups.iterdir()) == {original, drill}

        verify = "backup", "verify", "--safe", safe, "-o", "json"
        restore = "restore", "--safe", safe, "--to", tmp_path / "real"
        original_id = json.loads(cluster.tidegate(*verify, drill).stdout)["restored_from"]

        def check(original: pathlib.Path, drill: pathlib.Path):
            for command in (verify, restore):
                error = cluster.tidegate(*command, backups, code=1).stderr
                assert original.name in error and drill.name in error
            chosen = cluster.tidegate(*verify, backups, "--cluster-id", original_id).stdout
            assert json.loads(chosen)["file"] == str(original)

        check(original, drill)
        # In version 0.2, these names had no cluster ID.
        original = original.rename(backups / "prod-2026-12-01T00-00-00Z.tidegate-backup")
        drill = drill.rename(backups / "prod-2026-12-02T00-00-00Z.tidegate-backup")
        check(original, drill)
        shutil.copy(original, drill)
        cluster.tidegate(*restore, backups)


def test_transfers_time_out_only_without_progress(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster, slow_store() as env:
        created = cluster.tidegate("backup", "create", "--to", "s3://slow", "-o", "json", env=env)
        verify = "backup", "verify", json.loads(created.stdout)["file"], "--safe", cluster.safe
        assert "backup is valid" in cluster.tidegate(*verify, env=env).stdout


def test_backup_of_version_0_1(tidegate):
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        safe = lose_all_but_the_safe(cluster)
        for name in ("cluster.key", "sealing.key"):
            shutil.copy(RELEASED / "safe" / name, safe)
        restore = "restore", RELEASED / "backup", "--safe", safe, "--to", cluster.dir
        result = cluster.tidegate(*restore, "--base-port=0", *THREE_VOTERS)
        assert "has no settings" in result.stdout
        cluster.init("--renew")
        cluster.start()
        cluster.wait_healthy()
        cluster.tidegate("user", "create", "restored", "--wait", LONG_TIMEOUT)
        assert voters(cluster) == {(1, 2, 3)}
        assert "bootstrap" not in tomllib.loads(cluster.config_path(1).read_text())
