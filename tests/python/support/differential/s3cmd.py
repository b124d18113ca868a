"""s3cmd, used by an application's user and by the bucket's owner."""

import json
import re

from support.differential.harness import LARGE, SMALL, Side, assert_serves
from support.gateway import REGION, Identity
from support.tools import require

# `s3cmd signurl` has only Signature Version 2.
OPTIONS = ("--allow-signature-v2",)
UNSUPPORTED = {}

CORS = """<CORSConfiguration><CORSRule><AllowedOrigin>https://example.com</AllowedOrigin>
<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"""


def policy(bucket: str) -> list[dict]:
    """The minimum from its README, and the permissions that the S3 API Reference gives for the
    operations on objects. A copy includes the object's ACL."""
    on_bucket = ["s3:GetBucketLocation", "s3:ListBucket", "s3:ListBucketMultipartUploads"]
    on_objects = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
    on_objects += ["s3:ListMultipartUploadParts", "s3:GetObjectAcl", "s3:PutObjectAcl"]
    return [
        {"Action": "s3:ListAllMyBuckets", "Resource": "arn:aws:s3:::*"},
        {"Action": on_bucket, "Resource": bucket},
        {"Action": on_objects, "Resource": f"{bucket}/*"},
    ]


def s3cmd(side: Side, who: Identity, *args: str, stdin=b"") -> str:
    host = side.server.url.removeprefix("http://")
    options = [f"--host={host}", f"--host-bucket={host}", "--no-ssl", f"--region={REGION}"]
    options += [f"--access_key={who.key_id}", f"--secret_key={who.secret}", "--config=/dev/null"]
    options += ["--multipart-chunk-size-mb=6", "--no-progress"]
    return side.execute("s3cmd", *options, *args, stdin=stdin)


def run(side: Side) -> None:
    require("s3cmd")
    side.write_files("up")
    use_objects(side, f"s3://{side.bucket}")
    administer(side, f"s3://{side.bucket}")


def use_objects(side: Side, root: str) -> None:
    def user(*args: str, stdin=b"") -> str:
        return s3cmd(side, side.user, *args, stdin=stdin)

    def change(*args: str, stdin=b"") -> list[str]:
        user(*args, stdin=stdin)
        return side.keys()

    def listing(*args: str) -> list[str]:
        return re.findall(r"(?m)(\S+ +)" + root + "(.*)$", user(*args))

    def sync_down():
        user("sync", f"{root}/up/", "down/")
        side.assert_files("down")

    def get(key: str, expected: bytes):
        user("get", "--force", f"{root}/{key}", "got/file")
        side.assert_files("got", {"file": expected})

    def modify():
        user("modify", "--add-header=Cache-Control:no-cache", f"{root}/moved")
        response = side.server.request(side.owner, "GET", f"/{side.bucket}/moved")
        assert (response.headers["Cache-Control"], response.body) == ("no-cache", SMALL)

    def abort():
        s3 = side.server.client("s3", side.user)
        upload = s3.create_multipart_upload(Bucket=side.bucket, Key="unfinished")["UploadId"]
        keys = re.findall(root + r"/(\S+)", user("multipart", root))
        user("listmp", f"{root}/unfinished", upload)
        user("abortmp", f"{root}/unfinished", upload)
        return keys

    (side.folder / "got").mkdir()
    small = f"{root}/up/small.txt"
    side.step("ls of buckets", lambda: user("ls").split().index(root) > 0)
    side.step("sync", lambda: change("sync", "up", f"{root}/"))
    side.step("sync without changes", lambda: listing("sync", "up", f"{root}/"))
    side.step("sync to a folder", sync_down)
    side.step("ls", lambda: listing("ls", f"{root}/up/"))
    side.step("du", lambda: user("du", f"{root}/up/").split()[:2])
    side.step("put from a pipe", lambda: change("put", "-", f"{root}/piped", stdin=SMALL))
    side.step("put --acl-private", lambda: change("put", "--acl-private", "up/empty", f"{root}/"))
    side.step("cp", lambda: change("cp", small, f"{root}/copy"))
    side.step("cp of a multipart object", lambda: change("cp", f"{root}/up/large.bin", root))
    side.step("get", lambda: get("large.bin", LARGE))
    side.step("mv", lambda: change("mv", f"{root}/copy", f"{root}/moved"))
    side.step("modify", modify)
    side.step("setacl --acl-private", lambda: change("setacl", "--acl-private", small))
    side.step("signurl", lambda: assert_serves(user("signurl", small, "+600").strip()))
    side.step("multipart", abort)
    side.step("put --acl-public", lambda: bool(change("put", "-P", "up/empty", f"{root}/")))


def administer(side: Side, root: str) -> None:
    def owner(*args: str) -> str:
        return s3cmd(side, side.owner, *args)

    def quietly(*args: str) -> None:
        owner(*args)

    def info(uri: str, *names: str) -> list[str]:
        text = owner("info", uri)
        return [re.search(f"{name}: +(.*)", text)[1] for name in names]

    def expire():
        owner("expire", root, "--expiry-days=30", "--expiry-prefix=logs/")
        assert "<Days>30</Days>" in owner("getlifecycle", root)
        owner("dellifecycle", root)

    def set_policy():
        statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject"}
        statement["Resource"] = f"arn:aws:s3:::{side.bucket}/frozen/*"
        document = {"Version": "2012-10-17", "Statement": [statement]}
        (side.folder / "policy.json").write_text(json.dumps(document))
        owner("setpolicy", "policy.json", root)
        owner("delpolicy", root)

    def set_cors():
        (side.folder / "cors.xml").write_text(CORS)
        owner("setcors", "cors.xml", root)
        owner("delcors", root)

    def delete_all():
        owner("del", "--recursive", "--force", f"{root}/up/dir/")
        return [key for key in side.keys() if key.startswith("up/")]

    fields = ("File size", "MIME type", "MD5 sum")
    side.step("info of an object", lambda: info(f"{root}/up/small.txt", *fields))
    side.step("info of a bucket", lambda: info(root, "Location", "Payer"))
    side.step("expire", expire)
    side.step("setpolicy", set_policy)
    side.step("setcors", set_cors)
    side.step("del --recursive", delete_all)
    side.step("mb", lambda: quietly("mb", f"{root}-new"))
    side.step("rb", lambda: quietly("rb", f"{root}-new"))
