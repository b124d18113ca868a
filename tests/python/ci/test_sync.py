"""`.ci/sync` keeps a build between runs, and never lets Cargo reuse a stale one."""

import os
import pathlib
import shutil
import subprocess
import time

import pytest

from support.tools import REPOSITORY, require

MANIFEST = '[package]\nname = "sample"\nedition = "2024"\n[workspace]\n'
MAIN = """
mod word;
fn main() {
    print!("{} {}", word::WORD, include_str!("data.txt"));
}
"""
LONG_AGO = 1_000_000_000


def word(value: str) -> str:
    return f'pub const WORD: &str = "{value}";'


class Project:
    """A checkout of a small Cargo package, and the folder that it is built in."""

    def __init__(self, root: pathlib.Path):
        self.checkout = root / "checkout"
        self.folder = root / "folder"

    def write(self, path: str, text: str) -> None:
        """Writes a file that is older than any build, so that only its content shows a change."""
        file = self.checkout / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        os.utime(file, (LONG_AGO, LONG_AGO))

    def build(self, subcommand="build") -> subprocess.CompletedProcess:
        subprocess.run([REPOSITORY / ".ci/sync", self.checkout, self.folder], check=True)
        command = ["cargo", subcommand, "--offline", "--color=never", "--target-dir", "target"]
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True)

    def run(self) -> str:
        """Builds the package, and returns what its program prints."""
        built = self.build()
        assert built.returncode == 0, built.stderr
        return subprocess.check_output([self.folder / "target/debug/sample"], text=True)


@pytest.fixture
def project(tmp_path) -> Project:
    """A project that has been built once."""
    require("cargo", "rsync")
    project = Project(tmp_path)
    project.write("Cargo.toml", MANIFEST)
    project.write("src/main.rs", MAIN)
    project.write("src/word.rs", word("one"))
    project.write("src/data.txt", "red")
    assert project.run() == "one red"
    return project


def test_a_new_clone_of_the_same_files_compiles_nothing(project):
    clone = project.checkout.with_name("clone")
    project.checkout = shutil.copytree(project.checkout, clone, copy_function=shutil.copy)
    assert "Compiling" not in project.build().stderr
    assert project.run() == "one red"


@pytest.mark.parametrize(
    ("path", "changed", "output"),
    [("src/word.rs", word("two"), "two red"), ("src/data.txt", "tan", "one tan")],
)
def test_a_change_and_its_revert_are_noticed(project, path, changed, output):
    original = (project.checkout / path).read_text()
    assert len(changed) == len(original)
    project.write(path, changed)
    assert project.run() == output
    project.write(path, original)
    assert project.run() == "one red"


@pytest.mark.parametrize("path", ["src/word.rs", "src/data.txt"])
def test_a_deleted_file_is_noticed(project, path):
    (project.checkout / path).unlink()
    assert project.build().returncode != 0


def test_a_new_file_that_conflicts_with_a_module_is_noticed(project):
    project.write("src/word/mod.rs", word("two"))
    assert "E0761" in project.build().stderr


def test_new_lint_settings_are_noticed(project):
    assert "disallowed" not in project.build("clippy").stderr
    project.write("clippy.toml", 'disallowed-macros = ["std::print"]')
    assert "disallowed" in project.build("clippy").stderr


def test_a_new_file_elsewhere_compiles_nothing(project):
    project.write("docs/one.md", "")
    project.run()
    project.write("docs/two.md", "")
    assert "Compiling" not in project.build().stderr


def test_a_deleted_program_does_not_survive(project):
    program = project.folder / "target/debug/extra"
    project.write("src/bin/extra.rs", "fn main() {}")
    project.run()
    assert program.exists()
    (project.checkout / "src/bin/extra.rs").unlink()
    project.run()
    assert not program.exists()


def test_a_link_to_another_old_file_is_noticed(project):
    project.write("src/red.txt", "red")
    project.write("src/tan.txt", "tan")
    link = project.checkout / "src/data.txt"
    for color in ("red", "tan"):
        link.unlink()
        link.symlink_to(f"{color}.txt")
        assert project.run() == f"one {color}"


def test_a_change_is_noticed_after_the_clock_has_moved_backward(project):
    tomorrow = time.time() + 24 * 3600
    for path in (project.folder / "target").rglob("*"):
        os.utime(path, (tomorrow, tomorrow))
    project.write("src/word.rs", word("two"))
    assert project.run() == "two red"


def test_only_installed_packages_outlast_a_run(project):
    project.write("kept/package.json", "{}")
    project.write("removed/package.json", "{}")
    project.run()
    for path in ("kept/node_modules", "kept/__pycache__", "removed/node_modules"):
        (project.folder / path).mkdir()
    shutil.rmtree(project.checkout / "removed")
    project.run()
    assert sorted(os.listdir(project.folder / "kept")) == ["node_modules", "package.json"]
    assert not (project.folder / "removed").exists()
