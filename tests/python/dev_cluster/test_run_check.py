"""The coverage that `tidegate dev run` reports, `--check`, and `--write-policies`."""

import json
import os
import subprocess
import sys

import pytest

from support.tools import require

# `root` and `app` create clients. The role has the policy in `policy.json`.
PRELUDE = """
import boto3, contextlib, json, os, subprocess, sys, time, uuid
from botocore.exceptions import ClientError
caught = contextlib.suppress(ClientError)
root = boto3.Session().client
principal = {"Service": "lambda.amazonaws.com"}
trust = {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal}}
for name in "app", "idle":
    root("iam").create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(trust))
policy = open("policy.json").read()
root("iam").put_role_policy(RoleName="app", PolicyName="p", PolicyDocument=policy)
script = 'eval "$(tidegate dev env --role app)"; printenv AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY'
keys = subprocess.check_output(script + " AWS_SESSION_TOKEN", shell=True, text=True).split()
app = boto3.Session(*keys).client
dummy = boto3.Session("testing", "testing").client
"""
APP = "arn:aws:iam::000000000001:role/app"


@pytest.fixture
def run(tidegate, tmp_path):
    """Runs Python code after the prelude, checks the exit code, and returns stderr."""
    require("moto_server")
    statement = {"Effect": "Allow", "Action": "sqs:ListQueues", "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": statement}
    (tmp_path / "policy.json").write_text(json.dumps(policy))

    def run(source: str, *options: str, code: int) -> str:
        command = [tidegate, "dev", "run", *options, "--", sys.executable, "-c", PRELUDE + source]
        env = os.environ | {"TIDEGATE_TIMEOUT_FACTOR": "10"}
        result = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
        print(result.stderr)
        assert result.returncode == code
        return result.stderr

    return run


def test_requests_that_exercise_no_policy_do_not_pass(run):
    source = """
root("sqs").create_queue(QueueName="jobs")
app("sts").get_caller_identity()
with caught: app("s3").head_bucket(Bucket="missing")
document = {"Statement": {"Effect": "Allow", "Action": "sqs:*", "Resource": "*"}}
properties = {"AssumeRolePolicyDocument": trust, "RoleName": "stacked"}
properties["Policies"] = [{"PolicyName": "p", "PolicyDocument": document}]
template = {"Resources": {"Role": {"Type": "AWS::IAM::Role", "Properties": properties}}}
root("cloudformation").create_stack(StackName="s", TemplateBody=json.dumps(template))
"""
    report = run(source, "--check", code=6)
    assert report.endswith("The check failed: no policy was exercised.\n")
    unused = report.partition("Roles that were never used:")[2]
    assert "role/idle" in unused and "role/stacked" in unused and APP not in unused


def test_rejected_requests_do_not_pass(run):
    source = """
app("sqs").list_queues()
with caught: dummy("s3").list_buckets()
with caught: dummy("iam").list_users()
with caught: boto3.Session(keys[0], "wrong", keys[2]).client("sqs").list_queues()
with caught: app("kinesis").list_streams()
with caught: app("cloudtrail").list_channels()
"""
    report = run(source, "--check", code=6)
    rejected = report.partition("Rejected requests:")[2]
    for text in ("InvalidAccessKeyId", "--as PRINCIPAL", "Signature", "kinesis", "ListChannels"):
        assert text in rejected
    assert (
        "1  iam:* (InvalidClientTokenId" in rejected and "1 request exercised a policy." in report
    )


def test_caught_denials_fail_even_after_a_reset(run):
    source = """
app("sqs").list_queues()
for _ in range(2):
    with caught: app("sns").list_topics()
with caught: app("iam").list_users()
subprocess.run("tidegate authorize --principal role/app s3:GetObject arn:aws:s3:::b/k".split())
subprocess.run(["tidegate", "dev", "reset"], check=True)
print("the command ends", file=sys.stderr)
"""
    report = run(source, "--check", "--expect-denial=kms:*", "--write-policies=out", code=5)
    during, _, after = report.partition("the command ends")
    for action in ("sns:ListTopics", "iam:ListUsers", "s3:GetObject"):
        assert during.count(f": {action} on ") == 1
    for text in ("3 denials.", "not denied: kms:*", "Wrote out/role-app.json", f"5  {APP}\n"):
        assert text in after


def test_second_run_passes_under_the_generated_policy(run, tmp_path):
    source = """
bucket, group = f"{uuid.uuid4()}-data", f"/app/{int(time.time())}/jobs"
location = {"LocationConstraint": os.environ["AWS_DEFAULT_REGION"]}
app("s3").create_bucket(Bucket=bucket, CreateBucketConfiguration=location)
app("s3").put_object(Bucket=bucket, Key=f"cat{os.getpid()}")
app("logs").create_log_group(logGroupName=group)
app("logs").create_log_stream(logGroupName=group, logStreamName=f"worker{os.getpid()}")
app("sqs").create_queue(QueueName=uuid.uuid4().hex)
secret = app("secretsmanager").create_secret(Name=f"db-{uuid.uuid4().hex[:8]}", SecretString="s")
app("secretsmanager").get_secret_value(SecretId=secret["ARN"])
app("kms").encrypt(KeyId=root("kms").create_key()["KeyMetadata"]["KeyId"], Plaintext=b"a")
"""
    options = "--audit-only", "--write-policies=out", "--wildcard-suffixes"
    run(source, "--check", *options, code=5)
    (tmp_path / "out/role-app.json").replace(tmp_path / "policy.json")
    source += 'with caught: app("s3").get_object(Bucket=bucket, Key="dog")'
    report = run(source, "--check", "--expect-denial=s3:Get*=*/dog", code=0)
    assert "(expected)" in report and "8 requests exercised a policy." in report


def test_generator_options_need_a_directory(run):
    assert "--write-policies" in run("", "--wildcard-suffixes", code=64)


def test_only_an_administrator_is_known_to_deploy_a_stack(run):
    source = """
iam = root("iam")
template = json.dumps({"Resources": {"Queue": {"Type": "AWS::SQS::Queue"}}})
allow = lambda action: {"Effect": "Allow", "Action": action, "Resource": "*"}
deny = {"Effect": "Deny", "Action": "sqs:CreateQueue", "Resource": "arn:aws:sqs:*:*:jobs*"}
trusted = json.dumps(trust).replace("lambda", "cloudformation")
deployers = {"admin": [allow("*")], "narrow": [allow("cloudformation:*")], "denied": [allow("*"), deny]}
for name, statements in deployers.items():
    document = json.dumps({"Version": "2012-10-17", "Statement": statements})
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=document)
    key = iam.create_access_key(UserName=name)["AccessKey"]
    stacks = boto3.Session(key["AccessKeyId"], key["SecretAccessKey"]).client("cloudformation")
    stacks.create_stack(StackName=name, TemplateBody=template)
    stacks.delete_stack(StackName=name)
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trusted)["Role"]["Arn"]
    iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=document)
    root("cloudformation").create_stack(StackName=f"by-{name}", TemplateBody=template, RoleARN=role)
"""
    report = run(source, "--check", code=6)
    assert report.endswith("a stack's own calls were not checked.\n")
    lines = [line for line in report.splitlines() if line.startswith("not checked: deployment")]
    deployers = {line.rpartition(":")[2] for line in lines}
    assert deployers == {"user/narrow", "user/denied", "role/narrow", "role/denied"}
