"""The Storage page, and single sign-on with a provider that sends groups only on request."""

import contextlib
import html
import json
import re

import pytest

from support.aws import error_code
from support.callers import Connection, trust_policy
from support.cluster import ACCOUNT
from support.console import Console
from support.controlled_account import ControlledAccount
from support.gateway import Identity, unique
from support.login_client import LoginClient, session_client
from support.sign_in import Browser, policy, totp
from support.storage import Provider, snippets, storage_gateway
from support.wait import wait_until

MANAGED = "arn:aws:iam::aws:policy/"
UNKNOWN = "You may have access to buckets that are not listed"
NONE = "on any whole bucket"


@pytest.fixture(scope="module")
def gateway(tidegate):
    with storage_gateway(tidegate) as gateway:
        yield gateway


@pytest.fixture(scope="module")
def cluster(gateway):
    return gateway.cluster


@pytest.fixture(scope="module")
def tenant(cluster):
    return ControlledAccount(cluster)


@pytest.fixture
def provider():
    with contextlib.closing(Provider()) as provider:
        yield provider


def arn(bucket: str) -> str:
    return f"arn:aws:s3:::{bucket}"


def user(cluster, *statements: dict) -> tuple[str, Browser]:
    name = cluster.create_user(unique("user"))
    if statements:
        cluster.allow(name, *statements)
    return name, Browser(cluster).signed_in(name)


def adopt(cluster, *buckets: str, account: str = ACCOUNT) -> None:
    operator = Connection(cluster).operator
    for bucket in buckets:
        operator.call_ok("ResourceService/AdoptResource", arn=arn(bucket), account_id=account)


def listed(browser: Browser) -> list[str]:
    """Returns the buckets on all pages."""
    names, address = [], ["/storage"]
    while address:
        section = browser.send(html.unescape(address[0])).text.split("<h2>Buckets</h2>")[1]
        section = section.split("</section>")[0]
        names += re.findall("<b>(.*?)</b>", section)
        address = re.findall(r'href="([^"]*)"[^>]*>Next page', section)
    return names


def save(browser: Browser, bucket: str, *statements: dict, **more):
    form = {"Action": "PutBucketPolicy", "PolicyDocument": policy(*statements)} | more
    return browser.send(f"/storage/policy?name={bucket}", form)


def wait_for_record(tenant, event: str, *texts: str) -> dict:
    """Waits for the record of a success. Those of earlier failures can arrive first."""

    def find():
        found = (record for record in tenant.records(event) if "errorCode" not in record)
        return next((r for r in found if all(text in json.dumps(r) for text in texts)), None)

    return wait_until(find, f"a record of {event} with {texts}")


def test_page_is_hidden_without_an_endpoint(shared_cluster):
    _, browser = user(shared_cluster)
    assert 'href="/storage"' not in browser.send("/").text
    assert "console.storage_url" in browser.send("/storage").text


def test_only_accessible_buckets_of_the_account_are_listed(cluster, tenant):
    own = [f"list-{n:02}" for n in range(28)]
    name, browser = user(cluster, {"Action": "s3:ListBucket", "Resource": arn("list-*")})
    me = {"Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/{name}"}, "Action": "s3:ListBucket"}
    adopt(cluster, *own, "private")
    adopt(cluster, "list-foreign", account=tenant.id)
    cluster.register_bucket(arn("granted"), me | {"Resource": arn("granted")})
    cluster.register_bucket(arn("list-no"), me | {"Effect": "Deny", "Resource": arn("list-no")})
    assert listed(browser) == ["granted", *own]
    assert "/storage/policy" not in browser.send("/storage").text
    assert listed(Browser(cluster).signed_in(tenant.email)) == ["list-foreign"]


def test_a_bucket_whose_top_level_is_denied_is_hidden(cluster):
    adopt(cluster, "no-top")
    allow = {"Action": "s3:ListBucket", "Resource": arn("no-top")}
    deny = allow | {"Effect": "Deny", "Condition": {"StringEquals": {"s3:prefix": ""}}}
    assert listed(user(cluster, allow, deny)[1]) == []


def test_unknown_is_not_shown_as_none(cluster):
    adopt(cluster, "tagged")
    name, browser = user(cluster)
    assert NONE in browser.send("/storage").text
    by_tag = {"StringEquals": {"aws:ResourceTag/team": "blue"}}
    cluster.allow(name, {"Action": "s3:ListBucket", "Resource": "*", "Condition": by_tag})
    text = browser.send("/storage").text
    assert UNKNOWN in text and NONE not in text and "tagged" not in text
    deny = {"Effect": "Deny", "Action": "s3:ListAllMyBuckets", "Resource": "*"}
    cluster.allow(name, {"Action": "s3:*", "Resource": "*"}, deny)
    text = browser.send("/storage").text
    assert "explicit deny" in text and NONE not in text and "tagged" not in text


def test_a_deny_with_an_unknown_key_is_not_waived(cluster):
    adopt(cluster, "old-tls")
    deny = {"Effect": "Deny", "Action": "s3:ListAllMyBuckets", "Resource": "*"}
    deny["Condition"] = {"NumericLessThan": {"s3:TlsVersion": "1.4"}}
    _, browser = user(cluster, {"Action": "s3:ListBucket", "Resource": arn("old-tls")}, deny)
    assert "old-tls" not in browser.send("/storage").text


def test_user_needs_mfa_to_create_a_key(gateway, cluster):
    bucket = gateway.create_bucket(Identity(*cluster.keys))
    name, browser = user(cluster, {"Action": "s3:ListBucket", "Resource": arn(bucket)})
    cluster.iam.attach_user_policy(UserName=name, PolicyArn=f"{MANAGED}TidegateConsoleUser")
    create = {"Action": "CreateAccessKey", "UserName": name}
    assert "not authorized" in browser.send("/storage", create).text
    page = browser.send("/me/app")
    seed = page.codes[0]
    browser.send("/me/app", page.hidden | {"code": totp(seed, cluster.now())})
    browser.signed_in(name, code=totp(seed, cluster.now() + 30))
    settings = snippets(browser.send("/storage", create))
    values = dict(re.findall(r"(\w+) = (.*)", settings["AWS CLI"]))
    key = Identity(values["aws_access_key_id"], values["aws_secret_access_key"])
    assert values["endpoint_url"] == gateway.url and key.secret in settings["rclone"]
    assert gateway.request(key, "GET", f"/{bucket}").status == 200


def test_service_accounts_are_marked_and_hide_no_key(cluster):
    name, browser = user(cluster, {"Action": "iam:ListAccessKeys", "Resource": "*"})
    own = cluster.iam.create_access_key(UserName=name)["AccessKey"]["AccessKeyId"]
    operator = Connection(cluster).operator
    # These fill IAM's default page, and sort before the user's own key.
    for number in range(100):
        operator.call_ok(
            "AccountService/ImportAccessKey",
            account_id=ACCOUNT,
            user_name=name,
            access_key_id=f"0-{number}",
            secret_access_key="throwaway",
            service_account=True,
            end_date=None if number else "2020-01-01T00:00:00Z",
        )
    text = browser.send("/storage").text
    assert own in text and text.index(own) < text.index("Service account")
    assert text.count("Service account without a policy") == 100 and text.count("Expired.") == 1


def test_policy_is_checked_and_recorded_as_at_a_gateway(gateway, cluster, tenant):
    root = Identity(*tenant.keys)
    bucket = gateway.create_bucket(root)
    browser = Browser(cluster).signed_in(tenant.email)
    grant = {"Action": "s3:ListBucket", "Resource": arn(bucket), "Principal": {"AWS": ACCOUNT}}
    s3 = gateway.client("s3", root)
    for invalid in (
        {"Principal": "*"},
        {"Resource": arn("other")},
        {"Action": "s3:Nothing"},
        {"Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/missing"}},
    ):
        page = save(browser, bucket, grant | invalid)
        assert not page.location and 'id="failure"' in page.text, invalid
        with pytest.raises(s3.exceptions.ClientError):
            s3.put_bucket_policy(Bucket=bucket, Policy=policy(grant | invalid))
    assert "has changed" in save(browser, bucket, grant, base="stale").text
    assert save(browser, bucket, grant).location.startswith("/storage?")
    assert gateway.request(Identity(*cluster.keys), "GET", f"/{bucket}").status == 200

    record = wait_for_record(tenant, "PutBucketPolicy", "s3:ListBucket", '"position"')
    assert record["eventSource"] == "s3.amazonaws.com"
    assert record["requestParameters"]["bucketName"] == bucket
    assert arn(bucket) in [resource["ARN"] for resource in record["resources"]]
    wait_for_record(tenant, "Alarm", "ExternalAccessGranted", bucket)

    # Only the root user can undo a policy that denies everything.
    deny = grant | {"Effect": "Deny", "Action": "s3:*", "Principal": "*"}
    assert save(browser, bucket, deny).location and save(browser, bucket, grant).location


def test_policy_needs_permission_on_an_own_bucket(cluster, tenant):
    adopt(cluster, "guarded")
    adopt(cluster, "elsewhere", account=tenant.id)
    grant = {"Action": "s3:ListBucket", "Resource": arn("guarded"), "Principal": {"AWS": ACCOUNT}}
    name, browser = user(cluster)
    assert browser.send("/storage/policy?name=guarded").status == 403
    with_mfa = {"Bool": {"aws:MultiFactorAuthPresent": "true"}}
    read = {"Action": "s3:GetBucketPolicy", "Resource": "*"}
    cluster.allow(name, read, {"Action": "s3:*", "Resource": "*", "Condition": with_mfa})
    assert not save(browser, "guarded", grant).location
    cluster.wait_for_record("PutBucketPolicy", "AccessDenied", name)

    cluster.allow(name, {"Action": "s3:*", "Resource": "*"})
    for other in ("elsewhere", "guarded/key", "missing"):
        assert "cannot be found" in save(browser, other, grant | {"Resource": arn(other)}).text
        assert browser.send(f"/storage/policy?name={other}").status == 404
    deny = grant | {"Effect": "Deny", "Action": "s3:PutBucketPolicy", "Principal": "*"}
    assert save(browser, "guarded", deny).location
    assert not save(browser, "guarded", grant).location
    assert "requires s3:PutBucketPolicy" in browser.send("/storage/policy?name=guarded").text


def test_scopes_and_claims(shared_cluster, provider):
    cluster = shared_cluster
    created = provider.enable(cluster, "dex")
    claims = {"email": "bo@example.com", "api_token": "hush", "address": {"city": "Kiel"}}
    claims |= dict.fromkeys(("api_key", "Credential", "jwt", "passwd"), "hush")
    padding = {f"claim{n}": "x" * 200 for n in range(12)}
    for subject, more in (("plain", {}), ("padded", padding)):
        page = provider.sign_in(
            Browser(cluster), ACCOUNT, "dex", ["staff"], sub=subject, **claims, **more
        )
        assert provider.scope == "openid"
        assert "no role in this account" in page.text and "bo@example.com" not in page.text
        record = cluster.wait_for_record("ConsoleLogin", "federatedClaims", subject)
        summary = record["additionalEventData"]["federatedClaims"]
        assert 'email=["bo@example.com"]' in summary and 'claims=["address"]' in summary
        assert len(summary) <= 1024 and all(name in summary for name in more)
        for hidden in ("groups", "hush", *provider.id_token.split(".")):
            assert hidden not in json.dumps(record)

    admin = Browser(cluster).signed_in(cluster.create_user(unique("admin"), "iam:*", "tidegate:*"))
    form = {"Action": "PutSignInProvider", "name": "dex", "arn": created, "client_id": "tide"}
    address = f"/provider?name={created}"
    for invalid in ("email,groups", 'a"b', "a\nb", "x" * 513):
        assert "Scopes must be" in admin.send(address, form | {"scopes": invalid}).text
    assert admin.send(address, form | {"scopes": "groups openid email groups"}).location
    assert "openid groups email" in admin.send(address).text
    assert provider.sign_in(Browser(cluster), ACCOUNT, "dex", ["staff"]).status == 303
    assert provider.scope == "openid groups email"


def test_user_with_200_groups_signs_in(shared_cluster, provider):
    provider.enable(shared_cluster, "entra", "--scopes", "groups")
    groups = [*(f"{n:036}" for n in range(199)), "staff"]
    assert provider.sign_in(Browser(shared_cluster), ACCOUNT, "entra", groups).status == 303


def test_federated_user_gets_only_temporary_credentials(gateway, cluster, provider):
    provider.enable(cluster, "okta", "--scopes", "groups")
    bucket, other = (gateway.create_bucket(Identity(*cluster.keys)) for _ in range(2))
    document = policy({"Action": "s3:ListBucket", "Resource": arn(bucket)})
    cluster.iam.put_role_policy(RoleName="okta", PolicyName="own", PolicyDocument=document)
    browser = Browser(cluster)
    provider.sign_in(browser, ACCOUNT, "okta", ["staff"])
    assert "does not allow aws login" in browser.send("/storage").text
    login = f"{MANAGED}SignInLocalDevelopmentAccess"
    cluster.iam.attach_role_policy(RoleName="okta", PolicyArn=login)
    page = browser.send("/storage")
    assert listed(browser) == [bucket] and "does not allow" not in page.text
    assert "Signing out does not end them" in page.text
    assert "CreateAccessKey" not in page.text and "aws login" in snippets(page)["Sign in"]

    token = LoginClient(browser).login().tokens["accessToken"]
    session = Identity(token["accessKeyId"], token["secretAccessKey"], token["sessionToken"])
    assert gateway.request(session, "GET", f"/{bucket}").status == 200
    assert gateway.request(session, "GET", f"/{other}").status == 403
    cluster.tidegate("sign-in", "delete-provider", "okta", "--wait")
    assert gateway.request(session, "GET", f"/{bucket}").status in (400, 403)


def test_deleting_the_role_of_a_sign_in_ends_the_roles_assumed_from_it(cluster, provider):
    iam, browser = cluster.iam, Browser(cluster)
    provider.enable(cluster, "gone", "--scopes", "groups")
    login = {"RoleName": "gone", "PolicyArn": f"{MANAGED}SignInLocalDevelopmentAccess"}
    iam.attach_role_policy(**login)
    trust = trust_policy({"AWS": f"arn:aws:iam::{ACCOUNT}:role/gone"}, "sts:AssumeRole")
    role = iam.create_role(RoleName="next", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    provider.sign_in(browser, ACCOUNT, "gone", ["staff"])
    sts = LoginClient(browser).login().client("sts")
    derived = session_client(cluster, sts.assume_role(RoleArn=role, RoleSessionName="derived"))
    iam.detach_role_policy(**login)
    derived.get_caller_identity()
    iam.delete_role(RoleName="gone")
    assert error_code(derived.get_caller_identity) == "InvalidClientTokenId"


def test_in_a_browser(cluster, chromium):
    bucket = "a" * 63
    adopt(cluster, bucket)
    name = cluster.create_user(unique("admin"), "s3:*", "iam:*")
    with Console(cluster, chromium, name) as console:
        console.follow("Storage")
        console.check_page("storage")
        console.follow("Policy")
        console.expect_text(f"Create bucket policy for {bucket}")
        console.check_page("bucket-policy")
        draft = console.page.get_by_label("Policy document")
        draft.fill(draft.input_value().replace("user/example", f"user/{name}"))
        console.submit("Save")
        console.submit("Create access key")
        console.expect_text("aws_secret_access_key")
        console.check_page("storage-key")
