"""Signatures and presigned URLs: the checks that S3 emulators have been known to omit."""

import dataclasses
import datetime
import re
from unittest import mock

import pytest

from support.aws import assert_error
from support.gateway import Identity, on_stores
from support.s3_clients import SMALL, Team

# moto accepts any signature, so only the gateway can reject these requests.
pytestmark = on_stores("moto")


@pytest.fixture
def team(gateway, shared_tenant):
    return Team(gateway, shared_tenant)


def presign(team, who=None, key="team/a", operation="put_object", **options) -> str:
    s3 = team.gateway.client("s3", who or team.session)
    return s3.generate_presigned_url(operation, {"Bucket": team.bucket, "Key": key}, **options)


def signed_ago(seconds: int):
    """Moves botocore's clock back."""
    time = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=seconds)
    return mock.patch("botocore.auth.get_current_datetime", return_value=time)


def test_wrong_and_unknown_credentials_are_rejected(gateway, team):
    root, session, path = team.tenant.root, team.session, f"/{team.bucket}/team/a"
    other = team.tenant.assume(team.role, team.user)
    for who, code in [
        (dataclasses.replace(root, secret="wrong"), "SignatureDoesNotMatch"),
        (dataclasses.replace(session, secret="wrong"), "SignatureDoesNotMatch"),
        (dataclasses.replace(session, token=None), "InvalidAccessKeyId"),
        (dataclasses.replace(session, token=other.token), "InvalidAccessKeyId"),
        (dataclasses.replace(root, key_id=root.key_id[:-8] + "A" * 8), "InvalidAccessKeyId"),
        (Identity("test", "test"), "InvalidAccessKeyId"),
        (gateway.store.admin, "InvalidAccessKeyId"),
        (gateway.user, "AccessDenied"),
    ]:
        assert gateway.request(who, "PUT", path).code == code
        assert gateway.request(None, "PUT", presign(team, who)).code == code
    assert gateway.request(None, "PUT", path).code == "AccessDenied"
    team.assert_stored({})


def test_a_signature_covers_the_whole_request(gateway, team):
    path = f"/{team.bucket}/team/a"
    headers = gateway.sign(team.session, "PUT", path, {"x-amz-meta-a": "1"})
    for method, target, changes in [
        ("DELETE", path, {}),
        ("PUT", f"{path}b", {}),
        ("PUT", f"{path}?x-id=PutObject", {}),
        ("PUT", path, {"x-amz-meta-a": "2"}),
        ("PUT", path, {"x-amz-meta-b": "1"}),
        ("PUT", path, {"Host": "other.example"}),
    ]:
        assert gateway.request(None, method, target, headers | changes).status >= 400
    with signed_ago(20 * 60):
        assert gateway.request(team.session, "PUT", path).code == "RequestTimeTooSkewed"
    team.assert_stored({})
    assert gateway.request(None, "PUT", path, headers).status == 200


def test_a_presigned_url_allows_only_the_signed_request(gateway, team):
    url = presign(team, team.tenant.root)
    for method, target, headers in [
        ("GET", url, {}),
        ("PUT", url.replace("team/a", "other/secret"), {}),
        ("PUT", url.replace("Expires=3600", "Expires=7200"), {}),
        ("PUT", f"{url}&tagging", {}),
        ("PUT", f"{url}&x-amz-copy-source={team.bucket}%2Fother%2Fsecret", {}),
        ("PUT", url, {"x-amz-copy-source": f"{team.bucket}/other/secret"}),
        ("PUT", url, {"x-amz-acl": "private"}),
        ("PUT", re.sub("&X-Amz-Signature=.*", "", url), {}),
    ]:
        assert gateway.request(None, method, target, headers).status in (400, 403), target
    team.assert_stored({})
    assert gateway.request(None, "PUT", url).status == 200


def test_a_presigned_url_expires(gateway, team):
    with signed_ago(3600):
        expired, valid = (presign(team, team.tenant.root, ExpiresIn=n) for n in (1800, 7200))
    assert b"expired" in gateway.request(None, "PUT", expired).body
    assert gateway.request(None, "PUT", presign(team, ExpiresIn=604_801)).status == 400
    team.assert_stored({})
    assert gateway.request(None, "PUT", valid).status == 200


def test_signature_version_2_is_rejected(gateway, team):
    s3 = gateway.client("s3", team.tenant.root, signature_version="s3")
    name = {"Bucket": team.bucket, "Key": "team/a"}
    with pytest.raises(s3.exceptions.ClientError, match="AWS4-HMAC-SHA256"):
        s3.put_object(**name)
    response = gateway.request(None, "PUT", s3.generate_presigned_url("put_object", name))
    assert response.status == 400 and b"--allow-signature-v2" in response.body
    team.assert_stored({})


def test_a_multipart_upload_needs_only_put_object(gateway, team):
    user = team.tenant.user({"Action": "s3:PutObject", "Resource": f"{team.arn}/team/*"})
    s3, upload = gateway.client("s3", user), {"Bucket": team.bucket, "Key": "team/a"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=SMALL)["ETag"]}
    source = {"CopySource": f"{team.bucket}/other/secret", "PartNumber": 1}
    assert_error("AccessDenied", 403, s3.upload_part_copy, **upload, **source)
    assert_error("AccessDenied", 403, s3.list_parts, **upload)
    assert_error("AccessDenied", 403, s3.abort_multipart_upload, **upload)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    team.assert_stored({"team/a": SMALL})


def test_the_access_log_names_the_person_and_no_secret(gateway, team):
    url = presign(team, key="other/secret", operation="get_object")
    record = gateway.record(gateway.request(None, "GET", url).headers["x-amz-request-id"])
    role = team.role.rpartition("/")[2]
    assert (
        record["principal"] == f"arn:aws:sts::{team.tenant.id}:assumed-role/{role}/{team.user.name}"
    )
    assert (record["access_key_id"], record["outcome"]) == (team.session.key_id, "denied")
    log = gateway.access_log.read_text()
    for secret in (url[-64:], team.session.token[:40], team.session.secret):
        assert secret not in log
