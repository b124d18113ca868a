"""Forwarding between nodes, and attacks by compromised nodes.

The order matters: the last two tests take n5 and n4 out of the module's cluster.
"""

import contextlib
import importlib
import os
import queue
import struct
import time
import tomllib

import grpc
import pytest

from support.callers import Connection
from support.escalation import ADMIN, QUARANTINE, SESSION_NAME, grpc_only
from support.escalation import protobuf_field as field
from support.grpc import generate_stubs
from support.tools import REPOSITORY
from support.wait import wait_until

pytestmark = pytest.mark.replicated


def connect(env, node: int, target: int):
    """Returns the peer API's messages, and a stub that calls `target` with `node`'s certificate."""
    data = env.cluster.data
    names = ("ca.pem", f"n{node}/node.key", f"n{node}/node.pem")
    files = [(data / name).read_bytes() for name in names]
    address = tomllib.loads((data / f"n{target}.toml").read_text())["listen"]["peer"]
    options = [("grpc.ssl_target_name_override", "localhost")]
    channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*files), options)
    generate_stubs(REPOSITORY / "proto")
    module = "tidegate.peer.v1.peer_pb2"
    return importlib.import_module(module), importlib.import_module(
        f"{module}_grpc"
    ).PeerServiceStub(channel)


@contextlib.contextmanager
def open_link(env, hello, target: int):
    """Opens a link. Yields the target's hello, a function that sends a packet, and the packets."""
    messages, stub = connect(env, hello["node"], target)
    requests = queue.SimpleQueue()

    def send(**packet):
        requests.put(messages.LinkRequest(packet=packet))

    send(hello=hello)
    responses = stub.Link(iter(requests.get, None), timeout=90)
    try:
        packets = (response.packet for response in responses)
        yield next(packets).hello, send, packets
    finally:
        requests.put(None)
        responses.cancel()


def gossip_as_n5(env, message: bytes):
    """Sends a gossip message to n1 as n5, and returns once n1 has read it."""
    messages, _ = connect(env, 5, 1)
    # n1 ignores a second process with n5's ID, so the link must name the run of the first.
    with open_link(env, {"cluster": "dev", "node": 1, "region": "eu-central-1"}, 5) as (n5, _, _):
        hello = {"cluster": "dev", "node": 5, "region": n5.region, "run": n5.run}

    def fragments(channel, **kind):
        return [{"channel": channel, "data": messages.LinkMessage(**kind).SerializeToString()}]

    with open_link(env, hello, 1) as (_, send, packets):
        send(fragments=fragments(messages.LINK_CHANNEL_URGENT, gossip=message))
        heartbeat = {"sent_micros": 1, "wants_answer": True}
        send(fragments=fragments(messages.LINK_CHANNEL_CONTROL, heartbeat=heartbeat))
        assert any(
            messages.LinkMessage.FromString(fragment.data).heartbeat.echo_micros == 1
            for packet in packets
            for fragment in packet.fragments
            if fragment.channel == messages.LINK_CHANNEL_CONTROL
        ), "n1 ignored the link"


def forge_quarantine(env, target: bytes, account: int, until: int) -> str:
    """Gossips a quarantine to n1 as n5, and returns its ID."""
    name = os.urandom(16).hex()
    writer = struct.pack(">QI", 5, int.from_bytes(os.urandom(4), "big") >> 1)
    value = field(1, until) + field(2, name) + field(3, account) + field(4, target)
    value += field(5, "a test") + field(7, until - 1)
    key = b"\x80" + writer + struct.pack(">Q", account) + name.encode()
    record = field(1, key) + field(2, value) + field(4, 1) + field(5, 1)
    frame = field(1, b"\x01" + writer) + field(3, 1) + field(4, record)
    gossip_as_n5(env, field(1, 1) + field(2, frame) + field(3, 1))
    # By now, n1 has dropped or queued the frame. A real quarantine queues behind it.
    env.quarantine(env.user().arn)
    return name


@grpc_only
def test_validate_only_works_after_account_migration(env):
    """`validate_only` works in an account that has moved to another Raft group."""
    root, account = env.member_account()
    destination = env.other_raft_group(account)
    root.call_ok("IamService/CreateUser", user_name="Ada")
    env.root.call_ok("MembershipService/MigrateAccount", account_id=account, group=destination)

    def validates_in_new_group() -> bool:
        moved = env.raft_group(account) == destination
        response = root.call("IamService/CreateUser", {"user_name": "Bob", "validate_only": True})
        # NOT_READY: the node does not know the account's new Raft group yet.
        assert response.code in ("ok", "NOT_READY"), response
        return moved and response.ok

    wait_until(validates_in_new_group, "a request is validated after the move")


@grpc_only
def test_read_replica_relays_the_voters_error(env):
    """A read replica returns the error of the voter that it forwarded a request to."""
    request = {"user_name": env.user().name, "policy_arn": "arn:aws:iam::aws:policy/Nothing"}
    response = env.connection.at("n5").operator.call("IamService/AttachUserPolicy", request)
    assert response.code == "NO_SUCH_ENTITY", response


@grpc_only
def test_compromised_replica_cannot_forge_broad_quarantines(env):
    """A read replica can neither lock the operator out nor quarantine for centuries."""
    _, account = env.member_account()
    env.connection.sync()
    whole_account, year = field(1, 1) + field(3, "arn"), 365 * 86_400_000
    name = forge_quarantine(
        env, whole_account, int(account), int(time.time() * 1000) + 3_000 * year
    )
    listed = env.root.call_ok("QuarantineService/ListQuarantines", account_id=account).get(
        "quarantines", []
    )
    assert not [q for q in listed if q["quarantine_id"] == name and q["expire_date"] > "2100"]
    # Nodes enforce a quarantine for 30 seconds past its end, to allow for clock skew.
    forge_quarantine(env, whole_account, int(env.account), int(time.time() * 1000))
    env.assert_allowed(env.root, "GetCallerIdentity")


@grpc_only
def test_evicted_node_cannot_forge_records_of_other_nodes(env):
    """The cluster accepts records from an evicted node only if their writers signed them."""
    messages, n1 = connect(env, 5, 1)

    def positions(response) -> dict:
        return {bytes(position.origin): position.sequence for position in response.positions}

    def position_of_n2():
        known = positions(n1.Rejoin(messages.RejoinRequest(node=5), timeout=90))
        prefix = b"\x01" + struct.pack(">Q", 2)
        return next((item for item in known.items() if item[0].startswith(prefix)), None)

    target = {"access_key_id": env.user().key.id}
    env.connection.at("n2").operator.call_ok(
        QUARANTINE, target=target, reason="a test", duration="3600s"
    )
    writer, upto = wait_until(position_of_n2, "n1 has a record that n2 wrote")
    frame = field(1, writer) + field(2, upto) + field(3, upto + 1_000)
    forged = messages.RejoinRequest(node=5, frames=[field(1, 1) + field(2, frame) + field(3, 1)])
    env.root.call_ok("MembershipService/EvictNode", id=5)
    # Rejoin returns only once the frames that it accepted are merged.
    response = n1.Rejoin(forged, timeout=90)
    assert response.status == messages.MEMBERSHIP_STATUS_EVICTED
    assert positions(response)[writer] < upto + 1_000


@grpc_only
def test_removed_node_cannot_issue_valid_sessions(env):
    """The cluster does not accept sessions from a node that was removed."""
    role = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve = env.user({"Action": "sts:AssumeRole"})
    eve_at_n4 = env.connection.at("n4").caller(eve.key)
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    eve_at_n4.call_ok("sts AssumeRole", **request)
    env.root.call_ok("ClusterService/RemoveNode", id=4)
    # n4 no longer receives changes, so it never learns of this one.
    env.as_root("DeleteAccessKey", UserName=eve.name, AccessKeyId=eve.key.id)
    response = Connection(env.cluster, "n4").caller(eve.key).call("sts AssumeRole", request)
    assert not response.ok or not env.call(env.session(response.body), "ListRoles").ok
