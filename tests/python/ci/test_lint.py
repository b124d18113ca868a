"""`xtask/lint` checks new files in every language, and its exclusion list can only shrink."""

import pathlib
import runpy
import shutil
import subprocess
import sys

import pytest

from support.tools import REPOSITORY, require

LIST = "xtask/lint/exclusions.txt"
Exclusion = runpy.run_path(str(REPOSITORY / "xtask/lint/exclusions.py"))["Exclusion"]

UNTYPED_PYTHON = "def double(n):\n    return 2 * n\n"
UNTYPED_JAVASCRIPT = "export const double = (n) => 2 * n;\n"
UNQUOTED_SHELL = "#!/bin/sh\nls $1\n"
BAD_FILES = [
    ("ruff", "new/tests/unused.py", "import os\n"),
    ("ruff-format", "new/tests/spaces.py", "x=1\n"),
    ("mypy", "new/untyped.py", UNTYPED_PYTHON),
    ("mypy", "new/script", "#!/usr/bin/env python3\n" + UNTYPED_PYTHON),
    ("gofmt", "new/spaces/main.go", "package main\nfunc main(){}\n"),
    ("go-vet", "new/assign/main_test.go", "package main\n\nfunc f(n int) { n = n }\n"),
    ("go-vet", "new/types/main.go", 'package main\n\nvar n int = ""\n'),
    ("shellcheck", "new/unquoted.sh", UNQUOTED_SHELL),
    ("shellcheck", ".hidden/unquoted", UNQUOTED_SHELL),
    ("oxlint", "new/test/debug.js", "debugger;\n"),
    ("tsc", "new/types.ts", 'export const n: number = "";\n'),
    ("tsc", "new/untyped.mjs", UNTYPED_JAVASCRIPT),
    ("javac", "new/Raw.java", "class Raw { java.util.List list; }\n"),
    ("terraform-fmt", "new/main.tf", "locals {\nn=1\n}\n"),
    ("actionlint", ".github/workflows/new.yml", "on: push\n"),
    ("rustfmt", "new/src/main.rs", "fn main(){}\n"),
]


class Project:
    """A folder with the repository's settings, in which the lints run."""

    def __init__(self, root: pathlib.Path):
        self.root = root
        self.write(LIST, "")
        for name in ".gitignore", "mypy.ini", "tsconfig.json":
            shutil.copy(REPOSITORY / name, root)
        self.write("ruff.toml", f'extend = "{REPOSITORY}/ruff.toml"\n')

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def exclude(self, linter: str, path: str) -> None:
        self.write(LIST, Exclusion(linter, pathlib.Path(path)).line())

    def lint(self, *arguments: str) -> list[str]:
        """Returns the lines of output, which are empty exactly if the lints pass."""
        command = [sys.executable, REPOSITORY / "xtask/lint", *arguments]
        result = subprocess.run(command, cwd=self.root, capture_output=True, text=True)
        assert (result.returncode, result.stderr) == (1 if result.stdout else 0, ""), result.stdout
        return result.stdout.splitlines()


@pytest.fixture
def project(tmp_path) -> Project:
    require("git", "mypy", "ruff", "shellcheck")
    return Project(tmp_path)


def test_a_new_bad_file_fails_in_every_language(project):
    require("actionlint", "go", "gofmt", "javac", "node", "rustfmt", "terraform")
    for _, path, text in BAD_FILES:
        project.write(path, text)
    output = project.lint()
    for linter, path, _ in BAD_FILES:
        findings = [line for line in output if line.startswith(f"{linter}: ")]
        assert any(pathlib.Path(path).name in line for line in findings), (linter, path, output)


def test_tests_need_no_annotations_and_ignored_files_are_not_checked(project):
    project.write("new/test_double.py", UNTYPED_PYTHON)
    project.write("new/tests/double.js", UNTYPED_JAVASCRIPT)
    project.write("new/node_modules/unquoted.sh", UNQUOTED_SHELL)
    assert project.lint() == []


def test_an_exclusion_covers_one_file_and_one_linter(project):
    project.write("tests/old.py", "import os\n")
    project.exclude("ruff", "tests/old.py")
    assert project.lint() == []

    project.write("tests/old.py", "import  os\n")
    project.write("tests/new.py", "import os\n")
    reported = {tuple(line.split(":")[:2]) for line in project.lint()[:-1]}
    assert reported == {("ruff", " tests/new.py"), ("ruff-format", " tests/old.py")}


def test_a_stale_exclusion_fails(project):
    project.exclude("shellcheck", "old.sh")
    assert project.lint()[0].endswith("`shellcheck old.sh`: the file no longer exists")
    project.write("old.sh", "#!/bin/sh\nls\n")
    assert project.lint()[0].endswith("`shellcheck old.sh`: the file passes now")


def test_an_exclusion_cannot_be_added_or_moved(project):
    project.write("new.sh", UNQUOTED_SHELL)
    moved = Exclusion("shellcheck", pathlib.Path("old.sh")).line().replace("old", "new")
    for line in "shellcheck new.sh", moved:
        project.write(LIST, line)
        output = project.lint()
        assert "the list only shrinks" in output[0]
        assert output[1].startswith("shellcheck: new.sh:")


def test_an_excluded_file_cannot_hide_that_a_linter_stopped(project):
    project.write("old.py", "def\n")
    project.exclude("mypy", "old.py")
    assert "mypy: mypy exited with status 2" in project.lint()


def test_fix_leaves_excluded_files_alone(project):
    project.write("tests/old.py", "x=1\n")
    project.write("tests/new.py", "x=1\n")
    project.exclude("ruff-format", "tests/old.py")
    assert project.lint("--fix") == []
    assert (project.root / "tests/old.py").read_text() == "x=1\n"
    assert (project.root / "tests/new.py").read_text() == "x = 1\n"
