"""Runs `tidegate agent`, and a cluster of one node for it to follow."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import secrets
import socket
import subprocess
import tempfile
from collections.abc import Iterator

import grpc

from support.clients import IAM, ClientCluster, policy, token_of
from support.cluster import RUNNING, Profile
from support.production import ONE_VOTER, ProductionCluster
from support.wait import wait_until

SERVICE = "/tidegate.decision.v1.DecisionService/"
PERMISSIONS = ["tidegate:Follow", "tidegate:Authorize", "tidegate:AssertSubject"]
ADMIN_LISTEN = ("--admin-listen", "127.0.0.1:0")
AUDITED = '\n[[audit.decisions]]\nresource = "arn:aws:docs::*:document/audited*"\n'


def write_profile(cluster: Profile, keys: tuple[str, str], path: pathlib.Path) -> None:
    fields = {"access_key_id": keys[0], "secret_access_key": keys[1], "ca": cluster.profile["ca"]}
    lines = [f"{name} = {json.dumps(value)}" for name, value in fields.items()]
    for endpoint in cluster.profile["endpoints"]:
        lines += ["[[endpoints]]", *(f"{k} = {json.dumps(v)}" for k, v in endpoint.items())]
    path.write_text("\n".join(lines))


class Agent:
    """An agent on a Unix socket in `folder`, or on a TCP port with a token."""

    def __init__(self, cluster, keys: tuple[str, str], folder: pathlib.Path, tcp=False, args=()):
        self.folder, self.log, self.profile = folder, folder / "log", folder / "profile.toml"
        self.socket, self.token_file = folder / "agent.sock", folder / "token"
        self.token = secrets.token_hex(32) if tcp else None
        self.address = "http://127.0.0.1:0" if tcp else f"unix:{self.socket}"
        self.process: subprocess.Popen | None = None
        self.command = [cluster.program, "--profile", self.profile, "agent", *args]
        write_profile(cluster, keys, self.profile)
        if tcp:
            self.token_file.touch(0o600)
            # The agent and every client must accept a file that was written on Windows.
            self.token_file.write_bytes(f"\ufeff{self.token} \r\n".encode())
            self.command += ["--token-file", self.token_file]

    def start(self, wait=True) -> None:
        """Starts the agent, and waits until it listens or, with `wait`, until it can decide."""
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*self.command, "--listen", self.address], stderr=log)

        def address():
            assert self.process.poll() is None, f"the agent exited:\n{self.log_tail()}"
            return re.search(r"Listening on (\S+)\n", self.log.read_text())

        self.address = wait_until(address, "the agent listens")[1]
        if wait:
            wait_until(self.is_ready, "the agent is ready")

    def admin_address(self) -> str:
        """Returns the address that an agent with `ADMIN_LISTEN` was assigned."""
        pattern = r"metrics are at http://(\S+)\n"
        return wait_until(lambda: re.search(pattern, self.log.read_text()), "the admin port")[1]

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def log_tail(self) -> str:
        return "\n".join(self.log.read_text().splitlines()[-30:])

    def environment(self) -> dict:
        """Returns the environment of an application, which has no AWS credentials."""
        token = {"TIDEGATE_AGENT_TOKEN_FILE": str(self.token_file)} if self.token else {}
        return os.environ | {"TIDEGATE_AGENT": self.address} | token

    def channel(self) -> grpc.Channel:
        options = [("grpc.default_authority", "localhost")]
        return grpc.insecure_channel(self.address.removeprefix("http://"), options)

    def request(self, path: str, body=None, **headers) -> tuple[int, str]:
        """Sends a GET, or a POST with a JSON body. A header that is `None` is omitted."""
        if self.token:
            connection = http.client.HTTPConnection(self.address.removeprefix("http://"))
            headers = {"Authorization": f"Bearer {self.token}"} | headers
        else:
            connection = http.client.HTTPConnection("localhost")
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect(str(self.socket))
        headers = {"Content_Type": "application/json"} | headers
        headers = {name.replace("_", "-"): v for name, v in headers.items() if v is not None}
        with contextlib.closing(connection):
            method, data = ("GET", None) if body is None else ("POST", json.dumps(body).encode())
            connection.request(method, path, data, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def is_ready(self) -> bool:
        return self.request("/readyz")[0] == 200

    def metric(self, name: str) -> float:
        text = self.request("/metrics")[1]
        return float(re.search(rf"(?m)^tidegate_agent_{name} (\S+)$", text)[1])


@contextlib.contextmanager
def running_agent(cluster, keys: tuple[str, str], *, wait=True, **options) -> Iterator[Agent]:
    """Yields an agent that signs with `keys`. `options` are those of `Agent`."""
    # The path of a socket is limited to about 100 bytes, which pytest's folders can exceed.
    with tempfile.TemporaryDirectory(prefix="agent-") as folder:
        agent = Agent(cluster, keys, pathlib.Path(folder), **options)
        RUNNING.append(agent)
        try:
            agent.start(wait)
            yield agent
        finally:
            RUNNING.remove(agent)
            agent.kill()


class AgentCluster(ProductionCluster):
    """One node with the principals of the client libraries' shared cases."""

    populate = ClientCluster.populate

    def __init__(self, program: str, folder: pathlib.Path):
        super().__init__(program, folder, ONE_VOTER)
        with self.config_path(1).open("a") as config:
            config.write(AUDITED)

    def wait_for_nodes(self, *_) -> None:
        """Does nothing, because the only node serves its own writes."""

    def put_policy(self, user: str, effect: str, action="docs:Read") -> str:
        """Replaces a user's policy, and returns the token of the write."""
        document = policy({"Effect": effect, "Action": action, "Resource": "*"})
        response = self.iam.put_user_policy(UserName=user, PolicyName="p", PolicyDocument=document)
        return token_of(response)

    def create_user(self, action="docs:Read", path="/") -> tuple[str, str, str]:
        """Returns the name and ARN of a new user, and the token of the write."""
        name = secrets.token_hex(8)
        self.iam.create_user(UserName=name, Path=path)
        return name, f"{IAM}user{path}{name}", self.put_policy(name, "Allow", action)

    def create_key(self, user: str) -> tuple[str, str]:
        key = self.iam.create_access_key(UserName=user)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]
