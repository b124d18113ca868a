"""Requests that AWS accepts, and that a gateway forwards to moto only in development mode."""

import datetime
import gzip
import uuid

import botocore.model
import pytest

from support.checksums import checksum
from support.gateway import REGION, Tenant, running_gateway, unique
from support.gateway_services import DENIED, create_table, fails, key_of
from support.production import ONE_VOTER, production_cluster

QUERY = {
    "Expression": "SELECT name FROM S3Object",
    "ExpressionType": "SQL",
    "InputSerialization": {"JSON": {"Type": "DOCUMENT"}},
    "OutputSerialization": {"JSON": {}},
}
INVENTORY = {
    "Id": "daily",
    "IsEnabled": True,
    "IncludedObjectVersions": "All",
    "Schedule": {"Frequency": "Daily"},
    "Destination": {"S3BucketDestination": {"Bucket": "arn:aws:s3:::reports", "Format": "CSV"}},
}
ALARM = {
    "Namespace": "Shop",
    "MetricName": "Errors",
    "Statistic": "Sum",
    "Period": 60,
    "EvaluationPeriods": 1,
    "Threshold": 0.1,
    "ComparisonOperator": "GreaterThanThreshold",
}
CBOR_HEADERS = {"smithy-protocol": "rpc-v2-cbor", "content-type": "application/cbor"}
CBOR_PATH = "/service/GraniteServiceVersion20100801/operation/"


def cloudwatch(gateway, who, protocol="smithy-rpc-v2-cbor"):
    """Returns a client for `protocol`. boto3 has no setting for that, and prefers JSON."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(botocore.model.ServiceModel, "resolved_protocol", protocol)
        client = gateway.client("cloudwatch", who)
    client.meta.service_model.resolved_protocol = protocol
    return client


def test_select_needs_permission_to_read_the_object(gateway, shared_tenant):
    bucket = gateway.create_bucket(shared_tenant.root)
    root = gateway.client("s3", shared_tenant.root)
    for key in "open/a", "closed/a":
        root.put_object(Bucket=bucket, Key=key, Body=b'{"name": "ada", "age": 36}')
    allowed = {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/open/*"}
    s3 = gateway.client("s3", shared_tenant.user(allowed))
    events = list(s3.select_object_content(Bucket=bucket, Key="open/a", **QUERY)["Payload"])
    assert events[0]["Records"]["Payload"] == b'{"name":"ada"}\n'
    for key, action in ("closed/a", "s3:GetObject"), ("open/missing", "s3:ListBucket"):
        with fails("AccessDenied", action):
            s3.select_object_content(Bucket=bucket, Key=key, **QUERY)
    with fails("NoSuchKey"):
        root.select_object_content(Bucket=bucket, Key="open/missing", **QUERY)


def test_each_bucket_setting_needs_its_permission(gateway, shared_tenant):
    bucket = gateway.create_bucket(shared_tenant.root)
    root = gateway.client("s3", shared_tenant.root)
    root.put_object(Bucket=bucket, Key="cold", StorageClass="GLACIER")
    accelerate = {"AccelerateConfiguration": {"Status": "Enabled"}}
    inventory = {"Id": "daily", "InventoryConfiguration": INVENTORY}
    website = {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "index.html"}}}
    for method, parameters, action, expected in [
        ("put_bucket_accelerate_configuration", accelerate, "PutAccelerateConfiguration", ""),
        ("get_bucket_accelerate_configuration", {}, "GetAccelerateConfiguration", "Enabled"),
        ("put_bucket_inventory_configuration", inventory, "PutInventoryConfiguration", ""),
        ("get_bucket_inventory_configuration", {"Id": "daily"}, "GetInventoryConfiguration", "CSV"),
        ("list_bucket_inventory_configurations", {}, "GetInventoryConfiguration", "daily"),
        ("put_bucket_website", website, "PutBucketWebsite", ""),
        ("get_bucket_website", {}, "GetBucketWebsite", "index.html"),
        ("delete_bucket_website", {}, "DeleteBucketWebsite", ""),
        ("get_bucket_logging", {}, "GetBucketLogging", ""),
        ("restore_object", {"Key": "cold", "RestoreRequest": {"Days": 1}}, "RestoreObject", ""),
    ]:
        denied = gateway.client("s3", shared_tenant.user({"NotAction": f"s3:{action}"}))
        with fails("AccessDenied", f"s3:{action}"):
            getattr(denied, method)(Bucket=bucket, **parameters)
        allowed = gateway.client("s3", shared_tenant.user({"Action": f"s3:{action}"}))
        assert expected in str(getattr(allowed, method)(Bucket=bucket, **parameters))


def test_deleting_an_inventory_does_not_delete_the_bucket(gateway, shared_tenant):
    bucket = gateway.create_bucket(shared_tenant.root)
    s3 = gateway.client("s3", shared_tenant.root)
    with fails("NotImplemented"):
        s3.delete_bucket_inventory_configuration(Bucket=bucket, Id="daily")
    s3.head_bucket(Bucket=bucket)


@pytest.mark.parametrize("tls", [False, True], ids=["header", "trailer"])
def test_a_locked_object_can_have_a_sha256_checksum(gateways, shared_tenant, tls):
    s3 = gateways("moto", tls=tls).client("s3", shared_tenant.root)
    target = {"Bucket": unique("locked"), "Key": "k"}
    s3.create_bucket(Bucket=target["Bucket"], ObjectLockEnabledForBucket=True)
    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}
    for options in {"ChecksumAlgorithm": "SHA256"}, {"ChecksumSHA256": checksum("sha256", b"a")}:
        s3.put_object(**target, **lock, **options, Body=b"a")
        read = s3.get_object(**target, ChecksumMode="ENABLED")
        assert (read["Body"].read(), read["ObjectLockMode"]) == (b"a", "GOVERNANCE")


def test_a_missing_key_is_reported_only_to_an_allowed_caller(gateway, shared_tenant, tenant):
    key = str(uuid.uuid4())
    arn = f"arn:aws:kms:{REGION}:{shared_tenant.id}:key/{key}"
    everything = {"Action": "kms:*"}
    for who in shared_tenant.root, shared_tenant.user(everything | {"Resource": arn}):
        kms = gateway.client("kms", who)
        for method, parameters in [
            ("describe_key", {"KeyId": key}),
            ("disable_key", {"KeyId": key}),
            ("encrypt", {"KeyId": arn, "Plaintext": b"a"}),
            ("get_key_policy", {"KeyId": arn}),
        ]:
            with fails("NotFoundException", f"Key '{arn}' does not exist"):
                getattr(kms, method)(**parameters)
    denied = shared_tenant.user(everything, everything | {"Effect": "Deny", "Resource": arn})
    for who in shared_tenant.user(), denied, tenant.root:
        with fails(DENIED, "kms:DescribeKey"):
            gateway.client("kms", who).describe_key(KeyId=arn)


def test_an_aws_managed_key_can_only_be_described(gateway, shared_tenant, tenant):
    kms = gateway.client("kms", shared_tenant.user({"Action": "kms:*"}))
    arn = kms.describe_key(KeyId="alias/aws/ssm")["KeyMetadata"]["Arn"]
    kms.describe_key(KeyId=arn)
    with fails(DENIED):
        kms.disable_key(KeyId=arn)
    for who in shared_tenant.user(), tenant.root:
        with fails(DENIED, "kms:DescribeKey"):
            gateway.client("kms", who).describe_key(KeyId=arn)


def test_a_key_cannot_get_the_alias_of_an_aws_managed_key(gateway, shared_tenant):
    kms = gateway.client("kms", shared_tenant.root)
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    with fails("InvalidAliasNameException"):
        kms.create_alias(AliasName="alias/aws/mine", TargetKeyId=key)


def test_partiql_needs_the_permission_of_each_statement(gateway, shared_tenant):
    root = gateway.client("dynamodb", shared_tenant.root)
    (table, arn), (other, other_arn) = create_table(root), create_table(root)
    root.put_item(TableName=other, Item=key_of("secret"))
    actions = [f"dynamodb:PartiQL{verb}" for verb in ("Insert", "Select", "Update")]
    client = gateway.client("dynamodb", shared_tenant.user({"Action": actions, "Resource": arn}))
    client.execute_statement(Statement=f"INSERT INTO \"{table}\" VALUE {{'id': 'a'}}")
    client.execute_statement(Statement=f"update {table} SET n='1' WHERE id='a'")
    read = {"Statement": f'SELECT n\n  FROM "{table}"\n  WHERE id = ?', "Parameters": [{"S": "a"}]}
    assert client.execute_statement(**read)["Items"] == [{"n": {"S": "1"}}]
    assert len(client.execute_transaction(TransactStatements=[read])["Responses"]) == 1
    with fails(DENIED, "dynamodb:PartiQLDelete"):
        client.execute_statement(Statement=f"DELETE FROM {table} WHERE id='a'")
    with fails(DENIED, other_arn):
        client.batch_execute_statement(Statements=[read, {"Statement": f"SELECT * FROM {other}"}])
    for statement in [
        f"SELECT idselect {other} FROM {table}",
        f"SELECT id \u017felect {other} FROM {table}",
        f"SELECT id WHERE {other} FROM {table}",
        f"SELECT * FROM {table}, {other}",
        f"SELECT * FROM {table} AS {other}",
        f"SELECT * FROM '{other}'",
    ]:
        with fails("ValidationException", "cannot find the table"):
            client.execute_statement(Statement=statement)

    # moto has one name for this table and for an index of the other.
    create_table(root, f"{table}.private")
    with fails("ValidationException", "ambiguous"):
        root.execute_statement(Statement=f'SELECT * FROM "{table}"."private"')
    assert root.execute_statement(Statement=f'SELECT * FROM "{table}.private"')["Items"] == []

    own_items = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "b"}}
    limited = shared_tenant.user({"Action": actions, "Condition": own_items})
    with fails(DENIED, "cannot determine"):
        gateway.client("dynamodb", limited).execute_statement(**read)


def test_cloudwatch_over_cbor(gateway, shared_tenant):
    own = f"arn:aws:cloudwatch:{REGION}:{shared_tenant.id}:alarm:own-*"
    client = cloudwatch(gateway, shared_tenant.user({"Action": "cloudwatch:*", "Resource": own}))
    response = client.put_metric_alarm(AlarmName="own-errors", **ALARM)
    assert response["ResponseMetadata"]["HTTPHeaders"]["smithy-protocol"] == "rpc-v2-cbor"
    [alarm] = client.describe_alarms(AlarmNames=["own-errors"])["MetricAlarms"]
    assert alarm.items() >= ALARM.items()
    with fails("AccessDenied", "cloudwatch:DeleteAlarms"):
        client.delete_alarms(AlarmNames=["own-errors", "other"])
    with fails("ResourceNotFound"):
        client.set_alarm_state(AlarmName="own-missing", StateValue="OK", StateReason="test")


@pytest.mark.parametrize("protocol", ["smithy-rpc-v2-cbor", "json", "query"])
def test_compressed_metrics(gateway, shared_tenant, protocol):
    namespace, now = unique("Shop"), datetime.datetime.now(datetime.UTC)
    condition = {"StringEquals": {"cloudwatch:namespace": namespace}}
    user = shared_tenant.user({"Action": "cloudwatch:PutMetricData", "Condition": condition})
    client, encodings = cloudwatch(gateway, user, protocol), []
    client.meta.events.register(
        "before-send", lambda request, **_: encodings.append(request.headers["Content-Encoding"])
    )
    data = [{"MetricName": "Orders", "Value": 0.5, "Timestamp": now}] * 300
    client.put_metric_data(Namespace=namespace, MetricData=data)
    assert encodings == [b"gzip"]
    with fails("AccessDenied", "cloudwatch:PutMetricData"):
        client.put_metric_data(Namespace="Other", MetricData=data)
    hour = datetime.timedelta(hours=1)
    statistics = cloudwatch(gateway, shared_tenant.root, protocol).get_metric_statistics(
        **{"Namespace": namespace, "MetricName": "Orders", "Statistics": ["Sum"]},
        **{"StartTime": now - hour, "EndTime": now + hour, "Period": 7200},
    )
    assert statistics["Datapoints"][0]["Sum"] == 150


def test_ambiguous_and_oversized_cbor_is_rejected(gateway, shared_tenant):
    def send(body: bytes, operation="DeleteAlarms", **headers):
        target, headers = CBOR_PATH + operation, CBOR_HEADERS | headers
        return gateway.request(shared_tenant.root, "POST", target, headers, body, "monitoring")

    names = b"\x6aAlarmNames\x81\x61a"
    assert send(b"\xa1" + names).status == 200
    assert send(b"\xbf" + names + b"\xff").status == 200
    for response, reason in [
        (send(b"\xa2" + names * 2), b"more than once"),
        (send(b"\xa2" + names + names.lower()), b"more than once"),
        (send(b"\xa1" + names + b"\xa0"), b"not valid CBOR"),
        (send(b"\xa1\x6aAlarmNames\x81\x41a"), b"CBOR type"),
        (send(b"\xa1\x6aAlarmNames\x9b" + b"\x7f" * 8), b"not valid CBOR"),
        (send(b"\x81" * 100_000), b"not valid CBOR"),
        (send(b"\xa1" + names, "DeleteAlarms?Action=ListMetrics"), b"must be POST"),
        (send(b"\xa1" + names, **{"x-amz-target": "A.ListMetrics"}), b"must be POST"),
        (send(b"\xa1" + names, "DeleteAlarms/a"), b"no known operation"),
        (send(bytes(2 << 20)), b"exceeds 1 MiB"),
        (send(gzip.compress(bytes(2 << 20)), **{"content-encoding": "gzip"}), b"exceeds 1 MiB"),
    ]:
        assert reason in response.body and response.headers["smithy-protocol"] == "rpc-v2-cbor"


def test_a_node_rejects_these_requests_outside_development_mode(tidegate, stores):
    with (
        production_cluster(tidegate, ONE_VOTER) as cluster,
        running_gateway(cluster, stores("moto"), "--enable-service", "cloudwatch") as gateway,
    ):
        root = Tenant(cluster).root
        bucket, s3 = gateway.create_bucket(root), gateway.client("s3", root)
        with fails("NotImplemented", "development mode"):
            s3.select_object_content(Bucket=bucket, Key="k", **QUERY)
        with fails("NotImplemented", "development mode"):
            s3.get_bucket_website(Bucket=bucket)
        cloudwatch(gateway, root, "json").list_metrics()
        with fails("AccessDenied", "development mode"):
            cloudwatch(gateway, root).list_metrics()
        with fails(DENIED, "development mode"):
            gateway.client("dynamodb", root).execute_statement(Statement="SELECT * FROM t")
        with fails(DENIED):
            gateway.client("kms", root).describe_key(KeyId=str(uuid.uuid4()))
