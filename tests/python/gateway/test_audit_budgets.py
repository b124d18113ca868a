"""Who pays for the records of requests to a gateway, in a cluster with a small audit log."""

import contextlib
import io
import json
import os
import zipfile

import pytest

from support.audit import fill_share
from support.callers import Connection, Key
from support.cluster import dev_cluster
from support.gateway import Tenant, policy, running_gateway, unique
from support.sign_in import PASSWORD, Browser, ConsoleCluster
from support.wait import wait_until

pytestmark = pytest.mark.slow

SETTINGS = """
[audit]
bytes_max = 2097152
daily_bytes_max = 2097152
decisions = [{ resource = "arn:aws:s3:::cards*" }]
"""


@contextlib.contextmanager
def small_log(tidegate, store, more=""):
    with (
        dev_cluster(
            tidegate, nodes=1, cls=ConsoleCluster, settings=SETTINGS + more, args=["--in-memory"]
        ) as cluster,
        running_gateway(cluster, store) as gateway,
    ):
        yield gateway


@pytest.fixture(scope="module")
def gateway(tidegate, stores):
    with small_log(tidegate, stores("moto")) as gateway:
        yield gateway


def create_selected_bucket(gateway, tenant) -> str:
    bucket = unique("cards")
    assert gateway.request(tenant.root, "PUT", f"/{bucket}").status == 200
    assert gateway.request(tenant.root, "PUT", f"/{bucket}/card", body=b"1").status == 200
    return bucket


def make_public(gateway, tenant, bucket: str) -> None:
    owner = gateway.client("s3", tenant.root)
    owner.delete_public_access_block(Bucket=bucket)
    public = {"Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    owner.put_bucket_policy(Bucket=bucket, Policy=policy(public))


def check_recorded(gateway, tenant, who, bucket: str) -> None:
    response = gateway.request(who, "GET", f"/{bucket}/card")
    assert response.status == 200, response
    search = ["audit", "search", "--account", tenant.id, "--decisions", "--event", "GetObject"]
    wait_until(
        lambda: (
            response.headers["x-amz-request-id"]
            in gateway.cluster.tidegate(*search, "-o", "json").stdout
        ),
        "the record of the read",
    )


@pytest.mark.parametrize("is_signed", [False, True])
def test_denied_flood_does_not_hide_later_reads(gateway, is_signed):
    tenant = Tenant(gateway.cluster)
    bucket, attacker = create_selected_bucket(gateway, tenant), tenant.user() if is_signed else None
    make_public(gateway, tenant, bucket)
    for _ in range(200):
        objects = "".join(f"<Object><Key>{os.urandom(490).hex()}</Key></Object>" for _ in range(8))
        body = f"<Delete>{objects}</Delete>".encode()
        response = gateway.request(attacker, "POST", f"/{bucket}?delete", body=body)
        assert b"AccessDenied" in response.body, response
    for who in (tenant.root, None):
        check_recorded(gateway, tenant, who, bucket)
    tenant.user()


def wait_for_record(tenant, event: str, text: str) -> None:
    search = ["--at", "n1", "audit", "search", "--account", tenant.id, "--event", event]
    wait_until(lambda: text in tenant.cluster.tidegate(*search).stdout, f"{event} with {text}")


def test_anonymous_floods_do_not_hide_failed_sign_ins(gateway):
    victim, *others = [Tenant(gateway.cluster) for _ in range(4)]
    victim.iam.create_user(UserName="ada")
    victim.iam.create_login_profile(UserName="ada", Password=PASSWORD)
    for tenant in (victim, *others):
        bucket = gateway.create_bucket(tenant.root)
        for _ in range(40):
            assert gateway.request(None, "GET", f"/{bucket}/{os.urandom(400).hex()}").status == 403
        wait_for_record(tenant, "GetObject", bucket)
    assert not Browser(gateway.cluster).can_sign_in("ada", "wrong", account=victim.id)
    wait_for_record(victim, "ConsoleLogin", "user/ada")


def test_sign_ins_without_a_record_still_raise_an_alarm(gateway):
    tenant = Tenant(gateway.cluster)

    def fail(address: str, name: str) -> None:
        Browser(gateway.cluster, address=address).sign_in(name, "wrong", account=tenant.id)

    # This exhausts the daily budget for unknown names.
    for number in range(90):
        fail(f"127.0.1.{number + 1}", "flood")
    for number in range(10):
        fail(f"127.0.2.{number + 1}", f"guess{number}")
    wait_for_record(tenant, "CredentialSpraying", "127.0.2.0/24")


def test_look_ups_for_anonymous_clients_cost_the_owner_nothing(gateway):
    tenant = Tenant(gateway.cluster)
    bucket = gateway.create_bucket(tenant.root)
    make_public(gateway, tenant, bucket)
    wrong = {"x-amz-expected-bucket-owner": "000000000001"}
    for _ in range(3_000):
        assert gateway.request(None, "GET", f"/{bucket}/key", wrong).status == 403
    assert gateway.request(tenant.root, "GET", f"/{bucket}?policy").status == 200
    gateway.create_bucket(tenant.root)


@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_gateway_key_cannot_charge_the_account_that_it_names(gateway, is_accepted):
    tenant, connection = Tenant(gateway.cluster), Connection(gateway.cluster)
    thief = connection.caller(Key(*gateway.user.keys))
    queue = {"arn": f"arn:aws:sqs:us-east-1:{tenant.id}:jobs", "account_id": tenant.id}
    found = connection.operator.call_ok("ResourceService/AdoptResource", **queue)["resource"]
    claim = queue | {"claim_id": found["claim_id"]}
    put = {"policy": policy({"Principal": "*", "Action": "sqs:*"})}
    rejected = [
        ("PutResourcePolicy", put | {"validate_only": True}, "ok"),
        ("PutResourcePolicy", put, "ACCESS_DENIED"),
        ("ReleaseResource", {"claim_id": "other", "only_if_pending": True}, "NO_SUCH_ENTITY"),
    ]
    calls = [("ActivateResource", {}, "ok")] * 1_300 if is_accepted else rejected * 300
    for method, request, code in calls:
        assert thief.call(f"ResourceService/{method}", claim | request).code == code

    gateway.create_bucket(tenant.root)
    search = ["audit", "search", "--denied", "--principal", gateway.user.name]
    if not is_accepted:
        wait_until(
            lambda: "PutResourcePolicy" in gateway.cluster.tidegate(*search).stdout, "a denial"
        )


@pytest.mark.parametrize("attacker", ["tenant", "thief of its key"])
def test_nobody_can_throttle_the_gateway(gateway, attacker):
    tenant, victim = Tenant(gateway.cluster), Tenant(gateway.cluster)
    with running_gateway(gateway.cluster, gateway.store) as own:
        target = f"/{own.create_bucket(tenant.root)}?policy"
        # A node rejects this write before it looks at the client's request.
        padded = b" " * 140_000 + policy({"Principal": "*", "Action": "s3:*"}).encode()
        thief = Connection(own.cluster).caller(Key(*own.user.keys))
        for _ in range(1_100):
            if attacker == "tenant":
                assert own.request(tenant.root, "PUT", target, body=padded).status == 400
            else:
                thief.call("IamService/GetUser", {"UserName": "x" * 64})
        own.create_bucket(victim.root)


def test_padding_hides_no_key_of_a_selected_batch(gateway):
    tenant = Tenant(gateway.cluster)
    bucket = create_selected_bucket(gateway, tenant)
    card = f"arn:aws:s3:::{bucket}/card"
    user = tenant.user({"Action": "s3:DeleteObject", "Resource": f"{card}*"})
    keys = [f"{prefix}-{n}" for prefix in ("denied", "card") for n in range(8)] + ["card"]
    objects = {"Objects": [{"Key": key} for key in keys]}
    gateway.client("s3", user).delete_objects(Bucket=bucket, Delete=objects)
    search = ["audit", "search", "--account", tenant.id, "--decisions", "--event", "DeleteObjects"]

    def find():
        found = json.loads(gateway.cluster.tidegate(*search, "-o", "json").stdout)["Records"]
        return len(found) == 3 and found

    allowed = [event for event in wait_until(find, "the records") if "errorCode" not in event]
    deleted = {resource["ARN"] for event in allowed for resource in event["resources"]}
    assert card in deleted and len(deleted) == 9


def test_a_change_does_not_hide_a_selected_read(gateway):
    owner, reader = Tenant(gateway.cluster), Tenant(gateway.cluster)
    bucket, archive = create_selected_bucket(gateway, owner), io.BytesIO()
    zipfile.ZipFile(archive, "w").close()
    gateway.request(owner.root, "PUT", f"/{bucket}/code", body=archive.getvalue())
    make_public(gateway, owner, bucket)
    gateway.client("lambda", reader.root).create_function(
        FunctionName="copy",
        Runtime="python3.12",
        Role=reader.role(service="lambda.amazonaws.com"),
        Handler="main.run",
        Code={"S3Bucket": bucket, "S3Key": "code"},
    )
    search = ["audit", "search", "--account", owner.id, "--decisions", "--event", "CreateFunction"]
    wait_until(lambda: bucket in gateway.cluster.tidegate(*search).stdout, "the owner's record")


def test_a_gateway_key_cannot_forge_an_alarm(gateway):
    tenant = Tenant(gateway.cluster)
    bucket = create_selected_bucket(gateway, tenant)
    make_public(gateway, tenant, bucket)
    thief = Connection(gateway.cluster).caller(Key(*gateway.user.keys))
    for operation in ("PasswordRecoveryCompleted", "LiftQuarantine"):
        thief.call_ok(
            "GatewayService/AuthorizeSignedRequest",
            anonymous=True,
            permissions=[{"action": "s3:GetObject", "resource": f"arn:aws:s3:::{bucket}/card"}],
            client_request={"operation": operation, "source_ip": "192.0.2.1"},
        )
    # An alarm would follow its cause in the next block.
    for _ in range(2):
        check_recorded(gateway, tenant, tenant.root, bucket)
    search = ["audit", "search", "--account", tenant.id, "--event", "Alarm", "-o", "json"]
    alarms = gateway.cluster.tidegate(*search).stdout
    assert "RootRecovery" not in alarms and "Quarantine" not in alarms


def test_selected_request_fails_if_it_cannot_be_recorded(gateway):
    busy, owner = Tenant(gateway.cluster), Tenant(gateway.cluster)
    own, other = (create_selected_bucket(gateway, tenant) for tenant in (busy, owner))
    unselected = gateway.create_bucket(busy.root)
    # One user's daily budget is smaller than the share.
    users = [busy.user({"Action": "iam:*"}) for _ in range(2)]
    fill_share(busy, *(gateway.cluster.client("iam", keys=user.keys) for user in users))

    # A share's limit varies with the size of the log. Allowed reads use up any room that it gains.
    def is_read_rejected() -> bool:
        response = gateway.request(busy.root, "GET", f"/{own}/card")
        return response.status == 503 and b"share of the audit log" in response.body

    wait_until(is_read_rejected, "the share has no room for a read")
    assert gateway.request(busy.root, "GET", f"/{other}/card").status == 403
    assert gateway.request(busy.root, "GET", f"/{unselected}").status == 200
    check_recorded(gateway, owner, owner.root, other)
    args = ["--at", "n1", "authorize", "s3:GetObject", f"arn:aws:s3:::{own}/card"]
    profile = gateway.folder / "busy.toml"
    profile.touch(0o600)
    text = gateway.profile.read_text().replace(gateway.user.key_id, busy.root.key_id)
    profile.write_text(text.replace(gateway.user.secret, busy.root.secret))

    def is_decision_rejected() -> bool:
        result = gateway.cluster.tidegate("--profile", profile, *args, code=None)
        return result.returncode and "share of the audit log" in result.stdout + result.stderr

    wait_until(is_decision_rejected, "the share has no room for a decision")


def test_alarm_mode_serves_the_request_and_reports_the_loss(tidegate, stores):
    with small_log(tidegate, stores("moto"), 'on_failure = "alarm"\n') as gateway:
        busy = Tenant(gateway.cluster)
        bucket = create_selected_bucket(gateway, busy)
        users = [busy.user({"Action": "iam:*"}) for _ in range(2)]
        fill_share(busy, *(gateway.cluster.client("iam", keys=user.keys) for user in users))
        assert gateway.request(busy.root, "GET", f"/{bucket}/card").status == 200
        search = ["--at", "n1", "audit", "search", "--account", busy.id, "--decisions"]
        assert "may have been lost" in gateway.cluster.tidegate(*search, code=None).stderr
