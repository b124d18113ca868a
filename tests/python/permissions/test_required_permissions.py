"""The permissions that every operation requires, compared with required_permissions.txt.

`TIDEGATE_GOLDEN=update pytest permissions -k test_operation` rewrites the selected rows.
"""

import os
import re

import pytest
from botocore.loaders import Loader

from support.callers import BEARER_OPERATIONS, Connection, grpc_methods
from support.cluster import dev_cluster
from support.permission_matrix.entities import PASSWORD
from support.permission_matrix.matrix import GOLDEN, golden_rows, permission_matrix
from support.permission_matrix.organization import ORGANIZATIONS_OPERATIONS
from support.permission_matrix.parameters import access_analyzer, aws_name, in_chains

pytestmark = pytest.mark.replicated


OPERATIONS = {*grpc_methods(), *access_analyzer(), *ORGANIZATIONS_OPERATIONS} | {
    f"{service} {name}"
    for service in ("iam", "sts")
    for name in Loader().load_service_model(service, "service-2")["operations"]
}
# Operations that no policy controls.
NO_PERMISSION_REQUIRED = {
    # A token from an identity provider, or the secret of an instance, identifies the caller.
    *BEARER_OPERATIONS,
    # As in AWS, not even an explicit deny applies.
    "sts GetCallerIdentity",
    "StsService/GetCallerIdentity",
    "sts GetSessionToken",
    # Every profile has to follow the cluster's membership.
    "MembershipService/ListEndpoints",
    # Only the root user may call these. Their rows show the denial.
    "SignInService/SetRootPassword",
    "SignInService/CancelRootRecovery",
}
# The chains that cannot run at a read replica. The first two would keep it from seeing the policies
# that the test writes, and only voters write backups.
AT_VOTER = {
    "ClusterService/FreezePropagation",
    "ClusterService/HoldChange",
    "ClusterService/CreateBackup",
}


def write_golden(rows: dict[str, str]) -> None:
    header = [line for line in GOLDEN.read_text().splitlines() if line.startswith("#")]
    lines = [f"{operation}: {rows[operation]}" for operation in sorted(rows.keys() & OPERATIONS)]
    GOLDEN.write_text("\n".join([*header, *lines, ""]))


def permissions_of(row: str) -> str:
    return row.rsplit(" -> ", 1)[0]


@pytest.fixture(scope="module")
def tester(matrix):
    return matrix.user("Tess")


@pytest.fixture(scope="module")
def voter_matrix(tidegate):
    with (
        dev_cluster(tidegate, nodes=1) as cluster,
        permission_matrix(Connection(cluster)) as matrix,
    ):
        yield matrix


@pytest.mark.parametrize(
    "chain", in_chains(OPERATIONS), ids=lambda chain: "+".join(chain).replace(" ", ":")
)
def test_operation(matrix, voter_matrix, tester, chain):
    if chain[0] in AT_VOTER:
        matrix, tester = voter_matrix, voter_matrix.user("Tess")
    if chain[0].endswith("ChangePassword"):
        tester = matrix.user("Tess")
        matrix.operator.call_ok("iam CreateLoginProfile", UserName=tester.name, Password=PASSWORD)
    rows = {operation: matrix.discover(operation, tester) for operation in chain}
    if os.environ.get("TIDEGATE_GOLDEN") == "update":
        write_golden(golden_rows() | rows)
    assert rows == {operation: golden_rows().get(operation) for operation in chain}


def test_table_rows_match_existing_operations():
    assert golden_rows().keys() == OPERATIONS


def test_parameters_are_defined_only_for_existing_operations(matrix):
    assert matrix.factories.keys() <= OPERATIONS


def test_only_listed_operations_lack_valid_parameters():
    invalid = re.compile("-> (ValidationError|VALIDATION_ERROR)$")
    assert {operation for operation, row in golden_rows().items() if invalid.search(row)} == {
        "AuditService/CreateSink",
        "MembershipService/RecoverCluster",
        "MembershipService/TransferLeader",
    }


def test_only_listed_operations_require_no_permission():
    rows = golden_rows()
    supported = {operation for operation, row in rows.items() if not row.endswith("unsupported")}
    assert {
        op for op in supported if permissions_of(rows[op]) == "nothing"
    } == NO_PERMISSION_REQUIRED


def test_both_protocols_require_the_same_permissions():
    rows = golden_rows()
    shared = [method for method in grpc_methods() if aws_name(method) in rows]
    assert shared
    over_grpc = {method: permissions_of(rows[method]) for method in shared}
    assert over_grpc == {method: permissions_of(rows[aws_name(method)]) for method in shared}
