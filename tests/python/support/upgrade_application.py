"""A tenant whose keys, sessions, tokens and revocations must outlast every step of an upgrade."""

import contextlib
import dataclasses
import json
import pathlib
import subprocess
from collections.abc import Iterator

from botocore.exceptions import ClientError
from tidegate import AtLeast, Client

from support.agent import PERMISSIONS, Agent, running_agent, write_profile
from support.clients import token_of
from support.gateway import Gateway, Identity, Tenant, policy, running, running_store, unique
from support.production import ProductionCluster
from support.wait import wait_until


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

        self.users: list[Identity] = []
        self.sessions: list[Identity] = []
        self.revoked: list[Identity] = []
        self.grants: list[Grant] = []

    @property
    def nodes(self) -> list[int]:
        """The nodes that have been started, and not stopped since."""
        return sorted(self.cluster.processes)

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

    def issue_at(self, node: int) -> None:
        """Gets a session, a token and an access key from a node."""
        self.sessions.append(self.assume(self.role, node))
        grant = self.grant(node)
        self.grants.append(grant)
        iam = self.cluster.client("iam", node, keys=self.tenant.root.keys)
        key = iam.create_access_key(UserName=grant.name)["AccessKey"]
        self.users.append(Identity.of(key, grant.arn))

    def upgrade_agent(self, program: str) -> None:
        self.agent.process.terminate()
        assert self.agent.process.wait(90) == 0
        self.agent.command[0] = program
        self.agent.start()

    def upgrade_gateway(self, program: str) -> None:
        self.gateway.process.terminate()
        assert self.gateway.process.wait(90) == 0
        self.gateway.stop()
        self.gateway.launch(program)

    def issue(self) -> None:
        """Gets credentials and a token from every node, and revokes a key and another session."""
        for node in self.nodes:
            self.issue_at(node)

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
        for node in self.nodes:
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
        for who in self.users + self.sessions:
            assert self.identify(who, node) == who.arn, f"on n{node}"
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
        wait_until(
            lambda: self.gateway.request(self.users[-1], "GET", self.object_path).status == 200,
            "the gateway to accept the newest key",
        )
        for who in self.users + self.sessions:
            response = self.gateway.request(who, "GET", self.object_path)
            assert (response.status, response.body) == (200, b"data"), who.arn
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

    def verify_issued(self) -> None:
        """Uses all credentials and tokens everywhere."""
        for node in self.nodes:
            self.verify_node(node)
        self.verify_gateway()
        self.verify_agent()

    def verify(self, step: str) -> None:
        """Issues more credentials and tokens, and then uses all. Needs n1 and all other members."""
        print(f"verifying after this step: {step}")
        self.issue()
        self.verify_issued()

    def verify_audit_log(self, node: int) -> None:
        """Waits until a node's audit log has the changes that both versions recorded."""

        def has_all_grants() -> bool:
            search = ["audit", "search", "--event", "PutUserPolicy", "--limit", "1000"]
            result = self.tidegate("--at", f"n{node}", *search, "--output", "json")
            records = json.loads(result.stdout)["Records"]
            recorded = {record["requestParameters"]["userName"] for record in records}
            return recorded >= {grant.name for grant in self.grants}

        wait_until(has_all_grants, f"the audit log of n{node} to be complete")


@contextlib.contextmanager
def running_application(cluster: ProductionCluster) -> Iterator[Application]:
    """Yields an application whose gateway and agent run the cluster's binary."""
    tenant = Tenant(cluster)
    with (
        running_store("moto") as store,
        running(Gateway, cluster, store, at=None) as gateway,
        running_agent(cluster, tenant.user({"Action": PERMISSIONS}).keys) as agent,
    ):
        yield Application(tenant, gateway, agent, cluster.folder)
