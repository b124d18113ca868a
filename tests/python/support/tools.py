"""The environment of the tests: the repository, external programs and ports."""

import os
import pathlib
import shutil
import socket

import pytest

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]


def require(*commands: str) -> None:
    """Skips the test unless all programs are on the PATH. In CI the skip becomes a failure."""
    if missing := [command for command in commands if not shutil.which(command)]:
        pytest.skip(f"not installed: {', '.join(missing)}")


def free_port() -> int:
    """Returns an unused loopback port, for servers that cannot bind port 0 themselves.

    The port is left in TIME_WAIT. For a minute, the kernel assigns it to no other socket, but a
    server that sets `SO_REUSEADDR` can bind it.
    """
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()):
            # The side that closes first enters TIME_WAIT.
            server.accept()[0].close()
        return server.getsockname()[1]


def isolate_environment() -> None:
    """Keeps the developer's AWS and Tidegate settings away from every client."""
    kept = "TIDEGATE_GOLDEN", "TIDEGATE_TEST_SEED"
    for name in list(os.environ):
        if name.startswith(("AWS_", "TIDEGATE_")) and name not in kept:
            del os.environ[name]
    os.environ["AWS_CONFIG_FILE"] = os.environ["AWS_SHARED_CREDENTIALS_FILE"] = os.devnull
