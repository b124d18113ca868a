"""A standby outside the home region, and recovery with only the recovery key."""

import datetime
import json
import queue
import secrets
import tomllib

import grpc
import pytest
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from support.callers import Connection, Key, encode_request, trust_policy
from support.follower import RawFollower
from support.grpc import GrpcClient, generate_stubs
from support.production import ONE_VOTER, production_cluster
from support.tools import REPOSITORY
from support.wait import wait_until

VOTER, STANDBY, REPLICA = 1, 2, 3
TOPOLOGY = (*ONE_VOTER, "--standby", "us-east-1", "--replica", "ap-southeast-2")


@pytest.fixture
def cluster(tidegate):
    with production_cluster(tidegate, TOPOLOGY) as cluster:
        yield cluster


def create_key(cluster, user: str) -> tuple[str, str]:
    """Creates an access key that every node has stored and none has seen in a request."""
    cluster.tidegate("user", "create", user)
    profile = cluster.folder / f"{user}.toml"
    cluster.tidegate("key", "create", user, "--wait", "--save-profile", profile)
    key = tomllib.loads(profile.read_text())
    return key["access_key_id"], key["secret_access_key"]


def identify(cluster, node: int, keys: tuple[str, str]) -> str:
    """Returns the name of the key's user, or the error code."""
    try:
        arn = cluster.client("sts", node, keys=keys).get_caller_identity()["Arn"]
        return arn.rpartition("/")[2]
    except ClientError as error:
        return error.response["Error"]["Code"]


def problems(cluster) -> set[tuple[str, str]]:
    """Returns the check and subject of doctor's findings about keys."""
    findings = json.loads(cluster.tidegate("doctor", "-o", "json", code=None).stdout)["findings"]
    return {
        (f["check"], "key" if f["check"] == "sealing key" else f["subject"])
        for f in findings
        if f["level"] != "ok" and f["check"] in ("secrets", "standby", "sealing key")
    }


def roles(cluster) -> list[str]:
    members = json.loads(cluster.tidegate("--at", "n1", "cluster", "members", "-o", "json").stdout)
    return [node["role"] for node in members["nodes"]]


def send_with_key(cluster, node: int, key: Ed25519PrivateKey, challenge: bytes):
    """Asks for a plan with the standby as the voter. Signatures are deterministic, so a second call
    with the same arguments is a replay."""
    generate_stubs(REPOSITORY / "proto")
    from tidegate.membership.v1 import membership_pb2 as pb

    request = pb.RecoverClusterRequest(voters=[STANDBY]).SerializeToString()
    parts = (b"recovery request", challenge, request)
    signature = key.sign(b"".join(len(part).to_bytes(8) + part for part in parts))
    signed = pb.RecoverClusterWithKeyRequest(
        request=request, challenge=challenge, signature=signature
    )
    with GrpcClient(cluster.profile, f"n{node}").channel as channel:
        method = channel.unary_unary(
            "/tidegate.membership.v1.MembershipService/RecoverClusterWithKey"
        )
        response = method(signed.SerializeToString(), timeout=90)
    return pb.RecoverClusterWithKeyResponse.FromString(response)


def wait_serving(cluster, node: int) -> None:
    """Waits until the node rejects an unknown key, which it does only once it serves requests."""
    wait_until(lambda: cluster.get(node, "/metrics")[0] == 200, f"n{node} to listen")
    unknown = ("AKIA" + "A" * 16, "secret")
    wait_until(lambda: identify(cluster, node, unknown) == "InvalidClientTokenId", f"n{node}")


def test_home_region_is_lost(cluster):
    ada = create_key(cluster, "ada")
    cluster.kill()
    cluster.start(REPLICA, wait=False)
    wait_serving(cluster, REPLICA)
    assert identify(cluster, REPLICA, ada) == "ServiceUnavailable"

    cluster.start(STANDBY, wait=False)
    wait_serving(cluster, STANDBY)
    assert identify(cluster, STANDBY, ada) == "ada"
    wait_until(
        lambda: identify(cluster, REPLICA, (ada[0], "wrong")) == "SignatureDoesNotMatch",
        "the replica to reach the standby",
    )
    assert identify(cluster, REPLICA, ada) == "ada"

    # A signed request is valid once, and only on the node that issued its challenge.
    recovery_key = cluster.safe / "recovery.pem"
    key = load_pem_private_key(recovery_key.read_bytes(), None)
    with pytest.raises(grpc.RpcError, match="not signed by the configured recovery key"):
        send_with_key(cluster, STANDBY, Ed25519PrivateKey.generate(), b"")
    challenge = send_with_key(cluster, STANDBY, key, b"").challenge
    assert not send_with_key(cluster, REPLICA, key, challenge).HasField("recovery")
    assert list(send_with_key(cluster, STANDBY, key, challenge).recovery.lost) == [VOTER]
    assert not send_with_key(cluster, STANDBY, key, challenge).HasField("recovery")

    profile = cluster.profile_path.with_name("no-key.toml")
    lines = cluster.profile_path.read_text().splitlines(keepends=True)
    profile.write_text("".join(line for line in lines if "access_key" not in line))
    recover = ("--profile", profile, "cluster", "recover", "--recovery-key", recovery_key)
    rejected = cluster.tidegate(*recover, REPLICA, "--yes", code=None)
    assert "the sealing key is missing on n3" in rejected.stderr
    warned = cluster.tidegate(*recover, REPLICA, "--without-sealing-key")
    assert "existing access keys" in warned.stdout
    cluster.tidegate(*recover, STANDBY, "--yes")
    assert identify(cluster, REPLICA, create_key(cluster, "grace")) == "grace"

    def recorded():
        lookup = [{"AttributeKey": "EventName", "AttributeValue": "RecoverClusterWithKey"}]
        events = cluster.client("cloudtrail", STANDBY).lookup_events(LookupAttributes=lookup)
        records = (json.loads(event["CloudTrailEvent"]) for event in events["Events"])
        return [r for r in records if r["requestParameters"]["execute"]]

    (record,) = wait_until(recorded, "the audit record of the recovery")
    assert record["userIdentity"]["type"] == "RecoveryKey"
    assert record["requestParameters"]["voters"] == [STANDBY]


def test_recovery_works_after_the_staleness_limit(cluster):
    cluster.tidegate("user", "create", "ada", "--wait")
    cluster.kill(VOTER)
    cluster.restart(STANDBY, args=["--set", "limits.staleness_hard_ms=3000"], wait=False)
    wait_until(lambda: "staleness limit" in cluster.get(STANDBY, "/readyz")[1], "the limit")

    assert "--at n2 cluster recover 2" in cluster.tidegate("doctor", code=5).stdout
    key = ("--recovery-key", cluster.safe / "recovery.pem")
    cluster.tidegate("--at", "n2", "cluster", "recover", STANDBY, *key, "--yes")
    cluster.wait_ready(STANDBY)
    assert cluster.client("iam", STANDBY).get_user(UserName="ada")["User"]["UserName"] == "ada"


def test_read_replica_plans_a_recovery_only_if_it_is_named(cluster):
    cluster.kill(VOTER)
    cluster.kill(STANDBY)
    key = ("--recovery-key", cluster.safe / "recovery.pem")
    recover = ("cluster", "recover", REPLICA, *key, "--without-sealing-key")
    assert "would continue" not in cluster.tidegate(*recover, code=None).stdout
    assert "would continue" in cluster.tidegate("--at", "n3", *recover).stdout


def test_only_a_standby_issues_sessions_for_other_nodes(cluster):
    ada = create_key(cluster, "ada")

    def issue(node: int) -> dict:
        return cluster.client("sts", node, keys=ada).get_session_token()["Credentials"]

    def accepted_at(session: dict, *nodes: int) -> list[int]:
        def is_accepted(node: int) -> bool:
            try:
                cluster.client_for("sts", session, node=node).get_caller_identity()
            except ClientError as error:
                assert error.response["Error"]["Code"] == "InvalidClientTokenId", error
                return False
            return True

        return [node for node in nodes if is_accepted(node)]

    def is_short(session: dict) -> bool:
        now = datetime.datetime.now(datetime.UTC)
        return session["Expiration"] - now <= datetime.timedelta(minutes=15)

    wait_until(lambda: roles(cluster)[1] == "standby", "the standby's announcement")
    wait_until(lambda: not is_short(issue(STANDBY)), "a session from the voter")
    # Every node has the directory's latest state once it has applied a later change to it.
    cluster.tidegate("account", "create", "later", "later@example.com", "--wait")
    cluster.kill(VOTER)
    standbys, replicas = issue(STANDBY), issue(REPLICA)
    assert is_short(standbys) and is_short(replicas)
    assert accepted_at(standbys, STANDBY, REPLICA) == [STANDBY, REPLICA]
    assert accepted_at(replicas, STANDBY, REPLICA) == [REPLICA]

    report = cluster.tidegate("doctor", code=5).stdout
    assert report.startswith("No voter in eu-central-1 is available (n1)."), report
    assert "tidegate --at n2 cluster recover 2 --recovery-key FILE" in report
    assert report.count("voters are reachable") == 1, report

    cluster.start(VOTER)
    assert accepted_at(standbys, VOTER) == [VOTER]
    assert accepted_at(replicas, VOTER) == []
    cluster.tidegate("cluster", "revoke-node", STANDBY, "--yes")
    wait_until(lambda: not accepted_at(standbys, VOTER, REPLICA), "the revocation")


def test_revoking_a_standby_ends_the_streams_of_its_sessions(cluster):
    ada, iam = create_key(cluster, "ada"), cluster.client("iam", VOTER)
    trust = trust_policy({"AWS": "arn:aws:iam::000000000001:user/ada"}, "sts:AssumeRole")
    role = iam.create_role(RoleName="app", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    statement = {"Effect": "Allow", "Action": ["*", "tidegate:*"], "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    cluster.tidegate("role", "put-policy", "app", "All", "-", "--wait", input=document)
    wait_until(lambda: roles(cluster)[1] == "standby", "the standby's announcement")
    cluster.tidegate("account", "create", "later", "later@example.com", "--wait")
    cluster.kill(VOTER)
    sts = cluster.client("sts", STANDBY, keys=ada)
    session = sts.assume_role(RoleArn=role, RoleSessionName="app")["Credentials"]
    cluster.start(VOTER)

    caller = Connection(cluster).caller(Key.of(session))
    start, requests = caller.connection.start_rpc, queue.Queue()
    authorize, follow_events = "DecisionService/AuthorizeStream", "AuditService/FollowEvents"
    own = {"as_caller": True, "action": "s3:GetObject", "resource": "*"}
    request = encode_request(authorize, {"request": own})
    decisions = start(authorize, iter(requests.get, None), caller.metadata(authorize, None))
    events = start(follow_events, b"", caller.metadata(follow_events, b""))
    with RawFollower(caller) as follower:
        requests.put(request)
        assert not next(decisions).decision.HasField("error")
        next(events)
        follower.update()
        cluster.tidegate("cluster", "revoke-node", STANDBY, "--yes")
        requests.put(request)
        requests.put(None)
        for stream in (decisions, events, follower.responses):
            with pytest.raises(grpc.RpcError, match="issued by node n2 have been revoked"):
                list(stream)


def test_a_wait_ends_with_its_credentials(cluster):
    """This handler does not check the caller again, so it relies on the rule for all streams."""
    key, iam = create_key(cluster, "ada"), cluster.client("iam", VOTER)
    cluster.kill(REPLICA)
    statement = {"Effect": "Allow", "Action": "tidegate:*", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    iam.put_user_policy(UserName="ada", PolicyName="All", PolicyDocument=document)
    ada, wait = Connection(cluster).caller(Key(*key)), "PropagationService/WaitForPropagation"
    request = encode_request(wait, {"timeout": "60s"})
    arrivals = ada.connection.start_rpc(wait, request, ada.metadata(wait, request), timeout=90)
    next(arrivals)
    iam.delete_access_key(UserName="ada", AccessKeyId=key[0])
    cluster.start(REPLICA)
    with pytest.raises(grpc.RpcError, match="UNAUTHENTICATED"):
        list(arrivals)


def test_a_deleted_key_gets_no_session_for_other_nodes_from_an_outdated_standby(cluster):
    _, root = cluster.create_account("tenant")
    iam = cluster.client("iam", VOTER, keys=root)
    users = {name: create_key(cluster, name) for name in ("kept", "deleted", "inactive")}

    def policy(**fields) -> str:
        statement = {"Effect": "Allow", "Action": "sts:AssumeRole"} | fields
        return json.dumps({"Version": "2012-10-17", "Statement": statement})

    for name in users:
        cluster.tidegate("user", "put-policy", name, "Assume", "-", input=policy(Resource="*"))
    trust = policy(Principal={"AWS": "000000000001"})
    role = iam.create_role(RoleName="guest", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    wait_until(lambda: roles(cluster)[1] == "standby", "the standby's announcement")
    cluster.tidegate("account", "create", "later", "later@example.com", "--wait")

    cluster.stop(STANDBY, REPLICA)
    operator = cluster.client("iam", VOTER)
    operator.delete_access_key(UserName="deleted", AccessKeyId=users["deleted"][0])
    key = users["inactive"][0]
    operator.update_access_key(UserName="inactive", AccessKeyId=key, Status="Inactive")
    cluster.stop(VOTER)
    cluster.start(STANDBY, wait=False)
    wait_serving(cluster, STANDBY)
    sessions = {}
    for name, keys in users.items():
        sts = cluster.client("sts", STANDBY, keys=keys)
        sessions[name] = [
            sts.get_session_token(),
            sts.assume_role(RoleArn=role, RoleSessionName="ci"),
        ]

    cluster.start(VOTER)
    for name, responses in sessions.items():
        for response in responses:
            sts = cluster.client_for("sts", response["Credentials"], node=VOTER)
            if name == "kept":
                sts.get_caller_identity()
            else:
                with pytest.raises(ClientError, match="InvalidClientTokenId"):
                    sts.get_caller_identity()


def test_rotation_waits_for_the_standby_and_ignores_an_impostor(cluster):
    assert (roles(cluster), problems(cluster)) == (["voter", "standby", "replica"], set())
    old, new = (cluster.safe / "sealing.key").read_text(), secrets.token_hex(32) + "\n"

    def restart_with(node: int, keys: str, *settings: str) -> None:
        path = cluster.node_dir(node) / "sealing.key"
        path.write_text(keys)
        settings = (f"sealing_key={path}", *settings)
        cluster.restart(node, args=[word for setting in settings for word in ("--set", setting)])

    restart_with(VOTER, new + old)
    wait_until(lambda: problems(cluster) == {("sealing key", "key")}, "the missing key")
    ada = create_key(cluster, "ada")
    cluster.stop(VOTER)
    assert identify(cluster, STANDBY, ada) == "ada"

    cluster.start(VOTER)
    restart_with(STANDBY, new + old)
    wait_until(lambda: problems(cluster) == set(), "the rotation")
    restart_with(REPLICA, old, "standby=true")
    wait_until(lambda: problems(cluster) == {("standby", "n3")}, "the impostor")
    assert roles(cluster) == ["voter", "standby", "replica"]
    restart_with(REPLICA, new)
    wait_until(lambda: problems(cluster) == {("secrets", "n3")}, "the exposed key")
