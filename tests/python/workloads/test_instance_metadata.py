"""Instance roles: boto3 without keys gets credentials from `tidegate metadata serve`."""

import contextlib
import json
import pathlib
import subprocess
import sys
import urllib.error
import urllib.request

import pytest

from support.cluster import ACCOUNT
from support.tools import free_port
from support.wait import wait_until

# An application that is given no keys. It calls GetCallerIdentity for each line of input.
APPLICATION = """
import sys, boto3, botocore.exceptions
session = boto3.Session()
sts = session.client("sts")
for _ in sys.stdin:
    key = session.get_credentials().get_frozen_credentials().access_key
    try:
        print(key, sts.get_caller_identity()["Arn"], flush=True)
    except botocore.exceptions.ClientError as error:
        print(key, error.response["Error"]["Code"], flush=True)
"""


@pytest.fixture
def cluster(empty_cluster):
    return empty_cluster


def run(cluster, *args, code: int = 0) -> subprocess.CompletedProcess:
    return cluster.tidegate("--at", "n1", "-o", "json", *args, code=code)


def create_role(cluster, folder: pathlib.Path, name: str, service: str) -> None:
    statement = {"Effect": "Allow", "Principal": {"Service": service}, "Action": "sts:AssumeRole"}
    trust = folder / f"{name}.json"
    trust.write_text(json.dumps({"Version": "2012-10-17", "Statement": statement}))
    run(cluster, "role", "create", name, "--trust", trust, "--wait=all")


class Instance:
    """A registered instance with the role `app`, and its metadata service."""

    def __init__(self, cluster, folder: pathlib.Path):
        self.cluster, self.folder = cluster, folder
        self.token_file = folder / "container.token"
        create_role(cluster, folder, "app", "ec2.amazonaws.com")
        iam = cluster.client("iam", path="/read-your-writes")
        iam.create_instance_profile(InstanceProfileName="app")
        iam.add_role_to_instance_profile(InstanceProfileName="app", RoleName="app")
        self.registration = json.loads(
            run(cluster, "instance", "register", "--profile-name", "app").stdout
        )
        self.id = self.registration["instance"]["instance_id"]
        self.arn = f"arn:aws:sts::{ACCOUNT}:assumed-role/app/{self.id}"

    @contextlib.contextmanager
    def serve(self, listen: str):
        secret = self.folder / "instance.secret"
        secret.write_text(self.registration["instance_secret"])
        command = [self.cluster.program, "--profile", self.cluster.profile_path, "--at", "n1"]
        command += ["metadata", "serve", "--listen", listen, "--instance-secret-file", secret]
        command += ["--duration", "15m", "--rotate-every", "2s", "--print-ready"]
        command += ["--container-token-file", self.token_file]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.terminate()

    def container_credentials(self, url: str) -> tuple[int, str]:
        return fetch("GET", url + "/v2/credentials", Authorization=self.token_file.read_text())


@pytest.fixture
def instance(cluster, tmp_path):
    return Instance(cluster, tmp_path)


@pytest.fixture
def url(instance):
    """The URL of the running metadata service."""
    with instance.serve("127.0.0.1:0") as process:
        ready, url = process.stdout.readline().split()
        assert ready == "ready" and url.startswith("http://127.0.0.1:")
        yield url
    assert process.returncode == 0


def fetch(method: str, url: str, **headers: str) -> tuple[int, str]:
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    try:
        response = urllib.request.urlopen(
            urllib.request.Request(url, method=method, headers=headers), timeout=90
        )
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()


@contextlib.contextmanager
def application(cluster, **settings: str):
    """Yields a function that makes one request and returns the key ID and the ARN or error."""
    env = (
        cluster.environment(AWS_EC2_METADATA_DISABLED="false", AWS_METADATA_SERVICE_TIMEOUT="90")
        | settings
    )
    del env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"]
    command = [sys.executable, "-c", APPLICATION]
    with subprocess.Popen(
        command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:

        def call() -> list[str]:
            print(file=process.stdin, flush=True)
            return process.stdout.readline().split()

        yield call
    assert process.returncode == 0


def test_registration_needs_a_role_that_trusts_ec2(cluster, tmp_path):
    create_role(cluster, tmp_path, "lambda", "lambda.amazonaws.com")
    cluster.client("iam", path="/read-your-writes").create_instance_profile(
        InstanceProfileName="empty"
    )
    run(cluster, "instance", "register", "--profile-name", "empty", code=1)
    error = run(cluster, "instance", "register", "--role-name", "lambda", code=1).stderr
    assert "does not allow ec2.amazonaws.com to assume it" in error
    run(cluster, "instance", "register", "--role-name", "none", code=1)
    run(cluster, "instance", "register", code=1)
    instance = Instance(cluster, tmp_path)
    assert instance.registration["instance"]["role_name"] == "app"
    listed = json.loads(run(cluster, "instance", "list", "--consistency", "strong").stdout)
    listed = listed if isinstance(listed, list) else listed["instances"]
    assert [entry["instance_id"] for entry in listed] == [instance.id]


def test_only_imdsv2_is_served_and_not_through_a_proxy(url):
    assert fetch("GET", url + "/latest/meta-data/instance-id")[0] == 401
    ttl = {"X_aws_ec2_metadata_token_ttl_seconds": "3600"}
    assert fetch("PUT", url + "/latest/api/token")[0] == 400
    assert fetch("PUT", url + "/latest/api/token", X_Forwarded_For="10.0.0.1", **ttl)[0] == 403
    status, token = fetch("PUT", url + "/latest/api/token", **ttl)
    assert status == 200, token
    with_token = {"X_aws_ec2_metadata_token": token}
    assert fetch("GET", url + "/latest/meta-data/iam/security-credentials/", **with_token) == (
        200,
        "app",
    )
    assert fetch("GET", url + "/latest/meta-data/placement/region", **with_token) == (
        200,
        "eu-central-1",
    )
    document = json.loads(
        fetch("GET", url + "/latest/dynamic/instance-identity/document", **with_token)[1]
    )
    assert document["accountId"] == "000000000001", document


def test_boto3_gets_rotating_credentials_from_instance_metadata(cluster, instance, url):
    def identify() -> str:
        with application(cluster, AWS_EC2_METADATA_SERVICE_ENDPOINT=url) as call:
            key, arn = call()
        assert key.startswith("ASIA") and arn == instance.arn
        return key

    first = identify()
    wait_until(lambda: identify() != first, "a new application gets another key")


def test_boto3_gets_credentials_from_the_container_endpoint(cluster, instance, url):
    settings = {
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": url + "/v2/credentials",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(instance.token_file),
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    with application(cluster, **settings) as call:
        assert call()[1] == instance.arn


def test_container_credentials_rotate(instance, url):
    keys = set()

    def seen_three_keys() -> bool:
        status, body = instance.container_credentials(url)
        assert status == 200, body
        keys.add(json.loads(body)["AccessKeyId"])
        return len(keys) >= 3

    wait_until(seen_three_keys, "the credentials rotate twice")


def test_quarantine_of_the_role_denies_the_next_request(cluster, instance, url):
    with application(cluster, AWS_EC2_METADATA_SERVICE_ENDPOINT=url) as call:
        assert call()[1] == instance.arn
        run(cluster, "quarantine", "add", f"arn:aws:iam::{ACCOUNT}:role/app", "--reason", "a test")
        assert call()[1] == "AccessDenied"


def test_ended_instance_gets_no_credentials(cluster, instance):
    run(cluster, "instance", "deregister", instance.id, "--wait=all")
    run(cluster, "instance", "deregister", instance.id, code=1)
    # The service never becomes ready, so it does not print its address.
    address = f"127.0.0.1:{free_port()}"

    def forbidden() -> bool:
        with contextlib.suppress(OSError):
            return instance.container_credentials(f"http://{address}")[0] == 403
        return False

    with instance.serve(address):
        wait_until(
            lambda: instance.token_file.exists() and instance.token_file.read_text(),
            "the token file is written",
        )
        wait_until(forbidden, "the container endpoint responds with 403")
