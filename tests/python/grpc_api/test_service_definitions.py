"""Service definitions, and the features that use them (docs/guides/service-definitions.md)."""

import json

import pytest

from support.callers import Connection, policy_document
from support.cluster import ACCOUNT, dev_cluster
from support.escalation import Environment
from support.sign_in import Browser, ConsoleCluster

PUT, GET = "DefinitionService/PutServiceDefinition", "DefinitionService/GetServiceDefinition"
DELETE = "DefinitionService/DeleteServiceDefinition"
DOCS = {
    "prefix": "docs",
    "description": "<b>Contracts</b>",
    "resourceTypes": {
        "document": {"arn": "arn:aws:docs::${Account}:document/${Id}"},
        "folder": {"arn": "arn:aws:docs::${Account}:folder/${Id}"},
    },
    "actions": {
        "Read": {"accessLevel": "Read", "resourceTypes": ["document"]},
        "Reap": {"accessLevel": "Write", "resourceTypes": ["document"]},
        "List": {"accessLevel": "List", "resourceTypes": ["folder"]},
    },
    "conditionKeys": {"docs:Amount": {"type": "Numeric"}, "docs:Teams": {"type": "ArrayOfString"}},
}
DOCUMENTS = f"arn:aws:docs::{ACCOUNT}:document/*"
READ = {"Action": "docs:Read", "Resource": DOCUMENTS}


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def env(cluster):
    env = Environment(Connection(cluster), "grpc")
    env.root.call_ok(PUT, document=json.dumps(DOCS))
    env.connection.sync()
    return env


def definition(prefix: str) -> dict:
    return {"document": json.dumps({"prefix": prefix, "actions": {"Do": {"accessLevel": "Read"}}})}


def authorize(caller, key: str, *values: str):
    context = [{"key": key, "values": values}]
    request = {"as_caller": True, "action": "docs:Read", "resource": "*", "context": context}
    return caller.call("DecisionService/Authorize", {"request": request})


def write(path, text: str) -> str:
    path.write_text(text)
    return str(path)


@pytest.mark.parametrize(
    ("change", "codes"),
    [
        ({}, []),
        ({"Action": "docs:*", "Resource": f"arn:aws:docs::{ACCOUNT}:*"}, []),
        ({"Condition": {"NumericLessThan": {"docs:Amount": "5"}}}, []),
        ({"Condition": {"StringEquals": {"aws:ResourceTag/owner": "${tidegate:Subject}"}}}, []),
        ({"Action": "docs:Raed"}, ["INVALID_ACTION"]),
        ({"Action": "dosc:Read"}, ["INVALID_SERVICE_IN_ACTION"]),
        ({"Action": "docs:Shred"}, ["UNKNOWN_ACTION"]),
        ({"Action": ["docs:Read", "docs:List"]}, ["RESOURCE_MISMATCH"]),
        ({"Resource": "arn:aws:docs:::document/*"}, ["MISSING_ARN_ACCOUNT"]),
        ({"Condition": {"NumericEquals": {"docs:Amuont": "5"}}}, ["INVALID_SERVICE_CONDITION_KEY"]),
        ({"Condition": {"Bool": {"docs:Amount": "true"}}}, ["TYPE_MISMATCH"]),
    ],
)
def test_linter_knows_the_service(cluster, env, tmp_path, change, codes):
    policy = write(tmp_path / "policy.json", policy_document(READ | change))
    output = cluster.tidegate("policy", "lint", policy, "--online", "-o", "json", code=None).stdout
    assert output.count('"code"') == len(codes), output
    assert all(f'"{code}"' in output for code in codes), output


def test_analysis_commands_know_the_service(cluster, tmp_path):
    service = ("--service", write(tmp_path / "docs.json", json.dumps(DOCS)))
    user = tmp_path / "account/users/ada"
    user.mkdir(parents=True)
    old = write(tmp_path / "old.json", policy_document(READ))
    new = write(user / "own.json", policy_document(READ | {"Action": "docs:Rea*"}))
    ada = f"arn:aws:iam::{ACCOUNT}:user/ada"
    account = ("--account", str(tmp_path / "account"), "--account-id", ACCOUNT, *service)
    assert "docs:Reap" in cluster.tidegate("policy", "what-can", ada, "--expand", *account).stdout
    assert "docs:Reap" in cluster.tidegate("policy", "compare", old, new, *service, code=5).stdout
    rejected = cluster.tidegate("policy", "who-can", "docs:Raed", *account, code=64)
    assert "did you mean `docs:Read`" in rejected.stderr


def test_explanation_does_not_take_a_defined_action_for_a_typo(env):
    def explain(action: str) -> str:
        principal = env.arn(f"user/staff/{env.user(READ | {'Action': action}).name}")
        request = {"principal": principal, "action": "docs:Read", "resource": DOCUMENTS[:-1] + "1"}
        return env.root.call_ok("DecisionService/Explain", request=request)["text"]

    assert "might be a typo" in explain("docs:Raed")
    assert "might be a typo" not in explain("docs:Reap")


def test_definitions_apply_to_one_account(env):
    def issue_codes(caller) -> list[str]:
        findings = caller.client("accessanalyzer").validate_policy(
            policyDocument=policy_document(READ), policyType="IDENTITY_POLICY"
        )
        return [finding["issueCode"] for finding in findings["findings"]]

    other, _ = env.member_account()
    assert authorize(other, "docs:Amount", "lots").ok
    assert authorize(env.root, "DOCS:amount", "lots").code == "VALIDATION_ERROR"
    assert authorize(env.root, "docs:Amount", "1", "2").code == "VALIDATION_ERROR"
    for key, *values in (("docs:Amount", "1.5"), ("docs:Teams", "a", "b"), ("docs:Other", "x")):
        assert authorize(env.root, key, *values).ok
    assert issue_codes(env.root) == []
    assert issue_codes(other) == ["INVALID_SERVICE_IN_ACTION"]
    assert other.call(GET, {"prefix": "docs"}).code == "NO_SUCH_ENTITY"


def test_rejected_changes_lose_nothing(env):
    for prefix in ("s3", "iam", "tidegate", "aws", "Docs"):
        assert env.root.call(PUT, definition(prefix)).code == "VALIDATION_ERROR", prefix
    assert env.root.call(PUT, {"document": '{"prefix": "docs"}'}).code == "VALIDATION_ERROR"
    env.root.call_ok(PUT, **definition("docs"), validate_only=True)
    protected = {"Action": "tidegate:*", "Resource": f"arn:aws:tidegate::{ACCOUNT}:service/docs"}
    eve = env.user({"Action": "tidegate:*"}, protected | {"Effect": "Deny"})
    assert eve.call(PUT, definition("docs")).code == "ACCESS_DENIED"
    assert eve.call(DELETE, {"prefix": "DOCS"}).code == "ACCESS_DENIED"
    assert env.root.call_ok(GET, prefix="DOCS")["definition"]["document"] == json.dumps(DOCS)


def test_deleting_a_definition_ends_its_type_checks(env):
    root, _ = env.member_account()
    root.call_ok(PUT, document=json.dumps(DOCS))
    assert authorize(root, "docs:Amount", "lots").code == "VALIDATION_ERROR"
    root.call_ok(DELETE, prefix="docs")
    assert authorize(root, "docs:Amount", "lots").ok


def test_console_knows_the_service(cluster, env):
    cluster.create_user("mia", "*", "tidegate:*")
    browser = Browser(cluster).signed_in("mia")
    assert "&#60;b&#62;Contracts" in browser.send("/services").text
    assert "docs:Amount" in browser.send("/service?name=docs").text
    assert "docs:Reap" in browser.send("/suggestions?kind=action&q=docs:r").text
    draft = {"PolicyDocument": policy_document(READ | {"Action": "docs:Raed"})}
    editor = browser.send("/edit?kind=user&name=mia&inline=", draft)
    assert "Replace with docs:Read" in editor.text
