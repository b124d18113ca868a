"""The checks of the Go client that are too slow for CI."""

import re

from support.drivers.go import go
from support.recipes import run_page
from support.tools import REPOSITORY


def test_has_no_data_races():
    go("test", "-race", "-count=5", ".")


def test_guide(tidegate, tmp_path):
    """Runs the guide with its program, which the page alone cannot build without a module proxy."""
    page = (REPOSITORY / "docs/guides/client-go.md").read_text()
    source, program = tmp_path / "main.go", tmp_path / "main"
    source.write_text(re.search(r"```go file=main.go\n(.*?)```", page, re.DOTALL)[1])
    go("build", "-o", program, source)
    output = "It prints:\n\n```text"
    assert output in page
    runnable = tmp_path / "page.md"
    runnable.write_text(page.replace(output, f"\n```sh\n{program}\n```\n```text output"))
    run_page(runnable, tidegate)
