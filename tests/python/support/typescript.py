"""Builds the TypeScript client, and installs it without a registry."""

import functools
import json
import pathlib
import shlex
import shutil
import subprocess
import tarfile
import tempfile

from support.recipes import run_page
from support.tools import REPOSITORY, require

CLIENT = REPOSITORY / "clients/typescript"
EXAMPLE = REPOSITORY / "examples/express"
MODULES = CLIENT / "node_modules"
BUILD_OUTPUT = shutil.ignore_patterns("node_modules", "dist", "*.tgz", "data", "*.toml")


def run(*command, cwd: pathlib.Path, env: dict | None = None) -> None:
    result = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


@functools.cache
def built() -> tempfile.TemporaryDirectory:
    """Returns a copy of the client in which `npm pack` has run."""
    require("node", "npm")
    assert MODULES.is_dir(), "run tests/install-tools"
    folder = tempfile.TemporaryDirectory(prefix="typescript-")
    path = pathlib.Path(folder.name)
    shutil.copytree(CLIENT, path, ignore=BUILD_OUTPUT, dirs_exist_ok=True)
    (path / "node_modules").symlink_to(MODULES)
    run("npm", "pack", "--offline", cwd=path)
    return folder


def install(folder: pathlib.Path, *others: str) -> None:
    """Installs the package into `folder`, with only its declared dependencies and `others`."""
    modules = folder / "node_modules"
    with tarfile.open(next(pathlib.Path(built().name).glob("*.tgz"))) as archive:
        archive.extractall(modules / "@tidegate")
    client = (modules / "@tidegate/package").rename(modules / "@tidegate/client")
    for name in [*json.loads((client / "package.json").read_text())["dependencies"], *others]:
        (modules / name).parent.mkdir(exist_ok=True)
        (modules / name).symlink_to(MODULES / name)
    (modules / ".bin").symlink_to(MODULES / ".bin")


def run_page_in(page: pathlib.Path, installed: pathlib.Path, tidegate: str) -> None:
    """Runs a page in a copy of `installed`, which stands in for its first block."""
    before, _, rest = page.read_text().partition("```sh\n")
    installation, _, after = rest.partition("```\n")
    assert "npm install" in installation
    copy = f"cp -a {shlex.quote(str(installed))}/. ." + "\n" * installation.count("\n")
    edited = installed / "page.md"
    edited.write_text(f"{before}```sh\n{copy}```\n{after}")
    run_page(edited, tidegate)
