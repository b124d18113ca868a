"""The list of files that failed a linter before it was introduced. The list can only shrink.

Each entry ends with a checksum of itself, and no command writes one. A line can therefore be
deleted, but not added or edited. Unlike a comparison with an earlier commit, this also works in a
shallow clone.
"""

import hashlib
from pathlib import Path
from typing import NamedTuple

LIST = Path("xtask/lint/exclusions.txt")


class Exclusion(NamedTuple):
    """A file whose findings from one linter are ignored."""

    linter: str
    path: Path

    def line(self) -> str:
        """Returns the entry as it appears in the list."""
        entry = f"{self.linter} {self.path}"
        return f"{entry} {hashlib.sha256(entry.encode()).hexdigest()[:8]}"


def parse(text: str) -> tuple[set[Exclusion], list[str]]:
    """Returns the valid entries, and an error for each other line."""
    exclusions = set()
    errors = []
    for line in text.splitlines():
        if not line.strip() or line.startswith("#"):
            continue
        match line.split():
            case [linter, path, _] if Exclusion(linter, Path(path)).line() == line:
                exclusions.add(Exclusion(linter, Path(path)))
            case _:
                errors.append(f"{LIST}: cannot add `{line}`: the list only shrinks; fix the file")
    return exclusions, errors
