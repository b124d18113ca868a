"""Clients that can call any operation by name, through boto3 or over gRPC.

An operation is named `iam GetUser` or `sts AssumeRole` in the AWS Query protocol, and
`IamService/GetUser` in gRPC.
"""

import dataclasses
import functools
import importlib
import json
import pathlib
import re
import threading

import botocore
import botocore.exceptions
import grpc
from google.protobuf import json_format, message_factory

from support.cluster import Profile
from support.grpc import Signer, generate_stubs
from support.tools import REPOSITORY

# The packages of the public services. `peer` is for nodes only.
PACKAGES = (
    "iam sts decision gateway region resource propagation membership cluster workload audit"
    " definition compliance follower change"
).split()
# AWS's message. It omits the resource if that is `*`, and AssumeRole omits the reason.
DENIAL = re.compile(r"is not authorized to perform: (\S+)(?: on resource: (\S+))?(.*)", re.DOTALL)
# Operations that are authenticated by a parameter instead of a signature.
BEARER_OPERATIONS = {
    "sts AssumeRoleWithWebIdentity",
    "sts AssumeRoleWithSAML",
    "WorkloadService/GetRoleCredentials",
}
TIMEOUT_SECONDS = 90
# Streams that send no message until something changes.
IDLE_STREAMS = {"PropagationService/WatchPropagation"}


@dataclasses.dataclass(frozen=True)
class Key:
    """An access key, or the credentials of a session."""

    id: str
    secret: str
    token: str | None = None

    @classmethod
    def of(cls, fields: dict) -> "Key":
        """Reads the `AccessKey` or `Credentials` of an AWS response."""
        return cls(fields["AccessKeyId"], fields["SecretAccessKey"], fields.get("SessionToken"))


@dataclasses.dataclass
class Response:
    """A response in either protocol. `code` is `ok` or the error code."""

    code: str
    message: str = ""
    body: dict = dataclasses.field(default_factory=dict)
    token: str = ""

    @property
    def ok(self) -> bool:
        return self.code == "ok"

    @property
    def headers(self) -> dict:
        """The HTTP headers of an AWS response."""
        return self.body.get("ResponseMetadata", {}).get("HTTPHeaders", {})

    @property
    def denied_permission(self) -> tuple[str, str] | None:
        """The action and resource that an access denied message names."""
        match = DENIAL.search(self.message)
        return (match[1], match[2] or "*") if match else None

    @property
    def explicit_deny(self) -> bool:
        """Whether this is a denial that is not attributed to a missing allow."""
        match = DENIAL.search(self.message)
        return bool(match) and (not match[3] or "with an explicit deny" in match[3])

    def __repr__(self) -> str:
        return f"{self.code} {self.message}"[:300]


@functools.cache
def grpc_methods() -> dict:
    """Returns the descriptors of the public gRPC methods by operation name."""
    protos = REPOSITORY / "proto"
    generate_stubs(protos)
    methods = {}
    for package in PACKAGES:
        for file in sorted(protos.glob(f"tidegate/{package}/v1/*.proto")):
            module = importlib.import_module(f"tidegate.{package}.v1.{file.stem}_pb2")
            for service in module.DESCRIPTOR.services_by_name.values():
                methods |= {f"{service.name}/{method.name}": method for method in service.methods}
    # No caller or policy applies to this method. See production/test_standby.py.
    del methods["MembershipService/RecoverClusterWithKey"]
    return methods


def encode_request(operation: str, parameters: dict) -> bytes:
    """Encodes a gRPC request. Parameters may be spelled as in AWS's service models."""
    message = message_factory.GetMessageClass(grpc_methods()[operation].input_type)()
    return json_format.ParseDict(snake_case(parameters), message).SerializeToString()


def snake_case(value):
    if isinstance(value, dict):
        return {
            botocore.xform_name(k) if k[:1].isupper() else k: snake_case(v)
            for k, v in value.items()
        }
    return [snake_case(v) for v in value] if isinstance(value, list) else value


def to_dict(message) -> dict:
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


def grpc_error(error: grpc.RpcError) -> Response:
    """Converts an error. The code is the reason in its ErrorInfo, or else its status code."""
    details = dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    # The reason is the first field of ErrorInfo. Matching it avoids depending on google.rpc.
    pattern = rb"google\.rpc\.ErrorInfo\x12[\x80-\xff]?[\x00-\x7f]\n.([A-Z_]+)"
    match = re.search(pattern, details, re.DOTALL)
    return Response(match[1].decode() if match else error.code().name, error.details() or "")


class Connection:
    """A connection to one node, shared by any number of callers.

    So that every request sees the writes of all earlier ones, even under a propagation model or
    after `at`, the connection sends along each consistency token until a request that included it
    has succeeded. `read_your_writes=False` turns that off.
    """

    def __init__(self, cluster: Profile, node: str = "n1", read_your_writes: bool = True):
        self.cluster, self.node, self.read_your_writes = cluster, node, read_your_writes
        self.host = cluster.endpoint(node)["address"].removeprefix("https://")
        ca = pathlib.Path(cluster.profile["ca"]).read_bytes()
        self.channel = grpc.secure_channel(self.host, grpc.ssl_channel_credentials(ca))
        self._tokens, self._lock = frozenset(), threading.Lock()
        self.latest_token = ""
        self.operator = self.caller(Key(*cluster.keys), "root")

    def caller(self, key: Key | None, name: str = "", arn: str = "") -> "Caller":
        """Returns a caller with these credentials. Without any, its requests are unsigned."""
        return Caller(self, key, name, arn)

    def at(self, node: str) -> "Connection":
        """Connects to another node, whose responses will reflect this one's latest request."""
        other = Connection(self.cluster, node)
        other.catch_up_with(self)
        return other

    def catch_up_with(self, other: "Connection") -> None:
        """Makes later responses reflect the latest request of another connection."""
        with self._lock:
            self._tokens |= other._tokens

    def token_headers(self) -> dict:
        """Returns the header that makes a request wait for all earlier writes."""
        tokens = self._tokens
        return {"x-tidegate-at-least": ",".join(tokens)} if tokens else {}

    def sync(self) -> None:
        """Waits until the node's view contains all earlier writes."""
        self.operator.call_ok("sts GetCallerIdentity")

    def create_account(self, name: str) -> tuple["Caller", str]:
        """Creates a member account. Returns its root user and its ID."""
        created = self.operator.call_ok(
            "AccountService/CreateAccount", name=name, email=f"{name}@example.com"
        )
        key = created["root_access_key"]
        key = Key(key["access_key"]["access_key_id"], key["secret_access_key"])
        return self.caller(key, "root"), created["account"]["id"]

    def start_rpc(
        self, operation: str, request, metadata, kind: str | None = None, timeout=TIMEOUT_SECONDS
    ):
        """Starts a gRPC call with an encoded request, or with an iterator of them."""
        method = grpc_methods()[operation]
        streaming = (method.client_streaming, method.server_streaming)
        kind = kind or "_".join("stream" if s else "unary" for s in streaming)
        decode = message_factory.GetMessageClass(method.output_type).FromString
        stub = getattr(self.channel, kind)(rpc_path(operation), response_deserializer=decode)
        return stub(request, metadata=metadata, timeout=timeout)

    def _track(self, send) -> Response:
        sent = self._tokens
        response = send()
        if response.token and self.read_your_writes:
            with self._lock:
                # A node's view is monotonic, so tokens that it has covered can be dropped.
                self._tokens = (self._tokens - sent) | {response.token}
                self.latest_token = response.token
        return response


def rpc_path(operation: str) -> str:
    method = grpc_methods()[operation]
    return f"/{method.containing_service.full_name}/{method.name}"


class Caller:
    """A principal that sends requests over a connection."""

    def __init__(self, connection: Connection, key: Key | None, name: str, arn: str):
        self.connection, self.key, self.name, self.arn = connection, key, name, arn
        self.signer = Signer(key.id, key.secret, connection.host, token=key.token) if key else None
        self._clients = {}

    def client(self, service: str):
        """Returns this caller's boto3 client. It is built on first use, which is slow."""
        if service not in self._clients:
            key, connection = self.key or Key("nobody", "nothing"), self.connection
            client = connection.cluster.client(
                service,
                connection.node,
                keys=(key.id, key.secret),
                token=key.token,
                max_pool_connections=40,
                **({} if self.key else {"signature_version": botocore.UNSIGNED}),
            )
            client.meta.events.register(
                f"before-call.{service}",
                lambda params, **_: params["headers"].update(connection.token_headers()),
            )
            self._clients[service] = client
        return self._clients[service]

    def call(self, operation: str, parameters: dict | None = None) -> Response:
        """Calls an operation. Parameter values that are functions are evaluated first."""
        if operation in BEARER_OPERATIONS and self.connection.read_your_writes:
            # WorkloadService ignores consistency tokens.
            self.connection.sync()
        parameters = resolve(parameters or {})
        send = self._call_grpc if "/" in operation else self._call_aws
        return self.connection._track(lambda: send(operation, parameters))

    def call_ok(self, operation: str, **parameters) -> dict:
        """Calls an operation that must succeed, and returns the body of the response."""
        response = self.call(operation, parameters)
        assert response.ok, f"{operation}: {response}"
        return response.body

    def stream(self, operation: str, **parameters) -> list[dict]:
        """Calls a server-streaming operation and returns all of its messages."""
        request = encode_request(operation, parameters)
        messages = self.connection.start_rpc(operation, request, self.metadata(operation, request))
        return [to_dict(message) for message in messages]

    def metadata(self, operation: str, request: bytes | None) -> list:
        """Returns the metadata of a gRPC call. Without a request, the payload is unsigned."""
        signature = self.signer.metadata(rpc_path(operation), request) if self.signer else []
        return [*signature, *self.connection.token_headers().items()]

    def _call_aws(self, operation: str, parameters: dict) -> Response:
        service, name = operation.split()
        try:
            body = getattr(self.client(service), botocore.xform_name(name))(**parameters)
        except botocore.exceptions.ClientError as error:
            body = error.response
            return Response(body["Error"]["Code"], body["Error"].get("Message", ""), body)
        token = body["ResponseMetadata"]["HTTPHeaders"].get("x-tidegate-token", "")
        return Response("ok", body=body, token=token)

    def _call_grpc(self, operation: str, parameters: dict) -> Response:
        method, request = grpc_methods()[operation], encode_request(operation, parameters)
        metadata = self.metadata(operation, None if method.client_streaming else request)
        try:
            result = self.connection.start_rpc(
                operation, iter([request]) if method.client_streaming else request, metadata
            )
            if operation in IDLE_STREAMS and result.initial_metadata():
                # A rejected call has only trailers.
                result.cancel()
                result = None
            elif method.server_streaming:
                # The first message shows that the call is allowed. The rest report progress.
                stream, result = result, next(result, None)
                stream.cancel()
        except grpc.RpcError as error:
            return grpc_error(error)
        body = {} if result is None else to_dict(result)
        # Each decision of a batch or a stream has its own error.
        for decision in (*body.get("decisions", ()), body.get("decision", {})):
            if error := decision.get("error"):
                code = error["reason"].removeprefix("ERROR_REASON_")
                return Response(code, error["message"], body)
        return Response("ok", body=body, token=body.get("metadata", {}).get("token", ""))


def resolve(parameters: dict) -> dict:
    """Evaluates the parameter values that are functions, such as one-time codes."""
    return {name: value() if callable(value) else value for name, value in parameters.items()}


def policy_document(*statements: dict) -> str:
    """Returns an identity policy. `Effect` defaults to Allow, and `Resource` to `*`."""
    complete = [{"Effect": "Allow", "Resource": "*"} | statement for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": complete})


def trust_policy(principal: dict, action: str | list, condition: dict | None = None) -> str:
    statement = {"Effect": "Allow", "Principal": principal, "Action": action}
    statement["Condition"] = condition or {}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})
