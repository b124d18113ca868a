"""Compares the speed of two builds, in turns over five rounds.

Usage: two_builds.py BENCH OLD NEW. BENCH is the program `bench`, OLD and NEW are release builds of
`tidegate`. It ends with exit code 1 where the median ratio of new to old is below 0.95.
"""

import collections
import re
import statistics
import subprocess
import sys

ROUNDS, RATIO_MIN = 5, 0.95
RUNS = {
    "decisions": "grpc",
    "writes of the root user": "writes --alone",
    "writes of an IAM user": "writes --alone --user --clients 64",
}


def rates(bench: str, program: str, words: str) -> dict[str, float]:
    """Runs one round, and gives the calls a second of each row."""
    command = [bench, "--binary", program, *words.split(), "--rounds", "1", "--seconds", "2"]
    table = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    return {row: float(rate) for row, rate in re.findall(r"^\| (.+?) \| (\d+) ", table, re.M)}


def main() -> None:
    bench, old, new = sys.argv[1:]
    ratios = collections.defaultdict(list)
    for turn in range(ROUNDS):
        for name, words in RUNS.items():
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
