"""A cluster and principals for the tests of Envoy and Kubernetes."""

import contextlib
import itertools
import json
import secrets
from collections.abc import Iterator

from support.aws import TRUST
from support.cluster import Cluster, dev_cluster
from support.wait import wait_until

# A read replica in another region, without secrets.
REPLICA = "n5"

_numbers = itertools.count()


@contextlib.contextmanager
def proxy_cluster(program: str) -> Iterator[Cluster]:
    """Yields a cluster that records all decisions. A write returns once every node has it."""
    with dev_cluster(program, start=False) as cluster:
        # Without a sealing key, read replicas can decrypt secrets too.
        key = cluster.folder / "sealing.key"
        key.write_text(secrets.token_hex(32))
        for voter in cluster.data.glob("n[123].toml"):
            voter.write_text(f'sealing_key = "{key}"\n{voter.read_text()}')
        settings = '\n[[audit.decisions]]\nresource = "*"\n'
        cluster.start(settings, args=["--in-memory", "--propagation", "none"])
        cluster.wait_for_staleness_bounds()
        yield cluster


def policy(*statements: dict) -> str:
    return json.dumps(
        {"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | s for s in statements]}
    )


def create_user(iam, *statements: dict) -> dict:
    """Returns the access key of a new user, with the user's `Arn`."""
    name = f"user-{next(_numbers)}"
    arn = iam.create_user(UserName=name)["User"]["Arn"]
    if statements:
        iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy(*statements))
    return iam.create_access_key(UserName=name)["AccessKey"] | {"Arn": arn}


def create_role(iam, *statements: dict) -> str:
    """Returns the ARN of a new role that the account's users can assume, with session tags."""
    name, trust = f"role-{next(_numbers)}", json.loads(TRUST)
    trust["Statement"]["Action"] = ["sts:AssumeRole", "sts:TagSession"]
    role = iam.create_role(RoleName=name, Path="/team/", AssumeRolePolicyDocument=json.dumps(trust))
    iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=policy(*statements))
    return role["Role"]["Arn"]


def deactivate(iam, key: dict) -> None:
    iam.update_access_key(
        UserName=key["UserName"], AccessKeyId=key["AccessKeyId"], Status="Inactive"
    )


def decision_record(cluster: Cluster, decision_id: str) -> dict:
    """Waits for the audit record of a decision."""

    def find() -> dict | None:
        output = cluster.tidegate("audit", "search", "--decisions", "-o", "json", code=None).stdout
        records = json.loads(output)["Records"] if output else []
        return next((record for record in records if decision_id in json.dumps(record)), None)

    return wait_until(find, f"the record of decision {decision_id}")
