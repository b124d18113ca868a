"""Exceptions."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._results import Decision


class TidegateError(Exception):
    """A failure to get a result. The request is neither allowed nor denied.

    `reason` is the node's `ErrorReason`, such as `NO_SUCH_ENTITY`, or else a gRPC status, such as
    `UNAVAILABLE` or `DEADLINE_EXCEEDED`. `retryable` is true if the call may succeed later.
    """

    step: int | None = None
    """The index of the step for which a change set was rejected."""
    precondition: int | None = None
    """The index of the precondition for which a change set was rejected."""
    outcome_unknown: bool = False
    """True if a change set may have been applied despite the error."""
    request_id: str = ""
    """The ID with which that change set can be retried safely."""

    def __init__(self, reason: str, message: str, retryable: bool = False) -> None:
        super().__init__(reason, message, retryable)
        self.reason, self.message, self.retryable = reason, message, retryable

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


class AccessDenied(Exception):
    """A deny, raised by `require`. It is not a `TidegateError`, because it is a decision."""

    def __init__(self, decision: "Decision") -> None:
        super().__init__(decision)
        self.decision = decision

    def __str__(self) -> str:
        return self.decision.message


def invalid(message: str) -> TidegateError:
    return TidegateError("VALIDATION_ERROR", message)
