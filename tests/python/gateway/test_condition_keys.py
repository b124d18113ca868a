"""Condition keys that the gateway sets, looks up, or cannot determine."""

import datetime
import io
import zipfile
from unittest import mock

import pytest

from support.aws import assert_error, error_code
from support.gateway import on_stores, policy, unique

EVERYTHING = {"Action": "*"}
SECRET = [{"Key": "class", "Value": "secret"}]
SSE = "s3:x-amz-server-side-encryption"


def deny(operator: str, key: str, value: str, action="*") -> dict:
    return {"Effect": "Deny", "Action": action, "Condition": {operator: {key: value}}}


def allow(operator: str, key: str, value: str, action="*") -> dict:
    return {"Action": action, "Condition": {operator: {key: value}}}


@pytest.fixture
def owner(gateway, shared_tenant):
    return gateway.client("s3", shared_tenant.root)


@pytest.fixture
def bucket(gateway, shared_tenant, owner):
    """A bucket with the object `plain`."""
    name = gateway.create_bucket(shared_tenant.root)
    owner.put_object(Bucket=name, Key="plain", Body=b"x")
    return name


def read(client, bucket: str, key: str, **parameters) -> str | None:
    return error_code(client.get_object, Bucket=bucket, Key=key, **parameters)


@on_stores("moto")
def test_a_kms_key_that_is_not_an_arn_is_unknown(gateway, shared_tenant, owner, bucket):
    kms, alias = gateway.client("kms", shared_tenant.root), unique("alias/app")
    arn, other = (kms.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    kms.create_alias(AliasName=alias, TargetKeyId=arn)
    upload = {"Bucket": bucket, "Key": "encrypted", "ServerSideEncryption": "aws:kms"}
    user = shared_tenant.user(EVERYTHING, deny("ArnEquals", f"{SSE}-aws-kms-key-id", arn))
    put = gateway.client("s3", user).put_object
    for key in arn.split("/")[1], alias:
        assert error_code(owner.put_object, **upload, SSEKMSKeyId=key) is None
        assert error_code(put, **upload, SSEKMSKeyId=key) == "AccessDenied"
    assert error_code(put, **upload, SSEKMSKeyId=other) is None


@on_stores("moto", "minio")
def test_object_tags_of_the_requested_version(gateway, shared_tenant, owner, bucket):
    owner.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    key, tag = "a b+c", "s3:ExistingObjectTag/Class"
    old = owner.put_object(Bucket=bucket, Key=key, Tagging="class=secret")["VersionId"]
    new = owner.put_object(Bucket=bucket, Key=key)["VersionId"]
    denied = gateway.client(
        "s3", shared_tenant.user(EVERYTHING, deny("StringEquals", tag, "secret"))
    )
    allowed = gateway.client("s3", shared_tenant.user(allow("StringEquals", tag, "secret")))
    for version, is_secret in [
        ({"VersionId": old}, True),
        ({"VersionId": new}, False),
        ({}, False),
    ]:
        assert read(denied, bucket, key, **version) == ("AccessDenied" if is_secret else None)
        assert read(allowed, bucket, key, **version) == (None if is_secret else "AccessDenied")
    assert read(denied, bucket, "missing") == "NoSuchKey"
    source = {"Bucket": bucket, "Key": key, "VersionId": old}
    copy = {"Bucket": bucket, "Key": "copy", "CopySource": source, "TaggingDirective": "REPLACE"}
    assert "s3:GetObjectVersion" in assert_error("AccessDenied", 403, denied.copy_object, **copy)
    untag = {"Bucket": bucket, "Key": key, "VersionId": old}
    assert error_code(denied.delete_object_tagging, **untag) == "AccessDenied"


def test_tags_that_differ_in_case_cannot_hide_each_other(gateway, shared_tenant, bucket):
    admin = gateway.store.client("s3", gateway.store.admin)
    # moto keeps tags in the account that a request runs in.
    header = {"x-moto-account-id": shared_tenant.id}
    admin.meta.events.register("before-send", lambda request, **_: request.headers.update(header))
    statement = deny("StringEquals", "s3:ExistingObjectTag/class", "secret")
    client = gateway.client("s3", shared_tenant.user(EVERYTHING, statement))
    for tags in ("Class=secret&class=open", "Class=open&class=secret"):
        admin.put_object(Bucket=bucket, Key="both", Tagging=tags)
        assert read(client, bucket, "both") == "AccessDenied"


@pytest.mark.parametrize("key", ["aws:ResourceTag/class", "s3:BucketTag/class"])
def test_bucket_tags_in_a_session_policy(gateway, shared_tenant, owner, bucket, key):
    session_policy = policy(EVERYTHING, deny("StringEquals", key, "secret"))
    session = shared_tenant.assume(shared_tenant.role(EVERYTHING), Policy=session_policy)
    client = gateway.client("s3", session)
    assert read(client, bucket, "plain") is None
    owner.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": SECRET})
    assert read(client, bucket, "plain") == "AccessDenied"
    result = client.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "plain"}]})
    assert [error["Code"] for error in result["Errors"]] == ["AccessDenied"]


def test_anonymous_access_by_tag(gateway, owner, bucket):
    owner.delete_public_access_block(Bucket=bucket)
    statement = allow("StringEquals", "s3:ExistingObjectTag/public", "yes", "s3:GetObject")
    statement |= {"Principal": "*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    owner.put_bucket_policy(Bucket=bucket, Policy=policy(statement))
    owner.put_object(Bucket=bucket, Key="public", Tagging="public=yes")
    statuses = [gateway.request(None, "GET", f"/{bucket}/{k}").status for k in ("public", "plain")]
    assert statuses == [200, 403]


def test_look_ups_happen_only_if_they_matter(gateway, shared_tenant, bucket):
    tag = deny("StringEquals", "s3:ExistingObjectTag/class", "secret")
    users = [[EVERYTHING], [tag], [EVERYTHING, tag | {"Action": "s3:PutObjectTagging"}]]
    for statements in [*users, [EVERYTHING, tag]]:
        read(gateway.client("s3", shared_tenant.user(*statements)), bucket, "plain")
    assert gateway.store.log.read_text().count(f"/{bucket}/plain?tagging") == 1


@on_stores("garage")
def test_a_store_without_tags_has_none(gateway, shared_tenant, bucket):
    for value, expected in [("false", None), ("true", "AccessDenied")]:
        user = shared_tenant.user(EVERYTHING, deny("Null", "s3:ExistingObjectTag/class", value))
        assert read(gateway.client("s3", user), bucket, "plain") == expected


def test_a_key_that_cannot_be_determined_is_named(gateway, shared_tenant):
    key = "secretsmanager:SecretPrimaryRegion"
    name = unique("secret")
    gateway.client("secretsmanager", shared_tenant.root).create_secret(Name=name, SecretString="x")

    def get(*statements):
        return gateway.client("secretsmanager", shared_tenant.user(*statements)).get_secret_value

    for statements in [
        (EVERYTHING, deny("StringEquals", key, "eu-west-1")),
        (allow("StringEqualsIfExists", key, "eu-west-1"),),
    ]:
        message = assert_error("AccessDeniedException", 400, get(*statements), SecretId=name)
        assert f"cannot determine: {key.lower()}" in message
    get(allow("StringEquals", key, "eu-west-1"), EVERYTHING)(SecretId=name)


@on_stores("moto", "minio")
def test_copying_tags_needs_the_tagging_permissions(gateway, shared_tenant, owner, bucket):
    owner.put_object(Bucket=bucket, Key="tagged", Body=b"x", Tagging="class=a%20b")
    base = {"Action": ["s3:GetObject", "s3:PutObject"]}
    get, put = {"Action": "s3:GetObjectTagging"}, {"Action": "s3:PutObjectTagging"}

    def copy(source: str, *statements, **parameters):
        client = gateway.client("s3", shared_tenant.user(*statements))
        target = {"Bucket": bucket, "Key": unique("copy")}
        code = error_code(
            client.copy_object, **target, CopySource=f"{bucket}/{source}", **parameters
        )
        return code or owner.get_object_tagging(**target)["TagSet"]

    assert copy("plain", base) == []
    assert copy("tagged", base, TaggingDirective="REPLACE") == []
    assert copy("tagged", base, get) == copy("tagged", base, put) == "AccessDenied"
    assert copy("tagged", base, get, put) == [{"Key": "class", "Value": "a b"}]
    forbidden = deny("StringEquals", "s3:RequestObjectTag/class", "a b")
    assert copy("tagged", EVERYTHING, forbidden) == "AccessDenied"
    # Without `REPLACE`, the header does not tag the copy.
    untagged = deny("Null", "s3:RequestObjectTag/class", "true", "s3:PutObject")
    assert copy("plain", EVERYTHING, untagged, Tagging="class=x") == "AccessDenied"


@on_stores("moto")
def test_a_legal_hold_on_a_copy_is_tested_with_its_tags(gateway, shared_tenant, owner):
    bucket = unique("bucket")
    owner.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    statement = deny("StringEquals", "s3:RequestObjectTag/class", "a", "s3:PutObjectLegalHold")
    copy = gateway.client("s3", shared_tenant.user(EVERYTHING, statement)).copy_object
    target = {"Bucket": bucket, "Key": "copy", "ObjectLockLegalHoldStatus": "ON"}
    for value, is_denied in [("a", True), ("b", False)]:
        owner.put_object(Bucket=bucket, Key=value, Body=b"x", Tagging=f"class={value}")
        # moto rejects an allowed copy with a legal hold, because it has no checksum.
        code = error_code(copy, **target, CopySource=f"{bucket}/{value}")
        assert (code == "AccessDenied") == is_denied, code


def test_keys_of_the_signature_and_connection(gateways, gateway, shared_tenant, bucket):
    secure = gateways("moto", tls=True)
    expected = {
        "s3:signatureversion": "AWS4-HMAC-SHA256",
        "s3:TlsVersion": "1.3",
        "s3:ResourceAccount": shared_tenant.id,
        "aws:ResourceAccount": shared_tenant.id,
        "aws:RequestedRegion": "us-east-1",
        "aws:SecureTransport": "true",
    }
    absent = dict.fromkeys(["aws:SourceArn", "s3:prefix", "s3:x-amz-acl", SSE], "true")
    user = shared_tenant.user(
        EVERYTHING | {"Condition": {"StringEquals": expected, "Null": absent}}
    )
    assert read(secure.client("s3", user), bucket, "plain") is None
    assert read(gateway.client("s3", user), bucket, "plain") == "AccessDenied"

    def statuses(statement: dict) -> list[int]:
        """Returns the statuses of a signed request, a new presigned URL and an old one."""
        user = shared_tenant.user(EVERYTHING, statement)
        client, target = gateway.client("s3", user), {"Bucket": bucket, "Key": "plain"}
        urls = [client.generate_presigned_url("get_object", target)]
        earlier = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=20)
        with mock.patch("botocore.auth.get_current_datetime", return_value=earlier):
            urls.append(client.generate_presigned_url("get_object", target))
        signed = gateway.request(user, "GET", f"/{bucket}/plain")
        return [signed.status, *(gateway.request(None, "GET", url).status for url in urls)]

    assert statuses(deny("NumericGreaterThan", "s3:signatureAge", "600000")) == [200, 200, 403]
    assert statuses(deny("StringNotEquals", "s3:authType", "REST-HEADER")) == [200, 403, 403]
    unsigned = deny("StringEquals", "s3:x-amz-content-sha256", "UNSIGNED-PAYLOAD")
    assert statuses(unsigned) == [200, 403, 403]


@on_stores("garage")
@pytest.mark.parametrize("signed", ["us-east-1", "eu-central-1"])
def test_a_client_cannot_choose_the_region_of_a_real_store(gateway, shared_tenant, bucket, signed):
    """The store is in `us-east-1`, and the gateway's node in `eu-central-1`."""
    for region, expected in [("us-east-1", None), ("eu-central-1", "AccessDenied")]:
        outside = deny("StringNotEquals", "aws:RequestedRegion", region)
        s3 = gateway.client("s3", shared_tenant.user(EVERYTHING, outside), signed)
        url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "plain"})
        assert read(s3, bucket, "plain") == gateway.request(None, "GET", url).code == expected
        assert error_code(s3.create_bucket, Bucket=unique("regional")) == expected


@on_stores("garage")
def test_an_anonymous_request_has_the_gateways_region(gateway, owner, bucket):
    owner.delete_public_access_block(Bucket=bucket)
    grant = allow("StringEquals", "aws:RequestedRegion", "us-east-1", "s3:GetObject")
    grant |= {"Principal": "*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    owner.put_bucket_policy(Bucket=bucket, Policy=policy(grant))
    assert gateway.request(None, "GET", f"/{bucket}/plain").status == 200


@pytest.mark.parametrize("header", ["Referer", "User-Agent"])
def test_an_empty_header_is_present(gateway, shared_tenant, bucket, header):
    key = f"aws:{header.replace('-', '')}"
    user = shared_tenant.user(EVERYTHING, deny("Null", key, "false"))
    assert gateway.request(user, "GET", f"/{bucket}/plain").status == 200
    assert gateway.request(user, "GET", f"/{bucket}/plain", {header: ""}).status == 403


def test_a_multipart_upload_is_checked_when_it_starts(gateway, shared_tenant, bucket):
    user = shared_tenant.user(EVERYTHING, deny("StringNotEquals", SSE, "AES256", "s3:PutObject"))
    client, target = gateway.client("s3", user), {"Bucket": bucket, "Key": "large"}
    assert error_code(client.put_object, **target) == "AccessDenied"
    assert error_code(client.create_multipart_upload, **target) == "AccessDenied"
    upload = client.create_multipart_upload(**target, ServerSideEncryption="AES256")
    target["UploadId"] = upload["UploadId"]
    part = {"PartNumber": 1, "ETag": client.upload_part(**target, PartNumber=1, Body=b"x")["ETag"]}
    client.complete_multipart_upload(**target, MultipartUpload={"Parts": [part]})


def create_resource(service: str, client, tenant, tags: dict) -> tuple[str, dict]:
    """Creates a resource, and returns a method that reads it and that method's parameters."""
    name, pairs = unique("tagged"), [{"Key": key, "Value": value} for key, value in tags.items()]
    match service:
        case "dynamodb":
            client.create_table(
                TableName=name,
                KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
                BillingMode="PAY_PER_REQUEST",
                Tags=pairs,
            )
            return "scan", {"TableName": name}
        case "kms":
            key = client.create_key(Tags=[{"TagKey": k, "TagValue": v} for k, v in tags.items()])
            return "encrypt", {"KeyId": key["KeyMetadata"]["KeyId"], "Plaintext": b"x"}
        case "lambda":
            with zipfile.ZipFile(code := io.BytesIO(), "w") as archive:
                archive.writestr("main.py", "")
            client.create_function(
                FunctionName=name,
                Role=tenant.role(service="lambda.amazonaws.com"),
                Runtime="python3.13",
                Handler="main.run",
                Code={"ZipFile": code.getvalue()},
                Tags=tags,
            )
            return "get_function_configuration", {"FunctionName": name, "Qualifier": "$LATEST"}
        case "secretsmanager":
            client.create_secret(Name=name, SecretString="x", Tags=pairs)
            return "get_secret_value", {"SecretId": name}
        case "sns":
            topic = client.create_topic(Name=name, Tags=pairs)["TopicArn"]
            return "publish", {"TopicArn": topic, "Message": "x"}
        case "sqs":
            url = client.create_queue(QueueName=name, tags=tags)["QueueUrl"]
            return "send_message", {"QueueUrl": url, "MessageBody": "x"}
        case "ssm":
            # The two forms of a name have the same ARN.
            name = name if tags["class"] == "secret" else f"/{name}/a"
            client.put_parameter(Name=name, Value="x", Type="String", Tags=pairs)
            return "get_parameter", {"Name": name}


@pytest.mark.parametrize(
    "service, prefix",
    [
        *((name, "aws") for name in ("dynamodb", "kms", "lambda", "sns", "sqs", "ssm")),
        ("secretsmanager", "secretsmanager"),
        ("ssm", "ssm"),
    ],
)
def test_resource_tags(gateway, shared_tenant, service, prefix):
    key = f"{prefix}:ResourceTag/class"
    user = shared_tenant.user(EVERYTHING, deny("StringEquals", key, "secret"))
    owner, client = gateway.client(service, shared_tenant.root), gateway.client(service, user)
    # The tag is not on the first page of DynamoDB's response.
    others = {f"a{number}": "x" for number in range(12)}
    method, parameters = create_resource(service, owner, shared_tenant, others | {"class": "open"})
    getattr(client, method)(**parameters)
    method, parameters = create_resource(
        service, owner, shared_tenant, others | {"class": "secret"}
    )
    with pytest.raises(client.exceptions.ClientError, match="with an explicit deny"):
        getattr(client, method)(**parameters)


def test_keys_of_kms(gateway, shared_tenant):
    kms, alias = gateway.client("kms", shared_tenant.root), unique("alias/app")
    keys = [kms.create_key()["KeyMetadata"]["KeyId"] for _ in range(2)]
    kms.create_alias(AliasName=alias, TargetKeyId=keys[0])
    condition = {
        "StringEquals": {
            "kms:CallerAccount": shared_tenant.id,
            "kms:EncryptionAlgorithm": "SYMMETRIC_DEFAULT",
            "kms:KeyUsage": "ENCRYPT_DECRYPT",
        },
        "ForAnyValue:StringEquals": {"kms:ResourceAliases": alias},
        "Null": {"kms:ViaService": "true"},
    }
    client = gateway.client("kms", shared_tenant.user(EVERYTHING | {"Condition": condition}))
    codes = [error_code(client.encrypt, KeyId=key, Plaintext=b"x") for key in keys]
    assert codes == [None, "AccessDeniedException"]
