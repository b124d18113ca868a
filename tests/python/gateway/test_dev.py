"""The gateways of `tidegate dev --upstream`, and `tidegate policy generate` on their log."""

import json
import socket
import ssl
import subprocess
import uuid

import pytest
import requests
from botocore.exceptions import ClientError

from support.cluster import ACCOUNT, aws_client, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, running_store
from support.wait import wait_until

ADA = ("AKIAIOSFODNN7EXAMPLE", "ada-secret")
SEED = f"""
[[account]]
id = "111122223333"

[[account.user]]
name = "ada"
policies = ["arn:aws:iam::aws:policy/AdministratorAccess"]
key = [{{ id = "{ADA[0]}", secret = "{ADA[1]}" }}]
"""


@pytest.fixture(scope="module")
def arguments(tmp_path_factory):
    seed = tmp_path_factory.mktemp("seed") / "seed.toml"
    seed.write_text(SEED)
    # A reset deletes moto's data, so this module cannot use the shared one.
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--seed", seed, "--ignore-acls", "--allow-signature-v2"]
        yield [*args, "--domain", "s3.example"]


@pytest.fixture(scope="module")
def seeded(tidegate, arguments):
    with dev_cluster(tidegate, cls=DevGateway, args=arguments) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def one_node(tidegate, arguments):
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=arguments) as cluster:
        yield cluster


@pytest.fixture
def dev(one_node):
    one_node.reset()
    return one_node


@pytest.fixture
def five_nodes(seeded):
    seeded.reset()
    return seeded


def create_bucket(s3, name="photos") -> None:
    location = {"LocationConstraint": s3.meta.region_name}
    s3.create_bucket(Bucket=name, CreateBucketConfiguration=location)


def error_code(call, **parameters) -> str | None:
    try:
        call(**parameters)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def assume_reader(dev) -> dict:
    """Returns the options of a client for a role that can only read objects."""
    iam = dev.client("iam", keys=ADA)
    trusted = {"Effect": "Allow", "Principal": {"AWS": "111122223333"}, "Action": "sts:AssumeRole"}
    trust = json.dumps({"Version": "2012-10-17", "Statement": trusted})
    arn = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    document = policy({"Action": "s3:GetObject"})
    iam.put_role_policy(RoleName="reader", PolicyName="read", PolicyDocument=document)
    sts = dev.client("sts", keys=ADA)
    session = sts.assume_role(RoleArn=arn, RoleSessionName="test")["Credentials"]
    keys = session["AccessKeyId"], session["SecretAccessKey"]
    return {"keys": keys, "token": session["SessionToken"]}


def test_env_selects_the_gateway_of_the_node(seeded):
    first, last = seeded.endpoint("n1"), seeded.endpoint("n5")
    assert seeded.exports()["AWS_ENDPOINT_URL"] == first["gateway"]
    exports = seeded.exports("--at", "n5", "--reads", "strong")
    assert exports["AWS_ENDPOINT_URL"] == last["gateway"]
    assert exports["AWS_ENDPOINT_URL_IAM"] == last["aws"] + "/strong"
    assert exports["NODE_EXTRA_CA_CERTS"] == seeded.profile["ca"]

    exports = seeded.exports("--http")
    url = exports["AWS_ENDPOINT_URL"]
    assert url.startswith("http://") and exports["AWS_ENDPOINT_URL_IAM"] == url
    options = url, "us-east-1", None, seeded.keys, None
    assert aws_client("s3", *options).list_buckets()["Buckets"] == []
    queue = aws_client("sqs", *options).create_queue(QueueName="plain")["QueueUrl"]
    assert queue == f"{url}/{ACCOUNT}/plain"
    # The gateway's own identity is not an IAM entity.
    assert aws_client("iam", *options).list_users()["Users"] == []


def test_options_for_web_applications(dev):
    s3, target = dev.gateway_client("s3", signature_version="s3"), {"Bucket": "photos", "Key": "a"}
    create_bucket(current := dev.gateway_client("s3"))
    current.put_object(**target, Body=b"data", ACL="public-read")
    url = s3.generate_presigned_url("get_object", target)
    assert "AWSAccessKeyId=" in url
    assert requests.get(url, verify=dev.profile["ca"]).content == b"data"


def test_reset_clears_moto_and_the_log(dev):
    def create():
        create_bucket(dev.gateway_client("s3", keys=ADA))
        sqs = dev.gateway_client("sqs", keys=ADA)
        assert not sqs.list_queues().get("QueueUrls")
        sqs.create_queue(QueueName="jobs")

    create()
    assert "Deleted all data in moto." in dev.tidegate("dev", "reset").stdout
    assert (dev.data / "access.jsonl").read_text() == ""
    create()

    response = requests.post(dev.endpoint("n1")["gateway_http"] + "/moto-api/reset")
    assert response.status_code >= 400 and "tidegate dev reset" in response.text
    assert dev.gateway_client("sqs", keys=ADA).list_queues()["QueueUrls"]


def test_policies_propagate_late_but_buckets_do_not(five_nodes):
    dev = five_nodes
    s3 = dev.gateway_client("s3", "n5", keys=ADA)
    dev.tidegate("cluster", "set-propagation", "fixed:10m")
    try:
        assert dev.exports()["AWS_ENDPOINT_URL"] == s3.meta.endpoint_url
        deny = policy({"Effect": "Deny", "Action": "s3:PutObject"})
        iam = dev.client("iam", "n5", keys=ADA)
        iam.put_user_policy(UserName="ada", PolicyName="deny", PolicyDocument=deny)
        create_bucket(s3)
        upload = {"Bucket": "photos", "Key": "cat", "Body": b""}
        s3.put_object(**upload)
        home = dev.gateway_client("s3", keys=ADA)
        wait_until(lambda: error_code(home.put_object, **upload) == "AccessDenied", "n1's denial")
        s3.put_object(**upload)
    finally:
        dev.tidegate("cluster", "set-propagation", "instant")
    wait_until(lambda: error_code(s3.put_object, **upload) == "AccessDenied", "n5's denial")


def test_clock_expires_sessions_and_their_urls_but_not_the_gateway(dev):
    s3 = dev.gateway_client("s3", keys=ADA, signature_version="s3v4")
    create_bucket(s3)
    cat = {"Bucket": "photos", "Key": "cat"}
    s3.put_object(**cat, Body=b"")
    reader = dev.gateway_client("s3", **assume_reader(dev), signature_version="s3v4")
    urls = [client.generate_presigned_url("get_object", cat, 600) for client in (s3, reader)]

    def statuses():
        return [requests.get(url, verify=dev.profile["ca"]).status_code for url in urls]

    assert statuses() == [200, 200]
    dev.tidegate("cluster", "set-clock", "--advance", "400d")
    assert error_code(reader.get_object, **cat) == "ExpiredToken"
    # Clients sign with the real time, so a URL's own lifetime is measured in real time.
    assert statuses() == [200, 400]


def test_generate_reads_the_log_of_answered_requests(dev):
    create_bucket(dev.gateway_client("s3", keys=ADA))
    reader = dev.gateway_client("s3", **assume_reader(dev))
    assert error_code(reader.put_object, Bucket="photos", Key="cat", Body=b"") == "AccessDenied"

    def generate(*args, code=0):
        return dev.tidegate("policy", "generate", "--principal", *args, code=code)

    assert "--include-denied" in generate("role/reader", code=1).stderr
    expected = {
        "Effect": "Allow",
        "Action": ["s3:PutObject"],
        "Resource": ["arn:aws:s3:::photos/cat"],
    }
    document = generate("role/reader", "--include-denied").stdout
    assert json.loads(document)["Statement"] == [expected]
    missing = generate(f"arn:aws:iam::{ACCOUNT}:user/ada", code=1)
    assert missing.stdout == "" and "arn:aws:iam::111122223333:user/ada" in missing.stderr

    log = (dev.data / "access.jsonl").read_text()
    command = [dev.program, "policy", "generate", "--principal=role/reader", "--include-denied"]
    piped = subprocess.run([*command, "-"], input=log + log[:40], capture_output=True, text=True)
    assert piped.stdout == document
    assert "truncated or malformed lines skipped: 1" in piped.stderr


def test_generated_policy_allows_the_next_deployment(five_nodes):
    dev = five_nodes
    admin = dev.client("iam", keys=ADA)
    admin.create_user(UserName="deployer")
    key = admin.create_access_key(UserName="deployer")["AccessKey"]
    keys = key["AccessKeyId"], key["SecretAccessKey"]
    trusted = {"Principal": {"AWS": "111122223333"}, "Action": "sts:AssumeRole", "Effect": "Allow"}
    trust = json.dumps({"Version": "2012-10-17", "Statement": trusted})
    foreign = dev.client("iam").create_role(RoleName="audit", AssumeRolePolicyDocument=trust)

    def deploy(document: str, name: str) -> None:
        admin.put_user_policy(UserName="deployer", PolicyName="deploy", PolicyDocument=document)
        relayed = dev.gateway_client("iam", keys=keys)
        # The read replica forwards its writes to a voter.
        direct = dev.client("iam", "n5", keys=keys)
        tags = [{"Key": "team", "Value": "shop"}]
        relayed.create_role(RoleName=name, AssumeRolePolicyDocument=trust, Tags=tags)
        relayed.create_instance_profile(InstanceProfileName=name)
        relayed.add_role_to_instance_profile(InstanceProfileName=name, RoleName=name)
        relayed.remove_role_from_instance_profile(InstanceProfileName=name, RoleName=name)
        sts = dev.client("sts", keys=keys)
        sts.assume_role(RoleArn=foreign["Role"]["Arn"], RoleSessionName="deploy")
        kms, sqs = (dev.gateway_client(service, keys=keys) for service in ("kms", "sqs"))
        encrypted = {"KmsMasterKeyId": kms.create_key()["KeyMetadata"]["KeyId"]}
        queue = sqs.create_queue(QueueName=name, Attributes=encrypted)["QueueUrl"]
        sqs.send_message(QueueUrl=queue, MessageBody="ready")
        wait_until(lambda: not error_code(direct.delete_role, RoleName=name), "n5 has the role")
        wait_until(lambda: error_code(relayed.get_role, RoleName=name) == "NoSuchEntity", "n1")

    deploy(policy({"Action": "*"}), "app-2026123101020304050000000a")
    generated = dev.tidegate(
        "policy", "generate", "--principal=user/deployer", "--wildcard-suffixes"
    )
    role = "arn:aws:iam::111122223333:role/app-*"
    statements = json.loads(generated.stdout)["Statement"]
    allowed = {action: each["Resource"] for each in statements for action in each["Action"]}
    for action in "CreateRole", "TagRole", "PassRole", "DeleteRole", "GetRole":
        assert allowed[f"iam:{action}"] == [role]
    assert allowed["sts:AssumeRole"] == [foreign["Role"]["Arn"]]
    (any_key,) = allowed["kms:GenerateDataKey"]
    assert any_key.endswith(":key/????????-????-????-????-????????????")
    assert f"note: replaced {role[:-1]}2026123101020304050000000a with {role}\n" in generated.stderr
    assert f"warning: {role} " in generated.stderr and f"warning: {any_key} " in generated.stderr

    deploy(generated.stdout, f"app-{uuid.uuid4()}")
    iam = dev.client("iam", keys=keys)
    other = {"RoleName": "admin", "AssumeRolePolicyDocument": trust}
    assert error_code(iam.create_role, **other) == "AccessDenied"
    again = dev.tidegate("policy", "generate", "--principal=user/deployer", "--wildcard-suffixes")
    assert again.stdout == generated.stdout
    assert "omitted denied requests for iam:CreateRole" in again.stderr


def test_other_upstream_keeps_its_data_and_leaves_no_stale_address(tidegate, stores, monkeypatch):
    store = stores("rclone")
    monkeypatch.setenv("TIDEGATE_UPSTREAM_ACCESS_KEY_ID", store.admin.key_id)
    monkeypatch.setenv("TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY", store.admin.secret)
    args = ["--in-memory", "--upstream", store.url]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as dev:
        create_bucket(dev.gateway_client("s3"), "kept-by-reset")
        assert "tidegate gateway adopt" in dev.tidegate("dev", "reset").stdout
        store.client("s3", store.admin).head_bucket(Bucket="kept-by-reset")
        assert dev.gateway_client("s3").list_buckets()["Buckets"] == []
        store.client("s3", store.admin).delete_bucket(Bucket="kept-by-reset")

        dev.stop()
        dev.start(args=["--in-memory"])
        assert dev.exports()["AWS_ENDPOINT_URL"] == dev.endpoint("n1")["aws"]
        assert "--upstream" in dev.tidegate("dev", "env", "--http", code=1).stderr


def test_the_ca_covers_a_domain_that_was_added_later(seeded):
    context = ssl.create_default_context(cafile=seeded.profile["ca"])
    port = int(seeded.endpoint("n1")["gateway"].rpartition(":")[2])
    with socket.create_connection(("127.0.0.1", port)) as connection:
        context.wrap_socket(connection, server_hostname="photos.s3.example").close()


def test_detach_prints_a_summary_with_warnings(tidegate, tmp_path):
    def run(*args):
        command = [tidegate, "--profile", "data/profile.toml", "dev", *args]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)

    with running_store("moto") as moto:
        args = ["--in-memory", "--base-port", "0", "--upstream", moto.url, "--audit-only"]
        summary = run(*args, "--detach").stderr
        run("stop")
    assert len(summary.splitlines()) <= 12, summary
    for text in ("DEVELOPMENT MODE", "dev env", "initial password", "AUDIT-ONLY", "data/dev.log"):
        assert text in summary
    assert "Gateway ready" in (tmp_path / "data/dev.log").read_text()


def test_authzen_url_is_the_node_instead_of_its_gateway(seeded):
    for args in ([], ["--http"]):
        assert (
            seeded.exports("--at", "n1", *args)["TIDEGATE_AUTHZEN_URL"]
            == seeded.endpoint("n1")["aws"]
        )
