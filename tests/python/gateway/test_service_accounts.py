"""Service accounts: imported keys that act as their user, but only through a gateway."""

import csv
import json

import pytest

from support.aws import error_code
from support.gateway import Identity, on_stores, policy, unique

pytestmark = on_stores("minio")

EVERYTHING = {"Action": "*"}
READS = {"Action": "s3:GetObject"}


class Owner:
    """A user who can do everything, and a bucket with the object `a`."""

    def __init__(self, gateway, tenant):
        self.gateway, self.tenant, self.iam = gateway, tenant, tenant.iam
        self.user, self.bucket = tenant.user(EVERYTHING), gateway.create_bucket(tenant.root)
        self.name = self.user.name
        gateway.store.put(self.bucket, "a", b"")

    def file(self, text: str):
        path = self.gateway.folder / unique("file")
        path.touch(0o600)
        path.write_text(text)
        return path

    def cli(self, *args, caller: Identity | None = None, code=0):
        """Runs a command as `caller`, or as the account's root user."""
        cluster = self.gateway.cluster
        profile = cluster.profile_path.read_text()
        for old, new in zip(cluster.keys, (caller or self.tenant.root).keys, strict=True):
            profile = profile.replace(old, new)
        return cluster.tidegate(*args, code=code, env={"TIDEGATE_PROFILE": str(self.file(profile))})

    def import_key(self, key: Identity, *args, code=0):
        command = ("key", "import", self.tenant.id, self.name, key.key_id, self.file(key.secret))
        return self.gateway.cluster.tidegate(*command, "--wait=all", *args, code=code)

    def service_account(self, *statements: dict, args=()) -> Identity:
        key = Identity(unique("service-account"), unique("secret"))
        restriction = ("--policy", self.file(policy(*statements))) if statements else ()
        self.import_key(key, "--service-account", *restriction, *args)
        return key

    def access(self, key: Identity) -> set[str]:
        """Returns the methods that `key` can use, which must be the same for presigned URLs."""
        s3, parameters = self.gateway.client("s3", key), {"Bucket": self.bucket, "Key": "a"}
        allowed = set()
        for method in ("GET", "PUT"):
            url = s3.generate_presigned_url(f"{method.lower()}_object", parameters)
            status = self.gateway.request(key, method, f"/{self.bucket}/a").status
            assert status == self.gateway.request(None, method, url).status
            assert status in (200, 403)
            allowed |= {method} if status == 200 else set()
        return allowed

    def set_bucket_policy(self, statement: dict) -> None:
        resources = {"Resource": f"arn:aws:s3:::{self.bucket}/*"}
        document = policy({"Principal": {"AWS": self.user.arn}} | resources | statement)
        s3 = self.gateway.client("s3", self.tenant.root)
        s3.put_bucket_policy(Bucket=self.bucket, Policy=document)


@pytest.fixture
def owner(gateway, shared_tenant):
    return Owner(gateway, shared_tenant)


@pytest.mark.parametrize("target", ["arn", "key_id"])
def test_a_quarantine_of_the_owner_or_its_key(owner, target):
    key = owner.service_account(READS)
    assert owner.access(key) == {"GET"}
    owner.cli("quarantine", "add", getattr(owner.user, target), "--reason", "test")
    assert owner.access(key) == set()


def test_a_quarantine_of_a_service_account_spares_the_owner(owner):
    key = owner.service_account()
    owner.cli("quarantine", "add", key.key_id, "--reason", "test")
    assert (owner.access(key), owner.access(owner.user)) == (set(), {"GET", "PUT"})


def test_a_renamed_owner_is_disabled_and_enabled(owner):
    key, name = owner.service_account(READS), unique("renamed")
    owner.iam.update_user(UserName=owner.name, NewUserName=name)
    owner.iam.create_user(UserName=owner.name)
    assert owner.access(key) == {"GET"}
    owner.cli("user", "disable", name, "--reason", "test", "--wait")
    assert owner.access(key) == set()
    owner.cli("user", "enable", name, "--wait")
    assert owner.access(key) == {"GET"}


@pytest.mark.parametrize("deactivate_first", [False, True])
def test_service_accounts_end_with_the_owner_s_key(owner, deactivate_first):
    key, kept = owner.service_account(READS), owner.service_account(READS)
    parent = {"UserName": owner.name, "AccessKeyId": owner.user.key_id}
    if deactivate_first:
        owner.iam.update_access_key(**parent, Status="Inactive")
        assert owner.access(key) == owner.access(kept) == set()
        owner.iam.update_access_key(UserName=owner.name, AccessKeyId=kept.key_id, Status="Active")
    owner.iam.delete_access_key(**parent)
    assert owner.access(key) == set()
    assert owner.access(kept) == ({"GET"} if deactivate_first else set())


def test_an_owner_cannot_be_deleted_before_its_service_accounts(owner):
    owner.service_account()
    owner.iam.delete_access_key(UserName=owner.name, AccessKeyId=owner.user.key_id)
    owner.iam.delete_user_policy(UserName=owner.name, PolicyName="Own")
    assert error_code(owner.iam.delete_user, UserName=owner.name) == "DeleteConflict"


def test_the_owner_s_current_policies_apply(owner):
    key, iam, group = owner.service_account({"Action": "s3:*"}), owner.iam, unique("group")
    assert owner.access(key) == {"GET", "PUT"}
    iam.delete_user_policy(UserName=owner.name, PolicyName="Own")
    assert owner.access(key) == set()
    iam.create_group(GroupName=group)
    iam.put_group_policy(GroupName=group, PolicyName="All", PolicyDocument=policy(EVERYTHING))
    iam.add_user_to_group(GroupName=group, UserName=owner.name)
    assert owner.access(key) == {"GET", "PUT"}
    arn = iam.create_policy(PolicyName=group, PolicyDocument=policy(READS))["Policy"]["Arn"]
    iam.put_user_permissions_boundary(UserName=owner.name, PermissionsBoundary=arn)
    assert owner.access(key) == {"GET"}
    owner.set_bucket_policy({"Effect": "Deny", "Action": "s3:GetObject"})
    assert owner.access(key) == set()


def test_a_bucket_policy_does_not_lift_the_restriction(owner):
    key = owner.service_account(READS)
    owner.iam.delete_user_policy(UserName=owner.name, PolicyName="Own")
    owner.set_bucket_policy({"Action": "s3:*"})
    assert (owner.access(key), owner.access(owner.user)) == ({"GET"}, {"GET", "PUT"})


def test_an_end_date(owner):
    expired = owner.service_account(args=("--end-date", "2020-01-01"))
    response = owner.gateway.request(expired, "GET", f"/{owner.bucket}/a")
    assert response.status == 400 and b"has expired" in response.body, response
    assert owner.access(owner.service_account(args=("--end-date", "2100-01-01"))) == {"GET", "PUT"}


def test_a_service_account_obtains_no_credentials(owner):
    key, role = owner.service_account(), owner.tenant.role(EVERYTHING)
    iam, sts = (owner.gateway.cluster.client(name, keys=key.keys) for name in ("iam", "sts"))
    codes = {
        error_code(iam.create_access_key),
        error_code(iam.create_login_profile, UserName=owner.name, Password=unique("Pass-1")),
        error_code(sts.get_session_token),
        error_code(sts.get_federation_token, Name="app"),
        error_code(sts.assume_role, RoleArn=role, RoleSessionName="app"),
        error_code(sts.get_caller_identity),
    }
    assert codes == {"AccessDenied"}
    result = owner.cli("key", "create", caller=key, code=None)
    assert result.returncode != 0 and "works only through a gateway" in result.stderr


def test_a_service_account_can_create_a_bucket(owner):
    owner.gateway.create_bucket(owner.service_account({"Action": "s3:CreateBucket"}))


def test_service_accounts_leave_room_for_the_owner_s_keys(owner):
    keys = {owner.service_account(READS).key_id for _ in range(2)}
    owner.iam.create_access_key(UserName=owner.name)
    assert error_code(owner.iam.create_access_key, UserName=owner.name) == "LimitExceeded"
    listed = json.loads(owner.cli("key", "list", owner.name, "-o", "json").stdout)["access_keys"]
    found = {k["access_key_id"]: k["policy_document"] for k in listed if k.get("service_account")}
    assert found == dict.fromkeys(keys, policy(READS))
    assert "service account" in owner.cli("key", "list", owner.name).stdout


def test_restrictions_are_never_ignored(owner):
    key, restriction = owner.service_account(), ("--policy", owner.file(policy(READS)))
    result = owner.import_key(key, "--service-account", *restriction, code=1)
    assert "has other restrictions" in result.stderr
    result = owner.import_key(Identity(unique("key"), key.secret), *restriction, code=1)
    assert "Only a service account" in result.stderr
    empty = ("--service-account", "--policy", owner.file(""))
    result = owner.import_key(Identity(unique("key"), key.secret), *empty, code=64)
    assert "the file for --policy is empty" in result.stderr


def test_the_credential_report_has_service_accounts_after_the_owner_s_keys(owner):
    def active() -> tuple[str, str]:
        lines = owner.iam.get_credential_report()["Content"].decode().splitlines()
        (row,) = (row for row in csv.DictReader(lines) if row["user"] == owner.name)
        return row["access_key_1_active"], row["access_key_2_active"]

    owner.iam.generate_credential_report()
    owner.iam.update_access_key(
        UserName=owner.name, AccessKeyId=owner.user.key_id, Status="Inactive"
    )
    owner.service_account(args=("--inactive",))
    owner.service_account()
    assert active() == ("false", "true")
