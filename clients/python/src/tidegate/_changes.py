"""Change sets, and the events of a watch."""

import dataclasses
import json
import re
import secrets
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any, TypeAlias

from . import _proto
from ._errors import TidegateError, invalid
from ._proto import Message
from ._results import staleness_of

_STEPS_MAX = 1000
_BYTES_MAX = 3 << 20


@dataclasses.dataclass(frozen=True, slots=True)
class Step:
    """One write, such as `Step("CreateUser", {"UserName": "ada"})`."""

    operation: str
    parameters: Mapping[str, Any] = dataclasses.field(default_factory=dict, repr=False)
    """The operation's input. A policy document may be a string or a dictionary."""


@dataclasses.dataclass(frozen=True, slots=True)
class Precondition:
    """The revision that an entity must have. With 0, the entity must not exist."""

    arn: str
    revision: int | str
    """A number, or the `etag` of a read."""


@dataclasses.dataclass(frozen=True, slots=True)
class AppliedChangeSet:
    """The result of a change set. A dry run has no token and no revision."""

    outputs: tuple[dict[str, Any], ...] = dataclasses.field(repr=False)
    """The output of each step. It can contain secrets."""
    token: str
    revision: int
    request_id: str


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """One or more changes to an entity. The ARN of an account's root stands for all of them."""

    account: str
    arn: str
    revision: int
    """0 if the change has no place in the account's order, as with a quarantine."""
    deleted: bool


@dataclasses.dataclass(frozen=True, slots=True)
class Changes:
    """Some of the changes before the next checkpoint. A reconnection can repeat them."""

    changes: tuple[Change, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class Checkpoint:
    """A state up to which every change has been reported."""

    token: str
    """Resumes a watch here."""
    consistency_token: str
    """Makes another client's reads at least as fresh as this state."""
    staleness: timedelta | None
    """An upper bound on the age of this state, if the node knows one."""


@dataclasses.dataclass(frozen=True, slots=True)
class Reset:
    """A gap in the feed. Discard what you have derived, and read it at the next checkpoint."""

    reason: str


WatchEvent: TypeAlias = Changes | Checkpoint | Reset


def _to_revision(value: object) -> int:
    if isinstance(value, str) and re.fullmatch(r"[0-9]{1,20}", value):
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < 1 << 64:
        raise invalid("revision must be an unsigned 64-bit integer, or an etag")
    return value


def to_change_set(
    steps: Iterable[Step],
    preconditions: Iterable[Precondition],
    dry_run: bool,
    request_id: str | None,
) -> Message:
    try:
        request = _proto.APPLY.request(
            dry_run=dry_run, request_id=request_id or secrets.token_hex(16)
        )
        for step in steps:
            parameters = json.dumps(
                dict(step.parameters), ensure_ascii=False, allow_nan=False, separators=(",", ":")
            )
            request.steps.add(operation=step.operation, parameters=parameters)
        for precondition in preconditions:
            revision = _to_revision(precondition.revision)
            request.preconditions.add(arn=precondition.arn, revision=revision)
    except (TypeError, ValueError) as error:
        raise invalid(f"failed to encode the change set: {error}") from error
    if len(request.steps) > _STEPS_MAX or request.ByteSize() > _BYTES_MAX:
        message = f"a change set can have at most {_STEPS_MAX} steps and {_BYTES_MAX >> 20} MiB"
        raise TidegateError("TOO_LARGE", message)
    return request


def to_applied(response: Message) -> AppliedChangeSet:
    outputs = tuple(json.loads(result.output or "{}") for result in response.results)
    metadata = response.metadata
    return AppliedChangeSet(outputs, metadata.token, metadata.revision, metadata.request_id)


def to_event(response: Message) -> WatchEvent:
    match response.WhichOneof("event"):
        case "changes":
            changes = response.changes.changes
            return Changes(tuple(Change(c.account, c.arn, c.revision, c.deleted) for c in changes))
        case "checkpoint":
            point = response.checkpoint
            return Checkpoint(point.token, point.consistency_token, staleness_of(point))
        case "reset":
            return Reset(response.reset.reason)
    # Skipping it could hide a change.
    return Reset("the node sent an event that this client does not know")
