"""Options that need another permission, and resources whose ARNs have no account."""

from support.gateway import REGION, on_stores, unique
from support.gateway_services import DENIED, create_table, fails

IMAGES = "/aws/service/ami-amazon-linux-latest"


@on_stores("seaweedfs")
def test_comparing_an_etag_needs_permission_to_read(gateway, shared_tenant):
    item = {"Bucket": gateway.create_bucket(shared_tenant.root), "Key": "a"}
    writes = ["s3:PutObject", "s3:DeleteObject"]
    s3 = gateway.client("s3", shared_tenant.user({"Action": writes}))
    reader = gateway.client("s3", shared_tenant.user({"Action": [*writes, "s3:GetObject"]}))
    etag = s3.put_object(**item, IfNoneMatch="*")["ETag"]
    upload = item | {"UploadId": s3.create_multipart_upload(**item)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1)["ETag"]}]
    for call, parameters in (
        (s3.put_object, item),
        (s3.delete_object, item),
        (s3.complete_multipart_upload, upload | {"MultipartUpload": {"Parts": parts}}),
    ):
        with fails("AccessDenied", "s3:GetObject"):
            call(**parameters, IfMatch=etag)
    reader.put_object(**item, IfMatch=etag)
    s3.delete_object(**item, IfMatch="*")


def test_a_role_in_an_attribute_is_passed(gateway, shared_tenant):
    name, role = "SQSFailureFeedbackRoleArn", shared_tenant.role(service="sns.amazonaws.com")
    sns = gateway.client("sns", shared_tenant.user({"Action": "sns:*"}))
    with fails("AuthorizationError", "iam:PassRole"):
        sns.create_topic(Name=unique("topic"), Attributes={name: role})
    change = {"TopicArn": sns.create_topic(Name=unique("topic"))["TopicArn"], "AttributeName": name}
    with fails("AuthorizationError", "iam:PassRole"):
        sns.set_topic_attributes(**change, AttributeValue=role)
    gateway.client("sns", shared_tenant.root).set_topic_attributes(**change, AttributeValue=role)


def test_a_restore_writes_to_the_new_table(gateway, shared_tenant):
    root = gateway.client("dynamodb", shared_tenant.root)
    names = {"SourceTableName": create_table(root)[0], "TargetTableName": unique("table")}
    client = gateway.client("dynamodb", shared_tenant.user({"Action": "dynamodb:Restore*"}))
    with fails(DENIED, "dynamodb:BatchWriteItem"):
        client.restore_table_to_point_in_time(**names)
    root.restore_table_to_point_in_time(**names)


def test_the_parameters_and_documents_of_aws_have_no_account(gateway, shared_tenant):
    def client(account: str):
        untagged = {"Null": {"aws:ResourceTag/secret": "true"}}
        arn = f"arn:aws:ssm:{REGION}:{account}:*"
        statement = {"Action": "ssm:*", "Resource": arn, "Condition": untagged}
        return gateway.client("ssm", shared_tenant.user(statement))

    public, own, prefix = client(""), client(shared_tenant.id), f"arn:aws:ssm:{REGION}::"
    name = public.get_parameters_by_path(Path=IMAGES)["Parameters"][0]["Name"]
    for operation, parameters in (
        ("get_parameter", {"Name": name}),
        ("get_parameter", {"Name": f"{prefix}parameter{name}", "WithDecryption": True}),
        ("get_parameters", {"Names": [f"{prefix}parameter{name}"]}),
        ("get_parameter_history", {"Name": name}),
        ("get_parameters_by_path", {"Path": IMAGES}),
    ):
        with fails(DENIED, f"{prefix}parameter{IMAGES}"):
            getattr(own, operation)(**parameters)
        assert name in str(getattr(public, operation)(**parameters))
    for private in ("/aws/services", f"{prefix}parameter/private"):
        with fails(DENIED):
            public.get_parameters(Names=[name, private])
    with fails(DENIED):
        public.delete_parameter(Name=name)

    public.send_command(DocumentName="AWS-RunShellScript")
    with fails(DENIED, f"{prefix}document/AWS-RunShellScript"):
        gateway.client("ssm", shared_tenant.user()).get_document(Name="AWS-RunShellScript")
    with fails("ValidationException", "reserved"):
        public.create_document(Name="AWSOwn", Content="{}")
