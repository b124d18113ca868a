"""Requests that moto reads differently from AWS, and that would exceed the caller's permissions."""

import pytest

from support.gateway import unique
from support.gateway_services import DENIED, create_table, fails, key_of

INVALID = "ValidationException"


@pytest.fixture(scope="module")
def table(gateway, shared_tenant):
    """A table and a client that may use `id` and `shown` of the item `mine`."""
    root = gateway.client("dynamodb", shared_tenant.root)
    name, arn = create_table(root)
    for key in ("mine", "theirs", "(:a", ":a\t"):
        root.put_item(TableName=name, Item=key_of(key) | {"private": {"S": "x"}})
    condition = {
        "ForAllValues:StringEquals": {
            "dynamodb:LeadingKeys": "mine",
            "dynamodb:Attributes": ["id", "shown"],
        },
        "StringEqualsIfExists": {"dynamodb:Select": "SPECIFIC_ATTRIBUTES"},
    }
    actions = ["dynamodb:Query", "dynamodb:GetItem", "dynamodb:UpdateItem"]
    user = shared_tenant.user({"Action": actions, "Resource": arn, "Condition": condition})
    return name, gateway.client("dynamodb", user)


def query(table, expression: str, values=()) -> list:
    return table[1].query(
        TableName=table[0],
        KeyConditionExpression=expression,
        ExpressionAttributeValues={":a": {"S": "mine"}} | dict(values),
        ProjectionExpression="id",
    )["Items"]


def test_a_query_reads_only_the_authorized_partition(table):
    assert query(table, "id = :a\t ") == [key_of("mine")]
    with fails(INVALID, "placeholder"):
        query(table, "id = :a\t", {":a\t": {"S": "theirs"}})
    with fails(DENIED, "exactly one partition"):
        query(table, "id = (:a ")


def test_a_projection_that_moto_ignores_does_not_count(table):
    name, client = table
    get = {"TableName": name, "Key": key_of("mine")}
    assert client.get_item(**get, ProjectionExpression="id")["Item"] == key_of("mine")
    with fails(DENIED):
        client.get_item(**get, AttributesToGet=["id"])
    with fails(DENIED):
        client.transact_get_items(TransactItems=[{"Get": get | {"ProjectionExpression": "id"}}])
    mine = {"id": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "mine"}]}}
    with fails(DENIED):
        client.query(
            TableName=name, KeyConditions=mine, AttributesToGet=["id"], Select="SPECIFIC_ATTRIBUTES"
        )


def test_http_subscriptions_must_be_enabled(gateway, gateways, shared_tenant):
    client = gateway.client("sns", shared_tenant.root)
    topic = client.create_topic(Name=unique("topic"))["TopicArn"]
    request = {"TopicArn": topic, "Endpoint": f"{gateway.store.url}/moto-api/reset"}
    for protocol in ("http", "https"):
        with fails("AuthorizationError", "--allow-http-subscriptions"):
            client.subscribe(Protocol=protocol, **request)
    permissive = gateways("moto", "--allow-http-subscriptions")
    permissive.client("sns", shared_tenant.root).subscribe(Protocol="http", **request)
    client.delete_topic(TopicArn=topic)


def test_audit_only_mode_does_not_subscribe_to_another_account(gateways, tenant, shared_tenant):
    gateway = gateways("moto", "--audit-only")
    own, other = (gateway.client("sns", who) for who in (tenant.user(), shared_tenant.root))
    topic = own.create_topic(Name=unique("topic"))["TopicArn"]
    own.subscribe(TopicArn=topic, Protocol="email", Endpoint="a@example.com")
    with fails("AuthorizationError"):
        other.subscribe(TopicArn=topic, Protocol="email", Endpoint="b@example.com")


def test_an_encryption_context_cannot_be_split_differently(gateway, shared_tenant):
    client = gateway.client("kms", shared_tenant.root)
    key, context = client.create_key()["KeyMetadata"]["Arn"], {"team": "red"}
    blob = client.generate_data_key(KeyId=key, KeySpec="AES_128", EncryptionContext=context)
    blob = client.re_encrypt(
        CiphertextBlob=blob["CiphertextBlob"],
        SourceEncryptionContext=context,
        DestinationKeyId=key,
        DestinationEncryptionContext=context,
    )["CiphertextBlob"]
    client.decrypt(CiphertextBlob=blob, EncryptionContext=context)
    with fails("InvalidCiphertextException"):
        client.decrypt(CiphertextBlob=blob, EncryptionContext={"teamr": "ed"})


def test_creating_a_queue_again_keeps_its_tags(gateway, shared_tenant):
    client, name = gateway.client("sqs", shared_tenant.root), unique("queue")
    url = client.create_queue(QueueName=name, tags={"protected": "yes"})["QueueUrl"]
    assert client.create_queue(QueueName=name, tags={"a": "b"})["QueueUrl"] == url
    form = f"Action=CreateQueue&Version=2012-11-05&QueueName={name}&Tag.1.Key=a&Tag.1.Value=b"
    response = gateway.request(shared_tenant.root, "POST", "/", body=form.encode(), service="sqs")
    assert response.status == 200
    assert client.list_queue_tags(QueueUrl=url)["Tags"] == {"protected": "yes"}
