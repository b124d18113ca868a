"""A signature mismatch shows the client what it should have signed, and shows it to nobody else."""

import dataclasses
import hashlib
import json
import xml.etree.ElementTree as ET

import pytest
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest

from support.gateway import REGION, unique

JSON = {"Content-Type": "application/x-amz-json-1.0"}
LOOKUP = "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101.LookupEvents"
REQUESTS = {
    "s3": ("GET", "/bucket/a%20b?versionId=1", {}),
    "sns": ("GET", "/?Action=ListTopics&Version=2010-03-31", {}),
    "dynamodb": ("POST", "/", JSON | {"X-Amz-Target": "DynamoDB_20120810.ListTables"}),
    "lambda": ("GET", "/2015-03-31/functions", {}),
    "iam": ("GET", "/?Action=ListUsers&Version=2010-05-08", {}),
    "cloudtrail": ("POST", "/", JSON | {"X-Amz-Target": LOOKUP}),
    "access-analyzer": ("POST", "/policy/validation", {}),
}


def send(server, who, service: str, extra: dict):
    """Signs with a wrong secret. Returns the response, and the two texts as botocore has them."""
    method, target, headers = REQUESTS[service]
    request = AWSRequest(method, server.url + target, headers | extra)
    credentials = dataclasses.replace(who, secret="wrong").credentials()
    auth = (S3SigV4Auth if service == "s3" else SigV4Auth)(credentials, service, REGION)
    auth.add_auth(request)
    response = server.request(None, method, target, dict(request.headers))
    del request.headers["Authorization"]
    canonical = auth.canonical_request(request)
    return response, canonical, auth.string_to_sign(request, canonical)


@pytest.mark.parametrize("service", REQUESTS)
def test_the_error_has_the_canonical_request(gateway, shared_tenant, service):
    marker = unique("private")
    session = shared_tenant.assume(shared_tenant.role())
    response, canonical, to_sign = send(gateway, session, service, {"x-note": f"<{marker}>"})
    if service == "s3":
        fields = {field.tag: field.text for field in ET.fromstring(response.body)}
        assert (fields["CanonicalRequest"], fields["StringToSign"]) == (canonical, to_sign)
        assert fields["CanonicalRequestBytes"] == canonical.encode().hex(" ")
        assert fields["StringToSignBytes"] == to_sign.encode().hex(" ")
        assert fields["AWSAccessKeyId"] == session.key_id and len(fields["SignatureProvided"]) == 64
    else:
        if response.body.startswith(b"{"):
            message = json.loads(response.body)["message"]
        else:
            message = ET.fromstring(response.body).findtext(".//{*}Message")
        assert message.endswith(
            "for details.\n\nThe Canonical String for this request should have been\n"
            f"'{canonical}'\n\nThe String-to-Sign should have been\n'{to_sign}'\n"
        )
    gateway.record(response.headers["x-amz-request-id"] or response.headers["x-amzn-requestid"])
    for log in gateway.access_log, gateway.log, gateway.cluster.log:
        text = log.read_text(errors="replace")
        assert marker not in text and hashlib.sha256(canonical.encode()).hexdigest() not in text


@pytest.mark.parametrize("service", ["s3", "iam"])
def test_cookies_and_large_requests_are_not_returned(gateway, shared_tenant, service):
    for headers in {"Cookie": "session=private"}, {"x-note": "private" * 3000}:
        response, _, _ = send(gateway, shared_tenant.root, service, headers)
        assert response.code == "SignatureDoesNotMatch" and b"Canonical" not in response.body
