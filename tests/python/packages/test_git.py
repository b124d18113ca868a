"""The README's `cargo install` command gives a binary that runs its quick start.

The installation compiles everything. To skip it, set `TIDEGATE_INSTALLED` to an existing binary.
"""

import os
import pathlib
import re
import shutil

import pytest

from support.packages import run
from support.recipes import RELEASE_TIMEOUT_SECONDS, run_page
from support.tools import REPOSITORY, require

BUILD_TIMEOUT_SECONDS = 2 * 3600
# A user's shell has none of the build settings that Cargo and CI give to the tests.
BUILD_SETTING = re.compile(r"RUSTFLAGS|CARGO_(BUILD_|ENCODED_|INCREMENTAL|PROFILE_|TARGET_DIR)")


def commit_checkout(folder: pathlib.Path) -> str:
    """Commits the checkout's files to a new repository, and returns its URL.

    The checkout itself can have uncommitted changes, or be a shallow clone.
    """
    run("git", "init", "--bare", folder)
    git = ["git", "--git-dir", folder, "--work-tree", REPOSITORY]
    git += ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    run(*git, "add", "--all", cwd=REPOSITORY)
    run(*git, "commit", "--no-gpg-sign", "--no-verify", "--message", "Test", cwd=REPOSITORY)
    return folder.as_uri()


@pytest.fixture
def installed(tmp_path: pathlib.Path) -> pathlib.Path:
    """The binary, in a folder outside the checkout that was empty before."""
    binary = tmp_path / "root/bin/tidegate"
    binary.parent.mkdir(parents=True)
    if given := os.environ.get("TIDEGATE_INSTALLED"):
        shutil.copy(given, binary)
        return binary
    require("cargo", "git")
    readme = (REPOSITORY / "README.md").read_text()
    (command,) = re.findall(r"(?m)^ +(\w+=1 cargo install .*)", readme)
    url = commit_checkout(tmp_path / "tidegate.git")
    arguments = [url if word == "URL" else word for word in command.split()]
    env = {name: value for name, value in os.environ.items() if not BUILD_SETTING.match(name)}
    run("env", *arguments, "--root", tmp_path / "root", cwd=tmp_path, env=env)
    return binary


@pytest.mark.timeout(BUILD_TIMEOUT_SECONDS + RELEASE_TIMEOUT_SECONDS)
def test_the_installed_binary_runs_the_quick_start(installed: pathlib.Path) -> None:
    run_page("README.md", str(installed), release=True)
