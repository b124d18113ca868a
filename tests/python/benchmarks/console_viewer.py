"""The CPU time that a viewer of the console's propagation page costs a node."""

import os
import pathlib
import time

from support.large_account import large_account_cluster
from support.sign_in import Browser, ConsoleCluster
from support.tools import REPOSITORY

VIEWERS, SECONDS = 20, 20


def cpu_share(cluster: ConsoleCluster, browser: Browser, viewers: int, is_busy: bool) -> float:
    """Returns the share of a core that n1 uses while viewers poll the propagation page."""

    def used() -> float:
        fields = pathlib.Path(f"/proc/{cluster.nodes[0].pid}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    before, start = used(), time.monotonic()
    for second in range(SECONDS):
        for viewer in range(viewers):
            for address in (
                ("/live", "/propagation") if is_busy and (second + viewer) % 5 == 0 else ("/live",)
            ):
                assert browser.send(address, x_tidegate_passive="1").status == 200
        time.sleep(max(0, start + second + 1 - time.monotonic()))
    return (used() - before) / SECONDS


def run(tidegate: str) -> None:
    with large_account_cluster(tidegate, REPOSITORY / "proto") as cluster:
        browser = Browser(cluster).signed_in("mia")
        idle = cpu_share(cluster, browser, 0, False)
        for is_busy, when in ((False, "while nothing changes"), (True, "under constant changes")):
            share = (cpu_share(cluster, browser, VIEWERS, is_busy) - idle) / VIEWERS
            print(f"a propagation page viewer {when}: {share:.2%} of a core")
