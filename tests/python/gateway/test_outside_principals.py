"""Policies that name an account which the cluster does not have, such as a vendor's."""

import json

import pytest

from support.callers import trust_policy
from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import Identity, policy
from support.gateway_services import fails, grant, hint
from support.production import ONE_VOTER, production_cluster
from support.stacks import Account, resource

VENDOR = "999999999999"
ROOT, SCANNER = f"arn:aws:iam::{VENDOR}:root", f"arn:aws:iam::{VENDOR}:role/ci/scanner"
PRINCIPALS = [ROOT, SCANNER, f"arn:aws:sts::{VENDOR}:assumed-role/scanner/job"]
SEED = f"""
[[account]]
id = "111122223333"

[[account.role]]
name = "seeded"
trust = '''{trust_policy({"AWS": SCANNER}, "sts:AssumeRole")}'''
"""


@pytest.fixture(scope="module")
def dev(tidegate, stores, tmp_path_factory):
    seed = tmp_path_factory.mktemp("seed") / "seed.toml"
    seed.write_text(SEED)
    args = ["--upstream", stores("moto").url, "--in-memory", "--seed", str(seed)]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
        yield cluster


@pytest.fixture
def account(dev):
    return Account(dev)


def trust(principal) -> str:
    return trust_policy({"AWS": principal}, "sts:AssumeRole")


def not_checked(dev, source: str) -> list[str]:
    """Returns the outside principals that are reported for a role or resource."""
    found = json.loads(dev.tidegate("dev", "findings", "--output", "json").stdout)["not_checked"]
    return sorted(f["target"] for f in found if (f["kind"], f["source"]) == ("principal", source))


def test_a_role_can_trust_a_vendor(dev, account):
    iam = account.iam
    arn = iam.create_role(RoleName="r", AssumeRolePolicyDocument=trust(VENDOR))["Role"]["Arn"]
    assert not_checked(dev, arn) == [VENDOR]
    iam.update_assume_role_policy(RoleName="r", PolicyDocument=trust(PRINCIPALS))
    document = iam.get_role(RoleName="r")["Role"]["AssumeRolePolicyDocument"]
    assert document == json.loads(trust(PRINCIPALS))
    assert not_checked(dev, arn) == sorted(PRINCIPALS)
    dev.tidegate("dev", "findings", "--strict", code=6)
    for missing in f"arn:aws:iam::{account.id}:role/x", "arn:aws:iam::111122223333:role/x":
        with fails("MalformedPolicyDocument", missing):
            iam.update_assume_role_policy(RoleName="r", PolicyDocument=trust([VENDOR, missing]))
    iam.update_assume_role_policy(RoleName="r", PolicyDocument=trust(account.id))
    assert not_checked(dev, arn) == []


def test_seeds_and_stacks_can_trust_a_vendor(dev, account):
    assert not_checked(dev, "arn:aws:iam::111122223333:role/seeded") == [SCANNER]
    document = json.loads(trust(PRINCIPALS))
    role = resource("IAM::Role", RoleName="r", AssumeRolePolicyDocument=document)
    account.deploy("app", {"Role": role})
    assert not_checked(dev, f"arn:aws:iam::{account.id}:role/r") == sorted(PRINCIPALS)


def test_a_resource_policy_can_name_a_vendor(dev, account):
    vendor = Identity("", "", arn=SCANNER)
    s3, sqs, sns, kms = map(account.client, ("s3", "sqs", "sns", "kms"))
    bucket = f"arn:aws:s3:::{account.bucket}"
    document = grant(vendor, "s3:ListBucket", Resource=bucket)
    s3.put_bucket_policy(Bucket=account.bucket, Policy=document)
    url = sqs.create_queue(QueueName="q", Attributes={"Policy": grant(vendor, "sqs:*")})["QueueUrl"]
    topic = sns.create_topic(Name="t", Attributes={"Policy": grant(vendor, "sns:Publish")})
    key = kms.create_key(Policy=grant(vendor, "kms:*"), BypassPolicyLockoutSafetyCheck=True)
    assert json.loads(s3.get_bucket_policy(Bucket=account.bucket)["Policy"]) == json.loads(document)
    queue = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    for arn in bucket, queue["QueueArn"], topic["TopicArn"], key["KeyMetadata"]["Arn"]:
        assert not_checked(dev, arn) == [SCANNER]


def test_an_account_that_is_created_later_is_trusted_by_name(dev, account):
    number = "888888888888"
    document = trust(f"arn:aws:iam::{number}:user/named")
    arn = account.iam.create_role(RoleName="r", AssumeRolePolicyDocument=document)["Role"]["Arn"]
    dev.tidegate("account", "create", "later", "later@example.com", "--account-id", number)
    exports = dev.exports("--principal", f"arn:aws:iam::{number}:root")
    iam = dev.client("iam", keys=(exports["AWS_ACCESS_KEY_ID"], exports["AWS_SECRET_ACCESS_KEY"]))

    def assume_as(name: str) -> None:
        iam.create_user(UserName=name)
        iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy({"Action": "*"}))
        key = iam.create_access_key(UserName=name)["AccessKey"]
        dev.client_for("sts", key).assume_role(RoleArn=arn, RoleSessionName="job")

    assume_as("named")
    with fails("AccessDenied"):
        assume_as("other")
    assert not_checked(dev, arn) == []


def test_a_delayed_view_accepts_a_vendor(tidegate):
    with dev_cluster(tidegate, args=["--in-memory", "--propagation", "aws-like"]) as cluster:
        cluster.client("iam").create_role(RoleName="r", AssumeRolePolicyDocument=trust(SCANNER))


def test_production_rejects_a_vendor_with_a_hint(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        iam = cluster.client("iam")
        for name in VENDOR, *PRINCIPALS:
            message = f'Invalid principal in policy: "AWS":"{name}"'
            with fails("MalformedPolicyDocument", message) as caught:
                iam.create_role(RoleName="r", AssumeRolePolicyDocument=trust(name))
            assert "Only a development cluster" in hint(caught)
