"""Compares the speed of two builds, in turns over five rounds.

Usage: two_builds.py BENCH OLD NEW [SECONDS [RUN...]]. BENCH is the program `bench`, OLD and NEW are release builds of
`tidegate`. It ends with exit code 1 where the median ratio of new to old is below 0.95.
"""

import collections
import re
import statistics
import subprocess
import sys

ROUNDS, RATIO_MIN = 5, 0.95
SECONDS = sys.argv[4] if len(sys.argv) > 4 else "2"
RUNS = {
    "decisions": "grpc",
    "writes of the root user": "writes --alone",
    "writes of an IAM user": "writes --alone --user --clients 64",
    "gossip": "urgent",
}


def arrivals(bench: str, program: str) -> dict[str, float]:
    """Gives the inverse of the time that a quarantine takes to each read replica."""
    command = [bench, "--binary", program, "urgent", "--rounds", "3"]
    table = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    rows = [line.split(" | ") for line in table.splitlines() if re.match(r"\| n[45] ", line)][:2]
    columns = {"idle": 1, "beside 64 writers": 2, "behind 1,000 changes": 5}
    return {name: 1 / sum(float(row[at].split()[0]) for row in rows) for name, at in columns.items()}


def rates(bench: str, program: str, words: str) -> dict[str, float]:
    """Runs one round, and gives the calls a second of each row."""
    if words == "urgent":
        return arrivals(bench, program)
    command = [bench, "--binary", program, *words.split(), "--rounds", "1", "--seconds", SECONDS]
    table = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    return {row: float(rate) for row, rate in re.findall(r"^\| (.+?) \| (\d+) ", table, re.M)}


def main() -> None:
    bench, old, new = sys.argv[1:4]
    ratios = collections.defaultdict(list)
    for turn in range(ROUNDS):
        for name, words in RUNS.items():
            if sys.argv[5:] and name.split()[0] not in sys.argv[5:]:
                continue
            order = (new, old) if turn % 2 else (old, new)
            measured = {program: rates(bench, program, words) for program in order}
            for row, rate in measured[new].items():
                ratios[f"{name}: {row}"].append(rate / measured[old][row])
    print("| | new to old |\n|---|---|")
    for row, found in ratios.items():
        print(f"| {row} | **{statistics.median(found):.2f}** ({min(found):.2f} to {max(found):.2f}) |")
    sys.exit(1 if min(map(statistics.median, ratios.values())) < RATIO_MIN else 0)


if __name__ == "__main__":
    main()
