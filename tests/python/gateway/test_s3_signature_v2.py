"""Presigned URLs with Signature Version 2, which boto3 produces for a custom endpoint."""

import pytest

from support.gateway import Identity, unique
from support.s3_clients import SMALL, Team


@pytest.fixture
def team(gateways, shared_tenant):
    return Team(gateways("moto", "--allow-signature-v2"), shared_tenant)


def presign(team, operation, who=None, seconds=3600, **parameters) -> str:
    s3 = team.gateway.client("s3", who or team.session, signature_version="s3")
    url = s3.generate_presigned_url(operation, {"Bucket": team.bucket} | parameters, seconds)
    assert "AWSAccessKeyId=" in url
    return url


def test_urls_work_with_keys_and_sessions(team):
    send, key = team.gateway.request, "team/a b+é?%"
    for who in (team.tenant.root, team.session):
        url = presign(team, "put_object", who, Key=key, ContentType="a/b", Metadata={"c": "d e"})
        assert send(None, "PUT", url, {"content-type": "a/b"}, SMALL).status == 200
        name = 'attachment; filename="a&b"'
        url = presign(team, "get_object", who, Key=key, ResponseContentDisposition=name)
        response = send(None, "GET", url)
        assert (response.body, response.headers["x-amz-meta-c"]) == (SMALL, "d e")
        record = team.gateway.record(response.headers["x-amz-request-id"])
        assert (record["access_key_id"], record["principal"]) == (who.key_id, who.arn)
    assert len(send(None, "GET", presign(team, "list_objects", team.tenant.root)).keys()) == 2
    url = presign(team, "create_multipart_upload", Key="team/parts")
    assert send(None, "POST", url).status == 200
    assert send(None, "GET", presign(team, "get_object", Key="other/secret")).code == "AccessDenied"


def test_a_url_cannot_be_changed(team):
    send, root = team.gateway.request, team.tenant.root
    put, get = (presign(team, name, root, Key="team/a") for name in ("put_object", "get_object"))
    source = f"{team.bucket}/other/secret"
    versioned = presign(team, "get_object", Key="team/a", ResponseContentType="a", VersionId="1")
    listing = presign(team, "list_objects", root)
    for method, url, headers in [
        ("DELETE", put, {}),
        ("PUT", put.replace("team/a", "team/b"), {}),
        ("PUT", put.replace("Expires=1", "Expires=01"), {}),
        ("PUT", put, {"content-type": "text/html"}),
        ("PUT", put, {"x-amz-copy-source": source}),
        ("PUT", put, {"authorization": "AWS a:b"}),
        ("PUT", f"{put}&x-amz-copy-source={source}", {}),
        ("PUT", f"{put}&X-Amz-Meta-A=b", {}),
        ("PUT", f"{put}&X-Amz-Signature=a", {}),
        ("PUT", f"{put}&Expires=1", {}),
        *(("PUT", f"{put}&{name}", {}) for name in ("tagging", "retention", "legal%2Dhold")),
        *(("GET", f"{get}&{name}", {}) for name in ("acl", "attributes", "versionId=null")),
        *(("GET", f"{listing}&{name}", {}) for name in ("prefix=a", "publicAccessBlock")),
        ("GET", versioned.replace("&versionId=", "%26versionId%3D"), {}),
        ("PUT", presign(team, "put_object", Identity(root.key_id, "wrong"), Key="team/a"), {}),
    ]:
        assert send(None, method, url, headers).status in (400, 403), (method, url, headers)
    team.assert_stored({})


def test_a_url_lasts_at_most_seven_days(team):
    for seconds, status in [(-5, 403), (8 * 86_400, 400), (7 * 86_400, 200)]:
        url = presign(team, "put_object", seconds=seconds, Key="team/a")
        assert team.gateway.request(None, "PUT", url).status == status


def test_a_url_cannot_change_the_registry(team):
    url = presign(team, "create_bucket", team.tenant.root, Bucket=unique("bucket"))
    response = team.gateway.request(None, "PUT", url)
    assert response.status == 403 and b"Signature Version 4" in response.body
