"""The references that AWS validates: a function's role, its event sources and its destinations."""

import json

import pytest

from support.gateway import REGION, policy, unique
from support.gateway_services import DENIED, LAMBDA, create_function, create_table, fails, hint

INVALID = "InvalidParameterValueException"
UNASSUMABLE = "The role defined for the function cannot be assumed by Lambda."
READ = ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"]


@pytest.fixture(scope="module")
def functions(gateway, shared_tenant):
    return gateway.client("lambda", shared_tenant.root)


def create_queue(gateway, tenant, **parameters) -> str:
    name = unique("queue")
    gateway.client("sqs", tenant.root).create_queue(QueueName=name, **parameters)
    return f"arn:aws:sqs:{REGION}:{tenant.id}:{name}"


def allow(tenant, role: str, *statements: dict) -> None:
    name, document = role.rpartition("/")[2], policy(*statements)
    tenant.iam.put_role_policy(RoleName=name, PolicyName="Own", PolicyDocument=document)


def test_a_role_must_exist_and_trust_lambda(gateway, shared_tenant, functions):
    missing = shared_tenant.root.arn.replace(":root", ":role/missing")
    with fails(INVALID) as caught:
        create_function(functions, missing)
    # Clients compare the whole message.
    assert caught.value.response["Error"]["Message"] == UNASSUMABLE
    assert f"The role {missing} does not exist" in hint(caught)
    other = shared_tenant.role(service="ec2.amazonaws.com")
    with fails(INVALID, UNASSUMABLE) as caught:
        create_function(functions, other)
    assert f"The trust policy of {other} does not allow {LAMBDA}" in hint(caught)
    role = shared_tenant.role(service=LAMBDA)
    function = create_function(functions, role)
    with fails(INVALID, UNASSUMABLE):
        functions.update_function_configuration(FunctionName=function, Role=other)
    assert functions.update_function_configuration(FunctionName=function, Timeout=9)["Role"] == role
    # A caller that may not pass a role learns nothing about it.
    with fails(DENIED, "iam:PassRole"):
        create_function(
            gateway.client("lambda", shared_tenant.user({"Action": "lambda:*"})), missing
        )


def test_a_trust_policy_sees_the_source_account(shared_tenant, functions):
    def role_for(account: str) -> str:
        condition = {"StringEquals": {"aws:SourceAccount": account}}
        trust = {"Effect": "Allow", "Principal": {"Service": LAMBDA}, "Action": "sts:AssumeRole"}
        document = json.dumps({"Statement": trust | {"Condition": condition}})
        return shared_tenant.iam.create_role(
            RoleName=unique("role"), Path="/service-role/", AssumeRolePolicyDocument=document
        )["Role"]["Arn"]

    create_function(functions, role_for(shared_tenant.id))
    with fails(INVALID, UNASSUMABLE):
        create_function(functions, role_for("111122223333"))


def test_the_role_must_read_a_queue(gateway, shared_tenant, functions):
    queue = create_queue(gateway, shared_tenant, tags={"team": "a"})
    role = shared_tenant.role({"Action": READ[::2], "Resource": queue}, service=LAMBDA)
    function = create_function(functions, role)
    request = {"FunctionName": function.rpartition(":")[2], "EventSourceArn": queue}
    with fails(INVALID, "does not have permissions to call DeleteMessage on SQS") as caught:
        functions.create_event_source_mapping(**request)
    assert f"sqs:DeleteMessage on resource: {queue}" in hint(caught)
    assert functions.list_event_source_mappings(EventSourceArn=queue)["EventSourceMappings"] == []

    tagged = {"StringEquals": {"aws:ResourceTag/team": "a"}}
    allow(shared_tenant, role, {"Action": READ, "Condition": tagged})
    uuid = functions.create_event_source_mapping(**request)["UUID"]
    other = create_function(functions, shared_tenant.role(service=LAMBDA))
    with fails(INVALID, "ReceiveMessage on SQS"):
        functions.update_event_source_mapping(UUID=uuid, FunctionName=other)
    allow(shared_tenant, role, {"Action": "s3:*"})
    functions.update_event_source_mapping(UUID=uuid, Enabled=False)
    with fails(INVALID, "ReceiveMessage on SQS"):
        functions.update_event_source_mapping(UUID=uuid, Enabled=True)


def test_a_version_reads_as_its_own_role(gateway, shared_tenant, functions):
    reader = shared_tenant.role({"Action": READ}, service=LAMBDA)
    function, queue = create_function(functions, reader), create_queue(gateway, shared_tenant)
    version = functions.publish_version(FunctionName=function)["Version"]
    functions.create_alias(FunctionName=function, Name="live", FunctionVersion=version)
    role = shared_tenant.role(service=LAMBDA)
    functions.update_function_configuration(FunctionName=function, Role=role)
    with fails(INVALID, "ReceiveMessage on SQS"):
        functions.create_event_source_mapping(FunctionName=function, EventSourceArn=queue)
    for qualifier in (version, "live"):
        name = f"{function}:{qualifier}"
        functions.create_event_source_mapping(FunctionName=name, EventSourceArn=queue)
    with fails("ResourceNotFoundException"):
        functions.create_event_source_mapping(FunctionName="missing", EventSourceArn=queue)


def test_the_role_must_read_a_stream(gateway, shared_tenant, functions):
    tables = gateway.client("dynamodb", shared_tenant.root)
    streamed = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    name, table = create_table(tables, StreamSpecification=streamed)
    stream = tables.describe_table(TableName=name)["Table"]["LatestStreamArn"]
    role = shared_tenant.role({"Action": "dynamodb:*", "Resource": table}, service=LAMBDA)
    request = {"FunctionName": create_function(functions, role), "EventSourceArn": stream}
    with fails(INVALID, f"Cannot access stream {stream}"):
        functions.create_event_source_mapping(**request, StartingPosition="LATEST")
    allow(shared_tenant, role, {"Action": "dynamodb:*", "Resource": f"{table}/stream/*"})
    functions.create_event_source_mapping(**request, StartingPosition="LATEST")


def test_the_role_must_reach_its_destinations(gateway, shared_tenant, functions):
    role, queue = shared_tenant.role(service=LAMBDA), create_queue(gateway, shared_tenant)
    function = {"FunctionName": create_function(functions, role)}
    changes = [
        (functions.update_function_configuration, {"DeadLetterConfig": {"TargetArn": queue}}),
        (
            functions.put_function_event_invoke_config,
            {"DestinationConfig": {"OnFailure": {"Destination": queue}}},
        ),
    ]
    for change, request in changes:
        with fails(INVALID, "SendMessage on SQS"):
            change(**function, **request)
    allow(shared_tenant, role, {"Action": "sqs:SendMessage", "Resource": queue})
    for change, request in changes:
        change(**function, **request)


def test_audit_only_mode_logs_what_the_role_lacks(gateways, shared_tenant):
    gateway = gateways("moto", "--audit-only")
    functions, queue = (
        gateway.client("lambda", shared_tenant.root),
        create_queue(gateway, shared_tenant),
    )
    role = shared_tenant.role(service=LAMBDA)
    function = create_function(functions, role)
    response = functions.create_event_source_mapping(FunctionName=function, EventSourceArn=queue)
    record = gateway.record(response["ResponseMetadata"]["RequestId"])
    assert f":assumed-role/{role.rpartition('/')[2]}/" in record["principal"]
    assert record["outcome"] == "audit_only"
    assert [(p["action"], p["resource"]) for p in record["permissions"]] == [
        (a, queue) for a in READ
    ]
