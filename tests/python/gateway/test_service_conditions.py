"""Requests whose resources or condition keys moto would read differently from the gateway."""

import json

import pytest

from support.gateway import REGION, unique
from support.gateway_services import (
    DENIED,
    LAMBDA,
    archive,
    create_function,
    create_table,
    fails,
    key_of,
)

INVALID = "ValidationException"
PRIVATE = {"cards": {"L": [{"S": "x"}]}, "card-pin": {"S": "x"}, "custom:pin": {"S": "x"}}


def all_except(tenant, **statement):
    return tenant.user({"Action": "*"}, {"Effect": "Deny", "Action": "*"} | statement)


def call(gateway, who, service: str, target: str, **members):
    """Sends members that an SDK would reject."""
    version = "1.0" if service == "dynamodb" else "1.1"
    headers = {"X-Amz-Target": target, "Content-Type": f"application/x-amz-json-{version}"}
    return gateway.request(who, "POST", "/", headers, json.dumps(members).encode(), service)


@pytest.fixture(scope="module")
def table(gateway, shared_tenant):
    root = gateway.client("dynamodb", shared_tenant.root)
    name, _ = create_table(root)
    root.put_item(TableName=name, Item=key_of("a") | PRIVATE)
    return name


@pytest.fixture(scope="module")
def reader(gateway, shared_tenant):
    """A client that is denied the attributes in `PRIVATE`."""
    condition = {"ForAnyValue:StringEquals": {"dynamodb:Attributes": list(PRIVATE)}}
    return gateway.client("dynamodb", all_except(shared_tenant, Condition=condition))


def test_a_placeholder_does_not_index_a_hidden_list(reader, table):
    get = {"TableName": table, "Key": key_of("a"), "ProjectionExpression": "#a, b[0].c"}
    assert reader.get_item(**get, ExpressionAttributeNames={"#a": "id"})["Item"] == key_of("a")
    with fails(DENIED):
        reader.get_item(**get, ExpressionAttributeNames={"#a": "cards[0]"})


def test_a_layer_version_has_one_spelling(gateway, shared_tenant):
    root, name = gateway.client("lambda", shared_tenant.root), unique("layer")
    layer = root.publish_layer_version(LayerName=name, Content={"ZipFile": archive()})
    user = all_except(shared_tenant, Resource=layer["LayerVersionArn"])
    path = f"/2018-10-31/layers/{name}/versions/"
    assert gateway.request(user, "GET", path + "01", service="lambda").status == 400
    assert root.get_layer_version(LayerName=name, VersionNumber=1)["Version"] == 1


def test_a_qualified_name_does_not_configure_the_function(gateway, shared_tenant):
    root = gateway.client("lambda", shared_tenant.root)
    arn = create_function(root, shared_tenant.role(service=LAMBDA))
    client = gateway.client("lambda", shared_tenant.user({"Action": "*", "Resource": f"{arn}:*"}))
    settings = {"FunctionName": root.publish_version(FunctionName=arn)["FunctionArn"]}
    with fails(DENIED):
        client.put_function_event_invoke_config(**settings, MaximumRetryAttempts=0)
    root.put_function_event_invoke_config(**settings, MaximumRetryAttempts=0)


def test_tags_cannot_hide_the_tags_between_them(gateway, shared_tenant):
    root = gateway.client("lambda", shared_tenant.root)
    arn = create_function(root, shared_tenant.role(service=LAMBDA))
    for tags in ({"a": "<RequestId>"}, {"protected": "yes"}, {"z": "</RequestId>"}):
        root.tag_resource(Resource=arn, Tags=tags)
    user = all_except(shared_tenant, Condition={"StringLike": {"aws:ResourceTag/protected": "*"}})
    with fails(DENIED):
        gateway.client("lambda", user).get_function(FunctionName=arn)


def test_a_grant_token_does_not_reach_another_key(gateway, shared_tenant):
    root = gateway.client("kms", shared_tenant.root)
    mine, theirs = (root.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    user = shared_tenant.user({"Action": "kms:*", "Resource": mine})
    token = root.create_grant(KeyId=theirs, GranteePrincipal=user.arn, Operations=["Decrypt"])
    with fails(DENIED, "GrantToken"):
        gateway.client("kms", user).retire_grant(KeyId=mine, GrantToken=token["GrantToken"])
    assert root.list_grants(KeyId=theirs)["Grants"]


def test_a_replica_is_a_multi_region_key(gateway, shared_tenant):
    key = gateway.client("kms", shared_tenant.root).create_key(MultiRegion=True)["KeyMetadata"]
    condition = {"Bool": {"kms:MultiRegion": "true"}}
    user = all_except(shared_tenant, Action="kms:CreateKey", Condition=condition)
    with fails(DENIED):
        gateway.client("kms", user).replicate_key(KeyId=key["Arn"], ReplicaRegion="eu-west-1")


def test_a_single_region_key_is_not_replicated(gateway, shared_tenant):
    client = gateway.client("kms", shared_tenant.root)
    key = client.create_key()["KeyMetadata"]["Arn"]
    with fails("UnsupportedOperationException"):
        client.replicate_key(KeyId=key, ReplicaRegion="eu-west-1")


def test_a_replica_keeps_the_name_in_its_arn(gateway, shared_tenant):
    client = gateway.client("secretsmanager", shared_tenant.root)
    with fails(INVALID, "contains its region"):
        client.create_secret(Name=unique(REGION), AddReplicaRegions=[{"Region": "eu-west-1"}])


def test_an_empty_key_does_not_hide_later_tags(gateway, shared_tenant):
    root = gateway.client("dynamodb", shared_tenant.root)
    name, arn = create_table(root, Tags=[{"Key": f"k{i}", "Value": "a"} for i in range(9)])
    user = all_except(shared_tenant, Condition={"StringLike": {"aws:ResourceTag/protected": "*"}})
    tagging = {"ResourceArn": arn, "Tags": [{"Key": "", "Value": "a"}]}
    call(gateway, user, "dynamodb", "DynamoDB_20120810.TagResource", **tagging)
    root.tag_resource(ResourceArn=arn, Tags=[{"Key": "protected", "Value": "yes"}])
    with fails(DENIED):
        gateway.client("dynamodb", user).scan(TableName=name)
