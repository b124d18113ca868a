"""Compares what a key can do at a store with what it can do through a gateway."""

import base64
import hashlib

from support.gateway import Identity, Server

TAGS = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
LIFECYCLE = (
    b"<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status><Filter><Prefix>tmp/"
    b"</Prefix></Filter><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>"
)
CORS = (
    b"<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>"
    b"<AllowedOrigin>https://example.org</AllowedOrigin></CORSRule></CORSConfiguration>"
)


def object_requests(bucket: str, key: str) -> list[tuple]:
    """Returns the most common requests for an existing object, which all leave it in place."""
    path = f"/{bucket}/{key}"
    return [("GET", path), ("PUT", path), ("DELETE", f"{path}.missing")]


def other_requests(bucket: str, key: str) -> list[tuple]:
    """Returns a request for most other operations. `key` must exist."""
    root, path = f"/{bucket}", f"/{bucket}/{key}"
    settings = "location versions uploads versioning tagging lifecycle cors encryption acl policy"
    settings += " object-lock policyStatus accelerate logging replication requestPayment website"
    return [
        ("HEAD", root),
        ("GET", f"{root}?list-type=2"),
        *(("GET", f"{root}?{name}") for name in settings.split()),
        ("PUT", f"{root}?tagging", TAGS),
        ("PUT", f"{root}?lifecycle", LIFECYCLE),
        ("PUT", f"{root}?cors", CORS),
        ("DELETE", f"{root}?cors"),
        ("DELETE", f"{root}?lifecycle"),
        ("DELETE", root),
        ("GET", f"{path}?versionId=null"),
        ("GET", f"{path}?attributes", b"", {"x-amz-object-attributes": "ETag"}),
        ("GET", f"{path}?acl"),
        ("GET", f"{path}?tagging"),
        ("GET", f"{path}?tagging&versionId=null"),
        ("PUT", f"{path}?tagging", TAGS),
        ("PUT", f"{path}?tagging&versionId=null", TAGS),
        ("DELETE", f"{path}?tagging"),
        ("DELETE", f"{path}?tagging&versionId=null"),
        ("PUT", f"{path}.tagged", b"", {"x-amz-tagging": "a=b"}),
        ("PUT", f"{path}.copy", b"", {"x-amz-copy-source": path}),
        ("POST", f"{path}?uploads"),
        ("DELETE", f"{path}.missing?versionId=null"),
    ]


def is_allowed(server: Server, who: Identity | None, method, target, body=b"", headers=()):
    """Returns whether a request is authorized, or `None` if the server does not implement it."""
    digest = {"Content-MD5": base64.b64encode(hashlib.md5(body).digest()).decode()} if body else {}
    response = server.request(who, method, target, dict(headers) | digest, body)
    assert response.status < 500 or response.status == 501, (method, target, response)
    assert response.code != "SignatureDoesNotMatch", (method, target)
    return None if response.status == 501 else response.status != 403
