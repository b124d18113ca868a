"""Programs for `tidegate dev races`. The first argument names the one to run."""

import contextlib
import io
import json
import pathlib
import subprocess
import sys
import time
import zipfile

import boto3
from botocore.exceptions import ClientError

ACCOUNT = "000000000001"
iam = boto3.client("iam")


def policy(**statement) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | statement]})


def create_role(name: str = "job", principal: dict | None = None, client=iam) -> str:
    trust = policy(Principal=principal or {"AWS": ACCOUNT}, Action="sts:AssumeRole")
    return client.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]


def grant(action: str) -> None:
    document = policy(Action=action, Resource="*")
    iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=document)


def create_key(action: str = "*") -> boto3.Session:
    """Returns a session with a new key. The user and its policy are settled."""
    iam.create_user(UserName="ada")
    grant(action)
    tidegate("dev", "settle")
    key = iam.create_access_key(UserName="ada")["AccessKey"]
    return boto3.Session(key["AccessKeyId"], key["SecretAccessKey"])


def settled_user() -> boto3.Session:
    """Returns the session of a user. The root user cannot assume a role."""
    session = create_key()
    tidegate("dev", "settle")
    return session


def assume(session: boto3.Session, role: str) -> None:
    session.client("sts").assume_role(RoleArn=role, RoleSessionName=f"at-{time.time_ns()}")


def retry(call, attempts: int = 5):
    for _ in range(attempts - 1):
        with contextlib.suppress(ClientError):
            return call()
    return call()


def tidegate(*args: str) -> int:
    return subprocess.run(["tidegate", *args], stdout=subprocess.DEVNULL).returncode


def naive():
    assume(settled_user(), create_role())


def waiter():
    session = settled_user()
    role = create_role()
    iam.get_waiter("role_exists").wait(RoleName="job", WaiterConfig={"Delay": 0})
    assume(session, role)


def sleep():
    session = settled_user()
    role = create_role()
    time.sleep(float(sys.argv[2]))
    assume(session, role)


def retry_first():
    s3 = create_key().client("s3")
    retry(s3.list_buckets)
    s3.list_buckets()


def retry_each():
    # Each run must start without the local state of the last one.
    pathlib.Path("state").mkdir()
    session = create_key()
    role = create_role()
    retry(lambda: assume(session, role))


def ignore():
    session = settled_user()
    role = create_role()
    with contextlib.suppress(ClientError):
        assume(session, role)


def revoke():
    session = settled_user()
    iam.delete_access_key(UserName="ada", AccessKeyId=session.get_credentials().access_key)
    for call in (session.client("sqs").list_queues, session.client("sts").get_caller_identity):
        with contextlib.suppress(ClientError):
            call()


def instance_profile():
    create_role(principal={"Service": "ec2.amazonaws.com"})
    iam.create_instance_profile(InstanceProfileName="web")
    iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName="job")
    boto3.client("ec2").run_instances(
        ImageId="ami-12c6146b", MinCount=1, MaxCount=1, IamInstanceProfile={"Name": "web"}
    )


def trust_policy():
    create_role(principal={"AWS": iam.create_user(UserName="bob")["User"]["Arn"]})


def bucket_policy():
    s3 = boto3.client("s3", region_name="us-east-1")
    s3.create_bucket(Bucket="shared")
    principal = {"AWS": create_role("reader")}
    document = policy(Principal=principal, Action="s3:ListBucket", Resource="arn:aws:s3:::shared")
    s3.put_bucket_policy(Bucket="shared", Policy=document)


def key_policy():
    principal = {"AWS": [ACCOUNT, create_role("decrypter")]}
    boto3.client("kms").create_key(Policy=policy(Principal=principal, Action="kms:*", Resource="*"))


def notification():
    code = io.BytesIO()
    with zipfile.ZipFile(code, "w") as archive:
        archive.writestr("app.py", "")
    functions = boto3.client("lambda", region_name="us-east-1")
    function = functions.create_function(
        FunctionName="app",
        Role=create_role("function", {"Service": "lambda.amazonaws.com"}),
        Runtime="python3.12",
        Handler="app.handle",
        Code={"ZipFile": code.getvalue()},
    )["FunctionArn"]
    functions.add_permission(
        FunctionName="app",
        StatementId="s3",
        Action="lambda:InvokeFunction",
        Principal="s3.amazonaws.com",
    )
    s3 = boto3.client("s3", region_name="us-east-1")
    s3.create_bucket(Bucket="uploads")
    target = {"LambdaFunctionArn": function, "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(
        Bucket="uploads", NotificationConfiguration={"LambdaFunctionConfigurations": [target]}
    )


def every_kind():
    session = create_key("iam:ListUsers")
    session.client("iam").list_users()
    tidegate("dev", "settle")
    grant("*")
    create_role(client=session.client("iam"))
    session.client("sqs").list_queues()
    tidegate("authorize", f"--principal=arn:aws:iam::{ACCOUNT}:user/ada", "s3:GetObject")


def parts_of_a_response():
    root = boto3.client("s3", region_name="us-east-1")
    root.create_bucket(Bucket="files")
    root.put_object(Bucket="files", Key="present")
    s3 = create_key("s3:GetObject").client("s3", region_name="us-east-1")
    tidegate("dev", "settle")
    actions, bucket = ["s3:ListBucket", "s3:DeleteObject"], "arn:aws:s3:::files"
    document = policy(Action=actions, Resource=[bucket, f"{bucket}/present"])
    iam.put_user_policy(UserName="ada", PolicyName="more", PolicyDocument=document)
    s3.head_object(Bucket="files", Key="present")
    with contextlib.suppress(s3.exceptions.NoSuchKey):
        s3.get_object(Bucket="files", Key="missing")
    s3.delete_objects(Bucket="files", Delete={"Objects": [{"Key": "denied"}, {"Key": "present"}]})


def settled():
    iam.create_user(UserName="ada")
    iam.attach_user_policy(UserName="ada", PolicyArn="arn:aws:iam::aws:policy/ReadOnlyAccess")
    boto3.client("iam", endpoint_url=f"{iam.meta.endpoint_url}/strong").get_user(UserName="ada")
    tidegate("user", "create", "grace", "--wait")
    iam.get_user(UserName="grace")

    tokens = []
    iam.meta.events.register(
        "after-call.iam.CreateGroup",
        lambda http_response, **_: tokens.append(http_response.headers["x-tidegate-token"]),
    )
    iam.meta.events.register(
        "before-sign.iam.GetGroup",
        lambda request, **_: request.headers.add_header("x-tidegate-token", tokens[0]),
    )
    iam.create_group(GroupName="staff")
    iam.get_group(GroupName="staff")


def delayed():
    """Makes calls that a long propagation delay rejects or allows, and prints their errors."""
    session = settled_user()
    for program in (trust_policy, bucket_policy, lambda: assume(session, create_role("other"))):
        try:
            program()
        except ClientError as error:
            print(error.response["Error"]["Code"])
    iam.delete_access_key(UserName="ada", AccessKeyId=session.get_credentials().access_key)
    session.client("s3").list_buckets()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
