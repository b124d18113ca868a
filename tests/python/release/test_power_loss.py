"""A voter whose log survived a power loss, but whose state did not."""

import signal
import struct
import tomllib
import zlib
from collections.abc import Iterator

from botocore.exceptions import ClientError

from support.production import THREE_VOTERS, production_cluster
from support.wait import wait_until

# The magic number, and the frame with the length of the previous journal.
HEADER_BYTES = 8 + 16
PUT, LOG_TREE = 1, 4


def log_rows(journal: bytes) -> Iterator[tuple[int, int]]:
    """Yields the start of the frame and the end of the row for each Raft log entry."""
    frame = HEADER_BYTES
    # Zeros follow the last frame.
    while any(journal[frame : frame + 4]):
        at = frame + 8
        end = at + struct.unpack_from("<I", journal, frame)[0]
        while at < end:
            kind, key_length, tree = struct.unpack_from("<BIB", journal, at)
            at += 5 + key_length
            if kind == PUT:
                at += 4 + struct.unpack_from("<I", journal, at)[0]
                if tree == LOG_TREE:
                    yield frame, at
        frame = end


def lose_power(cluster, node: int, entry: bytes) -> None:
    """Cuts a stopped node's journal after the last log entry that contains `entry`."""
    (path,) = cluster.node_dir(node).rglob("journal-*")
    journal = path.read_bytes()
    frame, end = [(a, b) for a, b in log_rows(journal) if entry in journal[a:b]][-1]
    body = journal[frame + 8 : end]
    number = int(path.name.removeprefix("journal-"))
    checksum = zlib.crc32(struct.pack("<QQ", number, frame) + body)
    path.write_bytes(journal[:frame] + struct.pack("<II", len(body), checksum) + body)
    # The last sync ended there: a version, and a `Position` message with three fixed-size fields.
    synced = struct.pack("<BBQBQBI", 1, 0x09, number, 0x11, end, 0x1D, checksum)
    path.with_name("SYNCED").write_bytes(struct.pack(">I", zlib.crc32(synced)) + synced)


def test_deleted_key_stays_deleted_through_a_recovery(tidegate):
    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        profile = cluster.folder / "ada.toml"
        cluster.tidegate("user", "create", "ada")
        cluster.tidegate("key", "create", "ada", "--wait", "--save-profile", profile)
        key = tomllib.loads(profile.read_text())
        keys = key["access_key_id"], key["secret_access_key"]

        def use_key() -> str:
            try:
                return cluster.client("sts", 1, keys=keys).get_caller_identity()["Arn"]
            except ClientError as error:
                return error.response["Error"]["Code"]

        def is_waiting() -> bool:
            return "is waiting for a leader" in cluster.get(1, "/readyz")[1]

        assert use_key().endswith(":user/ada")
        cluster.client("iam", 1).delete_access_key(UserName="ada", AccessKeyId=keys[0])
        assert use_key() == "InvalidClientTokenId"
        cluster.kill()
        lose_power(cluster, 1, keys[0].encode())

        # A clean shutdown in between does not make the state any newer.
        for stop in (signal.SIGTERM, None):
            cluster.start(1, wait=False)
            wait_until(is_waiting, "n1 to wait for a leader")
            assert use_key() == "ServiceUnavailable"
            if stop:
                cluster.stop(1, number=stop)

        assert "--recovery-key" in cluster.tidegate("doctor", "--timeout", "2s", code=None).stdout
        recovery_key = cluster.safe / "recovery.pem"
        cluster.tidegate(
            "--at", "n1", "cluster", "recover", 1, "--recovery-key", recovery_key, "--yes"
        )
        cluster.wait_ready(1)
        assert use_key() == "InvalidClientTokenId"
        assert not list(cluster.node_dir(1).rglob("set-aside"))
