"""The cluster that the client libraries are tested against."""

import contextlib
import json
import os
import signal
import subprocess

from botocore.exceptions import BotoCoreError, ClientError
from google.protobuf.empty_pb2 import Empty

from support.cluster import ACCOUNT, NODES, Cluster
from support.grpc import GrpcClient
from support.tools import REPOSITORY
from support.wait import wait_until

CASES = json.loads((REPOSITORY / "clients/testdata/cases.json").read_text())
IAM = f"arn:aws:iam::{ACCOUNT}:"
DOCUMENT = f"arn:aws:docs::{ACCOUNT}:document/"
READ = {"principal": IAM + "user/ada", "action": "docs:Read", "resource": DOCUMENT + "1"}
# The deadline of calls that must succeed, however loaded the machine is.
PATIENT = {"timeout_ms": 60_000}
# Even requests are allowed and odd ones are denied, so that a mismatched response shows.
MIXED = [
    READ | {"resource": f"{DOCUMENT}{'secret' * (n % 2)}{n}", "include_message": True}
    for n in range(200)
]


def assert_mixed(result: dict, count: int = len(MIXED)) -> None:
    """Checks the results of the first `count` requests of `MIXED`."""
    assert [r.get("allowed", r) for r in result["results"]] == [True, False] * (count // 2)
    for request, decision in list(zip(MIXED, result["results"]))[1::2]:
        assert request["resource"] + " " in decision["message"]


def assert_retryable(result: dict) -> None:
    assert result.get("error", {}).get("retryable") is True, result


def subset(actual, expected):
    """Returns the parts of `actual` that `expected` has."""
    if isinstance(actual, dict) and isinstance(expected, dict) and expected.keys() <= actual.keys():
        return {key: subset(actual[key], value) for key, value in expected.items()}
    if isinstance(actual, list) and isinstance(expected, list) and len(actual) == len(expected):
        return list(map(subset, actual, expected))
    return actual


def policy(*statements: dict) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def token_of(response: dict) -> str:
    return response["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-token"]


class ClientCluster(Cluster):
    """A development cluster with the principals of `cases.json`."""

    def populate(self) -> None:
        """Creates the principals, and sets `service_keys` to the key that clients sign with."""
        self.iam = iam = self.client("iam", path="/read-your-writes")
        writes = ["iam:CreateAccessKey", "iam:CreateUser", "iam:PutUserPolicy"]
        actions = ["tidegate:*", *writes, "iam:GetUser", "docs:Administer"]
        service = [{"Effect": "Allow", "Action": actions, "Resource": "*"}]
        for name, statements in (CASES["users"] | {"service": service}).items():
            iam.create_user(UserName=name)
            iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy(*statements))
        trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": IAM + "root"}}
        for name, statements in CASES["roles"].items():
            iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(trust))
            iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=policy(*statements))
        created = iam.create_access_key(UserName="service")
        key = created["AccessKey"]
        self.service_keys = (key["AccessKeyId"], key["SecretAccessKey"])
        for name, reason in CASES["quarantines"].items():
            self.tidegate(
                "--at", "n1", "quarantine", "add", f"{IAM}user/{name}", "--reason", reason
            )
        self.wait_for_nodes(*NODES)

    def wait_for_nodes(self, *nodes: str) -> None:
        """Waits until the nodes are ready and have every acknowledged write."""
        for node in nodes:
            iam = self.client("iam", node, path="/strong")

            def has_caught_up():
                with contextlib.suppress(BotoCoreError, ClientError):
                    return iam.list_users(MaxItems=1)

            wait_until(has_caught_up, f"{node} has caught up")

    @contextlib.contextmanager
    def lagging(self, node: str):
        """Keeps changes from taking effect on a node."""
        client, service = GrpcClient(self.profile, node), "/tidegate.cluster.v1.ClusterService/"
        with client.channel:
            client.call(service + "FreezePropagation", Empty(), Empty)
            try:
                yield
            finally:
                client.call(service + "ThawPropagation", Empty(), Empty)

    @contextlib.contextmanager
    def frozen(self, node: str):
        """Suspends the process of a node, whose connections stay open."""
        self.process_of(node).send_signal(signal.SIGSTOP)
        # The signal is asynchronous: other threads can still answer until all have stopped.
        os.waitid(os.P_PID, self.process_of(node).pid, os.WSTOPPED | os.WNOWAIT)
        try:
            yield
        finally:
            self.process_of(node).send_signal(signal.SIGCONT)

    def urls(self, *nodes: str) -> list[str]:
        return [self.endpoint(node)["address"] for node in nodes]

    def process_of(self, node: str) -> subprocess.Popen:
        return self.nodes[NODES.index(node)]

    @contextlib.contextmanager
    def killed(self, node: str):
        """Kills the process of a node, and restarts it afterwards."""
        self.process_of(node).kill()
        self.process_of(node).wait()
        try:
            yield
        finally:
            self.restart(node)

    def restart(self, node: str) -> None:
        """Kills a node of `spawn_nodes` if it is running, starts it and waits until it is ready."""
        old = self.process_of(node)
        old.kill()
        old.wait()
        with self.log.open("a") as file:
            self.nodes[NODES.index(node)] = subprocess.Popen(old.args, stderr=file)
        self.wait_for_nodes(node)
