"""Disks that take longer for every sync than a node's first attempt at a write."""

import subprocess

import pytest

from support.production import ONE_VOTER, THREE_VOTERS, production_cluster
from support.tools import require
from support.wait import wait_until

# Delays each sync while the file SLOW_DISK exists.
SHIM = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
static int slowly(const char *name, int fd) {
    if (access(getenv("SLOW_DISK"), F_OK) == 0) usleep(3500000);
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(fd);
}
int fsync(int fd) { return slowly("fsync", fd); }
int fdatasync(int fd) { return slowly("fdatasync", fd); }
"""

pytestmark = pytest.mark.timing


@pytest.fixture
def variables(tmp_path):
    require("cc")
    library = tmp_path / "slow.so"
    command = ["cc", "-shared", "-fPIC", "-xc", "-o", library, "-"]
    subprocess.run(command, input=SHIM, text=True, check=True)
    return {"LD_PRELOAD": str(library), "SLOW_DISK": str(tmp_path / "slow")}


def test_a_write_outlasts_a_slow_disk(tidegate, tmp_path, variables):
    with production_cluster(tidegate, ONE_VOTER, env=variables) as cluster:
        (tmp_path / "slow").touch()
        cluster.tidegate("--timeout", "60s", "user", "create", "ada")


def test_disks_that_are_all_slow_cause_no_election(tidegate, tmp_path, variables):
    def terms():
        return [cluster.metric(node, "tidegate_raft_term") for node in cluster.nodes]

    with production_cluster(tidegate, THREE_VOTERS, env=variables) as cluster:
        wait_until(lambda: len(set(terms())) == 1 and terms()[0], "the same terms on all voters")
        before = terms()
        (tmp_path / "slow").touch()
        # On such disks, a replicated write may well time out.
        cluster.tidegate("--timeout", "20s", "user", "create", "ada", code=None)
        (tmp_path / "slow").unlink()
        for node in cluster.nodes:
            wait_until(lambda node=node: "the disk is fast again" in cluster.logs(node), "the log")
            assert cluster.logs(node).count("the disk has stalled") == 1
        cluster.tidegate("user", "create", "bob")
        assert terms() == before
