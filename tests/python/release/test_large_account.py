"""An account above the default quota of users is intact after a restart."""

import json

from support.bulk import call_all
from support.production import ONE_VOTER, production_cluster

USERS = 5_200


def policy(name: str) -> str:
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{name}/*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def test_users_keys_and_policies_survive_a_restart(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        account = cluster.client("sts").get_caller_identity()["Account"]
        cluster.tidegate("account", "set-quota", account, "UsersPerAccount", 1_000_000)
        before = cluster.client("iam").get_account_summary()["SummaryMap"]["Users"]
        names = [f"user-{n:04}" for n in range(USERS)]
        users = [{"UserName": name} for name in names]
        call_all(cluster, "CreateUser", users)
        call_all(cluster, "CreateAccessKey", users)
        policies = [{"UserName": n, "PolicyName": "p", "PolicyDocument": policy(n)} for n in names]
        call_all(cluster, "PutUserPolicy", policies)

        cluster.restart()
        cluster.wait_healthy()
        iam = cluster.client("iam")
        assert iam.get_account_summary()["SummaryMap"]["Users"] == before + USERS
        for name in names[::173]:
            assert len(iam.list_access_keys(UserName=name)["AccessKeyMetadata"]) == 1
            for bucket, expected in [(name, "allowed"), ("other", "implicitDeny")]:
                (result,) = iam.simulate_principal_policy(
                    PolicySourceArn=f"arn:aws:iam::{account}:user/{name}",
                    ActionNames=["s3:GetObject"],
                    ResourceArns=[f"arn:aws:s3:::{bucket}/a"],
                )["EvaluationResults"]
                assert result["EvalDecision"] == expected
