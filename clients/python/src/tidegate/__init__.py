"""Authorization checks against a Tidegate cluster.

`Client` and `AsyncClient` request decisions, apply change sets and watch changes.
`tidegate.sqlalchemy` turns a `Plan` into a query filter, and `tidegate.fastapi` provides a
dependency.
"""

import pkgutil

from ._changes import (
    AppliedChangeSet,
    Change,
    Changes,
    Checkpoint,
    Precondition,
    Reset,
    Step,
    WatchEvent,
)
from ._client import AsyncClient, AsyncWatch, Client, Watch
from ._errors import AccessDenied, TidegateError
from ._plan import AllOf, AnyOf, Comparison, Filter, Not, Operator, Plan
from ._request import AtLeast, Consistency, Request, Subject
from ._results import Decision, Effect, Explanation, Failure, Quarantine, Statement

# Code that users generate from Tidegate's .proto files is in subpackages such as
# `tidegate.iam.v1`. This keeps it importable.
__path__ = pkgutil.extend_path(__path__, __name__)

__all__ = [
    "AccessDenied",
    "AllOf",
    "AnyOf",
    "AppliedChangeSet",
    "AsyncClient",
    "AsyncWatch",
    "AtLeast",
    "Change",
    "Changes",
    "Checkpoint",
    "Client",
    "Comparison",
    "Consistency",
    "Decision",
    "Effect",
    "Explanation",
    "Failure",
    "Filter",
    "Not",
    "Operator",
    "Plan",
    "Precondition",
    "Quarantine",
    "Request",
    "Reset",
    "Statement",
    "Step",
    "Subject",
    "TidegateError",
    "Watch",
    "WatchEvent",
]
