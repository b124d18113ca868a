"""Runs `tidegate check` in the background, for as long as a test needs its workload."""

import contextlib
import json
import pathlib
import signal
import subprocess
from collections.abc import Iterator

from support.cluster import RUNNING
from support.wait import wait_until


class Checker:
    """One run of `tidegate check` against the nodes of a profile, in its account."""

    def __init__(self, program: str, profile: pathlib.Path, folder: pathlib.Path, args):
        self.log = folder / "log"
        self.report = folder / "report.json"
        self.has_followers = "--followers=0" not in args
        command = [program, "--profile", profile, "check", "--duration", "1h"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*command, "--report", self.report, *args], stdout=log, stderr=log
            )

    def assert_running(self) -> None:
        assert self.process.poll() is None, f"the checker exited:\n{self.log_tail()}"

    def finish(self) -> dict:
        """Ends the workload and returns the report. Fails unless every guarantee was exercised and
        held."""
        self.assert_running()
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(600) == 0, self.log_tail()
        report = json.loads(self.report.read_text())
        assert {g["verdict"] for g in report["guarantees"]} == {"passed"}, self.log_tail()
        assert report["leftovers"] == []
        if self.has_followers:
            assert any(g["exercised_on_followers"] for g in report["guarantees"]), self.log_tail()
        return report

    def log_tail(self) -> str:
        return "\n".join(self.log.read_text().splitlines()[-80:])


@contextlib.contextmanager
def running_checker(
    program: str, profile: pathlib.Path, folder: pathlib.Path, *args: str
) -> Iterator[Checker]:
    """Yields a checker that has connected to the nodes. `args` are added to its command line."""
    folder.mkdir()
    checker = Checker(program, profile, folder, args)
    RUNNING.append(checker)

    def has_started() -> bool:
        checker.assert_running()
        return "running under" in checker.log.read_text()

    try:
        wait_until(has_started, "the checker to start")
        yield checker
    finally:
        RUNNING.remove(checker)
        checker.process.kill()
        checker.process.wait()
