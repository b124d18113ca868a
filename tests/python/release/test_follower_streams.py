"""The stream to followers under load: timeouts, large snapshots and migrations."""

import concurrent.futures
import contextlib
import socket
import ssl
import threading
import time

import grpc
import pytest

from support.aws import READ_POLICY_JSON
from support.bulk import call_all
from support.callers import (
    Caller,
    Connection,
    encode_request,
    grpc_error,
    policy_document,
    rpc_path,
)
from support.escalation import Environment
from support.follower import FOLLOW, START, USER, RawFollower
from support.wait import wait_until


@pytest.mark.timing
def test_a_stalled_follower_is_disconnected_and_its_uses_count(cluster):
    root, _ = Connection(cluster).create_account("slow")
    ada = root.call_ok("iam CreateUser", UserName="ada")["User"]
    root.call_ok(
        "iam PutUserPolicy", UserName="ada", PolicyName="p", PolicyDocument=READ_POLICY_JSON
    )
    with RawFollower(root) as silent, RawFollower(root) as unacknowledged:
        silent.update()
        unacknowledged.update(acknowledge=False)
        started = time.monotonic()
        silent.send(uses=[{"entity_id": ada["UserId"], "service": "s3"}])
        for ping in range(1, 25):
            unacknowledged.send(ping=ping)
            time.sleep(1)
        for follower in (unacknowledged, silent):
            with pytest.raises(grpc.RpcError) as error:
                follower.update()
            assert grpc_error(error.value).code == "OVERLOADED"
        assert 29 < time.monotonic() - started < 45

    def is_used() -> bool:
        time.sleep(2)
        job = root.call_ok("iam GenerateServiceLastAccessedDetails", Arn=ada["Arn"])["JobId"]
        report = root.call_ok("iam GetServiceLastAccessedDetails", JobId=job)
        return any("LastAuthenticated" in service for service in report["ServicesLastAccessed"])

    wait_until(is_used, "the use is in last-used data")


def open_unread_streams(caller: Caller, count: int) -> threading.Thread:
    """Opens streams with a flow control window of zero. The thread ends with their connection."""

    def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
        return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload

    def literal(text: str) -> bytes:
        assert len(text) < 255 + 127 * 128
        high, low = divmod(len(text) - 127, 128)
        length = [len(text)] if high < 0 else [127, low | 128, high] if high else [127, low]
        return bytes(length) + text.encode()

    host, port = caller.connection.host.split(":")
    context = ssl.create_default_context(cafile=caller.connection.cluster.profile["ca"])
    context.set_alpn_protocols(["h2"])
    tls = context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host)
    tls.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, bytes([0, 4, 0, 0, 0, 0])))
    headers = [(":method", "POST"), (":scheme", "https"), (":path", rpc_path(FOLLOW))]
    headers += [(":authority", caller.connection.host), ("content-type", "application/grpc")]
    start = encode_request(FOLLOW, START)
    for stream in range(1, 2 * count, 2):
        fields = headers + caller.metadata(FOLLOW, None)
        block = b"".join(b"\0" + literal(name) + literal(value) for name, value in fields)
        tls.sendall(
            frame(1, 4, stream, block) + frame(0, 0, stream, len(start).to_bytes(5) + start)
        )

    def answer_pings() -> None:
        with contextlib.suppress(OSError), tls, tls.makefile("rb") as frames:
            while head := frames.read(9):
                payload = frames.read(int.from_bytes(head[:3]))
                if head[3:5] == bytes([6, 0]):
                    tls.sendall(frame(6, 1, 0, payload))

    thread = threading.Thread(target=answer_pings, daemon=True)
    thread.start()
    return thread


def test_a_revoked_follower_that_reads_nothing_loses_its_slots(cluster):
    env = Environment(Connection(cluster), "grpc")
    root, _ = env.member_account()
    eve = env.member_user(root, {"Action": "tidegate:Follow"})

    def count() -> int:
        listed = root.call_ok("PropagationService/ListFollowers", page_size=1000)
        return len(listed.get("followers", []))

    connection = open_unread_streams(eve, 256)
    wait_until(lambda: count() == 256, "the streams are open")
    assert root.call(FOLLOW, START).code == "OVERLOADED"
    root.call_ok("iam DeleteAccessKey", UserName=eve.name, AccessKeyId=eve.key.id)
    wait_until(lambda: not connection.is_alive(), "the node closes the connection")
    wait_until(lambda: root.call(FOLLOW, START).ok, "a slot is free")


def test_reported_uses_cannot_fill_the_table_of_other_accounts(cluster):
    env = Environment(Connection(cluster), "grpc")
    attacker, victim = env.member_account()[0], env.member_account()[0]
    ada = env.member_user(victim, {"Action": "s3:*"})
    ada_id = victim.call_ok("iam GetUser", UserName=ada.name)["User"]["UserId"]
    with RawFollower(attacker) as flood, RawFollower(victim) as honest:
        for ping in range(1, 68):
            flood.send(ping=ping, uses=[{"service": f"s3:{ping}.{n}"} for n in range(1000)])
        while flood.update().ping < ping:
            pass
        honest.send(ping=1, uses=[{"entity_id": ada_id, "service": "s3"}])
        while honest.update().ping < 1:
            pass

    def is_used() -> bool:
        job = victim.call_ok("iam GenerateServiceLastAccessedDetails", Arn=ada.arn)["JobId"]
        report = victim.call_ok("iam GetServiceLastAccessedDetails", JobId=job)
        return any("LastAuthenticated" in service for service in report["ServicesLastAccessed"])

    wait_until(is_used, "the use is in last-used data")


def test_deltas_during_writes_equal_a_snapshot(cluster):
    connection = Connection(cluster)
    root, replica = connection.operator, connection.at("n4").operator
    # The padding makes the snapshot span several messages.
    document = policy_document({"Action": "s3:*"}).replace("{", "{" + " " * 4_000)
    users = [{"UserName": f"u{number}"} for number in range(150)]
    policies = [user | {"PolicyName": "Own"} for user in users]

    def write() -> str:
        call_all(cluster, "CreateUser", users)
        call_all(cluster, "PutUserPolicy", [p | {"PolicyDocument": document} for p in policies])
        call_all(cluster, "DeleteUserPolicy", policies[:30])
        call_all(cluster, "DeleteUser", users[:30])
        return root.call("iam CreateUser", {"UserName": "last"}).token

    state, cursor, snapshots = {}, b"", 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writes, is_last = pool.submit(write), False
        while not is_last:
            is_last = writes.done()
            for caller in (root, replica):
                with RawFollower(caller, cursor) as follower:
                    follower.state = state
                    try:
                        for ping in range(1, 4):
                            cursor = follower.update().cursor
                            follower.send(ping=ping)
                        if is_last:
                            follower.wait_for(writes.result())
                    except grpc.RpcError as error:
                        assert grpc_error(error).code == "NOT_YET_PROPAGATED"
                state, snapshots = follower.state, snapshots + follower.snapshots
    with RawFollower(replica) as fresh:
        fresh.update()
        fresh.wait_for(writes.result())
    assert (snapshots, len(fresh.names(USER))) == (1, 121)
    assert state == fresh.state


def test_a_stream_outlasts_a_migration_but_not_its_account(cluster):
    env = Environment(Connection(cluster), "grpc")
    root, account = env.member_account()
    root.call_ok("iam CreateUser", UserName="before")
    destination = env.other_raft_group(account)
    with RawFollower(root) as follower:
        follower.update()
        env.root.call_ok("MembershipService/MigrateAccount", account_id=account, group=destination)
        while follower.snapshots < 2:
            follower.update()
        wait_until(lambda: root.call("iam CreateUser", {"UserName": "after"}).ok, "writes resume")
        follower.wait_for(root.call("iam DeleteUser", {"UserName": "before"}).token)
        assert (follower.snapshots, follower.names(USER)) == (2, {"after"})

        # Writes resume before the source group has released the account.
        def is_deleted() -> bool:
            response = env.root.call("AccountService/DeleteAccount", {"account_id": account})
            assert response.ok or "migration has finished" in str(response), response
            return response.ok

        wait_until(is_deleted, "the migration has finished")
        with pytest.raises(grpc.RpcError):
            while True:
                follower.update()
    assert follower.revocation
