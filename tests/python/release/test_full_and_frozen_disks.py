"""n1's data is on its own file system, which fills up or freezes. Requires root and e2fsprogs."""

import contextlib
import errno
import os
import pathlib
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from support.production import ONE_VOTER, THREE_VOTERS, production_cluster
from support.tools import require
from support.wait import wait_until

pytestmark = pytest.mark.timing

STALL = "tidegate_disk_stall_seconds"
LEADER = "tidegate_raft_leader"


@pytest.fixture
def disk(tmp_path):
    require("mkfs.ext4")
    image, folder = tmp_path / "disk.img", tmp_path / "disk"
    folder.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", image, "512M"], check=True)
    if subprocess.run(["mount", "-o", "loop", image, folder]).returncode:
        pytest.skip("cannot mount a file system")
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)
    image.unlink()


@contextlib.contextmanager
def cluster_on(disk, tidegate, topology):
    with production_cluster(tidegate, topology, start=False) as cluster:
        data = cluster.node_dir(1) / "data"
        data.mkdir(exist_ok=True)
        subprocess.run(["mv", data, disk], check=True)
        data.symlink_to(disk / "data")
        cluster.start()
        cluster.wait_healthy()
        yield cluster


@contextlib.contextmanager
def full(disk, left: int):
    with (disk / "filler").open("wb", buffering=0) as file:
        for size in (1 << 20, 1 << 10):
            with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
        file.truncate(os.fstat(file.fileno()).st_size - left)
    yield
    (disk / "filler").unlink()
    os.sync()


@contextlib.contextmanager
def frozen(disk):
    assert disk.is_mount()
    subprocess.run(["fsfreeze", "--freeze", disk], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)


@contextlib.contextmanager
def within(seconds: float):
    started = time.monotonic()
    yield
    assert time.monotonic() - started < seconds


def users(cluster, node=1) -> set[str]:
    response = cluster.client("iam", node, "/strong").list_users()
    return {user["UserName"] for user in response["Users"]}


@pytest.mark.parametrize(
    "topology, stop, left",
    [
        (ONE_VOTER, signal.SIGKILL, 0),
        (ONE_VOTER, signal.SIGTERM, 8 << 20),
        (THREE_VOTERS, signal.SIGTERM, 0),
    ],
    ids=["killed", "nearly-full", "three-voters"],
)
def test_a_start_on_a_full_disk_damages_nothing(tidegate, disk, topology, stop, left):
    with cluster_on(disk, tidegate, topology) as cluster:
        cluster.restart(1)
        cluster.tidegate("user", "create", "ada", "--wait")
        expected = users(cluster)
        with full(disk, left):
            wait_until(lambda: "disk is full" in cluster.logs(1), "a commit that waits for space")
            cluster.signal(1, stop)
            assert cluster.processes[1].wait(20) == (0 if stop == signal.SIGTERM else -stop)
            for _ in range(2):
                cluster.start(1, wait=False)
                assert cluster.processes[1].wait(20) == 1
                assert "the disk is full" in cluster.logs(1).splitlines()[-1]

        cluster.start(1)
        assert users(cluster) == expected
        cluster.restart(1)
        cluster.tidegate("--at", "n1", "user", "create", "bob")
        cluster.wait_healthy()
        assert not (disk / "data/set-aside").exists()


def test_a_leader_with_a_frozen_disk_gives_way(tidegate, disk):
    with cluster_on(disk, tidegate, (*THREE_VOTERS, "--replica", "eu-central-1")) as cluster:
        cluster.tidegate("cluster", "transfer-leader", 1)
        cluster.client("iam", 4).create_user(UserName="ada")
        key = cluster.client("iam", 4).create_access_key(UserName="ada")["AccessKey"]
        iam, sts = cluster.client("iam", 2), cluster.client("sts", 1)
        with ThreadPoolExecutor() as pool, frozen(disk):
            # These requests arrive before n1 knows of the stall.
            with within(8):
                write = pool.submit(cluster.tidegate, "user", "create", "early")
                session = pool.submit(sts.get_session_token)
                iam.delete_access_key(UserName="ada", AccessKeyId=key["AccessKeyId"])
                write.result(8)
                assert isinstance(session.exception(8), ClientError)
            with within(2), pytest.raises(ClientError, match="n1 has a stalled disk"):
                cluster.client("iam", 1).create_user(UserName="rejected")
            # The read replica and the CLI both try n1 first.
            with within(5):
                cluster.client("iam", 4).create_user(UserName="bob")
            with within(5):
                cluster.tidegate("user", "create", "eve")
            with within(5):
                assert {"early", "bob", "eve"} <= users(cluster, 3)
            with within(5):
                assert "eve" in cluster.tidegate("--consistency", "strong", "user", "list").stdout
            doctor = cluster.tidegate("doctor", "-o", "json", code=5).stdout
            assert "n1 has a stalled disk" in doctor and "#stalled-disks" in doctor
            assert cluster.get(2, "/safe-to-stop")[0] == 503

            wait_until(lambda: cluster.get(1, "/readyz")[0] == 503, "n1 to be stuck", timeout=20)
            assert "n1 has a stalled disk, and is stuck" in cluster.get(1, "/readyz")[1]
            assert cluster.get(1, "/livez")[0] == 200
            assert cluster.metric(1, LEADER) == 0
            with pytest.raises(ClientError, match="n1 is stuck"):
                cluster.client("sts", 1).get_caller_identity()

        cluster.wait_healthy()
        cluster.client("iam", 1).create_user(UserName="late")
        assert "rejected" not in users(cluster)


def test_a_sole_voter_keeps_leading(tidegate, disk):
    with cluster_on(disk, tidegate, ONE_VOTER) as cluster:
        groups = cluster.config(1)["bootstrap"]["groups"] + 1
        with frozen(disk):
            write = subprocess.Popen(
                [tidegate, "--profile", cluster.profile_path, "user", "create", "ada"]
            )
            wait_until(lambda: (cluster.metric(1, STALL) or 0) > 6, "a stall", timeout=20)
            assert cluster.metric(1, LEADER) == groups
            assert cluster.get(1, "/readyz")[0] == 200
        assert write.wait(30) == 0


def test_sigterm_stops_a_node_with_a_frozen_disk(tidegate, disk):
    def has_exited():
        # The kernel keeps the threads that wait for the disk, and so the process.
        return "State:\tZ" in pathlib.Path(f"/proc/{process.pid}/status").read_text()

    with cluster_on(disk, tidegate, ONE_VOTER) as cluster:
        process = cluster.processes[1]
        cluster.tidegate("user", "create", "ada")
        with frozen(disk):
            process.terminate()
            wait_until(has_exited, "the main thread to exit", timeout=20)
        assert process.wait(10) == 1
        assert "shutdown timed out" in cluster.logs(1)
        cluster.start(1)
        assert "ada" in users(cluster)
