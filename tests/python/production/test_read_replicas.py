"""Commands do not hand credentials to a read replica, which could act as them."""

import json
import tomllib

import pytest

from support.callers import BEARER_OPERATIONS, Connection, grpc_methods
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

TOPOLOGY = (*ONE_VOTER, "--standby", "us-east-1", "--replica", "ap-southeast-2")
VOTER, STANDBY, REPLICA = "n1", "n2", "n3"
WARNING = "warning: using read replica n3"
STATUS_METHODS = {
    "AuditService/ListDigests",
    "ClusterService/DescribeCluster",
    "ClusterService/DescribeNode",
    "MembershipService/DescribeMembership",
    "PropagationService/GetReplicationStatus",
}


@pytest.fixture(scope="module")
def cluster(tidegate):
    with production_cluster(tidegate, TOPOLOGY) as cluster:
        yield cluster


def doctor(cluster, *args) -> dict[tuple[str, str], dict]:
    """Returns the findings by check and subject."""
    report = json.loads(cluster.tidegate("doctor", "-o", "json", *args, code=None).stdout)
    return {(f["check"], f["subject"]): f for f in report["findings"]}


def copy_profile(cluster, name: str, old: str, new: str):
    path = cluster.profile_path.with_name(name)
    path.write_text(cluster.profile_path.read_text().replace(old, new))
    return path


def policy_trusting(principal: str) -> str:
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def test_replica_never_learns_to_sign_as_the_operator(tidegate):
    with production_cluster(tidegate, TOPOLOGY) as cluster:
        cluster.tidegate("audit", "verify", cluster.folder, code=None)
        cluster.tidegate("cluster", "held", code=None)
        cluster.tidegate("cluster", "clear-links", code=None)
        cluster.tidegate("backup", "create", "--to", cluster.folder / "backups")

        # Without a quorum, the standby verifies the key for the restarted replica.
        cluster.kill(VOTER, REPLICA)
        cluster.start(REPLICA, wait=False)

        def is_diagnosed() -> bool:
            findings = doctor(cluster)
            levels = [findings[key]["level"] for key in (("reachable", REPLICA), ("quorum", "g0"))]
            return levels == ["ok", "fail"]

        wait_until(is_diagnosed, "doctor checks the replica and reports the lost quorum")

        cluster.kill(STANDBY)
        assert "--at n3" in cluster.tidegate("whoami", code=1).stderr
        # The replica can verify exactly the requests that it could also forge.
        operator = Connection(cluster, REPLICA).operator
        assert operator.call("StsService/GetCallerIdentity").code == "NOT_READY"
        assert doctor(cluster)["reachable", REPLICA]["level"] == "ok"


def test_status_signature_is_valid_only_for_status(cluster):
    operator = Connection(cluster).operator
    operator.signer.service = "tidegate-status"
    methods = grpc_methods().keys() - BEARER_OPERATIONS
    codes = {method: operator.call(method).code for method in methods}
    accepted = {method: code for method, code in codes.items() if code != "INCOMPLETE_SIGNATURE"}
    assert accepted == dict.fromkeys(STATUS_METHODS, "ok")


@pytest.mark.parametrize("at", [REPLICA, "ap-southeast-2", "n3,n1"])
def test_selecting_a_replica_works_with_a_warning(cluster, at):
    result = cluster.tidegate("--at", at, "status")
    assert "As seen by n3" in result.stdout and result.stderr.count(WARNING) == 1
    assert WARNING in cluster.tidegate("--at", at, "doctor", code=None).stderr
    assert not cluster.tidegate("status").stderr


def test_environment_lists_a_replica_only_if_selected(cluster):
    address = cluster.endpoint(REPLICA)["address"]
    assert address not in cluster.tidegate("env").stdout
    selected = cluster.tidegate("--at", REPLICA, "env")
    assert f"TIDEGATE_ENDPOINTS='{address}," in selected.stdout and WARNING in selected.stderr


def test_doctor_keeps_a_session_from_replicas(cluster):
    """Every node can read the secret in a session token."""
    root, folder = Connection(cluster).operator, cluster.folder
    policy = {"PolicyArn": "arn:aws:iam::aws:policy/AdministratorAccess"}
    root.call_ok("iam CreateUser", UserName="ada")
    root.call_ok("iam AttachUserPolicy", UserName="ada", **policy)
    trust = policy_trusting("arn:aws:iam::000000000001:root")
    role = root.call_ok("iam CreateRole", RoleName="admin", AssumeRolePolicyDocument=trust)
    root.call_ok("iam AttachRolePolicy", RoleName="admin", **policy)
    key, session = folder / "ada.toml", folder / "session.toml"
    cluster.tidegate("key", "create", "ada", "--wait", "--save-profile", key)
    arn = role["Role"]["Arn"]
    cluster.tidegate("--profile", key, "role", "assume", arn, "ada", "--save-profile", session)
    assert tomllib.loads(session.read_text())["endpoints"][2]["untrusted"]
    findings = doctor(cluster, "--profile", session)
    assert findings["reachable", VOTER]["level"] == "ok" and ("reachable", REPLICA) not in findings
    assert "could reuse this session" in findings["directory", REPLICA]["message"]


def mark(cluster, name: str, *nodes: str):
    """Returns a copy of the profile from the time when `nodes` were read replicas."""
    path, text = cluster.profile_path.with_name(name), cluster.profile_path.read_text()
    for node in nodes:
        text = text.replace(f'node = "{node}"', f'node = "{node}"\nuntrusted = true  # {node}')
    path.write_text(text)
    return path


@pytest.mark.parametrize(
    "command", ["doctor", "cluster members", "--at n1 whoami", "backup create"]
)
def test_no_node_can_unmark_a_voter(cluster, command):
    profile = mark(cluster, "wary.toml", VOTER)
    expected = profile.read_text()
    target = ("--to", cluster.folder / "backups") if "backup" in command else ()
    cluster.tidegate("--profile", profile, *command.split(), *target, code=None)
    assert profile.read_text() == expected
    result = cluster.tidegate("--profile", profile, "--at", VOTER, "whoami")
    assert "using read replica n1" in result.stderr


def test_doctor_reports_an_unmarked_replica(cluster):
    assert not [key for key in doctor(cluster) if key[0] == "profile"]
    profile = copy_profile(cluster, "unmarked.toml", "untrusted = true", "")
    assert doctor(cluster, "--profile", profile)["profile", REPLICA]["level"] == "warn"
