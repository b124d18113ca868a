"""The maximum key age, and controls that take effect as time passes.

The tests move the clock, so they have their own cluster. The last one replaces the operator's key.
"""

import base64

import pytest
import requests
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.aws import assert_error
from support.callers import Connection, Key
from support.cluster import ACCOUNT, HOME_REGION, dev_cluster
from support.controlled_account import ENROLL, REASON, ControlledAccount
from support.gateway import Identity, running_gateway, running_store
from support.login_client import LoginClient
from support.sign_in import NEW_PASSWORD, Browser, ConsoleCluster, totp
from support.wait import wait_until

HOUR = 3600
DAY = 24 * HOUR
TOO_OLD = "maximum key age"


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, args=["--in-memory"]) as started:
        yield started


def review_token(account: ControlledAccount, keys) -> dict:
    """Returns the status of a Kubernetes token review."""
    url = "https://sts.invalid/?Action=GetCallerIdentity&Version=2011-06-15"
    request = AWSRequest("GET", url, {"x-k8s-aws-id": "prod"})
    SigV4QueryAuth(Credentials(*keys), "sts", HOME_REGION, expires=60).add_auth(request)
    token = "k8s-aws-v1." + base64.urlsafe_b64encode(request.url.encode()).decode().rstrip("=")
    body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"}
    return requests.post(
        f"{account.cluster.endpoint('n4')['aws']}/kubernetes/{account.id}/prod",
        json=body | {"spec": {"token": token}},
        verify=account.cluster.profile["ca"],
    ).json()["status"]


def errors(account: ControlledAccount, gateway, keys) -> dict[str, str]:
    """Uses a key on every path, and returns the error messages. A success has an empty one."""
    cluster, found = account.cluster, {}
    for node in ("n1", "n4"):
        caller = account.connection.at(node).caller(Key(*keys))
        found[f"aws at {node}"] = caller.call("sts GetCallerIdentity").message
        found[f"grpc at {node}"] = caller.call("IamService/ListUsers").message
        found[f"write at {node}"] = caller.call(
            "iam TagUser", {"UserName": "old", "Tags": [{"Key": "k", "Value": "v"}]}
        ).message
    url = cluster.client("sts", keys=keys).generate_presigned_url("get_caller_identity")
    response = requests.post(url, verify=cluster.profile["ca"])
    found["presigned"] = "" if response.ok else response.text
    found["kubernetes"] = review_token(account, keys).get("error", "")
    who = Identity(*keys)
    url = gateway.client("s3", who).generate_presigned_url("list_buckets")
    for name, response in [
        ("gateway", gateway.request(who, "GET", "/")),
        ("presigned at the gateway", gateway.request(None, "GET", url)),
    ]:
        found[name] = "" if response.status == 200 else response.body.decode()
    return found


def test_an_old_key_is_rejected_on_every_path(cluster):
    account = ControlledAccount(cluster)
    old, exempt = (account.create_key(account.create_user(name)) for name in ("old", "exempt"))
    account.grant_exception("key-age", "exempt", days=32)
    account.set_controls(key_age_days_max=30)
    with running_store("moto") as store, running_gateway(cluster, store) as gateway:
        cluster.advance_clock(30 * DAY - HOUR)
        new = account.create_key("old")
        assert not any(errors(account, gateway, old).values())
        cluster.advance_clock(HOUR)
        for path, message in errors(account, gateway, old).items():
            assert TOO_OLD in message, (path, message)

    shown = Browser(cluster).signed_in("old", account=account.id).send("/")
    assert "Expired, unless" in shown.text and "Expires 20" in shown.text

    def sts(keys):
        return cluster.client("sts", path="/strong", keys=keys).get_caller_identity

    assert TOO_OLD in assert_error("ExpiredToken", 403, sts(account.keys))
    sts(new)()
    sts(exempt)()
    cluster.advance_clock(2 * DAY)
    assert_error("ExpiredToken", 403, sts(exempt))
    # Deactivating and reactivating a key does not renew it.
    iam = cluster.client("iam", path="/read-your-writes", keys=new)
    for status in ("Inactive", "Active"):
        iam.update_access_key(UserName="old", AccessKeyId=old[0], Status=status)
    assert_error("ExpiredToken", 403, sts(old))
    # Neither does removing the limit, until the key is activated again.
    update = {"key_age_days_max": 0}
    account.connection.caller(Key(*new)).call_ok("ControlService/SetControls", update=update)
    assert_error("InvalidClientTokenId", 403, sts(old))
    iam.update_access_key(UserName="old", AccessKeyId=old[0], Status="Active")
    sts(old)()


def test_a_single_factor_session_ends_with_its_exception(cluster):
    account = ControlledAccount(cluster)
    account.grant_exception("mfa", account.create_user("ada"), days=1)
    account.set_controls(require_mfa=True)
    cluster.advance_clock(DAY - 300)
    browser = Browser(cluster).signed_in("ada", account=account.id)
    assert browser.is_signed_in()
    cluster.advance_clock(300)
    assert not browser.is_signed_in()
    assert account.begin("ada")[1].heading == ENROLL


def test_the_operator_recovers_after_every_key_has_expired(cluster):
    email = cluster.tidegate_json("account", "get", ACCOUNT)["account"]["email"]
    update = {"require_mfa": True, "require_root_reason": True, "key_age_days_max": 365}
    Connection(cluster).operator.call_ok("ControlService/SetControls", update=update)
    elapsed = cluster.clock_offset
    cluster.advance_clock(365 * DAY - elapsed - HOUR)
    # Only the operator's account can move the clock, so it needs a key that outlives the root key.
    root_keys = cluster.keys
    cluster.iam.create_user(UserName="clock")
    cluster.allow("clock", {"Action": "*", "Resource": "*"})
    key = cluster.iam.create_access_key(UserName="clock")["AccessKey"]
    profile = cluster.profile_path.read_text().replace(root_keys[0], key["AccessKeyId"])
    cluster.profile_path.write_text(profile.replace(root_keys[1], key["SecretAccessKey"]))
    wait_until(lambda: cluster.tidegate("whoami", code=None).returncode == 0, "the key works")
    cluster.advance_clock(HOUR)
    assert_error("ExpiredToken", 403, cluster.client("sts", keys=root_keys).get_caller_identity)

    expired = cluster.folder / "expired.toml"
    expired.write_text(profile.replace(key["AccessKeyId"], root_keys[0]))
    arguments = ["recover-root", ACCOUNT, "--recovery-key", cluster.data / "recovery.pem"]
    code = cluster.tidegate_json(*arguments, env={"TIDEGATE_PROFILE": str(expired)})["code"]
    cluster.advance_clock(DAY)
    browser = Browser(cluster)
    browser.send("/signin")
    form = {"account": ACCOUNT, "code": code, "new": NEW_PASSWORD, "again": NEW_PASSWORD}
    assert browser.send("/signin/recover", form).location.startswith("/signin")
    page = browser.sign_in(email, NEW_PASSWORD)
    assert page.heading == ENROLL
    code = totp(page.codes[0], cluster.now())
    page = browser.send("/signin/enroll", page.hidden | {"code": code})
    assert page.heading == REASON
    assert browser.send("/signin/reason", page.hidden | {"reason": "expired key"}).status == 303
    created = LoginClient(browser).login().client("iam").create_access_key()["AccessKey"]
    identity = cluster.client_for("sts", created, path="/strong").get_caller_identity()
    assert identity["Arn"] == f"arn:aws:iam::{ACCOUNT}:root"
    cluster.wait_for_record("ConsoleLogin", "expired key")
