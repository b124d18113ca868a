"""The application in `examples/serverless`, and the mistakes that its deployment must reveal."""

import contextlib
import dataclasses
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Iterator

from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import running_store
from support.tools import REPOSITORY

EXAMPLE = REPOSITORY / "examples/serverless"


@dataclasses.dataclass
class Mistake:
    """Replaces `old` with `new` in a file. The failure must then match the regex `message`."""

    file: str
    old: str
    new: str
    message: str


ROLE, KEY, OUTBOX, TRUST = (
    f"terraform/policies/{name}.json" for name in ("role", "key", "outbox", "trust")
)
MISTAKES = {
    "role cannot encrypt": Mistake(
        ROLE, '"kms:GenerateDataKey", ', "", "PutObject.*role/checkout.*kms:GenerateDataKey.*:key/"
    ),
    "role cannot decrypt": Mistake(
        ROLE, ', "kms:Decrypt"', "", "Publish.*role/checkout.*kms:Decrypt.*:key/"
    ),
    "role cannot use the key through SNS": Mistake(
        ROLE, '"sns.${region}.amazonaws.com",', "", "Publish.*role/checkout.*kms:\\w+.*:key/"
    ),
    "key policy allows only administration": Mistake(
        KEY,
        '"kms:*"',
        '["kms:Describe*", "kms:Get*", "kms:List*", "kms:Put*"]',
        "PutObject.*kms:GenerateDataKey.*:key/.*resource-based policy",
    ),
    "key policy omits SNS": Mistake(
        KEY, ', "sns.amazonaws.com"', "", "sns.amazonaws.com.*kms:GenerateDataKey.*:key/"
    ),
    "role does not trust Lambda": Mistake(
        TRUST, "lambda.", "ec2.", "CreateFunction.*lambda.amazonaws.com.*sts:AssumeRole"
    ),
    "role cannot read the queue": Mistake(
        ROLE, '"sqs:ReceiveMessage", ', "", "CreateEventSourceMapping.*ReceiveMessage"
    ),
    "queue policy names another bucket": Mistake(
        OUTBOX,
        "${bucket}",
        "${bucket}-old",
        "PutBucketNotification.*s3.amazonaws.com.*sqs:SendMessage.*:checkout-outbox",
    ),
    "queue policy names another topic": Mistake(
        OUTBOX, "${topic}", "${topic}-old", "sns.amazonaws.com.*sqs:SendMessage.*:checkout-outbox"
    ),
}


@contextlib.contextmanager
def dev_with_moto(tidegate: str) -> Iterator[DevGateway]:
    """Runs a cluster with its own moto, because resets and findings cover all of moto's data."""
    with running_store("moto") as moto:
        args = ["--in-memory", "--upstream", moto.url]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as dev:
            yield dev


class Example:
    """A copy of the example, whose commands run against `dev`."""

    def __init__(self, dev: DevGateway, folder: pathlib.Path):
        self.folder = folder / "serverless"
        ignore = shutil.ignore_patterns(
            "node_modules", *(EXAMPLE / ".gitignore").read_text().split()
        )
        shutil.copytree(EXAMPLE, self.folder, ignore=ignore)
        self.archive = self.folder / "terraform/function.zip"
        shutil.make_archive(self.archive.with_suffix(""), "zip", self.folder / "function")
        (folder / "tidegate").symlink_to(dev.program)
        self.env = dev.exports() | {
            "HOME": str(folder),
            "PATH": os.pathsep.join([str(folder), os.environ["PATH"]]),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "TIDEGATE_PROFILE": str(dev.profile_path),
        }

    def plant(self, mistake: Mistake) -> None:
        path = self.folder / mistake.file
        assert path.read_text().count(mistake.old) == 1
        path.write_text(path.read_text().replace(mistake.old, mistake.new))

    def run(self, *command: str, cwd: str = ".") -> str:
        """Returns the command's output, or raises an `AssertionError` with it."""
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        result = subprocess.run(command, cwd=self.folder / cwd, env=self.env, **output)
        if result.returncode != 0:
            raise AssertionError(result.stdout)
        return result.stdout

    def test(self) -> None:
        assert "3 passed" in self.run(sys.executable, "-m", "pytest", "-x", "--tb=line")
