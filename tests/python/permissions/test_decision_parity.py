"""Decisions about Tidegate's own resources match what the APIs enforce."""

import html
import itertools
import json
import re
import urllib.parse

import pytest

from support.callers import Caller, policy_document, trust_policy
from support.cluster import ACCOUNT, dev_cluster
from support.permission_matrix.entities import TAGS, numbered
from support.permission_matrix.matrix import golden_rows
from support.sign_in import Browser, ConsoleCluster
from support.wait import wait_until

ASSUME_ROLE = "sts:AssumeRole"
ASSUME_OPERATIONS = ("sts AssumeRole", "StsService/AssumeRole")
DECISION_METHODS = ("Authorize", "BatchAuthorize", "AuthorizeStream", "Explain")
TEAM = {"StringEquals": {"aws:ResourceTag/Team": "tide"}}
# The first permission of an operation, if its resource is an existing entity other than the caller.
ON_AN_ENTITY = re.compile(r"\S+ arn:aws:iam::ACCOUNT:(?![^ ]*(/New|/new\.|/Tess|\*))")
DELETES_OR_RENAMES = re.compile("Delete|Update(User|Group|ServerCertificate)$")
OPERATIONS = sorted(
    operation
    for operation, row in golden_rows().items()
    if row.startswith(("iam:", "sts:")) and ON_AN_ENTITY.match(row)
)


def is_allowed(caller: Caller, method: str, authz: dict) -> bool:
    request = {"requests": [authz]} if method == "BatchAuthorize" else {"request": authz}
    body = caller.call_ok(f"DecisionService/{method}", **request)
    return (body.get("decision") or body["decisions"][0])["effect"] == "EFFECT_ALLOW"


def can_assume(user: Caller, operation: str, role: str) -> bool:
    response = user.call(operation, {"RoleArn": role, "RoleSessionName": "work"})
    assert response.ok or response.denied_permission, response
    return response.ok


def create_role(root: Caller, trust: str, **more) -> str:
    request = {"RoleName": numbered("Prod"), "Path": "/ops/", "AssumeRolePolicyDocument": trust}
    return root.call_ok("iam CreateRole", **request, **more)["Role"]["Arn"]


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, args=["--in-memory"]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def viewer(cluster) -> Browser:
    return Browser(cluster).signed_in(cluster.create_user("mia", "*", "tidegate:*"))


@pytest.mark.parametrize("node", ["n1", "n5"])
def test_every_front_end_uses_the_trust_policy(cluster, matrix, viewer, node):
    """The role trusts only ivy, who has no policy. hal's policy allows assuming any role."""
    hal, ivy = matrix.user("hal", {"Action": ASSUME_ROLE}), matrix.user("ivy")
    role = create_role(matrix.operator, trust_policy({"AWS": ivy.arn}, ASSUME_ROLE))
    connection, browser = matrix.connection.at(node), viewer.at(node)
    connection.sync()
    wait_until(browser.is_signed_in, f"{node} knows the session")
    for user, expected in ((hal, False), (ivy, True)):
        caller = connection.caller(user.key)
        results = {name: can_assume(caller, name, role) for name in ASSUME_OPERATIONS}
        authz = {"principal": user.arn, "action": ASSUME_ROLE, "resource": role}
        for method in DECISION_METHODS:
            results[method] = is_allowed(connection.operator, method, authz)
        for command in ("authorize", "explain"):
            args = (ASSUME_ROLE, role, "--principal", user.arn, "--at", node, "-o", "json")
            output = json.loads(cluster.tidegate(command, *args, code=None).stdout)
            results[f"tidegate {command}"] = "allow" in output["decision"]["effect"].lower()
        query = urllib.parse.urlencode(
            {"principal": user.arn, "action": ASSUME_ROLE, "resource": role}
        )
        heading = html.unescape(browser.send(f"/simulator?{query}").heading)
        assert " allowed to " in heading, heading
        results["console"] = " is not allowed to " not in heading
        assert results == dict.fromkeys(results, expected), user.name


@pytest.mark.parametrize("is_cross_account", [False, True], ids=["same-account", "cross-account"])
def test_decisions_about_assume_role_equal_enforcement(matrix, is_cross_account):
    root = matrix.operator
    owner = matrix.connection.create_account("partner")[0] if is_cross_account else root
    allow = {"Action": ASSUME_ROLE}
    users = {
        "no policy": matrix.user("Tess"),
        "allow": matrix.user("Tess", allow),
        "deny": matrix.user("Tess", allow | {"Effect": "Deny"}),
        "allow by tag": matrix.user("Tess", allow | {"Condition": TEAM}),
        "deny by tag": matrix.user("Tess", allow, allow | {"Effect": "Deny", "Condition": TEAM}),
        "allow by path": matrix.user("Tess", allow | {"Resource": "arn:aws:iam::*:role/ops/*"}),
        "boundary": matrix.user("Tess", allow),
    }
    boundary = {"UserName": users["boundary"].name, "PermissionsBoundary": matrix.entities.guard}
    root.call_ok("iam PutUserPermissionsBoundary", **boundary)
    named, account = {"AWS": [user.arn for user in users.values()]}, {"AWS": ACCOUNT}
    denying = [allow | {"Effect": "Allow", "Principal": account}]
    denying += [allow | {"Effect": "Deny", "Principal": named}]
    trusts = {
        "the users": trust_policy(named, ASSUME_ROLE),
        "the account": trust_policy(account, ASSUME_ROLE),
        "a service": trust_policy({"Service": "ec2.amazonaws.com"}, ASSUME_ROLE),
        "by ARN": trust_policy(
            account, ASSUME_ROLE, {"ArnLike": {"aws:PrincipalArn": users["allow"].arn}}
        ),
        "all but the users": json.dumps({"Version": "2012-10-17", "Statement": denying}),
    }
    roles = {name: create_role(owner, trust, Tags=TAGS) for name, trust in trusts.items()}
    roles["the account, untagged"] = create_role(owner, trusts["the account"])
    roles["the account, wrong path"] = roles["the account"].replace("/ops/", "/elsewhere/")
    roles["missing role"] = roles["the account"] + "-missing"
    differences, outcomes = [], set()
    for (policy, user), (trust, role) in itertools.product(users.items(), roles.items()):
        authz = {"principal": user.arn, "action": ASSUME_ROLE, "resource": role}
        results = {name: can_assume(user, name, role) for name in ASSUME_OPERATIONS}
        outcomes.update(results.values())
        results |= {name: is_allowed(root, name, authz) for name in ("Authorize", "Explain")}
        if len(set(results.values())) > 1:
            differences.append(f"policy: {policy}; trust: {trust}; {results}")
    assert outcomes == {False, True}
    assert not differences, "\n".join(differences)


def test_decisions_cannot_be_used_to_guess_an_external_id(matrix):
    """Uses a separate account, because the limit is per account."""
    root, account = matrix.connection.create_account("vendor")
    user = root.call_ok("iam CreateUser", UserName="mallory")["User"]["Arn"]
    policy = policy_document({"Effect": "Allow", "Action": ASSUME_ROLE, "Resource": "*"})
    root.call_ok("iam PutUserPolicy", UserName="mallory", PolicyName="p", PolicyDocument=policy)
    condition = {"StringEquals": {"sts:ExternalId": "0777"}}
    role = create_role(matrix.operator, trust_policy({"AWS": account}, ASSUME_ROLE, condition))

    def outcomes(guesses: list[str]) -> list[str]:
        authz = {"principal": user, "action": ASSUME_ROLE, "resource": role}
        requests = [
            authz | {"context": [{"key": "sts:ExternalId", "values": [guess]}]} for guess in guesses
        ]
        decisions = root.call("DecisionService/BatchAuthorize", {"requests": requests}).body[
            "decisions"
        ]
        return ["error" if "error" in decision else decision["effect"] for decision in decisions]

    assert set(outcomes(["0777"] * 300)) == {"EFFECT_ALLOW"}
    guessed = outcomes([f"{guess:04}" for guess in range(1000)])
    # The count restarts every ten minutes, which may happen once during the batch.
    assert 100 <= guessed.count("EFFECT_IMPLICIT_DENY") <= 200
    assert guessed.count("error") >= 799


@pytest.fixture(scope="module")
def statements(matrix) -> dict[str, list[dict]]:
    """Policies that depend on the resource, by name."""
    anything = {"Action": ["iam:*", "sts:*"]}
    tagged = {"StringEquals": {"iam:ResourceTag/Team": "tide"}}
    bounded = {"StringEquals": {"iam:PermissionsBoundary": matrix.entities.guard}}
    paths = [matrix.entities.arn(path) for path in ("user/staff/*", "role/ops/*", "group/other/*")]
    return {
        "aws:ResourceTag": [anything | {"Condition": TEAM}],
        "iam:ResourceTag": [anything, anything | {"Effect": "Deny", "Condition": tagged}],
        "iam:PermissionsBoundary": [anything | {"Condition": bounded}],
        "path": [anything | {"Resource": paths}],
    }


def test_decisions_about_every_operation_equal_enforcement(matrix, statements):
    assert len(OPERATIONS) > 100
    users = {name: matrix.user("Tess", *policy) for name, policy in statements.items()}
    nobody, differences, outcomes = matrix.user("Nobody"), [], set()
    for operation in OPERATIONS:
        parameters = None
        for policy, user in users.items():
            if parameters is None:
                parameters = matrix.parameters(operation)
                action, resource = nobody.call(operation, parameters).denied_permission
            authz = {"principal": user.arn, "action": action, "resource": resource}
            if boundary := parameters.get("PermissionsBoundary"):
                # This value comes from the request, not from the resource.
                authz["context"] = [{"key": "iam:PermissionsBoundary", "values": [boundary]}]
            decided = is_allowed(matrix.operator, "Authorize", authz)
            response = user.call(operation, parameters)
            enforced = response.denied_permission != (action, resource)
            outcomes.add((policy, enforced))
            if decided != enforced:
                differences.append(f"{operation} by {policy}: allowed is {decided}, but {response}")
            if response.ok and DELETES_OR_RENAMES.search(operation):
                parameters = None
    assert outcomes == set(itertools.product(users, (False, True)))
    assert not differences, "\n".join(differences)
