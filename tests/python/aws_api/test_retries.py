"""A retried write returns the result of the first attempt, at any node."""

import datetime
import itertools
import json
import uuid
from unittest import mock

import grpc
import pytest

from support.aws import TRUST
from support.callers import Caller, Connection, Key, Response, encode_request, resolve
from support.cluster import dev_cluster
from support.permission_matrix.entities import PASSWORD, Device, numbered
from support.permission_matrix.matrix import golden_rows, is_read, permission_matrix
from support.permission_matrix.parameters import in_chains
from support.wait import wait_until

INVOCATION_ID = "amz-sdk-invocation-id"
EVENT_ID = "x-tidegate-event-id"
# The nodes of a first attempt and of its retry. n4 and n5 are read replicas, which forward.
ROUTES = (("n1", "n1"), ("n1", "n2"), ("n1", "n5"), ("n5", "n1"), ("n5", "n4"))
RETRY_DELAY = datetime.timedelta(seconds=13)
WRITES = [
    operation
    for chain in in_chains(golden_rows())
    for operation in chain
    if not is_read(operation) and golden_rows()[operation].endswith("-> ok")
    # Its result is the current state of the report.
    if operation != "iam GenerateCredentialReport"
]


class Sdk:
    """A user whose requests have a chosen invocation ID, signing time and node."""

    def __init__(self, user: Caller, connections: dict[str, Connection]):
        self.user, self.connections, self.callers = user, connections, {}
        self.invocation_id = ""

    def set_invocation_id(self, request, **_) -> None:
        del request.headers[INVOCATION_ID]
        request.headers[INVOCATION_ID] = self.invocation_id
        request.context["retries"]["invocation-id"] = self.invocation_id

    def send(
        self, node: str, operation: str, parameters: dict, invocation_id: str, is_retry=False
    ) -> Response:
        if node not in self.callers:
            self.callers[node] = self.connections[node].caller(self.user.key)
            for service in ("iam", "organizations"):
                events = self.callers[node].client(service).meta.events
                events.register(f"before-sign.{service}", self.set_invocation_id)
        self.connections[node].catch_up_with(self.user.connection)
        if "/" in operation:
            return self.callers[node].call(operation, parameters | {"request_id": invocation_id})
        self.invocation_id = invocation_id
        now = datetime.datetime.now(datetime.UTC) + RETRY_DELAY * is_retry
        with mock.patch("botocore.auth.get_current_datetime", return_value=now):
            return self.callers[node].call(operation, parameters)


def result(response: Response) -> dict:
    """Returns the outcome and the body, without the metadata of this attempt."""
    body = {k: v for k, v in response.body.items() if k not in ("ResponseMetadata", "metadata")}
    return {"code": response.code} | body


@pytest.fixture(scope="module")
def matrix(tidegate):
    with (
        dev_cluster(tidegate, args=["--in-memory"]) as cluster,
        permission_matrix(Connection(cluster)) as matrix,
    ):
        yield matrix


@pytest.fixture(scope="module")
def connections(matrix) -> dict[str, Connection]:
    others = {node: matrix.connection.at(node) for node in ("n2", "n4", "n5")}
    return others | {"n1": matrix.connection}


@pytest.fixture(scope="module")
def sdk(matrix, connections) -> Sdk:
    user = matrix.user("Tess", {"Action": ["*", "tidegate:*"]})
    matrix.operator.call_ok("iam CreateLoginProfile", UserName=user.name, Password=PASSWORD)
    return Sdk(user, connections)


@pytest.mark.parametrize("prefix", [("iam ", "organizations "), "IamService/"], ids=["aws", "grpc"])
def test_retry_of_every_write_returns_the_first_result(matrix, connections, sdk, prefix):
    """Over gRPC, `request_id` takes the place of the invocation ID."""
    operations, differences = [name for name in WRITES if name.startswith(prefix)], []
    assert len(operations) > 30
    for operation, (node, retry_node) in zip(operations, itertools.cycle(ROUTES)):
        request = (operation, resolve(matrix.parameters(operation)), str(uuid.uuid4()))
        first = sdk.send(node, *request)
        assert first.ok, f"{operation}: {first}"
        # Test the harder case, where the retry's node has already applied the first attempt.
        matrix.connection.catch_up_with(connections[node])
        retry = sdk.send(retry_node, *request, is_retry=True)
        if result(retry) != result(first):
            differences.append(f"{operation} at {node}, then {retry_node}: {result(retry)}")
    assert not differences, "\n".join(differences)


@pytest.mark.parametrize(("node", "retry_node"), ROUTES)
def test_retry_returns_the_same_secret_and_creates_one_key(matrix, sdk, node, retry_node):
    user = {"UserName": matrix.entities.user()}
    request = ("iam CreateAccessKey", user, str(uuid.uuid4()))
    first, retry = sdk.send(node, *request), sdk.send(retry_node, *request, is_retry=True)
    assert retry.body["AccessKey"] == first.body["AccessKey"]
    listed = matrix.operator.call_ok(
        "IamService/ListAccessKeys", **user, consistency={"strong": True}
    )
    assert len(listed["access_keys"]) == 1


@pytest.mark.parametrize("node", ["n1", "n5"])
def test_other_requests_are_not_retries(matrix, connections, sdk, node):
    create, invocation_id = "iam CreateRole", str(uuid.uuid4())
    role = {"RoleName": numbered("Job"), "AssumeRolePolicyDocument": TRUST}
    assert sdk.send(node, create, role, invocation_id).ok
    colleague = Sdk(matrix.user("Tess", {"Action": "iam:*"}), connections)
    unprivileged = Sdk(matrix.user("Nobody"), connections)
    for sender, parameters, sent_id, code in (
        (sdk, role, str(uuid.uuid4()), "EntityAlreadyExists"),
        (sdk, role | {"Description": "another"}, invocation_id, "EntityAlreadyExists"),
        (colleague, role, invocation_id, "EntityAlreadyExists"),
        (unprivileged, role, invocation_id, "AccessDenied"),
    ):
        assert sender.send(node, create, parameters, sent_id, is_retry=True).code == code
    name = numbered("Job")
    other = sdk.send(node, create, role | {"RoleName": name}, invocation_id, is_retry=True)
    assert other.body["Role"]["RoleName"] == name


def test_retry_creates_and_deletes_an_organization_once(matrix, connections):
    sdk = Sdk(matrix.connection.create_account("manager")[0], connections)
    for name in ("CreateOrganization", "DeleteOrganization"):
        request = (f"organizations {name}", {}, str(uuid.uuid4()))
        first = sdk.send("n1", *request)
        assert first.ok and result(sdk.send("n5", *request, is_retry=True)) == result(first)


def test_audit_record_of_a_retry_is_marked_as_replayed(matrix, sdk):
    request = ("iam CreateUser", {"UserName": numbered("New")}, str(uuid.uuid4()))
    responses = [sdk.send("n1", *request), sdk.send("n1", *request, is_retry=True)]

    def replayed(response: Response) -> str | None:
        attribute = {"attribute_key": "EventId", "attribute_value": response.headers[EVENT_ID]}

        def lookup() -> list | None:
            found = matrix.operator.call_ok(
                "AuditService/LookupEvents", lookup_attributes=[attribute]
            )
            return found.get("events")

        record = json.loads(wait_until(lookup, "the audit record")[0]["record"])
        return record["additionalEventData"].get("replayed")

    assert [replayed(response) for response in responses] == [None, "true"]


def test_retry_does_not_reveal_the_seed_of_an_enabled_mfa_device(matrix, sdk):
    parameters = {"VirtualMFADeviceName": numbered("Phone")}
    request = ("iam CreateVirtualMFADevice", parameters, str(uuid.uuid4()))
    device = Device(sdk.send("n1", *request).body["VirtualMFADevice"])
    matrix.operator.call_ok(
        "iam EnableMFADevice",
        UserName=matrix.entities.user(),
        SerialNumber=device.serial,
        **device.codes(),
    )
    assert sdk.send("n1", *request, is_retry=True).code == "EntityAlreadyExists"


SECRET_WRITES = [
    "iam CreateAccessKey",
    "iam CreateServiceSpecificCredential",
    "iam CreateVirtualMFADevice",
    "iam ResetServiceSpecificCredential",
]


def secret_request(matrix, operation: str) -> tuple[str, dict, str]:
    return operation, resolve(matrix.parameters(operation)), str(uuid.uuid4())


def assert_withheld(response: Response) -> None:
    assert response.code == "EntityAlreadyExists" and "same credentials" in response.message


@pytest.fixture(scope="module")
def sessions(matrix, connections, sdk) -> list[Sdk]:
    """Two sessions of one role with the same name."""
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": sdk.user.arn}}
    trust, name = json.dumps({"Version": "2012-10-17", "Statement": [statement]}), numbered("Job")
    role = matrix.operator.call_ok("iam CreateRole", RoleName=name, AssumeRolePolicyDocument=trust)
    allow = {"Effect": "Allow", "Action": ["iam:*", "tidegate:*"], "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [allow]})
    matrix.operator.call_ok(
        "iam PutRolePolicy", RoleName=name, PolicyName="All", PolicyDocument=document
    )

    def assume() -> Sdk:
        arn = role["Role"]["Arn"]
        issued = sdk.user.call_ok("sts AssumeRole", RoleArn=arn, RoleSessionName="job")
        return Sdk(matrix.connection.caller(Key.of(issued["Credentials"])), connections)

    return [assume(), assume()]


@pytest.mark.parametrize("operation", SECRET_WRITES)
def test_retry_returns_a_secret_only_to_the_same_credentials(matrix, sessions, operation):
    (owner, other), request = sessions, secret_request(matrix, operation)
    first = owner.send("n1", *request)
    assert first.ok, first
    for node in ("n1", "n5"):
        assert_withheld(other.send(node, *request, is_retry=True))
        assert result(owner.send(node, *request, is_retry=True)) == result(first)


@pytest.mark.parametrize(
    ("operation", "member", "remedy"),
    [
        ("CreateAccessKey", "AccessKeyId", "DeleteAccessKey"),
        ("CreateServiceSpecificCredential", "ServiceSpecificCredentialId", "ResetServiceSpecific"),
        ("CreateVirtualMFADevice", "SerialNumber", "DeleteVirtualMFADevice"),
    ],
)
def test_refreshed_session_learns_what_to_replace(matrix, sessions, operation, member, remedy):
    request = secret_request(matrix, f"iam {operation}")
    first, retry = (session.send("n1", *request) for session in sessions)
    (created,) = (value for value in first.body.values() if member in value)
    assert created[member] in retry.message and remedy in retry.message


def test_retry_without_a_secret_survives_a_refresh_of_credentials(sessions):
    request = ("iam CreateUser", {"UserName": numbered("New")}, str(uuid.uuid4()))
    first, retry = (result(session.send("n1", *request)) for session in sessions)
    assert first["code"] == "ok" and retry == first


def test_grpc_retry_returns_a_secret_only_to_the_same_credentials(matrix, sessions):
    """Without a `request_id`, the invocation ID identifies a gRPC request too."""
    operation, header = "IamService/CreateAccessKey", (INVOCATION_ID, str(uuid.uuid4()))
    request = encode_request(operation, {"user_name": matrix.entities.user()})

    def send(session: Sdk) -> str:
        metadata = [*session.user.metadata(operation, request), header]
        return matrix.connection.start_rpc(
            operation, request, metadata
        ).access_key.secret_access_key

    owner, other = sessions
    secret = send(owner)
    assert secret and send(owner) == secret
    with pytest.raises(grpc.RpcError, match="same credentials"):
        send(other)


@pytest.mark.parametrize(
    "operation", ["IamService/CreateAccessKey", "AccountService/CreateAccount"]
)
def test_request_id_returns_a_secret_only_to_the_same_credentials(matrix, sessions, operation):
    owner, other = sessions
    request = (operation, resolve(matrix.parameters(operation)), str(uuid.uuid4()))
    first = owner.send("n1", *request)
    assert first.ok and "secret" in str(first.body), first
    assert result(owner.send("n5", *request, is_retry=True)) == result(first)
    assert "same credentials" in other.send("n1", *request, is_retry=True).message


def test_retry_returns_a_secret_after_a_leader_change_but_only_briefly(matrix, sdk):
    requests = [secret_request(matrix, operation) for operation in SECRET_WRITES]
    results = [result(sdk.send("n1", *request)) for request in requests]
    cluster = matrix.connection.cluster
    for leader in (3, 2):
        matrix.operator.call_ok("MembershipService/TransferLeader", id=leader)
        assert [result(sdk.send("n2", *request, is_retry=True)) for request in requests] == results
    cluster.tidegate("cluster", "set-clock", "--advance", "3m", "--wait")
    for request in requests:
        assert_withheld(sdk.send("n1", *request, is_retry=True))


def test_a_resent_create_account_returns_the_root_secret(matrix):
    operator, name = matrix.connection.operator, f"resent-{uuid.uuid4().hex[:8]}"
    sign = operator.metadata
    with mock.patch.object(operator, "metadata", lambda *a: [*sign(*a), (INVOCATION_ID, name)]):
        first, retry = (
            operator.call_ok("AccountService/CreateAccount", name=name, email=f"{name}@example.com")
            for _ in range(2)
        )
    assert first["root_access_key"]["secret_access_key"]
    assert retry["root_access_key"] == first["root_access_key"]
