"""The linters and type checkers, and how to run them."""

import json
import os
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from files import import_root, nearest

REPOSITORY = Path(__file__).resolve().parents[2]
TYPESCRIPT_CLIENT = REPOSITORY / "clients/typescript"
TYPES = TYPESCRIPT_CLIENT / "node_modules/@types"
MYPY_CACHE = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "mypy"
GO_LIBRARY_HOSTS = ["github.com", "golang.org", "google.golang.org"]
# Its IAM client takes longer to compile than all else, so tests/python/clients/test_go.py vets it.
GO_DRIVER = Path("clients/go/testdata/driver")

# Go's package headings and oxlint's total.
NOT_A_FINDING = re.compile(r"# .*|\d+ problems?|")
LEADING_PATH = re.compile(r"(?:vet: )?([^:(]*)")

Command = Sequence[str | Path]


class Finding(NamedTuple):
    """A line of a linter's output."""

    # `None` if the linter itself failed. Such a finding cannot be excluded.
    path: Path | None
    text: str


Check = Callable[[list[Path]], Iterable[Finding]]


@dataclass(frozen=True)
class Linter:
    """A tool that checks the files of one language."""

    name: str
    language: str
    check: Check
    # The command that applies automatic fixes to the files that follow it.
    fix: Command = ()
    checks_tests: bool = True


def run(command: Command, folder: Path = Path(), statuses: Sequence[int] = (1,)) -> list[Finding]:
    """Runs a linter that starts each finding with a path, and then exits with one of `statuses`."""
    result = subprocess.run(
        command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
    )
    findings = []
    path = None
    for line in result.stdout.splitlines():
        if NOT_A_FINDING.fullmatch(line):
            continue
        # An indented line continues the previous finding.
        if not line[0].isspace() and (leading := LEADING_PATH.match(line)):
            path = Path(os.path.relpath(folder / leading[1]))
        findings.append(Finding(path, line if folder == Path() else f"{folder}: {line}"))
    if result.returncode != 0 and not (findings and result.returncode in statuses):
        findings.append(Finding(None, f"{command[0]} exited with status {result.returncode}"))
    return findings


def all_at_once(*command: str | Path, statuses: Sequence[int] = (1,)) -> Check:
    """Returns a check that passes all files to one command."""
    return lambda paths: run([*command, *paths], statuses=statuses)


def grouped(paths: list[Path], key: Callable[[Path], Path]) -> dict[Path, list[Path]]:
    groups = defaultdict(list)
    for path in paths:
        groups[key(path)].append(path)
    return groups


def mypy(paths: list[Path]) -> Iterator[Finding]:
    """Checks each import root separately, because module names such as `app` repeat."""
    command = ["mypy", "--config-file=mypy.ini", f"--cache-dir={MYPY_CACHE}"]
    for group in grouped(paths, import_root).values():
        yield from run([*command, "--follow-imports=silent", "--no-error-summary", *group])


def go_vet(paths: list[Path]) -> Iterator[Finding]:
    """Checks each folder as a package, with Debian's Go libraries."""
    offline = REPOSITORY / "clients/go/scripts/offline"
    # Most of the time goes into compiling the libraries, for their types.
    flags = [f"-gcflags={host}/...=-N -l -dwarf=false" for host in GO_LIBRARY_HOSTS]
    for folder in sorted({path.parent for path in paths} - {GO_DRIVER}):
        command = ["env", f"--chdir={folder.resolve()}", "GOGC=800", "go", "vet", *flags, "."]
        yield from run([offline, *command], folder, statuses=(1, 2))


def tsc(paths: list[Path]) -> Iterator[Finding]:
    """Checks each file with the closest tsconfig.json, whether or not that includes it."""
    options = {
        "checkJs": True,
        "noEmit": True,
        "rootDir": "/",
        # The examples have no node_modules, so they use the client's source and packages.
        "typeRoots": [TYPES],
        "paths": {
            "@tidegate/client": [TYPESCRIPT_CLIENT / "src/index.ts"],
            "@tidegate/client/*": [TYPESCRIPT_CLIENT / "src/*.ts"],
            "express": [TYPES / "express/index.d.ts"],
        },
    }
    program = TYPESCRIPT_CLIENT / "node_modules/.bin/tsc"
    groups = grouped(paths, lambda path: nearest(path, "tsconfig.json") or Path("tsconfig.json"))
    for settings, group in groups.items():
        project = {
            "extends": settings.resolve(),
            "compilerOptions": options,
            "files": [path.resolve() for path in group],
            "include": [],
        }
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump(project, file, default=str)
            file.flush()
            findings = run([program, "--pretty", "false", "--project", file.name], statuses=(1, 2))
        # An imported file of another group is checked with that group's settings.
        others = set(paths) - set(group)
        yield from (finding for finding in findings if finding.path not in others)


def javac(paths: list[Path]) -> Iterator[Finding]:
    """Compiles each folder, with all warnings."""
    for group in grouped(paths, lambda path: path.parent).values():
        with tempfile.TemporaryDirectory() as classes:
            yield from run(["javac", "-Xlint:all", "-Werror", "-d", classes, *group])


RUFF_CHECK = ["ruff", "check", "--quiet", "--no-cache", "--output-format=concise"]
RUFF_FORMAT = ["ruff", "format", "--quiet", "--no-cache", "--output-format=concise"]
RUSTFMT = ["rustfmt", "--edition=2024"]
# Formatting needs neither the user's settings nor a check for updates.
TERRAFORM_FMT = ["env", "TF_CLI_CONFIG_FILE=/dev/null", "CHECKPOINT_DISABLE=1", "terraform", "fmt"]

LINTERS = [
    Linter("mypy", "python", mypy, checks_tests=False),
    Linter("ruff", "python", all_at_once(*RUFF_CHECK), fix=[*RUFF_CHECK, "--fix-only"]),
    Linter("ruff-format", "python", all_at_once(*RUFF_FORMAT, "--check"), fix=RUFF_FORMAT),
    Linter("go-vet", "go", go_vet),
    Linter("gofmt", "go", all_at_once("gofmt", "-l"), fix=["gofmt", "-w"]),
    Linter("shellcheck", "shell", all_at_once("shellcheck", "--format=gcc", "--external-sources")),
    Linter("tsc", "javascript", tsc, checks_tests=False),
    Linter(
        "oxlint",
        "javascript",
        all_at_once("oxlint", "--deny-warnings", "--format=unix"),
        fix=["oxlint", "--fix", "--silent"],
    ),
    Linter("javac", "java", javac),
    Linter(
        "terraform-fmt",
        "terraform",
        all_at_once(*TERRAFORM_FMT, "-check", "-no-color", statuses=(3,)),
        fix=TERRAFORM_FMT,
    ),
    Linter("actionlint", "workflow", all_at_once("actionlint", "-oneline", "-no-color")),
    Linter("rustfmt", "rust", all_at_once(*RUSTFMT, "--check", "-l"), fix=RUSTFMT),
]
