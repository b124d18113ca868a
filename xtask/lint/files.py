"""Finds the files to check, and classifies them."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

LANGUAGE_OF_SUFFIX = {
    ".py": "python",
    ".pyi": "python",
    ".go": "go",
    ".sh": "shell",
    ".bash": "shell",
    ".js": "javascript",
    ".cjs": "javascript",
    ".mjs": "javascript",
    ".jsx": "javascript",
    ".ts": "javascript",
    ".cts": "javascript",
    ".mts": "javascript",
    ".tsx": "javascript",
    ".java": "java",
    ".tf": "terraform",
    ".tfvars": "terraform",
}
LANGUAGE_OF_SHEBANG = {
    re.compile(rb"#!.*\bpython"): "python",
    re.compile(rb"#!.*\b(ba|da|k)?sh\b"): "shell",
}
TEST_FOLDERS = {"test", "tests", "testdata"}
TEST_NAMES = ["test_*.py", "*_test.py", "conftest.py", "*.test.*"]


def list_files() -> list[Path]:
    """Returns the regular files below the current directory that no .gitignore matches."""
    # With an empty repository, the result is the same in a clone and in an unpacked archive.
    with tempfile.TemporaryDirectory() as empty:
        git = ["git", f"--git-dir={empty}", "--work-tree=."]
        subprocess.run([*git, "init", "--quiet"], check=True)
        names = subprocess.check_output([*git, "ls-files", "-z", "--others", "--exclude-standard"])
    paths = [Path(os.fsdecode(name)) for name in names.split(b"\0")]
    return [path for path in paths if path.is_file() and not path.is_symlink()]


def language_of(path: Path) -> str | None:
    """Returns a file's language, from its name or its shebang."""
    if path.suffix in LANGUAGE_OF_SUFFIX:
        return LANGUAGE_OF_SUFFIX[path.suffix]
    if path.name.endswith(".tftest.hcl"):
        return "terraform"
    if path.parent == Path(".github/workflows") and path.suffix in {".yml", ".yaml"}:
        return "workflow"
    if path.suffix == ".rs":
        # The steps `rustfmt` and `clippy` check the workspace.
        return None if nearest(path, "Cargo.lock") == Path("Cargo.lock") else "rust"
    with path.open("rb") as file:
        first_line = file.readline(200)
    for shebang, language in LANGUAGE_OF_SHEBANG.items():
        if shebang.match(first_line):
            return language
    return None


def is_test(path: Path) -> bool:
    """Returns whether a file is a test or supports tests, and so needs no type annotations."""
    return not TEST_FOLDERS.isdisjoint(path.parent.parts) or any(map(path.match, TEST_NAMES))


def nearest(path: Path, name: str) -> Path | None:
    """Returns the closest file called `name` in the folders that contain `path`."""
    return next((folder / name for folder in path.parents if (folder / name).is_file()), None)


def import_root(path: Path) -> Path:
    """Returns the folder that a Python file's module name is relative to."""
    return next(folder for folder in path.parents if not (folder / "__init__.py").is_file())
