"""A server keeps serving, and can be stopped, while nobody reads its standard error."""

import contextlib
import os
import socket
import subprocess

import pytest
import requests

from support.gateway import running_gateway, running_store
from support.production import ONE_VOTER, production_cluster
from support.tools import free_port
from support.wait import wait_until


@pytest.fixture(scope="module")
def node(tidegate):
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        yield cluster


@contextlib.contextmanager
def with_full_pipe(*command, env=None):
    """Yields a process whose output goes to a full pipe, and the end of the pipe to read."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, b"\n" * 4096)
    os.set_blocking(writer, True)
    process = subprocess.Popen(command, stdout=writer, stderr=writer, env=os.environ | (env or {}))
    os.close(writer)
    with open(reader, "rb") as output:
        try:
            yield process, output
        finally:
            process.kill()
            process.wait()


def get(url: str) -> str:
    """Waits until `url` responds with status 200, and returns the body."""

    def fetch():
        with contextlib.suppress(requests.RequestException):
            return requests.get(url, timeout=5)

    return wait_until(fetch, url, timeout=30).text


@pytest.mark.parametrize("reader", ["stalled", "late", "gone"])
def test_node(node, reader):
    url = f"http://{node.address(1, 'metrics')}"
    command = node.program, "node", "--config", node.config_path(1)
    with with_full_pipe(*command) as (process, output):
        get(f"{url}/readyz")
        for listener in ("aws", "grpc", "console", "peer"):
            port = int(node.address(1, listener).rpartition(":")[2])
            with socket.create_connection(("127.0.0.1", port), 30) as connection:
                connection.sendall(b"GET / HTTP/1.1\r\n\r\n")
                with contextlib.suppress(ConnectionError):
                    connection.recv(100)
        assert node.metric(1, "tidegate_log_lines_dropped_total") == 0
        if reader == "gone":
            output.close()
            wait_until(lambda: node.metric(1, "tidegate_log_lines_dropped_total"), "a dropped line")
        process.terminate()
        if reader == "late":
            assert b"node shut down" in output.read().splitlines()[-1]
        assert process.wait(60) == 0


def check_server(name: str, url: str, *command, env=None) -> None:
    with with_full_pipe(*command, env=env) as (process, _):
        get(f"{url}/readyz")
        assert f"tidegate_{name}_log_lines_dropped_total 0" in get(f"{url}/metrics")
        process.terminate()
        assert process.wait(60) == 0


def test_gateway(cluster):
    with running_store("moto") as store, running_gateway(cluster, store) as gateway:
        gateway.stop()
        gateway.process = None
        arguments = [argument for argument in gateway.arguments if argument != "--print-ready"]
        command = cluster.program, *arguments
        check_server("gateway", gateway.admin_url, *command, env=gateway.variables)


def test_agent(cluster, tmp_path):
    admin = f"127.0.0.1:{free_port()}"
    options = "--listen", f"unix:{tmp_path}/socket", "--admin-listen", admin
    command = cluster.program, "--profile", cluster.profile_path, "agent", *options
    check_server("agent", f"http://{admin}", *command)


def test_the_error_that_ends_a_server_is_written(tidegate, tmp_path):
    command = [tidegate, "node", "--config", tmp_path / "missing.toml"]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode != 0 and "missing.toml" in result.stderr
