"""Findings and role credentials of `tidegate dev --upstream`."""

import json
import pathlib
import sys
import urllib.parse

import pytest
import requests
from botocore.exceptions import ClientError

from support.cluster import ACCOUNT, HOME_REGION, aws_client, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, running_store
from support.gateway_services import create_function

EVENTS, LAMBDA, S3, SNS = (f"{name}.amazonaws.com" for name in ("events", "lambda", "s3", "sns"))
USE_KEY = ["kms:GenerateDataKey*", "kms:Decrypt"]


@pytest.fixture(scope="module")
def shared(tidegate):
    # A reset deletes moto's data, so this module cannot use the shared one.
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--in-memory"]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
            yield cluster


@pytest.fixture
def dev(shared):
    shared.reset()
    return shared


def admin(dev, path: str, **body) -> requests.Response:
    endpoint = dev.profile["admin"]
    headers = {"authorization": f"Bearer {endpoint['token']}"}
    url = f"http://{endpoint['address']}{path}"
    return requests.request("POST" if body else "GET", url, json=body or None, headers=headers)


def expect(dev, *expected: tuple[str, ...]) -> None:
    """Checks that there is one finding for each kind, target and words of a message."""
    body = admin(dev, "/findings").json()
    found = body["findings"] + [f | {"kind": "not checked"} for f in body["not_checked"]]
    actual = sorted((f["kind"], f["target"]) for f in found)
    assert actual == sorted(row[:2] for row in expected), found
    messages = {(f["kind"], f["target"]): f["message"] for f in found}
    for kind, target, *words in expected:
        assert all(word in messages[kind, target] for word in words), messages[kind, target]


def grant(service: str, action, source: str | None = None) -> dict:
    condition = {"Condition": {"ArnEquals": {"aws:SourceArn": source}}} if source else {}
    return {"Principal": {"Service": service}, "Action": action} | condition


def trust(*services: str, **more) -> str:
    statement = {"Effect": "Allow", "Principal": {"Service": services}, "Action": "sts:AssumeRole"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more]})


def create_role(iam, name: str, trusted: str, *actions: str) -> str:
    arn = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trusted)["Role"]["Arn"]
    if actions:
        allow(iam, name, *actions)
    return arn


def allow(iam, role: str, *actions: str) -> None:
    iam.put_role_policy(RoleName=role, PolicyName="p", PolicyDocument=policy({"Action": actions}))


def create_queue(sqs, name: str, **attributes) -> str:
    url = sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
    return sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["QueueArn"]


def set_queue(sqs, arn: str, **attributes) -> None:
    url = sqs.get_queue_url(QueueName=arn.split(":")[-1])["QueueUrl"]
    sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)


def set_key_policy(kms, key: str, *statements: dict) -> None:
    owner = {"Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "Action": "kms:*"}
    kms.put_key_policy(KeyId=key, PolicyName="default", Policy=policy(owner, *statements))


def test_subscription_findings_follow_the_current_policies(dev):
    sns, sqs, kms = map(dev.gateway_client, ("sns", "sqs", "kms"))
    topic, queue = sns.create_topic(Name="orders")["TopicArn"], create_queue(sqs, "inbox")
    sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="ada@example.com")
    subscription = sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)["SubscriptionArn"]
    printed = dev.tidegate("dev", "findings", code=5).stdout
    assert f"subscription: {topic} -> {queue}\n" in printed and "sqs:SendMessage" in printed

    set_queue(sqs, queue, Policy=policy(grant(SNS, "sqs:SendMessage", topic + "-other")))
    expect(dev, ("subscription", queue, SNS, "sqs:SendMessage", queue))
    set_queue(sqs, queue, Policy=policy(grant(SNS, "sqs:SendMessage", topic)))
    assert dev.tidegate("dev", "findings").stdout == "No findings in the deployed resources.\n"

    set_queue(sqs, queue, KmsMasterKeyId="alias/aws/sqs")
    expect(dev, ("subscription", queue, SNS, "kms:"))
    key = kms.create_key()["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/inbox", TargetKeyId=key)
    set_queue(sqs, queue, KmsMasterKeyId="alias/inbox")
    expect(dev, ("subscription", queue, SNS, "kms:GenerateDataKey", key))

    set_key_policy(kms, key, grant(SNS, USE_KEY, topic))
    failed = create_queue(sqs, "failed")
    sns.set_subscription_attributes(
        SubscriptionArn=subscription,
        AttributeName="RedrivePolicy",
        AttributeValue=json.dumps({"deadLetterTargetArn": failed}),
    )
    expect(dev, ("dead-letter-queue", failed, SNS, "sqs:SendMessage"))


def test_rule_targets_need_a_policy_or_a_role(dev):
    events, iam, sns, sqs, kms = map(dev.gateway_client, ("events", "iam", "sns", "sqs", "kms"))
    bus = {"EventBusName": "shop"}
    events.create_event_bus(Name="shop")
    rule = events.put_rule(Name="paid", EventPattern='{"source": ["shop"]}', **bus)["RuleArn"]
    key = kms.create_key()["KeyMetadata"]["Arn"]
    topic = sns.create_topic(Name="paid", Attributes={"KmsMasterKeyId": key})["TopicArn"]
    queue, role = create_queue(sqs, "paid"), create_role(iam, "rule", trust(LAMBDA))
    group = f"arn:aws:logs:{HOME_REGION}:{ACCOUNT}:log-group:paid\x1b[2J"
    machine = f"arn:aws:states:{HOME_REGION}:{ACCOUNT}:stateMachine:paid"
    targets = [{"Arn": topic}, {"Arn": queue, "RoleArn": role}, {"Arn": group}, {"Arn": machine}]
    targets = [target | {"Id": str(index)} for index, target in enumerate(targets)]
    events.put_targets(Rule="paid", Targets=targets, **bus)
    expect(
        dev,
        ("rule-target", topic, EVENTS, "sns:Publish"),
        ("rule-target", queue, EVENTS, "sts:AssumeRole", role),
        ("rule-target", machine, "needs a role"),
        ("not checked", group),
    )

    assert "\x1b" not in dev.tidegate("dev", "findings", code=5).stdout

    events.remove_targets(Rule="paid", Ids=["2", "3"], **bus)
    iam.update_assume_role_policy(RoleName="rule", PolicyDocument=trust(EVENTS))
    allowed = policy(grant(EVENTS, "sns:Publish", rule) | {"Resource": topic})
    sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=allowed)
    # KMS does not receive the source of an event for a topic, so this statement has no effect.
    set_key_policy(kms, key, grant(EVENTS, USE_KEY, rule))
    expect(
        dev,
        ("rule-target", topic, EVENTS, "kms:GenerateDataKey", key),
        ("rule-target", queue, "rule", "sqs:SendMessage"),
    )

    set_key_policy(kms, key, grant(EVENTS, USE_KEY))
    allow(iam, "rule", "sqs:SendMessage")
    expect(dev)


def test_references_that_stopped_working_are_found_in_every_account_and_region(dev):
    _, keys = dev.create_account("shop")
    url, ca = dev.endpoint("n1")["gateway"], dev.profile["ca"]
    iam, functions, s3, sqs = (
        aws_client(service, url, "us-west-2", ca, keys, None)
        for service in ("iam", "lambda", "s3", "sqs")
    )
    role = create_role(iam, "worker", trust(LAMBDA), "sqs:*")
    function = create_function(functions, role, "worker")
    queue, failed = create_queue(sqs, "jobs"), create_queue(sqs, "failed")
    functions.create_event_source_mapping(FunctionName=function, EventSourceArn=queue)
    functions.put_function_event_invoke_config(
        FunctionName="worker", DestinationConfig={"OnFailure": {"Destination": failed}}
    )
    s3.create_bucket(
        Bucket="uploads", CreateBucketConfiguration={"LocationConstraint": "us-west-2"}
    )
    set_queue(sqs, queue, Policy=policy(grant(S3, "sqs:SendMessage", "arn:aws:s3:::uploads")))
    notification = {"QueueConfigurations": [{"QueueArn": queue, "Events": ["s3:ObjectCreated:*"]}]}
    s3.put_bucket_notification_configuration(
        Bucket="uploads", NotificationConfiguration=notification
    )
    expect(dev)

    allow(iam, "worker", "sqs:ReceiveMessage", "sqs:GetQueueAttributes")
    set_queue(sqs, queue, Policy="")
    notification = ("bucket-notification", queue, S3, "sqs:SendMessage")
    expect(
        dev,
        notification,
        ("event-source", queue, "worker", "sqs:DeleteMessage"),
        ("destination", failed, "worker", "sqs:SendMessage"),
    )

    iam.update_assume_role_policy(RoleName="worker", PolicyDocument=trust(EVENTS))
    broken = [("function-role", role), ("event-source", queue), ("destination", failed)]
    expect(dev, notification, *((*row, LAMBDA, "sts:AssumeRole") for row in broken))


def test_shell_runs_as_a_role_without_a_change_to_its_trust_policy(shared):
    source = {"ArnLike": {"aws:SourceArn": "arn:aws:lambda:*:*:function:worker"}}
    create_role(shared.client("iam"), "worker", trust(LAMBDA, Condition=source), "sqs:ListQueues")
    values = shared.exports("--role", "worker")
    keys = (values["AWS_ACCESS_KEY_ID"], values["AWS_SECRET_ACCESS_KEY"])
    session = {"keys": keys, "token": values["AWS_SESSION_TOKEN"]}
    identity = shared.client("sts", **session).get_caller_identity()
    assert identity["Arn"] == f"arn:aws:sts::{ACCOUNT}:assumed-role/worker/worker"
    sqs = shared.gateway_client("sqs", **session)
    sqs.list_queues()
    with pytest.raises(ClientError, match="assumed-role/worker/worker .*sqs:createqueue"):
        sqs.create_queue(QueueName="jobs")

    refused = shared.tidegate("dev", "env", "--role", "worker", "--service", "events", code=1)
    assert "=invalid" in refused.stdout and f"does not allow {EVENTS}" in refused.stderr


def test_credentials_need_one_role_and_one_trusted_service(shared):
    iam = shared.client("iam")
    create_role(iam, "both", trust(EVENTS, LAMBDA))
    create_role(iam, "people", trust(Principal={"AWS": ACCOUNT}))
    foreign = {"StringEquals": {"aws:SourceAccount": "999999999999"}}
    create_role(iam, "foreign", trust(LAMBDA, Condition=foreign))
    others = [
        shared.client("iam", keys=shared.create_account(name)[1]) for name in ("north", "south")
    ]
    twin, _ = (create_role(other, "twin", trust(LAMBDA)) for other in others)
    create_role(others[0], "single", trust(LAMBDA))
    for request, status, text in [
        ({"role": "both", "service": EVENTS, "session_name": "job"}, 200, "assumed-role/both/job"),
        ({"role": "single"}, 200, "assumed-role/single/single"),
        ({"role": twin}, 200, twin.split(":")[4]),
        ({"role": "twin"}, 400, twin),
        ({"role": "role/single"}, 200, "assumed-role/single/single"),
        ({"role": twin.replace("role/", "role/path/")}, 404, "does not exist"),
        ({"role": "both"}, 400, f"{EVENTS}, {LAMBDA}"),
        ({"role": "both", "service": LAMBDA, "session_name": "a b"}, 400, "session name"),
        ({"role": "people"}, 403, "allows no service"),
        ({"role": "foreign"}, 403, f"does not allow {LAMBDA}"),
    ]:
        response = admin(shared, "/credentials", **request)
        assert (response.status_code, text in response.text) == (status, True), response.text


def test_role_is_found_by_its_function_or_logical_id(dev):
    def client(service: str, region: str):
        url = dev.endpoint("n1")["gateway"]
        return aws_client(service, url, region, dev.profile["ca"], dev.keys, None)

    role = {"AssumeRolePolicyDocument": json.loads(trust(LAMBDA)), "Path": "/app/"}
    function = {
        "Role": {"Fn::GetAtt": ["Role", "Arn"]},
        "Runtime": "python3.12",
        "Handler": "index.handler",
        "Code": {"ZipFile": "pass"},
    }
    resources = {
        "Role": {"Type": "AWS::IAM::Role", "Properties": role},
        "Api0A1B2C3D": {"Type": "AWS::Lambda::Function", "Properties": function},
    }
    long = "b" * 60
    for stack, region in ("a", "us-west-2"), (long, "eu-west-1"):
        template = json.dumps({"Resources": resources})
        client("cloudformation", region).create_stack(
            StackName=stack, TemplateBody=template, Capabilities=["CAPABILITY_IAM"]
        )
    iam = dev.client("iam")
    both = create_role(iam, "both", trust(EVENTS, LAMBDA))
    arn, _ = (create_function(client("lambda", "sa-east-1"), both, name) for name in ("f", "both"))
    for name, status, text in [
        ("f", 200, "assumed-role/both/f_"),
        (arn, 200, "assumed-role/both/f_"),
        ("both", 400, f"{EVENTS}, {LAMBDA}"),
        ("a/Role", 200, "assumed-role/a-Role"),
        ("a/Api0A1B2C3D", 200, "us-west-2"),
        (f"{long}/Api", 200, "eu-west-1"),
        (f"{long}/Role", 200, "assumed-role/bbb"),
        ("Api", 400, "a/Api0A1B2C3D (arn:aws:lambda:us-west-2:"),
        ("Ap", 404, arn),
    ]:
        response = admin(dev, "/credentials", role=name)
        assert (response.status_code, text in response.text) == (status, True), response.text
    assert dev.exports("--role", "f")["AWS_REGION"] == "sa-east-1"
    iam.update_assume_role_policy(RoleName="both", PolicyDocument=trust(EVENTS))
    expect(dev, ("function-role", both), ("function-role", both))


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_reset_keeps_the_listening_sockets(shared):
    urls = [url for url in shared.endpoint("n1").values() if url.startswith("http")]
    addresses = {f"0100007F:{urllib.parse.urlsplit(url).port:04X}" for url in urls}

    def inodes() -> set[str]:
        rows = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())
        return {row[9] for row in rows if row[1] in addresses and row[3] == "0A"}

    before = inodes()
    shared.reset()
    assert len(before) == len(urls) and inodes() == before
