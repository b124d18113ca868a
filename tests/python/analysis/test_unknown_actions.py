"""A query about an action or a resource that no request can have is rejected."""

import json

import pytest
from botocore.exceptions import ClientError

from support.analysis import ERROR, IAM, PASSED, USAGE, account, allow, policy, user
from support.cluster import dev_cluster

FLAG = "--allow-unknown-actions"
GRANT = allow(["secretsmanager:GetSecretValue", "s3:GetObject"])
EXPORT = account(user("ada", GRANT))
UNKNOWN_ACTIONS = [
    ("secretmanager:GetSecretValue", "`secretsmanager:GetSecretValue`"),
    ("sts:PassRole", "`iam:PassRole`"),
    ("s3:Gte*", "matches nothing"),
]


def check_not_granted(cluster, action: str) -> str:
    return cluster.client("accessanalyzer").check_access_not_granted(
        policyDocument=json.dumps(policy(GRANT)),
        policyType="IDENTITY_POLICY",
        access=[{"actions": [action]}],
    )["result"]


@pytest.mark.parametrize("command", ["who-can", "escalation --action"])
@pytest.mark.parametrize(("action", "hint"), UNKNOWN_ACTIONS)
def test_offline_commands_reject_unknown_actions(analyze, command, action, hint):
    args = (*command.split(), action, "--account", EXPORT)
    result = analyze(*args)
    assert result.returncode == USAGE and hint in result.stderr and FLAG in result.stderr
    assert analyze(*args, FLAG).returncode not in (USAGE, ERROR)


@pytest.mark.parametrize("resource", ["photos/*", "arn:aws:s4:::photos/*", "arn:aws:s3:::photos"])
def test_who_can_rejects_impossible_resources(analyze, resource):
    assert analyze("who-can", "s3:GetObject", resource, "--account", EXPORT).returncode == USAGE


def test_policy_tests_reject_unknown_actions(analyze):
    case = {"name": "a", "principal": f"{IAM}:user/ada", "identity": policy(allow("iam:*"))}
    cases = {"cases": [case | {"action": "sts:PassRole", "expect": "implicitDeny"}]}
    result = analyze("test", cases)
    assert result.returncode == ERROR and "`iam:PassRole`" in result.stderr
    assert analyze("test", cases, FLAG).returncode == PASSED


@pytest.mark.parametrize(("action", "hint"), UNKNOWN_ACTIONS)
def test_a_node_rejects_unknown_actions(cluster, action, hint):
    with pytest.raises(ClientError, match=r"ValidationException.*allow_unknown_actions"):
        check_not_granted(cluster, action)
    result = cluster.tidegate("policy", "escalation", "--action", action, code=None)
    assert result.returncode in (USAGE, ERROR) and hint in result.stderr


def test_a_node_can_admit_unknown_actions(tidegate, tmp_path):
    with dev_cluster(tidegate, nodes=1, args=["--in-memory", FLAG]) as cluster:
        assert check_not_granted(cluster, "s3:NotInTheCatalogYet") == "PASS"
        result = cluster.tidegate("policy", "escalation", "--action", "new:Action", code=None)
        assert result.returncode not in (USAGE, ERROR)

        bucket, path = ("arn:aws:s3:::photos", "000000000001"), tmp_path / "policy.json"
        adopted = json.loads(cluster.tidegate("resource", "adopt", *bucket, "-o", "json").stdout)
        put = ("resource", "put-policy", *bucket, adopted["resource"]["claim_id"], path)
        for action, is_accepted in (("s3:NotInTheCatalogYet", True), ("s3:GetObject", False)):
            deny = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": bucket[0]}
            path.write_text(json.dumps({"Statement": deny}))
            assert (cluster.tidegate(*put, code=None).returncode == 0) == is_accepted
