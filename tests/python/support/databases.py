"""The databases that list filters are tested on."""

import contextlib
import glob
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator

from support.tools import require
from support.wait import wait_until


def url_of(database: str, request) -> str:
    """Returns the SQLAlchemy URL for `sqlite` or `postgresql`. Any other name is a URL already."""
    if database == "postgresql":
        return request.getfixturevalue("postgresql")
    return "sqlite://" if database == "sqlite" else database


@contextlib.contextmanager
def postgresql_server() -> Iterator[str]:
    """Runs PostgreSQL on a Unix socket, and yields its URL."""
    # Debian keeps the server's programs off the PATH.
    prefix = max(glob.glob("/usr/lib/postgresql/*/bin/"), default="")
    require(prefix + "initdb")
    # A short path that another user can reach: the server refuses to run as root.
    with tempfile.TemporaryDirectory(prefix="postgresql-", dir="/tmp") as folder:
        options = {"cwd": folder, "stdout": subprocess.DEVNULL}
        if os.geteuid() == 0:
            shutil.chown(folder, "nobody")
        # The option `user` would make Python call `fork`, which is unsafe while gRPC is in use.
        user = ["setpriv", "--reuid=nobody"] if os.geteuid() == 0 else []
        initdb = [prefix + "initdb", "-U", "test", "-A", "trust", "-E", "UTF8", "--no-locale"]
        subprocess.run([*user, *initdb, "--no-sync", "data"], check=True, **options)
        # No result may depend on the session's time zone.
        settings = ["--listen_addresses=", "--fsync=off", "--jit=off", "--timezone=Asia/Kathmandu"]
        command = [prefix + "postgres", "-D", "data", "-k", folder, "-p", "5432", *settings]
        with subprocess.Popen([*user, *command], **options) as server:
            try:
                probe = [prefix + "pg_isready", "-q", "-h", folder, "-p", "5432", "-U", "test"]
                wait_until(lambda: subprocess.run(probe).returncode == 0, "PostgreSQL is ready")
                yield f"postgresql+psycopg://test@/postgres?host={folder}&port=5432"
            finally:
                server.send_signal(signal.SIGINT)
