"""`ListBuckets` with `--list-accessible-buckets`."""

import re
import urllib.request

import pytest

from support.aws import error_code
from support.callers import Connection, Key
from support.faulty_store import Drop, faulty_store
from support.gateway import Identity, policy, running_gateway
from support.tenant_organization import TenantOrganization
from support.wait import wait_until

DENY = {"Effect": "Deny"}


@pytest.fixture(scope="module")
def gateway(gateways):
    return gateways("minio", "--list-accessible-buckets")


@pytest.fixture(scope="module")
def buckets(gateway, shared_tenant):
    """More buckets than one call to a node decides, sorted by name."""
    return sorted(gateway.create_bucket(shared_tenant.root) for _ in range(35))


def may_list(*buckets: str) -> dict:
    return {"Action": "s3:ListBucket", "Resource": [f"arn:aws:s3:::{name}" for name in buckets]}


def listed(gateway, who, **parameters) -> list[str]:
    return [b["Name"] for b in gateway.client("s3", who).list_buckets(**parameters)["Buckets"]]


def node_calls(gateway, who, **parameters) -> int:
    """Returns the number of calls to a node that a listing makes, which its duration shows."""

    def count() -> int:
        text = urllib.request.urlopen(f"{gateway.admin_url}/metrics").read().decode()
        return int(re.search(r"decision_seconds_count (\d+)", text)[1])

    before = count()
    listed(gateway, who, **parameters)
    return count() - before


def test_a_user_sees_the_buckets_that_it_can_list(gateway, gateways, shared_tenant, buckets):
    user = shared_tenant.user(may_list(buckets[1], buckets[-1]))
    assert listed(gateway, user) == [buckets[1], buckets[-1]]
    assert listed(gateway, user, Prefix=buckets[-1]) == [buckets[-1]]
    assert listed(gateway, shared_tenant.user()) == []
    assert listed(gateway, shared_tenant.user({"Action": "s3:ListAllMyBuckets"})) == buckets
    denied = shared_tenant.user(may_list("*"), DENY | {"Action": "s3:ListAllMyBuckets"})
    assert error_code(gateway.client("s3", denied).list_buckets) == "AccessDenied"
    assert gateway.request(None, "GET", "/").status == 403
    assert gateways("minio").request(user, "GET", "/").status == 403


def test_pages_name_only_accessible_buckets(gateway, shared_tenant, buckets):
    names = [buckets[0], buckets[31], buckets[33]]
    s3 = gateway.client("s3", shared_tenant.user(may_list(*names)))
    pages = s3.get_paginator("list_buckets").paginate(PaginationConfig={"PageSize": 1})
    found = [([b["Name"] for b in p["Buckets"]], p.get("ContinuationToken")) for p in pages]
    assert found == [([names[0]], names[0]), ([names[1]], names[1]), ([names[2]], None)]


def test_the_work_does_not_reveal_the_position_of_a_bucket(gateway, shared_tenant, buckets):
    early, late = (shared_tenant.user(may_list(buckets[0], buckets[n])) for n in (1, -1))
    assert node_calls(gateway, early, MaxBuckets=1) == node_calls(gateway, late, MaxBuckets=1)


def test_a_session_policy_cannot_probe_for_hidden_names(gateway, shared_tenant, buckets):
    by_tag = may_list("*") | {"Condition": {"StringEquals": {"aws:ResourceTag/team": "none"}}}
    listing = {"Action": "s3:ListAllMyBuckets"}
    role = shared_tenant.role(by_tag, listing, may_list(*buckets[:2]))
    calls, incomplete = set(), set()
    for guess in (buckets[5], "no-such-bucket"):
        statement = may_list(buckets[0], guess)
        session = shared_tenant.assume(role, Policy=policy(statement))
        assert listed(gateway, session) == [buckets[0]]
        calls.add(node_calls(gateway, session))
        session = shared_tenant.assume(role, Policy=policy(statement, listing))
        caller = Connection(gateway.cluster).caller(Key(*session.keys, session.token))
        incomplete.add(caller.call_ok("BucketService/ListAccessibleBuckets").get("incomplete"))
    assert (len(calls), len(incomplete)) == (1, 1)


def test_every_kind_of_policy_applies(gateway, tenant, other_tenant):
    granted, denied, outside = (gateway.create_bucket(tenant.root) for _ in range(3))
    foreign = gateway.create_bucket(other_tenant.root)
    user = tenant.user(may_list(denied, outside, foreign))
    for owner, bucket, effect in [
        (tenant, granted, "Allow"),
        (tenant, denied, "Deny"),
        (other_tenant, foreign, "Allow"),
    ]:
        document = policy(may_list(bucket) | {"Effect": effect, "Principal": {"AWS": user.arn}})
        gateway.client("s3", owner.root).put_bucket_policy(Bucket=bucket, Policy=document)
    assert gateway.request(user, "GET", f"/{foreign}").status == 200
    assert listed(gateway, user) == sorted([granted, outside])
    document = policy(may_list(granted, denied))
    boundary = tenant.iam.create_policy(PolicyName="Boundary", PolicyDocument=document)["Policy"]
    tenant.iam.put_user_permissions_boundary(
        UserName=user.name, PermissionsBoundary=boundary["Arn"]
    )
    assert listed(gateway, user) == [granted]


def test_service_control_policies_apply(gateway):
    organization = TenantOrganization(Connection(gateway.cluster))
    member = organization.member()
    root, user = (
        Identity(c.key.id, c.key.secret) for c in (member.root, member.user("u", "s3:ListBucket"))
    )
    shown, hidden = (gateway.create_bucket(root) for _ in range(2))
    organization.deny(member.id, "s3:ListBucket", Resource=f"arn:aws:s3:::{hidden}")
    assert listed(gateway, user) == [shown]
    organization.deny(member.id, "s3:ListAllMyBuckets")
    assert gateway.request(user, "GET", "/").status == 403


def test_a_failed_decision_fails_the_request(gateway, tenant):
    def drop():
        # The gateway repeats a read whose connection was closed.
        proxy.once("before", "GET", f"{bucket}?tagging=", drop)
        raise Drop

    bucket = gateway.create_bucket(tenant.root)
    user = tenant.user(may_list(bucket) | {"Condition": {"Null": {"aws:ResourceTag/a": True}}})
    options = ("--upstream-kind=minio", "--list-accessible-buckets")
    with (
        faulty_store(gateway.store) as proxy,
        running_gateway(gateway.cluster, proxy, *options) as proxied,
    ):
        proxy.once("before", "GET", f"{bucket}?tagging=", drop)
        assert proxied.request(user, "GET", "/").status == 503
        # The work does not depend on the prefix, so its duration reveals no hidden name.
        for query in ("prefix=zzz", "continuation-token=zzz"):
            assert proxied.request(user, "GET", f"/?{query}").status == 503
        proxy.hooks.clear()
        assert listed(proxied, user) == [bucket]


def test_the_tags_of_every_bucket_are_read(gateway, shared_tenant, buckets):
    tags = {"TagSet": [{"Key": "team", "Value": "a"}]}
    gateway.client("s3", shared_tenant.root).put_bucket_tagging(Bucket=buckets[-1], Tagging=tags)
    condition = {"StringEquals": {"aws:ResourceTag/team": "a"}}
    user = shared_tenant.user(may_list("*") | {"Condition": condition})
    assert listed(gateway, user) == [buckets[-1]]


def test_hidden_buckets_are_not_logged_as_denials(gateway, shared_tenant, buckets):
    user = shared_tenant.user(may_list(buckets[2]))
    response = gateway.request(user, "GET", "/")
    record = gateway.record(response.headers["x-amz-request-id"])
    assert (record["outcome"], record["status"]) == ("forwarded", 200)
    assert [(p["resource"], p["effect"], p["needed"]) for p in record["permissions"]] == [
        ("*", "implicit_deny", False),
        (f"arn:aws:s3:::{buckets[2]}", "allow", True),
    ]

    assert gateway.request(user, "GET", f"/{buckets[3]}").status == 403
    cloudtrail = gateway.cluster.client(
        "cloudtrail", keys=shared_tenant.root.keys, region="us-east-1"
    )
    of_user = [{"AttributeKey": "Username", "AttributeValue": user.name}]
    events = wait_until(
        lambda: cloudtrail.lookup_events(LookupAttributes=of_user)["Events"], "the later denial"
    )
    assert [event["EventName"] for event in events] == ["ListObjects"]
