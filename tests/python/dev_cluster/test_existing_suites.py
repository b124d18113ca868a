"""`tidegate dev run --as`, which runs a suite that was written for moto alone."""

import json
import os
import subprocess
import sys

import pytest

from support.tools import require

CONFTEST = """
import os
import boto3, pytest
from moto import mock_aws

os.environ.setdefault("AWS_DEFAULT_REGION", "eu-west-1")
os.environ.update(AWS_SECURITY_TOKEN="testing", AWS_SESSION_TOKEN="testing")

@pytest.fixture
def s3():
    with mock_aws():
        client = boto3.client("s3", region_name="us-east-1")
        client.create_bucket(Bucket="photos")
        yield client
        client.list_buckets()
"""
SUITE = """
import datetime, json, os, unittest, uuid
from unittest import mock
import boto3, pytest, requests
from botocore.exceptions import ClientError
from moto import mock_aws
from moto.server import ThreadedMotoServer

SQS = boto3.client("sqs", aws_access_key_id="0", aws_secret_access_key="mine")
TRUST = json.dumps({"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole",
                                  "Principal": {"AWS": "123456789012"}}})
POLICY = json.dumps({"Version": "2012-10-17",
                     "Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}})

@pytest.mark.parametrize("attempt", [1, 2])
def test_fixture_client(s3, attempt):
    assert s3.list_objects_v2(Bucket="photos")["KeyCount"] == 0
    key = str(uuid.uuid4())
    s3.put_object(Bucket="photos", Key=key, Body=b"cat")
    url = s3.generate_presigned_url("get_object", {"Bucket": "photos", "Key": key})
    assert requests.get(url).content == b"cat"

def test_cleared_environment_and_wrong_time(s3):
    past = datetime.datetime(2020, 1, 1)
    with mock.patch.dict(os.environ, clear=True):
        client = boto3.Session("foo", "bar", region_name="us-east-1").client("s3")
    with mock.patch("botocore.auth.get_current_datetime", lambda: past):
        client.get_bucket_location(Bucket="photos")
    assert requests.get("https://photos.s3.amazonaws.com/").status_code == 403

@mock_aws
class TestQueue(unittest.TestCase):
    def setUp(self):
        assert "QueueUrls" not in SQS.list_queues()
        SQS.create_queue(QueueName="jobs")

    def test_send(self):
        url = "https://sqs.eu-west-1.amazonaws.com/123456789012/jobs"
        SQS.send_message(QueueUrl=url, MessageBody="hello")

    def test_explicit_endpoint(self):
        client = boto3.client("sqs", endpoint_url="https://sqs.eu-west-1.amazonaws.com")
        client.get_queue_url(QueueName="jobs")

@pytest.fixture
def user_key():
    with mock_aws():
        iam = boto3.client("iam")
        iam.create_role(RoleName="worker", AssumeRolePolicyDocument=TRUST)
        arn = iam.create_policy(PolicyName="all", PolicyDocument=POLICY)["Policy"]["Arn"]
        iam.create_policy_version(PolicyArn=arn, PolicyDocument=POLICY, SetAsDefault=True)
        iam.attach_role_policy(RoleName="worker", PolicyArn=arn)
        iam.create_instance_profile(InstanceProfileName="worker")
        iam.add_role_to_instance_profile(InstanceProfileName="worker", RoleName="worker")
        iam.create_user(UserName="ada")
        iam.create_group(GroupName="staff")
        iam.add_user_to_group(GroupName="staff", UserName="ada")
        iam.put_group_policy(GroupName="staff", PolicyName="all", PolicyDocument=POLICY)
        iam.create_login_profile(UserName="ada", Password="Correct-horse-battery-1")
        key = iam.create_access_key(UserName="ada")["AccessKey"]
        session = boto3.Session(key["AccessKeyId"], key["SecretAccessKey"])
        session.client("s3").list_buckets()
        yield

@pytest.mark.parametrize("attempt", [1, 2])
def test_iam(user_key, attempt):
    assert ":123456789012:assumed-role/app/" in boto3.client("sts").get_caller_identity()["Arn"]
    boto3.client("iam").create_user(UserName="grace")

def test_own_server():
    server = ThreadedMotoServer("127.0.0.1", 0)
    server.start()
    url = "http://127.0.0.1:%d" % server.get_host_and_port()[1]
    boto3.client("dynamodb", endpoint_url=url).list_tables()
    assert requests.post(url + "/moto-api/reset").json() == {"status": "ok"}
    server.stop()
"""
KEYS = """
import os, subprocess, boto3, requests
from botocore.exceptions import ClientError

def error(service, operation, *key):
    try:
        getattr(boto3.Session(*key).client(service), operation)()
    except ClientError as error:
        return error.response["Error"]["Code"]

def tidegate(*args):
    return subprocess.run(["tidegate", "dev", *args], check=True, capture_output=True).stdout

for service, operation in [("s3", "list_buckets"), ("sts", "get_caller_identity")]:
    assert error(service, operation, "FOOBARKEY", "FOOBARSECRET", "token") is None
    assert error(service, operation, "FOOBARKEY", "wrong") == "SignatureDoesNotMatch"
    assert error(service, operation, "unlisted", "unlisted").startswith("Invalid")

s3, gateway = boto3.client("s3"), os.environ["TEST_SERVER_MODE_ENDPOINT"]
assert s3.meta.region_name == "us-east-1"
for headers in [{"User-Agent": "Mozilla/5.0"}, {"Sec-Fetch-Site": "none"}, {"Host": "evil.test"}]:
    assert "rejects browsers" in requests.post(gateway + "/moto-api/reset", headers=headers).text

boto3.client("iam").create_user(UserName="kept")
s3.create_bucket(Bucket="photos")
deny = '''{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
    "Resource": "arn:aws:s3:::photos/*"}}'''
s3.put_bucket_policy(Bucket="photos", Policy=deny)
assert error("sqs", "list_queues") is not None
tidegate("reset", "--mock-only")
assert b"sqs:ListQueues" in tidegate("denials")
assert s3.list_buckets()["Buckets"] == []
boto3.client("iam").get_user(UserName="kept")
s3.create_bucket(Bucket="photos")
s3.put_object(Bucket="photos", Key="cat")

tidegate("reset")
assert boto3.client("sts").get_caller_identity()["Arn"].endswith(":user/ci")
"""
UNCHECKED = """
import boto3, pytest, requests
from moto import mock_aws

@pytest.fixture
def topic():
    with mock_aws():
        yield boto3.client("sns").create_topic(Name="news")["TopicArn"]

def test_subscription(topic):
    sqs = boto3.client("sqs")
    sqs.create_queue(QueueName="jobs")
    queue = "arn:aws:sqs:us-east-1:123456789012:jobs"
    boto3.client("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
    requests.get("https://cognito-idp.us-east-1.amazonaws.com/pool/.well-known/jwks.json")
"""
PYTEST = [sys.executable, "-m", "pytest", "-q"]


@pytest.fixture
def run(tidegate, tmp_path):
    """Runs `tidegate dev run` in an empty directory, and returns all of its output."""
    require("moto_server")

    def run(*args: str, code=0, **env: str) -> str:
        inherited = {name: value for name, value in os.environ.items() if "REGION" not in name}
        result = subprocess.run(
            [tidegate, "dev", "run", "--timeout-factor=10", *args],
            cwd=tmp_path,
            env=inherited | env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert result.returncode == code, result.stdout
        return result.stdout

    return run


def test_unmodified_suite_passes_under_its_generated_policy(run, tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_app.py").write_text(SUITE)
    common = ["--as=role/app", "--dummy-key=0:mine"]
    generate = ["--audit-only", "--write-policies=out", "--wildcard-suffixes"]
    output = run(*common, *generate, "--", *PYTEST, "-n2")
    assert "pytest-xdist is off" in output and "did not reach" not in output

    policy = tmp_path / "out/123456789012-role-app.json"
    actions = set()
    for statement in json.loads(policy.read_text())["Statement"]:
        listed = statement["Action"]
        actions.update([listed] if isinstance(listed, str) else listed)
    # It has the calls of the tests, and none of those of their fixtures.
    assert actions == {
        *("s3:GetBucketLocation", "s3:GetObject", "s3:ListBucket", "s3:PutObject"),
        *("sqs:GetQueueUrl", "sqs:SendMessage", "dynamodb:ListTables", "iam:CreateUser"),
    }
    # The fixture's own key was not replaced by the root user's.
    assert "s3:ListAllMyBuckets" in (tmp_path / "out/123456789012-user-ada.json").read_text()
    run(*common, f"--policy={policy}", "--", *PYTEST)


def test_dummy_keys_and_resets(run, tmp_path):
    statement = {"Effect": "Allow", "Action": ["s3:*", "iam:*"], "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": statement}
    (tmp_path / "policy.json").write_text(json.dumps(policy))
    output = run("--as=user/ci", "--policy=policy.json", "--", sys.executable, "-c", KEYS)
    assert output.count("Created arn:aws:iam::123456789012:user/ci") == 1


def test_findings_outlast_the_mock(run, tmp_path):
    (tmp_path / "test_app.py").write_text(UNCHECKED)
    output = run("--as=role/app", "--audit-only", "--", *PYTEST, "-p", "no:tidegate_root_setup")
    assert "sns:CreateTopic" in output and "1 finding" in output
    assert "GET cognito-idp.us-east-1.amazonaws.com -> in-process moto" in output


LATE_THREAD = """
import threading, boto3, pytest, requests
from moto import mock_aws

@pytest.fixture
def threads():
    teardown, started = threading.Event(), []
    yield teardown, started
    teardown.set()
    started[0].join()

def test_thread(threads):
    (teardown, started), s3 = threads, boto3.client("s3")
    started.append(threading.Thread(target=lambda: teardown.wait() and s3.list_buckets()))
    started[0].start()

@mock_aws
def test_other_calls():
    boto3.client("iam").list_roles()
    requests.get("https://cognito-idp.us-east-1.amazonaws.com/pool/.well-known/jwks.json")
"""


def test_nothing_escapes_the_check_or_enters_the_policy_by_mistake(run, tmp_path):
    (tmp_path / "test_app.py").write_text(LATE_THREAD)
    options = ["--as=role/app", "--audit-only", "--write-policies=out", "--check"]
    # Exit code 6 shows that the expected denial occurred, so the thread was not root.
    output = run(*options, "--expect-denial=s3:ListAllMyBuckets", "--", *PYTEST, code=6)
    assert "no policy was exercised; a request did not reach the gateway" in output
    policy = (tmp_path / "out/123456789012-role-app.json").read_text()
    assert "iam:ListRoles" in policy and "s3:" not in policy


def test_region_is_kept(run):
    script = 'echo "[$AWS_DEFAULT_REGION, $AWS_REGION]"; cat "$AWS_CONFIG_FILE"'
    output = run("--", "sh", "-c", script, AWS_DEFAULT_REGION="ap-south-1")
    assert "[ap-south-1, ]" in output and "region = ap-south-1" in output


@pytest.mark.parametrize("option", ["--listen=0.0.0.0", "--upstream=http://127.0.0.1:1"])
def test_well_known_keys_stay_on_this_machine(run, option):
    output = run("--as=role/app", option, "--", "true", code=64)
    assert "loopback" in output or "cannot be used with" in output


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to run a client as another user")
def test_other_users_of_the_machine_are_not_served(run):
    script = """
        call() {
            "$@" -qsko /dev/null -w '%{http_code} ' --noproxy '*' --user testing:testing \\
                --aws-sigv4 aws:amz:us-east-1:sts -d 'Action=GetCallerIdentity&Version=2011-06-15' $url
        }
        for url in $AWS_ENDPOINT_URL $AWS_ENDPOINT_URL_STS $TEST_SERVER_MODE_ENDPOINT; do
            statuses=$statuses$(call curl)$(call setpriv --reuid=nobody curl)
        done
        echo "[$statuses]"
    """
    assert "[200 000 200 000 200 000 ]" in run("--as=role/app", "--", "sh", "-c", script)
