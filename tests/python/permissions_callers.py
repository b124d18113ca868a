"""Callers who reach every operation, through boto3 or over gRPC, and what they are answered.

Used by `permissions.py` and `escalations.py`. An operation is named `iam GetUser` or
`sts AssumeRole` at the door for clients of AWS, and `IamService/GetUser` at that of gRPC.
"""

import dataclasses
import importlib
import json
import pathlib
import re

import botocore
import botocore.exceptions
import grpc
from aws_clients import Cluster
from botocore import UNSIGNED
from e2e import Signer, generate
from google.protobuf import json_format, message_factory

# The services that clients call. Only nodes speak `peer`.
AREAS = ("iam", "sts", "decision", "region", "propagation", "membership", "cluster", "workload", "audit")
# AWS's sentence. It names no resource where there is only `*`, and AssumeRole gives no reason.
DENIED = re.compile(r"is not authorized to perform: (\S+)(?: on resource: (\S+))?(.*)", re.DOTALL)
TOKEN = "x-tidegate-token"


@dataclasses.dataclass(frozen=True)
class Key:
    """Credentials; `token` is that of a session."""

    id: str
    secret: str
    token: str | None = None

    @classmethod
    def of(cls, answer: dict) -> "Key":
        """The key of CreateAccessKey, or the credentials of a session."""
        return cls(answer["AccessKeyId"], answer["SecretAccessKey"], answer.get("SessionToken"))


@dataclasses.dataclass
class Answer:
    """`code` is `ok` or that of the error; `body` what a call gave, as plain values."""

    code: str
    message: str = ""
    body: dict = dataclasses.field(default_factory=dict)
    token: str = ""

    @property
    def ok(self) -> bool:
        return self.code == "ok"

    @property
    def need(self) -> tuple[str, str] | None:
        """The action and the resource that a refusal names."""
        found = DENIED.search(self.message)
        return (found[1], found[2] or "*") if found else None

    @property
    def explicit(self) -> bool:
        """True unless the refusal says that it is for the lack of a statement that allows it."""
        found = DENIED.search(self.message)
        return bool(found) and (not found[3] or "with an explicit deny" in found[3])

    def __str__(self) -> str:
        return f"{self.code} {self.message}"[:300]


class Methods:
    """The methods of the public gRPC services, read from their descriptors."""

    def __init__(self, protos: pathlib.Path):
        generate(protos)
        self.methods = {}
        for area, file in ((area, file) for area in AREAS for file in sorted(protos.glob(f"tidegate/{area}/v1/*.proto"))):
            module = importlib.import_module(f"tidegate.{area}.v1.{file.stem}_pb2")
            for service in module.DESCRIPTOR.services_by_name.values():
                for method in service.methods:
                    self.methods[f"{service.name}/{method.name}"] = method

    def request(self, operation: str, parameters: dict):
        """The request message. Names of parameters may be those of the service models of AWS."""
        message = message_factory.GetMessageClass(self.methods[operation].input_type)()
        return json_format.ParseDict(snake(parameters), message)


def snake(value):
    """The same parameters in the spelling of the protocol files."""
    if isinstance(value, dict):
        return {botocore.xform_name(k) if k[:1].isupper() else k: snake(v) for k, v in value.items()}
    return [snake(v) for v in value] if isinstance(value, list) else value


class Door:
    """The way to one node, shared by all callers."""

    def __init__(self, cluster: Cluster, protos: pathlib.Path, node: str = "n1"):
        self.cluster, self.node, self.methods = cluster, node, Methods(protos)
        self.host = cluster.endpoint(node)["address"].removeprefix("https://")
        authority = pathlib.Path(cluster.profile["ca"]).read_bytes()
        self.channel = grpc.secure_channel(self.host, grpc.ssl_channel_credentials(authority))

    def caller(self, key: Key | None) -> "Caller":
        return Caller(self, key)


class Caller:
    """Somebody with a key, or without one: then nothing is signed."""

    def __init__(self, door: Door, key: Key | None):
        self.door, self.key = door, key
        # What the next answers must have seen: the last change of what this caller may do.
        self.seen = ""
        config = {"max_pool_connections": 40} | ({} if key else {"signature_version": UNSIGNED})
        keys = (key.id, key.secret) if key else ("nobody", "nothing")
        client = lambda service: door.cluster.client(service, door.node, keys=keys, token=key and key.token, **config)
        self.clients = {service: client(service) for service in ("iam", "sts")}
        for service, made in self.clients.items():
            made.meta.events.register(f"before-call.{service}", self._cover)
        self.signer = Signer(key.id, key.secret, door.host, token=key.token) if key else None

    def _cover(self, params, **_):
        if self.seen:
            params["headers"][TOKEN] = self.seen

    def call(self, operation: str, parameters: dict | None = None) -> Answer:
        """Calls any operation. Values that are functions are asked now."""
        parameters = {k: v() if callable(v) else v for k, v in (parameters or {}).items()}
        if "/" in operation:
            return self._grpc(operation, parameters)
        service, name = operation.split()
        try:
            body = getattr(self.clients[service], botocore.xform_name(name))(**parameters)
        except botocore.exceptions.ClientError as error:
            body = error.response
            return Answer(body["Error"]["Code"], body["Error"].get("Message", ""), body)
        return Answer("ok", body=body, token=body["ResponseMetadata"]["HTTPHeaders"].get(TOKEN, ""))

    def do(self, operation: str, **parameters) -> dict:
        """What a call gives that must succeed."""
        answer = self.call(operation, parameters)
        assert answer.ok, f"{operation}: {answer}"
        return answer.body

    def _grpc(self, operation: str, parameters: dict) -> Answer:
        method = self.door.methods.methods[operation]
        data = self.door.methods.request(operation, parameters).SerializeToString()
        path = f"/{method.containing_service.full_name}/{method.name}"
        metadata = self.signer.metadata(path, None if method.client_streaming else data) if self.signer else []
        if self.seen:
            metadata = [*metadata, ("x-tidegate-at-least", self.seen)]
        kind = "_".join("stream" if s else "unary" for s in (method.client_streaming, method.server_streaming))
        answer = message_factory.GetMessageClass(method.output_type)
        stub = getattr(self.door.channel, kind)(path, request_serializer=lambda m: m, response_deserializer=answer.FromString)
        try:
            given = stub(iter([data]) if method.client_streaming else data, metadata=metadata, timeout=30)
            if method.server_streaming:
                # The first part says whether it is allowed; the rest is how far a change has come.
                stream, given = given, next(given, answer())
                stream.cancel()
        except grpc.RpcError as error:
            return Answer(reason(error), error.details() or "")
        body = json_format.MessageToDict(given, preserving_proto_field_name=True)
        # Decisions that were asked for together fail each for itself.
        wrong = next((a["error"] for a in (*body.get("answers", ()), body.get("answer", {})) if "error" in a), None)
        if wrong:
            return Answer(wrong["reason"].removeprefix("ERROR_REASON_"), wrong["message"], body)
        return Answer("ok", body=body, token=body.get("metadata", {}).get("token", ""))


def reason(error: grpc.RpcError) -> str:
    """The reason of google.rpc.ErrorInfo in the details of a status, or its code."""
    details = dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    # Without the message types of google.rpc: the first field of ErrorInfo, in capitals.
    found = re.search(rb"google\.rpc\.ErrorInfo\x12.{1,2}\n.([A-Z_]+)", details, re.DOTALL)
    return found[1].decode() if found else error.code().name


def document(*statements: dict) -> str:
    """A policy of these statements; `Effect` is Allow and `Resource` is * where they say nothing."""
    filled = [{"Effect": "Allow", "Resource": "*"} | statement for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": filled})


def trusting(principal: dict, action: str | list, condition: dict | None = None) -> str:
    """A trust policy."""
    statement = {"Effect": "Allow", "Principal": principal, "Action": action, "Condition": condition or {}}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})
