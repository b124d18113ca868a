"""The Access Analyzer API, through boto3 and the AWS CLI."""

import json
import subprocess

import botocore
import pytest
from botocore.exceptions import ClientError

from support.callers import policy_document, trust_policy
from support.tools import require
from support.wait import wait_until

pytestmark = pytest.mark.replicated


READ = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
WRITE = READ | {"Sid": "Write", "Action": "s3:PutObject"}
ADMINISTRATOR = policy_document({"Action": "*"})
IDENTITY = {"policyType": "IDENTITY_POLICY"}
SUPPORTED = {"ValidatePolicy", "CheckNoNewAccess", "CheckAccessNotGranted", "CheckNoPublicAccess"}


@pytest.fixture(scope="module")
def cluster(memory_cluster):
    """These operations change nothing, so the tests share one cluster without resetting it."""
    return memory_cluster


@pytest.fixture(scope="module")
def analyzer(cluster):
    return cluster.client("accessanalyzer")


def error_of(call, **parameters) -> tuple[int, str, str | None]:
    """Returns the HTTP status, the exception and the reason with which a request fails."""
    with pytest.raises(ClientError) as raised:
        call(**parameters)
    response = raised.value.response
    assert response["Error"]["Message"]
    status = response["ResponseMetadata"]["HTTPStatusCode"]
    return status, response["Error"]["Code"], response.get("reason")


def issue_codes(analyzer, document: str, **parameters) -> list[str]:
    findings = analyzer.validate_policy(policyDocument=document, **parameters)["findings"]
    return [finding["issueCode"] for finding in findings]


def test_findings_have_the_paths_and_spans_of_aws(analyzer):
    document = '{"Version": "2012-10-17",\n "Statement": [{"Effect": "Allow",\n'
    document += '  "Action": ["iam:PassRole"], "Resource": "*"}]}'
    (finding,) = analyzer.validate_policy(policyDocument=document, **IDENTITY)["findings"]
    assert finding["issueCode"] == "PASS_ROLE_WITH_STAR_IN_RESOURCE"
    assert finding["findingType"] == "SECURITY_WARNING"
    assert finding["learnMoreLink"].endswith("-security-warning-pass-role-with-star-in-resource")
    action, resource = finding["locations"]
    statement = [{"value": "Statement"}, {"index": 0}]
    assert action["path"] == [*statement, {"value": "Action"}, {"index": 0}]
    assert resource["path"] == [*statement, {"value": "Resource"}]
    assert action["span"] == {
        "start": {"line": 3, "column": 13, "offset": 74},
        "end": {"line": 3, "column": 27, "offset": 88},
    }


def test_policy_type_and_resource_type_select_the_grammar(analyzer):
    public = policy_document(READ | {"Principal": "*"})
    for policy_type, expected in {
        "IDENTITY_POLICY": ["UNSUPPORTED_PRINCIPAL"],
        "RESOURCE_POLICY": [],
        "SERVICE_CONTROL_POLICY": ["SCP_SYNTAX_ERROR_PRINCIPAL"],
        "RESOURCE_CONTROL_POLICY": ["RCP_SYNTAX_ERROR_ALLOW"],
    }.items():
        assert issue_codes(analyzer, public, policyType=policy_type) == expected
        assert issue_codes(analyzer, "{", policyType=policy_type) == ["JSON_SYNTAX_ERROR"]
    shape = analyzer.meta.service_model.shape_for("ValidatePolicyResourceType")
    for resource_type in shape.enum:
        types = {"policyType": "RESOURCE_POLICY", "validatePolicyResourceType": resource_type}
        assert (issue_codes(analyzer, public, **types) == []) == ("::S3" in resource_type)


def test_pages_contain_every_finding_and_errors_come_first(analyzer):
    statements = [READ | {"Sid": "", "Resource": f"arn:aws:s3:::{n}/*"} for n in range(120)]
    document = policy_document(*statements, {"Action": "s3:GetObjct"})
    request = {"policyDocument": document, **IDENTITY}
    everything = analyzer.validate_policy(**request)
    assert "nextToken" not in everything and len(everything["findings"]) > 120
    assert everything["findings"][0]["issueCode"] == "INVALID_ACTION"
    paginator = analyzer.get_paginator("validate_policy")
    pages = [
        p["findings"] for p in paginator.paginate(**request, PaginationConfig={"PageSize": 50})
    ]
    assert len(pages) == 3 and [f for page in pages for f in page] == everything["findings"]


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"policyType": "SESSION_POLICY"}, "fieldValidationFailed"),
        ({"policyDocument": None}, "fieldValidationFailed"),
        ({"policyDocument": 7}, "cannotParse"),
        ({"policyDocument": " " * 32_768}, "fieldValidationFailed"),
        ({"policyDocument": policy_document({"Action": ["*"] * 5_000})}, "fieldValidationFailed"),
        ({"validatePolicyResourceType": "AWS::S3::Bucket"}, "fieldValidationFailed"),
        ({"maxResults": 0}, "fieldValidationFailed"),
        ({"nextToken": "forged"}, "fieldValidationFailed"),
    ],
)
def test_invalid_input_is_a_validation_exception(analyzer, change, reason):
    request = {"policyDocument": ADMINISTRATOR, **IDENTITY} | change
    assert error_of(analyzer.validate_policy, **request) == (400, "ValidationException", reason)


def test_checks_name_the_statements_that_fail(analyzer):
    read, both = policy_document(READ), policy_document(READ, WRITE)
    widened = analyzer.check_no_new_access(
        existingPolicyDocument=read, newPolicyDocument=both, **IDENTITY
    )
    description = "New access in the statement with sid: Write."
    reason = {"description": description, "statementIndex": 1, "statementId": "Write"}
    assert (widened["result"], widened["reasons"]) == ("FAIL", [reason])
    narrowed = analyzer.check_no_new_access(
        existingPolicyDocument=both, newPolicyDocument=read, **IDENTITY
    )
    assert narrowed["result"] == "PASS" and "reasons" not in narrowed
    access = {"access": [{"actions": ["s3:Put*"]}], **IDENTITY}
    assert analyzer.check_access_not_granted(policyDocument=both, **access)["result"] == "FAIL"
    assert analyzer.check_access_not_granted(policyDocument=read, **access)["result"] == "PASS"
    for principal, result in (("*", "FAIL"), ("123456789012", "PASS")):
        response = analyzer.check_no_public_access(
            policyDocument=trust_policy({"AWS": principal}, "sts:AssumeRole"),
            resourceType="AWS::IAM::AssumeRolePolicyDocument",
        )
        assert response["result"] == result


def test_a_check_without_an_answer_is_an_error(analyzer):
    def error(document: str, *access: dict):
        call = analyzer.check_access_not_granted
        return error_of(call, policyDocument=document, access=list(access), **IDENTITY)[:2]

    action, only_deny = {"actions": ["s3:GetObject"]}, policy_document(READ | {"Effect": "Deny"})
    assert error("{", action) == error(only_deny, action) == (400, "InvalidParameterException")
    for access in ([], [{}], [action, action], [{"resources": ["example"]}]):
        assert error(ADMINISTRATOR, *access) == (400, "ValidationException")


def test_other_operations_are_reported_as_unsupported(analyzer):
    model = analyzer.meta.service_model
    for name in set(model.operation_names) - SUPPORTED:
        members = model.operation_model(name).input_shape.members.items()
        in_path = [key for key, shape in members if shape.serialization.get("location") == "uri"]
        call = getattr(analyzer, botocore.xform_name(name))
        with pytest.raises(ClientError, match=f"The operation {name} is not supported") as raised:
            call(**dict.fromkeys(in_path, "arn:aws:access-analyzer:::analyzer/a"))
        assert raised.value.response["reason"] == "notSupported"


@pytest.mark.parametrize("path", ["", "/strong"])
def test_read_replica_authenticates_and_records_requests(cluster, path):
    replica = cluster.client("accessanalyzer", "n5", path)
    types = {"policyType": "RESOURCE_POLICY", "validatePolicyResourceType": "AWS::S3::Bucket"}
    metadata = replica.validate_policy(policyDocument="{}", **types)["ResponseMetadata"]
    event_id = metadata["HTTPHeaders"]["x-tidegate-event-id"]
    trail = cluster.client("cloudtrail", "n5")
    attribute = {"AttributeKey": "EventId", "AttributeValue": event_id}
    (event,) = wait_until(
        lambda: trail.lookup_events(LookupAttributes=[attribute])["Events"], "the event is recorded"
    )
    record = json.loads(event["CloudTrailEvent"])
    assert record["eventSource"] == "access-analyzer.amazonaws.com"
    assert (record["eventName"], record["readOnly"]) == ("ValidatePolicy", True)
    assert record["requestParameters"] == types
    forger = cluster.client("accessanalyzer", "n5", path, keys=(cluster.keys[0], "wrong"))
    error = error_of(forger.validate_policy, policyDocument="{}", **types)
    assert error == (403, "InvalidSignatureException", None)


def test_aws_cli_version_2(cluster):
    """The guide's examples cover version 1."""
    require("aws2")
    command = ["aws2", "accessanalyzer", "validate-policy", "--policy-type", "IDENTITY_POLICY"]
    command += ["--policy-document", ADMINISTRATOR, "--page-size", "1", "--output", "json"]
    result = subprocess.run(command, capture_output=True, text=True, env=cluster.environment())
    assert result.returncode == 0, result
    assert [finding["issueCode"] for finding in json.loads(result.stdout)["findings"]] == [
        "PASS_ROLE_WITH_STAR_IN_ACTION_AND_RESOURCE",
        "CREATE_SLR_WITH_STAR_IN_ACTION_AND_RESOURCE",
    ]


@pytest.mark.parametrize(
    ("name", "action"),
    [
        ("s3:HeadObject", "s3:GetObject"),
        ("s3:listobjectsv2", "s3:ListBucket"),
        ("s3:ListBuckets", "s3:ListAllMyBuckets"),
        ("sqs:SendMessageBatch", "sqs:SendMessage"),
        ("lambda:Invoke", "lambda:InvokeFunction"),
    ],
)
def test_api_name_that_is_no_action_is_an_error(analyzer, name, action):
    document = policy_document({"Action": name})
    (finding,) = analyzer.validate_policy(policyDocument=document, **IDENTITY)["findings"]
    assert (finding["findingType"], finding["issueCode"]) == ("ERROR", "INVALID_ACTION")
    assert f"`{action}`" in finding["findingDetails"]
    # No policy grants such a name, so a check for it would pass for the wrong reason.
    check = {"policyDocument": policy_document({"Action": action}), "access": [{"actions": [name]}]}
    error = error_of(analyzer.check_access_not_granted, **check, **IDENTITY)
    assert error[1] == "ValidationException"


def test_federated_wildcard_stands_for_every_provider(analyzer):
    def trust(**principal):
        return trust_policy(principal, "sts:AssumeRoleWithWebIdentity")

    def check(existing, new):
        documents = {"existingPolicyDocument": existing, "newPolicyDocument": new}
        return analyzer.check_no_new_access(**documents, policyType="RESOURCE_POLICY")["result"]

    every, one = trust(Federated="*"), trust(Federated="accounts.google.com")
    assert [check(every, one), check(every, every)] == ["PASS", "PASS"]
    assert [check(one, every), check(every, trust(AWS="111122223333"))] == ["FAIL", "FAIL"]
    role = "AWS::IAM::AssumeRolePolicyDocument"
    public = analyzer.check_no_public_access(policyDocument=every, resourceType=role)
    assert public["result"] == "FAIL"
    bucket = policy_document(READ | {"Principal": {"Federated": "*"}})
    for document in (every, bucket):
        codes = issue_codes(analyzer, document, policyType="RESOURCE_POLICY")
        assert codes == ["UNSUPPORTED_WILDCARD_IN_PRINCIPAL"]
