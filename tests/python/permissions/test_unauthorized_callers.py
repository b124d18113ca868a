"""Callers without access to an account try every operation on it, and change nothing."""

import contextlib
import csv
import io
import json
import re

import pytest

from support.callers import BEARER_OPERATIONS, Caller
from support.cluster import ACCOUNT
from support.permission_matrix.entities import Entities, quarantine_request
from support.permission_matrix.organization import wait_for_account
from support.pki import Pki
from support.wait import wait_until

EVERYTHING = {"Action": "*"}
READS = re.compile(
    r"(iam |(Account|Instance|Quarantine|Cluster|Membership|Resource)Service/)"
    r"(Get|List|DescribeM|DescribeC)"
)
# Response fields that change without a write.
VOLATILE = re.compile(
    "ResponseMetadata|LastUsed|LastAuthenticated|consistency_metadata|last_used"
    "|Job.*Date|GeneratedTime|clock|audit_share|unsynchronized_nodes|staleness_bound"
)
# Response fields that repeat the request.
ECHOED = re.compile("ResponseMetadata|AssumeRolePolicyDocument|assume_role_policy_document")
INVALID_KEY = {"InvalidClientTokenId", "UnrecognizedClientException", "INVALID_CLIENT_TOKEN_ID"}
NO_SIGNATURE = {
    "MissingAuthenticationToken",
    "MissingAuthenticationTokenException",
    "MISSING_AUTHENTICATION_TOKEN",
}


@pytest.fixture(scope="module")
def requests(matrix) -> dict[str, dict]:
    """Valid parameters by operation. They are shared, so tests must leave them valid."""
    return {operation: matrix.parameters(operation) for operation in sorted(matrix.factories)}


def without(names: re.Pattern, value):
    """Returns a copy of a response without the fields whose names match."""
    if isinstance(value, dict):
        return {k: without(names, v) for k, v in value.items() if not names.search(k)}
    return [without(names, v) for v in value] if isinstance(value, list) else value


def snapshot(operator: Caller, requests: dict) -> dict:
    """Returns everything that the account's administrator can read, by operation."""
    reads = [
        op
        for op in requests
        if READS.match(op) and not re.search("LastAccessed|Report|HeldChanges", op)
    ]
    state = {op: without(VOLATILE, operator.call(op, requests[op]).body) for op in reads}
    operator.call_ok("iam GenerateCredentialReport")
    report = operator.call_ok("iam GetCredentialReport")["Content"].decode()
    return state | {"report": without(VOLATILE, list(csv.DictReader(io.StringIO(report))))}


@contextlib.contextmanager
def assert_unchanged(operator: Caller, requests: dict):
    """Asserts that the block changes nothing that the operator can read.

    Yields a dictionary in which the block records each account that it may create: the ID of the
    management account, by the new account's ID.
    """

    def background_work_is_done() -> bool:
        quarantines = operator.call_ok("QuarantineService/ListQuarantines")["quarantines"]
        return all(quarantine.get("imported") for quarantine in quarantines)

    wait_until(background_work_is_done, "the home region has imported all quarantines")
    before = snapshot(operator, requests)
    created = {}
    yield created
    after = snapshot(operator, requests)
    accounts = after["AccountService/ListAccounts"]["accounts"]
    assert {a["id"]: a["management_account_id"] for a in accounts if a["id"] in created} == created
    accounts[:] = [account for account in accounts if account["id"] not in created]
    changed = [operation for operation in before if before[operation] != after[operation]]
    assert {op: after[op] for op in changed} == {op: before[op] for op in changed}


def unsigned(matrix) -> Caller:
    return matrix.connection.caller(None)


def deleted_key(matrix) -> Caller:
    user = matrix.user("Deleted", EVERYTHING)
    matrix.operator.call_ok("iam DeleteAccessKey", UserName=user.name, AccessKeyId=user.key.id)
    return user


def inactive_key(matrix) -> Caller:
    user = matrix.user("Inactive", EVERYTHING)
    key = {"UserName": user.name, "AccessKeyId": user.key.id}
    matrix.operator.call_ok("iam UpdateAccessKey", **key, Status="Inactive")
    return user


def quarantined(matrix) -> Caller:
    user = matrix.user("Quarantined", EVERYTHING)
    request = quarantine_request({"principal_arn": user.arn})
    matrix.operator.call_ok("QuarantineService/Quarantine", **request)
    return user


@pytest.mark.parametrize(
    ("create_caller", "codes"),
    [
        (unsigned, NO_SIGNATURE),
        (deleted_key, INVALID_KEY),
        (inactive_key, INVALID_KEY),
        (quarantined, {"AccessDenied", "AccessDeniedException", "QUARANTINED"}),
    ],
    ids=lambda value: getattr(value, "__name__", "rejected"),
)
def test_only_bearer_operations_accept_invalid_callers(matrix, requests, create_caller, codes):
    caller = create_caller(matrix)
    with assert_unchanged(matrix.operator, requests):
        responses = {
            operation: caller.call(operation, request) for operation, request in requests.items()
        }
    not_rejected = {
        op: response for op, response in responses.items() if response.code not in codes
    }
    assert not_rejected.keys() == BEARER_OPERATIONS, not_rejected


def test_administrator_of_another_account_learns_nothing(matrix, requests):
    root, account = matrix.connection.create_account("other")
    # The same names exist in both accounts.
    Entities(root, account, Pki(), matrix.entities.provider, matrix.entities.issuer)
    eve = matrix.user("Eve", EVERYTHING, root=root)
    with assert_unchanged(matrix.operator, requests) as created:
        responses = {
            operation: eve.call(operation, request) for operation, request in requests.items()
        }
        # Eve adds an account to the other organization, and the operator lists all accounts.
        status = wait_for_account(root, responses["organizations CreateAccount"].body)
        created[status["AccountId"]] = account
    revealing = {
        operation
        for operation, response in responses.items()
        if response.ok and ACCOUNT in json.dumps(without(ECHOED, response.body), default=str)
    }
    # As in AWS, GetAccessKeyInfo returns the account of any key.
    assert revealing == BEARER_OPERATIONS | {"sts GetAccessKeyInfo"}
