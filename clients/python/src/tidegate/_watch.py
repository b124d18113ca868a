"""Reconnection of a watch, shared by the blocking and the asyncio client."""

import contextlib
import functools
import random
import threading
import time

from . import _proto
from ._changes import Checkpoint, WatchEvent, to_event
from ._core import (
    CALLER_ERRORS,
    HEADER_TOKENS_MAX,
    NODE_ERRORS,
    TOKEN_ERRORS,
    Blocking,
    Core,
    Exchange,
    Operation,
)
from ._errors import TidegateError, invalid
from ._proto import Message
from ._transport import Callback, Node

# A node sends a checkpoint at least every five seconds.
SILENCE_MAX = 10.0
# Errors that end the watch once every node has had the chance to respond differently.
_REJECTIONS = (
    CALLER_ERRORS | TOKEN_ERRORS | {"INTERNAL", "REQUEST_TIME_TOO_SKEWED", "UNIMPLEMENTED"}
)


class Feed:
    """One `Watch` call. A thread opens it, and stays one message ahead of the application.

    A message remains here until `advance`, so that a canceled wait does not lose it.
    """

    def __init__(self, node: Node, request: Message, tokens: tuple[str, ...]) -> None:
        self.node, self.address, self.tokens = node, node.address, tokens
        self.deadline = time.monotonic() + SILENCE_MAX
        self._changed = threading.Condition()
        self._result: Message | TidegateError | None = None
        self._callback: Callback | None = None
        self._call: Message = None
        self._is_closed = False
        threading.Thread(target=self._run, args=(request,), name="tidegate", daemon=True).start()

    def send(self, message: None, callback: Callback) -> int:
        """Passes the next message, or the error that ended the call, to `callback`."""
        with self._changed:
            self._callback = callback
            if self._result is not None:
                callback(self._result)
        return 0

    def abandon(self, correlation_id: int) -> None:
        with self._changed:
            self._callback = None

    def advance(self) -> None:
        with self._changed:
            self.deadline = time.monotonic() + SILENCE_MAX
            if not self._is_closed:
                self._result = None
            self._changed.notify()

    def close(self) -> None:
        with self._changed:
            self._publish(TidegateError("CLOSED", "the watch is closed"))
            self._is_closed = True
            self._changed.notify()
            call = self._call
        if call is not None:
            call.cancel()

    def _publish(self, result: Message | TidegateError) -> None:
        with self._changed:
            if not self._is_closed:
                self._result = result
                if self._callback:
                    self._callback(result)

    def _run(self, request: Message) -> None:
        channel = None
        try:
            payload = request.SerializeToString()
            metadata = self.node.metadata(_proto.WATCH, payload, self.tokens)
            channel = self.node.channel()
            start = channel.unary_stream(_proto.WATCH.path, None, _proto.WATCH.response.FromString)
            with self._changed:
                if self._is_closed:
                    return
                self._call = start(payload, metadata=metadata)
            for response in self._call:
                with self._changed:
                    self._publish(response)
                    self._changed.wait_for(lambda: self._result is None or self._is_closed)
            raise TidegateError("UNAVAILABLE", f"{self.address} ended the watch", retryable=True)
        except Exception as error:
            self._publish(self.node.on_failure(channel, error))


class Watcher:
    """The position of a watch, and its current call."""

    def __init__(self, core: Core, token: str, all_accounts: bool) -> None:
        core.require_nodes("a watch")
        if not isinstance(token, str):
            raise invalid(f"the watch token {token!r} is not a string")
        self.token = token
        self._core, self._all_accounts = core, all_accounts
        self._feed: Feed | None = None
        self._is_closed = False
        # Until the first event, a wrong address or CA must not look like a quiet account.
        self._has_started = False
        self._failing_since: float | None = None
        self._first_node = core.current
        self._reconnections = 0
        # Since the last checkpoint.
        self._failures = 0
        self._rejections = 0

    def close(self) -> None:
        self._is_closed = True
        if feed := self._feed:
            feed.close()

    def next(self) -> Operation[WatchEvent | None]:
        """Returns the next event, or `None` once the watch is closed."""
        while not self._is_closed:
            if (feed := self._feed) is None:
                self._feed = self._open()
                continue
            try:
                response = yield Exchange(feed, None, feed.deadline - time.monotonic())
            except TidegateError as error:
                yield from self._recover(feed, error)
                continue
            feed.advance()
            return self._consume(to_event(response))
        # Another thread may have closed the watch while this one opened a call.
        self.close()
        return None

    def _open(self) -> Feed:
        nodes = self._core.nodes()
        node = nodes[(self._first_node + self._reconnections) % len(nodes)]
        request = _proto.WATCH.request(token=self.token, all_accounts=self._all_accounts)
        return Feed(node, request, self._core.tokens.all[-HEADER_TOKENS_MAX:])

    def _consume(self, event: WatchEvent) -> WatchEvent:
        self._has_started = True
        if isinstance(event, Checkpoint):
            self.token = event.token
            self._failures = self._rejections = 0
            self._core.tokens.add(event.consistency_token, is_verified=True)
        return event

    def _recover(self, feed: Feed, error: TidegateError) -> Operation[None]:
        """Prepares to call the next node, or raises `error` if that cannot help."""
        feed.close()
        self._feed = None
        if self._is_closed:
            return
        if self._is_final(error):
            self._is_closed = True
            raise error
        self._reconnections += 1
        if error.reason in TOKEN_ERRORS:
            deadline = time.monotonic() + SILENCE_MAX
            drop = functools.partial(self._core.drop_rejected, feed.node, feed.tokens, deadline)
            with contextlib.suppress(TidegateError):
                yield Blocking(drop, deadline)
        rounds = self._failures // len(self._core.nodes())
        yield min(0.05 * 2 ** min(rounds, 5), 1.0) * random.uniform(0.5, 1)

    def _is_final(self, error: TidegateError) -> bool:
        """Counts a failure, and returns whether it ends the watch."""
        count = len(self._core.nodes())
        self._failures += 1
        if error.reason in _REJECTIONS:
            self._rejections += 1
            return self._rejections > count
        if error.reason not in NODE_ERRORS and not error.retryable:
            return True
        if self._has_started:
            return False
        if self._failing_since is None:
            self._failing_since = time.monotonic()
        is_late = time.monotonic() > self._failing_since + self._core.timeout
        return is_late and self._failures >= count
