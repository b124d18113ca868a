"""Failover and consistency, shared by the blocking and the asyncio client.

Each operation is a generator. It yields the steps that have to wait, and the client performs them.
"""

import contextlib
import functools
import math
import os
import random
import threading
import time
import weakref
from collections.abc import Callable, Generator, Iterable, Sequence
from datetime import timedelta
from typing import Any, NamedTuple, Protocol, TypeAlias, TypeVar

from . import _proto, _tokens
from ._agent import AgentToken
from ._changes import AppliedChangeSet, to_applied
from ._errors import TidegateError, invalid
from ._plan import Plan, to_plan
from ._proto import Message, Method
from ._request import AtLeast, Consistency, Request, to_absent_keys, to_consistency, to_request
from ._results import Decision, Explanation, Failure, error_of, to_decision, to_result
from ._transport import Callback, Node, Signer

# Errors of one node, which are retried on the others until the deadline.
NODE_ERRORS = {
    "ACCOUNT_FENCED",
    "DEADLINE_EXCEEDED",
    "DISK_FULL",
    "NO_QUORUM",
    "NOT_READY",
    "NOT_YET_PROPAGATED",
    "OVERLOADED",
    "TOO_STALE",
    "UNAVAILABLE",
    "UNKNOWN_OUTCOME",
}
# Errors after which a write may have taken effect.
_AMBIGUOUS_ERRORS = {"DEADLINE_EXCEEDED", "NOT_YET_PROPAGATED", "UNAVAILABLE", "UNKNOWN_OUTCOME"}
# Errors that another node or new credentials may resolve. They get one round of retries.
CALLER_ERRORS = {
    "ACCOUNT_NOT_FOUND",
    "EXPIRED_TOKEN",
    "INVALID_CLIENT_TOKEN_ID",
    "SESSION_REVOKED",
}
TOKEN_ERRORS = {"INVALID_TOKEN", "POSITION_DROPPED"}
HEADER_TOKENS_MAX = 32
# A message over the node's size limit would end the stream, so large ones get their own call.
_STREAM_BYTES_MAX = 32 << 10
# After a failover, the first endpoint is probed at this interval, in seconds.
FAILBACK_INTERVAL = 10.0
# The longest first attempt, in seconds, if there are other nodes to try.
_READ_ATTEMPT_MAX = 1.0
_WRITE_ATTEMPT_MAX = 5.0


class Responder(Protocol):
    """A stream that passes each response to a callback."""

    address: str

    def send(self, message: Message, callback: Callback) -> int: ...

    def abandon(self, correlation_id: int) -> None: ...


class Exchange(NamedTuple):
    """A message to send on a stream, and the time to wait for its response."""

    stream: Responder
    message: Message
    timeout: float

    def timed_out(self) -> TidegateError:
        message = f"{self.stream.address} did not respond in time; it may be down or lagging"
        return TidegateError("DEADLINE_EXCEEDED", message, retryable=True)


class Blocking(NamedTuple):
    """A function that blocks, and the `time.monotonic()` by which it must return."""

    function: Callable[[], Any]
    deadline: float


T = TypeVar("T")
# A float is a pause in seconds.
Wait: TypeAlias = Exchange | Blocking | float
Operation: TypeAlias = Generator[Wait, Any, T]
Attempt: TypeAlias = Callable[[Node, tuple[str, ...], float], Operation[T]]


def check_timeout(timeout: float) -> float:
    if not isinstance(timeout, int | float) or not 0 < timeout <= 86_400:
        raise invalid(f"the timeout {timeout!r} is not a number of seconds between 0 and one day")
    return timeout


class Core:
    """The nodes and tokens of a client."""

    def __init__(
        self,
        addresses: Sequence[str],
        ca: bytes | None,
        signer: Signer | AgentToken,
        consistency: Consistency,
        timeout: float,
    ) -> None:
        to_consistency(consistency)
        self.tokens = _tokens.TokenSet()
        self._addresses, self._ca, self._signer = addresses, ca, signer
        self._consistency, self.timeout = consistency, check_timeout(timeout)
        self.current, self._next_probe = 0, 0.0
        self._create_nodes()
        _CORES.add(self)

    def _create_nodes(self) -> None:
        self._lock_type = threading.Lock
        self._nodes = [Node(a, self._ca, self._signer) for a in self._addresses]
        self.close = weakref.finalize(self, _close_all, self._nodes)

    def reset(self) -> None:
        """Replaces the connections and locks, after a fork or after monkey-patching.

        Their threads do not exist in a child process, and a real lock would block all greenlets.
        """
        self.tokens.lock = threading.Lock()
        if isinstance(self._signer, Signer):
            self._signer.lock = threading.Lock()
        if self.close.detach():
            _INHERITED.extend(self._nodes)
            self._create_nodes()

    def nodes(self) -> list[Node]:
        # `gunicorn --preload` patches a worker after the application has created its client.
        if self._lock_type is not threading.Lock:
            self.reset()
        return self._nodes

    def require_nodes(self, feature: str) -> None:
        if isinstance(self._signer, AgentToken):
            raise invalid(f"{feature} needs endpoints and AWS credentials; an agent only decides")

    def check(self, action: str, resource: str, options: dict[str, Any]) -> Operation[Decision]:
        consistency, timeout = options.pop("consistency", None), options.pop("timeout", None)
        request = to_request(action, resource, **options)
        if request.ByteSize() > _STREAM_BYTES_MAX:
            message = _proto.AUTHORIZE.request(request=request)
            response = yield from self._read(_proto.AUTHORIZE, message, consistency, timeout)
            return to_decision(response)
        mode, extra = self._requirements(consistency)
        attempt = functools.partial(self._check_on, request, mode)
        return (yield from self._with_failover(attempt, extra, timeout))

    def check_batch(
        self, requests: Iterable[Request], consistency: Consistency | None, timeout: float | None
    ) -> Operation[list[Decision | Failure]]:
        messages = [to_request(r.action, r.resource, **r.fields) for r in requests]
        batch = _proto.BATCH.request(requests=messages)
        response = yield from self._read(_proto.BATCH, batch, consistency, timeout)
        if len(response.decisions) != len(messages):
            raise TidegateError("INTERNAL", "the response has the wrong number of decisions")
        return [to_result(d, response.consistency_metadata) for d in response.decisions]

    def explain(
        self, action: str, resource: str, options: dict[str, Any]
    ) -> Operation[Explanation]:
        response = yield from self._read_one(_proto.EXPLAIN, action, resource, options)
        return Explanation(to_decision(response), response.text, tuple(response.missing_keys))

    def plan(self, action: str, prefix: str, options: dict[str, Any]) -> Operation[Plan]:
        absent = to_absent_keys(options.pop("absent_keys", ()))
        read = self._read_one(_proto.PLAN, action, prefix, options, absent_keys=absent)
        return to_plan((yield from read))

    def wait(
        self, token: str | None, region: str | None, followers: bool, timeout: float
    ) -> Operation[None]:
        if region and followers:
            raise ValueError("a wait for followers includes all nodes, so it cannot have a region")
        deadline = time.monotonic() + check_timeout(timeout)

        def attempt(token: str, node: Node, *_: object) -> Operation[Message]:
            remaining = max(deadline - time.monotonic(), 0.001)
            scope: dict[str, object] | None = {"region": region} if region else None
            if followers:
                scope = {"followers": {}}
            request = _proto.WAIT.request(token=token, scope=scope)
            # Leaves the node time to report which nodes are missing.
            request.timeout.FromTimedelta(timedelta(seconds=remaining * 0.9))
            response, _joined = yield Blocking(
                lambda: node.call(_proto.WAIT, request, (), deadline - time.monotonic()), deadline
            )
            return response.finished

        for part in self.tokens.all if token is None else _tokens.split(token):
            remaining = max(deadline - time.monotonic(), 0.001)
            result = yield from self._with_failover(functools.partial(attempt, part), (), remaining)
            if not result.covered:
                behind = [f.name or f.follower_id for f in result.followers if not f.reached]
                missing = [*result.missing, *(f"follower {name}" for name in behind)]
                message = f"the change has not reached {', '.join(missing) or 'every node'}"
                raise TidegateError("NOT_YET_PROPAGATED", message, retryable=True)

    def apply(self, request: Message, timeout: float) -> Operation[AppliedChangeSet]:
        """Sends a change set. All attempts have its request ID, so it takes effect at most once."""
        self.require_nodes("a change set")
        is_in_doubt = False

        def call(node: Node, tokens: tuple[str, ...], deadline: float) -> Message:
            sent = tokens[-HEADER_TOKENS_MAX:]
            response, joined = node.call(_proto.APPLY, request, sent, deadline - time.monotonic())
            self.tokens.add(response.metadata.token, is_verified=True)
            self.tokens.add(joined, is_verified=True)
            return response

        def attempt(node: Node, tokens: tuple[str, ...], timeout: float) -> Operation[Message]:
            nonlocal is_in_doubt
            deadline = time.monotonic() + timeout
            try:
                return (yield Blocking(functools.partial(call, node, tokens, deadline), deadline))
            except TidegateError as error:
                is_in_doubt |= error.reason in _AMBIGUOUS_ERRORS
                raise

        try:
            response = yield from self._with_failover(attempt, (), timeout, _WRITE_ATTEMPT_MAX)
        except TidegateError as error:
            error.outcome_unknown = is_in_doubt and not request.dry_run
            error.request_id = request.request_id
            raise
        return to_applied(response)

    def _requirements(self, level: Consistency | None) -> tuple[Message | None, tuple[str, ...]]:
        level = self._consistency if level is None else level
        return to_consistency(level), _tokens.split(level.token) if isinstance(
            level, AtLeast
        ) else ()

    def _check_on(
        self, request: Message, mode: Message, node: Node, tokens: tuple[str, ...], timeout: float
    ) -> Operation[Decision]:
        stream = node.stream()
        message = _proto.STREAM.request(request=request, consistency=mode)
        needed = [token for token in tokens if token not in stream.reached]
        if needed and mode is None:
            message.consistency.at_least_as_fresh.tokens.extend(needed)
        elif needed:
            # A message has only one consistency mode, so an empty one waits for the tokens first.
            start = time.monotonic()
            barrier = _proto.STREAM.request(consistency={"at_least_as_fresh": {"tokens": needed}})
            response = yield Exchange(stream, barrier, timeout)
            if not response.HasField("consistency_metadata"):
                raise error_of(response.decision)
            timeout -= time.monotonic() - start
        response = yield Exchange(stream, message, timeout)
        token = response.consistency_metadata.token
        if token and (needed or token not in stream.reached):
            self.tokens.add(token, is_verified=True)
            self.tokens.mark_verified(needed)
            stream.reached = frozenset((token, *tokens))
        return to_decision(response)

    def _read_one(
        self, method: Method, action: str, resource: str, options: dict[str, Any], **fields: Any
    ) -> Operation[Message]:
        consistency, timeout = options.pop("consistency", None), options.pop("timeout", None)
        message = method.request(request=to_request(action, resource, **options), **fields)
        return self._read(method, message, consistency, timeout)

    def _read(
        self, method: Method, message: Message, level: Consistency | None, timeout: float | None
    ) -> Operation[Message]:
        mode, extra = self._requirements(level)
        if mode is not None:
            message.consistency.CopyFrom(mode)

        def call(node: Node, tokens: tuple[str, ...], deadline: float) -> Message:
            rest = tokens
            while len(rest) > HEADER_TOKENS_MAX:
                first, rest = rest[:HEADER_TOKENS_MAX], rest[HEADER_TOKENS_MAX:]
                if not (joined := _reach(node, first, deadline - time.monotonic())):
                    raise TidegateError("LIMIT_EXCEEDED", "the tokens span too many Raft groups")
                rest = (joined, *rest)
            response, joined = node.call(method, message, rest, deadline - time.monotonic())
            self.tokens.add(response.consistency_metadata.token, is_verified=True)
            self.tokens.add(joined, is_verified=True)
            self.tokens.mark_verified(tokens)
            return response

        def attempt(node: Node, tokens: tuple[str, ...], timeout: float) -> Operation[Message]:
            deadline = time.monotonic() + timeout
            return (yield Blocking(functools.partial(call, node, tokens, deadline), deadline))

        return self._with_failover(attempt, extra, timeout)

    def _with_failover(
        self,
        attempt: Attempt[T],
        extra_tokens: tuple[str, ...],
        timeout: float | None,
        attempt_max: float = _READ_ATTEMPT_MAX,
    ) -> Operation[T]:
        """Runs `attempt` on one node after another, until it succeeds or the deadline passes."""
        remaining = self.timeout if timeout is None else check_timeout(timeout)
        now, count = time.monotonic(), len(self.nodes())
        deadline = now + remaining
        # A hung or lagging node gets only part of the time. The share doubles after each timeout,
        # so that a slow request still completes.
        share = math.inf if count == 1 else min(max(remaining / 8, 0.05), attempt_max)
        index, failures = self.current, 0
        if index and now > self._next_probe:
            self._probe_first_node()
        while True:
            node, tokens = self._nodes[index], self.tokens.all
            try:
                return (yield from attempt(node, tokens + extra_tokens, min(share, remaining)))
            except TidegateError as caught:
                error = caught
            failures += 1
            if error.reason in TOKEN_ERRORS:
                drop = functools.partial(self.drop_rejected, node, tokens, deadline)
                if not (yield Blocking(drop, deadline)):
                    raise error
            elif error.reason in NODE_ERRORS or (
                error.reason in CALLER_ERRORS and failures <= count
            ):
                if self.current == index:
                    self.current = (index + 1) % count
                    self._next_probe = time.monotonic() + FAILBACK_INTERVAL
                index = (index + 1) % count
            else:
                raise error
            if error.reason == "DEADLINE_EXCEEDED":
                share *= 2
            if failures % count == 0:
                pause = min(0.01 * 2 ** min(failures // count, 6), 0.5) * random.uniform(0.5, 1)
                if time.monotonic() + pause >= deadline:
                    raise error
                yield pause
            if (remaining := deadline - time.monotonic()) <= 0:
                raise error

    def _probe_first_node(self) -> None:
        """Returns to the first endpoint if it responds and has caught up. Does not wait."""
        self._next_probe = time.monotonic() + FAILBACK_INTERVAL

        def on_response(response: Message) -> None:
            if not isinstance(response, TidegateError) and response.consistency_metadata.token:
                self.current = 0

        consistency = {"at_least_as_fresh": {"tokens": self.tokens.all}}
        with contextlib.suppress(TidegateError):
            self._nodes[0].stream().send(
                _proto.STREAM.request(consistency=consistency), on_response
            )

    def drop_rejected(self, node: Node, tokens: tuple[str, ...], deadline: float) -> bool:
        """Drops the tokens that can never be satisfied. Returns whether to retry the call.

        A token that was valid has outlived its key or its cluster, which the caller need not know.
        A lost write, or a token that was never valid, is reported.
        """
        harmless = []
        for token in tokens:
            try:
                _reach(node, (token,), min(deadline - time.monotonic(), 1.0))
            except TidegateError as error:
                if error.reason in TOKEN_ERRORS:
                    is_lost = error.reason == "POSITION_DROPPED"
                    harmless.append(not is_lost and self.tokens.is_verified(token))
                    self.tokens.discard(token)
        return bool(harmless) and all(harmless)


def _reach(node: Node, tokens: Sequence[str], timeout: float) -> str:
    """Waits until a node has reached `tokens`, and returns their join."""
    return node.call(_proto.BATCH, _proto.BATCH.request(), tokens, timeout)[1]


def _close_all(nodes: list[Node]) -> None:
    for node in nodes:
        node.close()


def _after_fork() -> None:
    for core in _CORES:
        core.reset()


_CORES: weakref.WeakSet[Core] = weakref.WeakSet()
# The parent's connections. A child keeps them alive, because closing them would affect the parent.
_INHERITED: list[Node] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
