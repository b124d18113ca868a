"""Runs each language's linters and type checker on the files below the current directory."""

import argparse
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from exclusions import LIST, Exclusion, parse
from files import is_test, language_of, list_files
from linters import LINTERS, REPOSITORY, Linter


def select(linter: Linter, languages: dict[Path, str | None]) -> list[Path]:
    """Returns the files that a linter applies to."""
    paths = [path for path, language in languages.items() if language == linter.language]
    return [path for path in paths if linter.checks_tests or not is_test(path)]


def check(linter: Linter, paths: list[Path], excluded: set[Path]) -> list[str]:
    """Returns the findings in files that are not excluded, and the exclusions that are stale."""
    try:
        findings = list(linter.check(paths)) if paths else []
    except FileNotFoundError as error:
        return [f"{linter.name}: cannot run {error.filename}: run .ci/install"]
    errors = [f"{linter.name}: {text}" for path, text in findings if path not in excluded]
    failing = {finding.path for finding in findings}
    # A linter that failed to finish says nothing about the remaining files.
    if None not in failing:
        for path in sorted(excluded - failing):
            state = "passes now" if path.exists() else "no longer exists"
            errors.append(f"{LIST}: delete the line `{linter.name} {path}`: the file {state}")
    return errors


def main() -> int:
    parser = argparse.ArgumentParser(prog="xtask/lint", description=__doc__)
    parser.add_argument("--fix", action="store_true", help="apply automatic fixes instead")
    arguments = parser.parse_args()
    os.environ["PATH"] += f"{os.pathsep}{REPOSITORY}/tests/python/node_modules/.bin"

    languages = {path: language_of(path) for path in list_files()}
    exclusions, errors = parse(LIST.read_text())
    if arguments.fix:
        return fix(languages, exclusions)

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        checks = []
        for linter in LINTERS:
            excluded = {path for name, path in exclusions if name == linter.name}
            checks.append(pool.submit(check, linter, select(linter, languages), excluded))
        errors += [error for future in checks for error in future.result()]
    if errors:
        print(*errors, "Lints failed. `cargo xtask fix` corrects the formatting.", sep="\n")
    return 1 if errors else 0


def fix(languages: dict[Path, str | None], exclusions: set[Exclusion]) -> int:
    """Applies automatic fixes to the files that are not excluded. Returns the exit status."""
    failed = False
    for linter in LINTERS:
        selected = select(linter, languages)
        paths = [path for path in selected if (linter.name, path) not in exclusions]
        if linter.fix and paths:
            failed |= subprocess.run([*linter.fix, *paths]).returncode != 0
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
