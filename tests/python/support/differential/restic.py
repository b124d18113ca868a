"""restic, with a repository in the bucket."""

import json

from support.differential.harness import FILES, Side
from support.tools import require

OPTIONS = ()
UNSUPPORTED = {}


def policy(bucket: str) -> list[dict]:
    """From "Setting up restic with Amazon S3" in its documentation."""
    return [
        {"Action": ["s3:ListBucket", "s3:GetBucketLocation"], "Resource": bucket},
        {"Action": ["s3:DeleteObject", "s3:GetObject", "s3:PutObject"], "Resource": f"{bucket}/*"},
    ]


def run(side: Side) -> None:
    require("restic")
    side.write_files("up")
    variables = {
        "RESTIC_REPOSITORY": f"s3:{side.server.url}/{side.bucket}",
        "RESTIC_PASSWORD": "password",
        "AWS_ACCESS_KEY_ID": side.user.key_id,
        "AWS_SECRET_ACCESS_KEY": side.user.secret,
    }

    def restic(*args: str) -> str:
        return side.execute("restic", "--no-cache", *args, **variables)

    def quietly(*args: str) -> None:
        restic(*args)

    def restore(target: str, expected: dict[str, bytes]):
        restic("restore", "latest", "--target", target)
        side.assert_files(f"{target}/up", expected)

    side.step("init", lambda: quietly("init"))
    side.step("backup", lambda: quietly("backup", "up"))
    side.step("restore", lambda: restore("first", FILES))
    (side.folder / "up/large.bin").unlink()
    remaining = {name: content for name, content in FILES.items() if name != "large.bin"}
    side.step("backup again", lambda: quietly("backup", "up"))
    side.step("forget --prune", lambda: quietly("forget", "--keep-last=1", "--prune"))
    side.step("snapshots", lambda: len(json.loads(restic("snapshots", "--json"))))
    side.step("check --read-data", lambda: quietly("check", "--read-data"))
    side.step("restore after pruning", lambda: restore("second", remaining))
