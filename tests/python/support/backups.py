"""Backs a production cluster up, destroys it, and starts the restored one."""

import json
import pathlib
import shutil

from support.wait import wait_until


def back_up(cluster, folder) -> None:
    def is_complete():
        result = cluster.tidegate("backup", "create", "--to", folder, "-o", "json", code=None)
        return result.returncode == 0 and json.loads(result.stdout)["complete"]

    wait_until(is_complete, "a complete backup")


def lose_all_but_the_safe(cluster) -> pathlib.Path:
    cluster.kill()
    safe = cluster.safe.rename(cluster.folder / "safe")
    shutil.rmtree(cluster.dir)
    return safe


def start_restored(cluster) -> None:
    """Waits until `doctor` reports only the paused sinks."""
    # This reads the new profile, and shows that `init` accepts the directory.
    cluster.init("--renew")
    cluster.start()

    def is_clean():
        report = cluster.tidegate("doctor", code=None).stdout
        return " 1 warnings, 0 failed" in report and "paused since" in report

    wait_until(is_clean, "a clean report")
