"""The consistency tokens that a client has seen.

Only a node can verify a token, but its log positions are readable. They keep the set small: a token
is dropped once a verified one covers it.
"""

import base64
import re
import threading
from collections.abc import Iterable
from typing import NamedTuple

from google.protobuf.message import DecodeError

from . import _proto
from ._errors import TidegateError, invalid

STORED_MAX = 1024
_TAG_BYTES = 16
_FORMAT = re.compile(r"[\w-]{1,4096}", re.ASCII)


class _Entry(NamedTuple):
    positions: dict[tuple[str, int, int], int]
    """Empty for an unknown format."""
    is_verified: bool

    def covers(self, other: "_Entry") -> bool:
        reached = (self.positions.get(log, -1) >= index for log, index in other.positions.items())
        return bool(other.positions) and all(reached)


def _positions(token: str) -> dict[tuple[str, int, int], int]:
    try:
        payload = _proto.Token.FromString(base64.urlsafe_b64decode(token + "==")[_TAG_BYTES:])
    except (ValueError, DecodeError):
        return {}
    return {(payload.cluster, p.group, p.generation): p.index for p in payload.positions}


def split(text: str) -> tuple[str, ...]:
    """Returns the tokens in a comma-separated list."""
    if not isinstance(text, str):
        raise invalid(f"the consistency token {text!r} is not a string")
    tokens = tuple(token.strip() for token in text.split(",")) if text else ()
    if not all(map(_FORMAT.fullmatch, tokens)):
        raise TidegateError("INVALID_TOKEN", f"{text[:100]!r} is not a consistency token")
    return tokens


class TokenSet:
    """A thread-safe set of tokens. `all` is an immutable snapshot."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.all: tuple[str, ...] = ()
        self._entries: dict[str, _Entry] = {}

    def add(self, token: str, *, is_verified: bool) -> None:
        """Adds a token. A forged one must not displace others, so only a verified one can."""
        known = self._entries.get(token)
        if not token or (known and known.is_verified >= is_verified):
            return
        new = _Entry(_positions(token), is_verified)
        with self.lock:
            entries = {t: e for t, e in self._entries.items() if t != token}
            if is_verified:
                entries = {t: e for t, e in entries.items() if not new.covers(e)}
            if not any(entry.is_verified and entry.covers(new) for entry in entries.values()):
                if len(entries) >= STORED_MAX and not is_verified:
                    message = f"{STORED_MAX} tokens have been observed since the last check"
                    raise TidegateError("LIMIT_EXCEEDED", message, retryable=True)
                entries[token] = new
            self._entries, self.all = entries, tuple(entries)

    def mark_verified(self, tokens: Iterable[str]) -> None:
        for token in tokens:
            if token in self._entries:
                self.add(token, is_verified=True)

    def is_verified(self, token: str) -> bool:
        entry = self._entries.get(token)
        return entry is not None and entry.is_verified

    def discard(self, token: str) -> None:
        with self.lock:
            entries = {t: e for t, e in self._entries.items() if t != token}
            self._entries, self.all = entries, tuple(entries)
