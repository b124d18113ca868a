"""The promises of the stability levels, and the client libraries' use of stable methods only."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from support.tools import REPOSITORY, require

TOOLS = REPOSITORY / "tests/python/node_modules/.bin"
API = """
syntax = "proto3";
package tidegate.test.v1;
import "tidegate/options/v1/options.proto";
service Service {
  rpc Decide(Request) returns (Request) { STABLE }
  rpc GetReport(Report) returns (Report) { ADMINISTRATIVE }
  rpc Retire(Note) returns (Note) { ADMINISTRATIVE }
  rpc Annotate(Note) returns (Note) { ADMINISTRATIVE }
  rpc Gossip(Rumor) returns (Rumor) { INTERNAL }
}
message Request { string action = 1; Shared shared = 2; }
message Shared { string token = 1; string legacy = 2; }
message Report { string title = 1; Shared shared = 2; }
message Note { string text = 1; string color = 2; }
message Rumor { uint64 clock = 1; }
"""
CHANGELOG = """
## Unreleased

- `GetReport` is faster. **`Decide` needs no action.**
- **`Retire` is removed, and
  `Annotate` has no color.** Use `GetReport`.

## 0.9.0

- **`GetReport` needs a title.**
"""


@pytest.fixture
def repository(tmp_path, monkeypatch):
    """A repository that has released `API` as version 0.9."""
    monkeypatch.setenv("PATH", f"{TOOLS}{os.pathsep}{os.environ['PATH']}")
    require("buf")
    shutil.copy(REPOSITORY / "buf.yaml", tmp_path)
    shutil.copytree(REPOSITORY / "proto/tidegate/options", tmp_path / "proto/tidegate/options")
    (tmp_path / "CHANGELOG.md").write_text(CHANGELOG)
    edit(tmp_path, {})
    release(tmp_path, "0.9")
    return tmp_path


def edit(repository, replacements):
    text = API
    for pattern, replacement in replacements.items():
        text, count = re.subn(pattern, replacement, text)
        assert count == 1, pattern
    option = r"option (tidegate.options.v1.stability) = STABILITY_\1;"
    text = re.sub("(STABLE|ADMINISTRATIVE|INTERNAL)", option, text)
    (repository / "proto/test.proto").write_text(text)


def release(repository, version):
    folder = repository / "tests/compatibility" / version
    folder.mkdir(parents=True)
    subprocess.run(["buf", "build", "-o", folder / "api.binpb"], cwd=repository, check=True)


def check(repository):
    """Returns the errors."""
    command = [sys.executable, REPOSITORY / "tests/compatibility/check_api.py", repository]
    result = subprocess.run(command, capture_output=True, text=True)
    assert (result.returncode != 0) == bool(result.stderr), result
    return result.stderr


def test_broken_promises_are_reported(repository):
    cases = [
        ("string action = 1;", "reserved 1;", 'STABLE.*"action".*deleted'),
        ("string token", "string renamed", 'STABLE.*"Shared" changed name'),
        (r"string legacy .*?;", "", 'STABLE.*"legacy".*deleted'),
        ("STABLE", "ADMINISTRATIVE", "STABLE.*Decide is now STABILITY_ADMINISTRATIVE"),
        ("string title = 1;", "reserved 1;", 'ADMINISTRATIVE.*"title".*deleted'),
        ("ADMINISTRATIVE }\n  rpc Retire", "INTERNAL }\n  rpc Retire", "GetReport is now"),
    ]
    edit(repository, {old: new for old, new, _ in cases})
    errors = check(repository)
    assert [error for _, _, error in cases if not re.search(error, errors)] == [], errors


def test_allowed_changes_pass(repository):
    changes = {
        "string action = 1;": "string action = 1; string added = 3;",
        "rpc Retire.*": "rpc Added(Request) returns (Request) { STABLE }",
        "string color = 2;": "reserved 2;",
        r"(GetReport.*)ADMINISTRATIVE": r"\1STABLE",
        "rpc Gossip.*": "",
        "uint64 clock": "string renamed",
    }
    edit(repository, changes)
    assert check(repository) == ""


def test_an_administrative_break_needs_the_changelog(repository):
    edit(repository, {"rpc Retire.*": "", "string color = 2;": "reserved 2;"})
    (repository / "CHANGELOG.md").write_text(CHANGELOG.replace("`Annotate`", "a note"))
    (error,) = check(repository).splitlines()
    assert re.search('ADMINISTRATIVE.*"color".*deleted', error)


def test_only_stable_promises_outlast_a_release(repository):
    edit(repository, {"string action = 1;": "", "rpc GetReport.*": "", "rpc Gossip.*": ""})
    release(repository, "0.10")
    (error,) = check(repository).splitlines()
    assert re.search('STABLE in 0.9.*"action"', error)


def test_client_libraries_call_only_stable_methods(protos):
    source = "".join(path.read_text() for path in protos.rglob("*.proto"))
    declared = re.findall(r"rpc (\w+)\([^{]*\{[^}]*?STABILITY_(\w+)", source)
    assert len(declared) == source.count("\n  rpc ")
    names = "|".join(name for name, level in declared if level != "STABLE")
    # A request type, the end of a method's path, or a member of a service's descriptor.
    call = re.compile(rf'\b({names})Request\b|["/]({names})"|(?i:\.method\.({names})\b)')
    callers = set()
    for pattern in [
        "clients/go/*.go",
        "clients/python/src/tidegate/*.py",
        "clients/typescript/src/*.ts",
        "crates/sdk/client/src/*.rs",
        "crates/sdk/follower/src/*.rs",
    ]:
        paths = [path for path in REPOSITORY.glob(pattern) if "test" not in path.name]
        assert paths, pattern
        callers |= {path for path in paths if call.search(path.read_text())}
    # The gateway's transport, which is hidden from the library's API.
    assert callers == {REPOSITORY / "crates/sdk/client/src/multiplex.rs"}
