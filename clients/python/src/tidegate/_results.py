"""Decisions and explanations."""

import dataclasses
import enum
from datetime import UTC, datetime, timedelta

from ._errors import TidegateError
from ._proto import REASONS, Message


class Effect(enum.StrEnum):
    """The outcome of policy evaluation."""

    ALLOW = "allow"
    IMPLICIT_DENY = "implicit_deny"
    EXPLICIT_DENY = "explicit_deny"


_EFFECTS = {1: Effect.ALLOW, 2: Effect.IMPLICIT_DENY, 3: Effect.EXPLICIT_DENY}


@dataclasses.dataclass(frozen=True, slots=True)
class Statement:
    """A policy statement that determined a decision. `index` starts at 0, and `line` at 1."""

    policy: str
    index: int
    sid: str
    line: int
    column: int


@dataclasses.dataclass(frozen=True, slots=True)
class Quarantine:
    """A quarantine that denied a request regardless of policies."""

    id: str
    reason: str
    expires: datetime | None
    """`None` if the quarantine lasts until it is lifted."""


@dataclasses.dataclass(frozen=True, slots=True)
class Decision:
    """The result of a check. It is true only if the request is allowed."""

    effect: Effect
    message: str
    """The reason for a deny. If policies denied the request, it is set only with `include_message`.
    It can name policies, so do not show it to untrusted users."""
    statements: tuple[Statement, ...]
    quarantine: Quarantine | None
    token: str
    """The consistency token of the state that the decision is based on."""
    staleness: timedelta | None
    """An upper bound on the age of that state, if the node knows one."""
    node: str
    decision_id: str
    """The ID of the response in the audit log."""

    @property
    def allowed(self) -> bool:
        return self.effect is Effect.ALLOW

    def __bool__(self) -> bool:
        return self.allowed


@dataclasses.dataclass(frozen=True, slots=True)
class Explanation:
    """A decision with its reasons. It is true only if the request is allowed."""

    decision: Decision
    text: str
    missing_keys: tuple[str, ...]
    """Condition keys that policies refer to but the request lacks."""

    def __bool__(self) -> bool:
        return self.decision.allowed


@dataclasses.dataclass(frozen=True, slots=True)
class Failure:
    """A request of a batch that could not be evaluated. It is false, like a deny."""

    error: TidegateError

    @property
    def allowed(self) -> bool:
        return False

    def __bool__(self) -> bool:
        return False


def staleness_of(metadata: Message) -> timedelta | None:
    if not metadata.HasField("staleness_bound"):
        return None
    bound = metadata.staleness_bound
    return timedelta(0, bound.seconds, bound.nanos / 1000)


def error_of(decision: Message) -> TidegateError:
    error = decision.error
    return TidegateError(REASONS.get(error.reason, "UNKNOWN"), error.message, error.retryable)


def to_result(decision: Message, metadata: Message) -> Decision | Failure:
    if decision.HasField("error"):
        return Failure(error_of(decision))
    effect = _EFFECTS.get(decision.effect)
    if effect is None:
        return Failure(TidegateError("INTERNAL", f"unknown effect {decision.effect} in a response"))
    quarantine = None
    if decision.HasField("quarantine"):
        info = decision.quarantine
        expires = info.expire_date.ToDatetime(UTC) if info.HasField("expire_date") else None
        quarantine = Quarantine(info.quarantine_id, info.reason, expires)
    statements = [
        Statement(s.policy, s.index, s.sid, s.line, s.column) for s in decision.statements
    ]
    return Decision(
        effect,
        decision.message,
        tuple(statements),
        quarantine,
        metadata.token,
        staleness_of(metadata),
        metadata.node,
        metadata.decision_id,
    )


def to_decision(response: Message) -> Decision:
    result = to_result(response.decision, response.consistency_metadata)
    if isinstance(result, Failure):
        raise result.error
    return result
