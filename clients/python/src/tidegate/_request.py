"""Authorization requests, and their conversion to messages."""

import dataclasses
import enum
import json
from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Literal, TypeAlias, TypedDict, Unpack
from uuid import UUID

from . import _proto
from ._errors import invalid
from ._proto import Message

Scalar: TypeAlias = str | bool | int | float | Decimal | date | UUID | enum.Enum
Tags: TypeAlias = Mapping[str, Scalar | None]


@dataclasses.dataclass(frozen=True, slots=True)
class Subject:
    """A user of your application who is not an IAM user, such as a customer.

    Policies refer to `id` as `tidegate:Subject`, and to attributes as `aws:PrincipalTag/KEY`. An
    attribute that is `None` is absent.
    """

    id: str | int | UUID
    attributes: Tags = dataclasses.field(default_factory=dict)


@dataclasses.dataclass(frozen=True, slots=True)
class AtLeast:
    """Requires state that is at least as recent as a consistency token, for one call."""

    token: str


Consistency: TypeAlias = Literal["eventual", "strong"] | timedelta | AtLeast
"""How recent the node's state must be. A `timedelta` bounds its age."""


class ResourceFields(TypedDict, total=False):
    """The fields of a request that do not identify the principal."""

    tags: Tags | None
    context: Mapping[str, Scalar | Sequence[Scalar]] | None
    resource_policy: str | Mapping[str, Any] | None
    resource_owner: str | None
    include_message: bool


class Identity(TypedDict, total=False):
    """The fields of a request that identify the principal. Omit those that do not apply."""

    principal: str
    subject: Subject
    web_identity_token: str


class Fields(Identity, ResourceFields, total=False):
    """The optional fields of a request."""


class CallOptions(TypedDict, total=False):
    """Overrides of the client's defaults for one call."""

    consistency: Consistency | None
    timeout: float | None


class Options(Fields, CallOptions, total=False):
    """The keyword arguments of a check."""


class PlanOptions(Options, total=False):
    """The keyword arguments of a plan."""

    absent_keys: Sequence[str]


class Request:
    """One request of a batch. The arguments are those of `Client.check`."""

    def __init__(self, action: str, resource: str, **fields: Unpack[Fields]) -> None:
        self.action, self.resource, self.fields = action, resource, fields


_OMITTED: Any = object()


def _identity(name: str, value: object) -> str:
    # The node treats an empty field as absent, and would decide without that token or owner.
    if not isinstance(value, str) or not value:
        raise invalid(f"`{name}` must be a non-empty string; omit it if it does not apply")
    return value


def _text(key: str, value: Scalar) -> str:
    if isinstance(value, enum.Enum):
        return _text(key, value.value)
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(int(value))
    if isinstance(value, float | Decimal) and (number := Decimal(str(value))).is_finite():
        return format(number, "f")
    if isinstance(value, date) and (not isinstance(value, datetime) or value.tzinfo):
        return value.isoformat()
    if isinstance(value, UUID):
        return str(value)
    kinds = "a string, boolean, finite number, UUID, enum, date or datetime with a time zone"
    raise invalid(f"`{key}` must be {kinds}, not {value!r}")


def tag_values(tags: Tags) -> dict[str, str]:
    """Returns the tags that are present, as text."""
    return {key: _text(key, value) for key, value in tags.items() if value is not None}


def _subject(subject: Subject) -> tuple[str, dict[str, str]]:
    if isinstance(subject, Subject) and isinstance(subject.id, str | int | UUID):
        text, attributes = _text("subject.id", subject.id), tag_values(subject.attributes or {})
        # `False` is an integer, but stands for a missing user.
        if not isinstance(subject.id, bool) and (text or attributes):
            return text, attributes
    raise invalid("`subject` must be a Subject with an ID; omit it if there is none")


def to_request(
    action: str,
    resource: str,
    *,
    principal: str = _OMITTED,
    subject: Subject = _OMITTED,
    web_identity_token: str = _OMITTED,
    tags: Tags | None = None,
    context: Mapping[str, Scalar | Sequence[Scalar]] | None = None,
    resource_policy: str | Mapping[str, Any] | None = None,
    resource_owner: str | None = None,
    include_message: bool = False,
) -> Message:
    try:
        request = _proto.AuthorizationRequest(action=action, resource=resource)
        if include_message:
            request.include_message = True
        if principal is _OMITTED:
            request.as_caller = True
        else:
            request.principal = _identity("principal", principal)
        if web_identity_token is not _OMITTED:
            request.web_identity_token = _identity("web_identity_token", web_identity_token)
        if subject is not _OMITTED:
            request.subject.id, attributes = _subject(subject)
            request.subject.attributes.update(attributes)
        if tags:
            for key, text in tag_values(tags).items():
                request.context.add(key="aws:ResourceTag/" + key, values=[text])
        if context:
            for key, value in context.items():
                is_list = isinstance(value, list | tuple | set | frozenset)
                values: Any = value if is_list else [value]
                request.context.add(key=key, values=[_text(key, item) for item in values])
        if isinstance(resource_policy, Mapping):
            resource_policy = json.dumps(dict(resource_policy))
        if resource_policy is not None:
            request.resource_policy = resource_policy
        if resource_owner is not None:
            request.resource_owner = _identity("resource_owner", resource_owner)
    except (TypeError, ValueError) as error:
        raise invalid(f"the request has a field that cannot be encoded: {error}") from error
    return request


def to_absent_keys(keys: Sequence[str]) -> list[str]:
    if isinstance(keys, str) or not all(isinstance(key, str) for key in keys):
        raise invalid("`absent_keys` must be a list of condition keys")
    return list(keys)


def to_consistency(consistency: Consistency) -> Message | None:
    """Returns the message for a strong or bounded read. Tokens are sent separately."""
    if consistency == "eventual" or isinstance(consistency, AtLeast):
        return None
    if consistency == "strong":
        return _proto.Consistency(strong=True)
    if isinstance(consistency, timedelta) and consistency >= timedelta(0):
        message = _proto.Consistency()
        message.bounded.FromTimedelta(consistency)
        return message
    raise invalid(f"{consistency!r} is not 'eventual', 'strong', a timedelta or an AtLeast")
