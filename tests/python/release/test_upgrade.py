"""A rolling upgrade from the real previous release, with the steps of docs/guides/upgrade.md.

`tidegate check` from each version verifies the consistency guarantees throughout. After every
step, `Application` verifies that all sessions and tokens issued so far still work everywhere.
"""

import contextlib
import dataclasses
import filecmp
import json
import pathlib
import re
import subprocess

import pytest
from botocore.exceptions import ClientError
from tidegate import AtLeast, Client

from support.agent import PERMISSIONS, Agent, running_agent, write_profile
from support.checker import running_checker
from support.clients import token_of
from support.gateway import Gateway, Identity, Tenant, policy, running, running_store, unique
from support.production import ProductionCluster, production_cluster
from support.tools import REPOSITORY
from support.wait import wait_until

# The limit does not include the first build of the previous release.
pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(1800, func_only=True)]

PREVIOUS_RELEASE = "0.1"
PREVIOUS_APPLY_VERSION = 1

# Nodes 1 to 3 are the voters.
STANDBY = 4
REPLICA = 5
# The voter that holds the apply version back until everything has been upgraded.
HOLDER = 3
# Low enough that a killed voter needs a snapshot when it returns.
SNAPSHOT_EVERY = 50


@pytest.fixture(scope="module")
def previous(tidegate) -> str:
    """The path of the previous release's binary."""
    command = [REPOSITORY / "tests/compatibility/build-release", PREVIOUS_RELEASE]
    path = subprocess.check_output(command, text=True).strip()
    assert not filecmp.cmp(path, tidegate, shallow=False), "both versions are the same binary"
    return path


def current_apply_version() -> int:
    source = (REPOSITORY / "crates/iam/model/src/record/version.rs").read_text()
    return int(re.search(r"pub const APPLY_VERSION: u32 = (\d+);", source)[1])


class Operator:
    """Restarts the nodes of a cluster, and knows which version each one runs."""

    def __init__(self, cluster: ProductionCluster, previous: str, current: str):
        self.cluster = cluster
        self.previous = previous
        self.current = current
        self.upgraded: set[int] = set()
        self.holds_apply_version = True

    def start(self, node: int) -> None:
        """Starts a node with its version, and does not wait for it."""
        args = ["--set", f"raft.snapshot_every={SNAPSHOT_EVERY}"]
        if node == HOLDER and self.holds_apply_version:
            args += ["--set", f"raft.apply_version_max={PREVIOUS_APPLY_VERSION}"]
        program = self.current if node in self.upgraded else self.previous
        self.cluster.start(node, args=args, program=program, wait=False)

    def wait_for(self, node: int, check: str) -> None:
        address = self.cluster.address(node, "metrics")
        self.cluster.tidegate("health", address, "--check", check, "--wait", "2m")

    def upgrade(self, node: int) -> None:
        """Stops a node, and starts the current version on its data."""
        self.wait_for(node, "safe-to-stop")
        process = self.cluster.processes[node]
        self.cluster.stop(node)
        assert process.returncode == 0, f"n{node} did not stop cleanly"
        self.upgraded.add(node)
        self.start(node)
        self.wait_for(node, "voter")

    def groups(self, node: int) -> list[dict]:
        result = self.cluster.tidegate("--at", f"n{node}", "status", "--output", "json")
        return json.loads(result.stdout)["groups"]

    def lead_from(self, node: int) -> None:
        """Makes a voter the leader of all Raft groups."""
        self.cluster.tidegate("cluster", "transfer-leader", node)
        wait_until(
            lambda: {group["leader"] for group in self.groups(node)} == {f"n{node}"},
            f"n{node} to lead",
        )

    def wait_for_writes(self, node: int, count: int) -> None:
        """Waits until the workload has advanced a Raft group by `count` positions on a node."""

        def position() -> int:
            return max(int(group["published"]) for group in self.groups(node))

        goal = position() + count
        wait_until(lambda: position() >= goal, f"{count} writes to reach n{node}")

    def kill_leader(self, leader: int, successor: int) -> None:
        """Kills a leader, and lets it catch up from a snapshot that `successor` sends."""
        self.lead_from(leader)
        self.wait_for_writes(leader, SNAPSHOT_EVERY)
        self.cluster.kill(leader)
        self.wait_for_writes(successor, 3 * SNAPSHOT_EVERY)
        self.lead_from(successor)
        self.start(leader)
        self.wait_for(leader, "voter")

    def apply_versions(self, node: int) -> set[int]:
        result = self.cluster.tidegate("--at", f"n{node}", "cluster", "groups", "--output", "json")
        return {group["apply_version"] for group in json.loads(result.stdout)["groups"]}

    def raise_apply_version(self) -> None:
        assert self.apply_versions(HOLDER) == {PREVIOUS_APPLY_VERSION}
        self.holds_apply_version = False
        self.upgrade(HOLDER)
        for node in self.cluster.nodes:
            wait_until(
                lambda node=node: self.apply_versions(node) == {current_apply_version()},
                f"n{node} to use the current apply version",
            )


@dataclasses.dataclass
class Grant:
    """A user who was allowed to read the object, and the consistency token of that change."""

    name: str
    arn: str
    token: str


class Application:
    """A tenant that keeps using the credentials and tokens that it received from each version."""

    def __init__(self, tenant: Tenant, gateway: Gateway, agent: Agent, folder: pathlib.Path):
        self.cluster = tenant.cluster
        self.tenant = tenant
        self.gateway = gateway
        self.agent = agent
        self.profile = folder / "tenant.toml"
        write_profile(self.cluster, tenant.root.keys, self.profile)

        bucket = gateway.create_bucket(tenant.root)
        self.object_path = f"/{bucket}/object"
        self.object_arn = f"arn:aws:s3:::{bucket}/object"
        assert gateway.request(tenant.root, "PUT", self.object_path, body=b"data").status == 200
        self.may_read = {"Action": "s3:GetObject", "Resource": self.object_arn}
        self.role = tenant.role(self.may_read)
        self.assumer = tenant.user({"Action": "sts:AssumeRole"})

        self.sessions: list[Identity] = []
        self.revoked: list[Identity] = []
        self.grants: list[Grant] = []

    def tidegate(self, *args: str) -> subprocess.CompletedProcess:
        """Runs the CLI as the tenant's root user."""
        return self.cluster.tidegate("--profile", self.profile, *args)

    def assume(self, role: str, node: int) -> Identity:
        sts = self.cluster.client("sts", node, path="/strong", keys=self.assumer.keys)
        session = sts.assume_role(RoleArn=role, RoleSessionName=unique(f"n{node}"))
        return Identity.of(session["Credentials"], session["AssumedRoleUser"]["Arn"])

    def grant(self, node: int) -> Grant:
        iam = self.cluster.client("iam", node, keys=self.tenant.root.keys)
        name = unique("user")
        arn = iam.create_user(UserName=name)["User"]["Arn"]
        document = policy(self.may_read)
        response = iam.put_user_policy(UserName=name, PolicyName="Read", PolicyDocument=document)
        return Grant(name, arn, token_of(response))

    def issue(self) -> None:
        """Gets a session and a token from every node, and revokes a key and another session."""
        for node in self.cluster.nodes:
            self.sessions.append(self.assume(self.role, node))
            self.grants.append(self.grant(node))

        user = self.tenant.user(self.may_read)
        self.tenant.iam.delete_access_key(UserName=user.name, AccessKeyId=user.key_id)
        self.add_revoked(user)

        role = self.tenant.role(self.may_read)
        session = self.assume(role, node=1)
        self.tidegate("--at", "n1", "quarantine", "revoke-sessions", role)
        self.add_revoked(session)

    def add_revoked(self, who: Identity) -> None:
        """Waits until every node rejects revoked credentials. They must never work again."""
        self.tidegate("--at", "n1", "user", "create", unique("marker"), "--wait=all")
        for node in self.cluster.nodes:
            wait_until(
                lambda node=node: self.is_rejected(who, node), f"n{node} to reject {who.arn}"
            )
        self.revoked.append(who)

    def is_rejected(self, who: Identity, node: int) -> bool:
        return self.identify(who, node) == ("ExpiredToken" if who.token else "InvalidClientTokenId")

    def identify(self, who: Identity, node: int) -> str:
        """Returns the caller's ARN, or the error code."""
        sts = self.cluster.client("sts", node, keys=who.keys, token=who.token)
        try:
            return sts.get_caller_identity()["Arn"]
        except ClientError as error:
            return error.response["Error"]["Code"]

    def verify_tokens(self, client: Client) -> None:
        for grant in self.grants:
            options = {"principal": grant.arn, "consistency": AtLeast(grant.token)}
            assert client.check("s3:GetObject", self.object_arn, **options), grant
            assert not client.check("s3:PutObject", self.object_arn, **options), grant

    def verify_node(self, node: int) -> None:
        for session in self.sessions:
            assert self.identify(session, node) == session.arn, f"on n{node}"
        for who in self.revoked:
            assert self.is_rejected(who, node), f"{who.arn} on n{node}"
        with Client(
            self.cluster.endpoint(node)["address"],
            credentials=self.tenant.root.credentials(),
            ca_bundle=self.cluster.profile["ca"],
            timeout=60,
        ) as client:
            self.verify_tokens(client)

    def verify_gateway(self) -> None:
        for session in self.sessions:
            response = self.gateway.request(session, "GET", self.object_path)
            assert (response.status, response.body) == (200, b"data"), session.arn
        for who in self.revoked:
            code = self.gateway.request(who, "GET", self.object_path).code
            assert code == ("AccessDenied" if who.token else "InvalidAccessKeyId"), who.arn

    def verify_agent(self) -> None:
        def allows_locally() -> bool:
            """An agent that no longer follows would still respond, by forwarding the request."""
            forwarded = self.agent.metric("forwarded_decisions_total")
            with Client(agent=self.agent.address, timeout=60) as client:
                newest = self.grants[-1].arn
                decision = client.check("s3:GetObject", self.object_arn, principal=newest)
            return decision.allowed and self.agent.metric("forwarded_decisions_total") == forwarded

        wait_until(allows_locally, "the agent to decide with the newest grant")
        with Client(agent=self.agent.address, timeout=60) as client:
            self.verify_tokens(client)

    def verify(self, step: str) -> None:
        """Issues more sessions and tokens, and then uses all of them everywhere."""
        print(f"verifying after this step: {step}")
        self.issue()
        for node in self.cluster.nodes:
            self.verify_node(node)
        self.verify_gateway()
        self.verify_agent()

    def verify_audit_log(self, node: int) -> None:
        """Waits until a node's audit log has the changes that both versions recorded."""

        def has_all_grants() -> bool:
            search = ["audit", "search", "--event", "PutUserPolicy", "--limit", "1000"]
            result = self.tidegate("--at", f"n{node}", *search, "--output", "json")
            records = json.loads(result.stdout)["Records"]
            recorded = {record["requestParameters"]["userName"] for record in records}
            return recorded >= {grant.name for grant in self.grants}

        wait_until(has_all_grants, f"the audit log of n{node} to be complete")


def print_report(name: str, report: dict) -> None:
    succeeded = sum(counts["succeeded"] for counts in report["calls"].values())
    failed = sum(counts["failed"] for counts in report["calls"].values())
    checks = sum(guarantee["exercised"] for guarantee in report["guarantees"])
    print(f"{name}: {checks} checks passed; {succeeded} requests succeeded and {failed} failed")


def test_rolling_upgrade(tidegate, previous, tmp_path):
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(production_cluster(previous, start=False))
        operator = Operator(cluster, previous, tidegate)
        for node in cluster.nodes:
            operator.start(node)
        cluster.wait_ready()
        cluster.wait_healthy()

        store = stack.enter_context(running_store("moto"))
        gateway = stack.enter_context(running(Gateway, cluster, store, at=None))
        tenant = Tenant(cluster)
        agent = stack.enter_context(
            running_agent(cluster, tenant.user({"Action": PERMISSIONS}).keys)
        )
        application = Application(tenant, gateway, agent, tmp_path)

        # The followers of 0.1's checker decide only if its account owns this bucket.
        root = Identity(*cluster.keys)
        assert gateway.request(root, "PUT", "/tidegate-check").status == 200

        # Followers are upgraded after the nodes, so only the previous checker has any. They stop
        # deciding when the apply version rises, so only the current checker runs until the end.
        previous_checker = stack.enter_context(
            running_checker(previous, cluster, tmp_path / "previous", "--clients=4")
        )
        current_checker = stack.enter_context(
            running_checker(tidegate, cluster, tmp_path / "current", "--clients=4", "--followers=0")
        )
        operator.wait_for_writes(1, 3 * SNAPSHOT_EVERY)
        application.verify("start the previous release")

        for node in (REPLICA, STANDBY, 1):
            operator.upgrade(node)
            application.verify(f"upgrade n{node}")

        operator.kill_leader(2, successor=1)
        application.verify("kill a leader that runs the previous release")
        operator.kill_leader(1, successor=2)
        application.verify("kill a leader that runs the current version")

        for node in (2, 3):
            operator.upgrade(node)
            application.verify(f"upgrade n{node}")

        gateway.process.terminate()
        assert gateway.process.wait(90) == 0
        gateway.stop()
        gateway.launch(tidegate)
        application.verify("upgrade the gateway")

        agent.process.terminate()
        assert agent.process.wait(90) == 0
        agent.command[0] = tidegate
        agent.start()
        application.verify("upgrade the agent")

        print_report("previous checker", previous_checker.finish())
        cluster.program = tidegate
        operator.raise_apply_version()
        application.verify("let the apply version rise")
        print_report("current checker", current_checker.finish())

        assert gateway.request(root, "DELETE", "/tidegate-check").status == 204
        with running_checker(tidegate, cluster, tmp_path / "final") as final_checker:
            operator.wait_for_writes(1, 10 * SNAPSHOT_EVERY)
            print_report("current checker with followers", final_checker.finish())

        application.verify_audit_log(node=1)
        cluster.wait_ready()
        cluster.wait_healthy()
        counts = len(application.sessions), len(application.grants), len(application.revoked)
        print(
            "{} sessions and {} tokens stayed valid; {} credentials stayed revoked".format(*counts)
        )
