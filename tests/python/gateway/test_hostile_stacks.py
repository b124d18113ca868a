"""Templates that exploit the differences between moto and CloudFormation."""

import json

import pytest

from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.gateway_services import fails
from support.stacks import Account, allow, resource, role


@pytest.fixture(scope="module")
def dev(tidegate, stores):
    args = ["--upstream", stores("moto").url]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
        yield cluster


@pytest.fixture
def account(dev):
    return Account(dev)


def private_key(account) -> str:
    """Returns the ID of a key that nobody can use to decrypt."""
    actions = ["kms:CreateGrant", "kms:DescribeKey", "kms:*KeyPolicy"]
    own = json.dumps(allow(actions, Principal={"AWS": account.root.arn}))
    return account.client("kms").create_key(Policy=own)["KeyMetadata"]["KeyId"]


def test_a_resource_cannot_pose_as_an_existing_key(account):
    key = private_key(account)
    decoy = resource("SSM::Parameter", Name=key, Type="String", Value="v")
    disguised = resource("SSM::Parameter", KeyPolicy=allow("kms:*", Principal="*"))
    disguised["Fn::Select"] = [0, [decoy | {"Type": "AWS::KMS::Key"}]]
    account.deploy("app", {"Key": decoy})
    with fails("ValidationError", "a function cannot define"):
        account.deploy("app", {"Key": disguised}, "update_stack")
    # Given this text, moto would use the second mapping.
    first, second = json.dumps(decoy | {"Metadata": {}}), json.dumps(disguised)
    body = f"Resources:\n  <<: {{Key: {first}}}\n  <<: {{Key: {second}}}"
    account.stacks.update_stack(StackName="app", TemplateBody=body)
    assert "KMS::Key" not in str(account.stacks.list_stack_resources(StackName="app"))


def test_an_alias_does_not_make_a_key_aws_managed(account):
    key, sqs = private_key(account), account.client("sqs")
    url = sqs.create_queue(QueueName="q", Attributes={"KmsMasterKeyId": key})["QueueUrl"]
    account.deploy("app", {"A": resource("KMS::Alias", AliasName="alias/aws/a", TargetKeyId=key)})
    with fails("KMS.AccessDeniedException"):
        sqs.send_message(QueueUrl=url, MessageBody="m")


def deploy_with(account, slot: dict, value: str, **sections):
    body = json.dumps({"Parameters": {"P": slot}} | sections)
    given = [{"ParameterKey": "P", "ParameterValue": value}]
    account.stacks.create_stack(StackName="app", TemplateBody=body, Parameters=given)


def test_a_masked_parameter_is_not_a_wildcard(account):
    resources = {"Role": role({"Fn::Sub": "sqs:${P}"}, RoleName="r")}
    # moto masks only a value that equals the parameter's name.
    deploy_with(account, {"Type": "String", "NoEcho": True}, "P", Resources=resources)
    assert account.iam.list_role_policies(RoleName="r")["PolicyNames"] == []
    assert "cannot resolve" in account.findings("not_checked")


def test_a_boundary_follows_the_template(account):
    arn = "arn:aws:iam::aws:policy/AmazonSNSReadOnlyAccess"
    boundary = {"Fn::If": ["On", arn, {"Ref": "AWS::NoValue"}]}
    # In moto, a number never equals a string.
    conditions = {"On": {"Fn::Equals": [{"Ref": "P"}, "2"]}}
    resources = {"Role": role(RoleName="r", PermissionsBoundary=boundary)}
    deploy_with(account, {"Type": "Number"}, "2", Conditions=conditions, Resources=resources)
    assert arn in str(account.iam.get_role(RoleName="r"))


def test_an_update_without_parameters_uses_the_defaults(account):
    resources = {"Role": role({"Fn::Sub": "sqs:${P}"}, RoleName="r")}
    deploy_with(account, {"Type": "String", "Default": "ListQueues"}, "*", Resources=resources)
    account.stacks.update_stack(StackName="app", UsePreviousTemplate=True)
    found = account.iam.get_role_policy(RoleName="r", PolicyName="own")
    assert found["PolicyDocument"] == allow("sqs:ListQueues")


def test_names_are_bounded(account):
    with fails("ValidationError", "is too long"):
        account.deploy("app", {"R" * 256: role()})
    account.deploy("app", {"Role": role(RoleName="r" * 1025)})
    assert "AWS::IAM::Role Role" in account.findings("not_checked")
