"""A development cluster with settings for its audit trail, and what tests of the trail share."""

import contextlib
import gzip
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time

from aws_clients import Cluster

PATIENCE_SECONDS = 120
HOME = "eu-central-1"
FAST = """
[audit]
files_every_ms = 2000
digests_every_ms = 6000
"""


def until(what: str, attempt):
    """Repeats `attempt` until it gives something, and returns that."""
    end = time.monotonic() + PATIENCE_SECONDS
    while not (found := attempt()):
        assert time.monotonic() < end, f"not in time: {what}"
        time.sleep(0.5)
    return found


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def sink(name: str, kind: str, address, node: int = 1, **more) -> str:
    """The settings of one of the operator's sinks."""
    settings = {"name": name, "kind": kind, "address": address, "node": node} | more
    return "[[audit.sinks]]\n" + "".join(f"{k} = {json.dumps(v, default=str)}\n" for k, v in settings.items())


def delivered(folder: pathlib.Path) -> list[dict]:
    """The records in the log files below a folder."""
    files = sorted(folder.glob("AWSLogs/*/CloudTrail/**/*.json.gz"))
    return [record for file in files for record in json.loads(gzip.decompress(file.read_bytes()))["Records"]]


class Stage:
    """Five nodes in one process. Their log goes to the file `log` in `folder`."""

    def __init__(self, program: str, folder: pathlib.Path):
        self.program, self.folder, self.process = program, folder, None
        self.data = folder / "data"
        self.tidegate("dev", "--data", self.data, "--base-port", "0", "--write-configs-only")
        self.cluster = Cluster(self.data / "profile.toml")

    def start(self, settings: str = "", log: str = "info,openraft=off") -> None:
        for config in self.data.glob("n?.toml"):
            config.write_text(config.read_text() + settings)
        words = [self.program, "dev", "--data", self.data, "--print-ready", "--log", log]
        with open(self.folder / "log", "a") as file:
            self.process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=file, text=True)
        assert self.process.stdout.readline() == "ready\n", (self.folder / "log").read_text()[-2000:]

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(60)

    def tidegate(self, *words, code: int = 0, env: dict | None = None) -> subprocess.CompletedProcess:
        env = os.environ | {"TIDEGATE_PROFILE": str(self.data / "profile.toml")} | (env or {})
        done = subprocess.run([self.program, *words], capture_output=True, text=True, env=env, check=False)
        assert done.returncode == code, done
        return done

    def environment(self, keys: tuple[str, str], **more) -> dict:
        """The variables for an unmodified client of AWS at n1."""
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "AWS_ENDPOINT_URL": self.cluster.endpoint("n1")["aws"],
            "AWS_CA_BUNDLE": self.cluster.profile["ca"],
            "AWS_DEFAULT_REGION": HOME,
            "AWS_ACCESS_KEY_ID": keys[0],
            "AWS_SECRET_ACCESS_KEY": keys[1],
            "AWS_EC2_METADATA_DISABLED": "true",
        } | more


def aws(env: dict, *words: str, code: int = 0) -> str:
    """Runs the AWS CLI, and returns all that it printed."""
    done = subprocess.run([sys.executable, "-m", "awscli", *words], capture_output=True, text=True, env=env, check=False)
    assert done.returncode == code, done
    return done.stdout + (done.stderr if code else "")


def validates(env: dict, s3, bucket: str, trail: str) -> None:
    """`aws cloudtrail validate-logs` says valid, and names a changed and a missing file."""
    account = trail.split(":")[4]

    def covered() -> str | None:
        keys = [found["Key"] for found in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
        digests = [key for key in keys if f"{account}/CloudTrail-Digest/" in key]
        if len(digests) < 3:
            return None
        first = json.loads(gzip.decompress(s3.get_object(Bucket=bucket, Key=digests[0])["Body"].read()))
        return first["logFiles"][0]["s3Object"]

    key = until("three digests", covered)
    start = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 3600))
    words = ["cloudtrail", "validate-logs", "--trail-arn", trail, "--start-time", start]
    said = aws(env, *words)
    assert "digest files valid" in said and "log files valid" in said and "INVALID" not in said, said
    original = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
    s3.put_object(Bucket=bucket, Key=key, Body=gzip.compress(b'{"Records":[]}'))
    assert f"{key}\tINVALID: hash value doesn't match" in aws(env, *words, code=1)
    s3.delete_object(Bucket=bucket, Key=key)
    assert f"{key}\tINVALID: not found" in aws(env, *words, code=1)
    s3.put_object(Bucket=bucket, Key=key, Body=original)


@contextlib.contextmanager
def staged(program: str):
    """A stage that is not started yet."""
    with tempfile.TemporaryDirectory() as folder:
        stage = Stage(os.path.abspath(program), pathlib.Path(folder))
        try:
            yield stage
        finally:
            stage.stop()
