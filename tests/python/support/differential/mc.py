"""MinIO's client, used by an application's user and by the bucket's owner."""

import json
import shlex

from support.differential.harness import LARGE, SMALL, Side, assert_serves
from support.tools import require

OPTIONS = ()
UNSUPPORTED = {
    "garage": ["tag set", "event ls", "anonymous set", "undo", "retention set"],
    "seaweedfs": ["event ls", "anonymous set"],
}


def policy(bucket: str) -> list[dict]:
    """It has no documented policy other than `s3:*`. These are the actions that MinIO's "Access
    Management" lists for the operations that the user needs."""
    on_bucket = ["s3:GetBucketLocation", "s3:ListBucket", "s3:ListBucketMultipartUploads"]
    on_bucket += ["s3:ListBucketVersions"]
    on_objects = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
    on_objects += ["s3:ListMultipartUploadParts", "s3:GetObjectTagging", "s3:PutObjectTagging"]
    return [
        {"Action": "s3:ListAllMyBuckets", "Resource": "arn:aws:s3:::*"},
        {"Action": on_bucket, "Resource": bucket},
        {"Action": on_objects, "Resource": f"{bucket}/*"},
    ]


def mc(side: Side, *args: str, stdin=b"") -> str:
    """Runs `mc` with the aliases `user` and `owner`."""
    aliases = {
        f"MC_HOST_{name}": side.server.url.replace("//", f"//{who.key_id}:{who.secret}@")
        for name, who in [("user", side.user), ("owner", side.owner)]
    }
    return side.execute("mc", "--config-dir=config", *args, stdin=stdin, MC_UPDATE="off", **aliases)


def records(side: Side, *args: str) -> list[dict]:
    found = [json.loads(line) for line in mc(side, "--json", *args).splitlines()]
    assert all(record.get("status") != "error" for record in found), found
    return found


def run(side: Side) -> None:
    require("mc", "curl")
    side.write_files("up")
    use_objects(side, f"user/{side.bucket}")
    administer(side, f"owner/{side.bucket}")


def use_objects(side: Side, root: str) -> None:
    def change(*args: str, stdin=b"") -> list[str]:
        mc(side, *args, stdin=stdin)
        return side.keys()

    def fields(names: str, *args: str) -> list[list]:
        return [[record.get(name) for name in names.split()] for record in records(side, *args)]

    def mirror_down():
        mc(side, "mirror", f"{root}/up", "down")
        side.assert_files("down")

    def with_attributes():
        mc(side, "cp", "--attr", "Cache-Control=no-cache;by=ada", "up/small.txt", f"{root}/attr")
        metadata = records(side, "stat", f"{root}/attr")[0]["metadata"]
        return metadata["Cache-Control"], metadata["X-Amz-Meta-By"]

    def with_checksum():
        mc(side, "cp", "--checksum", "CRC32C", "up/small.txt", f"{root}/summed")
        return records(side, "stat", f"{root}/summed")[0].get("checksum")

    def tag():
        mc(side, "tag", "set", small, "team=a&env=b")
        return records(side, "tag", "list", small)[0]["tagset"]

    def share(kind: str, key: str) -> str:
        return records(side, "share", kind, f"{root}/{key}")[0]["share"]

    def share_upload():
        command = shlex.split(share("upload", "shared").replace("<FILE>", "up/small.txt"))
        side.execute(*command, "--fail-with-body", "--silent")
        return mc(side, "cat", f"{root}/shared")

    small = f"{root}/up/small.txt"
    side.step("ls of buckets", lambda: fields("key", "ls", "user").index([f"{side.bucket}/"]) >= 0)
    side.step("mirror", lambda: change("mirror", "up", f"{root}/up"))
    side.step("mirror to a folder", mirror_down)
    side.step("ls", lambda: fields("key size etag", "ls", "--recursive", root))
    side.step("ls --versions", lambda: fields("key size", "ls", "--versions", f"{root}/up/"))
    side.step("du", lambda: fields("size objects", "du", root))
    side.step("find", lambda: fields("size", "find", root, "--name", "*.txt"))
    side.step("stat", lambda: fields("name size etag", "stat", small))
    side.step("cat", lambda: mc(side, "cat", "--offset=2", small))
    side.step("pipe", lambda: change("pipe", "--part-size=6MiB", f"{root}/piped", stdin=LARGE))
    side.step("cp", lambda: change("cp", small, f"{root}/copy"))
    side.step("mv", lambda: change("mv", f"{root}/copy", f"{root}/moved"))
    side.step("cp --attr", with_attributes)
    side.step("cp --checksum", with_checksum)
    side.step("tag set", tag)
    side.step("share download", lambda: assert_serves(share("download", "up/small.txt"), SMALL))
    side.step("rm", lambda: change("rm", f"{root}/moved"))
    side.step("rm --recursive", lambda: change("rm", "--recursive", "--force", f"{root}/up/dir"))
    side.step("share upload", share_upload)
    side.step("cp to a key with a tab", lambda: change("cp", "up/empty", f"{root}/a\tb"))


def administer(side: Side, root: str) -> None:
    def quietly(*args: str) -> None:
        records(side, *args)

    def expire():
        quietly("ilm", "rule", "add", "--expire-days=30", "--prefix=logs/", root)
        [rule] = records(side, "ilm", "rule", "ls", root)[0]["config"]["Rules"]
        quietly("ilm", "rule", "rm", "--all", "--force", root)
        return rule["Expiration"]

    def publish():
        quietly("anonymous", "set", "download", f"{root}/up")
        assert_serves(f"{side.server.url}/{side.bucket}/up/small.txt")

    def undo():
        quietly("version", "enable", root)
        for content in (b"first", b"second"):
            mc(side, "pipe", f"{root}/versioned", stdin=content)
        quietly("undo", f"{root}/versioned")
        assert mc(side, "cat", f"{root}/versioned") == "first"

    def retain():
        quietly("mb", "--with-lock", f"{root}-locked")
        quietly("cp", "up/small.txt", f"{root}-locked/a")
        quietly("retention", "set", "governance", "1d", f"{root}-locked/a")
        return records(side, "retention", "info", f"{root}-locked/a")[0]["mode"]

    def remove():
        quietly("rb", "--force", root)
        assert side.server.request(side.owner, "HEAD", f"/{side.bucket}").status == 404

    side.step("mb", lambda: quietly("mb", f"{root}-new"))
    side.step("stat of a bucket", lambda: quietly("stat", root))
    side.step("ilm rule", expire)
    side.step("event ls", lambda: records(side, "event", "ls", root))
    side.step("anonymous set", publish)
    side.step("undo", undo)
    side.step("retention set", retain)
    side.step("rb --force", remove)
