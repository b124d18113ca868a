"""Production clusters: the files of `tidegate init`, with one process for each node.

Nodes are named by their integer IDs or as "n1", interchangeably.
"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import tomllib
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence

from support.cluster import LOG_FILTER, RUNNING, Cluster, Profile
from support.wait import wait_until

ONE_VOTER = ("--voter", "eu-central-1")
THREE_VOTERS = ONE_VOTER * 3
# n1 to n3 vote, n4 is the standby and n5 is a read replica.
THREE_REGIONS = (*THREE_VOTERS, "--standby", "us-east-1", "--replica", "ap-southeast-2")

_direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def node_id(node: int | str) -> int:
    return int(str(node).removeprefix("n"))


class ProductionCluster(Profile):
    """A cluster in `folder`/prod. The constructor runs `tidegate init` and starts nothing."""

    create_account = Cluster.create_account
    environment = Cluster.environment

    def __init__(self, program: str, folder: pathlib.Path, topology: Sequence = THREE_REGIONS):
        self.program, self.folder = program, folder
        self.dir = folder / "prod"
        self.safe, self.log = self.dir / "safe", folder / "n*.log"
        self.profile_path = self.dir / "admin/profile.toml"
        self.processes: dict[int, subprocess.Popen] = {}
        self.init("--base-port", "0", *topology)

    def init(self, *args) -> subprocess.CompletedProcess:
        """Runs `tidegate init` on the cluster's directory, and reads the profile again."""
        result = self.tidegate("init", self.dir, *args)
        self.read_profile()
        return result

    def read_profile(self) -> None:
        super().__init__(self.profile_path)
        self.profile["ca"] = str(self.profile_path.parent / self.profile["ca"])

    def tidegate(self, *args, code: int | None = 0, env: dict | None = None, input=None):
        """Runs the CLI as the operator, and checks its exit code unless `code` is `None`."""
        env = os.environ | {"TIDEGATE_PROFILE": str(self.profile_path)} | (env or {})
        command = [self.program, *map(str, args)]
        result = subprocess.run(command, capture_output=True, text=True, env=env, input=input)
        assert code in (None, result.returncode), result
        return result

    @property
    def nodes(self) -> list[int]:
        return [node_id(endpoint["node"]) for endpoint in self.profile["endpoints"]]

    def endpoint(self, node: int | str) -> dict:
        return super().endpoint(f"n{node_id(node)}")

    def node_dir(self, node: int | str) -> pathlib.Path:
        return self.dir / f"n{node_id(node)}"

    def config_path(self, node: int | str) -> pathlib.Path:
        return self.node_dir(node) / "node.toml"

    def config(self, node: int | str) -> dict:
        return tomllib.loads(self.config_path(node).read_text())

    def address(self, node: int | str, listener: str) -> str:
        """Returns the `host:port` of a listener: grpc, peer, metrics, aws or console."""
        return self.config(node)["listen"][listener]

    def console_url(self, node: int | str) -> str:
        return self.endpoint(node)["console"]

    def add_replica(self, region: str) -> int:
        """Writes and registers a read replica, but does not start it."""
        self.init("--add-replica", region)
        node = self.nodes[-1]
        addresses = self.address(node, "peer"), self.address(node, "grpc")
        self.tidegate("cluster", "register-node", node, region, *addresses)
        return node

    def start(
        self, *nodes, args: Sequence = (), env: dict | None = None, wait=True, program=None
    ) -> None:
        """Starts nodes, by default all that are not running. `args` can include `--set`.
        A value of `None` in `env` unsets the variable. `program` overrides the cluster's binary."""
        nodes = [node_id(n) for n in nodes] or [n for n in self.nodes if not self.is_running(n)]
        for node in nodes:
            assert not self.is_running(node), f"n{node} is already running"
            command = [program or self.program, "node", "--config", self.config_path(node), *args]
            variables = os.environ | {"TIDEGATE_LOG": LOG_FILTER} | (env or {})
            variables = {name: value for name, value in variables.items() if value is not None}
            with (self.folder / f"n{node}.log").open("a") as log:
                process = subprocess.Popen(command, stdout=log, stderr=log, env=variables)
            self.processes[node] = process
        if wait:
            self.wait_ready(*nodes)

    def is_running(self, node: int | str) -> bool:
        process = self.processes.get(node_id(node))
        return process is not None and process.poll() is None

    def wait_ready(self, *nodes, path: str = "/readyz") -> None:
        """Waits until `path` returns 200 on the nodes, by default all that were started."""
        for node in nodes or list(self.processes):

            def is_ready(node=node):
                assert self.is_running(node), f"node {node} exited:\n{self.logs(node)[-2000:]}"
                return self.get(node, path)[0] == 200

            wait_until(is_ready, f"{path} of node {node}")

    def wait_healthy(self) -> None:
        """Waits until `tidegate doctor` reports no failure."""
        wait_until(lambda: self.tidegate("doctor", code=None).returncode == 0, "a healthy cluster")

    def signal(self, node: int | str, number: int) -> None:
        self.processes[node_id(node)].send_signal(number)

    def stop(self, *nodes, number: int = 15) -> None:
        """Stops nodes, by default all, and waits until they have exited."""
        nodes = [node_id(node) for node in nodes] or list(self.processes)
        for node in nodes:
            self.signal(node, number)
        for node in nodes:
            self.processes[node].wait(90)
            del self.processes[node]

    def kill(self, *nodes) -> None:
        self.stop(*nodes, number=signal.SIGKILL)

    def restart(self, *nodes, **options) -> None:
        """Stops nodes, by default all, and starts them with the options of `start`."""
        nodes = nodes or list(self.processes)
        self.stop(*nodes)
        self.start(*nodes, **options)

    def get(self, node: int | str, path: str) -> tuple[int, str]:
        """Returns the status and body from the metrics port. The status is 0 without a response."""
        url = f"http://{self.address(node, 'metrics')}{path}"
        try:
            with _direct.open(url, timeout=30) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()
        except OSError as error:
            return 0, str(error)

    def metric(self, node: int | str, name: str, **labels: str) -> float | None:
        """Returns the sum of the series that have these labels, or `None` if there are none."""
        status, text = self.get(node, "/metrics")
        assert status == 200, text
        values = [
            float(value)
            for found, value in re.findall(rf"(?m)^{name}(\{{.*\}})? (\S+)$", text)
            if labels.items() <= dict(re.findall(r'(\w+)="([^"]*)"', found)).items()
        ]
        return sum(values) if values else None

    def logs(self, node: int | str) -> str:
        """Returns the output of all runs of a node."""
        return (self.folder / f"n{node_id(node)}.log").read_text(errors="replace")

    def log_tail(self, lines: int = 20) -> str:
        names = sorted(path.stem for path in self.folder.glob(self.log.name))
        return "\n".join(
            f"{n}: {line}" for n in names for line in self.logs(n).splitlines()[-lines:]
        )


@contextlib.contextmanager
def production_cluster(
    program: str, topology: Sequence = THREE_REGIONS, *, start=True, **options
) -> Iterator[ProductionCluster]:
    """Yields a healthy cluster in a temporary folder. `topology` is passed to `tidegate init`, and
    `options` to `start`. A new cluster forms only once all of its nodes are running."""
    with tempfile.TemporaryDirectory(prefix="tidegate-") as folder:
        cluster = ProductionCluster(program, pathlib.Path(folder), topology)
        RUNNING.append(cluster)
        try:
            if start:
                cluster.start(**options)
                cluster.wait_healthy()
            yield cluster
        except Exception:
            # The folder is gone by the time pytest builds its report.
            print(f"end of the nodes' logs:\n{cluster.log_tail()}")
            raise
        finally:
            RUNNING.remove(cluster)
            cluster.kill()
