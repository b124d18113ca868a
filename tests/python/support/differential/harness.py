"""One run of a client, and the comparison of two runs with the table in the documentation."""

import dataclasses
import itertools
import os
import pathlib
import random
import re
import subprocess
import urllib.request
from collections.abc import Callable

from support.gateway import Identity, Server
from support.tools import REPOSITORY

PAGE = REPOSITORY / "docs/reference/gateway-compatibility.md"
STORES = {"MinIO": "minio", "Garage": "garage", "SeaweedFS": "seaweedfs"}

SMALL = b"a small object"
LARGE = random.Random(0).randbytes(11 << 20)
FILES = {"small.txt": SMALL, "empty": b"", "dir/a b+é&=%.txt": SMALL, "large.bin": LARGE}


@dataclasses.dataclass(frozen=True)
class Failure:
    """The result of a step that raised an exception."""

    reason: str


@dataclasses.dataclass
class Side:
    """A store or a gateway, with an empty `bucket`, and the `results` of the steps so far.

    `user` is the application, and `owner` administers the bucket. In a store, both are its
    unrestricted key.
    """

    server: Server
    owner: Identity
    user: Identity
    bucket: str
    folder: pathlib.Path
    results: dict[str, object] = dataclasses.field(default_factory=dict)

    def step(self, name: str, action: Callable[[], object]) -> None:
        """Records what `action` returns, which must be the same on both sides, or its failure."""
        assert name not in self.results, name
        try:
            self.results[name] = action()
        except Exception as error:
            self.results[name] = Failure(f"{type(error).__name__}: {error}"[-1000:])

    def execute(self, *command, stdin=b"", **variables: str) -> str:
        """Runs a program that must succeed. Returns its output."""
        env = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "LC_ALL": "C.UTF-8",
        } | variables

        result = subprocess.run(
            command, cwd=self.folder, env=env, input=stdin, capture_output=True, timeout=300
        )
        output = result.stdout.decode(errors="replace")
        if result.returncode != 0:
            raise RuntimeError(output + result.stderr.decode(errors="replace"))
        return output

    def write_files(self, name: str) -> None:
        """Creates a folder with the `FILES`."""
        for path, content in FILES.items():
            file = self.folder / name / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)

    def assert_files(self, name: str, expected: dict[str, bytes] = FILES) -> None:
        root = self.folder / name
        files = {str(p.relative_to(root)): p.read_bytes() for p in root.rglob("*") if p.is_file()}
        is_equal = files == expected
        assert is_equal, sorted(files)

    def keys(self) -> list[str]:
        """Returns the bucket's keys, without the empty directories that SeaweedFS lists."""
        response = self.server.request(self.owner, "GET", f"/{self.bucket}")
        assert response.status == 200, response
        return sorted(key for key in response.keys() if not key.endswith("/"))


def download(url: str) -> tuple[bytes, dict[str, str]]:
    """Returns the body and the headers of a successful response."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        return response.read(), {name.lower(): value for name, value in response.headers.items()}


def assert_serves(url: str, content: bytes = SMALL) -> None:
    is_equal = download(url)[0] == content
    assert is_equal, url


def verdict(direct: object, gateway: object) -> str | None:
    """Returns how the gateway's result of a step deviates, or `None` if both are one success."""
    match isinstance(direct, Failure), isinstance(gateway, Failure):
        case True, True:
            return "unsupported"
        case True, False:
            return "works"
        case False, True:
            return "fails"
    return None if direct == gateway else "differs"


def documented() -> dict[tuple[str, str, str], str]:
    """Returns the verdicts in the table of differences, by client, store and step."""
    rows = [line.split("|")[1:-1] for line in PAGE.read_text().splitlines() if line[:1] == "|"]
    verdicts = {}
    for effect, stores, clients in ([cell.strip() for cell in row] for row in rows[2:]):
        names = STORES if stores == "all" else stores.split(", ")
        for name, entry in itertools.product(names, clients.split("; ")):
            client, steps = entry.split(": ")
            for step in re.findall("`(.+?)`", steps):
                key = client, STORES[name], step
                assert key not in verdicts, key
                verdicts[key] = re.match(r"\*\*(Works|Fails|Differs)\b", effect)[1].lower()
    return verdicts
