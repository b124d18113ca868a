"""CORS rules, which are stored in the registry and apply to every S3 response."""

import json

import pytest
import urllib3

from support.aws import assert_error, error_code
from support.gateway import STORES, Identity, on_stores
from support.wait import wait_until

ORIGIN = "https://app.example.test"
ALLOW_ORIGIN = "access-control-allow-origin"
RULE = {
    "ID": "app",
    "AllowedOrigins": ["https://*.example.test"],
    "AllowedMethods": ["GET", "PUT", "POST"],
    "AllowedHeaders": ["content-*"],
    "ExposeHeaders": ["ETag"],
    "MaxAgeSeconds": 60,
}


@pytest.fixture(scope="module")
def s3(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant, s3):
    """A new bucket that has `RULE`."""
    name = gateway.create_bucket(shared_tenant.root)
    put_rules(s3, name, RULE)
    return name


def put_rules(s3, bucket: str, *rules: dict) -> None:
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": rules})


def try_rules(s3, bucket: str, *rules: dict) -> str | None:
    return error_code(lambda: put_rules(s3, bucket, *rules))


def preflight(gateway, target: str, origin=ORIGIN, method="PUT", names="Content-Type"):
    headers = {"Access-Control-Request-Method": method, "Access-Control-Request-Headers": names}
    return gateway.request(None, "OPTIONS", target, headers | {"Origin": origin})


def cors_headers(response) -> dict:
    prefix = "access-control-"
    return {k.removeprefix(prefix): v for k, v in response.headers.items() if k.startswith(prefix)}


@on_stores(*STORES)
def test_rules_work_on_every_store_without_reaching_it(gateway, s3, bucket):
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [RULE]
    in_store = gateway.store.request(gateway.store.admin, "GET", f"/{bucket}?cors")
    assert b"example.test" not in in_store.body
    url = s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "upload"})
    expected = {
        "allow-origin": ORIGIN,
        "allow-credentials": "true",
        "allow-methods": "GET, PUT, POST",
        "expose-headers": "ETag",
        "max-age": "60",
    }
    asked = preflight(gateway, url)
    assert (asked.status, cors_headers(asked)) == (
        200,
        expected | {"allow-headers": "content-type"},
    )
    uploaded = gateway.request(None, "PUT", url, {"Origin": ORIGIN}, b"data")
    assert (uploaded.status, cors_headers(uploaded)) == (200, expected)

    s3.delete_bucket_cors(Bucket=bucket)
    assert_error("NoSuchCORSConfiguration", 404, s3.get_bucket_cors, Bucket=bucket)
    assert preflight(gateway, url).code == "AccessForbidden"


def test_errors_have_cors_headers(gateway, s3, bucket, shared_tenant):
    root, path = shared_tenant.root, f"/{bucket}/key"
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "key"})
    date = url.partition("X-Amz-Date=")[2][:8]
    expired = url.replace(f"={date}", "=20200101").replace(f"%2F{date}", "%2F20200101")
    assert b"Request has expired" in gateway.request(None, "GET", expired).body
    for who, method, target, code in [
        (None, "GET", path, "AccessDenied"),
        (shared_tenant.user(), "PUT", path, "AccessDenied"),
        (Identity(root.key_id, "wrong"), "GET", path, "SignatureDoesNotMatch"),
        (None, "GET", expired, "AccessDenied"),
        (None, "GET", f"{path}?X-Amz-Signature=0", "AuthorizationHeaderMalformed"),
        (None, "GET", f"/{bucket}/%ff", "InvalidURI"),
        (root, "GET", path, "NoSuchKey"),
        (root, "GET", f"/{bucket}?policy", "NoSuchBucketPolicy"),
        (root, "GET", f"/{bucket}?analytics", "NotImplemented"),
        (root, "POST", f"/{bucket}?delete", "MalformedXML"),
    ]:
        response = gateway.request(who, method, target, {"Origin": ORIGIN})
        assert (response.code, response.headers[ALLOW_ORIGIN]) == (code, ORIGIN), target


def test_form_uploads_have_cors_headers(gateway, s3, bucket):
    form = s3.generate_presigned_post(bucket, "key", {"acl": "private"}, [{"acl": "private"}])
    for change, status in [({}, 204), ({"key": "other"}, 403)]:
        fields = form["fields"] | change | {"file": ("a.txt", b"data")}
        body, content_type = urllib3.encode_multipart_formdata(fields)
        headers = {"Origin": ORIGIN, "Content-Type": content_type}
        response = gateway.request(None, "POST", f"/{bucket}", headers, body)
        assert (response.status, response.headers[ALLOW_ORIGIN]) == (status, ORIGIN)


def test_every_response_varies_by_origin(gateway, bucket, shared_tenant):
    for headers in ({}, {"Origin": "https://other.test"}, {"Origin": ORIGIN}):
        for who in (shared_tenant.root, None):
            response = gateway.request(who, "GET", f"/{bucket}", headers)
            [vary] = response.headers.get_all("vary")
            assert "Origin" in vary.split(", ")
            assert bool(cors_headers(response)) == (headers.get("Origin") == ORIGIN)


def test_the_first_rule_that_allows_a_preflight_applies(gateway, s3, bucket):
    put_rules(s3, bucket, RULE, {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]})
    path = f"/{bucket}/key"
    for target in (path, f"{path}?X-Amz-Signature=%&AWSAccessKeyId=a&acl", f"/{bucket}/%ff"):
        assert preflight(gateway, target, method="GET").headers[ALLOW_ORIGIN] == ORIGIN
    anyone = preflight(gateway, path, "https://other.test", "GET", "")
    assert cors_headers(anyone) == {"allow-origin": "*", "allow-methods": "GET"}

    store = gateway.store
    hidden = store.create_bucket(store.admin)
    put_rules(store.client("s3", store.admin), hidden, RULE)
    for change in (
        {"origin": "https://example.test"},
        {"method": "DELETE"},
        {"names": "content-type, x-other"},
        {"target": f"/{hidden}/key"},
    ):
        response = preflight(gateway, **{"target": path} | change)
        assert (response.code, cors_headers(response)) == ("AccessForbidden", {}), change
    assert gateway.request(None, "OPTIONS", path, {"Origin": ORIGIN}).status == 400


def test_invalid_rules_change_nothing(s3, bucket):
    for change, code in [
        ({"AllowedMethods": ["OPTIONS"]}, "InvalidRequest"),
        ({"AllowedMethods": ["get"]}, "InvalidRequest"),
        ({"AllowedOrigins": ["*.*"]}, "InvalidRequest"),
        ({"AllowedHeaders": ["**"]}, "InvalidRequest"),
        ({"ExposeHeaders": ["*"]}, "InvalidRequest"),
        ({"ExposeHeaders": ["a\nSet-Cookie: b"]}, "InvalidRequest"),
        ({"ID": "x" * 256}, "InvalidRequest"),
        ({"AllowedOrigins": []}, "MalformedXML"),
        ({"MaxAgeSeconds": -1}, "MalformedXML"),
        ({"AllowedOrigins": ["x" * 65_536]}, "MaxMessageLengthExceeded"),
    ]:
        assert try_rules(s3, bucket, RULE | change) == code, change
    for count in (0, 101):
        assert try_rules(s3, bucket, *[RULE] * count) == "MalformedXML"
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [RULE]
    largest = [RULE | {"AllowedOrigins": ["x" * 210]}] * 100
    put_rules(s3, bucket, *largest)
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == largest


def test_rules_end_with_their_bucket(gateway, s3, bucket):
    s3.delete_bucket(Bucket=bucket)
    assert preflight(gateway, f"/{bucket}").code == "AccessForbidden"
    s3.create_bucket(Bucket=bucket)
    assert_error("NoSuchCORSConfiguration", 404, s3.get_bucket_cors, Bucket=bucket)


def test_a_change_needs_its_permission_and_is_recorded(gateways, gateway, tenant, other_tenant):
    bucket, user = gateway.create_bucket(tenant.root), tenant.user({"Action": "s3:PutBucketCORS"})
    reader = gateway.client("s3", tenant.user({"Action": "s3:Get*"}))
    outsider = gateways("moto", "--audit-only").client("s3", other_tenant.root)
    for client in (reader, outsider):
        assert try_rules(client, bucket, RULE) == "AccessDenied"
    put_rules(gateway.client("s3", user), bucket, RULE)

    trail = gateway.cluster.client("cloudtrail", keys=tenant.root.keys, region="us-east-1")
    by_key = [{"AttributeKey": "AccessKeyId", "AttributeValue": user.key_id}]
    [found] = wait_until(lambda: trail.lookup_events(LookupAttributes=by_key)["Events"], "a record")
    event = json.loads(found["CloudTrailEvent"])
    assert (event["eventName"], event["eventSource"]) == ("PutBucketCors", "s3.amazonaws.com")
    assert "https://*.example.test" in event["requestParameters"]["corsConfiguration"]
