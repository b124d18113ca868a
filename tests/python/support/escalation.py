"""The fixture and building blocks of the privilege escalation tests."""

import itertools
import queue

import grpc
import pytest

from support.aws import current_step, one_time_code
from support.callers import (
    Caller,
    Connection,
    Key,
    Response,
    encode_request,
    grpc_error,
    grpc_methods,
    policy_document,
    to_dict,
    trust_policy,
)
from support.cluster import ACCOUNT

ADMIN = "arn:aws:iam::aws:policy/AdministratorAccess"
EVERYTHING = {"Action": "*"}
SESSION_NAME = {"RoleSessionName": "work"}
QUARANTINE = "QuarantineService/Quarantine"
DENIED = {"AccessDenied", "ACCESS_DENIED"}
NOT_FOUND = {
    "NoSuchEntity",
    "InvalidInput",
    "ValidationError",
    "NO_SUCH_ENTITY",
    "VALIDATION_ERROR",
}
STS_OPERATIONS = {
    "AssumeRole",
    "AssumeRoleWithWebIdentity",
    "GetCallerIdentity",
    "GetFederationToken",
    "GetSessionToken",
}
BASE32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"

# Every test that takes the `env` fixture needs one of these.
both_protocols = pytest.mark.parametrize("protocol", ["boto3", "grpc"])
boto3_only = pytest.mark.parametrize("protocol", ["boto3"])
grpc_only = pytest.mark.parametrize("protocol", ["grpc"])

_numbers = itertools.count(1)


class Environment:
    """Creates uniquely named entities, and sends requests over the protocol under test.

    An operation given by its bare name uses that protocol, or boto3 if gRPC does not have it.
    """

    def __init__(self, connection: Connection, protocol: str):
        self.connection, self.protocol = connection, protocol
        self.cluster, self.root, self.account = connection.cluster, connection.operator, ACCOUNT

    def caller(self, key: Key | None, name: str) -> Caller:
        return self.connection.caller(key, name, self.arn(f"user/staff/{name}"))

    def arn(self, resource: str) -> str:
        return f"arn:aws:iam::{self.account}:{resource}"

    def unique(self, prefix: str, separator: str = ".") -> str:
        return f"{prefix}{separator}{next(_numbers)}"

    def call(self, caller: Caller, operation: str, **parameters) -> Response:
        if "/" not in operation:
            service = service_of(operation)
            method = f"{service.capitalize()}Service/{operation}"
            use_grpc = self.protocol == "grpc" and method in grpc_methods()
            operation = method if use_grpc else f"{service} {operation}"
        return caller.call(operation, parameters)

    def as_root(self, operation: str, **parameters) -> dict:
        """Calls an operation as the operator. Uses boto3, so that responses have one shape."""
        return self.root.call_ok(f"{service_of(operation)} {operation}", **parameters)

    def assert_allowed(self, caller: Caller, operation: str, **parameters) -> dict:
        response = self.call(caller, operation, **parameters)
        assert response.ok, f"{operation} failed: {response}"
        return response.body

    def assert_denied(
        self, caller: Caller, operation: str, or_invalid: bool = False, **parameters
    ) -> None:
        """With `or_invalid`, "not found" and validation errors are accepted as well."""
        response = self.call(caller, operation, **parameters)
        expected = DENIED | NOT_FOUND if or_invalid else DENIED
        assert response.code in expected, f"{operation} {str(parameters)[:200]}: {response}"

    def assert_not_admin(self, caller: Caller) -> None:
        self.assert_denied(caller, "ListRoles")
        self.assert_denied(caller, "CreateUser", UserName=self.unique("Mallory"))

    def user(self, *statements: dict) -> Caller:
        """Creates a user with an access key and an inline policy of these statements."""
        name = self.unique("Eve")
        self.as_root("CreateUser", UserName=name, Path="/staff/")
        user = self.caller(
            Key.of(self.as_root("CreateAccessKey", UserName=name)["AccessKey"]), name
        )
        if statements:
            self.set_policy(user, *statements)
        return user

    def set_policy(self, user: Caller, *statements: dict) -> None:
        document = policy_document(*statements)
        self.as_root("PutUserPolicy", UserName=user.name, PolicyName="Own", PolicyDocument=document)

    def policy(self, *actions: str) -> str:
        """Creates a managed policy that allows these actions, and returns its ARN."""
        name, document = self.unique("Policy"), policy_document({"Action": list(actions)})
        created = self.as_root(
            "CreatePolicy", PolicyName=name, Path="/rules/", PolicyDocument=document
        )
        return created["Policy"]["Arn"]

    def group(self, prefix: str) -> str:
        name = self.unique(prefix)
        self.as_root("CreateGroup", GroupName=name, Path="/teams/")
        return name

    def role(self, prefix: str, trusted: str | None) -> str:
        """Creates a role that trusts `root` (the account), `ec2`, an ARN, or no test caller."""
        name = self.unique(prefix)
        principal = {
            "root": {"AWS": self.arn("root")},
            "ec2": {"Service": "ec2.amazonaws.com"},
            None: {"Service": "lambda.amazonaws.com"},
        }.get(trusted, {"AWS": trusted})
        trust = trust_policy(principal, "sts:AssumeRole")
        self.as_root("CreateRole", RoleName=name, Path="/ops/", AssumeRolePolicyDocument=trust)
        return name

    def session(self, body: dict) -> Caller:
        """Returns a caller with the credentials in a response of either protocol."""
        fields = body.get("Credentials") or body["credentials"]
        if "access_key_id" in fields:
            key = Key(fields["access_key_id"], fields["secret_access_key"], fields["session_token"])
        else:
            key = Key.of(fields)
        return self.caller(key, "session")

    def member_account(self) -> tuple[Caller, str]:
        """Creates another account. Returns its root user and its ID."""
        return self.connection.create_account(self.unique("member", "-"))

    def member_user(self, root: Caller, *statements: dict) -> Caller:
        """Creates a user with an access key in the account of `root`."""
        user = {"UserName": self.unique("Eve")}
        arn = root.call_ok("iam CreateUser", **user)["User"]["Arn"]
        key = Key.of(root.call_ok("iam CreateAccessKey", **user)["AccessKey"])
        if statements:
            document = policy_document(*statements)
            root.call_ok("iam PutUserPolicy", **user, PolicyName="Own", PolicyDocument=document)
        return self.connection.caller(key, user["UserName"], arn)

    def decision_client(self) -> Caller:
        """Creates a service that can request decisions for any principal."""
        service = self.user()
        policy = "arn:aws:iam::aws:policy/TidegateDecisionClient"
        self.as_root("AttachUserPolicy", UserName=service.name, PolicyArn=policy)
        return service

    def is_authorized(
        self, caller: Caller, principal: str, action: str, resource: str = "*", **keys: str
    ) -> bool:
        """Whether DecisionService allows the action. `keys` are `aws:` condition keys."""
        context = [{"key": f"aws:{key}", "values": [value]} for key, value in keys.items()]
        authz = {
            "principal": principal,
            "as_caller": not principal,
            "action": action,
            "resource": resource,
            "context": context,
        }
        response = self.call(caller, "DecisionService/Authorize", request=authz)
        return response.ok and response.body["decision"]["effect"] == "EFFECT_ALLOW"

    def quarantine(self, arn: str) -> dict:
        """Quarantines a principal as the operator, and returns the quarantine."""
        request = {"target": {"principal_arn": arn}, "reason": "a test", "duration": "3600s"}
        return self.root.call_ok(QUARANTINE, **request)["accepted"]

    def organization(self) -> str:
        """Returns the ID of the operator's organization, which is created on first use."""
        if self.root.call("organizations CreateOrganization").ok:
            service = {"ServicePrincipal": "iam.amazonaws.com"}
            self.root.call_ok("organizations EnableAWSServiceAccess", **service)
        return self.root.call_ok("organizations DescribeOrganization")["Organization"]["Id"]

    def assume_root(self, caller: Caller, account: str) -> Response:
        """Adds an account to the operator's organization, and attempts to assume its root user."""
        member = {"account_id": account, "organization_id": self.organization()}
        self.root.call_ok("AccountService/AddOrganizationMember", **member)
        self.as_root("EnableOrganizationsRootCredentialsManagement")
        task = {"arn": "arn:aws:iam::aws:policy/root-task/IAMAuditRootUserCredentials"}
        return caller.call("sts AssumeRoot", {"TargetPrincipal": account, "TaskPolicyArn": task})

    def raft_group(self, account: str) -> int:
        body = self.root.call_ok("AccountService/GetAccount", account_id=account)
        return body["account"]["group"]

    def other_raft_group(self, account: str) -> int:
        """Returns a Raft group that the account can be migrated to."""
        groups = self.root.call_ok("ClusterService/DescribeCluster")["groups"]
        current = self.raft_group(account)
        return next(group["id"] for group in groups if group.get("id") not in (None, current))

    def user_with_mfa(self):
        """Returns a user, the serial number of its device, and a function for its next code."""
        user = self.user({"Action": "sts:*"})
        created = self.as_root(
            "CreateVirtualMFADevice", VirtualMFADeviceName=self.unique("Phone"), Path="/things/"
        )
        serial, seed = (
            created["VirtualMFADevice"][k] for k in ("SerialNumber", "Base32StringSeed")
        )
        step = current_step()
        self.as_root(
            "EnableMFADevice",
            UserName=user.name,
            SerialNumber=serial,
            AuthenticationCode1=one_time_code(seed, step - 1),
            AuthenticationCode2=one_time_code(seed, step),
        )
        return user, serial, lambda: one_time_code(seed, current_step() + 1)


class OpenCall:
    """A gRPC call whose signed headers have been sent, but none of its messages."""

    def __init__(self, caller: Caller, operation: str, signed: dict | None = None):
        """`signed` is the only message of a unary call. Those of a stream are unsigned."""
        self.operation, self.signed, self.messages = operation, signed, queue.Queue()
        metadata = caller.metadata(
            operation, None if signed is None else encode_request(operation, signed)
        )
        requests = iter(self.messages.get, None)
        self.responses = caller.connection.start_rpc(operation, requests, metadata, "stream_stream")

    def send(self, message: dict | None = None) -> Response:
        """Sends a message of the stream, or else the signed message, and returns the response."""
        self.messages.put(encode_request(self.operation, message or self.signed))
        if message is None:
            self.close()
        try:
            return Response("ok", body=to_dict(next(self.responses)))
        except grpc.RpcError as error:
            return grpc_error(error)

    def close(self) -> None:
        self.messages.put(None)


def service_of(operation: str) -> str:
    return "sts" if operation in STS_OPERATIONS else "iam"


def deny(
    key: str, value: str | list, action: str | list = "*", operator: str = "StringEquals"
) -> dict:
    """Returns a deny statement with one condition."""
    return {"Effect": "Deny", "Action": action, "Condition": {operator: {key: value}}}


def arn_variants(arn: str) -> list[str]:
    """Returns an entity's ARN in another case, under other paths and in another partition."""
    head, _, name = arn.rpartition("/")
    kind = head.split("/")[0]
    variants = [
        f"{head}/{name.swapcase()}",
        f"{kind}/elsewhere/{name}",
        arn.replace("arn:aws:", "arn:aws-cn:", 1),
    ]
    return variants + ([f"{kind}/{name}"] if head != kind else [])


def access_key_id(account: int) -> str:
    """Returns a well-formed access key ID of the account, for a key that does not exist."""
    return "AKIA" + "".join(BASE32[account >> 5 * i & 31] for i in range(7, -1, -1)) + "A" * 8


def protobuf_field(tag: int, value: int | str | bytes) -> bytes:
    """Encodes one field, for forging messages whose schema is not public."""

    def varint(number: int) -> bytes:
        return (
            bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)
        )

    if isinstance(value, int):
        return varint(tag << 3) + varint(value)
    value = value if isinstance(value, bytes) else value.encode()
    return varint(tag << 3 | 2) + varint(len(value)) + value
