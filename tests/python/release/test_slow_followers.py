"""Timeouts of the stream to followers, and the uses that they report."""

import time

import grpc
import pytest

from support.aws import READ_POLICY_JSON
from support.callers import Connection, grpc_error
from support.follower import RawFollower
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
