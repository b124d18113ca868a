"""The stream to followers under load: timeouts, large snapshots and migrations."""

import concurrent.futures
import time

import grpc
import pytest

from support.aws import READ_POLICY_JSON
from support.bulk import call_all
from support.callers import Connection, grpc_error, policy_document
from support.escalation import Environment
from support.follower import USER, RawFollower
from support.wait import wait_until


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
        env.root.call_ok("AccountService/DeleteAccount", account_id=account)
        with pytest.raises(grpc.RpcError):
            while True:
                follower.update()
    assert follower.revocation
