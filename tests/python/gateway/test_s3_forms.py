"""Browser POST uploads. Many cases follow `test_post_object_*` in ceph/s3-tests."""

import base64
import contextlib
import datetime
import hashlib
import json
import urllib.parse
from unittest import mock

import pytest
from botocore.auth import HmacV1Auth

from support.gateway import STORES, Identity, on_stores, policy
from support.s3_clients import SMALL, Team

HEADERS = {"content-type": "multipart/form-data; boundary=X"}
# It does not fit in memory, and contains prefixes of the delimiter.
LARGE = b"\r\n--Y\r\n-" * 40_000


@pytest.fixture
def team(gateway, shared_tenant):
    return Team(gateway, shared_tenant)


def encode(fields, content=SMALL, filename="a.txt") -> bytes:
    """Returns a form that ends with a submit button, as the one in AWS's documentation does."""
    parts = [f'name="{name}"\r\n\r\n{value}'.encode() for name, value in fields.items()]
    file = f'name="file"; filename="{filename}"\r\nContent-Type: text/html\r\n\r\n'
    parts += [file.encode() + content, b'name="key"\r\n\r\nother/ignored']
    start = b"--X\r\nContent-Disposition: form-data; "
    return b"".join(start + part + b"\r\n" for part in parts) + b"--X--\r\n"


def presign(team, key="team/a", fields=None, conditions=(), who=None, version="s3v4", **options):
    """Returns the fields of a form, whose policy requires the values in `fields`."""
    s3 = team.gateway.client("s3", who or team.session, signature_version=version)
    conditions = [*conditions, *({name: value} for name, value in (fields or {}).items())]
    return s3.generate_presigned_post(team.bucket, key, fields, conditions, **options)["fields"]


def post(team, fields, *arguments, **options):
    body = encode(fields, *arguments, **options)
    return team.gateway.request(None, "POST", f"/{team.bucket}", HEADERS, body)


@on_stores(*STORES)
def test_a_form_stores_exactly_its_file(team):
    headers = {"Content-Type": "image/png", "x-amz-meta-name": "b c"}
    files = {"team/empty": b"", "team/a b+é": SMALL, "team/large": LARGE}
    for key, content in files.items():
        fields = presign(team, "team/${filename}", headers | {"acl": "private"})
        response = post(team, fields, content, filename=f"C:\\up\\{key[5:]}")
        assert response.status == 204, response
        assert hashlib.md5(content).hexdigest() in response.headers["etag"]
    team.assert_stored(files)
    stored = team.gateway.request(team.session, "HEAD", f"/{team.bucket}/team/large").headers
    assert {name: stored[name] for name in headers} == headers
    record = team.gateway.record(response.headers["x-amz-request-id"])
    assert (record["operation"], record["principal"]) == ("PostObject", team.session.arn)
    assert record["access_key_id"] == team.session.key_id


@on_stores(*STORES)
@pytest.mark.parametrize("signed", [{}, {"ContentType": "application/octet-stream"}])
def test_the_type_of_an_upload_is_never_guessed(team, signed):
    s3, page = team.gateway.client("s3", team.session), b"<!DOCTYPE html><script></script>"
    fields = {"Content-Type": value for value in signed.values()}
    assert post(team, presign(team, "team/form.html", fields), page).status == 204
    upload = {"Bucket": team.bucket, "Key": "team/parts.html"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **signed)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=page)["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    source = {"CopySource": f"{team.bucket}/team/form.html", "MetadataDirective": "REPLACE"}
    s3.copy_object(Bucket=team.bucket, Key="team/copy.html", **source, **signed)
    for key in "team/form.html", "team/parts.html", "team/copy.html":
        stored = s3.get_object(Bucket=team.bucket, Key=key)
        assert stored["Body"].read() == page
        assert stored.get("ContentType") == signed.get("ContentType", "binary/octet-stream")


@on_stores("minio", "garage", "seaweedfs")
@pytest.mark.parametrize("space", ["  ", "\t", "\u00a0", "\u202f"], ids=ascii)
def test_unusual_spaces_do_not_break_the_upstream_signature(team, space):
    fields = dict.fromkeys(["x-amz-meta-name", "Content-Disposition"], f"a{space}b{space}")
    response = post(team, presign(team, "team/a", fields))
    assert response.status == 204, response


def test_the_policy_limits_every_field(team):
    conditions = [["StArTs-WiTh", "$content-TYPE", "image/"], ["content-length-range", 2, 4]]
    good = presign(team, "team/a/${filename}", conditions=conditions) | {"Content-Type": "image/a"}
    reformatted = base64.b64encode(base64.b64decode(good["policy"]) + b" ").decode()
    for changes, content, code in [
        ({"key": "team/b"}, b"abc", "AccessDenied"),
        ({"key": "${filename}"}, b"abc", "AccessDenied"),
        ({"Content-Type": "text/html"}, b"abc", "AccessDenied"),
        ({"Content-Type": "image/a,text/html"}, b"abc", "AccessDenied"),
        ({"Content-Type": ",".join(["image/a"] * 33)}, b"abc", "AccessDenied"),
        ({"Content-Type": None}, b"abc", "AccessDenied"),
        ({"x-amz-meta-extra": ""}, b"abc", "AccessDenied"),
        ({"success_action_redirect": "https://example.com"}, b"abc", "AccessDenied"),
        ({"bucket": "another"}, b"abc", "AccessDenied"),
        ({"KEY": "team/a/b"}, b"abc", "InvalidArgument"),
        ({"key": None}, b"abc", "InvalidArgument"),
        ({"x-amz-signature": None}, b"abc", "InvalidArgument"),
        ({"policy": None}, b"abc", "InvalidArgument"),
        ({"x-amz-signature": "0" * 64}, b"abc", "SignatureDoesNotMatch"),
        ({"policy": reformatted}, b"abc", "SignatureDoesNotMatch"),
        ({"x-ignore-large": "a" * 66_000}, b"abc", "MaxPostPreDataLengthExceeded"),
        ({}, b"a", "EntityTooSmall"),
        ({}, b"abcde", "EntityTooLarge"),
        ({}, b"ab\r\n--XY", "MalformedPOSTRequest"),
    ]:
        fields = {name: value for name, value in (good | changes).items() if value is not None}
        assert post(team, fields, content).code == code, changes
    other = team.gateway.create_bucket(team.tenant.root)
    body = encode(presign(team, who=team.tenant.root))
    assert team.gateway.request(None, "POST", f"/{other}", HEADERS, body).code == "AccessDenied"
    truncated = encode(good, b"abc").partition(b"abc\r\n--X")[0] + b"abc"
    response = team.gateway.request(None, "POST", f"/{team.bucket}", HEADERS, truncated)
    assert response.code == "MalformedPOSTRequest"
    team.assert_stored({})
    assert post(team, good | {"x-ignore-a": "b"}, b"abcd").status == 204
    team.assert_stored({"team/a/a.txt": b"abcd"})


def test_a_form_expires(team):
    assert post(team, presign(team, ExpiresIn=-5)).code == "AccessDenied"
    time = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=8)
    with mock.patch("botocore.auth.get_current_datetime", return_value=time):
        old = presign(team, who=team.tenant.root)
    assert post(team, old).code == "AccessDenied"
    team.assert_stored({})


@on_stores("minio")
def test_the_rules_of_put_object_apply(team):
    digest = base64.b64encode(hashlib.sha256(SMALL).digest()).decode()
    checksum = {"x-amz-checksum-algorithm": "SHA256", "x-amz-checksum-sha256": digest}
    for key, fields, code in [
        ("other/a", {}, "AccessDenied"),
        ("team/a", {"acl": "public-read"}, "AccessControlListNotSupported"),
        ("team/a", {"x-amz-copy-source": f"{team.bucket}/other/secret"}, "InvalidArgument"),
        ("team/a", {"x-amz-meta-snowball-auto-extract": "true"}, "NotImplemented"),
        ("team/a", {"x-amz-meta-a": "b\r\nx-amz-acl: public-read"}, "InvalidArgument"),
        ("team/a", {"x-amz-expected-bucket-owner": "1" * 12}, "AccessDenied"),
        ("team/a", checksum, "BadDigest"),
    ]:
        assert post(team, presign(team, key, fields), b"changed").code == code, fields
    assert post(team, presign(team, "team/../other/secret")).status == 400
    team.assert_stored({})
    assert post(team, presign(team, fields=checksum)).headers["x-amz-checksum-sha256"] == digest


def test_tags_need_their_permission(team):
    tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>"
    user = team.tenant.user({"Action": "s3:PutObject"})
    assert post(team, presign(team, fields={"tagging": tags}, who=user)).code == "AccessDenied"
    assert post(team, presign(team, fields={"tagging": tags})).status == 204
    stored = team.gateway.client("s3", team.session).get_object_tagging
    assert stored(Bucket=team.bucket, Key="team/a")["TagSet"] == [{"Key": "a", "Value": "b c"}]


def test_a_form_chooses_its_response(team):
    for value, status in [("200", 200), ("404", 204), ("201", 201)]:
        response = post(team, presign(team, "team/a b", {"success_action_status": value}))
        assert response.status == status
        assert response.headers["location"] == f"{team.gateway.url}/{team.bucket}/team/a%20b"
    assert response.keys() == ["team/a b"]
    fields = {"success_action_redirect": "https://example.com/done?a=1#top"}
    response = post(team, presign(team, fields=fields))
    etag = urllib.parse.quote(response.headers["etag"])
    expected = f"https://example.com/done?a=1&bucket={team.bucket}&key=team%2Fa&etag={etag}#top"
    assert (response.status, response.headers["location"]) == (303, expected)
    assert post(team, presign(team, "other/a", fields)).status == 403
    assert post(team, presign(team, fields={"redirect": "javascript:alert(1)"})).status == 204


def test_an_anonymous_form_needs_a_bucket_policy(team):
    assert post(team, {"key": "team/a"}).code == "AccessDenied"
    s3 = team.gateway.client("s3", team.tenant.root)
    s3.delete_public_access_block(Bucket=team.bucket)
    public = {"Principal": "*", "Action": "s3:PutObject", "Resource": f"{team.arn}/team/*"}
    s3.put_bucket_policy(Bucket=team.bucket, Policy=policy(public))
    assert post(team, {"key": "other/a"}).code == "AccessDenied"
    assert post(team, {"key": "team/b", "policy": presign(team)["policy"]}).status == 400
    assert post(team, {"key": "team/a"}).status == 204
    team.assert_stored({"team/a": SMALL})


def test_a_denial_does_not_wait_for_the_file(team):
    body = encode(presign(team, "other/a"), b"content").partition(b"\r\n\r\ncontent")[0]
    with contextlib.closing(team.gateway.connect()) as connection:
        headers = HEADERS | {"content-length": str(1 << 30)}
        connection.request("POST", f"/{team.bucket}", body + b"\r\n\r\n", headers)
        assert connection.getresponse().status == 403


def test_version_2_needs_the_option(gateways, team):
    fields = presign(team, version="s3")
    response = post(team, fields)
    assert response.status == 400 and b"--allow-signature-v2" in response.body
    team.gateway = gateways("moto", "--allow-signature-v2")
    for changed, status in [
        (fields | {"signature": fields["signature"][::-1]}, 403),
        (fields | {"x-amz-signature": "0" * 64}, 400),
        (presign(team, version="s3", who=Identity(team.tenant.root.key_id, "wrong")), 403),
        (presign(team, version="s3", ExpiresIn=8 * 86_400), 400),
        (presign(team, version="s3", ExpiresIn=-5), 403),
    ]:
        assert post(team, changed).status == status
    team.assert_stored({})
    assert post(team, fields).status == 204


def test_a_malformed_policy_is_rejected(gateways, team):
    team.gateway, root = gateways("moto", "--allow-signature-v2"), team.tenant.root
    time = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
    expiration = {"expiration": time.strftime("%Y-%m-%dT%H:%M:%S.000Z")}
    needed = [{"bucket": team.bucket}, {"key": "team/a"}]
    for document, status in [
        (expiration, 400),
        ({"conditions": needed}, 400),
        (expiration | {"CONDITIONS": needed}, 400),
        ({"expiration": str(time), "conditions": needed}, 400),
        (expiration | {"conditions": [*needed, {}]}, 400),
        (expiration | {"conditions": [*needed, ["content-length-range", 0]]}, 400),
        (expiration | {"conditions": [*needed, ["content-length-range", -1, 0]]}, 400),
        (expiration | {"conditions": [*needed, ["ends-with", "$key", "a"]]}, 400),
        (expiration | {"conditions": needed[1:]}, 403),
        (expiration | {"conditions": needed}, 204),
    ]:
        text = base64.b64encode(json.dumps(document).encode()).decode()
        signature = HmacV1Auth(root.credentials()).sign_string(text)
        fields = {"AWSAccessKeyId": root.key_id, "policy": text, "signature": signature}
        assert post(team, fields | {"key": "team/a"}).status == status, document


@pytest.mark.parametrize(
    ("condition", "denied"),
    [
        ({"StringEquals": {"s3:authType": "POST"}}, {"s3", "s3v4"}),
        ({"StringEquals": {"s3:signatureversion": "AWS"}}, {"s3"}),
        ({"NumericGreaterThan": {"s3:signatureAge": "600000"}}, {"s3"}),
        ({"NumericGreaterThanEquals": {"s3:signatureAge": "0"}}, {"s3", "s3v4"}),
    ],
)
def test_conditions_see_the_signature(gateways, team, condition, denied):
    team.gateway = gateways("moto", "--allow-signature-v2")
    deny = {"Effect": "Deny", "Action": "s3:*", "Condition": condition}
    user = team.tenant.user({"Action": "s3:*"}, deny)
    for version in ("s3", "s3v4"):
        status = post(team, presign(team, who=user, version=version)).status
        assert status == (403 if version in denied else 204), version
