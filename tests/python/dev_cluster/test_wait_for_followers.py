"""Waiting for followers and listing them, with followers that acknowledge only when told to."""

import contextlib
import hashlib
import itertools
import json
import queue
import threading
import uuid

import grpc
import pytest

from support.follower import ANY_APPLY_VERSION
from support.grpc import GrpcClient, generate_stubs
from support.wait import wait_until

pytestmark = pytest.mark.replicated(timeout_factor=1)


FOLLOW = "/tidegate.follower.v1.FollowerService/Follow"
PROPAGATION = "/tidegate.propagation.v1.PropagationService/"


@pytest.fixture(scope="module", autouse=True)
def stubs(protos):
    generate_stubs(protos)


class Follower:
    """One stream. It acknowledges every checkpoint while `running` is set."""

    def __init__(self, profile: dict, node: str, secret: str):
        from tidegate.follower.v1 import follower_pb2

        self.secret, self.request = secret, follower_pb2.FollowRequest
        self.id = hashlib.sha256(secret.encode()).hexdigest()[:32]
        self.outgoing, self.running = queue.Queue(), threading.Event()
        self.running.set()
        start = {"name": "shop", "id": secret, "apply_version_max": ANY_APPLY_VERSION}
        self.outgoing.put(self.request(start=start))
        client = GrpcClient(profile, node)
        method = client.channel.stream_stream(
            FOLLOW, self.request.SerializeToString, follower_pb2.FollowResponse.FromString
        )
        metadata = client.signer.metadata(FOLLOW, None)
        self.channel = client.channel
        self.responses = method(self.requests(), metadata=metadata)
        self.acknowledge(next(r for r in self.responses if r.HasField("checkpoint")))
        threading.Thread(target=self.run, daemon=True).start()

    def requests(self):
        for ping in itertools.count(1):
            try:
                request = self.outgoing.get(timeout=0.5)
            except queue.Empty:
                request = self.request(ping=ping)
            if request is None:
                return
            yield request

    def acknowledge(self, response) -> None:
        self.outgoing.put(self.request(acknowledged=response.checkpoint.sequence))

    def run(self) -> None:
        with contextlib.suppress(grpc.RpcError):
            for response in self.responses:
                if response.HasField("checkpoint") and self.running.wait():
                    self.acknowledge(response)

    def close(self) -> None:
        self.responses.cancel()
        self.outgoing.put(None)
        self.running.set()


@pytest.fixture
def follow(cluster):
    with contextlib.ExitStack() as stack:

        def start(node: str, secret: str | None = None, profile=cluster.profile) -> Follower:
            follower = Follower(profile, node, secret or uuid.uuid4().hex)
            return stack.enter_context(contextlib.closing(follower))

        yield start


def create_user(cluster) -> dict:
    created = cluster.tidegate("user", "create", uuid.uuid4().hex, "-o", "json")
    return json.loads(created.stdout)


def write(cluster) -> str:
    return create_user(cluster)["metadata"]["token"]


def wait(profile: dict, token: str, seconds: int, **followers):
    """Yields the events of a wait at n1."""
    from tidegate.propagation.v1 import propagation_pb2 as pb

    request = pb.WaitForPropagationRequest(
        token=token, scope={"followers": followers}, timeout={"seconds": seconds}
    )
    client = GrpcClient(profile, "n1")
    yield from client.stream(
        PROPAGATION + "WaitForPropagation", request, pb.WaitForPropagationResponse
    )


def listed(profile: dict, **fields) -> dict:
    from tidegate.propagation.v1 import propagation_pb2 as pb

    request = pb.ListFollowersRequest(**fields)
    client = GrpcClient(profile, "n2")
    response = client.call(PROPAGATION + "ListFollowers", request, pb.ListFollowersResponse)
    return {follower.follower_id: follower for follower in response.followers}


def test_wait_ends_when_a_follower_at_another_node_confirms(cluster, follow):
    follower = follow("n4")
    follower.running.clear()
    token = write(cluster)
    cluster.tidegate("wait", token)
    late = cluster.tidegate("wait", token, "--scope", "followers", "--timeout", "1s", code=3)
    assert f"follower {follower.id} (shop, " in late.stdout
    behind = wait_until(lambda: listed(cluster.profile).get(follower.id), "it is listed")
    assert (behind.node, behind.name) == ("n4", "shop") and behind.lag.ToNanoseconds() > 0

    follower.running.set()
    done = cluster.tidegate("wait", token, "--scope", "followers")
    assert f"follower {follower.id} (shop, at n4)" in done.stdout
    assert follower.id in cluster.tidegate("propagation", "followers", code=None).stdout


def test_follower_that_moves_during_the_wait_is_not_missed(cluster, follow):
    first = follow("n4")
    first.running.clear()
    events = wait(cluster.profile, write(cluster), 30)
    assert not next(e.follower for e in events if e.follower.follower_id == first.id).reached
    first.close()
    wait_until(lambda: first.id not in listed(cluster.profile), "the stream is closed")
    follow("n3", first.secret)
    *_, last = events
    assert last.finished.covered
    assert [(f.node, f.reached) for f in last.finished.followers if f.follower_id == first.id] == [
        ("n3", True)
    ]


def test_a_follower_cannot_confirm_for_another(cluster, follow):
    victim = follow("n4")
    victim.close()
    wait_until(lambda: victim.id not in listed(cluster.profile), "the stream is closed")
    token, impostor = write(cluster), follow("n1", victim.id)
    cluster.tidegate("wait", token, "--scope", "followers")
    *_, last = wait(cluster.profile, token, 1, follower_ids=[victim.id])
    reached = {follower.follower_id: follower.reached for follower in last.finished.followers}
    assert (reached[victim.id], reached[impostor.id]) == (False, True)
    assert not last.finished.covered


def test_quarantine_waits_for_followers(cluster, follow):
    follower, arn = follow("n5"), create_user(cluster)["user"]["arn"]
    add = ["quarantine", "add", arn, "--reason", "test", "--wait=followers"]
    assert f"follower {follower.id} (shop, at n5)" in cluster.tidegate(*add).stdout
    follower.running.clear()
    late = cluster.tidegate(*add, "--timeout", "1s", code=3)
    assert "not yet propagated to:" in late.stdout


def test_tenants_see_only_their_own_followers(cluster, follow):
    account, (key, secret) = cluster.create_account("tenant")
    tenant = cluster.profile | {"access_key_id": key, "secret_access_key": secret}
    ours, theirs = follow("n1"), follow("n3", profile=tenant)
    ours.running.clear()
    wait_until(lambda: list(listed(tenant)) == [theirs.id], "the tenant's follower is listed")
    assert theirs.id not in listed(cluster.profile)
    wait_until(lambda: theirs.id in listed(cluster.profile, account_id=account), "operators see it")

    token, operator = write(cluster), "000000000001"
    *_, last = wait(tenant, token, 30)
    assert last.finished.covered
    assert [follower.follower_id for follower in last.finished.followers] == [theirs.id]
    for call in (
        lambda: listed(tenant, account_id=operator),
        lambda: list(wait(tenant, token, 1, account_id=operator)),
    ):
        with pytest.raises(grpc.RpcError) as raised:
            call()
        assert raised.value.code() == grpc.StatusCode.PERMISSION_DENIED


def test_followers_of_an_unreachable_node_are_unknown(cluster):
    token = write(cluster)
    cluster.tidegate("wait", token)
    cluster.tidegate("cluster", "partition", "ap-southeast-2")
    try:
        listing = cluster.tidegate("propagation", "followers", "--at", "n1", "-o", "json", code=3)
        assert "n5" in json.loads(listing.stdout)["unreachable_nodes"]
        *_, last = wait(cluster.profile, token, 1)
        assert not last.finished.covered
        assert "n5" in last.finished.missing and "n5" not in last.finished.reached
    finally:
        cluster.tidegate("cluster", "heal")
