"""Creating, deleting, listing and adopting buckets, with crashes and races (ADR 30)."""

import concurrent.futures
import contextlib
import http.client
import threading

import pytest

from support.aws import assert_error
from support.callers import Connection
from support.faulty_store import Drop, faulty_store
from support.gateway import on_stores, policy, running_gateway, running_store, unique
from support.wait import wait_until


@pytest.fixture(scope="module")
def operator(gateway_cluster):
    return Connection(gateway_cluster).operator


@pytest.fixture(scope="module")
def proxy(stores):
    with faulty_store(stores("moto")) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def proxied(gateway_cluster, proxy):
    """A second gateway for the store behind `gateway`."""
    with running_gateway(gateway_cluster, proxy, "--upstream-kind", "moto") as gateway:
        yield gateway


def arn(bucket: str) -> str:
    return f"arn:aws:s3:::{bucket}"


def registration(operator, bucket: str) -> tuple[str, str] | None:
    """Returns the owner and the state."""
    request = {"arn": arn(bucket), "consistency": {"strong": True}}
    response = operator.call("ResourceService/GetResource", request)
    if response.code == "NO_SUCH_ENTITY":
        return None
    return response.body["resource"]["account_id"], response.body["resource"]["state"]


def is_stored(gateway, bucket: str) -> bool:
    return gateway.store.request(gateway.store.admin, "HEAD", f"/{bucket}").status == 200


def send(gateway, who, method: str, path: str) -> int | str:
    """Returns the error code, or else the status."""
    response = gateway.request(who, method, f"/{path}")
    return response.code or response.status


def listed(gateway, who) -> list[str]:
    return [bucket["Name"] for bucket in gateway.client("s3", who).list_buckets()["Buckets"]]


@on_stores("moto", "garage", "seaweedfs")
def test_bucket_belongs_to_its_creator_until_it_is_deleted(gateway, tenant, other_tenant):
    owner, other = tenant.root, other_tenant.root
    bucket = gateway.create_bucket(owner)
    assert gateway.request(owner, "PUT", f"/{bucket}/dir/key", body=b"data").status == 200
    assert (listed(gateway, owner), listed(gateway, other)) == ([bucket], [])
    assert send(gateway, other, "PUT", bucket) == "BucketAlreadyExists"
    assert send(gateway, other, "DELETE", bucket) == "AccessDenied"
    assert send(gateway, owner, "DELETE", bucket) == "BucketNotEmpty"
    assert gateway.request(owner, "GET", f"/{bucket}/dir/key").body == b"data"

    assert send(gateway, owner, "DELETE", f"{bucket}/dir/key") == 204
    assert send(gateway, owner, "DELETE", bucket) == 204
    assert send(gateway, owner, "DELETE", bucket) == "NoSuchBucket"
    assert send(gateway, other, "PUT", bucket) == 200
    assert send(gateway, owner, "GET", bucket) == "AccessDenied"


def test_creating_an_owned_bucket_changes_nothing(gateway, tenant):
    bucket, s3 = gateway.create_bucket(tenant.root), gateway.client("s3", tenant.root)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject"}
    document = policy(deny | {"Resource": f"{arn(bucket)}/*"})
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    s3.put_object(Bucket=bucket, Key="key", Body=b"data")

    assert s3.create_bucket(Bucket=bucket)["Location"] == f"/{bucket}"
    regional = gateway.client("s3", tenant.root, "eu-west-1")
    assert_error("BucketAlreadyOwnedByYou", 409, regional.create_bucket, Bucket=bucket)
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == document
    assert s3.get_object(Bucket=bucket, Key="key")["Body"].read() == b"data"


@on_stores("moto", "garage", "seaweedfs")
def test_bucket_that_the_upstream_lost_can_be_created_or_deleted(gateway, tenant, other_tenant):
    owner, store = tenant.root, gateway.store
    bucket, account = gateway.create_bucket(owner), {"x-moto-account-id": tenant.id}
    grant = {"Principal": {"AWS": other_tenant.id}, "Action": "s3:*", "Resource": arn(bucket)}
    gateway.client("s3", owner).put_bucket_policy(Bucket=bucket, Policy=policy(grant))
    assert store.request(store.admin, "DELETE", f"/{bucket}", account).status == 204
    assert listed(gateway, owner) == []
    assert send(gateway, other_tenant.root, "PUT", bucket) == "BucketAlreadyExists"

    assert send(gateway, owner, "PUT", bucket) == 200
    assert is_stored(gateway, bucket)
    assert send(gateway, owner, "GET", f"{bucket}?policy") == 200

    assert store.request(store.admin, "DELETE", f"/{bucket}", account).status == 204
    assert send(gateway, owner, "DELETE", bucket) == 204
    assert send(gateway, other_tenant.root, "PUT", bucket) == 200


def test_unregistered_bucket_cannot_be_claimed(gateway, operator, tenant):
    bucket = gateway.store.create_bucket(gateway.store.admin)
    for method in ("PUT", "DELETE"):
        # This is the state after a crash that precedes the upstream's answer to HeadBucket.
        operator.call_ok("ResourceService/ClaimResource", arn=arn(bucket), account_id=tenant.id)
        assert send(gateway, tenant.root, "GET", bucket) == "NoSuchBucket"
        expected = "BucketAlreadyExists" if method == "PUT" else 204
        assert send(gateway, tenant.root, method, bucket) == expected
        assert registration(operator, bucket) is None and is_stored(gateway, bucket)


@pytest.mark.parametrize(
    ("moment", "step", "state", "stored"),
    [
        ("after", "HEAD", "PENDING", False),
        ("before", "PUT", "CREATING", False),
        ("after", "PUT", "CREATING", True),
        ("before", "DELETE", "ACTIVE", True),
        ("after", "DELETE", "ACTIVE", False),
    ],
)
def test_crash_leaves_the_name_with_its_owner(
    gateway, proxy, operator, tenant, other_tenant, moment, step, state, stored
):
    owner, other = tenant.root, other_tenant.root
    method = "DELETE" if step == "DELETE" else "PUT"
    for recovery in ("PUT", "DELETE"):
        bucket = gateway.create_bucket(owner) if method == "DELETE" else unique("crash")
        with running_gateway(gateway.cluster, proxy, "--upstream-kind", "moto") as doomed:

            def crash():
                doomed.process.kill()
                doomed.process.wait()
                raise Drop

            proxy.once(moment, step, bucket, crash)
            with pytest.raises((OSError, http.client.HTTPException)):
                send(doomed, owner, method, bucket)

        assert registration(operator, bucket) == (tenant.id, state)
        assert is_stored(gateway, bucket) == stored
        assert send(gateway, other, "PUT", bucket) == "BucketAlreadyExists"
        refusal = "AccessDenied" if state == "ACTIVE" else "NoSuchBucket"
        assert [send(gateway, other, m, bucket) for m in ("GET", "DELETE")] == [refusal] * 2
        assert send(gateway, tenant.user(), "DELETE", bucket) == "AccessDenied"

        is_create = recovery == "PUT"
        assert send(gateway, owner, recovery, bucket) == (200 if is_create else 204)
        expected = (tenant.id, "ACTIVE") if is_create else None
        wait_until(lambda: registration(operator, bucket) == expected, f"{recovery} has finished")
        assert is_stored(gateway, bucket) == is_create


def test_lost_upstream_response_keeps_the_claim(proxy, proxied, operator, tenant):
    def drop():
        raise Drop

    bucket = unique("lost")
    proxy.once("after", "PUT", bucket, drop)
    assert send(proxied, tenant.root, "PUT", bucket) == "ServiceUnavailable"
    assert send(proxied, tenant.root, "PUT", bucket) == 200
    proxy.once("before", "DELETE", bucket, drop)
    assert send(proxied, tenant.root, "DELETE", bucket) == "ServiceUnavailable"
    assert registration(operator, bucket) == (tenant.id, "ACTIVE")


def test_disconnect_does_not_interrupt_the_sequence(proxy, proxied, operator, tenant):
    bucket = unique("disconnect")
    for method, expected in [("PUT", (tenant.id, "ACTIVE")), ("DELETE", None)]:
        arrived, closed = threading.Event(), threading.Event()
        proxy.once("before", method, bucket, lambda: (arrived.set(), closed.wait(60)))
        with contextlib.closing(proxied.connect()) as connection:
            headers = proxied.sign(tenant.root, method, f"/{bucket}")
            connection.request(method, f"/{bucket}", headers=headers)
            assert arrived.wait(60)
        closed.set()
        wait_until(lambda: registration(operator, bucket) == expected, f"{method} has finished")


@pytest.mark.parametrize("moment", ["before", "after"])
@pytest.mark.parametrize("step", ["HEAD", "PUT"])
def test_creation_is_overtaken_at_another_gateway(
    gateway, proxy, proxied, operator, tenant, other_tenant, moment, step
):
    bucket, results = unique("overtaken"), []
    rivals = (other_tenant.root, tenant.root)
    proxy.once(
        moment,
        step,
        bucket,
        lambda: results.extend(send(gateway, r, "PUT", bucket) for r in rivals),
    )
    assert send(proxied, tenant.root, "PUT", bucket) == 200
    assert results == ["BucketAlreadyExists", 200]
    assert registration(operator, bucket) == (tenant.id, "ACTIVE")


@pytest.mark.parametrize("step", ["HEAD", "PUT"])
def test_delayed_creation_does_not_affect_the_next_owner(
    gateway, proxy, proxied, operator, tenant, other_tenant, step
):
    bucket = unique("delayed")

    def change_hands():
        send(gateway, tenant.root, "DELETE", bucket)
        send(gateway, other_tenant.root, "PUT", bucket)

    proxy.once("after", step, bucket, change_hands)
    assert send(proxied, tenant.root, "PUT", bucket) == "BucketAlreadyExists"
    assert registration(operator, bucket) == (other_tenant.id, "ACTIVE")
    assert is_stored(gateway, bucket)


def test_delayed_deletion_does_not_affect_a_bucket_that_was_created_again(
    gateway, proxy, proxied, operator, tenant
):
    bucket = gateway.create_bucket(tenant.root)
    proxy.once("after", "DELETE", bucket, lambda: send(gateway, tenant.root, "PUT", bucket))
    assert send(proxied, tenant.root, "DELETE", bucket) == 204
    assert registration(operator, bucket) == (tenant.id, "ACTIVE") and is_stored(gateway, bucket)


def test_exactly_one_account_wins_a_race(gateway, proxied, operator, tenant, other_tenant):
    bucket = unique("race")
    entrants = [(g, t) for g in (gateway, proxied) for t in (tenant, other_tenant)] * 2
    with concurrent.futures.ThreadPoolExecutor(len(entrants)) as pool:
        results = list(pool.map(lambda e: send(e[0], e[1].root, "PUT", bucket), entrants))
    winner, state = registration(operator, bucket)
    assert state == "ACTIVE"
    assert results == [200 if t.id == winner else "BucketAlreadyExists" for _, t in entrants]


def test_account_at_its_quota_lists_all_its_buckets(gateway, operator, tenant):
    def adopt(index: int):
        name = arn(f"a-{tenant.id}-{index}")
        operator.call_ok("ResourceService/AdoptResource", arn=name, account_id=tenant.id)

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(adopt, range(997)))
    buckets = sorted(gateway.create_bucket(tenant.root) for _ in range(3))
    paginator = gateway.client("s3", tenant.root).get_paginator("list_buckets")
    pages = list(paginator.paginate(PaginationConfig={"PageSize": 2}))
    assert [[b["Name"] for b in page["Buckets"]] for page in pages] == [buckets[:2], buckets[2:]]
    assert pages[0]["Owner"] == {"ID": tenant.id}
    assert send(gateway, tenant.root, "PUT", unique("excess")) == "TooManyBuckets"

    # A reservation that was left behind does not use up the quota.
    name = arn(f"a-{tenant.id}-0")
    claim = operator.call_ok("ResourceService/GetResource", arn=name)["resource"]["claim_id"]
    release = {"arn": name, "account_id": tenant.id, "claim_id": claim, "keep_reserved": True}
    operator.call_ok("ResourceService/ReleaseResource", **release)
    wait_until(lambda: send(gateway, tenant.root, "PUT", unique("room")) == 200, "there is room")


def test_adoption(gateway_cluster, operator, tenant, other_tenant):
    with running_store("rclone") as store:
        first, second, claimed = (store.create_bucket(store.admin) for _ in range(3))
        operator.call_ok("ResourceService/ClaimResource", arn=arn(claimed), account_id=tenant.id)
        store.request(store.admin, "PUT", f"/{first}/key", body=b"data")
        with running_gateway(gateway_cluster, store) as gateway:
            assert "3 buckets in the upstream are unregistered" in gateway.log_tail()

            def adopt(*args: str, code=0, **variables: str):
                command = ("--at", "n1", "gateway", "adopt", "--upstream", store.url)
                command += ("--account", other_tenant.id)
                env = gateway.variables | variables
                return gateway_cluster.tidegate(*command, *args, code=code, env=env)

            def report(*args: str, code=0) -> dict:
                lines = adopt(*args, code=code).stdout.splitlines()
                return dict(line.split(": ") for line in lines[:-1])

            assert report(first, "--dry-run") == {first: "would be adopted"}
            denied = adopt(first, code=1, TIDEGATE_PROFILE=str(gateway.profile))
            assert "tidegate:AdoptResource" in denied.stderr
            assert send(gateway, other_tenant.root, "GET", f"{first}/key") == "NoSuchBucket"

            taken = gateway.create_bucket(tenant.root)
            assert report(first, "absent", "a/b", taken, code=1) == {
                first: "adopted",
                "absent": "skipped, not found in the upstream",
                "a/b": "skipped, not a valid bucket name",
                taken: f"skipped, owned by account {tenant.id}",
            }
            assert gateway.request(other_tenant.root, "GET", f"/{first}/key").body == b"data"
            outcomes = report("--all")
            assert (outcomes[first], outcomes[second]) == ("already owned", "adopted")
            assert "unfinished claim" in outcomes[claimed]
            assert listed(gateway, other_tenant.root) == sorted([first, second])
