"""A resource policy that AWS would reject is rejected, with the message that clients match on."""

import contextlib
import json

import pytest

from support.gateway import Identity, unique
from support.gateway_services import LAMBDA, create_function, create_table, fails, grant

INVALID = "Policy has invalid action"
MISMATCH = "Action does not apply to any resource(s) in statement"
OUT_OF_SCOPE = "Invalid parameter: Policy statement action out of service scope!"


@pytest.fixture(scope="module")
def client(gateway, shared_tenant):
    return lambda service: gateway.client(service, shared_tenant.root)


@pytest.fixture(scope="module")
def bucket(gateway, shared_tenant):
    return gateway.create_bucket(shared_tenant.root)


@pytest.mark.parametrize(
    ("elements", "error"),
    [
        ({"Action": "s3:PutObject", "Resource": "ARN"}, MISMATCH),
        ({"Action": "S3:listbucket", "Resource": "ARN/*"}, MISMATCH),
        ({"Action": "s3:GetObject*", "Resource": "ARN", "Effect": "Deny"}, MISMATCH),
        ({"Action": ["s3:GetObject", "s3:ListBucket"], "Resource": "ARN/*"}, "`s3:ListBucket`"),
        ({"Action": "s3:GetObjects", "Resource": "ARN/*"}, "Did you mean `s3:GetObject`?"),
        ({"Action": "s3:Fetch*", "Resource": "ARN/*"}, INVALID),
        ({"Action": "s3:ListAllMyBuckets", "Resource": "ARN"}, INVALID),
        ({"NotAction": "s3:GetObjects", "Resource": "ARN/*"}, INVALID),
        ({"Action": ["s3:GetObject*", "s3:GetBucket*"], "Resource": ["ARN", "ARN/a"]}, None),
        ({"Action": "s3:ListBucket", "Resource": ["ARN", "ARN/*"]}, None),
        ({"Action": ["*", "s3:List*", "S3:getobjec?"], "Resource": "ARN/${aws:userid}"}, None),
        ({"NotAction": "s3:ListBucket", "Resource": "ARN/*"}, None),
        ({"Action": "s3:ListBucket", "NotResource": "ARN/*"}, None),
    ],
)
def test_each_action_of_a_bucket_policy_is_checked(client, shared_tenant, bucket, elements, error):
    statement = {"Effect": "Allow", "Principal": {"AWS": shared_tenant.id}} | elements
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    document = document.replace("ARN", f"arn:aws:s3:::{bucket}")
    with fails("MalformedPolicy", error) if error else contextlib.nullcontext():
        client("s3").put_bucket_policy(Bucket=bucket, Policy=document)


def create(client, service: str, document: str) -> None:
    """Creates a resource with a policy."""
    api, name = client(service), unique("checked")
    if service == "dynamodb":
        create_table(api, ResourcePolicy=document)
    elif service == "kms":
        api.create_key(Policy=document)
    elif service == "sns":
        api.create_topic(Name=name, Attributes={"Policy": document})
    elif service == "sqs":
        api.create_queue(QueueName=name, Attributes={"Policy": document})
    else:
        api.put_resource_policy(
            SecretId=api.create_secret(Name=name)["ARN"], ResourcePolicy=document
        )


@pytest.mark.parametrize(
    ("action", "error"),
    [
        ("dynamodb:GetRecords", ("ValidationException", "The following action names are invalid")),
        ("sns:*", ("InvalidParameter", OUT_OF_SCOPE)),
        ("sns:Unsubscribe", ("InvalidParameter", OUT_OF_SCOPE)),
        ("sqs:SendMessageBatch", ("InvalidParameterValue", "for parameter ActionName is invalid")),
        ("SNS:Receive", None),
        ("secretsmanager:Unknown", None),
    ],
)
def test_actions_of_other_services(client, shared_tenant, action, error):
    with fails(*error) if error else contextlib.nullcontext():
        create(client, action.partition(":")[0].lower(), grant(shared_tenant.root, action))


def test_a_queue_policy_can_name_another_service(client, shared_tenant):
    document = grant(shared_tenant.root, "logs:PutLogEvents")
    create(client, "sqs", document)
    with fails("InvalidParameter", OUT_OF_SCOPE):
        create(client, "sns", document)


@pytest.mark.parametrize(
    ("service", "code", "message"),
    [
        ("dynamodb", "ValidationException", "Invalid principal in policy document"),
        ("kms", "MalformedPolicyDocumentException", "one or more invalid principals"),
        ("secretsmanager", "MalformedPolicyDocumentException", "contains an unsupported principal"),
        ("sns", "InvalidParameter", "Invalid parameter: Policy Error: PrincipalNotFound"),
        ("sqs", "InvalidAttributeValue", "Invalid value for the parameter Policy"),
    ],
)
def test_a_missing_or_malformed_principal(client, shared_tenant, service, code, message):
    for name in (f"arn:aws:iam::{shared_tenant.id}:role/nobody", "nobody"):
        with fails(code, message):
            create(client, service, grant(Identity("", "", arn=name), "*"))


def test_lambda_has_the_messages_that_terraform_retries_on(client, shared_tenant):
    functions, role = client("lambda"), shared_tenant.role(service=LAMBDA)
    function = create_function(functions, role)
    with fails("InvalidParameterValueException", "The provided principal was invalid"):
        functions.add_permission(
            FunctionName=function, StatementId="a", Action="lambda:*", Principal=f"{role}-missing"
        )
    queue = {"TargetArn": client("sns").create_topic(Name=unique("dead"))["TopicArn"]}
    with fails("InvalidParameterValueException", "The provided execution role does not have"):
        functions.update_function_configuration(FunctionName=function, DeadLetterConfig=queue)
