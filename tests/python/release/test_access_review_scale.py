"""A scheduled access review of 5,000 identities, completed on the command line."""

import hashlib
import json
import time

from support.bulk import call_all
from support.callers import policy_document
from support.cluster import dev_cluster

USERS = 5_000


def grant_access(cluster) -> None:
    """Lets everyone manage their own keys, and gives two batches of users an escalation path."""
    iam = cluster.client("iam")
    old = iam.create_policy(PolicyName="old", PolicyDocument=policy_document({"Action": "*"}))
    arn, revert = old["Policy"]["Arn"], policy_document({"Action": "iam:SetDefaultPolicyVersion"})
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=revert, SetAsDefault=True)
    own = {"Action": "iam:*AccessKey*", "Resource": "arn:aws:iam::*:user/${aws:username}"}
    iam.create_group(GroupName="staff")
    iam.put_group_policy(GroupName="staff", PolicyName="own", PolicyDocument=policy_document(own))
    users = [{"UserName": f"user-{n:04}"} for n in range(USERS)]
    call_all(cluster, "AddUserToGroup", [user | {"GroupName": "staff"} for user in users])
    call_all(cluster, "AttachUserPolicy", [user | {"PolicyArn": arn} for user in users[:400]])


def test_scheduled_review_of_a_full_account(tidegate):
    with dev_cluster(tidegate) as cluster:

        def review(*args) -> str:
            return cluster.tidegate("compliance", "review", *args).stdout

        call_all(cluster, "CreateUser", [{"UserName": f"user-{n:04}"} for n in range(USERS)])
        grant_access(cluster)
        review("schedule", "--scope", "users", "--every-days", "150")
        deadline = time.monotonic() + 60
        while "Scheduled review" not in review("list"):
            assert time.monotonic() < deadline, "the schedule started no review"
            time.sleep(0.5)
        revoked = review("revoke", "1", "--all", "--search", "user-1", "--reason", "left")
        assert "1000 items" in revoked
        assert "4000 items" in review("keep", "1", "--all", "--reason", "r" * 512)
        signed = review("sign-off", "1")
        result = review("export", "1")
        assert hashlib.sha256(result.encode()).hexdigest() in signed
        assert len(result.splitlines()) == USERS + 1
        assert json.loads(result.splitlines()[0])["revoke"] == 1_000
        assert result.count('"administrator":true') == 400
        assert result.count('"administrator":false') == USERS - 400
        assert "Access review 1: left" in cluster.tidegate("user", "status", "user-1999").stdout
