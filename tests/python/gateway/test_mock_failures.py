"""The error for an operation that moto lacks, or fails on."""

import json

import pytest

from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.gateway_services import fails

RETRIES = {"retries": {"mode": "standard", "total_max_attempts": 2}}
MISSING = [
    ("sns", "sns:GetSMSSandboxAccountStatus", "get_sms_sandbox_account_status", {}),
    ("ec2", "ec2:DescribeIpamPools", "describe_ipam_pools", {}),
    ("stepfunctions", "states:ValidateStateMachineDefinition",
     "validate_state_machine_definition", {"definition": "{}"}),
    ("lambda", "lambda:GetAccountSettings", "get_account_settings", {}),
    ("route53", "route53:ListTrafficPolicies", "list_traffic_policies", {}),
    ("cloudwatch", "monitoring:ListMetricStreams", "list_metric_streams", {}),
    ("cloudformation", "cloudformation:DescribeAccountLimits", "describe_account_limits", {}),
]  # fmt: skip


@pytest.fixture(scope="module")
def dev(tidegate):
    args = ["--mock", "--in-memory", "--enable-all-services"]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
        yield cluster


@pytest.mark.parametrize(("service", "name", "method", "parameters"), MISSING)
def test_a_missing_operation_is_named_and_not_retried(dev, service, name, method, parameters):
    with fails("MockError", f"The mock, moto, does not implement {name}") as caught:
        getattr(dev.gateway_client(service, **RETRIES), method)(**parameters)
    assert caught.value.response["ResponseMetadata"]["RetryAttempts"] == 0


def test_an_exception_is_reported(dev):
    stacks = dev.gateway_client("cloudformation")
    body = json.dumps({"Resources": {"Function": {"Type": "AWS::Lambda::Function"}}})
    with fails("MockError", "failed on cloudformation:CreateStack with KeyError"):
        stacks.create_stack(StackName="app", TemplateBody=body)


def test_a_standalone_gateway_logs_the_failure(gateway, tenant):
    states = gateway.client("stepfunctions", tenant.root)
    with fails("MockError", "states:ValidateStateMachineDefinition, or failed") as caught:
        states.validate_state_machine_definition(definition="{}")
    record = gateway.record(caught.value.response["ResponseMetadata"]["RequestId"])
    # The request was allowed, so a generated policy must have its permission.
    assert (record["outcome"], record["error_code"]) == ("forwarded", "MockError")
