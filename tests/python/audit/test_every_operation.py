"""Calls every operation in both protocols, and checks the delivered log files.

Each operation is called three times: without permission, with invalid parameters, and correctly.
Documents and invalid values are padded.
"""

import collections
import dataclasses
import json
import pathlib
import re

import botocore
import pytest
from botocore.loaders import Loader

from support.audit import FAST_DELIVERY, delivered_records, sink_settings
from support.callers import (
    BEARER_OPERATIONS,
    Caller,
    Connection,
    Key,
    Response,
    grpc_methods,
    resolve,
)
from support.cluster import dev_cluster
from support.permission_matrix.entities import PASSWORD
from support.permission_matrix.matrix import Matrix, is_read, permission_matrix
from support.permission_matrix.organization import ORGANIZATIONS_OPERATIONS
from support.permission_matrix.parameters import CHAINS, in_chains
from support.tools import REPOSITORY
from support.wait import wait_until

EXAMPLES = json.loads(pathlib.Path(__file__).with_name("cloudtrail_examples.json").read_text())
# Decisions are data events, which are off by default. Gateways and agents poll `ListEndpoints`.
DECISIONS = re.compile(
    "DecisionService/(.*Authorize|PlanResources)|GatewayService/|MembershipService/ListEndpoints"
)
SECRET_FIELD = re.compile(
    r"password$|secret|seed$|private_key$|_code\d?$|assertion$"
    r"|^(session|web_identity|trade_in)_token$|png$"
)
CANARY = "CANARY-"
ALLOWLIST = (REPOSITORY / "crates/protocols/audit/src/allowlist.txt").read_text().lower().split()
DOCUMENT_PADDING = " \t\r\n" * 4_000
INVALID_PADDING = "~" * 3_000
# Operations that are also recorded in the account that they act on.
CROSS_ACCOUNT = {"AssumeRoot", "CreateAccount"}


@dataclasses.dataclass
class Call:
    caller: Caller
    operation: str
    parameters: dict
    response: Response

    @property
    def is_recorded(self) -> bool:
        """A failed bearer request identifies no caller, so it is only counted."""
        anonymous = self.operation in BEARER_OPERATIONS and not self.response.ok
        return not anonymous and not DECISIONS.match(self.operation)


class Workload:
    """Makes the calls, and collects their outcomes and secrets."""

    def __init__(self, matrix: Matrix):
        self.matrix, self.calls, self.example_ids = matrix, [], set()
        self.secrets = {CANARY, matrix.operator.key.secret}
        self.models = {
            name: Loader().load_service_model(name, "service-2")
            for name in ("iam", "sts", "organizations")
        }
        everything = {"Action": ["*", "tidegate:*"]}
        self.denied = matrix.user("Denied", {"Effect": "Deny", "Action": "*"})
        self.invalid, self.valid = (
            matrix.user("Invalid", everything),
            matrix.user("Valid", everything),
        )
        matrix.operator.call_ok(
            "iam CreateLoginProfile", UserName=self.valid.name, Password=PASSWORD
        )

    def run(self) -> None:
        operations = [*grpc_methods(), *ORGANIZATIONS_OPERATIONS]
        for service in ("iam", "sts"):
            implemented = json.loads(
                (REPOSITORY / f"crates/protocols/aws/data/{service}.json").read_text()
            )
            operations += [
                f"{service} {name}"
                for name in implemented["operations"]
                if name in self.models[service]["operations"]
            ]
        self.make_example_calls()
        # Chains come last, because they change settings of the whole account or cluster.
        for chain in sorted(in_chains(operations), key=lambda chain: chain in CHAINS):
            for operation in chain:
                parameters = {
                    name: value + DOCUMENT_PADDING if name.endswith("Document") else value
                    for name, value in self.matrix.parameters(operation).items()
                    if name != "validate_only"
                }
                if operation not in BEARER_OPERATIONS:
                    self.call(self.denied, operation, parameters)
                if corrupted := self.corrupt(operation, parameters):
                    self.call(self.invalid, operation, corrupted)
                self.call(self.valid, operation, parameters)

    def make_example_calls(self) -> None:
        """Makes the example calls whose records have fields that the other calls do not produce."""
        entities, session = (
            self.matrix.entities,
            {"RoleSessionName": "run-1", "DurationSeconds": 3600},
        )
        trust = entities.trust.replace(
            '"sts:AssumeRole"', '["sts:AssumeRole", "sts:SetSourceIdentity"]'
        )
        role = self.matrix.operator.call_ok(
            "iam CreateRole", RoleName="reader", AssumeRolePolicyDocument=trust
        )
        ada = self.matrix.user("ada", {"Action": "*"})
        assumed = ada.call(
            "sts AssumeRole", {"RoleArn": role["Role"]["Arn"], "SourceIdentity": "ada", **session}
        )
        reader = self.matrix.connection.caller(Key.of(assumed.body["Credentials"]))
        denied, identity = (
            reader.call("iam DeleteUser", {"UserName": "bob"}),
            reader.call("sts GetCallerIdentity"),
        )
        assert identity.ok, identity
        self.example_ids = {r.headers["x-tidegate-event-id"] for r in (assumed, denied, identity)}
        web_identity = {
            "RoleArn": entities.ci,
            "WebIdentityToken": entities.issuer.token,
            **session,
        }
        self.call(self.valid, "sts AssumeRoleWithWebIdentity", web_identity)

    def corrupt(self, operation: str, parameters: dict) -> dict:
        """Puts a canary in every secret and an invalid value in every other string, if any."""
        if "/" in operation:
            fields = grpc_methods()[operation].input_type.fields
            strings = [f.name for f in fields if f.type == f.TYPE_STRING and f.default_value == ""]
            parameters = {botocore.xform_name(name): value for name, value in parameters.items()}
        else:
            service, name = operation.split()
            shapes = self.models[service]["shapes"]
            shape = self.models[service]["operations"][name].get("input", {}).get("shape")
            members = shapes.get(shape, {}).get("members", {})
            strings = [
                name
                for name, member in members.items()
                if shapes[member["shape"]]["type"] == "string"
            ]
        invalid = {
            name: f"{CANARY}\u2603-secret"
            if SECRET_FIELD.search(botocore.xform_name(name))
            else f"no such \u2603{INVALID_PADDING}"
            for name in strings
            if name != "request_id"
        }
        return parameters | invalid if invalid else {}

    def call(self, caller: Caller, operation: str, parameters: dict) -> None:
        parameters = resolve(parameters)
        response = caller.call(operation, parameters)
        self.secrets.update([*secrets_in(parameters), *secrets_in(response.body)])
        if operation.endswith("CreateJoinToken") and response.ok:
            self.secrets.add(response.body["token"][-40:])
        self.calls.append(Call(caller, operation, parameters, response))

    def expected(self) -> collections.Counter:
        """Counts the calls by access key, protocol, operation and outcome."""
        return collections.Counter(
            (
                None if call.operation in BEARER_OPERATIONS else call.caller.key.id,
                "grpc" if "/" in call.operation else "boto3",
                re.split("[ /]", call.operation)[1],
                outcome(call.response.code),
            )
            for call in self.calls
            if call.is_recorded
        )

    def recorded(self, records: list[dict]) -> collections.Counter:
        """Counts the records of those calls in the same way."""
        keys = {None, self.denied.key.id, self.invalid.key.id, self.valid.key.id}
        return collections.Counter(
            (
                record["userIdentity"].get("accessKeyId"),
                "boto3" if "Boto" in record.get("userAgent", "") else "grpc",
                record["eventName"],
                outcome(record.get("errorCode", "ok")),
            )
            for record in api_calls(records)
            if record["userIdentity"].get("accessKeyId") in keys
            and not is_copy(record)
            # The steps of a change set have records in addition to that of the call.
            and "changeSetStep" not in record.get("additionalEventData", {})
        )

    def outstanding(self, records: list[dict]) -> list:
        """Describes the records that have yet to be delivered. Each account has its own files."""
        shared = collections.Counter(r["sharedEventID"] for r in records if "sharedEventID" in r)
        return [
            *(self.expected() - self.recorded(records)),
            *(self.example_ids - {record["eventID"] for record in records}),
            *(
                CROSS_ACCOUNT
                - {record["eventName"] for record in api_calls(records) if is_copy(record)}
            ),
            *(
                r["sharedEventID"]
                for r in api_calls(records)
                if is_copy(r) and shared[r["sharedEventID"]] < 2
            ),
        ]


def secrets_in(value, name: str = ""):
    """Yields a distinctive part of each secret field of a request or response."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from secrets_in(inner, botocore.xform_name(key))
    # The length check skips counts of secrets, which gRPC's JSON mapping turns into strings.
    elif SECRET_FIELD.search(name) and isinstance(value, (str, bytes)) and len(value) >= 6:
        text = value if isinstance(value, str) else value.decode("latin-1")
        # Any six digits occur in a large file by chance, so a code counts only as a whole value.
        yield f'"{text}"' if len(text) == 6 else max(text.splitlines(), key=len)[-40:]


def allowlisted_values(value, name: str = "") -> list[tuple[str, str]]:
    """Returns the strings that the allowlist names, each with its name in no particular style."""
    if isinstance(value, dict):
        return [pair for key, inner in value.items() for pair in allowlisted_values(inner, key)]
    if isinstance(value, list):
        return [pair for inner in value for pair in allowlisted_values(inner, name)]
    name = name.replace("_", "").lower()
    return [(name, value)] if isinstance(value, str) and name in ALLOWLIST else []


def exception_names(workload: Workload) -> dict[str, str]:
    """Returns the names of AWS's exceptions by error code."""
    return {"AccessDeniedException": "AccessDenied"} | {
        shape["error"]["code"]: name
        for model in workload.models.values()
        for name, shape in model["shapes"].items()
        if "error" in shape and "code" in shape["error"]
    }


def outcome(code: str) -> str:
    if code in ("AccessDenied", "AccessDeniedException", "ACCESS_DENIED"):
        return "denied"
    return "ok" if code == "ok" else "failed"


def api_calls(records: list[dict]) -> list[dict]:
    return [record for record in records if record["eventType"] == "AwsApiCall"]


def is_copy(record: dict) -> bool:
    """Whether this is the record of a call that was made by another account."""
    return record["userIdentity"]["type"] == "AWSAccount"


def missing_fields(example, record, path: str = "") -> list[str]:
    """Returns the fields of an example that a record lacks, or has with another type."""
    if type(example) is not type(record):
        return [path]
    if isinstance(example, dict):
        return [
            field
            for name in example
            for field in missing_fields(example[name], record.get(name, ...), f"{path}.{name}")
        ]
    return missing_fields(example[0], record[0], path) if isinstance(example, list) else []


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, start=False) as cluster:
        sink = sink_settings("files", "folder", cluster.folder / "files")
        settings = FAST_DELIVERY + 'account_hosts = ["127.0.0.1"]\n' + sink
        cluster.start(settings, log="warn,openraft=off,tidegate=debug")
        yield cluster


@pytest.fixture(scope="module")
def workload(cluster) -> Workload:
    with permission_matrix(Connection(cluster)) as matrix:
        workload = Workload(matrix)
        workload.run()
    return workload


@pytest.fixture(scope="module")
def records(cluster, workload) -> list[dict]:
    """All records. The cluster is stopped, so its files no longer change."""
    folder = cluster.folder / "files"
    try:
        wait_until(lambda: not workload.outstanding(delivered_records(folder)), "all records")
    except AssertionError as error:
        pytest.fail(f"{error}; missing: {workload.outstanding(delivered_records(folder))}")
    cluster.stop()
    return delivered_records(folder)


def test_each_call_has_one_record_with_its_outcome(workload, records):
    assert {outcome for *_, outcome in workload.expected()} == {"ok", "denied", "failed"}
    assert workload.recorded(records) == workload.expected()


def test_accepted_changes_are_recorded_as_sent(workload, records):
    recorded = collections.defaultdict(list)
    for record in api_calls(records):
        if "errorCode" not in record and not is_copy(record):
            protocol = "boto3" if "Boto" in record.get("userAgent", "") else "grpc"
            values = sorted(allowlisted_values(record["requestParameters"]))
            recorded[protocol, record["eventName"]].append(values)
    changes = [
        call
        for call in workload.calls
        if call.response.ok and not is_read(call.operation) and call.is_recorded
    ]
    assert len(changes) > 150
    for call in changes:
        key = "grpc" if "/" in call.operation else "boto3", re.split("[ /]", call.operation)[1]
        assert sorted(allowlisted_values(call.parameters)) in recorded[key], call.operation


def test_rejected_calls_record_little_of_their_input(records):
    kept = [
        (json.dumps(record).count(INVALID_PADDING[0]), record["eventName"], record["errorCode"])
        for record in records
        if "errorCode" in record
    ]
    assert max(kept)[0] > 0
    too_long = [entry for entry in kept if entry[0] >= 800]
    assert not too_long, str(too_long)


def test_event_ids_are_unique(records):
    assert len({record["eventID"] for record in records}) == len(records)


def test_records_have_the_common_cloudtrail_fields(records):
    for record in api_calls(records):
        assert EXAMPLES["GetCallerIdentity"].keys() <= record.keys(), record


def test_denied_calls_record_the_resource_but_no_parameters(records):
    denied = [record for record in api_calls(records) if record.get("errorCode") == "AccessDenied"]
    assert denied
    for record in denied:
        assert record["requestParameters"] is None and record["responseElements"] is None, record
        if named := re.search(r"on resource: (arn:\S+)", record.get("errorMessage", "")):
            assert named[1] in [resource["ARN"] for resource in record["resources"]], record


@pytest.mark.parametrize("name", EXAMPLES)
def test_record_fields_match_cloudtrail_example(records, name):
    example = EXAMPLES[name]
    candidates = [r for r in api_calls(records) if r["eventName"] == example["eventName"]]
    missing = min((missing_fields(example, record) for record in candidates), key=len)
    # Unlike AWS, Tidegate does not record session tokens.
    assert set(missing) <= {".responseElements.credentials.sessionToken"}


def test_aws_responses_identify_their_audit_record(workload, records):
    by_id, names = {record["eventID"]: record for record in records}, exception_names(workload)
    for call in workload.calls:
        if "/" not in call.operation and call.is_recorded:
            record = by_id[call.response.headers["x-tidegate-event-id"]]
            assert record["requestID"] == call.response.body["ResponseMetadata"]["RequestId"]
            code = call.response.code
            assert record.get("errorCode", "ok") == names.get(code, code), record


def test_cross_account_calls_are_recorded_in_both_accounts(records):
    copies = [record for record in api_calls(records) if is_copy(record)]
    assert CROSS_ACCOUNT <= {copy["eventName"] for copy in copies}
    shared = collections.Counter(record.get("sharedEventID") for record in api_calls(records))
    assert {shared[copy["sharedEventID"]] for copy in copies} == {2}


def test_no_secrets_in_records_logs_or_stores(cluster, workload, records):
    stores = [file for file in cluster.data.glob("n[15]/store/**/*") if file.is_file()]
    assert stores and len(workload.secrets) > 20
    contents = [
        json.dumps(records).encode(),
        *(file.read_bytes() for file in (cluster.log, *stores)),
    ]
    assert not [s for s in workload.secrets if any(s.encode() in content for content in contents)]
