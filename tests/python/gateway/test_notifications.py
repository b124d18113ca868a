"""Bucket notifications in front of moto."""

import contextlib
import json

from support.gateway import REGION, policy, unique
from support.gateway_services import LAMBDA, create_function, fails, hint

EVENTS = ["s3:ObjectCreated:*"]
S3 = "s3.amazonaws.com"
UNVALIDATED = "Unable to validate the following destination configurations"


@contextlib.contextmanager
def unvalidated(cause: str):
    with fails("InvalidArgument") as caught:
        yield
    assert caught.value.response["Error"]["Message"] == UNVALIDATED
    assert cause in hint(caught)


def to_s3(*actions: str, **more) -> dict:
    return {"Principal": {"Service": S3}, "Action": actions} | more


def configure(s3, bucket: str, kind: str, arn: str, **more) -> None:
    configuration = {f"{kind}Configurations": [{f"{kind}Arn": arn, "Events": EVENTS}]}
    s3.put_bucket_notification_configuration(
        Bucket=bucket, NotificationConfiguration=configuration, **more
    )


def configured(s3, bucket: str) -> list[str]:
    response = s3.get_bucket_notification_configuration(Bucket=bucket)
    kinds = ("Queue", "Topic", "LambdaFunction")
    return [e[f"{k}Arn"] for k in kinds for e in response.get(f"{k}Configurations", [])]


class Queue:
    def __init__(self, gateway, tenant, region=REGION):
        self.sqs = gateway.client("sqs", tenant.root, region)
        self.url = self.sqs.create_queue(QueueName="events")["QueueUrl"]
        self.arn = f"arn:aws:sqs:{region}:{tenant.id}:events"
        self.set(Policy=policy(to_s3("sqs:SendMessage")))

    def set(self, **attributes: str) -> None:
        self.sqs.set_queue_attributes(QueueUrl=self.url, Attributes=attributes)

    def received(self) -> list[str]:
        """Returns the object key or the name of each new event."""
        response = self.sqs.receive_message(QueueUrl=self.url, MaxNumberOfMessages=10)
        events = [json.loads(message["Body"]) for message in response.get("Messages", [])]
        return [e.get("Event") or e["Records"][0]["s3"]["object"]["key"] for e in events]


def test_events_reach_the_owners_queue(gateway, tenant, other_tenant):
    region, bucket = "eu-west-1", unique("bucket")
    own, namesake = Queue(gateway, tenant, region), Queue(gateway, other_tenant, region)
    s3 = gateway.client("s3", tenant.root, region)
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": region})
    configure(s3, bucket, "Queue", own.arn)
    assert configured(s3, bucket) == [own.arn]
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": other_tenant.root.arn},
        "Action": "s3:PutObject",
        "Resource": f"arn:aws:s3:::{bucket}/*",
    }
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement]}))
    s3.put_object(Bucket=bucket, Key="own")
    gateway.client("s3", other_tenant.root).put_object(Bucket=bucket, Key="foreign")
    assert own.received() == ["s3:TestEvent", "own", "foreign"]
    assert namesake.received() == []

    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={})
    assert configured(s3, bucket) == []


def test_topics_and_functions_are_targets(gateway, tenant):
    s3, sns = (gateway.client(service, tenant.root) for service in ("s3", "sns"))
    bucket, queue = gateway.create_bucket(tenant.root), Queue(gateway, tenant)
    topic, raw = sns.create_topic(Name="events")["TopicArn"], {"RawMessageDelivery": "true"}
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes=raw)
    with unvalidated(f"{S3} is not authorized to perform: sns:Publish"):
        configure(s3, bucket, "Topic", topic)
    document = policy(to_s3("sns:Publish", Resource=topic))
    sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=document)
    configure(s3, bucket, "Topic", topic)
    s3.put_object(Bucket=bucket, Key="key")
    assert queue.received() == ["s3:TestEvent", "key"]

    # moto needs Docker to run the function.
    functions = gateway.client("lambda", tenant.root)
    function = create_function(functions, tenant.role(service=LAMBDA))
    functions.create_alias(FunctionName=function, Name="live", FunctionVersion="$LATEST")
    functions.add_permission(
        FunctionName=function,
        StatementId="s3",
        Action="lambda:InvokeFunction",
        Principal=S3,
        SourceArn=f"arn:aws:s3:::{bucket}",
        SourceAccount=tenant.id,
    )
    with unvalidated(f"lambda:InvokeFunction on resource: {function}:live"):
        configure(s3, bucket, "LambdaFunction", f"{function}:live")
    configure(s3, bucket, "LambdaFunction", function)
    assert configured(s3, bucket) == [function]


def test_the_targets_policy_must_allow_the_bucket(gateway, tenant, other_tenant):
    s3, queue = gateway.client("s3", tenant.root), Queue(gateway, tenant)
    bucket, other = (gateway.create_bucket(tenant.root) for _ in range(2))
    source = {"ArnEquals": {"aws:SourceArn": f"arn:aws:s3:::{bucket}"}}
    plain = {"Bool": {"aws:SecureTransport": "false"}}
    deny = to_s3("sqs:SendMessage", Effect="Deny", Principal={"AWS": "*"}, Condition=plain)
    queue.set(Policy=policy(to_s3("sqs:SendMessage", Condition=source), deny))
    with unvalidated(f"sqs:SendMessage on resource: {queue.arn}"):
        configure(s3, other, "Queue", queue.arn)
    assert configured(s3, other) == [] and queue.received() == []
    configure(s3, bucket, "Queue", queue.arn)

    # Another account is not told what the owner's policies lack.
    statement = {"Principal": {"AWS": other_tenant.id}, "Action": "s3:PutBucketNotification"}
    s3.put_bucket_policy(
        Bucket=other, Policy=policy(statement | {"Resource": f"arn:aws:s3:::{other}"})
    )
    with fails("InvalidArgument", UNVALIDATED) as caught:
        configure(gateway.client("s3", other_tenant.root), other, "Queue", queue.arn)
    assert "policy" not in str(caught.value) + hint(caught)

    configure(s3, other, "Queue", queue.arn, SkipDestinationValidation=True)
    assert configured(s3, other) == [queue.arn]


def test_s3_must_be_able_to_use_the_targets_key(gateway, tenant):
    s3, kms = (gateway.client(service, tenant.root) for service in ("s3", "kms"))
    bucket, queue = gateway.create_bucket(tenant.root), Queue(gateway, tenant)
    queue.set(KmsMasterKeyId="alias/aws/sqs")
    with unvalidated("AWS managed key"):
        configure(s3, bucket, "Queue", queue.arn)
    key = kms.create_key()["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/events", TargetKeyId=key)
    queue.set(KmsMasterKeyId="alias/events")
    with unvalidated(f"kms:GenerateDataKey on resource: {key}"):
        configure(s3, bucket, "Queue", queue.arn)
    own = {"StringEquals": {"aws:SourceAccount": tenant.id}}
    statements = [
        {"Principal": {"AWS": tenant.root.arn}, "Action": "kms:*"},
        to_s3("kms:GenerateDataKey", "kms:Decrypt", Condition=own),
    ]
    kms.put_key_policy(KeyId=key, Policy=policy(*statements))
    configure(s3, bucket, "Queue", queue.arn)
    kms.disable_key(KeyId=key)
    with unvalidated("disabled"):
        configure(s3, bucket, "Queue", queue.arn)


def test_targets_must_be_in_the_buckets_account_and_region(gateway, tenant, other_tenant):
    s3, bucket = gateway.client("s3", tenant.root), gateway.create_bucket(tenant.root)
    for kind, arn in [
        ("Topic", f"arn:aws:sns:{REGION}:{other_tenant.id}:events"),
        ("Queue", f"arn:aws:sqs:eu-west-1:{tenant.id}:events"),
        ("Queue", f"arn:aws:sqs:{REGION}:{tenant.id}:events:other"),
        ("LambdaFunction", f"arn:aws:lambda:{REGION}:{other_tenant.id}:function:f"),
    ]:
        with fails("InvalidArgument", "bucket's account"):
            configure(s3, bucket, kind, arn)
    topics = "".join(
        f"<Topic>arn:aws:sns:{REGION}:{who.id}:events</Topic>" for who in (tenant, other_tenant)
    )
    entry = f"<TopicConfiguration>{topics}<Event>{EVENTS[0]}</Event></TopicConfiguration>"
    body = f"<NotificationConfiguration>{entry}</NotificationConfiguration>".encode()
    response = gateway.request(tenant.root, "PUT", f"/{bucket}?notification", body=body)
    assert response.code == "MalformedXML"
    limited = gateway.client("s3", tenant.user({"Action": "s3:GetBucketNotification"}))
    with fails("AccessDenied", "s3:PutBucketNotification"):
        configure(limited, bucket, "Queue", f"arn:aws:sqs:{REGION}:{tenant.id}:events")
    assert configured(limited, bucket) == []


def test_the_next_owner_of_a_name_inherits_nothing(gateway, tenant, other_tenant):
    first, second = (gateway.client("s3", who.root) for who in (tenant, other_tenant))
    bucket, queue = gateway.create_bucket(tenant.root), Queue(gateway, tenant)
    configure(first, bucket, "Queue", queue.arn)
    first.delete_bucket(Bucket=bucket)
    second.create_bucket(Bucket=bucket)
    second.put_object(Bucket=bucket, Key="key")
    assert configured(second, bucket) == []
    assert queue.received() == ["s3:TestEvent"]
    assert [listed["Name"] for listed in second.list_buckets()["Buckets"]] == [bucket]


def test_a_bucket_in_another_account_of_moto_has_no_notifications(gateway, tenant):
    store = gateway.store
    s3, bucket = gateway.client("s3", tenant.root), store.create_bucket(store.admin)
    arn = f"arn:aws:s3:::{bucket}"
    gateway.cluster.tidegate("resource", "adopt", arn, tenant.id)
    with fails("InvalidRequest", "another account of moto"):
        configure(s3, bucket, "Queue", f"arn:aws:sqs:{REGION}:{tenant.id}:events")
    assert [listed["Name"] for listed in s3.list_buckets()["Buckets"]] == [bucket]
    s3.delete_bucket(Bucket=bucket)
