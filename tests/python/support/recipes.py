"""Runs the code blocks of a documentation page verbatim and in order, in an empty folder.

The info string of a fenced block controls how it runs. GitHub shows only the language.

    ```sh                    runs in bash; variables and files persist until the end of the page
    ```python                runs in python3, in the environment that earlier blocks have left
    ```toml file=seed.toml   is written to a file (any language); the text above must name the file
    ```text output           must appear in the output of the previous block; `...` matches any
                             text, and a space matches any run of spaces and tabs
    ```sh fails              must fail
    ```sh until="Ready"      is a server in its own terminal; the page goes on once it prints this
    ```sh needs=go,curl      needs these programs; without them the page is reported as skipped
    ```sh root               needs root; the page runs in its own user and network namespaces
    ```sh tree               runs in the repository instead of the page's folder
    ```sh release            runs only in the release checks; required for blocks that use cargo

Other blocks are ignored. Pages are discovered automatically: see `pages`.
"""

import contextlib
import dataclasses
import functools
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

from support.tools import REPOSITORY

# Pages whose code blocks are deliberately not run, with the reason.
EXCLUDED = {
    "docs/getting-started/installation.md": "packages/test_archive.py runs its commands",
    "docs/guides/client-go.md": "release/test_go_client.py runs it with its program",
    "docs/guides/kubernetes.md": "packages/test_chart.py runs its commands",
    "docs/guides/pytest.md": "packages/test_wheel.py runs its examples",
    "docs/guides/client-typescript.md": "release/test_typescript_client.py runs it",
    "examples/ec2/README.md": "release/test_ec2_example.py takes its steps",
    "examples/express/README.md": "clients/test_typescript.py runs it",
    "examples/serverless/README.md": "release/test_serverless_deployments.py takes its steps",
    "CONTRIBUTING.md": "its commands build the project and run these tests",
    "tests/python/README.md": "its commands run these tests",
}
# Slow pages that run only in the release checks. Other suites test the features that they show.
RELEASE_PAGES = {
    "docs/guides/agent.md",
    "docs/guides/application-principals.md",
    "docs/getting-started/protect-your-application.md",
    "docs/guides/aws-clients.md",
    "docs/guides/certificates.md",
    "docs/guides/compliance-report.md",
    "docs/guides/decisions.md",
    "docs/guides/ec2.md",
    "docs/guides/envoy.md",
    "docs/guides/federation.md",
    "docs/guides/followers.md",
    "docs/guides/gateway.md",
    "docs/guides/import.md",
    "docs/guides/key-rotation.md",
    "docs/guides/kubernetes-authentication.md",
    "docs/guides/organizations.md",
    "docs/guides/pull-requests.md",
    "docs/guides/single-machine.md",
    "docs/guides/testing.md",
}
# `--dist loadfile` runs each test file on one worker, so the slow pages are spread over several
# files. All pages that are not listed here belong to the group "other".
GROUPS = {
    "tutorials": {
        "README.md",
        "docs/getting-started/cluster.md",
        "docs/getting-started/eventual-consistency.md",
        "docs/getting-started/test-with-moto.md",
    },
    "operations": {
        "docs/guides/deployment.md",
        "docs/guides/operations.md",
        "docs/guides/upgrade.md",
    },
    "recovery": {"docs/guides/recovery.md", "docs/concepts/threat-model.md"},
}
# Limits for a page that hangs. The first is below pytest's timeout, to report which block it was.
TIMEOUT_SECONDS = 800
RELEASE_TIMEOUT_SECONDS = 1800
FENCE = re.compile(r"^( *)(`{3,})([^`]*)$")
UNSHARE = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
UNSHARE += ["sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


class RecipeError(AssertionError):
    """A page does not behave as it says."""


@dataclasses.dataclass
class Block:
    """A fenced block whose content starts at `line`. `intro` is the prose that precedes it."""

    line: int
    language: str
    options: dict[str, str]
    text: str
    intro: str
    expected_output: "Block | None" = None

    def script(self) -> str | None:
        """Returns the bash commands that run the block, or None if it is not runnable."""
        if "file" in self.options:
            name = shlex.quote(self.options["file"])
            return f'mkdir -p "$(dirname {name})"\nprintf %s {shlex.quote(self.text)} >{name}'
        if self.language == "python":
            return f"python3 -c {shlex.quote(self.text)}"
        if self.language not in ("sh", "bash"):
            return None
        text = self.text.rstrip("\n")
        if "until" in self.options:
            log, ready = f"terminal-{self.line}.log", shlex.quote(self.options["until"])
            wait = f"until grep -qF {ready} {log}; do kill -0 $!; sleep 0.2; done"
            return f"{{\n{text} &\n}} >{log} 2>&1\n{wait}\ncat {log}"
        return f"(cd {shlex.quote(str(REPOSITORY))}\n{text}\n)" if "tree" in self.options else text

    def missing_requirements(self) -> list[str]:
        programs = filter(None, self.options.get("needs", "").split(","))
        missing = [program for program in programs if not shutil.which(program)]
        if "root" in self.options and not can_unshare():
            missing.append("user and network namespaces")
        return missing


@functools.cache
def can_unshare() -> bool:
    if not all(map(shutil.which, ("unshare", "ip"))):
        return False
    return subprocess.run([*UNSHARE, "true"], capture_output=True).returncode == 0


def runnable_blocks(path: pathlib.Path) -> list[Block]:
    """Returns the runnable blocks of a page, each with its expected output."""
    blocks, fence, intro = [], None, []
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if fence is None and (fence := FENCE.match(line)):
            start, text = number + 1, []
        elif fence is None:
            intro.append(line)
        elif line.strip() != fence[2]:
            text.append(line.removeprefix(fence[1]) + "\n")
        else:
            language, *words = shlex.split(fence[3]) or [""]
            options = dict(word.partition("=")[::2] for word in words)
            block = Block(start, language, options, "".join(text), "\n".join(intro))
            if language == "text" and "output" in options:
                if not blocks or blocks[-1].expected_output:
                    raise RecipeError(f"{path}:{start}: the output belongs to no block")
                blocks[-1].expected_output = block
            elif block.script() is not None:
                blocks.append(block)
            fence, intro = None, []
    return blocks


def pages(*, release: bool = False, root: pathlib.Path = REPOSITORY) -> list[str]:
    """Returns the pages that have blocks for the integration tier, or for the release checks."""
    found = []
    for folder, subfolders, files in os.walk(root):
        subfolders[:] = [
            name
            for name in subfolders
            if not name.startswith(".") and name not in ("node_modules", "target")
        ]
        for path in (pathlib.Path(folder, name) for name in files if name.endswith(".md")):
            page = path.relative_to(root).as_posix()
            blocks = [] if page in EXCLUDED else runnable_blocks(path)
            tiers = {page in RELEASE_PAGES or "release" in block.options for block in blocks}
            if release in tiers:
                found.append(page)
    return sorted(found)


def pages_in_group(group: str) -> list[str]:
    def group_of(page: str) -> str:
        return next((name for name, members in GROUPS.items() if page in members), "other")

    return [page for page in pages() if group_of(page) == group]


def page_script(blocks: list[Block], work: pathlib.Path) -> str:
    """Returns one script for all blocks. Block N writes `N.out`, and `N.ok` if it succeeds."""
    lines = ["set -eo pipefail"]
    for index, block in enumerate(blocks):
        base = shlex.quote(str(work / str(index)))
        if "fails" in block.options:
            lines += ["set +e", f"(\nset -e\n{block.script()}\n) >{base}.out 2>&1", "code=$?"]
            lines += ["set -e", "[ $code -ne 0 ]"]
        else:
            lines.append(f"{{\n{block.script()}\n}} >{base}.out 2>&1")
        lines.append(f": >{base}.ok")
    return "\n".join(lines) + "\n"


def output_matches(expected: str, output: str) -> bool:
    """Returns whether the lines of `expected` occur in `output`, in order."""
    expected, output = (re.sub(r"[ \t]+", " ", text) for text in (expected, output))
    position = 0
    for line in expected.splitlines():
        for part in line.strip().split("..."):
            if (position := output.find(part, position)) < 0:
                return False
            position += len(part)
    return True


def environment(work: pathlib.Path, tidegate: str, release: bool) -> dict:
    """Returns the environment of a page, and creates the files that it refers to in `work`."""
    programs = work / "bin"
    programs.mkdir()
    (programs / "tidegate").symlink_to(tidegate)
    if not release:
        cargo = programs / "cargo"
        cargo.write_text("#!/bin/sh\necho 'only `release` blocks may use cargo' >&2\nexit 1\n")
        cargo.chmod(0o755)
    # `pip install` in a page gets the pinned versions. Constraints cannot have extras.
    requirements = (REPOSITORY / "tests/python/requirements.txt").read_text()
    (work / "constraints.txt").write_text(re.sub(r"\[.*?\]", "", requirements))
    env = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "PYTEST_"))}
    # HOME changes, but compilers keep their caches.
    caches = {"XDG_CACHE_HOME": ".cache", "CARGO_HOME": ".cargo", "RUSTUP_HOME": ".rustup"}
    for name, folder in caches.items():
        env.setdefault(name, str(pathlib.Path.home() / folder))
    return env | {
        "HOME": str(work),
        "PATH": os.pathsep.join([str(programs), os.path.dirname(sys.executable), env["PATH"]]),
        "PIP_CONSTRAINT": str(work / "constraints.txt"),
        # Stands in for installing the Python client.
        "PYTHONPATH": str(REPOSITORY / "clients/python/src"),
        "TIDEGATE": tidegate,
        "TIDEGATE_BASE_PORT": "0",
        "AWS_EC2_METADATA_DISABLED": "true",
    }


def execute(blocks: list[Block], work: pathlib.Path, tidegate: str, release: bool) -> bool:
    """Runs the blocks and stops what they leave running. Returns whether they timed out."""
    folder, script = work / "page", work / "page.sh"
    folder.mkdir()
    script.write_text(page_script(blocks, work))
    wrapper = UNSHARE if any("root" in block.options for block in blocks) else []
    process = subprocess.Popen(
        [*wrapper, "bash", script],
        cwd=folder,
        env=environment(work, tidegate, release),
        stdin=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        process.wait(RELEASE_TIMEOUT_SECONDS if release else TIMEOUT_SECONDS)
        return False
    except subprocess.TimeoutExpired:
        return True
    finally:
        # A detached cluster has left the process group.
        for profile in work.glob("*/*/profile.toml"):
            with contextlib.suppress(subprocess.TimeoutExpired):
                stop = [tidegate, "--profile", profile, "dev", "stop"]
                subprocess.run(stop, capture_output=True, timeout=60)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def print_logs(folder: pathlib.Path) -> None:
    """Prints the end of each log that a page has written, for pytest's failure report."""
    for log in sorted(folder.rglob("*.log")):
        print(f"end of {log.relative_to(folder)}:\n{log.read_text(errors='replace')[-2000:]}")


def run_page(page: str | pathlib.Path, tidegate: str, *, release: bool = False) -> None:
    """Runs a page, and raises `RecipeError` for the first block that misbehaves.

    If some blocks cannot run on this machine, the others still do, and the test is then skipped.
    """
    blocks, skipped = [], []
    for block in runnable_blocks(REPOSITORY / page):
        where, file = f"{page}:{block.line}", block.options.get("file")
        if file and f"`{file}`" not in block.intro:
            raise RecipeError(f"{where}: the text above the block does not name `{file}`")
        if "release" in block.options and not release:
            continue
        if missing := block.missing_requirements():
            skipped.append(f"{where} needs {', '.join(missing)}")
        else:
            blocks.append(block)
    if not blocks and not skipped:
        raise RecipeError(f"{page}: there is nothing to run")
    with tempfile.TemporaryDirectory(prefix="recipe-", ignore_cleanup_errors=True) as name:
        work = pathlib.Path(name)
        timed_out = execute(blocks, work, tidegate, release)
        for index, block in enumerate(blocks):
            log, expected = work / f"{index}.out", block.expected_output
            output = log.read_text(errors="replace") if log.exists() else ""
            if not (work / f"{index}.ok").exists():
                problem = "did not fail" if "fails" in block.options else "failed"
                problem = "timed out" if timed_out else problem
                print_logs(work / "page")
                raise RecipeError(f"{page}:{block.line}: the block {problem}\n{output[-8000:]}")
            if expected and not output_matches(expected.text, output):
                raise RecipeError(f"{page}:{expected.line}: unexpected output\n{output[-8000:]}")
    if skipped:
        pytest.skip("; ".join(skipped))
