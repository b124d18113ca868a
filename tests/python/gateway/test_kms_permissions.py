"""The KMS permissions that other services use on their caller's behalf."""

import functools

import pytest
import requests

from support.gateway import REGION, policy, unique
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

SERVICES = {"Action": ["s3:*", "secretsmanager:*", "sns:*", "sqs:*", "ssm:*"]}
SERVICES["Action"] += ["dynamodb:*", "iam:PassRole", "lambda:*"]
DECRYPT, ENCRYPT, GENERATE = "kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey"
OTHER_REGION = "eu-west-1"


@pytest.fixture(scope="module")
def root(gateway, shared_tenant):
    """`root(service)` is a client of the account's root user."""
    return functools.cache(lambda service: gateway.client(service, shared_tenant.root))


@pytest.fixture(scope="module")
def keyless(gateway, shared_tenant):
    """`keyless(service)` is a client that is allowed everything but KMS."""
    user = shared_tenant.user(SERVICES)
    return functools.cache(lambda service: gateway.client(service, user))


@pytest.fixture
def key(root):
    return new_key(root("kms"))


@pytest.fixture
def allowed(gateway, shared_tenant, key):
    """Returns a client that may use `key` only through its service, with an encryption context."""

    def client(service: str, actions: list[str], context: dict):
        expected = {f"kms:EncryptionContext:{name}": value for name, value in context.items()}
        expected["kms:ViaService"] = f"{service}.{REGION}.amazonaws.com"
        condition = {
            "StringLike": expected,
            "ForAllValues:StringEquals": {"kms:EncryptionContextKeys": list(context)},
            "ForAnyValue:StringEquals": {"aws:CalledVia": f"{service}.amazonaws.com"},
            "Bool": {"aws:ViaAWSService": "true"},
        }
        statement = {"Action": actions, "Resource": key, "Condition": condition}
        return gateway.client(service, shared_tenant.user(SERVICES, statement))

    return client


def new_key(kms, **parameters) -> str:
    return kms.create_key(**parameters)["KeyMetadata"]["Arn"]


def new_alias(kms, key: str) -> str:
    alias = unique("alias/app")
    kms.create_alias(AliasName=alias, TargetKeyId=key)
    return alias


def lacks(action: str, key: str, code: str = "AccessDenied"):
    return fails(code, f"is not authorized to perform: {action} on resource: {key}")


def encrypt_bucket(s3, bucket: str, key: str, algorithm="aws:kms", **rule) -> dict:
    """Sets a bucket's default encryption, and returns the parameters that name an object in it."""
    rule["ApplyServerSideEncryptionByDefault"] = {"SSEAlgorithm": algorithm, "KMSMasterKeyID": key}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    return {"Bucket": bucket, "Key": "a b"}


def with_key(key: str) -> dict:
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key}


@pytest.fixture
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


@pytest.mark.parametrize("kind", ["plain", "bucket key", "dual layer"])
def test_default_encryption(gateway, keyless, allowed, bucket, key, kind):
    s3, algorithm = keyless("s3"), "aws:kms:dsse" if kind == "dual layer" else "aws:kms"
    item = encrypt_bucket(s3, bucket, key, algorithm, BucketKeyEnabled=kind == "bucket key")
    context = {"aws:s3:arn": f"arn:aws:s3:::{bucket}" + ("" if kind == "bucket key" else "/a b")}
    with lacks(GENERATE, key):
        s3.put_object(**item)
    written = allowed("s3", [GENERATE], context).put_object(**item, Body=b"x")
    record = gateway.record(written["ResponseMetadata"]["RequestId"])
    assert record["operation"] == "PutObject"
    assert [(p["action"], p["resource"]) for p in record["permissions"][1:]] == [(GENERATE, key)]

    with lacks(DECRYPT, key):
        s3.get_object(**item)
    s3.head_object(**item)
    with fails("403"):
        s3.head_object(**item, ChecksumMode="ENABLED")
    assert allowed("s3", [DECRYPT], context).get_object(**item)["Body"].read() == b"x"
    s3.put_object(**item, ServerSideEncryption="AES256")
    s3.get_object(**item)


def test_an_object_keeps_its_own_key(root, keyless, bucket, key):
    kms, s3, item = root("kms"), keyless("s3"), {"Bucket": bucket, "Key": "a"}
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    alias = new_alias(kms, key)
    for name in (key, key.split("/")[1], alias, key.split("key/")[0] + alias):
        with lacks(GENERATE, key):
            s3.put_object(**item, **with_key(name))
    old = item | {"VersionId": root("s3").put_object(**item, **with_key(alias))["VersionId"]}
    kms.update_alias(AliasName=alias, TargetKeyId=new_key(kms))
    s3.put_object(**item)
    s3.get_object(**item)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    with lacks(DECRYPT, key):
        s3.get_object(**old)
    with lacks(DECRYPT, key):
        s3.copy_object(Bucket=bucket, Key="b", CopySource=old)
    with lacks(GENERATE, key):
        s3.copy_object(Bucket=bucket, Key="b", CopySource=item, **with_key(key))


@pytest.mark.parametrize("is_default", [False, True], ids=["header", "default"])
def test_a_multipart_upload_also_decrypts(keyless, allowed, bucket, key, is_default):
    item = (
        encrypt_bucket(keyless("s3"), bucket, key) if is_default else {"Bucket": bucket, "Key": "a"}
    )
    options, context = {} if is_default else with_key(key), {"aws:s3:arn": "*"}
    with lacks(GENERATE, key):
        keyless("s3").create_multipart_upload(**item, **options)
    writer, s3 = allowed("s3", [GENERATE], context), allowed("s3", [DECRYPT], context)
    upload = item | {"UploadId": writer.create_multipart_upload(**item, **options)["UploadId"]}
    with lacks(DECRYPT, key):
        writer.upload_part(**upload, PartNumber=1, Body=b"x")
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    with lacks(DECRYPT, key):
        writer.get_object(**item)


def test_forms_and_anonymous_reads(gateway, root, keyless, bucket, key):
    item = encrypt_bucket(root("s3"), bucket, key)

    def post(s3) -> requests.Response:
        form = s3.generate_presigned_post(**item)
        return requests.post(form["url"], data=form["fields"], files={"file": b"x"})

    assert f"{GENERATE} on resource: {key}" in post(keyless("s3")).text
    assert post(root("s3")).status_code == 204
    root("s3").delete_public_access_block(Bucket=bucket)
    public = {"Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    root("s3").put_bucket_policy(Bucket=bucket, Policy=policy(public))
    response = requests.get(f"{gateway.url}/{bucket}/a%20b")
    assert response.status_code == 403 and "kms" not in response.text


def test_aws_managed_keys_need_no_permission(root, keyless, bucket, key):
    s3, item = keyless("s3"), encrypt_bucket(root("s3"), bucket, key)
    aliases = {alias["AliasName"]: alias for alias in root("kms").list_aliases()["Aliases"]}
    arn = key.split("/")[0] + "/" + aliases["alias/aws/s3"]["TargetKeyId"]
    for options in ({"ServerSideEncryption": "aws:kms"}, with_key("alias/aws/s3"), with_key(arn)):
        s3.put_object(**item, **options)
        s3.get_object(**item)
    attributes = {"KmsMasterKeyId": "alias/aws/sqs"}
    url = keyless("sqs").create_queue(QueueName=unique("queue"), Attributes=attributes)["QueueUrl"]
    keyless("sqs").send_message(QueueUrl=url, MessageBody="a")


def test_a_key_that_cannot_be_used(gateway, shared_tenant, root, keyless, bucket, key):
    kms, s3, item = root("kms"), root("s3"), {"Bucket": bucket, "Key": "a"}
    s3.put_object(**item, **with_key(key))
    kms.disable_key(KeyId=key)
    with fails("KMS.DisabledException", key):
        s3.get_object(**item)
    with lacks(DECRYPT, key):
        keyless("s3").get_object(**item)
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    with fails("KMS.KMSInvalidStateException", key):
        s3.get_object(**item)
    with fails("KMS.InvalidKeyUsageException"):
        s3.put_object(
            **item, **with_key(new_key(kms, KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC"))
        )
    remote = new_key(gateway.client("kms", shared_tenant.root, OTHER_REGION))
    for name in ("alias/missing", "1234", "not a key", remote):
        with fails("KMS.NotFoundException"):
            s3.put_object(**item, **with_key(name))

    bucket = unique("bucket")
    s3 = gateway.client("s3", shared_tenant.root, OTHER_REGION)
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": OTHER_REGION})
    s3.put_object(**encrypt_bucket(s3, bucket, remote.split("/")[1]))


def test_the_key_of_another_account(gateway, shared_tenant, other_tenant, root, bucket):
    kms, s3 = gateway.client("kms", other_tenant.root), root("s3")
    key, item = new_key(kms), {"Bucket": bucket, "Key": "a"}
    alias = key.split("key/")[0] + new_alias(kms, key)
    kms.disable_key(KeyId=key)
    # The denial does not depend on whether the key or alias exists, or on its state.
    for name in (key, key + "0"):
        with lacks(GENERATE, name):
            s3.put_object(**item, **with_key(name))
    for name in (alias, alias + "0"):
        with fails("AccessDenied", "must be given by its key ARN"):
            s3.put_object(**item, **with_key(name))
    kms.enable_key(KeyId=key)
    document = grant(shared_tenant.root, GENERATE)
    kms.put_key_policy(KeyId=key, Policy=document, BypassPolicyLockoutSafetyCheck=True)
    s3.put_object(**item, **with_key(key))
    with lacks(DECRYPT, key):
        s3.get_object(**item)


def test_audit_only_mode_records_the_denial(gateways, shared_tenant, root, bucket, key):
    gateway, item = gateways("moto", "--audit-only"), encrypt_bucket(root("s3"), bucket, key)
    response = gateway.client("s3", shared_tenant.user(SERVICES)).put_object(**item)
    record = gateway.record(response["ResponseMetadata"]["RequestId"])
    assert record["outcome"] == "audit_only"
    assert record["permissions"][-1]["action"] == GENERATE


def test_queues(root, keyless, allowed, key):
    sqs, code = keyless("sqs"), "KMS.AccessDeniedException"
    name, attributes = unique("queue"), {"KmsMasterKeyId": new_alias(root("kms"), key)}
    queue = {"QueueUrl": sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]}
    context = {"aws:sqs:arn": f"arn:aws:sqs:{REGION}:*:{name}"}
    with lacks(GENERATE, key, code) as caught:
        sqs.send_message_batch(**queue, Entries=[{"Id": "a", "MessageBody": "a"}])
    assert isinstance(caught.value, sqs.exceptions.KmsAccessDenied)
    with lacks(DECRYPT, key, code):
        allowed("sqs", [GENERATE], context).send_message(**queue, MessageBody="a")
    allowed("sqs", [GENERATE, DECRYPT], context).send_message(**queue, MessageBody="a")
    with lacks(DECRYPT, key, code):
        sqs.receive_message(**queue)
    assert len(allowed("sqs", [DECRYPT], context).receive_message(**queue)["Messages"]) == 1
    root("kms").disable_key(KeyId=key)
    with fails("KMS.DisabledException", key):
        root("sqs").send_message(**queue, MessageBody="a")
    sqs.set_queue_attributes(**queue, Attributes={"KmsMasterKeyId": ""})
    sqs.send_message(**queue, MessageBody="a")


def test_topics(root, keyless, allowed, key):
    sns, code = keyless("sns"), "KMSAccessDenied"
    arn = sns.create_topic(Name=unique("topic"))["TopicArn"]
    sns.publish(TopicArn=arn, Message="a")
    sns.set_topic_attributes(TopicArn=arn, AttributeName="KmsMasterKeyId", AttributeValue=key)
    context = {"aws:sns:topicArn": arn}
    with lacks(GENERATE, key, code):
        sns.publish_batch(TopicArn=arn, PublishBatchRequestEntries=[{"Id": "a", "Message": "a"}])
    with lacks(DECRYPT, key, code):
        allowed("sns", [GENERATE], context).publish(TargetArn=arn, Message="a")
    allowed("sns", [GENERATE, DECRYPT], context).publish(TopicArn=arn, Message="a")
    root("kms").disable_key(KeyId=key)
    with fails("KMSDisabled", key):
        root("sns").publish(TopicArn=arn, Message="a")


def test_secrets(root, keyless, allowed, key):
    secrets, name, plain = keyless("secretsmanager"), unique("secret"), unique("plain")
    context = {"SecretARN": f"*:secret:{name}-??????", "SecretVersionId": "*"}
    with lacks(GENERATE, key, DENIED):
        secrets.create_secret(Name=name, KmsKeyId=key)
    with lacks(DECRYPT, key, DENIED):
        allowed("secretsmanager", [GENERATE], context).create_secret(Name=name, KmsKeyId=key)
    writer = allowed("secretsmanager", [GENERATE, DECRYPT], context)
    writer.create_secret(Name=name, KmsKeyId=key)
    context["SecretVersionId"] = writer.put_secret_value(SecretId=name, SecretString="a")[
        "VersionId"
    ]
    reader = allowed("secretsmanager", [DECRYPT], context)
    assert reader.get_secret_value(SecretId=name)["SecretString"] == "a"

    secrets.create_secret(Name=plain, SecretString="b")
    secrets.update_secret(SecretId=name, Description="needs no key")
    with lacks(DECRYPT, key, DENIED):
        secrets.batch_get_secret_value(SecretIdList=[plain, "missing", name])
    for write in (secrets.put_secret_value, secrets.update_secret):
        with lacks(GENERATE, key, DENIED):
            write(SecretId=name, SecretString="b")
    with lacks(GENERATE, key, DENIED):
        secrets.update_secret(SecretId=plain, KmsKeyId=key)
    root("kms").disable_key(KeyId=key)
    with fails("DecryptionFailure", key):
        reader.get_secret_value(SecretId=name)


def test_a_secret_cannot_be_moved_to_another_key_without_its_own(root, keyless, allowed, key):
    name, replicas = unique("secret"), [{"Region": OTHER_REGION}]
    root("secretsmanager").create_secret(Name=name, SecretString="a", KmsKeyId=key)
    secrets = keyless("secretsmanager")
    for new_key_id in "alias/aws/secretsmanager", "":
        with lacks(DECRYPT, key, DENIED):
            secrets.update_secret(SecretId=name, KmsKeyId=new_key_id, SecretString="b")
    with lacks(DECRYPT, key, DENIED):
        secrets.replicate_secret_to_regions(SecretId=name, AddReplicaRegions=replicas)
    reader = allowed("secretsmanager", [DECRYPT], {"SecretARN": "*", "SecretVersionId": "*"})
    reader.replicate_secret_to_regions(SecretId=name, AddReplicaRegions=replicas)
    reader.update_secret(SecretId=name, KmsKeyId="alias/aws/secretsmanager")


def test_parameters(root, keyless, allowed, key):
    ssm, path = keyless("ssm"), unique("/app")
    name, context = f"{path}/a", {"PARAMETER_ARN": f"arn:aws:ssm:{REGION}:*:parameter{path}/a"}
    secure = {"Name": name, "Value": "a", "Type": "SecureString", "KeyId": key}
    with lacks(ENCRYPT, key, DENIED):
        ssm.put_parameter(**secure, Overwrite=True)
    writer = allowed("ssm", [ENCRYPT], context)
    with lacks(GENERATE, key, DENIED):
        writer.put_parameter(**secure, Tier="Advanced")
    writer.put_parameter(**secure)
    with lacks(ENCRYPT, key, DENIED):
        ssm.put_parameter(Name=name, Value="b", Overwrite=True)

    reader = allowed("ssm", [DECRYPT], context)
    for operation, parameters in (
        ("get_parameter", {"Name": name}),
        ("get_parameters", {"Names": ["missing", name]}),
        ("get_parameters_by_path", {"Path": path}),
        ("get_parameter_history", {"Name": name}),
    ):
        getattr(ssm, operation)(**parameters)
        with lacks(DECRYPT, key, DENIED):
            getattr(ssm, operation)(**parameters, WithDecryption=True)
        getattr(reader, operation)(**parameters, WithDecryption=True)

    ssm.put_parameter(**secure | {"KeyId": "alias/aws/ssm"}, Overwrite=True)
    ssm.get_parameter(Name=name, WithDecryption=True)
    with lacks(DECRYPT, key, DENIED):
        ssm.get_parameter(Name=f"{name}:1", WithDecryption=True)
    root("kms").disable_key(KeyId=key)
    with fails("InvalidKeyId", key):
        reader.get_parameter(Name=f"{name}:1", WithDecryption=True)


def test_tables(gateway, shared_tenant, root, keyless, allowed, key):
    tables, encryption = keyless("dynamodb"), {"Enabled": True, "KMSMasterKeyId": key}
    with lacks("kms:DescribeKey", key, DENIED):
        create_table(tables, SSESpecification=encryption)
    for_service = {"Bool": {"kms:GrantIsForAWSResource": "true"}}
    grants = {"Action": "kms:CreateGrant", "Condition": for_service}
    creator = shared_tenant.user(SERVICES, {"Action": "kms:DescribeKey"}, grants)
    name, _ = create_table(gateway.client("dynamodb", creator), SSESpecification=encryption)
    managed, _ = create_table(tables, SSESpecification={"Enabled": True})
    tables.scan(TableName=managed)

    context = {"aws:dynamodb:tableName": name, "aws:dynamodb:subscriberId": shared_tenant.id}
    user, put = allowed("dynamodb", [DECRYPT], context), {"TableName": name, "Item": key_of("a")}
    batch = {table: {"Keys": [key_of("a")]} for table in (managed, name)}
    for operation, parameters in (
        ("put_item", put),
        ("scan", {"TableName": name}),
        ("batch_get_item", {"RequestItems": batch}),
        ("transact_write_items", {"TransactItems": [{"Put": put}]}),
    ):
        with lacks(DECRYPT, key, DENIED):
            getattr(tables, operation)(**parameters)
        getattr(user, operation)(**parameters)
    root("kms").disable_key(KeyId=key)
    with fails("ValidationException", key):
        user.put_item(**put)


def test_functions(shared_tenant, root, keyless, allowed, bucket, key):
    functions, role = keyless("lambda"), shared_tenant.role(service=LAMBDA)
    root("s3").put_object(Bucket=bucket, Key="code", Body=archive(), **with_key(key))
    with lacks(DECRYPT, key, DENIED):
        create_function(functions, role, S3Bucket=bucket, S3Key="code")
    arn = create_function(root("lambda"), role, S3Bucket=bucket, S3Key="code")
    change = {"FunctionName": arn, "KMSKeyArn": key, "Environment": {"Variables": {"NAME": "a"}}}
    with lacks(ENCRYPT, key, DENIED):
        functions.update_function_configuration(**change)
    user = allowed("lambda", [ENCRYPT, "kms:CreateGrant"], {"aws:lambda:FunctionArn": arn})
    user.update_function_configuration(**change)
