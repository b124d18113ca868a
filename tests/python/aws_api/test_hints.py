"""Messages are exactly AWS's, hints are in a header, and errors can echo any input."""

import functools
import json
import urllib.parse
import xml.etree.ElementTree

import pytest
from botocore.exceptions import ClientError

from support.audit import lookup_events
from support.aws import TRUST, allow, error_code
from support.callers import Connection
from support.cluster import ACCOUNT
from support.tools import REPOSITORY
from support.wait import wait_until

pytestmark = pytest.mark.replicated


HEADER = "x-tidegate-hint"
BROKEN = '{"Version": "2012-10-17", "Statement": {"Effect": "Alow"}}'
DOCUMENTS = [
    json.loads(line)
    for line in (REPOSITORY / "crates/policy/engine/testdata/policy-documents.jsonl").open()
]


@pytest.fixture(scope="module")
def cluster(memory_cluster):
    iam = memory_cluster.client("iam")
    iam.create_user(UserName="ada")
    iam.create_user(UserName="idle")
    iam.put_user_policy(UserName="ada", PolicyName="all", PolicyDocument=allow("*"))
    iam.create_role(RoleName="reader", AssumeRolePolicyDocument=TRUST)
    return memory_cluster


def failure(call, **parameters) -> tuple[str, str]:
    """Returns the message and the hint header of a failed call."""
    with pytest.raises(ClientError) as caught:
        call(**parameters)
    response = caught.value.response
    return response["Error"]["Message"], response["ResponseMetadata"]["HTTPHeaders"].get(HEADER, "")


def test_rejected_documents_get_the_recorded_message_and_a_hint(cluster):
    iam = cluster.client("iam")
    sts = cluster.client_for("sts", iam.create_access_key(UserName="ada")["AccessKey"])
    session = {"RoleArn": f"arn:aws:iam::{ACCOUNT}:role/reader", "RoleSessionName": "ab"}
    calls = {
        "managed": (iam.create_policy, {"PolicyName": "x"}, "PolicyDocument"),
        "inline": (iam.put_user_policy, {"UserName": "ada", "PolicyName": "x"}, "PolicyDocument"),
        "trust": (iam.create_role, {"RoleName": "x"}, "AssumeRolePolicyDocument"),
        "session": (sts.assume_role, session, "Policy"),
    }
    rows = [row for row in DOCUMENTS if row["kind"] in calls and row.get("message")]
    rows = [row for row in rows if row["code"] == "MalformedPolicyDocument"]
    # Some rows describe the message instead of quoting it.
    rows = [row for row in rows if "`" not in row["message"]]
    assert {row["kind"] for row in rows} == calls.keys()
    for row in rows:
        call, request, member = calls[row["kind"]]
        message, hint = failure(call, **request, **{member: row["document"]})
        assert message == row["message"]
        assert hint.startswith("Line ")


def test_every_node_sends_the_hint(cluster):
    """Read replicas forward the request, and followers relay the leader's rejection."""
    for endpoint in cluster.profile["endpoints"]:
        iam = cluster.client("iam", node=endpoint["node"])
        message, hint = failure(iam.create_user, UserName="x", Path="/a//b/")
        assert (message.endswith("/ characters."), hint) == (True, "The path is `/a//b/`.")


def test_the_simulator_names_the_broken_policy_in_the_hint(cluster):
    request = {"PolicyInputList": [allow("*"), BROKEN], "ActionNames": ["s3:GetObject"]}
    message, hint = failure(cluster.client("iam").simulate_custom_policy, **request)
    assert "Line" not in message
    assert hint.startswith("Line 1, column") and hint.endswith("in `PolicyInputList.2`")


def test_a_hint_is_encoded_and_bounded(cluster):
    document = BROKEN.replace("Alow", "%\\r\\n\xe9" * 500)
    _, hint = failure(cluster.client("iam").create_policy, PolicyName="x", PolicyDocument=document)
    assert hint.isascii() and hint.isprintable() and len(hint) <= 1024
    assert "found `%" in urllib.parse.unquote(hint, errors="strict")


def test_a_grpc_error_that_echoes_long_input_keeps_its_status(cluster):
    request = {"policy_arn": "\U0001f30a" * 2_000}
    response = Connection(cluster).operator.call("IamService/GetPolicy", request)
    assert response.code == "VALIDATION_ERROR" and response.message.endswith(" is not valid.")


def test_the_audit_log_can_be_searched_for_the_code_that_the_client_received(cluster):
    iam = cluster.client("iam", path="/read-your-writes")
    trail = cluster.client_for("cloudtrail", iam.create_access_key(UserName="idle")["AccessKey"])
    for call, request, recorded in (
        (iam.get_credential_report, {}, "CredentialReportNotPresentException"),
        (trail.list_trails, {}, "AccessDenied"),
        (
            iam.upload_signing_certificate,
            {"UserName": "ada", "CertificateBody": "a private key by mistake"},
            "MalformedCertificateException",
        ),
    ):
        code = error_code(call, **request)
        search = functools.partial(lookup_events, cluster, ErrorCode=code)
        events = wait_until(search, f"a search for {code} has results")
        assert json.loads(events[0]["CloudTrailEvent"])["errorCode"] == recorded
        assert "private key" not in events[0]["CloudTrailEvent"]


@pytest.mark.parametrize(
    "encoded", ["%EF%BF%BE", "%EF%BF%BF", "%00%01%1F", "%ED%A0%80", "%FF", "%5D%5D%3E%26"]
)
def test_an_error_that_echoes_input_is_well_formed(cluster, encoded):
    iam, bodies = cluster.client("iam"), []

    def insert(request, **_):
        request.data = urllib.parse.urlencode(request.data).replace("ECHO", encoded)

    iam.meta.events.register("before-sign.iam", insert)
    iam.meta.events.register(
        "before-parse.iam", lambda response_dict, **_: bodies.append(response_dict["body"])
    )
    failure(iam.get_policy, PolicyArn="twenty-characters-no-arn-ECHO")
    assert xml.etree.ElementTree.fromstring(bodies[0]).tag.endswith("ErrorResponse")
