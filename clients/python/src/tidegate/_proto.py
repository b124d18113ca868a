"""Message types. They are in a private descriptor pool, so that they cannot conflict with code that
an application generates from the same .proto files."""

import importlib.resources
from typing import Any, TypeAlias

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

Message: TypeAlias = Any

_pool = descriptor_pool.DescriptorPool()
_data = importlib.resources.files(__package__).joinpath("_descriptors.binpb").read_bytes()
for _file in descriptor_pb2.FileDescriptorSet.FromString(_data).file:
    _pool.Add(_file)


def _message(name: str) -> Any:
    return message_factory.GetMessageClass(_pool.FindMessageTypeByName(name))


class Method:
    """The path and message types of a gRPC method."""

    def __init__(self, service: str, name: str) -> None:
        method = _pool.FindServiceByName(service).methods_by_name[name]
        self.path = f"/{service}/{name}"
        self.request = _message(method.input_type.full_name)
        self.response = _message(method.output_type.full_name)


_DECISIONS = "tidegate.decision.v1.DecisionService"
AUTHORIZE = Method(_DECISIONS, "Authorize")
BATCH = Method(_DECISIONS, "BatchAuthorize")
STREAM = Method(_DECISIONS, "AuthorizeStream")
EXPLAIN = Method(_DECISIONS, "Explain")
PLAN = Method(_DECISIONS, "PlanResources")
WAIT = Method("tidegate.propagation.v1.PropagationService", "WaitForPropagation")
_CHANGES = "tidegate.change.v1.ChangeService"
APPLY = Method(_CHANGES, "ApplyChangeSet")
WATCH = Method(_CHANGES, "Watch")

AuthorizationRequest = _message("tidegate.decision.v1.AuthorizationRequest")
Consistency = _message("tidegate.common.v1.Consistency")
ErrorInfo = _message("internal.ErrorInfo")
Status = _message("internal.Status")
Token = _message("internal.Token")

REASONS: dict[int, str] = {
    value.number: value.name.removeprefix("ERROR_REASON_")
    for value in _pool.FindEnumTypeByName("tidegate.common.v1.ErrorReason").values
}
