"""A closed account's buckets are inaccessible until an operator reassigns or deletes them."""

import json

import pytest
from botocore.exceptions import ClientError

from support.callers import Connection
from support.gateway import STORES, Tenant, on_stores, policy, unique


class Organization(Tenant):
    """A management account at its limit of one member, which has a bucket with the object `key`."""

    def __init__(self, gateway):
        super().__init__(gateway.cluster)
        operator(gateway, "account", "set-quota", self.id, "CreatedAccounts", "1")
        self.api = self.cluster.client("organizations", keys=self.root.keys)
        self.api.create_organization()
        self.member_id = self.create_account()
        role = f"arn:aws:iam::{self.member_id}:role/OrganizationAccountAccessRole"
        self.member = self.assume(role)
        self.bucket = gateway.create_bucket(self.member)
        self.s3 = gateway.client("s3", self.member)
        self.s3.put_object(Bucket=self.bucket, Key="key", Body=b"data")

    def create_account(self) -> str:
        name = unique("member")
        created = self.api.create_account(AccountName=name, Email=f"{name}@example.com")
        return created["CreateAccountStatus"]["AccountId"]

    def close_member(self) -> None:
        self.api.close_account(AccountId=self.member_id)

    def delete_member(self) -> None:
        request = {"account_id": self.member_id}
        Connection(self.cluster).operator.call_ok("AccountService/DeleteAccount", **request)

    def assert_at_limit(self) -> None:
        with pytest.raises(ClientError, match="closed accounts that still have buckets"):
            self.create_account()


def operator(gateway, *args: str, code=0) -> str:
    if args[0] == "gateway":
        args += ("--upstream", gateway.store.url)
    return gateway.cluster.tidegate("--at", "n1", *args, code=code, env=gateway.variables).stdout


def orphans(gateway, account: str) -> list[str]:
    command = ("resource", "list", "--orphaned", "--account-id", account, "-o", "json")
    found = json.loads(operator(gateway, *command)).get("resources", [])
    return [resource["arn"].rpartition(":")[2] for resource in found]


def send(gateway, who, method: str, target: str) -> int | str:
    response = gateway.request(who, method, target)
    return response.code or response.status


@on_stores("moto", "garage")
def test_bucket_is_inaccessible_until_it_is_reassigned(gateway, tenant):
    org = Organization(gateway)
    bucket, path = org.bucket, f"/{org.bucket}/key"
    public = {"Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    org.s3.delete_public_access_block(Bucket=bucket)
    org.s3.put_bucket_policy(Bucket=bucket, Policy=policy(public))
    parameters = {"Bucket": bucket, "Key": "key"}
    url = gateway.client("s3", tenant.root).generate_presigned_url("get_object", parameters)
    readers = [(None, path), (tenant.root, path), (None, url.removeprefix(gateway.url))]

    def reads() -> set:
        return {send(gateway, who, "GET", target) for who, target in readers}

    assert reads() == {200}
    org.close_member()
    assert reads() == {"NoSuchBucket"}
    operator(gateway, "account", "reopen", org.member_id)
    assert reads() == {200}
    org.close_member()
    org.delete_member()
    assert reads() == {"NoSuchBucket"}
    assert gateway.request(org.member, "GET", path).status in (400, 403)
    assert send(gateway, org.root, "PUT", f"/{bucket}") == "BucketAlreadyExists"
    assert send(gateway, org.root, "DELETE", f"/{bucket}") == "NoSuchBucket"
    org.assert_at_limit()
    assert orphans(gateway, org.member_id) == [bucket]

    adopt = ("gateway", "adopt", "--account", org.id)
    assert f"{bucket}: would" not in operator(gateway, *adopt, "--all", "--confirm", "--dry-run")
    assert "without its policy" in operator(gateway, *adopt, bucket)
    assert gateway.request(org.root, "GET", path).body == b"data"
    assert bucket.encode() in gateway.request(org.root, "GET", "/").body
    assert reads() == {"AccessDenied"}
    assert send(gateway, org.root, "GET", f"/{bucket}?policy") == "NoSuchBucketPolicy"
    assert orphans(gateway, org.member_id) == orphans(gateway, org.id) == []
    org.create_account()
    assert send(gateway, org.root, "DELETE", path) == 204
    assert send(gateway, org.root, "DELETE", f"/{bucket}") == 204


@on_stores(*STORES)
def test_operator_deletes_a_bucket_with_its_contents(gateway):
    org = Organization(gateway)
    bucket, empty = org.bucket, gateway.create_bucket(org.member)
    if gateway.store.kind not in ("garage", "rclone"):
        org.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("key", "a/b/c", " a+b %2F&\u00e9 "):
        org.s3.put_object(Bucket=bucket, Key=key, Body=b"more")
    if gateway.store.kind != "rclone":
        org.s3.put_object(Bucket=bucket, Key="Icon\r")
    org.s3.delete_object(Bucket=bucket, Key="key")
    org.s3.create_multipart_upload(Bucket=bucket, Key="unfinished")
    delete = ("gateway", "delete", bucket)
    assert "not a bucket of a closed account" in operator(gateway, *delete, "--force", code=1)

    org.delete_member()
    operator(gateway, *delete, "--force", "--dry-run", code=64)
    output = operator(gateway, *delete, empty, code=1)
    assert f"{bucket}: skipped, not empty" in output
    assert f"{empty}: deleted" in output
    org.assert_at_limit()
    operator(gateway, *delete, "--force")
    assert orphans(gateway, org.member_id) == []
    org.create_account()
    assert send(gateway, org.root, "PUT", f"/{bucket}") == 200
    assert gateway.store.keys(bucket) == []


@on_stores("minio")
def test_deletion_stops_at_an_object_lock(gateway, tenant):
    s3, bucket = gateway.client("s3", tenant.root), unique("locked")
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=bucket, Key="key", Body=b"data", ObjectLockLegalHoldStatus="ON")
    operator(gateway, "account", "delete", tenant.id, "--yes")
    assert "object locks" in operator(gateway, "gateway", "delete", bucket, "--force", code=1)
    assert orphans(gateway, tenant.id) == [bucket]


def test_deleted_account_keeps_its_buckets_in_their_store(gateway, gateways, tenant, other_tenant):
    bucket, elsewhere = gateway.create_bucket(tenant.root), gateways("garage")
    shared = policy({"Principal": {"AWS": other_tenant.id}, "Action": "sqs:SendMessage"})
    own, other = (gateway.client("sqs", who.root) for who in (tenant, other_tenant))
    queue = own.create_queue(QueueName="jobs", Attributes={"Policy": shared})["QueueUrl"]
    other.send_message(QueueUrl=queue, MessageBody="before")

    operator(gateway, "account", "delete", tenant.id, "--yes")
    with pytest.raises(ClientError, match="AccessDenied"):
        other.send_message(QueueUrl=queue, MessageBody="after")
    assert send(elsewhere, other_tenant.root, "PUT", f"/{bucket}") == "BucketAlreadyExists"
    assert "another store" in operator(elsewhere, "gateway", "delete", bucket, code=1)
    assert orphans(gateway, tenant.id) == [bucket]
    operator(gateway, "resource", "adopt", f"arn:aws:s3:::{bucket}", other_tenant.id)
    assert send(gateway, other_tenant.root, "GET", f"/{bucket}") == 200
