"""API Gateway, CloudWatch, CloudWatch Logs, EventBridge and Step Functions, in front of moto."""

import json
import time
from urllib.parse import quote

import pytest

from support.gateway import REGION, Tenant, running_gateway, unique
from support.gateway_services import DENIED, fails
from support.production import ONE_VOTER, production_cluster

API = f"arn:aws:apigateway:{REGION}::"
DEFINITION = json.dumps({"StartAt": "a", "States": {"a": {"Type": "Succeed"}}})
PATTERN = json.dumps({"source": ["orders"]})
ALARM = {"ComparisonOperator": "GreaterThanThreshold", "EvaluationPeriods": 1}
TAGS = [{"Key": "team", "Value": "a"}]


@pytest.fixture(scope="module")
def root(gateway, shared_tenant):
    """`root(service)` returns a client of the shared account's root user."""
    return lambda service: gateway.client(service, shared_tenant.root)


@pytest.fixture(scope="module")
def role(shared_tenant):
    return shared_tenant.role()


@pytest.fixture
def client(gateway, shared_tenant):
    """`client(service, *statements)` returns a client of a new user with these statements."""
    return lambda service, *statements: gateway.client(service, shared_tenant.user(*statements))


@pytest.fixture(scope="module")
def arn(shared_tenant):
    return lambda service, resource: f"arn:aws:{service}:{REGION}:{shared_tenant.id}:{resource}"


def lacks(action: str, resource: str, code=DENIED):
    return fails(code, f"perform: {action} on resource: {resource} ")


def test_the_node_allows_them_only_in_development_mode(tidegate, stores):
    args = "--enable-all-services", "--enable-service", "events", "--audit-only"
    args += "--enable-service", "route53", "--enable-service", "rds"
    with (
        production_cluster(tidegate, ONE_VOTER) as cluster,
        running_gateway(cluster, stores("moto"), *args) as gateway,
    ):
        root, name = Tenant(cluster).root, unique("group")
        with fails(DENIED, "The service logs is available only on a cluster in development mode"):
            gateway.client("logs", root).create_log_group(logGroupName=name)
        with fails(DENIED, "The service kinesis is available only"):
            gateway.client("kinesis", root).list_streams()
        with fails("AccessDenied", "A check by action only is available only"):
            gateway.client("route53", root).list_hosted_zones()
        with fails("AccessDenied", "A check by action only is available only"):
            gateway.client("rds", root).describe_db_instances()
        assert gateway.client("events", root).list_rules()["Rules"] == []
        gateway.client("sqs", root).list_queues()


def test_a_log_group_has_one_arn_in_all_spellings(root, client, arn):
    name, stream = f"/aws/lambda/{unique('f')}", "2026/01/01/[$LATEST]abc"
    group = arn("logs", f"log-group:{name}")
    logs = client("logs", {"Action": "logs:*", "Resource": f"{group}:*"})
    logs.create_log_group(logGroupName=name, tags={"team": "a"})
    logs.create_log_stream(logGroupName=name, logStreamName=stream)
    event = {"timestamp": int(time.time() * 1000), "message": "mine"}
    logs.put_log_events(logGroupName=name, logStreamName=stream, logEvents=[event])
    # moto alone would read the newest group.
    other = unique("other")
    root("logs").create_log_group(logGroupName=other)
    for identifier in name, group:
        [found] = logs.get_log_events(logGroupIdentifier=identifier, logStreamName=stream)["events"]
        assert found["message"] == "mine"
    with lacks("logs:FilterLogEvents", arn("logs", f"log-group:{other}:log-stream:")):
        logs.filter_log_events(logGroupName=other, logGroupIdentifier=name)
    with lacks("logs:ListTagsForResource", group):
        logs.list_tags_for_resource(resourceArn=group)


def test_logs_do_not_reach_another_account(gateway, root, other_tenant):
    logs, name = root("logs"), unique("group")
    for owner in logs, gateway.client("logs", other_tenant.root):
        owner.create_log_group(logGroupName=name)
    with fails(DENIED, "outside the request's account"):
        destination = f"arn:aws:logs:{REGION}:{other_tenant.id}:log-group:{name}"
        logs.put_subscription_filter(
            logGroupName=name, filterName="f", filterPattern="", destinationArn=destination
        )
    bucket = gateway.create_bucket(other_tenant.root)
    with fails(DENIED, "s3:PutObject"):
        logs.create_export_task(logGroupName=name, fromTime=0, to=1, destination=bucket)


def test_rules_and_targets(root, client, arn, role, other_tenant):
    bus = unique("bus")
    root("events").create_event_bus(Name=bus)
    rule, queue = arn("events", f"rule/{bus}/r"), arn("sqs", "jobs")
    events = client(
        "events",
        {"Action": "events:PutRule", "Resource": rule},
        {
            "Action": "events:PutTargets",
            "Condition": {"ForAllValues:ArnEquals": {"events:TargetArn": queue}},
        },
    )
    for spelling in bus, arn("events", f"event-bus/{bus}"):
        events.put_rule(Name="r", EventBusName=spelling, EventPattern=PATTERN)
    with lacks("events:TagResource", rule):
        events.put_rule(Name="r", EventBusName=bus, EventPattern=PATTERN, Tags=TAGS)
    with fails("ValidationException", "ambiguous"):
        events.put_rule(Name="r", EventBusName=f"{bus}/default", EventPattern=PATTERN)

    def put_target(client, target, **more):
        client.put_targets(Rule="r", EventBusName=bus, Targets=[{"Id": "1", "Arn": target} | more])

    put_target(events, queue)
    with lacks("events:PutTargets", rule):
        put_target(events, f"{queue}-2")
    with lacks("iam:PassRole", role):
        put_target(events, queue, RoleArn=role)
    with fails(DENIED, "outside the request's account"):
        put_target(root("events"), f"arn:aws:events:{REGION}:{other_tenant.id}:event-bus/default")


def test_each_event_of_a_batch_is_decided(client, arn):
    condition = {"StringEquals": {"events:source": "orders"}}
    events = client("events", {"Action": "events:PutEvents", "Condition": condition})
    event = {"Source": "orders", "DetailType": "created", "Detail": "{}"}
    assert events.put_events(Entries=[event, event])["FailedEntryCount"] == 0
    with lacks("events:PutEvents", arn("events", "event-bus/default")):
        events.put_events(Entries=[event, event | {"Source": "billing"}])


def test_a_state_machine_and_its_versions(root, client, arn, role):
    name = unique("machine")
    machine = arn("states", f"stateMachine:{name}")
    parameters = {"name": name, "definition": DEFINITION, "roleArn": role}
    create = {"Action": "states:CreateStateMachine", "Resource": machine}
    with lacks("iam:PassRole", role):
        client("stepfunctions", create).create_state_machine(**parameters)
    condition = {"StringEquals": {"iam:PassedToService": "states.amazonaws.com"}}
    creator = client("stepfunctions", create, {"Action": "iam:PassRole", "Condition": condition})
    with lacks("states:PublishStateMachineVersion", machine):
        creator.create_state_machine(**parameters, publish=True)
    creator.create_state_machine(**parameters, publish=False)
    root("stepfunctions").update_state_machine(stateMachineArn=machine, roleArn=role, publish=True)

    condition = {"ForAnyValue:StringEquals": {"states:StateMachineQualifier": "1"}}
    states = client(
        "stepfunctions",
        {"Action": "states:*", "Resource": machine},
        {"Effect": "Deny", "Action": "states:StartExecution", "Condition": condition},
    )
    states.describe_state_machine(stateMachineArn=f"{machine}:1")
    with lacks("states:StartExecution", machine):
        states.start_execution(stateMachineArn=f"{machine}:1")
    execution = states.start_execution(stateMachineArn=machine)["executionArn"]
    with lacks("states:DescribeExecution", execution):
        states.describe_execution(executionArn=execution)


def test_alarms_and_metrics(client, arn):
    name = f"{unique('errors')} > 5%"
    alarm, denied = arn("cloudwatch", f"alarm:{name}"), "AccessDenied"
    condition = {"StringEquals": {"cloudwatch:namespace": "app"}}
    cloudwatch = client(
        "cloudwatch",
        {"Action": "cloudwatch:*", "Resource": alarm},
        {"Action": "cloudwatch:PutMetricData", "Condition": condition},
    )
    cloudwatch.put_metric_alarm(AlarmName=name, Tags=TAGS, **ALARM)
    assert cloudwatch.list_tags_for_resource(ResourceARN=alarm)["Tags"] == TAGS
    assert len(cloudwatch.describe_alarms(AlarmNames=[name])["MetricAlarms"]) == 1
    with lacks("cloudwatch:DescribeAlarms", arn("cloudwatch", "alarm:*"), denied):
        cloudwatch.describe_alarms(AlarmNames=[name], AlarmNamePrefix="e")
    # boto3 compresses a batch of this size.
    batch = [{"MetricName": f"{index:0200}", "Value": 1} for index in range(60)]
    cloudwatch.put_metric_data(Namespace="app", MetricData=batch)
    with lacks("cloudwatch:PutMetricData", "*", denied):
        cloudwatch.put_metric_data(Namespace="other", MetricData=batch)


def test_a_rest_api(client, role):
    actions = [f"apigateway:{verb}" for verb in ("DELETE", "GET", "PATCH", "POST", "PUT")]
    apis = client("apigateway", {"Action": actions, "Resource": f"{API}/restapis*"})
    with lacks("apigateway:PUT", f"{API}/tags/{quote(f'{API}/restapis/', safe='')}*"):
        apis.create_rest_api(name="a", tags={"team": "a"})
    api = apis.create_rest_api(name="a")
    method = {"restApiId": api["id"], "resourceId": api["rootResourceId"], "httpMethod": "GET"}
    apis.put_method(**method, authorizationType="NONE")
    integration = {"type": "HTTP", "integrationHttpMethod": "POST", "uri": "http://localhost/"}
    with lacks("iam:PassRole", role):
        apis.put_integration(**method, **integration, credentials=role)
    apis.put_integration(**method, **integration)
    apis.create_deployment(restApiId=api["id"], stageName="prod")

    def patch(path, value):
        return [{"op": "replace", "path": path, "value": value}]

    with lacks("iam:PassRole", role):
        apis.update_integration(**method, patchOperations=patch("/credentials", role))
    with lacks("apigateway:UpdateRestApiPolicy", f"{API}/restapis/{api['id']}"):
        apis.update_rest_api(restApiId=api["id"], patchOperations=patch("/policy", "{}"))

    stage = f"{API}/restapis/{api['id']}/stages/prod"
    with lacks("apigateway:PUT", f"{API}/tags/{quote(stage, safe='')}"):
        apis.tag_resource(resourceArn=stage, tags={"team": "a"})
    tagger = client("apigateway", {"Action": actions})
    tagger.tag_resource(resourceArn=stage, tags={"team": "a"})
    assert tagger.get_tags(resourceArn=stage)["tags"] == {"team": "a"}
    with fails("ValidationException", "ambiguous"):
        tagger.get_tags(resourceArn=stage.replace("/restapis", "/restapis/mine"))


def test_an_openapi_definition_cannot_read_a_file(root, tmp_path):
    file = tmp_path / "private.json"
    file.write_text('{"password": "hidden"}')
    content = {"text/plain": {"schema": {"$ref": f"{file.as_uri()}#/password"}}}
    paths = {"/a": {"get": {"responses": {"200": {"description": "a", "content": content}}}}}
    info = {"title": "a", "description": "a", "version": "1"}
    body = json.dumps({"openapi": "3.0.0", "info": info, "paths": paths})
    api = root("apigateway").import_rest_api(body=body, failOnWarnings=True)
    updated = root("apigateway").put_rest_api(restApiId=api["id"], body=body, failOnWarnings=True)
    assert "hidden" not in str([api, updated])


def test_conditions_see_the_tags_of_resources(gateway, root, shared_tenant, arn, role):
    condition = {"StringEquals": {"aws:ResourceTag/team": "a"}}
    user = shared_tenant.user({"Action": "*", "Condition": condition})
    for team in "ab":
        name, tags, tag_list = unique("tagged"), {"team": team}, [{"Key": "team", "Value": team}]
        root("logs").create_log_group(logGroupName=name, tags=tags)
        root("events").put_rule(Name=name, EventPattern=PATTERN, Tags=tag_list)
        root("cloudwatch").put_metric_alarm(AlarmName=name, Tags=tag_list, **ALARM)
        machine = root("stepfunctions").create_state_machine(
            name=name, definition=DEFINITION, roleArn=role, tags=[{"key": "team", "value": team}]
        )["stateMachineArn"]
        execution = root("stepfunctions").start_execution(stateMachineArn=machine)["executionArn"]
        rest = root("apigateway").create_rest_api(name=name, tags=tags)["id"]
        # A stage's own tags take precedence.
        http = root("apigatewayv2").create_api(Name=name, ProtocolType="HTTP", Tags={"team": "a"})
        stage = {"ApiId": http["ApiId"], "StageName": "$default"}
        root("apigatewayv2").create_stage(**stage, Tags=tags)
        for service, operation, parameters in [
            ("logs", "create_log_stream", {"logGroupName": name, "logStreamName": "s"}),
            ("events", "describe_rule", {"Name": name}),
            ("cloudwatch", "delete_alarms", {"AlarmNames": [name]}),
            ("stepfunctions", "describe_execution", {"executionArn": execution}),
            ("apigateway", "get_resources", {"restApiId": rest}),
            ("apigatewayv2", "get_stage", stage),
        ]:
            call = getattr(gateway.client(service, user), operation)
            if team == "a":
                call(**parameters)
                continue
            with fails("AccessDenied" if service == "cloudwatch" else DENIED, "no identity-based"):
                call(**parameters)


def test_the_key_of_a_state_machine_needs_permission(root, client, role):
    key = root("kms").create_key()["KeyMetadata"]["Arn"]
    states = client("stepfunctions", {"Action": ["iam:PassRole", "states:*"]})
    machine = {
        "name": unique("machine"),
        "definition": DEFINITION,
        "roleArn": role,
        "encryptionConfiguration": {"type": "CUSTOMER_MANAGED_KMS_KEY", "kmsKeyId": key},
    }
    with fails(DENIED, "kms:DescribeKey"):
        states.create_state_machine(**machine)
    arn = root("stepfunctions").create_state_machine(**machine)["stateMachineArn"]
    execution = states.start_execution(stateMachineArn=arn)["executionArn"]
    with fails("KmsAccessDeniedException", "kms:Decrypt"):
        states.describe_execution(executionArn=execution)
    states.describe_execution(executionArn=execution, includedData="METADATA_ONLY")
    root("stepfunctions").describe_execution(executionArn=execution)
