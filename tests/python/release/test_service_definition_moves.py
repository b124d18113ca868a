"""Service definitions move with their account to another Raft group."""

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
    request = {"action": "docs:Read", "resource": "*", "context": context}
    assert root.call("DecisionService/Authorize", {"request": request}).code == "VALIDATION_ERROR"
