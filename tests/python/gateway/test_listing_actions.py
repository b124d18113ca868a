"""Actions without a resource type match the ARNs that they match in AWS, in every tool."""

import json

import pytest

from support.aws import error_code
from support.gateway import policy

BUCKETS = "s3:ListAllMyBuckets"


@pytest.mark.parametrize(
    ("action", "operation", "resource", "matches"),
    [
        (BUCKETS, "list_buckets", "arn:aws:s3:::*", True),
        (BUCKETS, "list_buckets", "arn:aws:s3:::*/*", False),
        (BUCKETS, "list_buckets", "arn:aws:s3:::photos*", False),
        ("dynamodb:ListTables", "list_tables", "arn:aws:dynamodb:*:*:table/*", True),
        ("sns:ListSubscriptions", "list_subscriptions", "arn:aws:sns:*:*:*", True),
        ("sqs:ListQueues", "list_queues", "arn:aws:sqs:*:*:*", True),
        ("ssm:DescribeParameters", "describe_parameters", "arn:aws:ssm:*:*:*", True),
        ("kms:ListKeys", "list_keys", "arn:aws:kms:*:*:*", False),
    ],
)
def test_the_gateway_and_the_linter_agree(
    gateway, shared_tenant, tmp_path, action, operation, resource, matches
):
    def is_allowed(*statements: dict) -> bool:
        client = gateway.client(action.split(":")[0], shared_tenant.user(*statements))
        return error_code(getattr(client, operation)) is None

    statement = {"Action": action, "Resource": resource}
    assert is_allowed(statement) == matches
    assert is_allowed({"Action": action}, statement | {"Effect": "Deny"}) != matches
    # There is no resource whose tags could match.
    tagged = {"Effect": "Deny", "Condition": {"StringEquals": {"aws:ResourceTag/a": "b"}}}
    assert is_allowed({"Action": action}, {"Action": action} | tagged)

    path = tmp_path / "policy.json"
    path.write_text(policy(statement))
    linted = gateway.cluster.tidegate("policy", "lint", str(path), code=None)
    assert (action not in linted.stdout and resource not in linted.stdout) == matches, linted.stdout


def test_the_simulator_and_the_analysis_agree(tenant, tmp_path):
    on_buckets = {"Action": BUCKETS, "Resource": "arn:aws:s3:::*"}
    allowed = tenant.user(on_buckets)
    denied = tenant.user({"Action": BUCKETS}, on_buckets | {"Effect": "Deny"})
    other = tenant.user(on_buckets | {"Resource": "arn:aws:s3:::photos"})
    for user, decision in ((allowed, "allowed"), (denied, "explicitDeny"), (other, "implicitDeny")):
        result = tenant.iam.simulate_principal_policy(
            PolicySourceArn=user.arn, ActionNames=[BUCKETS]
        )
        assert result["EvaluationResults"][0]["EvalDecision"] == decision

    details = tmp_path / "account.json"
    details.write_text(json.dumps(tenant.iam.get_account_authorization_details(), default=str))
    found = tenant.cluster.tidegate("policy", "who-can", "--account", str(details), BUCKETS)
    assert [
        user.name in found.stdout.replace("/", " ").split() for user in (allowed, denied, other)
    ] == [True, False, False]
