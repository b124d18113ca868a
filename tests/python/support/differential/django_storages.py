"""django-storages with its default settings, which sign URLs with Signature Version 2."""

from django.conf import settings
from django.core.files.base import ContentFile
from storages.backends.s3 import S3Storage

from support.differential.harness import FILES, LARGE, SMALL, Side, assert_serves, download

OPTIONS = ("--allow-signature-v2", "--ignore-acls")
UNSUPPORTED = {}


def policy(bucket: str) -> list[dict]:
    """From "IAM Policy" in the documentation of its Amazon S3 backend."""
    actions = ["s3:PutObject", "s3:GetObjectAcl", "s3:GetObject", "s3:ListBucket"]
    actions += ["s3:DeleteObject", "s3:PutObjectAcl"]
    return [{"Action": actions, "Resource": [f"{bucket}/*", bucket]}]


def run(side: Side) -> None:
    if not settings.configured:
        settings.configure()

    def configured(**options) -> S3Storage:
        keys = {"access_key": side.user.key_id, "secret_key": side.user.secret}
        return S3Storage(bucket_name=side.bucket, endpoint_url=side.server.url, **keys, **options)

    storage = configured()

    def read(name: str, expected: bytes):
        with storage.open(name) as file:
            is_equal = file.read() == expected
        assert is_equal, name

    def write_in_parts():
        with storage.open("written.bin", "wb") as file:
            file.write(LARGE[: 6 << 20])
            file.write(LARGE[6 << 20 :])
        read("written.bin", LARGE)

    def fetch_urls():
        for name, content in FILES.items():
            assert "AWSAccessKeyId=" in storage.url(name)
            assert_serves(storage.url(name), content)

    def fetch_attachment():
        parameters = {"ResponseContentDisposition": 'attachment; filename="a b.txt"'}
        body, headers = download(storage.url("small.txt", parameters))
        return body, headers["content-disposition"], headers["content-type"]

    def save_with(name: str, **options):
        configured(**options).save(name, ContentFile(SMALL))
        stored = storage.bucket.Object(name)
        return stored.content_type, stored.content_encoding, stored.cache_control, stored.metadata

    def keep_existing():
        assert configured(file_overwrite=False).save("empty", ContentFile(SMALL)) != "empty"
        read("empty", b"")

    def delete():
        for name in [*side.keys(), "missing"]:
            storage.delete(name)
        assert side.keys() == []

    parameters = {"CacheControl": "max-age=60", "Metadata": {"author": "ada"}}
    side.step("save", lambda: [storage.save(name, ContentFile(c)) for name, c in FILES.items()])
    side.step("open", lambda: [read(name, content) for name, content in FILES.items()])
    side.step("write", write_in_parts)
    side.step("exists", lambda: [storage.exists(name) for name in ("small.txt", "missing")])
    side.step("size", lambda: [storage.size(name) for name in FILES])
    side.step("get_modified_time", lambda: storage.get_modified_time("empty").tzname())
    side.step("listdir", lambda: [storage.listdir(name) for name in ("", "dir", "missing")])
    side.step("url", fetch_urls)
    side.step("url with parameters", fetch_attachment)
    side.step("url with a cache buster", lambda: assert_serves(storage.url("small.txt") + "&v=3"))
    side.step("object_parameters", lambda: save_with("a.png", object_parameters=parameters))
    side.step("gzip", lambda: save_with("a.css", gzip=True))
    side.step("default_acl", lambda: save_with("b.txt", default_acl="public-read"))
    side.step("file_overwrite", keep_existing)
    side.step("delete", delete)
