"""The quota on service definitions, and their move to another Raft group."""

import json

from support.callers import Connection
from support.escalation import Environment
from support.wait import wait_until

DOCS = {
    "prefix": "docs",
    "actions": {"Read": {"accessLevel": "Read"}},
    "conditionKeys": {"docs:Amount": {"type": "Numeric"}},
}


def test_definitions_move_with_their_account(cluster):
    env = Environment(Connection(cluster), "grpc")
    root, account = env.member_account()
    root.call_ok("DefinitionService/PutServiceDefinition", document=json.dumps(DOCS))
    destination = env.other_raft_group(account)
    env.root.call_ok("MembershipService/MigrateAccount", account_id=account, group=destination)
    wait_until(
        lambda: (
            env.raft_group(account) == destination
            and root.call("IamService/CreateUser", {"user_name": "ada"}).ok
        ),
        "the account accepts writes in its new Raft group",
    )
    context = [{"key": "docs:Amount", "values": ["lots"]}]
    request = {"as_caller": True, "action": "docs:Read", "resource": "*", "context": context}
    assert root.call("DecisionService/Authorize", {"request": request}).code == "VALIDATION_ERROR"


def test_quota_allows_replacing_and_deleting(cluster):
    root, _ = Connection(cluster).create_account("many-services")

    def put(prefix: str) -> str:
        document = json.dumps({"prefix": prefix, "actions": DOCS["actions"]})
        return root.call("DefinitionService/PutServiceDefinition", {"document": document}).code

    assert {put(f"app{number}") for number in range(50)} == {"ok"}
    assert (put("extra"), put("app0")) == ("LIMIT_EXCEEDED", "ok")
    root.call_ok("DefinitionService/DeleteServiceDefinition", prefix="app0")
    assert put("extra") == "ok"
