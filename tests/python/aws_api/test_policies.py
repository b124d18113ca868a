"""Managed and inline policies, permissions boundaries and the policy simulator."""

import json

import pytest

from support.aws import (
    READ_POLICY,
    READ_POLICY_JSON,
    assert_error,
)


@pytest.fixture
def arn(iam):
    """The ARN of the managed policy `reads`."""
    return iam.create_policy(
        PolicyName="reads", PolicyDocument=READ_POLICY_JSON, Description="reads"
    )["Policy"]["Arn"]


def test_policy_versions(iam, arn):
    version = iam.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]
    assert version["Document"] == READ_POLICY and version["IsDefaultVersion"], version
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=READ_POLICY_JSON, SetAsDefault=True)
    assert [v["VersionId"] for v in iam.list_policy_versions(PolicyArn=arn)["Versions"]] == [
        "v2",
        "v1",
    ]
    assert_error("DeleteConflict", 409, iam.delete_policy_version, PolicyArn=arn, VersionId="v2")


def test_malformed_policy_is_rejected(iam):
    assert_error(
        "MalformedPolicyDocument", 400, iam.create_policy, PolicyName="bad", PolicyDocument="{"
    )


def test_policy_response_fields(iam):
    created = iam.create_policy(
        PolicyName="bare", PolicyDocument=READ_POLICY_JSON, Description="text"
    )["Policy"]
    assert not {"Description", "Tags"} & created.keys()
    found = iam.get_policy(PolicyArn=created["Arn"])["Policy"]
    assert found["Tags"] == [] and found["Description"] == "text"


def test_attached_policy_cannot_be_deleted(iam, ada, arn):
    iam.attach_user_policy(UserName="ada", PolicyArn=arn)
    assert iam.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 1
    assert [u["UserName"] for u in iam.list_entities_for_policy(PolicyArn=arn)["PolicyUsers"]] == [
        "ada"
    ]
    assert_error("DeleteConflict", 409, iam.delete_policy, PolicyArn=arn)


def test_inline_policy(iam, ada):
    iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=READ_POLICY_JSON)
    assert iam.get_user_policy(UserName="ada", PolicyName="own")["PolicyDocument"] == READ_POLICY
    assert iam.list_user_policies(UserName="ada")["PolicyNames"] == ["own"]


def test_permissions_boundary(iam, ada, arn):
    iam.put_user_permissions_boundary(UserName="ada", PermissionsBoundary=arn)
    assert (
        iam.get_user(UserName="ada")["User"]["PermissionsBoundary"]["PermissionsBoundaryArn"] == arn
    )
    iam.delete_user_permissions_boundary(UserName="ada")


def test_aws_managed_policies_are_available(iam, arn):
    aws = iam.get_policy(PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")["Policy"]
    assert aws["IsAttachable"] and aws["PolicyName"] == "AdministratorAccess"
    names = {policy["PolicyName"] for policy in iam.list_policies(MaxItems=1000)["Policies"]}
    assert {"reads", "AdministratorAccess"} <= names


def test_authorization_details(iam, ada):
    iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=READ_POLICY_JSON)
    details = iam.get_account_authorization_details(Filter=["User"])["UserDetailList"]
    user = next(d for d in details if d["UserName"] == "ada")
    assert (
        user["GroupList"] == ["devs"] and user["UserPolicyList"][0]["PolicyDocument"] == READ_POLICY
    )


def test_account_summary(iam, ada):
    summary = iam.get_account_summary()["SummaryMap"]
    assert summary["Users"] == 1 and summary["UsersQuota"] == 5000, summary


def test_simulate_principal_policy(iam, ada, arn):
    iam.attach_user_policy(UserName="ada", PolicyArn=arn)
    iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=READ_POLICY_JSON)
    simulated = iam.simulate_principal_policy(
        PolicySourceArn=iam.get_user(UserName="ada")["User"]["Arn"],
        ActionNames=["s3:GetObject", "s3:PutObject"],
        ResourceArns=["arn:aws:s3:::photos/cat.jpg"],
    )["EvaluationResults"]
    assert [(r["EvalActionName"], r["EvalDecision"]) for r in simulated] == [
        ("s3:GetObject", "allowed"),
        ("s3:PutObject", "implicitDeny"),
    ], simulated
    assert simulated[0]["MatchedStatements"][0]["StartPosition"]["Line"] == 1, simulated


def test_context_keys_include_policy_variables(iam):
    keyed = READ_POLICY_JSON.replace('"*"', '"arn:aws:s3:::photos/${aws:username}/*"')
    assert iam.get_context_keys_for_custom_policy(PolicyInputList=[keyed])["ContextKeyNames"] == [
        "aws:username"
    ]


def test_simulator_rejects_wildcard_actions(iam):
    assert_error(
        "InvalidInput",
        400,
        iam.simulate_custom_policy,
        PolicyInputList=[READ_POLICY_JSON],
        ActionNames=["s3:*"],
    )


def test_conditions_use_target_user_tags(cluster, iam):
    iam.create_user(UserName="eve", Tags=[{"Key": "team", "Value": "red"}])
    condition = {"StringEquals": {"aws:ResourceTag/team": "red"}}
    statement = {
        "Effect": "Allow",
        "Action": ["iam:GetUser", "iam:TagUser"],
        "Resource": "*",
        "Condition": condition,
    }
    iam.put_user_policy(
        UserName="eve",
        PolicyName="red",
        PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": statement}),
    )
    key = iam.create_access_key(UserName="eve")["AccessKey"]
    eve = cluster.client(
        "iam", keys=(key["AccessKeyId"], key["SecretAccessKey"]), path="/read-your-writes"
    )
    for user, tag in (("red", "red"), ("blue", "blue")):
        iam.create_user(UserName=user, Tags=[{"Key": "Team", "Value": tag}])
    assert eve.get_user(UserName="red")["User"]["UserName"] == "red"
    eve.tag_user(UserName="red", Tags=[{"Key": "x", "Value": "y"}])
    assert_error("AccessDenied", 403, eve.get_user, UserName="blue")
    assert_error(
        "AccessDenied", 403, eve.tag_user, UserName="blue", Tags=[{"Key": "Team", "Value": "red"}]
    )
