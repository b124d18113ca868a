"""Mistakes in the policies of `examples/serverless` fail its deployment or its tests.

Terraform and the CDK take minutes, so these tests make the same calls with boto3. See
`release/test_serverless_deployments.py` for the real deployments.
"""

import functools
import json
import re
import string

import pytest
from botocore.exceptions import ClientError

from support.cluster import ACCOUNT
from support.gateway_services import hint
from support.serverless import MISTAKES, ROLE, Example, Mistake, dev_with_moto

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def dev(tidegate):
    with dev_with_moto(tidegate) as dev:
        yield dev


@pytest.fixture(scope="module")
def client(dev):
    return functools.cache(dev.gateway_client)


@pytest.fixture
def example(dev, tmp_path):
    dev.reset()
    return Example(dev, tmp_path)


def create_role(client, trust: str, policy: str) -> None:
    client("iam").create_role(RoleName="checkout", AssumeRolePolicyDocument=trust)
    client("iam").put_role_policy(RoleName="checkout", PolicyName="app", PolicyDocument=policy)


def create_role_in_stack(client, trust: str, policy: str) -> None:
    properties = {
        "RoleName": "checkout",
        "AssumeRolePolicyDocument": json.loads(trust),
        "Policies": [{"PolicyName": "app", "PolicyDocument": json.loads(policy)}],
    }
    template = {"Resources": {"Role": {"Type": "AWS::IAM::Role", "Properties": properties}}}
    stacks = client("cloudformation")
    stacks.create_stack(
        StackName="checkout",
        TemplateBody=json.dumps(template),
        Capabilities=["CAPABILITY_NAMED_IAM"],
    )
    stacks.get_waiter("stack_create_complete").wait(StackName="checkout", WaiterConfig={"Delay": 1})


def deploy(example: Example, client, create_role=create_role) -> None:
    """Creates the resources of `main.tf`, with its policy files."""
    s3, sns, sqs, functions = map(client, ("s3", "sns", "sqs", "lambda"))
    region = s3.meta.region_name
    values = {
        "account": ACCOUNT,
        "region": region,
        "bucket": "arn:aws:s3:::checkout-receipts",
        "outbox": f"arn:aws:sqs:{region}:{ACCOUNT}:checkout-outbox",
        "queue": f"arn:aws:sqs:{region}:{ACCOUNT}:checkout-orders",
    }

    def policy(name: str) -> str:
        path = example.folder / f"terraform/policies/{name}.json"
        return string.Template(path.read_text()).substitute(values)

    key = values["key"] = client("kms").create_key(Policy=policy("key"))["KeyMetadata"]["Arn"]
    encrypted = {"KmsMasterKeyId": key}
    values["table"] = client("dynamodb").create_table(
        TableName="checkout-orders",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )["TableDescription"]["TableArn"]
    bucket = {"Bucket": "checkout-receipts"}
    s3.create_bucket(**bucket, CreateBucketConfiguration={"LocationConstraint": region})
    rule = {
        "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": key}
    }
    s3.put_bucket_encryption(**bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    values["topic"] = sns.create_topic(Name="checkout-accepted", Attributes=encrypted)["TopicArn"]

    sqs.create_queue(QueueName="checkout-orders", Attributes=encrypted)
    create_role(client, policy("trust"), policy("role"))
    variables = {"BUCKET": bucket["Bucket"], "TABLE": "checkout-orders", "TOPIC": values["topic"]}
    functions.create_function(
        FunctionName="checkout",
        Role=f"arn:aws:iam::{ACCOUNT}:role/checkout",
        Runtime="python3.13",
        Handler="checkout.handler",
        Code={"ZipFile": example.archive.read_bytes()},
        Environment={"Variables": variables},
    )
    functions.create_event_source_mapping(FunctionName="checkout", EventSourceArn=values["queue"])

    attributes = encrypted | {"Policy": policy("outbox")}
    sqs.create_queue(QueueName="checkout-outbox", Attributes=attributes)
    sns.subscribe(TopicArn=values["topic"], Protocol="sqs", Endpoint=values["outbox"])
    target = {"QueueArn": values["outbox"], "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(
        **bucket, NotificationConfiguration={"QueueConfigurations": [target]}
    )


def test_correct_policies_pass(example, client):
    deploy(example, client)
    example.test()


@pytest.mark.parametrize("mistake", MISTAKES.values(), ids=MISTAKES)
def test_mistake_is_named(example, client, mistake):
    example.plant(mistake)
    with pytest.raises((ClientError, AssertionError)) as caught:
        deploy(example, client)
        example.test()
    # Where AWS has a fixed message, the explanation is in a header.
    explanation = hint(caught) if caught.type is not AssertionError else ""
    assert re.search(mistake.message, f"{caught.value} {explanation}")


def test_mistake_in_the_role_of_a_stack_is_named(example, client):
    message = "role/checkout.*dynamodb:PutItem.*:table/checkout-orders"
    example.plant(Mistake(ROLE, "dynamodb:PutItem", "dynamodb:UpdateItem", message))
    deploy(example, client, create_role_in_stack)
    with pytest.raises(AssertionError, match=message):
        example.test()
