"""Nodes that are behind: at an unknown address, on a hung disk, or just restarted."""

import socket
import subprocess
import time

import pytest
from botocore.exceptions import ClientError, ConnectionError

from support.cluster import Profile
from support.links import LOOPBACK, port_of
from support.production import THREE_VOTERS, production_cluster
from support.tools import free_port, require
from support.wait import wait_until

TOPOLOGY = (*THREE_VOTERS, "--replica", "eu-central-1")
VOTER, REPLICA = 3, 4
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
UNKNOWN_KEY = "InvalidClientTokenId"

# How long a node that has just started waits for its peers before it decides without them.
STARTUP_SECONDS = 2

# Blocks positioned writes and syncs while the file HUNG_DISK exists. The log uses neither.
HUNG_DISK = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
static void *after_hang(const char *name) {
    while (access(getenv("HUNG_DISK"), F_OK) == 0) usleep(50000);
    return dlsym(RTLD_NEXT, name);
}
int fsync(int fd) { return ((typeof(&fsync))after_hang("fsync"))(fd); }
int fdatasync(int fd) { return ((typeof(&fdatasync))after_hang("fdatasync"))(fd); }
ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset) {
    return ((typeof(&pwrite64))after_hang("pwrite64"))(fd, data, size, offset);
}
"""


def at(cluster, node: int, *args, code: int | None = 0):
    return cluster.tidegate("--at", f"n{node}", "--timeout", "60s", *args, code=code)


def has_user(cluster, node: int, name: str) -> bool:
    return at(cluster, node, "user", "get", name, code=None).returncode == 0


def create_key(cluster) -> dict:
    """Returns an access key of the new user `ada`, once every node has it."""
    path = cluster.folder / "ada.toml"
    at(cluster, 1, "user", "create", "ada")
    at(cluster, 1, "key", "create", "ada", "--wait", "--save-profile", path)
    key_id, secret = Profile(path).keys
    return {"AccessKeyId": key_id, "SecretAccessKey": secret}


def authenticate(sts) -> str:
    """Returns "accepted", "unavailable" if a client would retry, or the code of another error."""
    try:
        sts.get_caller_identity()
    except ConnectionError:
        return "unavailable"
    except ClientError as error:
        is_retryable = error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500
        return "unavailable" if is_retryable else error.response["Error"]["Code"]
    return "accepted"


@pytest.mark.parametrize("node", [REPLICA, VOTER], ids=["replica behind NAT", "moved voter"])
def test_a_node_that_nobody_can_dial_receives_changes_and_quarantines(tidegate, node):
    def decision() -> int:
        request = ("authorize", "s3:GetObject", "arn:aws:s3:::photos/a", "--principal", "ada")
        return at(cluster, node, *request, code=None).returncode

    with production_cluster(tidegate, TOPOLOGY) as cluster, socket.socket() as placeholder:
        at(cluster, 1, "user", "create", "ada")
        at(cluster, 1, "user", "attach", "ada", ADMINISTRATOR, "--wait")
        cluster.stop(node)
        # The address in the directory refuses connections, and no other test can take its port.
        listed = cluster.address(node, "peer")
        placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        placeholder.bind((LOOPBACK, port_of(listed)))
        args = [f"--set=listen.peer={LOOPBACK}:{free_port()}"]
        if node == REPLICA:
            args.append(f"--set=listen.advertised_peer={listed}")
        cluster.start(node, args=args)
        wait_until(lambda: decision() == 0, "ada to be allowed")

        at(cluster, 1, "user", "create", "grace")
        wait_until(lambda: has_user(cluster, node, "grace"), "the change to arrive")
        at(cluster, 1, "quarantine", "add", "user/ada", "--reason", "test")
        wait_until(lambda: decision() == 2, "ada to be denied")


def test_a_node_whose_disk_hangs_stops_accepting_a_deleted_key(tidegate, tmp_path):
    require("cc")
    library, hang = tmp_path / "hang.so", tmp_path / "hang"
    command = ["cc", "-shared", "-fPIC", "-xc", "-o", library, "-"]
    subprocess.run(command, input=HUNG_DISK, text=True, check=True)
    with production_cluster(tidegate, THREE_VOTERS, start=False) as cluster:
        cluster.start(VOTER, env={"LD_PRELOAD": str(library), "HUNG_DISK": str(hang)}, wait=False)
        cluster.start()
        cluster.wait_healthy()
        key = create_key(cluster)
        sts = cluster.client_for("sts", key, node=VOTER)
        wait_until(lambda: authenticate(sts) == "accepted", "the key to work")

        hang.touch()
        at(cluster, 1, "key", "delete", key["AccessKeyId"], "--user", "ada")
        wait_until(lambda: authenticate(sts) == "unavailable", "n3 to refuse requests")
        wait_until(lambda: cluster.get(VOTER, "/readyz")[0] == 503, "n3 to fail /readyz")
        cluster.wait_ready(1, 2)

        hang.unlink()
        cluster.wait_ready(VOTER)
        wait_until(lambda: authenticate(sts) == UNKNOWN_KEY, "n3 to apply the deletion")


def test_a_restarted_node_asks_its_peers_before_it_accepts_a_key(tidegate):
    def has_learned() -> bool:
        answer = authenticate(sts)
        # A busy machine can use up the wait, and the node may then decide on its stored state.
        assert answer != "accepted" or time.monotonic() - started > STARTUP_SECONDS
        return answer == UNKNOWN_KEY

    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        key = create_key(cluster)
        sts = cluster.client_for("sts", key, node=VOTER)
        wait_until(lambda: authenticate(sts) == "accepted", "the key to work")
        cluster.stop(VOTER)
        at(cluster, 1, "key", "delete", key["AccessKeyId"], "--user", "ada")

        started = time.monotonic()
        cluster.start(VOTER, wait=False)
        wait_until(has_learned, "n3 to reject the key", interval_max=0.02)
