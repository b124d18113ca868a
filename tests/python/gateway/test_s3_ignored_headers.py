"""Headers that a store would not apply, with and without `--ignore-header`."""

import pytest

SSE = "x-amz-server-side-encryption"
HEADERS = [
    ("conditional-writes", {"if-none-match": "*"}, "s3:if-none-match"),
    ("conditional-writes", {"if-match": '"0"'}, "s3:if-match"),
    ("aes256", {SSE: "AES256"}, f"s3:{SSE}"),
    ("upload-tags", {"x-amz-tagging": "a=b"}, "s3:RequestObjectTag/a"),
]
ALL = "--ignore-header=conditional-writes,aes256,upload-tags"


@pytest.mark.parametrize(("setting", "header", "key"), HEADERS)
def test_garage_needs_a_setting(gateways, shared_tenant, setting, header, key):
    strict, lenient = gateways("garage"), gateways("garage", ALL)
    bucket = strict.create_bucket(shared_tenant.root)
    response = strict.request(shared_tenant.root, "PUT", f"/{bucket}/k", header)
    assert response.status == 501 and f"--ignore-header {setting}," in response.body.decode()
    assert strict.store.keys(bucket) == []

    for is_absent, status in [(False, 403), (True, 200)]:
        user = shared_tenant.user(
            {"Action": "s3:PutObject", "Condition": {"Null": {key: is_absent}}}
        )
        response = lenient.request(user, "PUT", f"/{bucket}/k", header, b"data")
        assert response.status == status and not any(name in response.headers for name in header)
    assert strict.store.get(bucket, "k") == b"data"


def test_nothing_else_is_ignored(gateways, shared_tenant):
    gateway, root = gateways("garage", ALL), shared_tenant.root
    path = f"/{gateway.create_bucket(root)}/k"
    for method, query, header in [
        ("PUT", "", {SSE: "aws:kms"}),
        ("PUT", "", {"x-amz-object-lock-legal-hold": "ON"}),
        ("PUT", "?tagging=", {}),
        ("DELETE", "?versionId=1", {}),
    ]:
        assert gateway.request(root, method, path + query, header).status == 501
    etag = gateway.request(root, "PUT", path).headers["etag"]
    assert gateway.request(root, "GET", path, {"if-none-match": etag}).status == 304


def test_a_header_that_the_store_applies_is_never_ignored(gateways, shared_tenant):
    gateway, root = gateways("minio", ALL), shared_tenant.root
    path = f"/{gateway.create_bucket(root)}/k"
    headers = {"if-none-match": "*", "x-amz-tagging": "a=b"}
    assert [gateway.request(root, "PUT", path, headers).status for _ in range(2)] == [200, 412]
    assert gateway.request(root, "GET", f"{path}?tagging=").keys() == ["a"]
    # MinIO ignores the condition of a deletion.
    assert gateways("minio").request(root, "DELETE", path, {"if-match": '"0"'}).status == 501
    assert gateway.request(root, "DELETE", path, {"if-match": '"0"'}).status == 204


@pytest.mark.parametrize("kind", ["garage", "minio", "seaweedfs"])
def test_no_condition_is_dropped_silently(gateways, shared_tenant, kind):
    gateway, root = gateways(kind), shared_tenant.root
    bucket = gateway.create_bucket(root)
    gateway.store.put(bucket, "k", b"old")
    for method, target, header, on_minio in [
        ("POST", "k?uploads=", {"if-none-match": "*"}, 412),
        ("POST", "k?uploads=", {"if-match": '"0"'}, 412),
        ("POST", "new?uploads=", {"if-match": '"0"'}, 404),
        ("POST", "new?uploads=", {"if-none-match": "*"}, 200),
        ("DELETE", "k", {"if-none-match": "*"}, 501),
    ]:
        status = gateway.request(root, method, f"/{bucket}/{target}", header).status
        assert status == (on_minio if kind == "minio" else 501), (target, header)


def test_a_condition_on_a_marker_cannot_confirm_another_etag(gateways, shared_tenant):
    gateway = gateways("seaweedfs")
    bucket = gateway.create_bucket(shared_tenant.root)
    etag = gateway.request(shared_tenant.root, "PUT", f"/{bucket}/d", body=b"x").headers["etag"]
    user = shared_tenant.user({"Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/d/*"})
    for guess in ('"0"', etag):
        assert gateway.request(user, "PUT", f"/{bucket}/d/", {"if-match": guess}).status == 403
