"""Open streams count against their tenant."""

import contextlib
import queue

import pytest

from support.callers import Connection, Key, encode_request
from support.gateway import Tenant
from support.production import ONE_VOTER, production_cluster
from support.sponsors import EVERYTHING, Member, Sponsor
from support.wait import wait_until

MEMBER_STREAMS = 64
AUTHORIZE, WATCH = "DecisionService/AuthorizeStream", "PropagationService/WatchPropagation"


@pytest.fixture(scope="module")
def cluster(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        yield cluster


def open_stream(stack, caller, operation: str):
    """Returns an idle stream, or `None` if the node rejects it because of the limit."""
    if operation == AUTHORIZE:
        messages = queue.Queue()
        stack.callback(messages.put, None)
        request, metadata = iter(messages.get, None), caller.metadata(operation, None)
    else:
        request = encode_request(operation, {})
        metadata = caller.metadata(operation, request)
    stream = caller.connection.start_rpc(operation, request, metadata)
    stack.callback(stream.cancel)
    # A rejected call has only trailers.
    if stream.initial_metadata():
        return stream
    assert "too many open streams" in stream.details()
    return None


@pytest.mark.parametrize("operation", [AUTHORIZE, WATCH])
def test_open_streams_are_limited(cluster, operation):
    sponsor, connection = Sponsor(cluster), Connection(cluster, read_your_writes=False)
    users = (Member(sponsor).user(EVERYTHING), sponsor.root, Tenant(cluster).root)
    member, *others = (connection.caller(Key(*user.keys)) for user in users)
    with contextlib.ExitStack() as stack:
        stack.callback(connection.channel.close)
        held = [open_stream(stack, member, operation) for _ in range(MEMBER_STREAMS)]
        assert all(held)
        assert not open_stream(stack, member, operation)
        for caller in (*others, connection.operator):
            assert open_stream(stack, caller, operation)

        held[0].cancel()
        wait_until(lambda: open_stream(stack, member, operation), "a place is free", 15)

        request = {"target": {"access_key_id": member.key.id}, "reason": "test", "duration": "600s"}
        assert "finished" in member.stream("QuarantineService/Quarantine", **request)[-1]
