"""An in-memory development cluster, and the faults that can be injected into it."""

import contextlib
import importlib.metadata
import json
import os
import pathlib
import shlex
import subprocess
import sys
import tomllib
import urllib.error
import urllib.request
from collections.abc import Iterable, Iterator

TIMEOUT_SECONDS = 600
# Tests share the machine with each other, so the cluster must tolerate long stalls.
_DEFAULTS = {"TIDEGATE_PYTHON": sys.executable, "TIDEGATE_TIMEOUT_FACTOR": "4"}


class TidegateError(Exception):
    """A cluster failed to start, or rejected a command."""


def find_binary() -> pathlib.Path:
    """Returns the path of the package's `tidegate` command, which need not be on the PATH."""
    for file in importlib.metadata.files("tidegate") or []:
        if file.name == "tidegate":
            return pathlib.Path(file.locate()).resolve()
    raise TidegateError("the tidegate package has no binary; reinstall its wheel")


def _environment() -> dict[str, str]:
    """Returns the environment without settings that are meant for another cluster."""
    return _DEFAULTS | {
        name: value
        for name, value in os.environ.items()
        if name in _DEFAULTS or not name.startswith("TIDEGATE_")
    }


def _stop(process: subprocess.Popen) -> None:
    process.terminate()
    try:
        process.wait(TIMEOUT_SECONDS)
    finally:
        process.kill()


class Cluster:
    """One node, or five nodes in three regions.

    Clients call `region` by default. With five nodes it is outside `home_region`, where changes
    are never delayed.
    """

    def __init__(self, directory: pathlib.Path):
        self.directory = directory
        self.profile = tomllib.loads((directory / "profile.toml").read_text())
        self.home_region: str = self.profile["endpoints"][0]["region"]
        self.region: str = self.profile.get("delayed", {}).get("region", self.home_region)
        node = self._call("/")["nodes"][-1]
        self._propagation = {"model": node["propagation"], "seed": node["seed"]}
        self._has_read_findings = False

    @classmethod
    @contextlib.contextmanager
    def start(cls, directory: pathlib.Path, *args: str) -> Iterator["Cluster"]:
        """Runs `tidegate dev` with `args` on free ports. Its log is `directory/dev.log`."""
        log, data = directory / "dev.log", directory / "data"
        command = [find_binary(), "dev", "--in-memory", "--base-port=0", "--print-ready"]
        with (
            log.open("w") as stderr,
            subprocess.Popen(
                [*command, "--stop-on-eof", "--data", data, *args],
                env=_environment(),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                text=True,
            ) as process,
        ):
            try:
                if not any(line.strip() == "ready" for line in process.stdout):
                    raise TidegateError(f"the cluster failed to start:\n{log.read_text()}")
                yield cls(data)
            finally:
                _stop(process)

    def run(self, *args: str) -> str:
        """Runs a `tidegate` command as the operator, and returns its output."""
        return self._run(*args).stdout

    def _run(self, *args: str) -> subprocess.CompletedProcess:
        command = [find_binary(), "--profile", self.directory / "profile.toml", *args]
        result = subprocess.run(command, env=_environment(), capture_output=True, text=True)
        if result.returncode != 0:
            raise TidegateError(f"tidegate {shlex.join(args)}: {result.stdout}{result.stderr}")
        return result

    def admin(self, path: str, params: dict | None = None) -> dict:
        """Sends a command to the admin API, and returns the resulting settings."""
        return self._call(path, json.dumps(params or {}).encode())

    def _call(self, path: str, body: bytes | None = None) -> dict:
        admin = self.profile["admin"]
        request = urllib.request.Request(
            f"http://{admin['address']}{path}",
            body,
            {"authorization": f"Bearer {admin['token']}"},
        )
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(request, timeout=TIMEOUT_SECONDS) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            raise TidegateError(f"{path}: {error.read().decode()}") from None

    def reset(self) -> None:
        """Deletes all data, removes all faults, and restores the initial delays and seed file."""
        self.admin("/propagation", self._propagation)
        self.run("dev", "reset")
        self._has_read_findings = False

    def settle(self) -> None:
        """Makes all earlier writes take effect everywhere, so that no later call races them."""
        self.admin("/settle")

    def environment(self, at: str | None = None) -> dict[str, str | None]:
        """Returns the variables of `tidegate dev env` for a region or node. None means unset."""
        variables = {}
        for line in self.run("dev", "env", "--at", at or self.region).splitlines():
            verb, assignment = shlex.split(line)
            name, _, value = assignment.partition("=")
            variables[name] = value if verb == "export" else None
        return variables

    def client(self, service: str, *, at: str | None = None, credentials=None, **options):
        """Returns a boto3 client that calls the region or node `at`.

        `credentials` is the `AccessKey` of a CreateAccessKey response or the `Credentials` of an
        STS response. The default is the root user of the operator account. Other arguments are
        passed to boto3.
        """
        import boto3

        variables = self.environment(at)
        credentials = credentials or {
            "AccessKeyId": self.profile["access_key_id"],
            "SecretAccessKey": self.profile["secret_access_key"],
        }
        session = boto3.Session(
            credentials["AccessKeyId"],
            credentials["SecretAccessKey"],
            credentials.get("SessionToken"),
            variables["AWS_REGION"],
        )
        name = "S3_CONTROL" if service == "s3control" else service.upper()
        url = variables.get(f"AWS_ENDPOINT_URL_{name}") or variables["AWS_ENDPOINT_URL"]
        defaults = {"endpoint_url": url, "verify": variables["AWS_CA_BUNDLE"]}
        return session.client(service, **defaults | options)

    def credentials(self, role: str, service: str | None = None, imds: bool = False) -> dict:
        """Returns a session of a role for a service that it trusts, by default the only one.

        `role` can also be a Lambda function, an EC2 instance's ID or a logical ID. With `imds`,
        `MetadataEndpoint` is the URL of the instance's metadata service.
        """
        return self.admin("/credentials", {"role": role, "service": service, "imds": imds})

    def findings(self, strict: bool = False) -> list[dict]:
        """Returns the references that would not work on AWS. `strict` adds `not_checked()`."""
        self._has_read_findings = True
        report = self._call("/findings")
        return report["findings"] + (report["not_checked"] if strict else [])

    def not_checked(self) -> list[dict]:
        """Returns the references and the parts of stacks that could not be checked."""
        self._has_read_findings = True
        return self._call("/findings")["not_checked"]

    def overlooked(self) -> list[dict]:
        """Returns the findings and unchecked deployments, unless the test has asked for either."""
        if self._has_read_findings:
            return []
        report = self._call("/findings")
        return report["findings"] + [f for f in report["not_checked"] if f["kind"] == "deployment"]

    def denials(self) -> list[dict]:
        """Returns the distinct permissions that were denied since the reset, in order.

        They include those that audit-only mode let through. The cluster needs a gateway.
        """
        return self._call("/denials")["denials"]

    def policy(
        self, principal: str, wildcard_suffixes: bool = False, *, key_prefixes: Iterable[str] = ()
    ) -> dict:
        """Returns the policy for the requests of an ARN, `user/NAME` or `role/NAME` since the reset.

        The notes and warnings of `tidegate policy generate` go to stderr.
        """
        options = [f"--key-prefix={prefix}" for prefix in key_prefixes]
        options += ["--wildcard-suffixes"] if wildcard_suffixes else []
        result = self._run("policy", "generate", "--principal", principal, *options)
        sys.stderr.write(result.stderr)
        return json.loads(result.stdout)


class Propagation:
    """Controls when changes take effect outside the home region."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster

    def set(self, model: str, *, seed: int = 1) -> None:
        """Selects a model, such as `none`, `fixed:3s`, `aws-like` or `worst-legal-order`."""
        self._cluster.admin("/propagation", {"model": model, "seed": seed})

    @contextlib.contextmanager
    def frozen(self, at: str | None = None) -> Iterator[None]:
        """Holds back all changes in a region or node until the end of the block."""
        params = {"at": at or self._cluster.region}
        self._cluster.admin("/freeze", params)
        try:
            yield
        finally:
            self._cluster.admin("/thaw", params)


class Network:
    """Injects faults between regions."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster

    @contextlib.contextmanager
    def partition(self, region: str | None = None) -> Iterator[None]:
        """Disconnects a region from all others until the end of the block."""
        params = {"region": region or self._cluster.region}
        self._cluster.admin("/partition", params)
        try:
            yield
        finally:
            self._cluster.admin("/heal", params)


class Clock:
    """The clock of all nodes."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster

    def advance(self, duration: str) -> None:
        """Moves the clock forward by a duration such as `90s` or `2h`."""
        self._cluster.admin("/clock", {"advance": duration})
