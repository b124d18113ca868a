"""The environment of the tests: the repository, external programs and ports."""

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
    """Returns an unused loopback port, for servers that cannot bind port 0 themselves."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]
