"""The parts of `.ci/install` run at the same time, and no failure is lost."""

import subprocess

from support.tools import REPOSITORY


def bash(script: str, folder) -> subprocess.CompletedProcess:
    script = f'source "{REPOSITORY}/.ci/concurrently.sh"\n{script}'
    command = ["bash", "-euo", "pipefail", "-c", script, "install"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True)


def test_parts_run_at_the_same_time(tmp_path):
    # Opening a named pipe blocks until its other end is open.
    script = """
        mkfifo pipe
        reader() { cat pipe; }
        writer() { echo hello >pipe; }
        concurrently reader writer
    """
    result = bash(script, tmp_path)
    assert (result.returncode, result.stdout) == (0, "hello\n")


def test_each_failed_part_stops_and_is_named(tmp_path):
    script = """
        first() { false; echo continued; }
        second() { exit 3; }
        third() { echo finished; }
        concurrently first second third
        echo continued
    """
    result = bash(script, tmp_path)
    assert (result.returncode, result.stdout) == (1, "finished\n")
    assert result.stderr == "install: first failed\ninstall: second failed\n"
