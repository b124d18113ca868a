"""The users and roles in a resource policy are bound to their unique IDs."""

import json

import pytest
from tidegate import Client, TidegateError

from support.agent import running_agent
from support.gateway import Identity, policy, unique
from support.gateway_services import fails, grant
from support.wait import wait_until

READ = {"Action": "s3:GetObject"}


class Bucket:
    """A new bucket with one object."""

    def __init__(self, gateway, owner):
        self.gateway, self.s3 = gateway, gateway.client("s3", owner.root)
        self.name = gateway.create_bucket(owner.root)
        self.object = f"arn:aws:s3:::{self.name}/a"
        self.s3.put_object(Bucket=self.name, Key="a", Body=b"")

    def put(self, principal: str, effect="Allow", element="Principal") -> None:
        statement = READ | {"Effect": effect, element: {"AWS": principal}, "Resource": self.object}
        self.s3.put_bucket_policy(Bucket=self.name, Policy=policy(statement))

    def principal(self) -> str:
        document = json.loads(self.s3.get_bucket_policy(Bucket=self.name)["Policy"])
        return document["Statement"][0]["Principal"]["AWS"]

    def allows(self, who: Identity) -> bool:
        response = self.gateway.request(who, "GET", f"/{self.name}/a")
        assert response.status == 200 or response.code == "AccessDenied", response
        return response.status == 200


@pytest.fixture
def bucket(gateway, tenant) -> Bucket:
    return Bucket(gateway, tenant)


def user_id(tenant, user: Identity) -> str:
    return tenant.iam.get_user(UserName=user.name)["User"]["UserId"]


def recreate(tenant, user: Identity) -> Identity:
    """Deletes a user, and creates another with the same name and inline policies."""
    iam, name = tenant.iam, {"UserName": user.name}
    names = iam.list_user_policies(**name)["PolicyNames"]
    documents = {n: iam.get_user_policy(**name, PolicyName=n)["PolicyDocument"] for n in names}
    for n in names:
        iam.delete_user_policy(**name, PolicyName=n)
    iam.delete_access_key(**name, AccessKeyId=user.key_id)
    iam.delete_user(**name)
    iam.create_user(**name)
    for n, document in documents.items():
        iam.put_user_policy(**name, PolicyName=n, PolicyDocument=json.dumps(document))
    return Identity.of(iam.create_access_key(**name)["AccessKey"], user.arn)


@pytest.mark.parametrize("is_outside", [False, True], ids=["same account", "other account"])
def test_a_recreated_user_has_no_access(bucket, tenant, other_tenant, is_outside):
    home = other_tenant if is_outside else tenant
    user = home.user(READ) if is_outside else home.user()
    bucket.put(user.arn)
    assert bucket.allows(user) and bucket.principal() == user.arn
    old_id, successor = user_id(home, user), recreate(home, user)
    assert not bucket.allows(successor)
    assert bucket.principal() == old_id
    # Writing back what was read does not grant access either.
    bucket.put(old_id)
    assert not bucket.allows(successor)
    bucket.put(successor.arn)
    assert bucket.allows(successor)


@pytest.mark.parametrize("names_session", [False, True], ids=["role", "session"])
def test_a_recreated_role_has_no_access(bucket, tenant, names_session):
    role = tenant.role()
    session = tenant.assume(role, RoleSessionName="job")
    bucket.put(session.arn if names_session else role)
    assert bucket.allows(session)
    name = role.rpartition("/")[2]
    trust = tenant.iam.get_role(RoleName=name)["Role"]["AssumeRolePolicyDocument"]
    tenant.iam.delete_role(RoleName=name)
    tenant.iam.create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(trust))
    assert not bucket.allows(tenant.assume(role, RoleSessionName="job"))
    bucket.put(bucket.principal())


@pytest.mark.parametrize("effect", ["Allow", "Deny"])
def test_a_statement_follows_a_rename(bucket, tenant, effect):
    user = tenant.user(READ) if effect == "Deny" else tenant.user()
    bucket.put(user.arn, effect)
    tenant.iam.update_user(UserName=user.name, NewUserName="renamed", NewPath="/moved/")
    assert bucket.allows(user) == (effect == "Allow")
    assert bucket.principal() == f"arn:aws:iam::{tenant.id}:user/moved/renamed"


def test_a_recreated_user_is_not_exempt_from_a_deny(bucket, tenant):
    user = tenant.user(READ)
    bucket.put([user.arn, tenant.root.arn], "Deny", "NotPrincipal")
    assert bucket.allows(user)
    assert not bucket.allows(recreate(tenant, user))


def test_a_unique_id_is_shown_as_an_arn(bucket, tenant):
    user = tenant.user()
    bucket.put(user_id(tenant, user))
    assert bucket.allows(user) and bucket.principal() == user.arn


def test_a_missing_principal_is_rejected_before_anything_changes(gateway, bucket, tenant):
    nobody = Identity("", "", arn=f"arn:aws:iam::{tenant.id}:user/nobody")
    for principal in (nobody.arn, "arn:aws:iam::999999999999:group/x", "AIDA" + "X" * 17):
        with fails("MalformedPolicy", "Invalid principal in policy"):
            bucket.put(principal, "Deny")
    kms, sqs = (gateway.client(service, tenant.root) for service in ("kms", "sqs"))
    with fails("MalformedPolicyDocumentException", "one or more invalid principals"):
        kms.create_key(Policy=grant(nobody, "kms:*"), BypassPolicyLockoutSafetyCheck=True)
    assert not kms.list_keys()["Keys"]
    with fails("InvalidAttributeValue", "Invalid value for the parameter Policy"):
        sqs.create_queue(QueueName="jobs", Attributes={"Policy": grant(nobody, "sqs:*")})
    assert not sqs.list_queues().get("QueueUrls")


def test_editing_a_policy_keeps_its_bindings(gateway, tenant, other_tenant):
    user, sqs = tenant.user(), gateway.client("sqs", tenant.root)
    attributes = {"Policy": grant(user, "sqs:SendMessage")}
    url = sqs.create_queue(QueueName=unique("queue"), Attributes=attributes)["QueueUrl"]
    gateway.client("sqs", user).send_message(QueueUrl=url, MessageBody="a")
    successor = recreate(tenant, user)
    sqs.add_permission(QueueUrl=url, Label="a", AWSAccountIds=[other_tenant.id], Actions=["*"])
    sqs.remove_permission(QueueUrl=url, Label="a")
    with fails("AccessDenied"):
        gateway.client("sqs", successor).send_message(QueueUrl=url, MessageBody="b")


def test_followers_and_analysis_agree(gateway, bucket, tenant, tmp_path):
    user, cluster = tenant.user(), gateway.cluster
    bucket.put(user.arn)

    def who_can() -> set[str]:
        export = tmp_path / "account.json"
        export.write_text(json.dumps(tenant.iam.get_account_authorization_details(), default=str))
        args = ("policy", "who-can", "s3:GetObject", bucket.object, "--account", export)
        rows = json.loads(cluster.tidegate("--at", "n1", *args, "--registry", "-o", "json").stdout)
        return {row["principal"] for row in rows["access"]}

    with running_agent(cluster, tenant.root.keys) as agent, Client(agent=agent.address) as client:

        def effect() -> str:
            try:
                return client.check("s3:GetObject", bucket.object, principal=user.arn).effect
            except TidegateError as error:
                return error.reason

        wait_until(lambda: effect() == "allow", "the agent allows the user")
        assert who_can() == {tenant.root.arn, user.arn}
        recreate(tenant, user)
        wait_until(lambda: effect() == "implicit_deny", "the agent denies the new user")
        assert who_can() == {tenant.root.arn}
