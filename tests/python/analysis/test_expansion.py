"""A small file cannot expand to fill the memory."""

import json

import pytest

LONG = "a" * 100_000
ALIASES = ", ".join(["*a"] * 1_000)
CASES = [{"name": str(number)} for number in range(1_000)]


@pytest.mark.parametrize(
    ("command", "text", "message"),
    [
        ("lint", f"Id: &a {LONG}\nStatement: [{ALIASES}]", "too large or too complex"),
        ("test", f"cases: [{{name: &a {LONG}, identity: [{ALIASES}]}}]", "too large"),
        ("test", json.dumps({"defaults": {"action": LONG}, "cases": CASES}), "`defaults` is too"),
    ],
    ids=["policy", "cases", "defaults"],
)
def test_expansion_is_limited(analyze, tmp_path, command, text, message):
    (tmp_path / "input.yaml").write_text(text)
    result = analyze(command, "input.yaml")
    is_reported = message in result.stdout + result.stderr
    assert result.returncode != 0 and is_reported
