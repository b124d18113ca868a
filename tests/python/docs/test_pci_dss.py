"""The PCI DSS reference names a test for each claim, and those tests exist."""

import re

from support.tools import REPOSITORY

PAGE = (REPOSITORY / "docs/reference/pci-dss.md").read_text()
ROWS = [line.strip("| ").split(" | ") for line in PAGE.splitlines() if re.match(r"\| \d", line)]
TEST = re.compile(r"`([\w/-]+\.(py|rs))::(\w+)`")


def test_every_reported_requirement_has_a_row():
    table = (REPOSITORY / "crates/iam/compliance/src/pci_dss/requirements.rs").read_text()
    assert [row[0] for row in ROWS] == re.findall(r'row\(\s*"([\d.]+)"', table) != []


def test_every_requirement_in_scope_names_a_test():
    assert [row[0] for row in ROWS if row[2] != "out of scope" and not TEST.search(row[-1])] == []


def test_named_tests_exist():
    for path, language, name in TEST.findall(PAGE):
        folder, keyword = ("tests/python", "def") if language == "py" else ("crates", "fn")
        assert f"{keyword} {name}(" in (REPOSITORY / folder / path).read_text(), f"{path}::{name}"
