"""An in-memory development cluster that starts from a seed file."""

import contextlib
import json
import pathlib
import subprocess
import urllib.request
from collections.abc import Iterator

from support.cluster import Profile
from support.tools import REPOSITORY

SEED = REPOSITORY / "tests/python/dev_cluster/seed.toml"
# The access keys that the seed file defines.
ADA = ("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
CHINA_ROOT = ("AKIAROOTROOTROOTROOT", "root-secret")


class SeededCluster(Profile):
    def admin(self, method: str, path: str, token: str | None = None) -> dict:
        """Calls the admin endpoint, by default with the correct token."""
        admin = self.profile["admin"]
        headers = {"authorization": f"Bearer {admin['token'] if token is None else token}"}
        url = f"http://{admin['address']}{path}"
        request = urllib.request.Request(url, method=method, headers=headers)
        with urllib.request.urlopen(request, timeout=90) as response:
            return json.load(response)

    def reset(self) -> dict:
        return self.admin("POST", "/reset")


@contextlib.contextmanager
def seeded_cluster(program: str, folder: pathlib.Path, nodes: int = 5) -> Iterator[SeededCluster]:
    command = [program, "dev", "--seed", SEED, "--data", folder, "--base-port", "0"]
    with subprocess.Popen(
        [*command, "--nodes", str(nodes), "--print-ready"], stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            yield SeededCluster(folder / "profile.toml")
        finally:
            process.terminate()
        assert process.wait(90) == 0
