"""A FastAPI dependency that authorizes the user of a request.

A deny becomes the status 403. An error becomes 503 if it is retryable, and 500 otherwise. The
details are logged, and are not sent to the user.
"""

import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Annotated, Any, Generic, TypeVar, Unpack

from fastapi import Depends, HTTPException

from ._client import AsyncClient, Client
from ._errors import AccessDenied, TidegateError, invalid
from ._plan import Plan
from ._request import CallOptions, Identity, ResourceFields
from ._results import Decision

__all__ = ["AsyncPermissions", "Identity", "Permissions"]

_log = logging.getLogger("tidegate")
C = TypeVar("C", Client, AsyncClient)


class _Options(ResourceFields, CallOptions, total=False):
    pass


class _PlanOptions(_Options, total=False):
    absent_keys: Sequence[str]


@contextlib.contextmanager
def _http_errors() -> Iterator[None]:
    try:
        yield
    except AccessDenied as denied:
        _log.info("access denied (decision %s): %r", denied.decision.decision_id, str(denied))
        raise HTTPException(403, "Access denied") from denied
    except TidegateError as error:
        _log.error("authorization failed: %r", str(error))
        raise HTTPException(503 if error.retryable else 500, "Authorization failed") from error


class _Base(Generic[C]):
    def __init__(self, client: C, identity: Identity) -> None:
        # Without a principal, checks would be decided for the service itself.
        if not identity or "principal" not in identity:
            raise invalid("the identity of a request must have a `principal`")
        self.client: C = client
        self.identity = identity

    @classmethod
    def depends(cls, client: C, identify: Callable[..., Identity | Awaitable[Identity]]) -> Any:
        """Returns the dependency. `identify` is a dependency that authenticates the request."""

        async def dependency(identity: Annotated[Identity, Depends(identify)]) -> Any:
            with _http_errors():
                return cls(client, identity)

        return Depends(dependency)


class Permissions(_Base[Client]):
    """The methods of `Client` for the user of a request, in a `def` endpoint."""

    def check(self, action: str, resource: str, **options: Unpack[_Options]) -> Decision:
        with _http_errors():
            return self.client.check(action, resource, **self.identity, **options)

    def require(self, action: str, resource: str, **options: Unpack[_Options]) -> Decision:
        with _http_errors():
            return self.client.require(action, resource, **self.identity, **options)

    def plan(self, action: str, resource_prefix: str, **options: Unpack[_PlanOptions]) -> Plan:
        with _http_errors():
            return self.client.plan(action, resource_prefix, **self.identity, **options)


class AsyncPermissions(_Base[AsyncClient]):
    """The methods of `AsyncClient` for the user of a request, in an `async def` endpoint."""

    async def check(self, action: str, resource: str, **options: Unpack[_Options]) -> Decision:
        with _http_errors():
            return await self.client.check(action, resource, **self.identity, **options)

    async def require(self, action: str, resource: str, **options: Unpack[_Options]) -> Decision:
        with _http_errors():
            return await self.client.require(action, resource, **self.identity, **options)

    async def plan(
        self, action: str, resource_prefix: str, **options: Unpack[_PlanOptions]
    ) -> Plan:
        with _http_errors():
            return await self.client.plan(action, resource_prefix, **self.identity, **options)
