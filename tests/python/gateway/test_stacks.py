"""CloudFormation through `tidegate dev`, which copies the resources of moto's stacks."""

import json
import venv

import pytest

from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, unique
from support.gateway_services import fails
from support.stacks import TRUST, Account, allow, function, grant, resource, role, template

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def dev(tidegate, stores):
    args = ["--upstream", stores("moto").url]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
        yield cluster


@pytest.fixture
def account(dev):
    return Account(dev)


def nested(url, **more) -> dict:
    return resource("CloudFormation::Stack", TemplateURL=url, **more)


def parent_of(url) -> str:
    return template({"Nested": nested(url)})


def with_role(name) -> str:
    return template({"Role": role(RoleName=name)})


@pytest.fixture
def hostile(tmp_path):
    """A template that makes moto create a directory. The test fails if it does."""
    yield f"Resources: {{}}\nMetadata: !!python/object/apply:os.mkdir ['{tmp_path}/executed']"
    assert not (tmp_path / "executed").exists()


def test_resources_are_copied_updated_and_removed(account):
    managed = {"Fn::Sub": "arn:${AWS::Partition}:iam::aws:policy/AmazonSNSReadOnlyAccess"}
    users = {"AWS": {"Fn::GetAtt": ["Role", "Arn"]}}
    resources = {
        "Role": role(ManagedPolicyArns=[managed, {"Ref": "Managed"}]),
        "Managed": resource("IAM::ManagedPolicy", PolicyDocument=allow("dynamodb:ListTables")),
        "Grant": grant("s3:PutObject"),
        "Bucket": resource("S3::Bucket"),
        "Kept": resource("S3::Bucket") | {"DeletionPolicy": "Retain"},
        "Key": resource("KMS::Key", KeyPolicy=allow("kms:Encrypt", Principal=users)),
        "Function": function({"Fn::GetAtt": ["Role", "Arn"]}),
        "Permission": resource(
            "Lambda::Permission",
            FunctionName={"Ref": "Function"},
            Action="lambda:InvokeFunction",
            Principal="sns.amazonaws.com",
        ),
    }
    ids = account.deploy("app", resources)
    assert account.findings() == ""
    session = account.assume(f"arn:aws:iam::{account.id}:role/{ids['Role']}")
    s3, note = account.client("s3", session), {"Bucket": ids["Bucket"], "Key": "note"}
    s3.put_object(**note)
    with fails("AccessDenied", "s3:DeleteObject"):
        s3.delete_object(**note)
    account.client("sqs", session).list_queues()
    account.client("sns", session).list_topics()
    account.client("dynamodb", session).list_tables()
    account.client("kms", session).encrypt(KeyId=ids["Key"], Plaintext=b"text")
    with fails("AccessDeniedException"):
        account.client("kms").encrypt(KeyId=ids["Key"], Plaintext=b"text")
    permissions = account.client("lambda").get_policy(FunctionName=ids["Function"])["Policy"]
    assert json.loads(permissions)["Statement"][0]["Principal"] == {"Service": "sns.amazonaws.com"}

    account.deploy("app", resources | {"Grant": grant("s3:DeleteObject")}, "update_stack")
    s3.delete_object(**note)
    with fails("AccessDenied", "s3:PutObject"):
        s3.put_object(**note)

    account.stacks.delete_stack(StackName="app")
    assert account.roles() == [] and account.iam.list_policies(Scope="Local")["Policies"] == []
    assert [b["Name"] for b in account.client("s3").list_buckets()["Buckets"]] == [ids["Kept"]]
    assert account.findings() == ""


def test_the_key_of_a_table_needs_permission(account):
    everything = {"Principal": {"AWS": account.root.arn}, "Action": "kms:*"}
    key = {"KeyPolicy": json.loads(policy(everything))}
    table = {
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        "SSESpecification": {"SSEEnabled": True, "KMSMasterKeyId": {"Fn::GetAtt": ["Key", "Arn"]}},
    }
    resources = {
        "Key": {"Type": "AWS::KMS::Key", "Properties": key},
        "Table": {"Type": "AWS::DynamoDB::Table", "Properties": table},
    }
    ids = account.deploy("app", resources)
    user = account.user({"Action": "dynamodb:*"})
    query = f'SELECT * FROM "{ids["Table"]}"'
    with fails("AccessDeniedException", "kms:Decrypt"):
        account.client("dynamodb", user).execute_statement(Statement=query)
    account.client("dynamodb").execute_statement(Statement=query)


def delivery(condition=None, **queue) -> dict:
    """Returns a topic, a subscribed queue, and the queue's policy."""
    arn = {"Fn::GetAtt": ["Queue", "Arn"]}
    source = {"ArnEquals": {"aws:SourceArn": condition or {"Ref": "Topic"}}}
    sns = {"Service": "sns.amazonaws.com"}
    access = allow("sqs:SendMessage", Principal=sns, Resource=arn, Condition=source)
    return {
        "Queue": resource("SQS::Queue", **queue),
        "Topic": resource("SNS::Topic", Subscription=[{"Protocol": "sqs", "Endpoint": arn}]),
        "Access": resource("SQS::QueuePolicy", Queues=[{"Ref": "Queue"}], PolicyDocument=access),
    }


def test_wrong_and_not_checked_are_separate(account):
    account.deploy("app", delivery() | {"Metadata": resource("CDK::Metadata")})
    assert account.findings() == account.findings("not_checked") == ""
    account.deploy("app", delivery("{{resolve:ssm:topic}}"), "update_stack")
    assert account.findings() == ""
    assert "depends on a part of a stack" in account.findings("not_checked")
    resources = delivery() | {"Invalid": role("no-colon")}
    del resources["Access"]
    account.deploy("app", resources, "update_stack")
    findings = account.findings()
    assert "sqs:SendMessage" in findings and "the policy own of the role app-Invalid" in findings
    account.stacks.delete_stack(StackName="app")
    assert account.findings() == ""


def test_a_stack_sets_no_policy_on_an_existing_resource(account):
    sqs = account.client("sqs")
    url = sqs.create_queue(QueueName="theirs")["QueueUrl"]
    # moto lets an update turn a parameter into the bucket of the same name.
    decoy = resource("SSM::Parameter", Name=account.bucket, Type="String", Value="v")
    account.deploy("app", delivery(QueueName="theirs") | {"Bucket": decoy})
    account.deploy("app", delivery(QueueName="theirs") | public_bucket(), "update_stack")
    attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    assert "Policy" not in attributes
    with fails("NoSuchBucketPolicy"):
        account.client("s3").get_bucket_policy(Bucket=account.bucket)
    assert account.findings("not_checked").count("this stack did not create") == 2


def public_bucket(action="s3:GetObject") -> dict:
    access = allow(action, Principal="*", Resource={"Fn::Sub": "arn:aws:s3:::${Bucket}/*"})
    return {
        "Bucket": resource("S3::Bucket", PublicAccessBlockConfiguration={"BlockPublicAcls": True}),
        "Public": resource("S3::BucketPolicy", Bucket={"Ref": "Bucket"}, PolicyDocument=access),
    }


def test_a_bucket_policy_is_validated_and_removed(account):
    s3, name = account.client("s3"), account.deploy("app", public_bucket())["Bucket"]
    assert f"{name}/*" in s3.get_bucket_policy(Bucket=name)["Policy"]
    change, body = {"StackName": "app", "ChangeSetName": "c"}, public_bucket("s3:ListBucket")
    account.stacks.create_change_set(**change, ChangeSetType="UPDATE", TemplateBody=template(body))
    account.stacks.execute_change_set(**change)
    assert "Action does not apply" in account.findings()
    account.deploy("app", {"Bucket": public_bucket()["Bucket"]}, "update_stack")
    with fails("NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=name)


def test_long_names_are_shortened_and_kept(account):
    stack, name = "s" * 60, "Role" * 20

    def resources(action: str) -> dict:
        managed = {"PolicyDocument": allow(action), "Roles": [{"Ref": name}]}
        return {
            name: role(action),
            "User": resource("IAM::User", Policies=role(action)["Properties"]["Policies"]),
            "Managed" * 10: resource("IAM::ManagedPolicy", **managed),
            "Function": function({"Fn::GetAtt": [name, "Arn"]}),
        }

    short = account.deploy(stack, resources("sqs:ListQueues"))[name]
    account.deploy(stack, resources("sns:ListTopics"), "update_stack")
    assert account.roles() == [short]
    session = account.assume(f"arn:aws:iam::{account.id}:role/{short}")
    account.client("sns", session).list_topics()
    with fails("AccessDenied"):
        account.client("sqs", session).list_queues()
    url = account.upload("t", template(resources("sns:ListTopics") | delivery()))
    account.deploy("outer", {"Nested": nested(url)})
    assert account.findings() == account.findings("not_checked") == ""


def test_policies_and_protocols_follow_parameters(account):
    arn = {"Fn::Sub": ["${Arn}/${!aws:userid}", {"Arn": {"Fn::Sub": "arn:aws:s3:::${Protocol}"}}]}
    own = {"PolicyName": "own", "PolicyDocument": allow("s3:*", Resource=[arn, {"Ref": "Arns"}])}
    nothing = {"Ref": "AWS::NoValue"}
    policies = [{"Fn::If": ["Never", nothing, own]}, {"Fn::If": ["Never", own, nothing]}]
    subscription = {"Protocol": {"Ref": "Protocol"}, "Endpoint": "a@example.com"}
    body = {
        "Parameters": {"Protocol": {"Type": "String"}, "Arns": {"Type": "CommaDelimitedList"}},
        "Conditions": {"Never": {"Fn::Equals": [{"Ref": "Protocol"}, "none"]}},
        "Resources": {
            "Role": resource("IAM::Role", AssumeRolePolicyDocument=TRUST, Policies=policies),
            "Grant": grant("*") | {"Condition": "Never"},
            "Topic": resource("SNS::Topic", Subscription=[subscription]),
        },
    }

    def deploy(protocol: str):
        values = {"Protocol": protocol, "Arns": "arn:aws:s3:::a,arn:aws:s3:::b"}
        given = [{"ParameterKey": key, "ParameterValue": value} for key, value in values.items()]
        account.stacks.create_stack(StackName="a", TemplateBody=json.dumps(body), Parameters=given)

    with fails("ValidationError", "--allow-http-subscriptions"):
        deploy("http")
    deploy("email")
    [name] = account.roles()
    assert account.iam.list_role_policies(RoleName=name)["PolicyNames"] == ["own"]
    arns = [f"arn:aws:s3:::{rest}" for rest in ("email/${aws:userid}", "a", "b")]
    found = account.iam.get_role_policy(RoleName=name, PolicyName="own")["PolicyDocument"]
    assert found == allow("s3:*", Resource=arns)


def test_nested_stacks_and_roles_from_elsewhere(account):
    url, existing = account.upload("t", with_role("inner")), account.role()
    account.deploy("outer", {"Nested": nested(url), "Function": function(existing)})
    account.deploy("other", {"Grant": grant("s3:*", "inner")})
    assert account.iam.list_role_policies(RoleName="inner")["PolicyNames"] == ["grant", "own"]
    account.stacks.delete_stack(StackName="other")
    assert account.iam.list_role_policies(RoleName="inner")["PolicyNames"] == ["own"]
    account.stacks.delete_stack(StackName="outer")
    assert account.roles() == [existing.rpartition("/")[2]]


def test_a_stack_does_not_take_over_an_existing_role(account):
    name = account.role({"Action": "s3:GetObject"}).rpartition("/")[2]
    account.deploy("app", {"Role": role("*", RoleName=name)})
    assert f"the role {name} could not be copied" in account.findings()
    assert account.iam.list_role_policies(RoleName=name)["PolicyNames"] == ["Own"]
    account.stacks.delete_stack(StackName="app")
    assert account.roles() == [name]


def test_a_change_set_belongs_to_its_stack(account):
    body, ids = template({"Role": role()}), {}
    for name in ("mine", "theirs"):
        ids[name] = account.stacks.create_change_set(
            StackName=name, ChangeSetName="change", ChangeSetType="CREATE", TemplateBody=body
        )["Id"]
    own = f"arn:aws:cloudformation:*:{account.id}:stack/mine/*"
    stacks = account.client("cloudformation", account.user({"Action": "*", "Resource": own}))
    listed = stacks.list_change_sets(StackName="mine")["Summaries"]
    assert [entry["ChangeSetId"] for entry in listed] == [ids["mine"]]
    with fails("AccessDenied", "stack/theirs/"):
        stacks.execute_change_set(ChangeSetName=ids["theirs"])
    with fails("ChangeSetNotFound"):
        stacks.execute_change_set(StackName="mine", ChangeSetName=ids["theirs"])
    with fails("AccessDenied"):
        stacks.describe_stacks()
    stacks.execute_change_set(StackName="mine", ChangeSetName="change")
    assert [name.split("-")[0] for name in account.roles()] == ["mine"]
    with fails("InvalidChangeSetStatus"):
        stacks.execute_change_set(ChangeSetName=ids["mine"])
    for _ in range(2):
        stacks.delete_change_set(StackName="mine", ChangeSetName="change")
    assert account.stacks.describe_change_set(ChangeSetName=ids["theirs"])["StackName"] == "theirs"


def test_a_condition_on_a_change_set_also_applies_to_its_arn(account):
    change = {"StackName": "app", "ChangeSetName": "prod", "ChangeSetType": "CREATE"}
    arn = account.stacks.create_change_set(**change, TemplateBody=template({"Role": role()}))["Id"]
    condition = {"StringNotEquals": {"cloudformation:ChangeSetName": "prod"}}
    stacks = account.client("cloudformation", account.user({"Action": "*", "Condition": condition}))
    for name in ("prod", arn):
        with fails("AccessDenied"):
            stacks.execute_change_set(StackName="app", ChangeSetName=name)


def test_a_request_cannot_reach_another_account(dev, account):
    other, bucket, body = Account(dev), unique("private"), template({})
    other.deploy("app", {"Bucket": resource("S3::Bucket", BucketName=bucket)})
    other.client("s3").put_object(Bucket=bucket, Key="t", Body=body)
    for url in (f"http://127.0.0.1/{bucket}/t", f"https://{bucket}.s3.amazonaws.com/t"):
        other.stacks.get_template_summary(TemplateURL=url)
        with fails("AccessDenied", "s3:GetObject"):
            account.stacks.create_stack(StackName="app", TemplateURL=url)
    with fails("BucketAlreadyExists"):
        account.deploy("taken", {"Bucket": resource("S3::Bucket", BucketName=bucket)})
    account.stacks.delete_stack(StackName="taken")
    other.client("s3").head_object(Bucket=bucket, Key="t")

    topic = f"arn:aws:sns:{account.stacks.meta.region_name}:{other.id}:topic"
    with fails("AccessDenied", "outside the request's account"):
        account.stacks.create_stack(StackName="app", TemplateBody=body, NotificationARNs=[topic])
    with fails("AccessDenied", "a stack set changes other accounts"):
        account.stacks.create_stack_instances(StackSetName="s", Accounts=[other.id], Regions=["a"])
    with fails("ValidationError", "YAML tags for Python"):
        account.stacks.get_template_summary(TemplateBody="A: !!%70ython/object/apply:os.getpid []")
    deployer = account.client("cloudformation", account.user({"Action": "cloudformation:*"}))
    with fails("AccessDenied", "iam:PassRole"):
        deployer.create_stack(StackName="app", TemplateBody=body, RoleARN=account.role())


def test_a_nested_template_cannot_run_code(account, hostile):
    stacks, url = account.stacks, account.upload("hostile", hostile)
    plain, stack = parent_of(url), json.dumps(nested(url))
    account.deploy("app", {})
    for body in (
        plain,
        parent_of(account.upload("middle", plain)),
        parent_of({"Fn::Join": ["", [url[:-3], url[-3:]]]}),
        plain.replace("::Stack", r"::\u0053tack"),
        plain.replace("::Stack", "::St\\\n  ack"),
        plain.replace('"Type"', '"Type": "AWS::SQS::Queue", "Type"'),
        f"Metadata: &stack {stack}\nResources: {{Nested: {{<<: *stack}}}}",
    ):
        with fails("ValidationError", "YAML tags for Python"):
            stacks.create_stack(StackName="new", TemplateBody=body)
    with fails("ValidationError", "YAML tags for Python"):
        stacks.update_stack(StackName="app", TemplateURL=account.upload("top", plain))
    with fails("ValidationError", "YAML tags for Python"):
        stacks.create_change_set(StackName="app", ChangeSetName="c", TemplateBody=plain)

    # moto would replace the checked URL with the result of the function.
    safe = account.upload("safe", template({}))
    for disguised in (
        nested(safe) | {"Fn::Select": [0, [nested(url)]]},
        nested(safe, **{"Fn::Select": [0, [{"TemplateURL": url}]]}),
    ):
        with fails("ValidationError", "a function cannot define"):
            account.deploy("new", {"Nested": disguised})


def test_moto_gets_the_nested_template_that_was_checked(account, hostile):
    stacks, body = account.stacks, parent_of(account.upload("t", with_role("checked")))
    change = {"StackName": "app", "ChangeSetName": "change"}
    stacks.create_change_set(**change, ChangeSetType="CREATE", TemplateBody=body)
    account.upload("t", hostile)
    stacks.execute_change_set(**change)
    assert account.roles() == ["checked"]
    with fails("ValidationError", "YAML tags for Python"):
        stacks.update_stack(StackName="app", UsePreviousTemplate=True)
    with fails("InvalidBucketName"):
        account.client("s3").put_object(Bucket="tidegate_templates", Key="t", Body=hostile)
    stacks.delete_stack(StackName="app")
    assert account.roles() == []


def test_nested_objects_are_read_as_the_caller(dev, account):
    url = account.upload("t", template({}))
    account.upload("names", '{"Names": {"Role": "included"}}')
    include = {"Name": "AWS::Include", "Parameters": {"Location": f"s3://{account.bucket}/names"}}
    including = json.loads(with_role({"Fn::FindInMap": ["Map", "Names", "Role"]}))
    including = json.dumps(including | {"Mappings": {"Map": {"Fn::Transform": include}}})
    deployer = account.client("cloudformation", account.user({"Action": "cloudformation:*"}))
    for stacks in (deployer, Account(dev).stacks):
        for body in (parent_of(url), including):
            with fails("AccessDenied", "s3:GetObject"):
                stacks.create_stack(StackName="app", TemplateBody=body)
    account.stacks.create_stack(StackName="app", TemplateBody=including)
    assert account.roles() == ["included"]
    assert deployer.get_template_summary(TemplateBody=parent_of("./local.yaml"))["ResourceTypes"]

    key = account.client("kms").create_key()["KeyMetadata"]["Arn"]
    account.upload("t", template({}), ServerSideEncryption="aws:kms", SSEKMSKeyId=key)
    reader = account.client("cloudformation", account.user({"NotAction": "kms:*"}))
    with fails("AccessDenied", "kms:Decrypt"):
        reader.create_stack(StackName="encrypted", TemplateBody=parent_of(url))


def test_templates_have_limits_and_only_s3_urls(account):
    url, bucket = account.upload("t", template({})), account.bucket
    other_urls = (
        f"https://{bucket}.example.com/t",
        f"https://example.com/{bucket}/t",
        f"https://{bucket}.s3.amazonaws.com.example.com/t",
        f"file://localhost/{bucket}/t",
        "https://s3.amazonaws.com/tidegate_templates/t",
    )
    aliases = f"A: &a {'x' * 10_000}\nB: [{'*a, ' * 1000}]"
    for body, message in (
        *((parent_of(other), "not a supported S3 URL") for other in other_urls),
        (parent_of({"Fn::GetAtt": ["Parameter", "Value"]}), "not known before the deployment"),
        (parent_of(url + "-missing"), "does not exist"),
        (parent_of(account.upload("large", template({}) + " " * 2**20)), "exceeds 1 MiB"),
        (parent_of(account.upload("t-loop", parent_of(url + "-loop"))), "8 levels deep"),
        (template({f"N{i}": nested(url) for i in range(201)}), "over 200 nested templates"),
        (parent_of(account.upload("aliases", aliases)), "too large or too complex"),
        ("- " * 20_000, "too large or too complex"),
        ("[" * 20_000, "Template format error"),
    ):
        with fails("ValidationError", message):
            account.stacks.create_stack(StackName="app", TemplateBody=body)
    lint = "Metadata: {cfn-lint: {config: {append_rules: [.]}}}"
    with fails("ValidationError", "append_rules is not allowed"):
        account.stacks.validate_template(TemplateBody=lint)
    assert account.stacks.list_stacks()["StackSummaries"] == []


def test_parameters_and_conditions_select_nested_templates(account):
    body = """# Comments & <markup> are kept.
Description: "caf\\u00e9"
Parameters: {Bucket: {Type: String}, Stage: {Type: String, Default: test}}
Mappings: {Stages: {test: {Key: first}, live: {Key: second}}}
Conditions: {Never: !Not [!Equals [yes, true]]}
Resources:
  Unused: {Type: 'AWS::CloudFormation::Stack', Condition: Never, Properties: {TemplateURL: none}}
  Nested:
    Type: AWS::CloudFormation::Stack
    Properties:
      TemplateURL: !Sub https://${Bucket}.s3.${AWS::Region}.${AWS::URLSuffix}/middle
      Parameters:
        Path: !Join [/, [!Ref Bucket, !FindInMap [Stages, !Ref Stage, Key]]]
"""
    stacks = account.stacks
    middle = json.loads(parent_of({"Fn::Sub": stacks.meta.endpoint_url + "/${Path}"}))
    account.upload("middle", json.dumps(middle | {"Parameters": {"Path": {"Type": "String"}}}))
    for name in ("first", "second"):
        account.upload(name, with_role(name))
    bucket = {"ParameterKey": "Bucket", "ParameterValue": account.bucket}
    stacks.create_stack(StackName="app", TemplateBody=body, Parameters=[bucket])
    assert account.roles() == ["first"]
    parameters = [
        {"ParameterKey": "Bucket", "UsePreviousValue": True},
        {"ParameterKey": "Stage", "ParameterValue": "live"},
    ]
    stacks.update_stack(StackName="app", UsePreviousTemplate=True, Parameters=parameters)
    assert account.roles() == ["second"]
    assert stacks.get_template(StackName="app")["TemplateBody"] == body
    assert stacks.describe_stacks(StackName="app")["Stacks"][0]["Description"] == "caf\u00e9"


def test_templates_cannot_have_http_subscriptions(account):
    def topic(subscriptions) -> dict:
        return resource("SNS::Topic", Subscription=subscriptions)

    http = {"Protocol": "http", "Endpoint": "http://127.0.0.1:1/"}
    url = account.upload("topic", template({"Topic": topic([http])}))
    for denied in [
        topic([http]),
        topic([http | {"Protocol": {"Fn::Join": ["", ["ht", "tp"]]}}]),
        topic({"Fn::If": ["Any", [], [http]]}),
        topic([{"Fn::Select": [0, [http]]}]),
        resource("SNS::Subscription", **http),
        resource("CloudFormation::Stack", TemplateURL=url),
    ]:
        with fails("ValidationError", "--allow-http-subscriptions"):
            account.deploy("denied", {"Denied": denied})
    account.deploy("mail", {"Topic": topic([{"Protocol": "email", "Endpoint": "a@example.com"}])})


SAM = "AWS::Serverless-2016-10-31"
SAM_APPLICATION = f"""
Transform: [AWS::LanguageExtensions, {SAM}]
Parameters:
  Name: {{Type: String}}
Resources:
  Queue: {{Type: AWS::SQS::Queue, Properties: {{QueueName: !Ref Name}}}}
  Function:
    Type: AWS::Serverless::Function
    Properties:
      InlineCode: pass
      Runtime: python3.12
      Handler: a.b
      Policies: [AmazonSNSReadOnlyAccess, SQSSendMessagePolicy: {{QueueName: !Ref Name}}]
      Events:
        Get: {{Type: Api, Properties: {{Path: /, Method: get}}}}
Outputs: {{Role: {{Value: !Sub "<${{FunctionRole}}>"}}}}
"""


def sam(kind: str, **properties) -> str:
    return json.dumps({"Transform": SAM, "Resources": {"Main": resource(kind, **properties)}})


def test_a_sam_template_is_expanded(account):
    stacks, name = account.stacks, [{"ParameterKey": "Name", "ParameterValue": "jobs"}]
    change = {"StackName": "app", "ChangeSetName": "first"}
    stacks.create_change_set(
        **change, ChangeSetType="CREATE", TemplateBody=SAM_APPLICATION, Parameters=name
    )
    stacks.execute_change_set(**change)
    [own] = account.roles()
    [stack] = stacks.describe_stacks(StackName="app")["Stacks"]
    assert stack["Outputs"] == [{"OutputKey": "Role", "OutputValue": f"<{own}>"}]
    attached = account.iam.list_attached_role_policies(RoleName=own)["AttachedPolicies"]
    assert "AmazonSNSReadOnlyAccess" in [each["PolicyName"] for each in attached]
    inline = account.iam.get_role_policy(RoleName=own, PolicyName="FunctionRolePolicy1")
    assert f"{account.id}:jobs" in str(inline)
    assert "moto ignores the transform AWS::LanguageExtensions" in account.findings("not_checked")
    assert "moto ignores Body" in account.findings("not_checked")
    summary = stacks.get_template_summary(TemplateBody=SAM_APPLICATION)
    assert "AWS::IAM::Role" in summary["ResourceTypes"]
    original = stacks.get_template(StackName="app", TemplateStage="Original")
    assert original["TemplateBody"] == SAM_APPLICATION
    assert "FunctionRole" in stacks.get_template(StackName="app")["TemplateBody"]["Resources"]
    with fails("ValidationError", "No updates are to be performed"):
        stacks.update_stack(StackName="app", UsePreviousTemplate=True, Parameters=name)


def test_sam_templates_are_checked_at_every_level(account, hostile):
    unpackaged = sam("Serverless::Function", CodeUri="src/", Runtime="python3.12", Handler="a.b")
    published = {"ApplicationId": "arn:aws:serverlessrepo:::a", "SemanticVersion": "1.0.0"}
    for body, message in [
        (parent_of(account.upload("child", unpackaged)), "'CodeUri' is not a valid S3 Uri"),
        (sam("Serverless::Application", Location=account.upload("bad", hostile)), "YAML tags"),
        (sam("Serverless::Application", Location=published), "Repository is not available"),
        (template({"Table": resource("Serverless::SimpleTable")}), "Unrecognized resource types"),
        (template({"Fn::ForEach::Queues": []}), "needs a transform"),
    ]:
        with fails("ValidationError", message):
            account.stacks.create_stack(StackName="app", TemplateBody=body)


def test_a_missing_sam_translator_is_explained(tidegate, stores, tmp_path, monkeypatch):
    venv.create(tmp_path, symlinks=True)
    args = ["--upstream", stores("moto").url]
    monkeypatch.setenv("TIDEGATE_PYTHON", str(tmp_path / "bin/python"))
    with (
        dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster,
        fails("ValidationError", "pip install aws-sam-translator"),
    ):
        Account(cluster).stacks.create_stack(StackName="app", TemplateBody=sam("SQS::Queue"))


def attribute(name: str) -> dict:
    return {"Fn::GetAtt": name.split(".")}


def execute_change_set(account, resources: dict, name="app") -> None:
    names = {"StackName": name, "ChangeSetName": "first"}
    body = template(resources)
    account.stacks.create_change_set(**names, ChangeSetType="CREATE", TemplateBody=body)
    account.stacks.execute_change_set(**names)


def test_references_that_moto_lacks_are_resolved(account):
    rule = {
        "EventPattern": {"source": ["a"]},
        "Targets": [{"Id": "t", "Arn": attribute("T.TopicArn")}],
    }
    value = {"Fn::Sub": ["${Bus} ${!Bus} ${Secret}", {"Secret": "local"}]}
    resources = {
        "Bus": resource("Events::EventBus", Name="orders"),
        "T": resource("SNS::Topic"),
        "Rule": resource("Events::Rule", EventBusName={"Ref": "Bus"}, **rule),
        "Secret": resource("SecretsManager::Secret"),
        "Text": resource("SSM::Parameter", Name="text", Type="String", Value=value),
    }
    execute_change_set(account, resources)
    assert "events.amazonaws.com is not authorized to perform: sns:Publish" in account.findings()
    text = account.client("ssm").get_parameter(Name="text")["Parameter"]["Value"]
    assert text == "orders ${Bus} local"


def test_references_to_skipped_resources_are_not_checked(account):
    alias = {"Ref": "Alias"}
    read = allow("secretsmanager:GetSecretValue", Resource={"Ref": "Secret"})
    targets = [{"Id": "t", "Arn": alias}]
    resources = {
        "Role": role(),
        "Secret": resource("SecretsManager::Secret"),
        "Read": resource(
            "IAM::Policy", PolicyName="r", PolicyDocument=read, Roles=[{"Ref": "Role"}]
        ),
        "Function": function(attribute("Role.Arn")),
        "Alias": resource("Lambda::Alias", FunctionName={"Ref": "Function"}, Name="live"),
        "Invoke": resource("Lambda::Permission", FunctionName=alias),
        "Rule": resource("Events::Rule", ScheduleExpression="rate(1 day)", Targets=targets),
        "Setup": {
            "Type": "Custom::Setup",
            "Properties": {"ServiceToken": attribute("Function.Arn")},
        },
        "Logs": resource("Logs::LogGroup", LogGroupName={"Fn::Sub": "/aws/lambda/${Function}"}),
    }
    execute_change_set(account, resources)
    assert account.findings() == ""
    not_checked = account.findings("not_checked")
    for part in "Policy Read", "Permission Invoke", "target's name", "Custom::Setup":
        assert part in not_checked


def test_an_api_is_deployed_after_its_methods(account):
    api = {"RestApiId": {"Ref": "Api"}}
    method = {"HttpMethod": "GET", "Integration": {"Type": "MOCK"}, **api}
    empty = {
        "Api": resource("ApiGateway::RestApi", Name="api"),
        "Deployment": resource("ApiGateway::Deployment", **api),
    }
    resources = empty | {
        "Deployment": empty["Deployment"] | {"DependsOn": ["Get"]},
        "Get": resource("ApiGateway::Method", ResourceId=attribute("Api.RootResourceId"), **method),
    }
    execute_change_set(account, resources)
    assert account.findings() == account.findings("not_checked") == ""
    account.deploy("body", empty | {"Api": resource("ApiGateway::RestApi", Body={"paths": {}})})
    assert "did not create AWS::ApiGateway::Deployment" in account.findings("not_checked")
    with fails("ValidationError", "The REST API doesn't contain any methods"):
        execute_change_set(account, {"R": role(), "F": function(attribute("R.Arn"))} | empty, "bad")
    assert account.findings() == ""
