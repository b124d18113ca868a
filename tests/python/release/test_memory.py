"""A voter's memory levels off under a steady load that leaves the accounts' size unchanged.

docs/concepts/scale.md explains the growth until then. The steady load would take hours to fill the
buffers and caches, so the test makes the store's cache small and starts with a burst of writes. It
also keeps tombstones only briefly, so that those of the burst are gone when it starts to measure.
"""

import concurrent.futures
import itertools
import os
import pathlib
import re
import time

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from support.aws import READ_POLICY_JSON
from support.callers import Connection
from support.gateway import Identity, Tenant, running_gateway, running_store, unique
from support.production import production_cluster

WARM_UP_MINUTES = 10
# A shortened run keeps the whole warm-up, and has at least one sample to compare with it.
MINUTES = WARM_UP_MINUTES + max(1, 20 * int(os.environ.get("SOAK_PERCENT", 100)) // 100)
VOTERS = (1, 2, 3)
HEAP_MIB_MAX, LATE_GROWTH_MAX = 256, 0.15
# A node caches each session name that it sees, and the cache would take hours to fill.
SESSION_NAMES = 1_000
SETTINGS = ("--set", f"store.cache_bytes={2 << 20}", "--set", "gossip.tombstone_grace_ms=5000")
BURST_USERS = 20_000


def heap_mib(cluster, node: int) -> float:
    status = pathlib.Path(f"/proc/{cluster.processes[node].pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024


def fill_buffers(cluster) -> None:
    connection = Connection(cluster, read_your_writes=False)

    def create_and_delete(number: int) -> None:
        call, name = connection.operator.call_ok, {"UserName": f"burst-{number}"}
        call("IamService/CreateUser", **name)
        call("IamService/PutUserPolicy", **name, PolicyName="Own", PolicyDocument=READ_POLICY_JSON)
        call("IamService/DeleteUserPolicy", **name, PolicyName="Own")
        call("IamService/DeleteUser", **name)

    with connection.channel, concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(create_and_delete, range(BURST_USERS)))


def repeat_for_a_minute(action, per_second: int) -> int:
    """Returns the number of failures. A slow machine takes longer, but does the same work."""
    start, failures = time.monotonic(), 0
    for n in range(60 * per_second):
        time.sleep(max(0, start + n / per_second - time.monotonic()))
        try:
            action()
        except (BotoCoreError, ClientError) as error:
            print(f"{action.__name__}: {error}")
            failures += 1
    return failures


def workload(cluster, gateway) -> dict:
    """Returns the actions, and how often each runs per second."""
    tenant = Tenant(cluster)
    iam, bucket = tenant.iam, gateway.create_bucket(tenant.root)
    user, role = tenant.user({"Action": ["s3:*", "sts:*"]}), tenant.role({"Action": "s3:*"})
    s3, sts = gateway.client("s3", user), cluster.client("sts", keys=user.keys)
    s3.put_object(Bucket=bucket, Key="object", Body=b"content")
    names = itertools.cycle(range(SESSION_NAMES))

    def create_and_delete_a_user():
        name = {"UserName": unique("temporary")}
        iam.create_user(**name)
        iam.put_user_policy(**name, PolicyName="Own", PolicyDocument=READ_POLICY_JSON)
        key = iam.create_access_key(**name)["AccessKey"]
        iam.delete_access_key(**name, AccessKeyId=key["AccessKeyId"])
        iam.delete_user_policy(**name, PolicyName="Own")
        iam.delete_user(**name)

    def use_a_new_session():
        session = sts.assume_role(RoleArn=role, RoleSessionName=f"session-{next(names)}")
        gateway.request(Identity.of(session["Credentials"]), "HEAD", f"/{bucket}/object")

    def use_a_key():
        s3.head_object(Bucket=bucket, Key="object")

    return {create_and_delete_a_user: 3, use_a_new_session: 8, use_a_key: 8}


@pytest.mark.soak
@pytest.mark.timeout(2 * 3600)
def test_a_voters_memory_levels_off(tidegate):
    with (
        production_cluster(tidegate, args=SETTINGS) as cluster,
        running_store("rclone") as store,
        running_gateway(cluster, store) as gateway,
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):
        fill_buffers(cluster)
        rates, failures = workload(cluster, gateway), 0
        samples = {node: [] for node in VOTERS}
        for minute in range(1, MINUTES + 1):
            failures += sum(pool.map(repeat_for_a_minute, rates, rates.values()))
            for node, sizes in samples.items():
                sizes.append(heap_mib(cluster, node))
            print(f"minute {minute}:", *(f"n{n} {s[-1]:.0f} MiB" for n, s in samples.items()))
    assert failures <= MINUTES
    for sizes in samples.values():
        assert max(sizes) < HEAP_MIB_MAX
        # Memory rises in steps, so compare peaks.
        assert max(sizes) <= max(sizes[:WARM_UP_MINUTES]) * (1 + LATE_GROWTH_MAX)
