"""Findings for the references in a template that moto skips or does not update."""

import json

import pytest

from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import unique
from support.stacks import Account, allow, function, resource, role, template

TOPIC = {"Ref": "Topic"}


@pytest.fixture(scope="module")
def dev(tidegate, stores):
    args = ["--upstream", stores("moto").url, "--in-memory"]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
        yield cluster


@pytest.fixture
def account(dev):
    return Account(dev)


def arn(name: str) -> dict:
    return {"Fn::GetAtt": [name, "Arn"]}


def queues(*names: str) -> dict:
    return {name: resource("SQS::Queue", QueueName=name) for name in names}


def access(service: str, *names: str) -> dict:
    principal = {"Service": f"{service}.amazonaws.com"}
    document = allow("sqs:SendMessage", Principal=principal)
    urls = [{"Ref": name} for name in names]
    return {"Access": resource("SQS::QueuePolicy", Queues=urls, PolicyDocument=document)}


def subscription(endpoint, protocol="sqs", **more) -> dict:
    properties = {"TopicArn": TOPIC, "Protocol": protocol, "Endpoint": endpoint} | more
    return {"Subscription": resource("SNS::Subscription", **properties)}


def expect(account, *expected: str) -> None:
    """Checks the account's findings, as `KIND TARGET_NAME` or `not checked TARGET_NAME`."""
    output = account.cluster.tidegate("dev", "findings", "--output", "json", code=None).stdout
    body = json.loads(output)
    found = body["findings"] + [f | {"kind": "not checked"} for f in body["not_checked"]]
    own = [f for f in found if account.id in f["source"] + f["target"]]
    actual = [f"{f['kind']} {f['target'].rpartition(':')[2]}" for f in own]
    assert sorted(actual) == sorted(expected), own


def test_a_subscription_follows_its_stack(account):
    base = queues("Jobs", "Dead") | {"Topic": resource("SNS::Topic")}
    both = subscription(arn("Jobs"), RedrivePolicy={"deadLetterTargetArn": arn("Dead")})
    account.deploy("app", base | both)
    expect(account, "subscription Jobs", "dead-letter-queue Dead")
    for resources, expected in [
        (both | access("sns", "Jobs", "Dead"), []),
        (subscription(arn("Dead")), ["subscription Dead"]),
        (subscription("{{resolve:ssm:queue}}"), ["not checked Subscription"]),
        (subscription("ada@example.com", "email"), []),
        ({}, []),
        (subscription(arn("Jobs")), ["subscription Jobs"]),
    ]:
        account.deploy("app", base | resources, "update_stack")
        expect(account, *expected)
    account.stacks.delete_stack(StackName="app")
    expect(account)


def test_a_reference_that_moto_also_has_is_reported_once(account):
    inline = [{"Protocol": "sqs", "Endpoint": arn("Jobs")}]
    topic = {"Topic": resource("SNS::Topic", Subscription=inline)}
    account.deploy("app", queues("Jobs") | topic | subscription(arn("Jobs")))
    expect(account, "subscription Jobs")


def test_a_disabled_subscription_is_ignored(account):
    disabled = {"Subscription": subscription(arn("Jobs"))["Subscription"] | {"Condition": "Never"}}
    body = json.loads(template(queues("Jobs") | {"Topic": resource("SNS::Topic")} | disabled))
    body["Conditions"] = {"Never": {"Fn::Equals": ["a", "b"]}}
    account.stacks.create_stack(StackName="app", TemplateBody=json.dumps(body))
    expect(account)


def test_bucket_notifications(account):
    targets = [{"Event": "s3:ObjectCreated:*", "Queue": arn(name)} for name in ("Open", "Closed")]
    bucket = resource(
        "S3::Bucket",
        BucketName=unique("uploads"),
        NotificationConfiguration={"QueueConfigurations": targets},
    )
    account.deploy("app", queues("Open", "Closed") | access("s3", "Open") | {"Bucket": bucket})
    expect(account, "bucket-notification Closed")


def test_the_references_of_a_function(account):
    def resources(action: str, source: str) -> dict:
        handler, name = function(arn("Role")), {"FunctionName": {"Ref": "Function"}}
        handler["Properties"]["DeadLetterConfig"] = {"TargetArn": arn("Dead")}
        failures = {"OnFailure": {"Destination": arn("Failed")}}
        return queues("Dead", "Failed", "First", "Second") | {
            "Role": role(action),
            "Function": handler,
            "Async": resource("Lambda::EventInvokeConfig", **name, DestinationConfig=failures),
            "Mapping": resource("Lambda::EventSourceMapping", **name, EventSourceArn=arn(source)),
        }

    account.deploy("app", resources("sqs:ListQueues", "First"))
    expect(account, "dead-letter-queue Dead", "destination Failed", "event-source First")
    account.deploy("app", resources("sqs:SendMessage", "Second"), "update_stack")
    expect(account, "event-source Second")
