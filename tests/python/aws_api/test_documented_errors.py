"""Every error that the service models document for a supported operation.

Each one is either triggered by a case in `support/error_cases`, or listed with a reason in
`unreachable_errors.txt`.
"""

import fnmatch
import json
import pathlib

import botocore
import pytest

from support.aws import (
    assert_error,
)
from support.error_cases import CASES, SCENARIOS
from support.error_cases.account import Account
from support.tools import REPOSITORY


def lines(path: pathlib.Path) -> list[str]:
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def documented_errors() -> dict[tuple[str, str], tuple[str, int]]:
    """Maps each supported operation and error code to the service and the HTTP status."""
    folder = REPOSITORY / "crates/server/api/tests/registry/coverage"
    unsupported = {
        line.split(":")[0].strip()
        for name in ("exceptions", "not-yet")
        for line in lines(folder / f"{name}.txt")
    }
    errors = {}
    for service in ("iam", "sts"):
        model = json.loads((REPOSITORY / f"crates/protocols/aws/data/{service}.json").read_text())
        for name, operation in model["operations"].items():
            if f"{service} {name}" in unsupported:
                continue
            for reference in operation.get("errors", []):
                error = model["shapes"][reference["shape"]].get("error", {})
                errors[name, error.get("code", reference["shape"])] = (
                    service,
                    error.get("httpStatusCode", 400),
                )
    return errors


DOCUMENTED = documented_errors()
PROVOKED = {(case.operation, case.code) for _, case in CASES}
UNREACHABLE = lines(pathlib.Path(__file__).with_name("unreachable_errors.txt"))


def matched_by(rule: str) -> set[tuple[str, str]]:
    """Returns the documented errors that match a line of the form `Operation Error: reason`."""
    patterns = rule.partition(":")[0].split()
    assert len(patterns) == 2, rule
    return {pair for pair in DOCUMENTED if all(map(fnmatch.fnmatchcase, pair, patterns))}


@pytest.fixture(scope="module")
def account(request, memory_cluster, pki):
    memory_cluster.reset()
    account = Account(memory_cluster, pki)
    if set_up := SCENARIOS[request.param]:
        set_up(account)
    return account


@pytest.mark.parametrize(
    ("account", "case"),
    CASES,
    ids=[f"{scenario.__name__}-{case.operation}-{case.code}" for scenario, case in CASES],
    indirect=["account"],
    scope="module",
)
def test_error_has_the_documented_code_and_status(account, case):
    service, status = DOCUMENTED[case.operation, case.code]
    call = getattr(getattr(account, case.client or service), botocore.xform_name(case.operation))
    parameters = {name: account.resolve(value) for name, value in case.parameters.items()}
    message = assert_error(case.code, status, call, **parameters)
    assert case.message in message
    assert message or case.code == "ReportNotPresent"


def test_every_documented_error_is_triggered_or_explained():
    explained = set().union(*map(matched_by, UNREACHABLE))
    assert DOCUMENTED.keys() == PROVOKED | explained
    assert not PROVOKED & explained


def test_every_explanation_has_a_reason_and_matches_an_error():
    assert [rule for rule in UNREACHABLE if len(rule.partition(":")[2].strip()) <= 20] == []
    assert [rule for rule in UNREACHABLE if not matched_by(rule)] == []
