import json
import secrets
import subprocess

import pytest

from support.cluster import dev_cluster
from support.sign_in import NEW_PASSWORD, PASSWORD, ConsoleCluster


@pytest.fixture(scope="module")
def cluster(tidegate):
    """Five node processes. As in production, only the voters have the sealing key."""
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        key = cluster.folder / "sealing.key"
        key.write_text(secrets.token_hex(32))
        for voter in cluster.data.glob("n[123].toml"):
            voter.write_text(f'sealing_key = "{key}"\n{voter.read_text()}')
        cluster.start_nodes()
        yield cluster
        # Check that no test caused a password to be logged.
        records = cluster.tidegate_json("audit", "search", "--limit", "1000")
        logged = json.dumps(records) + cluster.log.read_text()
        assert PASSWORD not in logged and NEW_PASSWORD not in logged


@pytest.fixture
def spawn():
    """A function that starts a process, which is killed after the test."""
    processes = []

    def spawn(*args, **options) -> subprocess.Popen:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        processes.append(subprocess.Popen(args, text=True, **pipes, **options))
        return processes[-1]

    yield spawn
    for process in processes:
        process.kill()
        process.wait()
