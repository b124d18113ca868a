"""DynamoDB, SQS, SNS, Lambda, KMS, Secrets Manager and SSM through a gateway in front of moto."""

import contextlib
import json
import urllib.parse

import pytest
from botocore.exceptions import ClientError

from support.callers import Connection
from support.escalation import Environment
from support.gateway import REGION, Identity, Store, Tenant, policy, running_gateway, unique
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

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@pytest.fixture(scope="module")
def owner(gateway_cluster):
    return Tenant(gateway_cluster)


@pytest.fixture(scope="module")
def external(gateway_cluster):
    """A user of another account, whose own policy allows everything."""
    return Tenant(gateway_cluster).user({"Action": "*"})


def account_of(who: Identity) -> str:
    return who.arn.split(":")[4]


def upstream(gateway, service: str, account: str):
    """Returns a client that bypasses the gateway."""
    client = gateway.store.client(service, gateway.store.admin)
    header = {"x-moto-account-id": account}
    client.meta.events.register("before-send", lambda request, **_: request.headers.update(header))
    return client


def query(gateway, who: Identity, path="/", **parameters):
    """Sends an SQS request in the Query protocol."""
    body = urllib.parse.urlencode(parameters | {"Version": "2012-11-05"}).encode()
    return gateway.request(who, "POST", path, FORM, body, service="sqs")


def create_queue(client, name=None, **attributes) -> tuple[str, str]:
    url = client.create_queue(QueueName=name or unique("queue"), Attributes=attributes)["QueueUrl"]
    return url, f"arn:aws:sqs:{REGION}:" + ":".join(url.split("/")[-2:])


def queue_policy(client, url: str) -> str | None:
    response = client.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])
    return response["Attributes"].get("Policy")


def test_dynamodb_authorizes_each_table_and_partition(gateway, owner):
    root = gateway.client("dynamodb", owner.root)
    (mine, arn), (theirs, _) = create_table(root), create_table(root)
    own_keys = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "a"}}
    user = owner.user({"Action": "dynamodb:*Item", "Resource": arn, "Condition": own_keys})
    client = gateway.client("dynamodb", user)

    client.put_item(TableName=mine, Item=key_of("a") | {"text": {"S": "x&y=z"}})
    response = client.get_item(TableName=mine, Key=key_of("a"))
    assert response["Item"]["text"] == {"S": "x&y=z"}
    assert "x-amz-crc32" in response["ResponseMetadata"]["HTTPHeaders"]
    message = f"User: {user.arn} is not authorized to perform: dynamodb:GetItem on resource: {arn} "
    with fails(DENIED, message + "because no identity-based policy allows"):
        client.get_item(TableName=mine, Key=key_of("b"))
    with fails(DENIED, theirs):
        client.batch_get_item(RequestItems={t: {"Keys": [key_of("a")]} for t in (mine, theirs)})
    with fails("ValidationException"):
        client.get_item(TableName=mine, Key={"other": {"S": "a"}})


def test_dynamodb_resource_policy(gateway, owner, external):
    root, client = (gateway.client("dynamodb", who) for who in (owner.root, external))
    document = grant(external, "dynamodb:PutItem")
    name, arn = create_table(root, ResourcePolicy=document)
    client.put_item(TableName=arn, Item=key_of("a"))
    assert root.scan(TableName=name)["Count"] == 1
    with fails(DENIED, "no resource-based policy allows"):
        client.get_item(TableName=arn, Key=key_of("a"))
    with fails("ResourceNotFoundException"):
        client.scan(TableName=name)

    current = root.get_resource_policy(ResourceArn=arn)
    assert current["Policy"] == document
    with fails("PolicyNotFoundException"):
        root.delete_resource_policy(ResourceArn=arn, ExpectedRevisionId="1")
    root.delete_resource_policy(ResourceArn=arn, ExpectedRevisionId=current["RevisionId"])
    with fails(DENIED):
        client.put_item(TableName=arn, Item=key_of("a"))


def test_a_missing_resource_is_reported_only_to_an_allowed_caller(gateway, owner):
    secrets = f"arn:aws:secretsmanager:{REGION}:{owner.id}:secret:missing-??????"
    allowed = owner.user(
        {"Action": ["dynamodb:GetItem", "kms:DescribeKey", "kms:Decrypt"]},
        {"Action": "secretsmanager:GetSecretValue", "Resource": secrets},
    )
    denied = owner.user()
    for service, operation, parameters, code in [
        ("dynamodb", "get_item", {"TableName": "missing", "Key": key_of("a")}, "ResourceNotFound"),
        ("secretsmanager", "get_secret_value", {"SecretId": "missing"}, "ResourceNotFound"),
        ("kms", "describe_key", {"KeyId": "alias/missing"}, "NotFound"),
        ("kms", "decrypt", {"CiphertextBlob": b"x" * 100}, "InvalidCiphertext"),
    ]:
        with fails(code + "Exception"):
            getattr(gateway.client(service, allowed), operation)(**parameters)
        with fails(DENIED):
            getattr(gateway.client(service, denied), operation)(**parameters)


def test_denials_do_not_show_whether_another_account_has_a_resource(gateway, owner, external):
    name = unique("hidden")
    tables, secrets = (gateway.client(s, external) for s in ("dynamodb", "secretsmanager"))
    table = f"arn:aws:dynamodb:{REGION}:{owner.id}:table/{name}"
    secret = f"arn:aws:secretsmanager:{REGION}:{owner.id}:secret:{name}"

    def messages():
        for call in (
            lambda: tables.get_item(TableName=table, Key=key_of("a")),
            lambda: tables.get_item(TableName=table, Key={"wrong": {"S": "a"}}),
            lambda: secrets.get_secret_value(SecretId=secret),
        ):
            with fails(DENIED) as caught:
                call()
            yield caught.value.response["Error"]["Message"]

    before = list(messages())
    create_table(gateway.client("dynamodb", owner.root), name)
    gateway.client("secretsmanager", owner.root).create_secret(Name=name, SecretString="s")
    assert list(messages()) == before


def test_sqs_in_both_protocols(gateway, owner):
    root = gateway.client("sqs", owner.root)
    name = unique("queue")
    url, arn = create_queue(root, name)
    assert url == f"{gateway.url}/{owner.id}/{name}"
    assert url in root.list_queues()["QueueUrls"]
    user = owner.user({"Action": ["sqs:SendMessage", "sqs:GetQueue*"], "Resource": arn})
    client = gateway.client("sqs", user)
    client.send_message(QueueUrl=url, MessageBody="a&b")
    assert root.receive_message(QueueUrl=url)["Messages"][0]["Body"] == "a&b"
    with fails("AccessDenied", f"sqs:purgequeue on resource: {arn}"):
        client.purge_queue(QueueUrl=url)
    with pytest.raises(root.exceptions.QueueDoesNotExist):
        root.remove_permission(QueueUrl=url + "-missing", Label="a")

    path = url.removeprefix(gateway.url)
    assert f">{url}<" in query(gateway, user, Action="GetQueueUrl", QueueName=name).body.decode()
    response = query(gateway, user, path, Action="PurgeQueue")
    assert (response.status, response.code) == (403, "AccessDenied")
    permission = {"Label": "a", "AWSAccountId.1": owner.id, "ActionName.1": "PurgeQueue"}
    assert query(gateway, owner.root, path, Action="AddPermission", **permission).status == 200
    names = {"AttributeName.1": "Policy"}
    assert (
        b"SQS:PurgeQueue" in query(gateway, user, path, Action="GetQueueAttributes", **names).body
    )


def test_sqs_resource_policy(gateway, owner, external):
    root, client = (gateway.client("sqs", who) for who in (owner.root, external))
    url, _ = create_queue(root)
    with fails("AccessDenied"):
        client.send_message(QueueUrl=url, MessageBody="a")
    actions, accounts = ["SendMessage", "GetQueueUrl"], [account_of(external)]
    root.add_permission(QueueUrl=url, Label="share", AWSAccountIds=accounts, Actions=actions)
    assert json.loads(queue_policy(root, url))["Statement"][0]["Sid"] == "share"
    name = url.rpartition("/")[2]
    assert client.get_queue_url(QueueName=name, QueueOwnerAWSAccountId=owner.id)["QueueUrl"] == url
    client.send_message(QueueUrl=url, MessageBody="a")
    assert len(root.receive_message(QueueUrl=url)["Messages"]) == 1

    root.remove_permission(QueueUrl=url, Label="share")
    assert queue_policy(root, url) is None
    with fails("AccessDenied"):
        client.send_message(QueueUrl=url, MessageBody="a")

    deny = grant(owner.root, "sqs:SendMessage", Effect="Deny")
    root.set_queue_attributes(QueueUrl=url, Attributes={"Policy": deny})
    with fails("AccessDenied", "explicit deny in a resource-based policy"):
        root.send_message(QueueUrl=url, MessageBody="a")
    root.set_queue_attributes(QueueUrl=url, Attributes={"Policy": ""})
    root.send_message(QueueUrl=url, MessageBody="a")


def test_an_invalid_policy_changes_nothing(gateway, owner):
    root, name = gateway.client("sqs", owner.root), unique("queue")
    invalid = grant(owner.root, "sqs:*", Effect="Perhaps")
    with fails("InvalidAttributeValue"):
        create_queue(root, name, Policy=invalid)
    assert not root.list_queues(QueueNamePrefix=name).get("QueueUrls")
    url, _ = create_queue(root, name)
    with fails("InvalidAttributeValue"):
        root.set_queue_attributes(QueueUrl=url, Attributes={"Policy": "{}", "DelaySeconds": "7"})
    attributes = root.get_queue_attributes(QueueUrl=url, AttributeNames=["DelaySeconds"])
    assert attributes["Attributes"] == {"DelaySeconds": "0"}


def test_a_policy_can_name_any_resource_but_applies_only_to_its_own(gateway, owner, external):
    root, sender = gateway.client("sqs", owner.root), gateway.client("sqs", external)
    other_url, other_arn = create_queue(root, unique("queue"))
    url, _ = create_queue(root, unique("queue"))
    for resource, is_allowed in ("arn:aws:sqs:*:*:queue*", True), (other_arn, False):
        document = grant(external, "sqs:SendMessage", Resource=resource)
        root.set_queue_attributes(QueueUrl=url, Attributes={"Policy": document})
        with contextlib.nullcontext() if is_allowed else fails("AccessDenied"):
            sender.send_message(QueueUrl=url, MessageBody="a")
        with fails("AccessDenied"):
            sender.send_message(QueueUrl=other_url, MessageBody="a")


def test_a_policy_lasts_exactly_as_long_as_its_resource(gateway, owner, external):
    root, name = gateway.client("sqs", owner.root), unique("queue")
    document = grant(external, "sqs:SendMessage")

    def is_registered(arn: str) -> bool:
        return arn in gateway.cluster.tidegate("resource", "list", "--account-id", owner.id).stdout

    url, arn = create_queue(root, name, Policy=document)
    create_queue(root, name)
    assert queue_policy(root, url) == document and is_registered(arn)
    root.delete_queue(QueueUrl=url)
    assert not is_registered(arn)

    # The same state as after a crash between the deletion and the registry's update.
    create_queue(root, name, Policy=document)
    upstream(gateway, "sqs", owner.id).delete_queue(QueueUrl=url)
    create_queue(root, name)
    assert queue_policy(root, url) is None and not is_registered(arn)
    with fails("AccessDenied"):
        gateway.client("sqs", external).send_message(QueueUrl=url, MessageBody="a")


def test_an_unfinished_claim_does_not_block_a_resource(gateway, owner):
    root = gateway.client("sqs", owner.root)
    url, arn = create_queue(root)
    operator = Environment(Connection(gateway.cluster), "grpc").root
    operator.call_ok("ResourceService/ClaimResource", arn=arn, account_id=owner.id)
    root.send_message(QueueUrl=url, MessageBody="a")
    assert "ACTIVE" in gateway.cluster.tidegate("resource", "get", arn).stdout


def test_accounts_and_regions_are_separate(gateway, owner, external):
    name = unique("queue")
    url, _ = create_queue(gateway.client("sqs", owner.root), name)
    for client in (gateway.client("sqs", external), gateway.client("sqs", owner.root, "eu-west-1")):
        with pytest.raises(client.exceptions.QueueDoesNotExist):
            client.purge_queue(QueueUrl=name)
    for region in ("US-EAST-1", "cn-north-1"):
        with pytest.raises(ClientError):
            gateway.client("sqs", owner.root, region).purge_queue(QueueUrl=url)
    headers = FORM | {"x-moto-account-id": owner.id}
    body = b"Action=ListQueues&Version=2012-11-05"
    response = gateway.request(external, "POST", "/", headers, body, service="sqs")
    assert response.status == 200 and name.encode() not in response.body


def test_an_upstream_with_one_namespace_serves_one_account_and_region(gateway, owner, external):
    arguments = ("--upstream-kind", "other", "--upstream-account", owner.id)
    with running_gateway(gateway.cluster, gateway.store, *arguments) as single:
        url, _ = create_queue(single.client("sqs", owner.root))
        assert url.startswith(f"{single.url}/{owner.id}/")
        with fails("AccessDenied", "does not provide the service for the account"):
            single.client("sqs", external).list_queues()
        with fails("AccessDenied", f"only in the region {REGION}"):
            single.client("sqs", owner.root, "eu-west-1").list_queues()


def test_moto_with_a_fixed_account_serves_only_that_account(gateway, owner, external, tmp_path):
    store = Store(tmp_path, "moto")
    spawn, fixed = store.spawn, {"MOTO_ACCOUNT_ID": owner.id}
    store.spawn = lambda *command, env: spawn(*command, env=env | fixed)
    with contextlib.ExitStack() as stack:
        stack.callback(store.stop)
        store.start()
        single = stack.enter_context(running_gateway(gateway.cluster, store))
        create_queue(single.client("sqs", owner.root))
        with fails("AccessDenied", "does not provide the service for the account"):
            single.client("sqs", external).list_queues()


def test_sns(gateway, owner, external):
    root, client = (gateway.client("sns", who) for who in (owner.root, external))
    topic, other = (root.create_topic(Name=unique("topic"))["TopicArn"] for _ in range(2))
    queues = gateway.client("sqs", owner.root)
    url, queue = create_queue(queues)
    root.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
    user = gateway.client("sns", owner.user({"Action": "sns:Publish", "Resource": other}))
    user.publish(TopicArn=other, Message="a")
    for caller in (user, client):
        with fails("AuthorizationError", f"SNS:Publish on resource: {topic}"):
            caller.publish(TopicArn=topic, Message="a")

    def statement_ids():
        document = root.get_topic_attributes(TopicArn=topic)["Attributes"]["Policy"]
        return [statement.get("Sid") for statement in json.loads(document)["Statement"]]

    accounts = [account_of(external)]
    root.add_permission(TopicArn=topic, Label="a", AWSAccountId=accounts, ActionName=["Publish"])
    assert statement_ids() == ["__default_statement_ID", "a"]
    client.publish(TopicArn=topic, Message="a")
    assert len(queues.receive_message(QueueUrl=url)["Messages"]) == 1
    with fails("AuthorizationError"):
        client.get_topic_attributes(TopicArn=topic)

    document = grant(external, "sns:Subscribe", Sid="b")
    root.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=document)
    assert statement_ids() == ["b"]
    client.subscribe(TopicArn=topic, Protocol="email", Endpoint="a@example.com")
    with fails("AuthorizationError", "sqs:sendmessage"):
        client.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
    own = client.create_topic(Name=unique("topic"))["TopicArn"]
    with fails("AuthorizationError", "account or region"):
        client.subscribe(TopicArn=own, Protocol="sqs", Endpoint=queue)


def test_lambda_needs_the_role_and_the_code(gateway, owner):
    role, other_role = owner.role(service=LAMBDA), owner.role(service=LAMBDA)
    bucket = gateway.create_bucket(owner.root)
    for key in ("allowed", "denied"):
        gateway.client("s3", owner.root).put_object(Bucket=bucket, Key=key, Body=archive())
    to_lambda = {"StringEquals": {"iam:PassedToService": "lambda.amazonaws.com"}}
    user = owner.user(
        {"Action": "lambda:CreateFunction"},
        {"Action": "iam:PassRole", "Resource": role, "Condition": to_lambda},
        {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/allowed"},
    )
    client = gateway.client("lambda", user)
    function = create_function(client, role, S3Bucket=bucket, S3Key="allowed")
    with fails(DENIED, f"iam:PassRole on resource: {other_role}"):
        create_function(client, other_role)
    with fails(DENIED, "s3:GetObject"):
        create_function(client, role, S3Bucket=bucket, S3Key="denied")
    with fails(DENIED, f"lambda:InvokeFunction on resource: {function}"):
        client.invoke(FunctionName=function)


def test_lambda_resource_policy(gateway, owner, external):
    root, client = (gateway.client("lambda", who) for who in (owner.root, external))
    role, name = owner.role(service=LAMBDA), unique("function")
    function = create_function(root, role, name)
    version = root.publish_version(FunctionName=name)["Version"]
    root.create_alias(FunctionName=name, Name="live", FunctionVersion=version)
    alias = f"{function}:live"
    permission = {"StatementId": "a", "Action": "lambda:GetFunction", "Principal": external.arn}

    root.add_permission(FunctionName=name, Qualifier="live", **permission)
    client.get_function(FunctionName=alias)
    with fails(DENIED):
        client.get_function(FunctionName=function)
    with fails("ResourceNotFoundException"):
        root.get_policy(FunctionName=name)
    root.add_permission(FunctionName=name, **permission)
    with fails("ResourceConflictException"):
        root.add_permission(FunctionName=name, **permission)
    root.remove_permission(FunctionName=name, StatementId="a")
    (statement,) = json.loads(root.get_policy(FunctionName=alias)["Policy"])["Statement"]
    assert statement["Resource"] == alias

    root.add_permission(FunctionName=name, **permission)
    root.delete_alias(FunctionName=name, Name="live")
    root.create_alias(FunctionName=name, Name="live", FunctionVersion=version)
    client.get_function(FunctionName=function)
    with fails(DENIED):
        client.get_function(FunctionName=alias)
    root.delete_function(FunctionName=name)
    create_function(root, role, name)
    with fails(DENIED):
        client.get_function(FunctionName=function)


def test_kms_authorizes_the_key_behind_an_alias_or_ciphertext(gateway, owner):
    root = gateway.client("kms", owner.root)
    mine, theirs = (root.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    alias = "alias/" + unique("key")
    root.create_alias(AliasName=alias, TargetKeyId=mine)
    user = owner.user({"Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": mine})
    client = gateway.client("kms", user)

    ciphertext = client.encrypt(KeyId=alias, Plaintext=b"a")["CiphertextBlob"]
    assert client.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"a"
    root.update_alias(AliasName=alias, TargetKeyId=theirs)
    with fails(DENIED, theirs):
        client.encrypt(KeyId=alias, Plaintext=b"a")
    ciphertext = root.encrypt(KeyId=theirs, Plaintext=b"a")["CiphertextBlob"]
    with fails(DENIED, theirs):
        client.decrypt(CiphertextBlob=ciphertext)
    with pytest.raises(ClientError):
        client.decrypt(CiphertextBlob=ciphertext, KeyId=mine)


def test_kms_key_policy(gateway, owner, external):
    root, client = (gateway.client("kms", who) for who in (owner.root, external))
    key = root.create_key()["KeyMetadata"]["Arn"]
    (default,) = json.loads(root.get_key_policy(KeyId=key)["Policy"])["Statement"]
    assert default["Principal"] == {"AWS": owner.root.arn}
    with fails(DENIED):
        client.encrypt(KeyId=key, Plaintext=b"a")

    shared = {"Principal": {"AWS": external.arn}, "Action": ["kms:Encrypt", "kms:Decrypt"]}
    with fails("MalformedPolicyDocumentException", "will not allow you to update"):
        root.put_key_policy(KeyId=key, Policy=policy(shared))
    with fails("MalformedPolicyDocumentException", "will not allow you to update"):
        root.create_key(Policy=policy(shared))
    root.put_key_policy(KeyId=key, Policy=policy(shared), BypassPolicyLockoutSafetyCheck=True)
    ciphertext = client.encrypt(KeyId=key, Plaintext=b"a")["CiphertextBlob"]
    assert client.decrypt(KeyId=key, CiphertextBlob=ciphertext)["Plaintext"] == b"a"
    with fails(DENIED):
        root.describe_key(KeyId=key)


def test_an_existing_key_must_be_adopted(gateway, owner, tmp_path):
    key = upstream(gateway, "kms", owner.id).create_key()["KeyMetadata"]["Arn"]
    root = gateway.client("kms", owner.root)
    with fails(DENIED):
        root.describe_key(KeyId=key)
    (tmp_path / "policy.json").write_text(grant(owner.root, "kms:*"))
    adopted = gateway.cluster.tidegate("--output", "json", "resource", "adopt", key, owner.id)
    claim = json.loads(adopted.stdout)["resource"]["claim_id"]
    gateway.cluster.tidegate(
        "resource", "put-policy", key, owner.id, claim, tmp_path / "policy.json"
    )
    root.describe_key(KeyId=key)


def test_secrets_manager(gateway, owner, external):
    root, client = (gateway.client("secretsmanager", who) for who in (owner.root, external))
    name = unique("secret")
    arn = root.create_secret(Name=name, SecretString="a")["ARN"]
    other = root.create_secret(Name=unique("secret"), SecretString="b")["Name"]
    user = gateway.client("secretsmanager", owner.user({"Action": "*", "Resource": arn}))
    assert user.get_secret_value(SecretId=name)["SecretString"] == "a"
    with fails(DENIED):
        user.get_secret_value(SecretId=other)
    with fails(DENIED):
        client.get_secret_value(SecretId=arn)

    public = policy({"Principal": "*", "Action": "secretsmanager:GetSecretValue"})
    with fails("PublicPolicyException"):
        root.put_resource_policy(SecretId=name, ResourcePolicy=public, BlockPublicPolicy=True)
    document = grant(external, "secretsmanager:GetSecretValue")
    root.put_resource_policy(SecretId=name, ResourcePolicy=document, BlockPublicPolicy=True)
    root.put_secret_value(SecretId=name, SecretString="c")
    assert root.get_resource_policy(SecretId=name)["ResourcePolicy"] == document
    assert client.get_secret_value(SecretId=arn)["SecretString"] == "c"
    root.delete_resource_policy(SecretId=name)
    with fails(DENIED):
        client.get_secret_value(SecretId=arn)


def test_ssm(gateway, owner, external):
    root, client = (gateway.client("ssm", who) for who in (owner.root, external))
    name, other = "/app/" + unique("parameter"), "/app/" + unique("parameter")
    for parameter in (name, other):
        root.put_parameter(Name=parameter, Value=parameter, Type="String")
    arn = f"arn:aws:ssm:{REGION}:{owner.id}:parameter{name}"
    user = owner.user({"Action": "ssm:Get*", "Resource": arn})
    with fails(DENIED):
        gateway.client("ssm", user).get_parameters(Names=[name, other])
    # moto also reads a JSON body as a form.
    headers = {"X-Amz-Target": "AmazonSSM.GetParameter"}
    body = json.dumps({"Name": name, "Padding": f"&Name={other}&"}).encode()
    response = gateway.request(user, "POST", "/", headers, body, service="ssm")
    assert json.loads(response.body)["Parameter"]["Value"] == name

    document = grant(external, "ssm:GetParameter")
    root.put_resource_policy(ResourceArn=arn, Policy=document)
    root.put_parameter(Name=name, Value="new", Type="String", Overwrite=True)
    assert root.get_resource_policies(ResourceArn=arn)["Policies"][0]["Policy"] == document
    assert client.get_parameter(Name=arn)["Parameter"]["Value"] == "new"
    root.delete_parameters(Names=[other, name])
    root.put_parameter(Name=name, Value="new", Type="String")
    with fails(DENIED):
        client.get_parameter(Name=arn)


def test_unknown_keys_and_operations_are_denied(gateway, owner):
    unknown = Identity("AKIAIOSFODNN7EXAMPLE", "secret")
    with fails("UnrecognizedClientException"):
        gateway.client("dynamodb", unknown).list_tables()
    with fails("InvalidClientTokenId"):
        gateway.client("sqs", unknown).list_queues()
    with fails("InvalidSignatureException"):
        gateway.client("dynamodb", Identity(owner.root.key_id, "wrong")).list_tables()
    with fails(DENIED, "cannot determine the required permissions"):
        gateway.client("dynamodb", owner.root).import_table()
    with fails(DENIED, "is not enabled"):
        gateway.client("kinesis", owner.root).list_streams()


def test_all_services_can_be_enabled(gateways, owner):
    gateway, name = gateways("moto", "--enable-all-services"), unique("stream")
    stream = f"arn:aws:kinesis:{REGION}:{owner.id}:stream/{name}"
    client = gateway.client("kinesis", owner.user({"Action": "kinesis:*", "Resource": stream}))
    client.create_stream(StreamName=name, ShardCount=1)
    with fails(DENIED, f"on resource: {stream}-2 because"):
        client.create_stream(StreamName=f"{name}-2", ShardCount=1)
    assert "WARNING: The permissions of these services have not been" in gateway.log.read_text()


def test_a_standalone_gateway_rejects_transforms(gateway, owner):
    client = gateway.client("cloudformation", owner.root)
    for body in ["Transform: AWS::Serverless-2016-10-31", "Outputs: {A: !Transform {Name: Own}}"]:
        with fails("ValidationError", "moto ignores the transform"):
            client.create_stack(StackName=unique("stack"), TemplateBody=body)


def test_a_stack_is_named_by_its_name_or_arn(gateway, owner):
    name = unique("stack")
    stacks = f"arn:aws:cloudformation:{REGION}:{owner.id}:stack"
    user = owner.user({"Action": "cloudformation:*", "Resource": f"{stacks}/{name}/*"})
    client = gateway.client("cloudformation", user)
    stack = client.create_stack(StackName=name, TemplateBody='{"Resources": {}}')["StackId"]
    for identifier in (name, stack):
        assert client.describe_stacks(StackName=identifier)["Stacks"][0]["StackId"] == stack
    other = f"{stacks}/other"
    for identifier, resource in [("other", f"{other}/*"), (f"{other}/id", f"{other}/id")]:
        with fails("AccessDenied", f"on resource: {resource} because"):
            client.delete_stack(StackName=identifier)
