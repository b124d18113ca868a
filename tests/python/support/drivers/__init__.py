"""Drivers of the client libraries, one per module. See clients/testdata/README.md."""

import contextlib
import importlib
import json
import os
import pathlib
import pkgutil
import select
import shlex
import subprocess
from collections.abc import Iterator

ALL = sorted(module.name for module in pkgutil.iter_modules(__path__))
# The Rust client is a layer over the gRPC API, so its driver runs only some of the cases.
NAMES = [name for name in ALL if name != "rust"]


class Driver:
    """A running driver."""

    def __init__(self, process: subprocess.Popen):
        self.process = process

    def send(self, op: str, **fields) -> None:
        self.process.stdin.write(json.dumps({"op": op, **fields}) + "\n")
        self.process.stdin.flush()

    def receive(self) -> dict:
        line = self.process.stdout.readline()
        assert line, f"the driver exited with status {self.process.wait()}"
        return json.loads(line)

    def has_result(self, timeout: float) -> bool:
        """Returns whether the result of a command arrives within `timeout` seconds."""
        return bool(select.select([self.process.stdout], [], [], timeout)[0])

    def call(self, op: str, **fields) -> dict:
        """Returns the result of a command, which can be an error."""
        self.send(op, **fields)
        return self.receive()

    def ok(self, op: str, **fields) -> dict:
        """Returns the result of a command that must succeed."""
        result = self.call(op, **fields)
        assert "error" not in result, result
        return result


def build(name: str, folder: pathlib.Path) -> list:
    """Builds a driver in `folder`, and returns its command line."""
    return importlib.import_module(f"{__name__}.{name}").build(folder)


def client_environment(cluster, keys: tuple[str, str]) -> dict:
    """Returns the environment after `tidegate env`, with the access key `keys`."""
    lines = map(shlex.split, cluster.tidegate("--at", "n1", "env").stdout.splitlines())
    exported = dict(words[1].split("=", 1) for words in lines if words[0] == "export")
    return {
        **os.environ,
        "TIDEGATE_ENDPOINTS": ",".join(e["address"] for e in cluster.profile["endpoints"]),
        **exported,
        "AWS_ACCESS_KEY_ID": keys[0],
        "AWS_SECRET_ACCESS_KEY": keys[1],
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@contextlib.contextmanager
def running(command: list, env: dict) -> Iterator[Driver]:
    """Yields a driver, and checks that it exits cleanly when its input ends."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with subprocess.Popen(command, env=env, **pipes) as process:
        try:
            yield Driver(process)
            process.stdin.close()
            assert process.wait(90) == 0
        finally:
            process.kill()
