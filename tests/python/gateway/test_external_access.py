"""Access from outside an account raises an alarm, and a quarantine lists it."""

import json
import shlex

import pytest

from support.aws import aws_cli
from support.callers import Connection, Key, trust_policy
from support.gateway import Identity, policy, unique
from support.gateway_services import grant
from support.user_status import assume, start_instance
from support.wait import wait_until

EVERYTHING = {"Action": "*"}


def alarms(tenant) -> list[str]:
    """Returns the messages of the account's alarms about external access."""
    cloudtrail = tenant.cluster.client("cloudtrail", keys=tenant.root.keys)
    wanted = [{"AttributeKey": "EventName", "AttributeValue": "Alarm"}]
    found = [
        e["CloudTrailEvent"] for e in cloudtrail.lookup_events(LookupAttributes=wanted)["Events"]
    ]
    return [event for event in found if "ExternalAccessGranted" in event]


def wait_for_alarm(tenant, *texts: str) -> None:
    wait_until(lambda: any(all(t in a for t in texts) for a in alarms(tenant)), f"alarm {texts}")


def left_behind(tenant, target: str, field="description") -> str:
    args = ("quarantine", "add", target, "--reason", "test", "--at", "n1", "-o", "json")
    accepted = json.JSONDecoder().raw_decode(tenant.cluster.tidegate(*args).stdout)[0]["accepted"]
    return "\n".join(entry[field] for entry in accepted.get("remaining", []))


def share(gateway, who: Identity, bucket: str, *principals) -> None:
    common = {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    document = policy(*(common | {"Principal": principal} for principal in principals))
    gateway.client("s3", who).put_bucket_policy(Bucket=bucket, Policy=document)


def create_role(iam, trusted: str) -> str:
    name, trust = unique("role"), trust_policy({"AWS": trusted}, "sts:AssumeRole")
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)
    return name


def test_bucket_policies_raise_alarms(gateway, tenant, other_tenant):
    thief = tenant.user(EVERYTHING)
    private, shared, public = (gateway.create_bucket(tenant.root) for _ in range(3))
    s3 = gateway.client("s3", thief)
    share(gateway, thief, private, {"AWS": [thief.arn, tenant.id]})
    share(gateway, thief, shared, {"AWS": other_tenant.id})
    restricted = {"RestrictPublicBuckets": True}
    s3.put_public_access_block(Bucket=public, PublicAccessBlockConfiguration=restricted)
    share(gateway, thief, public, "*")
    s3.delete_public_access_block(Bucket=public)
    wait_for_alarm(tenant, shared, f"account {other_tenant.id}")
    wait_for_alarm(tenant, public, "Policy, which", "any principal")
    wait_for_alarm(tenant, public, "PublicAccessBlock, which", "any principal")
    assert len(alarms(tenant)) == 3


def test_other_resources_and_roles_raise_alarms(gateway, tenant, other_tenant):
    outsider, sns = other_tenant.user(), gateway.client("sns", tenant.root)
    topic = sns.create_topic(Name=unique("topic"))["TopicArn"]
    # The default statement names everyone, but only for requests from the owner.
    sns.add_permission(TopicArn=topic, Label="a", AWSAccountId=[tenant.id], ActionName=["Publish"])
    create_role(tenant.iam, tenant.id)
    queue, attributes = unique("queue"), {"Policy": grant(outsider, "sqs:*")}
    gateway.client("sqs", tenant.root).create_queue(QueueName=queue, Attributes=attributes)
    outsider_id = other_tenant.iam.get_user(UserName=outsider.name)["User"]["UserId"]
    role = create_role(tenant.iam, outsider_id)
    wait_for_alarm(tenant, queue, outsider.arn)
    wait_for_alarm(tenant, f"role/{role}", outsider.arn)
    assert len(alarms(tenant)) == 2


def test_an_operators_grant_raises_an_alarm_for_the_owner(tenant, other_tenant, tmp_path):
    arn, run = f"arn:aws:sqs:us-east-1:{tenant.id}:adopted", tenant.cluster.tidegate
    adopted = json.loads(run("resource", "adopt", arn, tenant.id, "-o", "json").stdout)
    (tmp_path / "policy").write_text(grant(other_tenant.root, "sqs:*"))
    claim = adopted["resource"]["claim_id"]
    run("resource", "put-policy", arn, tenant.id, claim, tmp_path / "policy")
    wait_for_alarm(tenant, arn, f"account {other_tenant.id}")


@pytest.mark.parametrize("through", ["key", "session", "created key"])
def test_a_quarantine_lists_policies_and_trust(gateway, tenant, other_tenant, through):
    actor = thief = tenant.user(EVERYTHING)
    if through == "session":
        actor = tenant.assume(tenant.role(EVERYTHING), thief)
    elif through == "created key":
        iam = tenant.cluster.client("iam", keys=thief.keys)
        actor = Identity.of(
            iam.create_access_key(UserName=tenant.user(EVERYTHING).name)["AccessKey"]
        )
    iam, outside = tenant.cluster.client("iam", keys=actor.keys, token=actor.token), other_tenant.id
    shared, edited, repaired, unrelated = (gateway.create_bucket(tenant.root) for _ in range(4))
    for bucket in (shared, edited, repaired):
        share(gateway, actor, bucket, {"AWS": outside})
    share(gateway, tenant.root, edited, {"AWS": other_tenant.root.arn}, {"AWS": tenant.id})
    share(gateway, tenant.root, repaired, {"AWS": tenant.id})
    share(gateway, tenant.root, unrelated, {"AWS": outside})
    queue, attributes = unique("queue"), {"Policy": grant(tenant.user(), "sqs:*")}
    gateway.client("sqs", actor).create_queue(QueueName=queue, Attributes=attributes)

    created, internal = create_role(iam, outside), create_role(iam, tenant.id)
    opened, partner = create_role(tenant.iam, tenant.id), create_role(tenant.iam, outside)
    trust = trust_policy({"AWS": "*"}, "sts:AssumeRole")
    iam.update_assume_role_policy(RoleName=opened, PolicyDocument=trust)
    provider = tenant.iam.create_open_id_connect_provider(
        Url="https://id.example.com", ClientIDList=["ours"]
    )["OpenIDConnectProviderArn"]
    iam.add_client_id_to_open_id_connect_provider(
        OpenIDConnectProviderArn=provider, ClientID="theirs"
    )

    words = left_behind(tenant, thief.key_id).replace(",", " ").replace(":", " ").split()
    assert {shared, edited, queue, created, opened, "id.example.com"} <= set(words), words
    assert not {repaired, unrelated, internal, partner} & set(words), words


def test_a_rename_cannot_hide_outside_trust(tenant, other_tenant):
    thief, accomplice = tenant.user(EVERYTHING), other_tenant.user()
    role = create_role(tenant.cluster.client("iam", keys=thief.keys), accomplice.arn)
    # A policy cannot name the new ARN.
    other_tenant.iam.update_user(UserName=accomplice.name, NewPath="/*/")
    assert role in left_behind(tenant, thief.arn).replace(",", " ").split()


@pytest.mark.parametrize("through", ["instance", "chained role", "deleted instance", "deleted key"])
def test_a_quarantine_lists_policies_of_indirect_sessions(gateway, tenant, other_tenant, through):
    thief, connection = tenant.user({"Action": ["*", "tidegate:*"]}), Connection(tenant.cluster)
    role = tenant.role(EVERYTHING)
    if through == "deleted key":
        iam = tenant.cluster.client("iam", keys=thief.keys)
        key = iam.create_access_key(UserName=tenant.user(EVERYTHING).name)["AccessKey"]
        actor = tenant.assume(role, Identity.of(key), RoleSessionName="work")
        iam.delete_access_key(UserName=key["UserName"], AccessKeyId=key["AccessKeyId"])
    else:
        caller = connection.caller(Key(*thief.keys))
        session = start_instance(caller, "vm", deregister=through == "deleted instance")
        key = (assume(session, role) if through == "chained role" else session).key
        actor = Identity(key.id, key.secret, key.token)
    iam = tenant.cluster.client("iam", keys=actor.keys, token=actor.token)
    bucket, opened = gateway.create_bucket(tenant.root), create_role(iam, other_tenant.id)
    share(gateway, actor, bucket, {"AWS": other_tenant.id})
    listed = left_behind(tenant, thief.key_id)
    assert f"{bucket}," in listed and f"{opened}," in listed, listed


def test_a_quarantine_lists_credentials_from_an_instance(tenant):
    thief, connection = tenant.user({"Action": ["*", "tidegate:*"]}), Connection(tenant.cluster)
    victim, bystander = tenant.user(), tenant.user()
    session = start_instance(connection.caller(Key(*thief.keys)), "vm")
    key = session.call_ok("iam CreateAccessKey", UserName=victim.name)["AccessKey"]["AccessKeyId"]
    session.call_ok("iam CreateLoginProfile", UserName=victim.name, Password=unique("Password-1"))
    connection.sync()
    listed = left_behind(tenant, thief.key_id)
    assert key in listed and f"password of {victim.name}" in listed, listed
    assert victim.key_id not in listed and bystander.name not in listed, listed


def test_a_quarantine_suggests_how_to_close_a_public_bucket(gateway, tenant):
    thief, bucket = tenant.user(EVERYTHING), gateway.create_bucket(tenant.root)
    owner = gateway.client("s3", tenant.root)
    owner.put_object(Bucket=bucket, Key="key", Body=b"")
    gateway.client("s3", thief).delete_public_access_block(Bucket=bucket)
    share(gateway, thief, bucket, "*")
    assert gateway.request(None, "GET", f"/{bucket}/key").status == 200
    commands = left_behind(tenant, thief.key_id, "command").splitlines()
    [command] = [command for command in commands if command.startswith("aws s3api")]
    aws_cli(gateway.environment(tenant.root), *shlex.split(command)[1:])
    assert gateway.request(None, "GET", f"/{bucket}/key").status == 403
    assert "aws s3api" not in left_behind(tenant, thief.key_id, "command")


def test_a_grantee_cannot_pass_for_a_suggested_command(gateway, tenant):
    thief = tenant.user(EVERYTHING)
    document = policy({"Action": "sqs:*", "Principal": {"Federated": "$(curl)"}})
    gateway.client("sqs", thief).create_queue(QueueName="jobs", Attributes={"Policy": document})
    listed = left_behind(tenant, thief.key_id)
    assert "jobs" in listed and "curl" not in listed, listed
