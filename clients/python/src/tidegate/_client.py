"""The blocking and the asyncio client."""

import asyncio
import contextlib
import os
import pathlib
import queue
import time
import weakref
from collections.abc import Iterable, Sequence
from typing import Any, Self, TypeVar, Unpack

import botocore.session

from . import _tokens
from ._agent import AgentToken, parse_agent
from ._changes import AppliedChangeSet, Precondition, Step, WatchEvent, to_change_set
from ._core import Blocking, Core, Exchange, Operation, Wait
from ._errors import AccessDenied, TidegateError, invalid
from ._plan import Plan
from ._proto import Message
from ._request import Consistency, Options, PlanOptions, Request
from ._results import Decision, Explanation, Failure
from ._transport import Signer, parse_endpoint
from ._watch import Watcher

T = TypeVar("T")


class _BaseWatch:
    def __init__(self, watcher: Watcher) -> None:
        self._watcher = watcher
        weakref.finalize(self, watcher.close).atexit = False

    @property
    def token(self) -> str:
        """The token of the last checkpoint that was returned, at which a new watch can resume."""
        return self._watcher.token

    def close(self) -> None:
        """Ends the iteration, also if another thread or task is waiting for an event."""
        self._watcher.close()


class Watch(_BaseWatch):
    """An iterator over the feed of changes, for one consumer. See `Client.watch`."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> WatchEvent:
        if (event := _run(self._watcher.next())) is None:
            raise StopIteration
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncWatch(_BaseWatch):
    """Like `Watch`, for `async for`. Canceling a wait loses no event."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> WatchEvent:
        if (event := await _run_async(self._watcher.next())) is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class _BaseClient:
    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        agent: str | None = None,
        agent_token_file: str | os.PathLike[str] | None = None,
        credentials: Any = None,
        region: str | None = None,
        ca_bundle: str | os.PathLike[str] | None = None,
        consistency: Consistency = "eventual",
        timeout: float = 5.0,
    ) -> None:
        """Creates a client. It connects on first use.

        Args:
            endpoints: `https://host:port` of the nodes' gRPC ports, in order of preference.
                Defaults to `TIDEGATE_ENDPOINTS`.
            agent: A local `tidegate agent` to use instead of nodes, as `unix:PATH` or
                `http://127.0.0.1:PORT`. It needs no credentials. Defaults to `TIDEGATE_AGENT`,
                unless `endpoints` is given.
            agent_token_file: The agent's token file. Defaults to `TIDEGATE_AGENT_TOKEN_FILE`.
            credentials: botocore credentials, such as `boto3.Session().get_credentials()`, or a
                function that returns them. Defaults to the AWS credential chain.
            region: The region to sign for. Defaults to the AWS configuration.
            ca_bundle: A PEM file of trusted CAs. Defaults to `AWS_CA_BUNDLE`, or else public CAs.
            consistency: The default for calls.
            timeout: The default deadline of calls in seconds, including failover.
        """
        if agent is None and endpoints is None:
            agent = os.environ.get("TIDEGATE_AGENT") or None
        if agent is not None:
            if endpoints is not None:
                raise invalid("pass either endpoints or an agent, not both")
            token = AgentToken(agent_token_file or os.environ.get("TIDEGATE_AGENT_TOKEN_FILE"))
            self._core = Core([parse_agent(agent)], None, token, consistency, timeout)
            return
        if endpoints is None:
            endpoints = os.environ.get("TIDEGATE_ENDPOINTS", "")
        if isinstance(endpoints, str):
            endpoints = [url for url in endpoints.split(",") if url.strip()]
        if not endpoints:
            raise invalid('no endpoints: set TIDEGATE_ENDPOINTS with `eval "$(tidegate env)"`')
        session = botocore.session.Session()
        region = region or os.environ.get("AWS_REGION") or session.get_config_variable("region")
        ca_bundle = ca_bundle or session.get_config_variable("ca_bundle")
        try:
            ca = pathlib.Path(ca_bundle).read_bytes() if ca_bundle else None
        except OSError as error:
            raise invalid(f"failed to read the CA bundle: {error}") from error
        source = session.get_credentials if credentials is None else credentials
        # Nodes accept any region.
        signer = Signer(source if callable(source) else lambda: source, region or "us-east-1")
        self._core = Core([parse_endpoint(e) for e in endpoints], ca, signer, consistency, timeout)

    @property
    def token(self) -> str:
        """Everything that this client has seen, for another client's `observe`."""
        return ",".join(self._core.tokens.all)

    def observe(self, token: str) -> None:
        """Makes all later calls reflect the state that a consistency token refers to.

        For a token from an untrusted source, use `consistency=AtLeast(token)` instead.
        """
        for part in _tokens.split(token):
            self._core.tokens.add(part, is_verified=False)

    def track(self, sdk_client: T) -> T:
        """Makes all later calls reflect the writes of a boto3 client, and returns that client."""
        tokens = self._core.tokens

        def after_call(http_response: Any, **_: object) -> None:
            tokens.add(http_response.headers.get("x-tidegate-token", ""), is_verified=True)

        sdk_client.meta.events.register("after-call", after_call)  # type: ignore[attr-defined]
        return sdk_client


class Client(_BaseClient):
    """A blocking client. Create one per process and share it between threads."""

    def check(self, action: str, resource: str, **options: Unpack[Options]) -> Decision:
        """Decides whether a principal may perform `action` on the ARN `resource`.

        Args:
            principal: The ARN of a user or role, or a caller token. If omitted, the client's own
                identity. `None` and the empty string are errors.
            subject: Decide for this external user, as a session of the role in `principal`.
            web_identity_token: Like `subject`, for the subject of an OpenID Connect token.
            tags: The resource's tags. A value of `None` means that the tag is absent.
            context: Other condition keys, each with a value or a list of values.
            resource_policy: The resource's policy document.
            resource_owner: The ID of the account that owns the resource. If it is your own, another
                account's bucket of the same name is ignored.
            include_message: Request the access denied message. `require` does so by default.
            consistency: "eventual", "strong", a maximum age, or `AtLeast(token)`.
            timeout: The deadline in seconds.

        Raises:
            TidegateError: There is no decision.
        """
        return _run(self._core.check(action, resource, dict(options)))

    def require(self, action: str, resource: str, **options: Unpack[Options]) -> Decision:
        """Like `check`, but raises `AccessDenied` unless the request is allowed."""
        options.setdefault("include_message", True)
        return _require(self.check(action, resource, **options))

    def check_batch(
        self,
        requests: Iterable[Request],
        *,
        consistency: Consistency | None = None,
        timeout: float | None = None,
    ) -> list[Decision | Failure]:
        """Decides up to 1,000 requests on the same state, and returns the results in order.

        A request that the node cannot evaluate yields a `Failure`. Only an allow is true.
        """
        return _run(self._core.check_batch(requests, consistency, timeout))

    def explain(self, action: str, resource: str, **options: Unpack[Options]) -> Explanation:
        """Like `check`, with an explanation. Requires `tidegate:Explain`."""
        return _run(self._core.explain(action, resource, dict(options)))

    def plan(self, action: str, resource_prefix: str, **options: Unpack[PlanOptions]) -> Plan:
        """Returns the condition under which `check` allows a resource whose ARN has a prefix.

        Takes the options of `check`, except `tags`. Fails with the reason `UNSUPPORTED_POLICY` if
        no filter is equivalent to the policies.

        If the result depends on one of your own condition keys, that key must be in `context`, or
        in `absent_keys` to declare that no check sends it. Otherwise the reason is
        `VALIDATION_ERROR`.
        """
        return _run(self._core.plan(action, resource_prefix, dict(options)))

    def wait_for_propagation(
        self,
        token: str | None = None,
        *,
        region: str | None = None,
        followers: bool = False,
        timeout: float = 30.0,
    ) -> None:
        """Waits until a change has reached all nodes, or those of one region.

        With `followers`, it also waits for the account's connected followers, such as agents.
        `token` defaults to everything that this client has seen. Requires
        `tidegate:WaitForPropagation`. Fails with the reason `NOT_YET_PROPAGATED` on timeout.
        """
        _run(self._core.wait(token, region, followers, timeout))

    def apply_change_set(
        self,
        steps: Iterable[Step],
        *,
        preconditions: Iterable[Precondition] = (),
        dry_run: bool = False,
        request_id: str | None = None,
        timeout: float = 30.0,
    ) -> AppliedChangeSet:
        """Applies up to 1,000 writes to the caller's account in order, all or nothing.

        Retries take effect once, and later calls of this client reflect the writes.

        Args:
            preconditions: The revisions that entities must have before the first step.
            dry_run: Authorize and evaluate the steps, but change nothing.
            request_id: Makes your own retry return the first result. Defaults to a random one.

        Raises:
            TidegateError: Nothing has changed, unless `outcome_unknown` is true. `step` or
                `precondition` is the index of the one that was rejected.
        """
        request = to_change_set(steps, preconditions, dry_run, request_id)
        return _run(self._core.apply(request, timeout))

    def watch(self, token: str = "", *, all_accounts: bool = False) -> Watch:
        """Returns the changes after a checkpoint's `token`, or else from a first checkpoint on.

        Once it has an event, the watch outlasts any outage: it resumes at another node from the
        last checkpoint that it returned. Later calls of this client reflect that checkpoint. It
        raises `TidegateError` if no node would accept it. Requires `tidegate:Watch`, or
        `tidegate:WatchAllAccounts` with `all_accounts`.
        """
        return Watch(Watcher(self._core, token, all_accounts))

    def close(self) -> None:
        """Closes the connections. Calls in progress and later calls fail."""
        self._core.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(_BaseClient):
    """An asyncio client with the methods of `Client`. It is not tied to one event loop."""

    async def check(self, action: str, resource: str, **options: Unpack[Options]) -> Decision:
        """See `Client.check`."""
        return await _run_async(self._core.check(action, resource, dict(options)))

    async def require(self, action: str, resource: str, **options: Unpack[Options]) -> Decision:
        """See `Client.require`."""
        options.setdefault("include_message", True)
        return _require(await self.check(action, resource, **options))

    async def check_batch(
        self,
        requests: Iterable[Request],
        *,
        consistency: Consistency | None = None,
        timeout: float | None = None,
    ) -> list[Decision | Failure]:
        """See `Client.check_batch`."""
        return await _run_async(self._core.check_batch(requests, consistency, timeout))

    async def explain(self, action: str, resource: str, **options: Unpack[Options]) -> Explanation:
        """See `Client.explain`."""
        return await _run_async(self._core.explain(action, resource, dict(options)))

    async def plan(self, action: str, resource_prefix: str, **options: Unpack[PlanOptions]) -> Plan:
        """See `Client.plan`."""
        return await _run_async(self._core.plan(action, resource_prefix, dict(options)))

    async def wait_for_propagation(
        self,
        token: str | None = None,
        *,
        region: str | None = None,
        followers: bool = False,
        timeout: float = 30.0,
    ) -> None:
        """See `Client.wait_for_propagation`."""
        await _run_async(self._core.wait(token, region, followers, timeout))

    async def apply_change_set(
        self,
        steps: Iterable[Step],
        *,
        preconditions: Iterable[Precondition] = (),
        dry_run: bool = False,
        request_id: str | None = None,
        timeout: float = 30.0,
    ) -> AppliedChangeSet:
        """See `Client.apply_change_set`. A canceled call may still take effect."""
        request = to_change_set(steps, preconditions, dry_run, request_id)
        return await _run_async(self._core.apply(request, timeout))

    def watch(self, token: str = "", *, all_accounts: bool = False) -> AsyncWatch:
        """See `Client.watch`."""
        return AsyncWatch(Watcher(self._core, token, all_accounts))

    async def close(self) -> None:
        """See `Client.close`."""
        await asyncio.to_thread(self._core.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _require(decision: Decision) -> Decision:
    if not decision.allowed:
        raise AccessDenied(decision)
    return decision


def _resume(operation: Operation[T], result: object) -> Wait:
    return operation.throw(result) if isinstance(result, TidegateError) else operation.send(result)


def _run(operation: Operation[T]) -> T:
    result = None
    while True:
        try:
            step = _resume(operation, result)
        except StopIteration as stop:
            return stop.value  # type: ignore[no-any-return]
        try:
            if isinstance(step, Exchange):
                result = _exchange(step)
            elif isinstance(step, Blocking):
                result = step.function()
            else:
                result = None
                time.sleep(step)
        except TidegateError as error:
            result = error


async def _run_async(operation: Operation[T]) -> T:
    result = None
    while True:
        try:
            step = _resume(operation, result)
        except StopIteration as stop:
            return stop.value  # type: ignore[no-any-return]
        try:
            if isinstance(step, Exchange):
                result = await _exchange_async(step)
            elif isinstance(step, Blocking):
                result = await _run_in_thread(step)
            else:
                result = None
                await asyncio.sleep(step)
        except TidegateError as error:
            result = error


async def _run_in_thread(step: Blocking) -> Any:
    # Calls with later deadlines, or the application, may occupy all threads of the executor.
    try:
        async with asyncio.timeout(step.deadline - time.monotonic()):
            return await asyncio.to_thread(step.function)
    except TimeoutError:
        return TidegateError("DEADLINE_EXCEEDED", "no node responded in time", retryable=True)


def _exchange(step: Exchange) -> Message:
    reply: queue.SimpleQueue[Message] = queue.SimpleQueue()
    correlation_id = step.stream.send(step.message, reply.put)
    try:
        return reply.get(timeout=max(step.timeout, 0))
    except queue.Empty:
        return step.timed_out()
    finally:
        step.stream.abandon(correlation_id)


async def _exchange_async(step: Exchange) -> Message:
    loop = asyncio.get_running_loop()
    reply = loop.create_future()

    def resolve(result: Message) -> None:
        if not reply.done():
            reply.set_result(result)

    def deliver(result: Message) -> None:
        # The loop may have been closed.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(resolve, result)

    correlation_id = step.stream.send(step.message, deliver)
    timer = loop.call_later(step.timeout, lambda: resolve(step.timed_out()))
    try:
        return await reply
    finally:
        timer.cancel()
        step.stream.abandon(correlation_id)
