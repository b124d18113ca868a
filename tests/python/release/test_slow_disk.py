"""A write is acknowledged even if committing it takes longer than a node's first attempt."""

import subprocess

import pytest

from support.production import ONE_VOTER, production_cluster
from support.tools import require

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


@pytest.mark.timing
def test_a_write_outlasts_a_slow_disk(tidegate, tmp_path):
    require("cc")
    library, switch = tmp_path / "slow.so", tmp_path / "slow"
    command = ["cc", "-shared", "-fPIC", "-xc", "-o", library, "-"]
    subprocess.run(command, input=SHIM, text=True, check=True)
    variables = {"LD_PRELOAD": str(library), "SLOW_DISK": str(switch)}
    with production_cluster(tidegate, ONE_VOTER, env=variables) as cluster:
        switch.touch()
        cluster.tidegate("--timeout", "60s", "user", "create", "ada")
