"""Requests that affect or reveal more than the resource that they name."""

import concurrent.futures
import json

import pytest

from support.aws import error_code
from support.gateway import REGION, unique
from support.gateway_services import (
    DENIED,
    LAMBDA,
    archive,
    create_function,
    create_table,
    fails,
    grant,
    key_of,
)

OTHER_REGION = "eu-west-1"


def all_except(tenant, resource: str):
    return tenant.user({"Action": "*"}, {"Effect": "Deny", "Action": "*", "Resource": resource})


def test_a_failed_condition_does_not_return_hidden_attributes(gateway, shared_tenant):
    root = gateway.client("dynamodb", shared_tenant.root)
    name, _ = create_table(root)
    root.put_item(TableName=name, Item=key_of("a") | {"private": {"S": "x"}})
    condition = {
        "ForAllValues:StringEquals": {"dynamodb:Attributes": "id"},
        "StringEqualsIfExists": {"dynamodb:ReturnValues": "NONE"},
    }
    user = shared_tenant.user({"Action": "dynamodb:*", "Condition": condition})
    client = gateway.client("dynamodb", user)
    item = dict(TableName=name, Key=key_of("a"), ConditionExpression="attribute_not_exists(id)")
    with fails("ConditionalCheckFailedException"):
        client.delete_item(**item, ReturnValuesOnConditionCheckFailure="NONE")
    item["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
    with fails(DENIED):
        client.delete_item(**item, ReturnValues="NONE")
    with fails(DENIED):
        client.transact_write_items(TransactItems=[{"ConditionCheck": item}])


def test_creating_a_secret_does_not_overwrite_one_in_rotation(gateway, shared_tenant):
    root, name = gateway.client("secretsmanager", shared_tenant.root), unique("secret")
    request = {"Name": name, "SecretString": "a", "ClientRequestToken": "a" * 32}
    arn = root.create_secret(**request)["ARN"]
    pending = root.put_secret_value(SecretId=arn, SecretString="b", VersionStages=["AWSPENDING"])
    client = gateway.client("secretsmanager", all_except(shared_tenant, arn))
    with fails("ResourceExistsException"):
        client.create_secret(Name=name, SecretString="c", ClientRequestToken=pending["VersionId"])
    assert root.get_secret_value(SecretId=arn)["SecretString"] == "a"
    assert root.create_secret(**request)["ARN"] == arn


def test_replicating_a_secret_needs_permission_in_the_destination(gateway, shared_tenant):
    user = all_except(shared_tenant, f"arn:aws:secretsmanager:{OTHER_REGION}:*:secret:*")
    client, name = gateway.client("secretsmanager", user), unique("secret")
    denied = [{"Region": OTHER_REGION}]
    with fails(DENIED, OTHER_REGION):
        client.create_secret(Name=name, SecretString="a", AddReplicaRegions=denied)
    client.create_secret(Name=name, SecretString="a", AddReplicaRegions=[{"Region": "us-west-2"}])
    with fails(DENIED, OTHER_REGION):
        client.replicate_secret_to_regions(SecretId=name, AddReplicaRegions=denied)
    client.replicate_secret_to_regions(SecretId=name, AddReplicaRegions=[{"Region": "us-east-2"}])
    root = gateway.client("secretsmanager", shared_tenant.root)
    root.replicate_secret_to_regions(SecretId=name, AddReplicaRegions=denied)
    with fails(DENIED, OTHER_REGION):
        client.remove_regions_from_replication(SecretId=name, RemoveReplicaRegions=[OTHER_REGION])


def test_a_replica_does_not_replace_a_key(gateway, shared_tenant):
    root = gateway.client("kms", shared_tenant.root)
    key = root.create_key(MultiRegion=True)["KeyMetadata"]
    root.replicate_key(KeyId=key["Arn"], ReplicaRegion=OTHER_REGION)
    root.disable_key(KeyId=key["Arn"])
    client = gateway.client("kms", all_except(shared_tenant, key["Arn"]), OTHER_REGION)
    with fails("AlreadyExistsException"):
        client.replicate_key(KeyId=key["KeyId"], ReplicaRegion=REGION)
    assert not root.describe_key(KeyId=key["Arn"])["KeyMetadata"]["Enabled"]


def test_a_subscription_belongs_to_its_topic(gateway, shared_tenant):
    root = gateway.client("sns", shared_tenant.root)
    topic = root.create_topic(Name=unique("topic"))["TopicArn"]
    arn = root.subscribe(TopicArn=topic, Protocol="email", Endpoint="a@example.com")
    subscription = {"SubscriptionArn": arn["SubscriptionArn"]}
    change = {"AttributeName": "FilterPolicy", "AttributeValue": json.dumps({"a": ["b"]})}
    client = gateway.client("sns", all_except(shared_tenant, topic))
    with fails("AuthorizationError"):
        client.set_subscription_attributes(**subscription, **change)
    with fails("AuthorizationError"):
        client.get_subscription_attributes(**subscription)
    root.set_subscription_attributes(**subscription, **change)
    assert "FilterPolicy" in root.get_subscription_attributes(**subscription)["Attributes"]


def test_attaching_a_layer_needs_permission_to_read_it(gateway, shared_tenant):
    root, role = gateway.client("lambda", shared_tenant.root), shared_tenant.role(service=LAMBDA)
    layer = root.publish_layer_version(LayerName=unique("layer"), Content={"ZipFile": archive()})
    layers = [layer["LayerVersionArn"]]
    client = gateway.client("lambda", all_except(shared_tenant, layers[0]))
    function = create_function(client, role)
    with fails(DENIED, "GetLayerVersion"):
        client.update_function_configuration(FunctionName=function, Layers=layers)
    with fails(DENIED, "GetLayerVersion"):
        client.create_function(FunctionName="a", Role=role, Code={"ZipFile": b"a"}, Layers=layers)
    root.update_function_configuration(FunctionName=function, Layers=layers)


@pytest.mark.parametrize(("first", "second"), [("/", ""), ("", "/")])
def test_overwriting_a_parameter_keeps_its_tags(gateway, shared_tenant, first, second):
    client, name = gateway.client("ssm", shared_tenant.root), unique("parameter")
    tags = [{"Key": "protected", "Value": "yes"}]
    client.put_parameter(Name=first + name, Value="a", Type="String", Tags=tags)
    client.put_parameter(Name=second + name, Value="b", Overwrite=True)
    found = client.list_tags_for_resource(ResourceType="Parameter", ResourceId=first + name)
    assert found["TagList"] == tags


def test_labeling_a_missing_parameter_does_not_break_listings(gateway, shared_tenant):
    client, name = gateway.client("ssm", shared_tenant.root), unique("/app/parameter")
    with fails("ParameterNotFound"):
        client.label_parameter_version(Name=name, Labels=["a"])
    client.describe_parameters()
    client.put_parameter(Name=name, Value="a", Type="String")
    assert client.label_parameter_version(Name=name, Labels=["a"])["ParameterVersion"] == 1


def test_a_waiting_policy_change_does_not_undo_a_deny(gateway, shared_tenant):
    user = shared_tenant.user({"Action": "sqs:*"})
    root, client = (gateway.client("sqs", who) for who in (shared_tenant.root, user))
    url = root.create_queue(QueueName=unique("queue"))["QueueUrl"]
    allow, deny = (grant(user, "sqs:*", Effect=effect) for effect in ("Allow", "Deny"))

    def put(client, document):
        client.set_queue_attributes(QueueUrl=url, Attributes={"Policy": document})

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        attempts = [pool.submit(put, client, allow) for _ in range(12)]
        attempts[0].result()
        put(root, deny)
    with fails("AccessDenied"):
        client.send_message(QueueUrl=url, MessageBody="a")


def test_two_gateways_do_not_overwrite_each_others_policy_changes(gateway, gateways, tenant):
    both = (gateway, gateways("moto", tls=True))
    clients = [each.client("sns", tenant.root) for each in both]
    topic = {"TopicArn": clients[0].create_topic(Name=unique("topic"))["TopicArn"]}
    grant = topic | {"AWSAccountId": [tenant.id], "ActionName": ["Publish"]}

    def add(client, label: str) -> str | None:
        return label if error_code(client.add_permission, **grant, Label=label) is None else None

    added = set()
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for turn in range(20):
            labels = set(pool.map(add, clients, (f"a{turn}", f"b{turn}"))) - {None}
            assert labels, "one of two changes must succeed"
            added |= labels
    document = json.loads(clients[0].get_topic_attributes(**topic)["Attributes"]["Policy"])
    assert added <= {statement["Sid"] for statement in document["Statement"]}


def test_subscribing_again_does_not_change_a_subscription(gateway, shared_tenant):
    root = gateway.client("sns", shared_tenant.root)
    topic = root.create_topic(Name=unique("topic"))["TopicArn"]
    client = gateway.client("sns", shared_tenant.user({"Action": "sns:Subscribe"}))
    request = {"TopicArn": topic, "Protocol": "email", "Endpoint": "a@example.com"}
    first, second = ({"FilterPolicy": json.dumps({"a": [value]})} for value in "bc")
    arn = client.subscribe(**request, Attributes=first)["SubscriptionArn"]
    assert client.subscribe(**request, Attributes=first)["SubscriptionArn"] == arn
    with fails("InvalidParameter", "different attributes"):
        client.subscribe(**request, Attributes=second)
    attributes = root.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
    assert attributes.items() >= first.items()
    client.subscribe(**request | {"Endpoint": "b@example.com"}, Attributes=second)
    with fails("NotFound"):
        client.subscribe(**request | {"TopicArn": topic + "x"}, Attributes=second)


def test_a_shared_alias_needs_permission_in_each_region(gateway, shared_tenant):
    root, alias = gateway.client("kms", shared_tenant.root), unique("alias/app")
    user = all_except(shared_tenant, f"arn:aws:kms:{OTHER_REGION}:*:alias/*")
    client = gateway.client("kms", user)
    key, single = (root.create_key(MultiRegion=m)["KeyMetadata"]["Arn"] for m in (True, False))
    with fails("UnsupportedOperationException"):
        root.replicate_key(KeyId=single, ReplicaRegion=OTHER_REGION)
    client.create_alias(AliasName=alias, TargetKeyId=key)
    with fails(DENIED, OTHER_REGION):
        client.replicate_key(KeyId=key, ReplicaRegion=OTHER_REGION)
    root.replicate_key(KeyId=key, ReplicaRegion=OTHER_REGION)
    with fails(DENIED, OTHER_REGION):
        client.create_alias(AliasName=alias + "2", TargetKeyId=key)
    with fails(DENIED, OTHER_REGION):
        client.update_alias(AliasName=alias, TargetKeyId=single)
    with fails(DENIED, OTHER_REGION):
        client.delete_alias(AliasName=alias)
    root.delete_alias(AliasName=alias)


def test_a_replica_does_not_evade_the_policy_of_a_secret(gateway, shared_tenant):
    root = gateway.client("secretsmanager", shared_tenant.root)
    secret = {"SecretId": root.create_secret(Name=unique("secret"), SecretString="a")["ARN"]}
    user, action = shared_tenant.user({"Action": "*"}), "secretsmanager:GetSecretValue"
    allow, deny = (grant(user, action, Effect=e, Resource="*") for e in ("Allow", "Deny"))
    replicas = {"AddReplicaRegions": [{"Region": OTHER_REGION}]}
    root.put_resource_policy(**secret, ResourcePolicy=deny)
    with fails("InvalidRequestException", "Deny"):
        gateway.client("secretsmanager", user).replicate_secret_to_regions(**secret, **replicas)
    root.put_resource_policy(**secret, ResourcePolicy=allow)
    root.replicate_secret_to_regions(**secret, **replicas)
    with fails("InvalidRequestException", "Deny"):
        root.put_resource_policy(**secret, ResourcePolicy=deny)


@pytest.mark.parametrize("is_batch", [False, True])
def test_a_parameter_does_not_inherit_tags(gateway, shared_tenant, is_batch):
    client, name = gateway.client("ssm", shared_tenant.root), unique("/parameter")
    client.put_parameter(Name=name, Value="a", Type="String", Tags=[{"Key": "a", "Value": "b"}])
    if is_batch:
        client.delete_parameters(Names=[name, name[1:]])
    else:
        client.delete_parameter(Name=name)
    assert client.put_parameter(Name=name, Value="b", Type="String")["Version"] == 1
    assert client.list_tags_for_resource(ResourceType="Parameter", ResourceId=name)["TagList"] == []
