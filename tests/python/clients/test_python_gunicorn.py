"""The Python client in gunicorn's workers."""

import concurrent.futures
import contextlib
import http.client
import os
import signal
import socket
import subprocess
import sys

import pytest

from support.drivers import client_environment
from support.drivers.python import SOURCE
from support.tools import REPOSITORY
from support.wait import wait_until

METHODS = ("check", "batch")
EVENTLET = """
import sys, types, tidegate
sys.modules["eventlet.patcher"] = types.SimpleNamespace(is_monkey_patched=lambda name: True)
tidegate.Client(timeout=60).check("docs:Administer", "*")
"""


def environment(cluster) -> dict:
    paths = os.pathsep.join(map(str, (SOURCE / "src", REPOSITORY / "tests/python")))
    return client_environment(cluster, cluster.service_keys) | {
        "PYTHONPATH": paths,
        "TIDEGATE_ENDPOINTS": ",".join(cluster.urls("n1", "n3")),
    }


@contextlib.contextmanager
def gunicorn(arguments: str, env: dict):
    """Runs one worker, and yields a function that returns its response to a path."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", *arguments.split(), f"--bind=fd://{listener.fileno()}"]
        command += ["--timeout=0", "--graceful-timeout=600", "--no-control-socket"]
        command += ["support.wsgi_app:application"]
        server = subprocess.Popen(
            command, env=env, pass_fds=[listener.fileno()], start_new_session=True
        )

        def get(path: str) -> str:
            connection = http.client.HTTPConnection(*listener.getsockname(), timeout=90)
            with contextlib.closing(connection):
                connection.request("GET", path)
                return connection.getresponse().read().decode()

        try:
            yield get
            # Open streams must not keep the worker from exiting.
            server.terminate()
            assert server.wait(90) == 0
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()


@pytest.mark.parametrize(
    ("arguments", "check_on_import"),
    [
        ("gunicorn -k gevent", ""),
        ("gunicorn -k gevent --preload", ""),
        ("gunicorn -k gevent --preload", "1"),
        # Patches the parent process too.
        ("gevent.monkey --module gunicorn -k gevent --preload", ""),
        ("gunicorn -k gthread --threads 32 --preload", "1"),
    ],
)
def test_calls_block_only_their_own_request(cluster, arguments, check_on_import):
    env = environment(cluster) | {"CHECK_ON_IMPORT": check_on_import}
    with concurrent.futures.ThreadPoolExecutor(24) as pool, gunicorn(arguments, env) as get:
        first_calls = [f"/{method}/{n}/60" for n in range(12) for method in METHODS]
        assert set(pool.map(get, first_calls)) == {"True"}
        # Client 0 calls n1, and client 1 calls n3.
        with cluster.frozen("n3"):
            stuck = [pool.submit(get, f"/{method}/1/80") for method in METHODS * 6]
            wait_until(lambda: get("/waiting") == "12", "the calls wait for the frozen node")
            for method in METHODS:
                assert get(f"/{method}/0/60") == "True"
                assert get(f"/{method}/1/0.2") in ("DEADLINE_EXCEEDED", "UNAVAILABLE")
        assert {call.result() for call in stuck} == {"True"}
    cluster.wait_for_nodes("n3")


def test_eventlet_is_an_error_instead_of_a_hang(cluster):
    command = [sys.executable, "-c", EVENTLET]
    done = subprocess.run(command, env=environment(cluster), capture_output=True, timeout=120)
    assert b"gRPC does not support eventlet" in done.stderr
