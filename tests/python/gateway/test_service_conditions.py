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


def test_a_transaction_does_not_return_hidden_attributes(gateway, shared_tenant, table):
    condition = {"StringEqualsIfExists": {"dynamodb:ReturnValues": "NONE"}}
    user = shared_tenant.user({"Action": "dynamodb:*", "Condition": condition})
    delete = {
        "TableName": table,
        "Key": key_of("a"),
        "ConditionExpression": "attribute_not_exists(id)",
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        "ReturnValues": "ALL_NEW",
    }
    target = "DynamoDB_20120810.TransactWriteItems"
    response = call(gateway, user, "dynamodb", target, TransactItems=[{"Delete": delete}])
    assert DENIED.encode() in response.body, response.body


@pytest.mark.parametrize("name", ["card-pin", "custom:pin"])
def test_a_projection_has_no_punctuation_in_names(reader, table, name):
    with fails(INVALID, "not valid"):
        reader.get_item(TableName=table, Key=key_of("a"), ProjectionExpression=name)


def test_a_filter_has_no_punctuation_in_names(reader, table):
    with fails(INVALID, "not valid"):
        reader.scan(TableName=table, FilterExpression="attribute_exists(card-pin)", Select="COUNT")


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


def test_a_function_is_tagged_with_a_map(gateway, shared_tenant):
    arn = create_function(
        gateway.client("lambda", shared_tenant.root), shared_tenant.role(service=LAMBDA)
    )
    user = all_except(shared_tenant, Condition={"ForAnyValue:StringLike": {"aws:TagKeys": "Name"}})
    body = json.dumps({"Tags": [{"Name": "a", "Value": "b"}]}).encode()
    path = "/2017-03-31/tags/" + arn.replace(":", "%3A")
    headers = {"Content-Type": "application/json"}
    response = gateway.request(user, "POST", path, headers, body, "lambda")
    assert b"Tags must be" in response.body, gateway.client("lambda", user).list_tags(Resource=arn)


@pytest.mark.parametrize(
    "tag", ["Tag.1.Name=a&Tag.1.Value=b", "Tag.member.1.Key=a&Tag.member.1.Value=b"]
)
def test_a_queue_tag_that_moto_ignores_does_not_satisfy_a_condition(gateway, shared_tenant, tag):
    condition = {"StringEquals": {"aws:RequestTag/a": "b"}}
    user = shared_tenant.user({"Action": "sqs:*", "Condition": condition})
    form = f"Action=CreateQueue&Version=2012-11-05&QueueName={unique('queue')}&{tag}"
    assert gateway.request(user, "POST", "/", body=form.encode(), service="sqs").status == 400


def test_tags_cannot_hide_the_tags_between_them(gateway, shared_tenant):
    root = gateway.client("lambda", shared_tenant.root)
    arn = create_function(root, shared_tenant.role(service=LAMBDA))
    for tags in ({"a": "<RequestId>"}, {"protected": "yes"}, {"z": "</RequestId>"}):
        root.tag_resource(Resource=arn, Tags=tags)
    user = all_except(shared_tenant, Condition={"StringLike": {"aws:ResourceTag/protected": "*"}})
    with fails(DENIED):
        gateway.client("lambda", user).get_function(FunctionName=arn)


@pytest.mark.parametrize("endpoint", ["arn:aws:sqs:{}:{}:mine:theirs", "arn:x:sqs:{}:{}:theirs"])
def test_a_subscribed_queue_has_one_arn(gateway, shared_tenant, endpoint):
    client = gateway.client("sns", shared_tenant.root)
    topic = client.create_topic(Name=unique("topic"))["TopicArn"]
    endpoint = endpoint.format(REGION, shared_tenant.id)
    with fails("InvalidParameter", "ambiguous"):
        client.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=endpoint)


def test_a_grant_token_does_not_reach_another_key(gateway, shared_tenant):
    root = gateway.client("kms", shared_tenant.root)
    mine, theirs = (root.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    user = shared_tenant.user({"Action": "kms:*", "Resource": mine})
    token = root.create_grant(KeyId=theirs, GranteePrincipal=user.arn, Operations=["Decrypt"])
    with fails(DENIED, "GrantToken"):
        gateway.client("kms", user).retire_grant(KeyId=mine, GrantToken=token["GrantToken"])
    assert root.list_grants(KeyId=theirs)["Grants"]


@pytest.mark.parametrize("member", ["KeySpec", "CustomerMasterKeySpec"])
def test_both_names_of_a_key_spec_set_the_condition_key(gateway, shared_tenant, member):
    user = all_except(shared_tenant, Condition={"StringEquals": {"kms:KeySpec": "HMAC_256"}})
    with fails(DENIED):
        gateway.client("kms", user).create_key(**{member: "HMAC_256"})


@pytest.mark.parametrize(
    "key, value, members",
    [
        ("kms:CustomerMasterKeySpec", "HMAC_256", {"KeySpec": "HMAC_256"}),
        ("kms:CustomerMasterKeyUsage", "ENCRYPT_DECRYPT", {"KeyUsage": "ENCRYPT_DECRYPT"}),
        ("kms:MultiRegionKeyType", "PRIMARY", {"MultiRegion": True}),
    ],
)
def test_a_new_key_has_its_condition_keys(gateway, shared_tenant, key, value, members):
    user = all_except(shared_tenant, Condition={"StringEquals": {key: value}})
    with fails(DENIED):
        gateway.client("kms", user).create_key(**members)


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
