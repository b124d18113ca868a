"""The current `tidegate serve` on a directory or a backup of the real previous release."""

import json
import shutil
import subprocess

import pytest

from support.gateway import Identity, policy, running_store, unique
from support.serve import EMAIL, Serve, prepared
from support.sign_in import Browser
from support.upgrade import MARKS, REFUSAL, current_apply_version

pytestmark = MARKS


class Workload:
    """A bucket with an object, and users who have different permissions for it."""

    def __init__(self, serve: Serve):
        self.serve = serve
        self.root = serve.identity()
        self.iam = serve.client("iam", self.root)
        self.bucket = serve.create_bucket(self.root)
        self.path = f"/{self.bucket}/object"
        assert serve.request(self.root, "PUT", self.path, body=b"data").status == 200

        may_read = {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        self.reader = self.create_user(may_read)
        self.outsider = self.create_user()
        self.revoked = self.create_user(may_read)
        self.iam.delete_access_key(UserName=self.revoked.name, AccessKeyId=self.revoked.key_id)

        # Only the bucket's policy allows this user to read.
        self.guest = self.create_user()
        document = policy(may_read | {"Principal": {"AWS": self.guest.arn}})
        serve.client("s3", self.root).put_bucket_policy(Bucket=self.bucket, Policy=document)

        session = serve.client("sts", self.reader).get_session_token()
        self.session = Identity.of(session["Credentials"])

    def create_user(self, *statements: dict) -> Identity:
        name = unique("user")
        arn = self.iam.create_user(UserName=name)["User"]["Arn"]
        if statements:
            document = policy(*statements)
            self.iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=document)
        return Identity.of(self.iam.create_access_key(UserName=name)["AccessKey"], arn)

    def read(self, who: Identity) -> bytes | str:
        """Returns the object, or the error code."""
        response = self.serve.request(who, "GET", self.path)
        return response.body if response.status == 200 else response.code

    def verify(self) -> None:
        for who in (self.root, self.reader, self.guest):
            assert self.read(who) == b"data", who.arn
        assert self.read(self.outsider) == "AccessDenied"
        assert self.read(self.revoked) == "InvalidAccessKeyId"
        assert self.serve.request(self.reader, "PUT", self.path).code == "AccessDenied"
        listed = self.serve.client("s3", self.root).list_buckets()["Buckets"]
        assert self.bucket in [bucket["Name"] for bucket in listed]


@pytest.fixture
def serve(previous):
    with running_store("garage") as store, prepared(previous, store) as serve:
        serve.start()
        yield serve


def stop_cleanly(serve: Serve) -> None:
    serve.process.terminate()
    assert serve.process.wait(90) == 0


def wait_for_current_apply_version(serve: Serve) -> None:
    def has_risen() -> bool:
        groups = json.loads(serve.tidegate("cluster", "groups", "-o", "json"))["groups"]
        return {group["apply_version"] for group in groups} == {current_apply_version()}

    serve.wait_for(has_risen, "the current apply version")


def assert_audited(serve: Serve, user: Identity) -> None:
    search = ["audit", "search", "--event", "CreateUser", "--resource", user.name, "-o", "json"]
    serve.wait_for(
        lambda: json.loads(serve.tidegate(*search, profile="storage.toml"))["Records"],
        f"the audit record of {user.name}",
    )


@pytest.mark.parametrize("stop", [stop_cleanly, Serve.stop], ids=["stopped", "killed"])
def test_directory(tidegate, previous, serve, stop):
    old = Workload(serve)
    old.verify()
    browser = Browser(serve).signed_in(EMAIL, serve.password())
    stop(serve)

    serve.program = tidegate
    serve.args.append("--backup-to=backups")
    serve.start()
    old.verify()
    wait_for_current_apply_version(serve)
    new = Workload(serve)
    serve.wait_for(lambda: not serve.doctor(), "a clean report, which needs a scheduled backup")
    serve.tidegate("gateway", "replace-key", ".")
    stop(serve)

    serve.program = previous
    serve.launch()
    assert serve.process.wait(90) == 1
    assert REFUSAL in serve.log_tail()

    serve.program = tidegate
    serve.start()
    for workload in (old, new):
        workload.verify()
        assert workload.read(workload.session) == b"data"
        assert_audited(serve, workload.reader)
    assert browser.is_signed_in()
    assert serve.can_sign_in(serve.password())


def test_backup(tidegate, serve):
    old = Workload(serve)
    password = serve.password()
    assert_audited(serve, old.reader)
    serve.tidegate("backup", "create", "--to", "../backups")
    serve.stop()
    safe = (serve.dir / "safe").rename(serve.folder / "safe")
    shutil.rmtree(serve.dir)

    command = [tidegate, "restore", "backups", "--safe", safe, "--to", "prod"]
    result = subprocess.run(command, cwd=serve.folder, capture_output=True, text=True)
    assert result.returncode == 0, result
    assert "lacks the settings of `serve`" not in result.stdout

    serve.program = tidegate
    serve.start()
    assert serve.identity().keys == old.root.keys
    old.verify()
    assert old.read(old.session) == "InvalidAccessKeyId"
    assert serve.can_sign_in(password)
    assert_audited(serve, old.reader)
    wait_for_current_apply_version(serve)
    Workload(serve).verify()
