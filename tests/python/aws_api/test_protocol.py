"""The query protocol: signatures, malformed requests, JSON, CORS and consistency headers."""

import collections
import contextlib
import datetime
import http.client
import json
import ssl
import urllib.error
import urllib.request

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.aws import (
    assert_error,
)
from support.cluster import ACCOUNT

pytestmark = pytest.mark.replicated


IDENTITY_REQUEST = b"Action=GetCallerIdentity&Version=2011-06-15"
BODY_BYTES_MAX = 1 << 20

Response = collections.namedtuple("Response", "status headers text")


@pytest.fixture
def cluster(memory_cluster):
    """These tests do not depend on each other's entities, so they share the cluster's state."""
    return memory_cluster


def fetch(cluster, url: str, body=None, headers=None, method=None) -> Response:
    context = ssl.create_default_context(cafile=cluster.profile["ca"])
    request = urllib.request.Request(url, body, headers or {}, method=method)
    try:
        response = urllib.request.urlopen(request, context=context, timeout=90)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return Response(response.status, response.headers, response.read().decode())


def presigned_url(cluster, seconds: int) -> str:
    return cluster.client("sts").generate_presigned_url(
        "get_caller_identity", ExpiresIn=seconds, HttpMethod="GET"
    )


def test_wrong_secret_is_rejected(cluster):
    wrong = (cluster.keys[0], "wrong")
    message = assert_error(
        "SignatureDoesNotMatch", 403, cluster.client("iam", keys=wrong).list_users
    )
    assert message.startswith("The request signature we calculated does not match"), message


def test_unknown_access_key_is_rejected(cluster):
    assert_error(
        "InvalidClientTokenId",
        403,
        cluster.client("iam", keys=("AKIAAAAAAAABAAAAAAAA", "x")).list_users,
    )


@pytest.mark.parametrize("node", ["n1", "n5"])
def test_development_cluster_accepts_any_region(cluster, node):
    for region in "us-west-2", "xx-future-1":
        assert cluster.client("sts", node, region=region).get_caller_identity()


def test_unsigned_request_is_rejected(cluster):
    response = fetch(
        cluster, cluster.endpoint("n1")["aws"] + "/?Action=ListUsers&Version=2010-05-08"
    )
    assert response.status == 403 and "<Code>MissingAuthenticationToken</Code>" in response.text


@pytest.mark.parametrize("seconds", [0, 60, 10**9])
def test_presigned_url_is_accepted_with_any_expiry(cluster, seconds):
    response = fetch(cluster, presigned_url(cluster, seconds))
    assert response.status == 200 and f"<Arn>arn:aws:iam::{ACCOUNT}:root</Arn>" in response.text


def test_presigned_url_outlives_its_stated_expiry(cluster, monkeypatch):
    """As in AWS, a presigned URL is valid for 15 minutes regardless of X-Amz-Expires."""
    signed_at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=1)
    monkeypatch.setattr("botocore.auth.get_current_datetime", lambda: signed_at)
    url = presigned_url(cluster, 1)
    assert f"X-Amz-Date={signed_at:%Y%m%dT%H%M%SZ}" in url
    assert fetch(cluster, url).status == 200


def test_tampered_presigned_url_is_rejected(cluster):
    response = fetch(
        cluster, presigned_url(cluster, 60).replace("GetCallerIdentity", "GetSessionToken")
    )
    assert response.status == 403 and "<Code>SignatureDoesNotMatch</Code>" in response.text


def assert_rejected_and_still_serving(cluster, response: Response, status: int) -> None:
    assert response.status == status
    assert "<ErrorResponse" in response.text and "<RequestId>" in response.text
    assert response.headers["x-amzn-RequestId"]
    assert cluster.client("sts").get_caller_identity()["Account"] == ACCOUNT


@pytest.mark.parametrize(
    ("body", "headers", "status"),
    [
        (b"", {}, 403),
        (b"\xff\xfe%%%", {}, 403),
        (b"a=b", {"Authorization": "AWS4-HMAC-SHA256 nonsense"}, 403),
        (b"a=b", {"Authorization": "Basic eDp5"}, 403),
        (b"a=b", {"x-tidegate-consistency": "psychic"}, 400),
        (b"a=b", {"x-tidegate-token": "forged"}, 400),
    ],
)
def test_malformed_request_is_rejected(cluster, body, headers, status):
    response = fetch(cluster, cluster.endpoint("n1")["aws"] + "/", body, headers)
    assert_rejected_and_still_serving(cluster, response, status)


def test_oversized_body_is_rejected(cluster):
    host = cluster.endpoint("n1")["aws"].removeprefix("https://")
    context = ssl.create_default_context(cafile=cluster.profile["ca"])
    with contextlib.closing(
        http.client.HTTPSConnection(host, context=context, timeout=90)
    ) as connection:
        # This exceeds the socket buffers, so the node responds while the client is still sending.
        connection.request("POST", "/", b"a" * (BODY_BYTES_MAX + (16 << 20)))
        raw = connection.getresponse()
        response = Response(raw.status, raw.headers, raw.read().decode())
    assert_rejected_and_still_serving(cluster, response, 413)


def get_caller_identity_as_json(cluster, keys: tuple[str, str]) -> Response:
    """Signs for us-east-1, as clients of the global STS endpoint do."""
    headers = {"Accept": "application/json", "Content-Type": "application/x-www-form-urlencoded"}
    request = AWSRequest("POST", cluster.endpoint("n1")["aws"] + "/", headers, IDENTITY_REQUEST)
    SigV4Auth(Credentials(*keys), "sts", "us-east-1").add_auth(request)
    return fetch(cluster, request.url, IDENTITY_REQUEST, dict(request.headers))


def test_sts_responds_with_json_on_request(cluster, iam):
    arn = iam.create_user(UserName="caller")["User"]["Arn"]
    key = iam.create_access_key(UserName="caller")["AccessKey"]
    response = get_caller_identity_as_json(cluster, (key["AccessKeyId"], key["SecretAccessKey"]))
    body = json.loads(response.text)["GetCallerIdentityResponse"]
    assert body["GetCallerIdentityResult"]["Arn"] == arn and body["ResponseMetadata"]["RequestId"]
    assert response.headers["Content-Type"] == "application/json"
    assert response.headers["Access-Control-Allow-Origin"] == "*"


def test_sts_reports_errors_as_json_on_request(cluster):
    response = get_caller_identity_as_json(cluster, (cluster.keys[0], "wrong"))
    assert json.loads(response.text)["Error"]["Code"] == "SignatureDoesNotMatch"


def test_cors_preflight_allows_signed_requests(cluster):
    headers = {"Origin": "https://example.com", "Access-Control-Request-Method": "POST"}
    response = fetch(
        cluster, cluster.endpoint("n1")["aws"] + "/", headers=headers, method="OPTIONS"
    )
    assert (
        response.status == 200
        and "authorization" in response.headers["Access-Control-Allow-Headers"]
    )


def test_consistency_token_makes_a_write_visible_in_another_region(cluster, iam):
    cluster.wait_for_staleness_bounds()
    response = iam.create_user(UserName="fresh")
    token = response["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-token"]
    replica = cluster.client("iam", node="n5")

    def with_token(params, **_):
        params["headers"]["x-tidegate-token"] = token

    replica.meta.events.register("before-call.iam", with_token)
    found = replica.get_user(UserName="fresh")
    headers = found["ResponseMetadata"]["HTTPHeaders"]
    assert headers["x-tidegate-node"] == "n5" and int(headers["x-tidegate-staleness-ms"]) >= 0, (
        headers
    )


def test_read_your_writes_at_a_read_replica(cluster):
    replica = cluster.client("iam", node="n5", path="/read-your-writes")
    for n in range(5):
        replica.create_user(UserName=f"user-{n}")
        replica.get_user(UserName=f"user-{n}")
        replica.delete_user(UserName=f"user-{n}")


def test_strong_read_sees_a_write_from_another_region(cluster, iam):
    strong = cluster.client("iam", node="n4", path="/strong")
    iam.create_user(UserName="strong")
    strong.get_user(UserName="strong")
