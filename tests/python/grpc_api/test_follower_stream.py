"""The node's side of the stream to followers."""

import grpc
import pytest

from support.callers import Connection, grpc_error, trust_policy
from support.cluster import dev_cluster
from support.escalation import Environment, protobuf_field
from support.follower import FOLLOW, HEAD_BYTES, QUARANTINE, RESOURCE, START, USER, RawFollower
from support.identity_providers import SamlProvider
from support.permission_matrix.entities import PASSWORD
from support.pki import Pki
from support.wait import wait_until

CAN_FOLLOW = {"Action": "tidegate:Follow"}


@pytest.fixture(scope="module")
def cluster(tidegate):
    settings = '\n[audit]\naccount_hosts = ["127.0.0.1"]\nprivate_hosts = true\n'
    with dev_cluster(tidegate, settings=settings) as started:
        yield started


@pytest.fixture(scope="module")
def env(cluster):
    return Environment(Connection(cluster), "grpc")


def write(caller, operation: str, **parameters) -> str:
    """Makes a change and returns its consistency token."""
    response = caller.call(f"iam {operation}", parameters)
    assert response.ok, response
    return response.token


def final_error(follower: RawFollower) -> str:
    """Reads to the end of the stream, and returns the reason."""
    with pytest.raises(grpc.RpcError) as error:
        while True:
            follower.update()
    return grpc_error(error.value).code


def create_secrets(env, root, account: str) -> list[str]:
    """Creates every kind of credential, and returns text that must not leave the cluster."""
    do, ada, pki = root.call_ok, {"UserName": "ada"}, Pki()
    do("iam CreateUser", **ada)
    key = do("iam CreateAccessKey", **ada)["AccessKey"]
    do("iam CreateLoginProfile", **ada, Password=PASSWORD)
    do("iam CreateServiceSpecificCredential", **ada, ServiceName="codecommit.amazonaws.com")
    do("iam UploadSSHPublicKey", **ada, SSHPublicKeyBody=pki.ssh)
    do("iam UploadSigningCertificate", **ada, CertificateBody=pki.own_pem)
    do("iam CreateVirtualMFADevice", VirtualMFADeviceName="Phone", Path="/Staff/")
    do("IamService/ImportHardwareToken", serial_number="Gaht00000001", base32_seed="A" * 32)
    pair = {"CertificateBody": pki.ec_pem, "PrivateKey": pki.ec_key}
    do("iam UploadServerCertificate", ServerCertificateName="Site", **pair)
    do("iam CreateSAMLProvider", Name="Idp", SAMLMetadataDocument=SamlProvider().metadata)
    do("iam EnableOutboundWebIdentityFederation")
    sink = {"kind": "webhook", "address": "https://127.0.0.1:1/hidden", "secret": PASSWORD}
    do("AuditService/CreateSink", sink_name="hook", **sink)
    condition = {"StringEquals": {"sts:ExternalId": "hidden"}}
    trust = trust_policy({"AWS": env.account}, "sts:AssumeRole", condition)
    do("iam CreateRole", RoleName="Vendor", AssumeRolePolicyDocument=trust)
    trust = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
    do("iam CreateRole", RoleName="Web", AssumeRolePolicyDocument=trust)
    do("InstanceService/RegisterInstance", role_name="Web")
    env.root.call_ok(
        "ResourceService/AdoptResource", arn="arn:aws:s3:::hidden", account_id=env.account
    )
    env.quarantine(f"arn:aws:iam::{account}:user/ada")
    return [key["AccessKeyId"], PASSWORD, "argon2", "hidden", env.account, "@example.com"]


def field_numbers(message: bytes) -> set[int]:
    """Returns the fields of a message that has only short strings."""
    numbers = set()
    while message:
        numbers.add(message[0] >> 3)
        message = message[2 + message[1] :]
    return numbers


def test_no_secret_and_no_other_account_is_sent(env):
    root, account = env.member_account()
    with RawFollower(root) as live:
        live.update()
        hidden = create_secrets(env, root, account)
        write(env.root, "CreateUser", UserName="hidden")
        live.wait_for(write(root, "CreateUser", UserName="last"))
    with RawFollower(root) as fresh:
        fresh.update()
    assert (live.snapshots, live.state) == (1, fresh.state)
    assert fresh.names(USER) == {"ada", "last"} and fresh.names(QUARANTINE)
    resources = {key: value for key, value in fresh.state.items() if key[0] == RESOURCE}
    # A SAML provider, two MFA devices, a server certificate and an instance.
    assert sorted(key[HEAD_BYTES] for key in resources) == [3, 40, 40, 50, 65]
    assert all(field_numbers(value) <= {1, 2} for value in resources.values()), "a name and a path"
    for entry in live.entries + fresh.entries:
        # The profile, the account, a user, a role, a resource or a quarantine.
        assert entry.key[0] in (0, 1, USER, 4, RESOURCE, QUARANTINE), entry
        assert not [text for text in hidden if text.encode() in entry.key + entry.value], entry


def test_resumes_at_another_node_with_a_delta(env, cluster):
    root, _ = env.member_account()
    for name in ("same", "deleted", "renamed"):
        write(root, "CreateUser", UserName=name)
    with RawFollower(root) as first:
        cursor = first.update().cursor
    write(root, "DeleteUser", UserName="deleted")
    write(root, "UpdateUser", UserName="renamed", NewUserName="Other")
    replica = env.connection.at("n4")
    replica.sync()
    with RawFollower(replica.caller(root.key), cursor) as second:
        second.state = dict(first.state)
        second.update()
    assert (second.snapshots, second.names(USER)) == (0, {"same", "other"})
    assert not [entry for entry in second.entries if b"same" in entry.key]

    behind = Connection(cluster, "n4").caller(root.key)
    behind.connection.operator.call_ok("ClusterService/FreezePropagation")
    try:
        token = write(root, "CreateUser", UserName="held")
        with RawFollower(root) as ahead:
            ahead.update()
            cursor = ahead.wait_for(token).cursor
        with RawFollower(behind, cursor) as rejected:
            assert (final_error(rejected), rejected.entries) == ("NOT_YET_PROPAGATED", [])
    finally:
        behind.connection.operator.call_ok("ClusterService/ThawPropagation")


def test_a_forged_cursor_reveals_no_position_of_another_raft_group(env):
    root, account = env.member_account()
    with RawFollower(root) as first:
        cursor = first.update().cursor
    origin = bytes(5) + env.other_raft_group(account).to_bytes(4) + bytes(4)
    unreached = protobuf_field(3, protobuf_field(1, origin) + protobuf_field(2, 1 << 20))
    with RawFollower(root, cursor + unreached) as forged:
        assert forged.update().sequence == 1


def test_a_slow_follower_gets_only_the_latest_state(env):
    root, _ = env.member_account()
    write(root, "CreateUser", UserName="ada")
    with RawFollower(root) as slow, RawFollower(root) as fast:
        slow.update(acknowledge=False)
        for number in range(5):
            tags = [{"Key": "step", "Value": f"value-{number}"}]
            token = write(root, "TagUser", UserName="ada", Tags=tags)
        fast.wait_for(token)
        slow.entries.clear()
        slow.send(acknowledged=1, ping=7, tokens=[token, "forged"])
        checkpoint = slow.update()
    assert (checkpoint.sequence, checkpoint.ping) == (2, 7)
    assert (checkpoint.covered_tokens, checkpoint.rejected_tokens) == ([token], ["forged"])
    assert len(slow.entries) == 1 and b"value-4" in slow.entries[0].value


@pytest.mark.parametrize("reason", ["ACCESS_DENIED", "INVALID_CLIENT_TOKEN_ID", "QUARANTINED"])
def test_loss_of_access_ends_the_stream(env, reason):
    user = env.user(CAN_FOLLOW)
    with RawFollower(user) as follower:
        cursor = follower.update().cursor
        if reason == "ACCESS_DENIED":
            env.set_policy(user, {"Action": "tidegate:Authorize"})
        elif reason == "QUARANTINED":
            env.quarantine(user.arn)
        else:
            write(env.root, "DeleteAccessKey", UserName=user.name, AccessKeyId=user.key.id)
        write(env.root, "CreateUser", UserName=f"after-{reason}")
        assert final_error(follower) == reason
    assert follower.revocation.cursor not in (b"", cursor)
    assert f"after-{reason}".lower() not in follower.names(USER)


def test_opening_a_stream_is_audited(env):
    root, _ = env.member_account()
    assert root.call(FOLLOW, START).ok
    query = {"lookup_attributes": [{"attribute_key": "EventName", "attribute_value": "Follow"}]}
    wait_until(lambda: root.call_ok("AuditService/LookupEvents", **query).get("events"), "a record")


@pytest.mark.parametrize(
    "message",
    [
        {"ping": 1},
        {"start": {"name": "line\nbreak"}},
        {"start": {"cursor": "/w=="}},
        {"start": {}, "acknowledged": 1},
        {"start": {}, "tokens": ["t"] * 65},
    ],
)
def test_invalid_messages_are_rejected(env, message):
    assert env.root.call(FOLLOW, message).code == "VALIDATION_ERROR"
