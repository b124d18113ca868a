"""The CLI and the gateway's relay leave a node that has stopped responding."""

import contextlib
import os
import subprocess
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.clients import IAM, ClientCluster
from support.cluster import HOME_REGION, NODES, dev_cluster
from support.gateway import Gateway, Tenant, running
from support.wait import wait_until

pytestmark = pytest.mark.timing

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
WHOAMI = b"Action=GetCallerIdentity&Version=2011-06-15"


@pytest.fixture(scope="module")
def processes(tidegate):
    with dev_cluster(tidegate, start=False, cls=ClientCluster) as started:
        started.spawn_nodes()
        yield started


@pytest.fixture
def cluster(processes):
    processes.wait_for_nodes(*NODES)
    return processes


@contextlib.contextmanager
def within(seconds: float):
    started = time.monotonic()
    yield
    assert time.monotonic() - started < seconds


@contextlib.contextmanager
def command(cluster, *args: str):
    """Runs a command. Yields a function that reads its output until a line contains a text."""
    env = os.environ | {"TIDEGATE_PROFILE": str(cluster.data / "profile.toml")}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen([cluster.program, *args], env=env, text=True, **pipes) as process:
        guard = threading.Timer(60, process.kill)
        guard.start()
        try:
            yield lambda text: any(text in line for line in process.stdout)
        finally:
            guard.cancel()
            process.kill()


def test_commands_skip_frozen_nodes(cluster):
    cluster.tidegate("user", "create", "ada", "--wait")
    with cluster.frozen("n1"):
        with within(4):
            failed = cluster.tidegate("--at", "n1", "status", "--timeout", "2s", code=1)
        assert "failed to reach" in failed.stderr
        add = ["quarantine", "add", f"{IAM}user/ada", "--reason", "test", "--timeout", "4s"]
        with within(10):
            assert "persisted and enforced on n2" in cluster.tidegate(*add, code=3).stdout
        with cluster.frozen("n2"), cluster.frozen("n3"), within(4):
            assert "As seen by n4" in cluster.tidegate("status").stdout


def test_another_node_takes_over_a_quarantine(cluster):
    cluster.tidegate("user", "create", "bob", "--wait")
    add = ["quarantine", "add", f"{IAM}user/bob", "--reason", "test"]
    # The command keeps waiting, because n5 does not acknowledge.
    with cluster.frozen("n5"), command(cluster, *add) as prints:
        assert prints("persisted and enforced on n1")
        with cluster.frozen("n1"), within(12):
            # n2 already has the quarantine, so it returns the original record.
            assert prints("persisted and enforced on n1")
    listed = cluster.tidegate("quarantine", "list").stdout
    assert listed.count("user/bob") == 1, listed


def shows_a_write(cluster, watch_prints) -> bool:
    """Writes until `propagation watch` shows a change, because it does not say when it is ready."""
    with ThreadPoolExecutor() as pool:
        shown = pool.submit(watch_prints, "revision")
        while not shown.done():
            cluster.tidegate("user", "create", uuid.uuid4().hex)
        return shown.result()


def test_streams_continue_on_another_node(cluster):
    with (
        command(cluster, "--at", "n4,n2", "propagation", "watch") as watch_prints,
        command(cluster, "--at", "n4,n2", "audit", "follow") as follow_prints,
    ):
        assert follow_prints("following the audit log")
        assert shows_a_write(cluster, watch_prints)
        with cluster.frozen("n4"), within(15):
            assert watch_prints("reconnecting") and follow_prints("reconnecting")
            assert follow_prints("following the audit log")
            cluster.tidegate("group", "create", "after")
            assert follow_prints("CreateGroup") and shows_a_write(cluster, watch_prints)


def test_login_skips_a_frozen_console(cluster):
    with cluster.frozen("n1"), within(8), command(cluster, "login", "--remote") as prints:
        assert prints(cluster.endpoint("n2")["console"] + "/v1/authorize")


@pytest.mark.parametrize("at", ["n1,n2", HOME_REGION])
@pytest.mark.parametrize("is_connected", [False, True])
def test_relay_leaves_a_frozen_node(cluster, stores, at, is_connected):
    root = Tenant(cluster).root
    with running(Gateway, cluster, stores("moto"), at=at) as gateway:

        def whoami():
            headers = gateway.sign(root, "POST", "/", FORM, WHOAMI, "sts")
            with contextlib.closing(gateway.connect()) as connection:
                connection.request("POST", "/", WHOAMI, headers)
                return connection.getresponse().status

        cluster.wait_for_nodes("n2")
        if is_connected:
            assert whoami() == 200
        with cluster.frozen("n1"), within(15):
            # A request on an open connection may have taken effect, so the client must repeat it.
            assert whoami() == (503 if is_connected else 200)
            wait_until(lambda: whoami() == 200, "another node answers")
