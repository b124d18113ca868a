"""A follower that speaks the stream's protocol, and keeps the entries as bytes."""

import queue

from support.callers import Caller, encode_request

FOLLOW = "FollowerService/Follow"
# The `apply_version_max` of a test follower that does not interpret the data.
ANY_APPLY_VERSION = 127
START = {"start": {"apply_version_max": ANY_APPLY_VERSION}}
# The first byte of an entry's key, and its length before the name.
USER, RESOURCE, QUARANTINE, HEAD_BYTES = 2, 20, 32, 9


class RawFollower:
    """One stream. It sends nothing unless asked to."""

    def __init__(self, caller: Caller, cursor: bytes = b""):
        self.requests: queue.Queue[bytes | None] = queue.Queue()
        # The cursor is field 2 of field 1, and the version is field 6. Lengths take one byte.
        start = bytes([18, len(cursor), *cursor, 48, ANY_APPLY_VERSION])
        assert len(start) < 128
        self.requests.put(bytes([10, len(start)]) + start)
        self.responses = caller.connection.start_rpc(
            FOLLOW, iter(self.requests.get, None), caller.metadata(FOLLOW, None)
        )
        self.state: dict[bytes, bytes] = {}
        self.entries, self.snapshots, self.checkpoint, self.revocation = [], 0, None, None

    def __enter__(self) -> "RawFollower":
        return self

    def __exit__(self, *_) -> None:
        self.responses.cancel()
        self.requests.put(None)

    def send(self, **fields) -> None:
        self.requests.put(encode_request(FOLLOW, fields))

    def update(self, acknowledge: bool = True):
        """Reads up to the next checkpoint and returns it. Raises the stream's error."""
        while True:
            response = next(self.responses)
            if response.HasField("revocation"):
                self.revocation = response.revocation
            elif response.HasField("checkpoint"):
                self.checkpoint = response.checkpoint
                if acknowledge:
                    self.send(acknowledged=self.checkpoint.sequence)
                return self.checkpoint
            if response.changes.starts_snapshot:
                self.snapshots, self.state = self.snapshots + 1, {}
            for entry in response.changes.entries:
                self.entries.append(entry)
                if entry.HasField("value"):
                    self.state[entry.key] = entry.value
                else:
                    self.state.pop(entry.key, None)

    def wait_for(self, token: str):
        """Reads until a checkpoint covers `token`, and returns that checkpoint."""
        self.send(tokens=[token])
        while token not in self.update().covered_tokens:
            pass
        return self.checkpoint

    def names(self, kind: int) -> set[str]:
        return {key[HEAD_BYTES:].decode() for key in self.state if key[0] == kind}
