"""A seeded cluster: fixed IDs, and a reset before each test (docs/guides/testing.md)."""

import json
import subprocess
import time
import urllib.error

import boto3
import botocore.exceptions
import pytest
from botocore.credentials import Credentials
from moto.server import ThreadedMotoServer
from tidegate import Client, TidegateError

from support.aws import assert_error
from support.callers import Connection
from support.cluster import NODES
from support.seeded import ADA, CHINA_ROOT, seeded_cluster
from support.wait import wait_until


@pytest.fixture(scope="module")
def cluster(tidegate, tmp_path_factory):
    with seeded_cluster(tidegate, tmp_path_factory.mktemp("seeded"), nodes=1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def five_nodes(tidegate, tmp_path_factory):
    with seeded_cluster(tidegate, tmp_path_factory.mktemp("seeded")) as cluster:
        yield cluster


@pytest.fixture
def fresh(cluster):
    cluster.reset()
    return cluster


@pytest.fixture
def s3_url():
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0)
    server.start()
    yield f"http://127.0.0.1:{server.get_host_and_port()[1]}"
    server.stop()


def test_seeded_ids_work_at_every_node(five_nodes):
    five_nodes.reset()
    for node in NODES:
        identity = five_nodes.client("sts", keys=ADA, node=node).get_caller_identity()
        assert identity["Arn"] == "arn:aws:iam::111122223333:user/ada", node
    assert (
        five_nodes.client("sts", keys=ADA).get_access_key_info(AccessKeyId=ADA[0])["Account"]
        == "111122223333"
    )


def test_reset_restores_the_seeded_state(five_nodes):
    for _ in range(3):
        five_nodes.reset()
        iam = five_nodes.client("iam", keys=ADA)
        assert [user["UserName"] for user in iam.list_users()["Users"]] == ["ada"]
        iam.create_user(UserName="left-behind")
        organizations = five_nodes.client("organizations")
        assert_error("AWSOrganizationsNotInUseException", 400, organizations.describe_organization)
        organizations.create_organization()


def test_groups_have_the_current_apply_version_before_their_accounts_exist(five_nodes):
    for _ in range(3):
        five_nodes.reset()
        node = Connection(five_nodes)
        with node.channel:
            groups = node.operator.call_ok("ClusterService/DescribeCluster")["groups"]
            accounts = node.operator.call_ok("AccountService/ListAccounts")["accounts"]
        versions = {group.get("id", 0): group["apply_version"] for group in groups}
        assert {versions[account["group"]] for account in accounts} == {versions[0]}


def test_reset_ends_decision_streams(fresh):
    iam = fresh.client("iam", path="/read-your-writes", keys=ADA, node="n1")
    iam.create_user(UserName="app")
    key = iam.create_access_key(UserName="app")["AccessKey"]
    credentials = Credentials(key["AccessKeyId"], key["SecretAccessKey"])
    address, ca = fresh.endpoint("n1")["address"], fresh.profile["ca"]
    with Client(address, ca_bundle=ca, credentials=credentials, timeout=60) as client:
        client.check("docs:Read", "*", consistency="strong")
        fresh.reset()
        with pytest.raises(TidegateError, match="INVALID_"):
            client.check("docs:Read", "*")


def test_another_partition_has_its_own_arns(fresh):
    sts = fresh.client("sts", keys=CHINA_ROOT)
    assert sts.get_caller_identity()["Arn"] == "arn:aws-cn:iam::444455556666:root"
    iam = fresh.client("iam", path="/read-your-writes", keys=CHINA_ROOT)
    assert iam.get_user(UserName="li")["User"]["Arn"] == "arn:aws-cn:iam::444455556666:user/li"
    attached = iam.list_attached_user_policies(UserName="li")["AttachedPolicies"]
    assert attached[0]["PolicyArn"] == "arn:aws-cn:iam::aws:policy/IAMReadOnlyAccess"
    key = iam.create_access_key(UserName="li")["AccessKey"]
    iam.put_user_policy(
        UserName="li",
        PolicyName="assume",
        PolicyDocument=json.dumps(
            {
                "Version": "2012-10-17",
                "Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": "*"},
            }
        ),
    )
    li = fresh.client("sts", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
    assumed = li.assume_role(
        RoleArn="arn:aws-cn:iam::444455556666:role/app", RoleSessionName="session"
    )
    assert (
        assumed["AssumedRoleUser"]["Arn"] == "arn:aws-cn:sts::444455556666:assumed-role/app/session"
    )


def test_reset_invalidates_sessions_and_consistency_tokens(fresh):
    iam = fresh.client("iam", keys=ADA)
    token = iam.list_users()["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-token"]
    session = fresh.client("sts", keys=ADA).assume_role(
        RoleArn="arn:aws:iam::111122223333:role/app", RoleSessionName="session"
    )
    session = session["Credentials"]
    keys = (session["AccessKeyId"], session["SecretAccessKey"])
    assert (
        fresh.client("sts", keys=keys, token=session["SessionToken"]).get_caller_identity()[
            "Account"
        ]
        == "111122223333"
    )
    ids = {fresh.reset()["cluster_id"] for _ in range(2)}
    assert len(ids) == 2
    assert_error(
        "InvalidClientTokenId",
        403,
        fresh.client("sts", keys=keys, token=session["SessionToken"]).get_caller_identity,
    )

    def with_token(params, **_):
        params["headers"]["x-tidegate-token"] = token

    iam = fresh.client("iam", keys=ADA)
    iam.meta.events.register("before-call.iam", with_token)
    with pytest.raises(botocore.exceptions.ClientError) as error:
        iam.list_users()
    assert "invalid consistency token" in str(error.value), error.value


@pytest.mark.parametrize(
    ("token", "method", "path", "status"),
    [
        ("", "POST", "/reset", 401),
        ("wrong", "POST", "/reset", 401),
        (None, "GET", "/reset", 405),
        (None, "POST", "/other", 404),
    ],
)
def test_admin_endpoint_rejects_bad_requests(cluster, token, method, path, status):
    with pytest.raises(urllib.error.HTTPError) as error:
        cluster.admin(method, path, token)
    assert error.value.code == status


def test_account_is_deleted_in_one_call(tidegate, fresh):
    def run(*args):
        return subprocess.run(
            [tidegate, "--profile", fresh.profile_path, *args],
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
            timeout=90,
            check=False,
        )

    assert run("account", "delete", "000000000001", "--yes").returncode == 1
    unconfirmed = run("account", "delete", "111122223333")
    assert unconfirmed.returncode == 64 and "add --yes" in unconfirmed.stderr
    result = run("account", "delete", "111122223333", "--yes", "--wait")
    assert result.returncode == 0, result.stderr
    assert_error("InvalidClientTokenId", 403, fresh.client("sts", keys=ADA).get_caller_identity)
    assert fresh.client("sts", keys=CHINA_ROOT).get_caller_identity()["Account"] == "444455556666"
    assert run("account", "delete", "111122223333", "--yes").returncode == 1
    again = run("account", "create", "again", "again@example.com", "--account-id", "111122223333")
    assert again.returncode == 1
    assert "cannot be reused" in again.stderr
    other = run("account", "create", "again", "again@example.com", "--account-id", "111122223334")
    assert other.returncode == 0, other.stderr
    assert_error("InvalidClientTokenId", 403, fresh.client("sts", keys=ADA).get_caller_identity)


def test_backups_to_an_s3_bucket(tidegate, cluster, s3_url):
    environment = {
        "TIDEGATE_PROFILE": str(cluster.profile_path),
        "AWS_ACCESS_KEY_ID": "vault",
        "AWS_SECRET_ACCESS_KEY": "vault",
        "AWS_REGION": "us-east-1",
        "AWS_ENDPOINT_URL_S3": s3_url,
    }
    bucket = boto3.client(
        "s3",
        region_name="us-east-1",
        endpoint_url=s3_url,
        aws_access_key_id="vault",
        aws_secret_access_key="vault",
    )
    bucket.create_bucket(Bucket="vault")
    bucket.put_object(Bucket="vault", Key="tide/notes.txt", Body=b"stays")

    def backup(*args: str) -> subprocess.CompletedProcess:
        return subprocess.run(
            [tidegate, "backup", *args, "-o", "json"],
            env=environment,
            capture_output=True,
            text=True,
            timeout=90,
        )

    created = [json.loads(backup("create", "--to", "s3://vault/tide").stdout)]
    # The name of a backup contains its time in seconds.
    second = int(time.time())
    wait_until(lambda: int(time.time()) > second, "the next second")
    created.append(json.loads(backup("create", "--to", "s3://vault/tide", "--keep", "1").stdout))
    assert [one["deleted"] for one in created] == [0, 1]
    listed = json.loads(backup("list", "s3://vault/tide/").stdout)
    assert [f"s3://vault/tide/{one['file']}" for one in listed] == [created[1]["file"]]
    assert listed[0]["bytes"] == created[1]["bytes"] > 0
    key = str(cluster.profile_path.with_name("cluster.key"))
    assert (
        json.loads(backup("verify", created[1]["file"], "--cluster-key", key).stdout)["accounts"]
        > 0
    )
    missing = backup("verify", created[0]["file"], "--cluster-key", key)
    assert missing.returncode != 0 and "key does not exist" in missing.stderr, missing
    missing = backup("create", "--to", "s3://none/tide")
    assert missing.returncode != 0 and "bucket does not exist" in missing.stderr, missing
    assert [one["Key"] for one in bucket.list_objects_v2(Bucket="vault")["Contents"]][-1:] == [
        "tide/notes.txt"
    ]


def test_last_accessed_reports_include_managed_policies_of_another_partition(fresh):
    iam = fresh.client("iam", keys=CHINA_ROOT)
    arn = "arn:aws-cn:iam::444455556666:user/li"
    found = iam.list_policies_granting_service_access(Arn=arn, ServiceNamespaces=["iam"])
    [service] = found["PoliciesGrantingServiceAccess"]
    assert [policy["PolicyName"] for policy in service["Policies"]] == ["IAMReadOnlyAccess"]
