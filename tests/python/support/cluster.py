"""Development clusters on loopback: one node, or five nodes in three regions."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading
import tomllib
from collections.abc import Iterator

import boto3
from botocore.config import Config

from support.wait import wait_until

ACCOUNT = "000000000001"
HOME_REGION = "eu-central-1"
NODES = ("n1", "n2", "n3", "n4", "n5")
LOG_FILTER = "info,openraft=off"
# How much longer a cluster waits if its tests do not depend on time. The machine may be busy.
TIMEOUT_FACTOR = 4

# The clusters and other servers whose logs are attached to the report of a failed test.
RUNNING: list = []

# One session loads each service model once. Creating clients from it is not thread-safe.
_session = boto3.Session()
_session_lock = threading.Lock()


def aws_client(service: str, url: str, region: str, ca: str | None, keys, token, **config):
    """Returns a boto3 client that never retries. `config` is passed to its `Config`."""
    defaults = {"retries": {"total_max_attempts": 1}, "parameter_validation": False}
    with _session_lock:
        return _session.client(
            service,
            endpoint_url=url,
            region_name=region,
            verify=ca,
            aws_access_key_id=keys[0],
            aws_secret_access_key=keys[1],
            aws_session_token=token,
            config=Config(**defaults | config),
        )


def has_runnable_thread(process: subprocess.Popen) -> bool:
    """Whether a thread of the process is running or waiting for a core."""
    for thread in pathlib.Path(f"/proc/{process.pid}/task").iterdir():
        # The thread may have exited.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "stat").read_text().rpartition(")")[2].split()[0] == "R":
                return True
    return False


def is_idle(process: subprocess.Popen) -> bool:
    """Whether all threads are blocked. One that evaluates is runnable, even on a busy machine."""
    # A single scan can miss work that moves from one thread to another.
    return not has_runnable_thread(process) and not has_runnable_thread(process)


class Profile:
    """The endpoints and operator credentials of a `profile.toml`."""

    def __init__(self, path: str | pathlib.Path):
        self.profile_path = pathlib.Path(path)
        self.profile = tomllib.loads(self.profile_path.read_text())
        self.keys = (self.profile["access_key_id"], self.profile["secret_access_key"])

    def endpoint(self, node: str) -> dict:
        return next(e for e in self.profile["endpoints"] if e["node"] == node)

    def client(
        self, service: str, node="n1", path="", keys=None, token=None, region=None, **config
    ):
        """Returns a boto3 client that never retries. `config` is passed to its `Config`."""
        endpoint = self.endpoint(node)
        url, region = endpoint["aws"] + path, region or endpoint["region"]
        ca = self.profile["ca"]
        return aws_client(service, url, region, ca, keys or self.keys, token, **config)

    def client_for(self, service: str, credentials: dict, **options):
        """Returns a client for the `AccessKey` or `Credentials` of an IAM or STS response."""
        keys = (credentials["AccessKeyId"], credentials["SecretAccessKey"])
        return self.client(service, keys=keys, token=credentials.get("SessionToken"), **options)


class Cluster(Profile):
    """A cluster in `folder`. The constructor writes its configuration and starts nothing."""

    def __init__(self, program: str, folder: pathlib.Path, nodes: int = 5):
        self.program, self.folder, self.node_names = program, folder, NODES[:nodes]
        self.data, self.log = folder / "data", folder / "log"
        self.process: subprocess.Popen | None = None
        self.nodes: list[subprocess.Popen] = []
        self.timeout_factor = 1
        layout = ["--data", self.data, "--base-port", "0", "--nodes", str(nodes)]
        self.tidegate("dev", *layout, "--write-configs-only")
        super().__init__(self.data / "profile.toml")

    def start(self, settings: str = "", log: str = LOG_FILTER, args=(), values=None) -> None:
        """Runs all nodes in one `tidegate dev` process and waits until they are ready.

        `settings` is appended to every node's configuration, and `args` to the command line.
        `values` maps the names of settings that the configuration already has to new values.
        """
        for config in self.data.glob("n?.toml"):
            text = config.read_text()
            for name, value in (values or {}).items():
                text, count = re.subn(f"(?m)^{name} = .*", f"{name} = {json.dumps(value)}", text)
                assert count == 1, f"{config} has {count} settings named {name}"
            config.write_text(text + settings)
        command = [self.program, "dev", "--data", self.data, "--print-ready", "--log", log, *args]
        command += ["--timeout-factor", str(self.timeout_factor)]
        with self.log.open("a") as file:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=file, text=True)
        ready = self.process.stdout.readline()
        assert ready == "ready\n", f"the cluster failed to start:\n{self.log_tail()}"

    def spawn_nodes(self) -> None:
        """Runs each node in its own process. Does not wait until they are ready."""
        with self.log.open("a") as file:
            for node in self.node_names:
                command = [self.program, "node", "--config", self.data / f"{node}.toml"]
                self.nodes.append(subprocess.Popen(command, stderr=file))

    def stop(self) -> None:
        """Shuts `tidegate dev` down gracefully, and kills the processes of `spawn_nodes`."""
        while self.nodes:
            node = self.nodes.pop()
            node.kill()
            node.wait()
        if self.process:
            self.process.terminate()
            try:
                self.process.wait(90)
            finally:
                self.process.kill()
                self.process.stdout.close()

    def reset(self) -> None:
        """Deletes all state of a cluster that was started with `--in-memory`."""
        self.tidegate("dev", "reset")

    def wait_for_staleness_bounds(self) -> None:
        """Waits until every node reports a staleness bound, which a new node does not have."""

        def has_bound(node: str) -> bool:
            args = ["authorize", "s3:GetObject", "--at", node, "--consistency", "bounded:1h"]
            return self.tidegate(*args, code=None).returncode == 0

        for node in self.node_names:
            wait_until(lambda: has_bound(node), f"{node} has a staleness bound")

    def log_tail(self, lines: int = 60) -> str:
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    def tidegate(self, *args, code: int | None = 0, env: dict | None = None):
        """Runs the CLI as the operator, and checks its exit code unless `code` is `None`."""
        env = os.environ | {"TIDEGATE_PROFILE": str(self.data / "profile.toml")} | (env or {})
        result = subprocess.run([self.program, *args], capture_output=True, text=True, env=env)
        assert code in (None, result.returncode), result
        return result

    def create_account(self, name: str) -> tuple[str, tuple[str, str]]:
        """Creates an account. Returns its ID and root access key once they have propagated."""
        args = ["account", "create", name, f"{name}@example.com", "--wait=all", "--output", "json"]
        created = json.JSONDecoder().raw_decode(self.tidegate(*args).stdout)[0]
        key = created["root_access_key"]
        keys = (key["access_key"]["access_key_id"], key["secret_access_key"])
        return created["account"]["id"], keys

    def environment(self, keys: tuple[str, str] | None = None, **more) -> dict:
        """Returns the environment variables that point an unmodified AWS client at n1."""
        keys = keys or self.keys
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "AWS_ENDPOINT_URL": self.endpoint("n1")["aws"],
            "AWS_CA_BUNDLE": self.profile["ca"],
            "AWS_DEFAULT_REGION": HOME_REGION,
            "AWS_ACCESS_KEY_ID": keys[0],
            "AWS_SECRET_ACCESS_KEY": keys[1],
            "AWS_EC2_METADATA_DISABLED": "true",
        } | more


@contextlib.contextmanager
def dev_cluster(
    program: str, *, nodes=5, timeout_factor=None, start=True, cls=Cluster, **options
) -> Iterator[Cluster]:
    """Yields a cluster in a temporary folder. `options` are those of `Cluster.start`.

    `timeout_factor` defaults to `TIMEOUT_FACTOR` for one node. For five it defaults to 1, because
    tests of partitions and failovers wait for timeouts.
    """
    with tempfile.TemporaryDirectory(prefix="tidegate-") as folder:
        cluster = cls(program, pathlib.Path(folder), nodes)
        cluster.timeout_factor = timeout_factor or (TIMEOUT_FACTOR if nodes == 1 else 1)
        RUNNING.append(cluster)
        try:
            if start:
                cluster.start(**options)
            yield cluster
        except Exception:
            # The folder is gone by the time pytest builds its report.
            print(f"end of the cluster's log:\n{cluster.log_tail()}")
            raise
        finally:
            RUNNING.remove(cluster)
            cluster.stop()


@contextlib.contextmanager
def module_cluster(request, shared: str | None = None, **options) -> Iterator[Cluster]:
    """Yields the cluster of a module-scoped fixture. `options` are those of `dev_cluster`.

    A module that is marked `replicated` gets five nodes. Any other module gets one node, or the
    fixture that `shared` names.
    """
    marker = request.node.get_closest_marker("replicated")
    if shared and not marker:
        yield request.getfixturevalue(shared)
        return
    size = {"timeout_factor": TIMEOUT_FACTOR} | marker.kwargs if marker else {"nodes": 1}
    with dev_cluster(request.getfixturevalue("tidegate"), **size, **options) as cluster:
        yield cluster
