"""Access keys that an operator imports from another system."""

import concurrent.futures
import json
import secrets

import pytest
from botocore.exceptions import ClientError

from support.audit import lookup_records
from support.aws import assert_error
from support.callers import Connection
from support.cluster import ACCOUNT, NODES
from support.gateway import Identity, Tenant, policy, unique
from support.wait import wait_until

pytestmark = pytest.mark.replicated


EVERYTHING = {"Action": "*"}
SECRET = "pass w\u00f6rd/+="


class Operators(Tenant):
    """The operator's account."""

    def __init__(self, cluster):
        self.cluster, self.id, self.iam = cluster, ACCOUNT, cluster.client("iam")


def run_import(cluster, account: str, key: Identity, *args, caller: Identity | None = None):
    """Imports `key` for the user that its ARN names. Returns the command's result."""
    file = cluster.folder / f"secret-{secrets.token_hex(8)}"
    file.write_text(key.secret + "\n", encoding="utf-8")
    env = {}
    if caller:
        profile = cluster.profile_path.read_text()
        for old, new in zip(cluster.keys, caller.keys, strict=True):
            profile = profile.replace(old, new)
        env["TIDEGATE_PROFILE"] = str(path := file.with_suffix(".toml"))
        path.write_text(profile)
        path.chmod(0o600)
    command = ["key", "import", account, key.name, key.key_id, file, "--wait=all", "-o", "json"]
    return cluster.tidegate(*command, *args, code=None, env=env)


def imports(tenant, key: Identity, *args) -> bool:
    """Imports a key, and returns whether it is new."""
    result = run_import(tenant.cluster, tenant.id, key, *args)
    assert result.returncode == 0, result
    return json.JSONDecoder().raw_decode(result.stdout)[0].get("created", False)


def assert_rejected(tenant, key: Identity, reason: str, **options) -> None:
    result = run_import(tenant.cluster, tenant.id, key, **options)
    assert result.returncode == 1 and reason in result.stdout + result.stderr, result


def new_key(tenant, key_id: str | None = None, secret=SECRET) -> Identity:
    """Creates an administrator, and returns a key that has yet to be imported for it."""
    name = unique("user")
    arn = tenant.iam.create_user(UserName=name)["User"]["Arn"]
    tenant.iam.put_user_policy(UserName=name, PolicyName="All", PolicyDocument=policy(EVERYTHING))
    return Identity(key_id or unique("app"), secret, arn=arn)


def whoami(cluster, key: Identity, node="n1") -> str:
    """Returns the ARN of the key's owner, or the error code."""
    try:
        return cluster.client("sts", node, keys=key.keys).get_caller_identity()["Arn"]
    except ClientError as error:
        return error.response["Error"]["Code"]


def events(tenant, **attributes) -> list[dict]:
    return lookup_records(tenant.cluster, keys=tenant.root.keys, **attributes)


def test_an_imported_key_works_like_any_other(gateway, shared_tenant):
    ids = ["bob", "a.b+c@example.com", "GK31c2f218a2e44f485b94239e", "AKIAIOSFODNN7IMPORTS"]
    keys = [new_key(shared_tenant, key_id) for key_id in ids]
    # Uses are recorded periodically, so all keys share one wait.
    urls = [import_and_use(gateway, shared_tenant, key) for key in keys]
    for key, url in zip(keys, urls, strict=True):
        check_use_and_delete(gateway, shared_tenant, key, url)


def import_and_use(gateway, tenant, key: Identity) -> str:
    """Returns a URL that the key has signed."""
    cluster, key_id = gateway.cluster, key.key_id
    assert imports(tenant, key, "--at", "n5")
    assert {whoami(cluster, key, node) for node in NODES} == {key.arn}
    bucket, s3 = gateway.create_bucket(key), gateway.client("s3", key)
    written = s3.put_object(Bucket=bucket, Key="a", Body=b"text")
    assert gateway.record(written["ResponseMetadata"]["RequestId"])["access_key_id"] == key_id
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "a"})
    assert gateway.request(None, "GET", url).body == b"text"
    assert cluster.client("sts").get_access_key_info(AccessKeyId=key_id)["Account"] == tenant.id
    return url


def check_use_and_delete(gateway, tenant, key: Identity, url: str) -> None:
    cluster, key_id = gateway.cluster, key.key_id

    def last_used() -> dict:
        return tenant.iam.get_access_key_last_used(AccessKeyId=key_id)["AccessKeyLastUsed"]

    wait_until(lambda: "LastUsedDate" in last_used(), "the key's last use")
    named = {"UserName": key.name, "AccessKeyId": key_id}
    tenant.iam.update_access_key(**named, Status="Inactive")
    assert not imports(tenant, key)
    [listed] = tenant.iam.list_access_keys(UserName=key.name)["AccessKeyMetadata"]
    assert (listed["AccessKeyId"], listed["Status"]) == (key_id, "Inactive")
    assert gateway.request(None, "GET", url).code == "InvalidAccessKeyId"
    tenant.iam.delete_access_key(**named)
    assert whoami(cluster, key) == "InvalidClientTokenId"


def test_an_id_belongs_to_one_account_until_that_is_deleted(tenant, other_tenant):
    cluster, key_id = tenant.cluster, unique("app")
    # A failed import reserves nothing.
    assert_rejected(
        tenant, Identity(unused := unique("app"), SECRET, arn="/gone"), "NO_SUCH_ENTITY"
    )
    assert imports(other_tenant, inactive := new_key(other_tenant, unused), "--inactive")
    assert whoami(cluster, inactive) == "InvalidClientTokenId"

    rivals = [(t, new_key(t, key_id, f"secret of {t.id}")) for t in (tenant, other_tenant)]

    def race(index: int) -> int:
        owner, key = rivals[index % 2]
        return run_import(cluster, owner.id, key, "--at", NODES[index]).returncode

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        codes = list(pool.map(race, range(4)))
    assert codes in ([0, 1, 0, 1], [1, 0, 1, 0])
    (winner, won), (loser, lost) = rivals if codes[0] == 0 else reversed(rivals)
    assert {whoami(cluster, won, node) for node in NODES} == {won.arn}
    winner.iam.delete_access_key(UserName=won.name, AccessKeyId=key_id)
    assert_rejected(loser, lost, "belongs to another account")
    cluster.tidegate("account", "delete", winner.id, "--yes")
    assert imports(loser, lost)
    assert {whoami(cluster, lost, node) for node in NODES} == {lost.arn}
    assert {whoami(cluster, won, node) for node in NODES} == {"SignatureDoesNotMatch"}


def test_an_id_cannot_shadow_another_identifier(shared_tenant, other_tenant):
    key, issued = new_key(shared_tenant), other_tenant.root.key_id
    reserved = ["root", "ab", "a/b", "epoch:1", other_tenant.id, "AIDA1", "AROA1"]
    for key_id in (*reserved, "ASIA" + issued[4:]):
        assert_rejected(shared_tenant, Identity(key_id, SECRET, arn=key.arn), "VALIDATION_ERROR")
    for key_id in (issued, issued[:12] + "A" * 8):
        assert_rejected(shared_tenant, Identity(key_id, SECRET, arn=key.arn), "another account")
    assert_rejected(shared_tenant, Identity(key.key_id, "short", arn=key.arn), "VALIDATION_ERROR")
    root = {
        "account_id": shared_tenant.id,
        "access_key_id": key.key_id,
        "secret_access_key": SECRET,
    }
    response = Connection(shared_tenant.cluster).operator.call(
        "AccountService/ImportAccessKey", root
    )
    assert "root keys cannot be imported" in response.message


def test_a_reused_id_does_not_accept_the_old_secret(shared_tenant):
    tenant, cluster = shared_tenant, shared_tenant.cluster
    old = new_key(tenant)
    new = new_key(tenant, old.key_id, "the new secret")
    assert imports(tenant, old)
    assert {whoami(cluster, old, node) for node in NODES} == {old.arn}
    assert_rejected(tenant, new, "belongs to another user")
    assert_rejected(tenant, Identity(*new.keys, arn=old.arn), "has another secret")
    tenant.iam.delete_access_key(UserName=old.name, AccessKeyId=old.key_id)
    assert imports(tenant, new)
    assert {whoami(cluster, old, node) for node in NODES} == {"SignatureDoesNotMatch"}
    assert {whoami(cluster, new, node) for node in NODES} == {new.arn}


def test_a_quarantine_of_a_deleted_key_stops_its_sessions(gateway, shared_tenant):
    tenant, key = shared_tenant, new_key(shared_tenant)
    assert imports(tenant, key)
    s3 = gateway.client("s3", tenant.assume(tenant.role(EVERYTHING), key))
    tenant.iam.delete_access_key(UserName=key.name, AccessKeyId=key.key_id)
    s3.list_buckets()
    output = tenant.cluster.tidegate("quarantine", "add", key.key_id, "--reason", "test").stdout
    assert f"the key {key.key_id} is deleted" in output
    assert_error("AccessDenied", 403, s3.list_buckets)


def test_only_an_operator_can_import(shared_tenant):
    tenant, key = shared_tenant, new_key(shared_tenant)
    assert_rejected(tenant, key, "ACCESS_DENIED", caller=tenant.root)
    operators = Operators(tenant.cluster)
    importer = operators.user({"Action": "tidegate:*"})
    # This import waits until the importer's key has reached every node.
    assert imports(tenant, new_key(tenant))
    assert_rejected(operators, new_key(operators), "iam:CreateAccessKey", caller=importer)
    assert run_import(tenant.cluster, tenant.id, key, caller=importer).returncode == 0
    output = tenant.cluster.tidegate("quarantine", "add", importer.arn, "--reason", "test").stdout
    assert key.key_id in output


def test_the_account_sees_the_import_and_an_alarm(tenant):
    key = new_key(tenant)
    assert imports(tenant, key)
    [event] = wait_until(
        lambda: [e for e in events(tenant, ResourceName=key.key_id) if e["eventName"] != "Alarm"],
        "the record of the import",
    )
    assert event["eventName"] == "ImportAccessKey"
    assert event["requestParameters"]["accessKeyId"] == key.key_id
    text = json.dumps(event, ensure_ascii=False)
    assert SECRET not in text and key.arn in text and f"{ACCOUNT}:user/{key.name}" not in text
    message = f"called ImportAccessKey on the credentials of {key.arn}"
    wait_until(lambda: message in json.dumps(events(tenant, EventName="Alarm")), "the alarm")
    tenant.cluster.client("iam", keys=key.keys).list_users()
    wait_until(lambda: events(tenant, AccessKeyId=key.key_id), "the key's own request")
