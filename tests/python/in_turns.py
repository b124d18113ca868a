"""Compares the throughput of two builds on a machine whose speed changes from second to second.

Two clusters take turns of a tenth of a second: one is stopped, together with its clients, while the other works.
So both builds meet the same machine, and each pays for its own work in the background.

Usage: in_turns.py BENCH OLD NEW [ROUNDS [RUN...]]. BENCH is the program `bench`, OLD and NEW are release builds of
`tidegate`. RUN is a part of a row's name. Linux only.
"""

import os
import re
import signal
import statistics
import subprocess
import sys
import time

TURN_SECONDS = 0.1
# The words for `bench`, and the seconds of a round. Stores need a while to come to their usual work.
# Rounds of a minute scatter by three points.
# The busiest round should pass 524,288 writes: the trail then summarizes its index.
RUNS = {
    "writes of the root user: 1 client": ("writes --alone --clients 1", 20),
    "writes of the root user: 64 clients": ("writes --alone --clients 64", 240),
    "writes of the root user: 256 clients": ("writes --alone --clients 256", 240),
    "writes of an IAM user: 64 clients": ("writes --alone --user --clients 64", 240),
    "decisions: unary": ("grpc --only unary", 30),
    "decisions: batches": ("grpc --only batch", 30),
    "decisions: streams": ("grpc --only stream", 30),
}


def has_ended(process: subprocess.Popen) -> bool:
    return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


def measure(bench: str, programs: list[str], words: str, seconds: int) -> dict[str, tuple[int, float]]:
    """Gives for each program its calls a second, and the processor time of a call with client and all nodes."""
    arguments = [*words.split(), "--rounds", "1", "--seconds", str(seconds)]
    commands = [[bench, "--binary", program, *arguments] for program in programs]
    both = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True, process_group=0) for command in commands]
    try:
        if words.startswith("writes"):
            # Each prints the head of its table when its cluster is ready.
            for process in both:
                next(line for line in process.stdout if line.startswith("|---"))
        working, waiting = both
        while not all(map(has_ended, both)):
            os.killpg(waiting.pid, signal.SIGSTOP)
            os.killpg(working.pid, signal.SIGCONT)
            time.sleep(TURN_SECONDS)
            working, waiting = waiting, working
    finally:
        for process in both:
            os.killpg(process.pid, signal.SIGCONT)
    found = {}
    for program, process in zip(programs, both):
        rate = int(re.search(r"^\| .+? \| (\d+) ", process.stdout.read(), re.M)[1])
        used = os.wait4(process.pid, 0)[2]
        found[program] = rate, (used.ru_utime + used.ru_stime) / rate
    return found


def spread(ratios: list[float]) -> str:
    return f"**{statistics.median(ratios):.3f}** ({min(ratios):.3f} to {max(ratios):.3f})"


def main() -> None:
    bench, old, new, *more = sys.argv[1:]
    print("| | old, calls a second | throughput, new to old | calls for the same processor time |\n|---|---|---|---|")
    for name, run in RUNS.items():
        if any(part in name for part in more[1:] or [""]):
            rounds = [measure(bench, [old, new][:: (-1) ** n], *run) for n in range(int(more[0]) if more else 3)]
            # Each has worked for half of the time.
            rate = 2 * statistics.median(found[old][0] for found in rounds)
            rates = spread([found[new][0] / found[old][0] for found in rounds])
            # A run of decisions also pays for the echo beside it.
            costs = spread([found[old][1] / found[new][1] for found in rounds]) if "writes" in name else ""
            print(f"| {name} | {rate:.0f} | {rates} | {costs} |", flush=True)


if __name__ == "__main__":
    main()
