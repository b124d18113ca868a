"""A cluster whose account has reached its quotas, with a million events in its audit log."""

import contextlib
import pathlib

from support.aws import READ_POLICY_JSON, TRUST
from support.bulk import call_all
from support.cluster import ACCOUNT, dev_cluster
from support.grpc import GrpcClient, generate_stubs
from support.sign_in import ConsoleCluster

EVENTS = 1_000_000
ARN = f"arn:aws:iam::{ACCOUNT}"
SETTINGS = '\n[[audit.decisions]]\nresource = "*"\n'


def fill_account(cluster: ConsoleCluster) -> None:
    for quota in ("Users", "Groups", "Roles", "Policies"):
        cluster.tidegate("account", "set-quota", ACCOUNT, f"{quota}PerAccount", "10000")
    # Leave room for the user who signs in.
    users = [{"UserName": f"user-{n}"} for n in range(9_999)]
    call_all(cluster, "CreateUser", users)
    call_all(cluster, "CreateAccessKey", users)
    call_all(cluster, "CreateGroup", [{"GroupName": f"group-{n}"} for n in range(10_000)])
    call_all(cluster, "AddUserToGroup", [user | {"GroupName": "group-7"} for user in users])
    call_all(
        cluster,
        "CreateRole",
        [{"RoleName": f"role-{n}", "AssumeRolePolicyDocument": TRUST} for n in range(10_000)],
    )
    call_all(
        cluster,
        "CreatePolicy",
        [{"PolicyName": f"policy-{n}", "PolicyDocument": READ_POLICY_JSON} for n in range(10_000)],
    )
    cluster.iam.attach_group_policy(GroupName="group-7", PolicyArn=f"{ARN}:policy/policy-7")


def fill_audit_log(cluster: ConsoleCluster, protos: pathlib.Path, events: int) -> None:
    """Makes n1 record decisions. It may drop some, so they are counted by sequence number."""
    generate_stubs(protos)
    from tidegate.decision.v1 import decision_pb2

    client = GrpcClient(cluster.profile, "n1")
    requests = [
        {
            "principal": f"{ARN}:user/user-{n}",
            "action": "s3:GetObject",
            "resource": f"arn:aws:s3:::photos/{n}",
        }
        for n in range(1_000)
    ]
    numbers = []
    while not numbers or numbers[-1] - numbers[0] < events:
        for _ in range(20):
            client.call(
                "/tidegate.decision.v1.DecisionService/BatchAuthorize",
                decision_pb2.BatchAuthorizeRequest(requests=requests),
                decision_pb2.BatchAuthorizeResponse,
            )
        newest = cluster.tidegate_json("audit", "search", "--decisions", "--limit", "1")["Records"]
        numbers += [record["additionalEventData"]["sequence"] for record in newest]
    print(
        f"n1 has recorded more than {numbers[-1] - numbers[0]} events, most of them decisions",
        flush=True,
    )


@contextlib.contextmanager
def large_account_cluster(tidegate: str, protos: pathlib.Path):
    """Starts and fills the cluster. The administrator `mia` can sign in to its console."""
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        config = cluster.data / "n1.toml"
        config.write_text(config.read_text() + SETTINGS)
        cluster.start_nodes()
        fill_account(cluster)
        fill_audit_log(cluster, protos, EVENTS)
        cluster.create_user("mia", "*", "tidegate:*")
        yield cluster
