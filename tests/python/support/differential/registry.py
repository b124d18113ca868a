"""Docker's registry with its S3 storage driver, used by skopeo."""

import gzip
import hashlib
import io
import json
import pathlib
import tarfile

from support.differential.harness import LARGE, SMALL, Side
from support.gateway import REGION, Server, running
from support.tools import require

OPTIONS = ()
UNSUPPORTED = {}
MEDIA_TYPE = "application/vnd.oci.image"


def policy(bucket: str) -> list[dict]:
    """From "S3 permission scopes" in the documentation of the storage driver."""
    on_bucket = ["s3:ListBucket", "s3:GetBucketLocation", "s3:ListBucketMultipartUploads"]
    on_objects = ["s3:PutObject", "s3:GetObject", "s3:DeleteObject"]
    on_objects += ["s3:ListMultipartUploadParts", "s3:AbortMultipartUpload"]
    return [
        {"Action": on_bucket, "Resource": bucket},
        {"Action": on_objects, "Resource": f"{bucket}/*"},
    ]


class Registry(Server):
    def __init__(self, folder: pathlib.Path, side: Side):
        super().__init__(folder)
        self.address, self.config = f"127.0.0.1:{self.port}", folder / "config.yml"
        s3 = {
            "accesskey": side.user.key_id,
            "secretkey": side.user.secret,
            "region": REGION,
            "regionendpoint": side.server.url,
            "bucket": side.bucket,
            # The large layer is uploaded in parts, and then moved in parts.
            "multipartcopythresholdsize": 6 << 20,
            "multipartcopychunksize": 6 << 20,
        }
        storage = {"s3": s3, "delete": {"enabled": True}}
        config = {"version": 0.1, "storage": storage, "http": {"addr": self.address}}
        self.config.write_text(json.dumps(config))

    def start(self) -> None:
        self.spawn("docker-registry", "serve", self.config)
        self.wait_for(lambda: self.request(None, "GET", "/v2/").status == 200, "the registry")

    def get(self, path: str) -> dict:
        response = self.request(None, "GET", f"/v2/{path}")
        assert response.status == 200, response
        return json.loads(response.body)


def write_image(folder: pathlib.Path) -> set[str]:
    """Writes an image in skopeo's `dir` format, and returns the names of its blobs."""
    folder.mkdir()

    def blob(kind: str, content: bytes) -> dict:
        digest = hashlib.sha256(content).hexdigest()
        (folder / digest).write_bytes(content)
        media_type = f"{MEDIA_TYPE}.{kind}"
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(content)}

    layers, diff_ids = [], []
    for content in (SMALL, LARGE):
        archive, member = io.BytesIO(), tarfile.TarInfo("file")
        member.size = len(content)
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(member, io.BytesIO(content))
        diff_ids.append(f"sha256:{hashlib.sha256(archive.getvalue()).hexdigest()}")
        layers.append(blob("layer.v1.tar+gzip", gzip.compress(archive.getvalue(), 0, mtime=0)))
    rootfs = {"type": "layers", "diff_ids": diff_ids}
    config = {"architecture": "amd64", "os": "linux", "rootfs": rootfs}
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{MEDIA_TYPE}.manifest.v1+json",
        "config": blob("config.v1+json", json.dumps(config).encode()),
        "layers": layers,
    }
    blobs = {path.name for path in folder.iterdir()}
    (folder / "manifest.json").write_text(json.dumps(manifest))
    (folder / "version").write_text("Directory Transport Version: 1.1\n")
    return blobs


def run(side: Side) -> None:
    require("docker-registry", "skopeo")
    blobs = write_image(side.folder / "image")

    def skopeo(*args: str) -> None:
        side.execute("skopeo", "--insecure-policy", *args)

    def stored_blobs() -> set[str]:
        return blobs & {key.split("/")[-2] for key in side.keys() if "/blobs/" in key}

    with running(Registry, side) as registry:
        image = f"docker://{registry.address}/team/app"

        def push(tag: str):
            skopeo("copy", "--dest-tls-verify=false", "dir:image", f"{image}:{tag}")
            assert stored_blobs() == blobs

        def pull():
            # The registry redirects skopeo to presigned URLs, and skopeo verifies the digests.
            skopeo("copy", "--src-tls-verify=false", f"{image}:v1", "dir:pulled")
            assert blobs <= {path.name for path in (side.folder / "pulled").iterdir()}

        def delete():
            skopeo("delete", "--tls-verify=false", f"{image}:v1")
            return registry.request(None, "GET", "/v2/team/app/manifests/v1").status

        def collect_garbage():
            assert stored_blobs() == blobs
            side.execute("docker-registry", "garbage-collect", registry.config)
            assert not stored_blobs()

        side.step("push", lambda: push("v1"))
        side.step("push again", lambda: push("v2"))
        side.step("list tags", lambda: sorted(registry.get("team/app/tags/list")["tags"]))
        side.step("list repositories", lambda: registry.get("_catalog"))
        side.step("pull", pull)
        side.step("delete", delete)
        side.step("garbage-collect", collect_garbage)
