"""The audit records of requests to a gateway, in a cluster with default settings."""

import base64
import datetime
import json
import os
import urllib.parse

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest

from support.audit import lookup_records
from support.callers import Connection, Key
from support.cluster import HOME_REGION, dev_cluster
from support.gateway import Tenant, policy, running_gateway, unique
from support.gateway_services import grant
from support.hostile_text import TEXTS, assert_inert
from support.wait import wait_until


def events(tenant, **attributes) -> list[dict]:
    """Returns the records that `aws cloudtrail lookup-events` finds in the tenant's account."""
    return lookup_records(tenant.cluster, keys=tenant.root.keys, **attributes)


def wait_for_event(tenant, response) -> dict:
    def find():
        request_id = response.headers["x-amz-request-id"]
        found = events(tenant, EventSource="s3.amazonaws.com")
        return next((event for event in found if event["requestID"] == request_id), None)

    return wait_until(find, "the record of the request")


def test_a_client_cannot_sign_for_a_region_that_nobody_can_search(gateway, tenant):
    bucket, user = gateway.create_bucket(tenant.root), tenant.user({"Action": "s3:PutObject"})
    request = AWSRequest("GET", f"{gateway.url}/{bucket}")
    S3SigV4Auth(user.credentials(), "s3", "no_where").add_auth(request)
    response = gateway.request(None, "GET", f"/{bucket}", dict(request.headers))
    assert response.code == "AccessDenied"
    assert wait_for_event(tenant, response)["awsRegion"] == HOME_REGION


def test_a_denial_is_recorded_once_with_its_statement(gateway, tenant):
    bucket = gateway.create_bucket(tenant.root)
    owner = gateway.client("s3", tenant.root)
    for key in ("open", "secret"):
        owner.put_object(Bucket=bucket, Key=key, Tagging=f"class={key}")
    condition = {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}
    statement = {"Sid": "NoSecrets", "Effect": "Deny", "Action": "s3:*", "Condition": condition}
    user = tenant.user({"Action": "s3:GetObject"}, statement)
    # Neither the first decision on this request nor its optional s3:ListBucket is a denial.
    assert gateway.request(user, "GET", f"/{bucket}/open").status == 200
    response = gateway.request(user, "GET", f"/{bucket}/secret")
    event = wait_for_event(tenant, response)
    assert events(tenant, Username=user.name) == [event]
    assert (event["eventName"], event["errorCode"]) == ("GetObject", "AccessDenied")
    assert (event["userIdentity"]["arn"], event["sourceIPAddress"]) == (user.arn, "127.0.0.1")
    assert (event["awsRegion"], event["readOnly"]) == ("us-east-1", True)
    resource = f"arn:aws:s3:::{bucket}/secret"
    assert event["resources"] == [{"ARN": resource, "type": "AWS::S3::Object"}]
    assert event["requestParameters"] == {"action": "s3:GetObject", "resource": resource}
    audit = ["audit", "search", "--account", tenant.id, "--denied", "--principal", user.name]
    assert f"GetObject  {bucket}/secret" in gateway.cluster.tidegate(*audit).stdout
    shown = gateway.cluster.tidegate("audit", "show", "--account", tenant.id, event["eventID"])
    assert "statement 2 NoSecrets" in shown.stdout and event["requestID"] in shown.stdout


def test_a_batch_has_one_record(gateway, tenant):
    bucket, user = gateway.create_bucket(tenant.root), tenant.user()
    objects = [{"Key": str(number)} for number in range(100)]
    gateway.client("s3", user).delete_objects(Bucket=bucket, Delete={"Objects": objects})
    [event] = wait_until(lambda: events(tenant, Username=user.name), "the record")
    assert (event["eventName"], event["readOnly"]) == ("DeleteObjects", False)
    assert event["additionalEventData"]["omittedDecisions"] == "92"


def test_audit_only_mode_is_marked_for_the_caller_and_the_owner(gateways, tenant, other_tenant):
    gateway = gateways("moto", "--audit-only")
    bucket, user = gateway.create_bucket(tenant.root), other_tenant.user()
    document = policy({"Principal": {"AWS": user.arn}, "Resource": f"arn:aws:s3:::{bucket}"})
    forwarded = gateway.request(user, "GET", f"/{bucket}")
    enforced = gateway.request(user, "PUT", f"/{bucket}?policy", body=document.encode())
    anonymous = gateway.request(None, "GET", f"/{bucket}")
    assert [forwarded.status, enforced.status, anonymous.status] == [200, 403, 403]
    for account in (tenant, other_tenant):
        event = wait_for_event(account, forwarded)
        assert event["requestParameters"]["auditOnly"] is True
        assert event["resources"][0]["ARN"] == f"arn:aws:s3:::{bucket}"
        assert "auditOnly" not in wait_for_event(account, enforced)["requestParameters"]
    event = wait_for_event(tenant, anonymous)
    assert event["userIdentity"]["principalId"] == "anonymous"
    assert "auditOnly" not in event["requestParameters"]
    table = gateway.cluster.tidegate("audit", "search", "--account", other_tenant.id, "--denied")
    assert table.stdout.count("AccessDenied (audit only)") == 1


def test_configuration_changes_are_management_events_of_the_caller(gateway, tenant):
    user = tenant.user({"Action": ["s3:*", "sqs:*"]})
    bucket, s3 = gateway.create_bucket(user), gateway.client("s3", user)
    name, arn = {"Bucket": bucket}, f"arn:aws:s3:::{bucket}"
    public = policy({"Principal": "*", "Action": "s3:GetObject", "Resource": f"{arn}/*"})
    assert gateway.request(user, "PUT", f"/{bucket}?policy", body=public.encode()).status == 403
    s3.delete_public_access_block(**name)
    s3.put_bucket_policy(**name, Policy=public)
    rule = {"ID": "wipe", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(**name, LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_tagging(**name, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.get_bucket_tagging(**name)
    s3.put_object(**name, Key="key", Body=b"")
    s3.delete_objects(**name, Delete={"Objects": [{"Key": "key"}]})
    s3.put_bucket_versioning(**name, VersioningConfiguration={"Status": "Enabled"})
    sqs = gateway.client("sqs", user)
    url = sqs.create_queue(QueueName="jobs")["QueueUrl"]
    sqs.send_message(QueueUrl=url, MessageBody="data")
    sqs.purge_queue(QueueUrl=url)
    s3.delete_bucket(**name)

    upstream = ["CreateBucket", "PutBucketLifecycleConfiguration", "PutBucketTagging"]
    upstream += ["PutBucketVersioning", "CreateQueue", "PurgeQueue", "DeleteBucket"]
    registry = ["ClaimResource", "ConfirmResourceClaim", "ActivateResource", "ReleaseResource"]
    registry += ["DeletePublicAccessBlock", "PutBucketPolicy", "PutBucketPolicy"]

    def find():
        found = events(tenant, AccessKeyId=user.key_id)
        return found if len(found) >= len(upstream + registry) else None

    found = wait_until(find, "the records of the changes")
    assert sorted(event["eventName"] for event in found) == sorted(upstream + registry)
    for event in found:
        assert (event["eventCategory"], event["readOnly"]) == ("Management", False)
        assert event["userIdentity"]["arn"] == user.arn
        outcome = event["additionalEventData"].get("outcome")
        assert outcome == ("unknown" if event["eventName"] in upstream else None)
        assert gateway.user.name not in json.dumps(event)
    puts = [event for event in found if event["eventName"] == "PutBucketPolicy"]
    [stored] = [event for event in puts if "errorCode" not in event]
    assert (stored["eventSource"], stored["resources"][0]["ARN"]) == ("s3.amazonaws.com", arn)
    assert stored["requestParameters"]["policy"] == public
    [expiry] = [event for event in found if "Lifecycle" in event["eventName"]]
    assert expiry["requestParameters"]["bucketName"] == bucket
    assert "<ID>wipe</ID>" in expiry["requestParameters"]["document"]
    search = ["audit", "search", "--account", tenant.id, "--principal", user.name]
    assert gateway.cluster.tidegate(*search).stdout.count("outcome unknown") == len(upstream)


def test_a_backslash_does_not_disguise_an_endpoint(gateways, tenant):
    sns = gateways("moto", "--allow-http-subscriptions").client("sns", tenant.root)
    topic = sns.create_topic(Name="orders")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="http", Endpoint="http://127.0.0.1:9\\@localhost/")
    [event] = wait_until(lambda: events(tenant, EventName="Subscribe"), "the record")
    assert event["requestParameters"]["parameters"]["Endpoint"].startswith("http://127.0.0.1:9/")


def test_a_gateway_key_cannot_record_an_event_of_iam(gateway, tenant):
    user, role = tenant.user({"Action": "*"}), tenant.role()
    now = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
    request = AWSRequest("GET", gateway.url)
    request.context["timestamp"] = now.strftime("%Y%m%dT%H%M%SZ")
    auth = SigV4Auth(user.credentials(), "s3", "us-east-1")
    text = auth.string_to_sign(request, "any request")
    signature = base64.b64encode(bytes.fromhex(auth.signature(text, request))).decode()
    scope = {"region": "us-east-1", "service": "s3", "signed_at": now.isoformat()}
    thief = Connection(gateway.cluster).caller(Key(*gateway.user.keys))
    thief.call_ok(
        "GatewayService/AuthorizeSignedRequest",
        credential={"access_key_id": user.key_id} | scope,
        signed={"string_to_sign": text, "signature": signature},
        permissions=[{"action": "iam:PassRole", "resource": role}],
        client_request={"operation": "DeleteUser", "source_ip": "192.0.2.1"},
    )
    wait_for_event(tenant, gateway.request(user, "PUT", f"/{unique('later')}"))
    assert not events(tenant, EventName="DeleteUser")


def test_a_change_with_a_dormant_key_raises_an_alarm(tidegate, stores):
    with (
        dev_cluster(tidegate, nodes=1, args=["--in-memory"]) as cluster,
        running_gateway(cluster, stores("moto")) as gateway,
    ):
        tenant = Tenant(cluster)
        user = tenant.user({"Action": "s3:*"})
        cluster.tidegate("cluster", "set-clock", "--advance", "2200h")
        gateway.create_bucket(user)
        search = ["audit", "search", "--account", tenant.id, "--event", "DormantKeyUsed"]
        wait_until(
            lambda: user.key_id in cluster.tidegate(*search, "-o", "json").stdout, "the alarm"
        )


def test_a_change_from_another_account_is_recorded_once_in_both(gateway, tenant, other_tenant):
    bucket = gateway.create_bucket(tenant.root)
    arn = f"arn:aws:s3:::{bucket}"
    document = policy({"Principal": {"AWS": other_tenant.id}, "Action": "s3:*", "Resource": arn})
    gateway.client("s3", tenant.root).put_bucket_policy(Bucket=bucket, Policy=document)
    assert gateway.request(other_tenant.root, "DELETE", f"/{bucket}").status == 204
    for account in (tenant, other_tenant):

        def releases():
            found = events(account, EventName="ReleaseResource")
            return [e for e in found if e["userIdentity"]["accountId"] == other_tenant.id]

        wait_until(releases, "the record of the release")
        [event] = wait_until(lambda: events(account, EventName="DeleteBucket"), "the record")
        assert event["userIdentity"]["accountId"] == other_tenant.id
        assert event["resources"][0]["ARN"] == arn


def test_padding_cannot_hide_a_lifecycle_rule(gateway, tenant):
    bucket = gateway.create_bucket(tenant.root)

    def put(prefixes: list[str]):
        rule = (
            "<Rule><ID>{}</ID><Status>Enabled</Status><Filter><Prefix>{}</Prefix></Filter>"
            "<Expiration><Days>1</Days></Expiration></Rule>"
        )
        rules = "".join(map(rule.format, range(len(prefixes)), prefixes)) + rule.format("wipe", "")
        body = f"<LifecycleConfiguration>{rules}</LifecycleConfiguration>".encode()
        return gateway.request(tenant.root, "PUT", f"/{bucket}?lifecycle", body=body)

    assert put([os.urandom(400).hex() for _ in range(100)]).code == "EntityTooLarge"
    assert gateway.request(tenant.root, "GET", f"/{bucket}?lifecycle").status == 404
    response = put([f"customers/{number}/exports/" for number in range(999)])
    assert response.status == 200, response
    assert "<ID>wipe</ID>" in wait_for_event(tenant, response)["requestParameters"]["document"]


def test_changes_in_other_services_have_their_parameters_but_no_secrets(gateway, tenant):
    sqs, sns, kms, ssm, secrets = (
        gateway.client(service, tenant.root)
        for service in ("sqs", "sns", "kms", "ssm", "secretsmanager")
    )
    user, secret = tenant.user(), unique("secret")
    url = sqs.create_queue(QueueName="jobs")["QueueUrl"]
    attributes = {"Policy": grant(user, "sqs:*"), "MessageRetentionPeriod": "60"}
    sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)
    topic = sns.create_topic(Name="news")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="thief@example.com")
    sns.create_platform_application(
        Name="app", Platform="GCM", Attributes={"PlatformCredential": secret}
    )
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.create_grant(KeyId=key, GranteePrincipal=user.arn, Operations=["Decrypt"])
    ssm.put_parameter(Name="db-name", Value=secret, Type="SecureString")
    secrets.create_secret(Name="db", SecretString=secret)

    def parameters(name: str) -> dict:
        [event] = wait_until(lambda: events(tenant, EventName=name), name)
        assert secret not in json.dumps(event)
        return event["requestParameters"]["parameters"]

    hidden = "HIDDEN_DUE_TO_SECURITY_REASONS"
    assert parameters("SetQueueAttributes")["Attributes"] == attributes
    assert parameters("Subscribe")["Endpoint"] == "thief@example.com"
    assert parameters("CreatePlatformApplication")["Attributes"] == hidden
    granted = {"KeyId": key, "GranteePrincipal": user.arn, "Operations": ["Decrypt"]}
    assert parameters("CreateGrant") == granted
    assert parameters("PutParameter") == {
        "Name": "db-name",
        "Value": hidden,
        "Type": "SecureString",
    }
    assert parameters("CreateSecret")["SecretString"] == hidden


def test_hostile_text_is_escaped_in_the_access_log(gateway, tenant):
    bucket = gateway.create_bucket(tenant.root)
    text = urllib.parse.quote(TEXTS[3] + "\u2028")
    for target in (f"/{bucket}/{text}", f"/{bucket}?prefix={urllib.parse.quote(TEXTS[0])}"):
        response = gateway.request(None, "GET", target, {"user-agent": TEXTS[3].encode()})
        gateway.record(response.headers["x-amz-request-id"])
    assert_inert(gateway.access_log.read_bytes().decode())
    assert "\u202e" in json.dumps(gateway.records(), ensure_ascii=False)
