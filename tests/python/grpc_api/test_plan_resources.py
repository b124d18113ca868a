"""PlanResources agrees with BatchAuthorize, and fails where it cannot."""

import itertools
import json
import re

import pytest

from support.callers import Connection, policy_document
from support.cluster import ACCOUNT, dev_cluster
from support.escalation import Environment
from support.wait import wait_until

PLAN = "DecisionService/PlanResources"
PREFIX = f"arn:aws:docs::{ACCOUNT}:document/"
READ = {"Action": "docs:Read"}
NEVER, ALWAYS = {"constant": False}, {"constant": True}


@pytest.fixture(scope="module")
def env(tidegate):
    settings = '\n[[audit.decisions]]\nresource = "arn:aws:docs:::audited/secret-*"\n'
    with dev_cluster(tidegate, nodes=1, settings=settings, args=["--in-memory"]) as cluster:
        yield Environment(Connection(cluster), "grpc")


def plan(caller, principal: str = "", **request):
    identity = {"principal": principal} if principal else {"as_caller": True}
    request = identity | {"action": "docs:Read", "resource": PREFIX} | request
    return caller.call(PLAN, {"request": request})


def matches(node: dict, row: dict) -> bool:
    """Evaluates a filter. The key of a row's name is the empty string."""
    ((kind, body),) = node.items()
    if kind in ("all_of", "any_of"):
        return (all if kind == "all_of" else any)(matches(n, row) for n in body["operands"])
    if kind != "comparison":
        return body if kind == "constant" else not matches(body, row)
    actual, value = row.get(body.get("tag", "")), body.get("value", "")
    wildcards = {"*": ".*", "?": "."}
    pattern = re.sub(r"\\?(.)", lambda m: wildcards.get(m[0]) or re.escape(m[1]), value)
    return (
        actual is not None
        and {
            "EXISTS": True,
            "EQUALS": actual == value,
            "EQUALS_IGNORE_ASCII_CASE": actual.encode().lower() == value.encode(),
            "LIKE": bool(re.fullmatch(pattern, actual, re.DOTALL)),
        }[body["operator"].removeprefix("COMPARISON_OPERATOR_")]
    )


def assert_agrees(env, **request):
    """Checks the plan against a decision on each row. It must select some rows, but not all."""
    request |= {"action": "docs:Read"}
    names = ["a", "public/a", "public/secret", "x:document/public/a", "shared*", "shared1"]
    rows = [
        {key: value for key, value in zip(("", "owner", "locked"), values) if value is not None}
        for values in itertools.product(names, [None, "", "carol"], [None, "TRUE", "false", "?"])
    ]
    requests = [
        request
        | {"resource": PREFIX + row[""]}
        | {"context": [{"key": f"aws:ResourceTag/{k}", "values": [row[k]]} for k in row if k]}
        for row in rows
    ]
    decisions = env.root.call_ok("DecisionService/BatchAuthorize", requests=requests)["decisions"]
    allowed = [decision["effect"] == "EFFECT_ALLOW" for decision in decisions]
    body = env.root.call_ok(PLAN, request=request | {"resource": PREFIX})
    assert [matches(body["filter"], row) for row in rows] == allowed
    assert set(allowed) == {False, True}
    assert body["consistency_metadata"]["token"]


def test_a_plan_selects_the_rows_that_decisions_allow(env):
    is_owner = {"StringEquals": {"aws:ResourceTag/Owner": "${tidegate:Subject}"}}
    statements = (
        READ | {"Resource": ["arn:aws:docs:*:*:document/public/*", PREFIX + "shared${*}"]},
        READ | {"Condition": is_owner},
        READ | {"Effect": "Deny", "Resource": PREFIX + "*secret"},
        READ | {"Effect": "Deny", "Condition": {"Bool": {"aws:ResourceTag/Locked": "true"}}},
    )
    user, role = env.user(*statements), env.role("Customer", trusted=None)
    document = policy_document(*statements)
    env.as_root("PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=document)
    assert_agrees(env, principal=user.arn)
    assert_agrees(env, principal=env.arn(f"role/ops/{role}"), subject={"id": "carol"})
    shared = policy_document(READ | {"Principal": {"AWS": user.arn}, "Resource": PREFIX + "*a"})
    assert_agrees(env, principal=user.arn, resource_policy=shared)
    assert_agrees(env, principal=user.arn, resource_policy=shared, resource_owner="999999999999")


def test_a_plan_needs_permission_even_for_the_caller(env):
    user, service = env.user(READ), env.decision_client()
    assert plan(user).denied_permission == ("tidegate:Authorize", user.arn)
    assert plan(user, service.arn).denied_permission == ("tidegate:Authorize", service.arn)
    assert plan(service).body["filter"] == NEVER
    assert plan(service, user.arn).body["filter"] == ALWAYS
    env.quarantine(user.arn)
    wait_until(lambda: plan(service, user.arn).body["filter"] == NEVER, "the quarantine")


def test_an_inexpressible_statement_is_named(env):
    condition = {"IpAddress": {"aws:ResourceTag/Host": "10.0.0.0/8"}}
    deny = READ | {"Sid": "Host", "Effect": "Deny", "Condition": condition}
    user = env.user({"Action": "docs:*"}, deny)
    response = plan(env.root, user.arn)
    assert response.code == "UNSUPPORTED_POLICY"
    assert "/Own statement 2 `Host`" in response.message
    assert plan(env.root, user.arn, action="docs:Write").body["filter"] == ALWAYS


@pytest.mark.parametrize(
    "element",
    [
        {"Condition": {"NumericGreaterThan": {"docs:Amount": "1000"}}},
        {"Condition": {"Null": {"docs:Amount": "false"}}},
        {"Condition": {"StringEquals": {"aws:username": "${docs:Amount, 'none'}"}}},
        {"Resource": PREFIX + "${docs:Amount}"},
    ],
)
def test_an_application_key_must_be_sent_or_declared_absent(env, element):
    user = env.user({"Action": "docs:*"}, READ | {"Effect": "Deny"} | element)
    response = plan(env.root, user.arn)
    assert response.code == "VALIDATION_ERROR"
    assert "/Own statement 2" in response.message and "`docs:Amount`" in response.message
    assert plan(env.root, user.arn, context=[{"key": "docs:amount", "values": ["5"]}]).ok
    assert plan(env.root, user.arn, action="docs:Write").body["filter"] == ALWAYS
    request = {"principal": user.arn, "action": "docs:Read", "resource": PREFIX}
    assert env.root.call_ok(PLAN, request=request, absent_keys=["DOCS:AMOUNT"])["filter"] == ALWAYS
    assert not env.root.call(PLAN, {"request": request, "absent_keys": ["docs:Other"]}).ok


def test_global_keys_and_claims_are_absent_as_in_a_decision(env):
    keys = ("aws:SourceVpc", "aws:PrincipalTag/team", "tidegate:Subject", "saml:sub")
    denies = (READ | {"Effect": "Deny", "Condition": {"StringEquals": {key: "a"}}} for key in keys)
    assert plan(env.root, env.user(READ, *denies).arn).body["filter"] == ALWAYS


def test_the_linter_accepts_typed_conditions_on_tags(env, tmp_path):
    condition = {
        "NumericLessThan": {"aws:ResourceTag/Amount": "100"},
        "DateLessThan": {"aws:ResourceTag/Due": "2030-01-01T00:00:00Z"},
        "Bool": {"aws:ResourceTag/Open": "true"},
    }
    statement = {"Action": "ec2:StopInstances", "Condition": condition}
    (tmp_path / "policy.json").write_text(policy_document(statement))
    output = env.cluster.tidegate("policy", "lint", str(tmp_path / "policy.json"))
    assert "TYPE_MISMATCH" not in output.stdout + output.stderr


def test_large_plans_are_queued_and_limited(env):
    user = env.user(
        READ
        | {"Condition": {"ForAnyValue:StringEquals": {"docs:Teams": "${aws:ResourceTag/Team}"}}}
    )

    def for_teams(count: int):
        teams = [str(number) for number in range(count)]
        return plan(env.root, user.arn, context=[{"key": "docs:Teams", "values": teams}])

    assert len(for_teams(2000).body["filter"]["any_of"]["operands"]) == 2000
    assert for_teams(2001).code == "LIMIT_EXCEEDED"


def test_resources_with_their_own_records_cannot_be_planned(env):
    env.root.call_ok("ResourceService/AdoptResource", arn="arn:aws:s3:::known", account_id=ACCOUNT)
    for action, prefix in [
        ("docs:Read", "*"),
        ("docs:Read", PREFIX + "*"),
        ("docs:Read", PREFIX + "a" * 2048),
        ("docs:Read", f"arn:aws:docs::{ACCOUNT}"),
        ("docs:Read", "arn:aws:docs::*:document/"),
        ("docs:Read", env.arn("user/")),
        ("IAM:GetUser", PREFIX),
        ("sts:AssumeRole", PREFIX),
        ("s3:GetObject", "arn:aws:s3:::kno"),
        ("s3:GetObject", "arn:aws:s3:::known/a/"),
        ("dynamodb:GetItem", f"arn:aws:dynamodb:eu-central-1:{ACCOUNT}:tab"),
    ]:
        assert plan(env.root, action=action, resource=prefix).code == "VALIDATION_ERROR", prefix
    assert plan(env.root, action="s3:GetObject", resource="arn:aws:s3:::unknown/").ok
    tags = [{"key": "AWS:ResourceTag/Owner", "values": ["ada"]}]
    assert plan(env.root, context=tags).code == "VALIDATION_ERROR"


def test_a_plan_is_recorded_if_it_covers_audited_resources(env):
    for prefix in ("arn:aws:docs:::audited/public-", "arn:aws:docs:::audited/"):
        assert plan(env.root, resource=prefix).ok

    def recorded() -> list:
        output = env.cluster.tidegate("audit", "search", "--decisions", "-o", "json", code=None)
        records = json.loads(output.stdout)["Records"] if output.stdout else []
        return [r["requestParameters"] for r in records if r["eventName"] == "PlanResources"]

    wait_until(recorded, "the record")
    assert [record["resource"] for record in recorded()] == ["arn:aws:docs:::audited/"]
