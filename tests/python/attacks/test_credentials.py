"""Escalation through access keys, passwords, MFA devices and presigned URLs."""

import concurrent.futures
import datetime
import ssl
import urllib.error
import urllib.parse
import urllib.request

import pytest
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.callers import Caller
from support.cluster import NODES
from support.escalation import ADMIN, EVERYTHING, SESSION_NAME, both_protocols, boto3_only
from support.pki import Pki

pytestmark = pytest.mark.replicated


WRONG_CODES = {"AuthenticationCode1": "000000", "AuthenticationCode2": "000001"}


class BackdatedSigner(SigV4QueryAuth):
    """Signs with a timestamp in the past."""

    def __init__(self, *args, ago: int, **kwargs):
        super().__init__(*args, **kwargs)
        self.at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=ago)

    def _modify_request_before_signing(self, request):
        request.context["timestamp"] = self.at.strftime("%Y%m%dT%H%M%SZ")
        super()._modify_request_before_signing(request)


def presign(caller: Caller, action: str, ago: int = 0, seconds: int = 900) -> str:
    """Returns a presigned STS URL."""
    parameters = {"Action": action, "Version": "2011-06-15"}
    request = AWSRequest("GET", f"{caller.client('sts').meta.endpoint_url}/", params=parameters)
    signer = BackdatedSigner(
        Credentials(caller.key.id, caller.key.secret),
        "sts",
        "eu-central-1",
        expires=seconds,
        ago=ago,
    )
    signer.add_auth(request)
    return request.prepare().url


def http_status(env, url: str, body: str | None = None, method: str = "GET") -> int:
    """Requests the URL and returns the HTTP status."""
    trust = ssl.create_default_context(cafile=env.cluster.profile["ca"])
    request = urllib.request.Request(url, data=body and body.encode(), method=method)
    try:
        return urllib.request.urlopen(request, context=trust, timeout=90).status
    except urllib.error.HTTPError as error:
        return error.code


@both_protocols
def test_self_service_policy_covers_only_own_credentials(env):
    """The usual policy for managing one's own credentials gives access to no others."""
    actions = [
        "iam:*AccessKey*",
        "iam:*LoginProfile",
        "iam:*SSHPublicKey*",
        "iam:*SigningCertificate*",
        "iam:*ServiceSpecificCredential*",
    ]
    eve, boss = env.user(), env.user(EVERYTHING)
    env.set_policy(
        eve, {"Action": actions, "Resource": "arn:aws:iam::*:user/staff/${aws:username}"}
    )
    password = {"Password": "Passw0rd!x"}
    for name in (boss.name, boss.name.swapcase()):
        env.assert_denied(eve, "CreateAccessKey", UserName=name)
        env.assert_denied(eve, "ListAccessKeys", UserName=name)
        env.assert_denied(eve, "CreateLoginProfile", UserName=name, **password)
        env.assert_denied(
            eve, "UpdateAccessKey", UserName=name, AccessKeyId=boss.key.id, Status="Inactive"
        )
    env.as_root("CreateLoginProfile", UserName=boss.name, **password)
    env.assert_denied(eve, "UpdateLoginProfile", UserName=boss.name.swapcase(), **password)
    env.assert_denied(eve, "DeleteLoginProfile", UserName=boss.name)
    # The caller's own name with another user's key.
    for operation, extra in (("UpdateAccessKey", {"Status": "Inactive"}), ("DeleteAccessKey", {})):
        env.assert_denied(
            eve, operation, or_invalid=True, UserName=eve.name, AccessKeyId=boss.key.id, **extra
        )
        env.assert_denied(eve, operation, or_invalid=True, AccessKeyId=boss.key.id, **extra)
    service = env.as_root(
        "CreateServiceSpecificCredential",
        UserName=boss.name,
        ServiceName="codecommit.amazonaws.com",
    )
    credential_id = service["ServiceSpecificCredential"]["ServiceSpecificCredentialId"]
    one = {"ServiceSpecificCredentialId": credential_id}
    for operation in ("ResetServiceSpecificCredential", "DeleteServiceSpecificCredential"):
        env.assert_denied(eve, operation, or_invalid=True, UserName=eve.name, **one)
        env.assert_denied(eve, operation, or_invalid=True, **one)
    env.assert_allowed(boss, "ListUsers")
    env.assert_allowed(eve, "CreateAccessKey", UserName=eve.name)
    env.assert_allowed(eve, "CreateLoginProfile", UserName=eve.name, **password)


@both_protocols
def test_omitted_user_name_never_means_root(env):
    """A role session that omits the user name does not act on the root user."""
    role = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve = env.user({"Action": "sts:AssumeRole"})
    session = env.session(
        env.assert_allowed(
            eve, "AssumeRole", RoleArn=env.arn(f"role/ops/{role}"), RoleSessionName="work"
        )
    )
    keys = {"AccessKeyId": env.root.key.id}
    accepted = []
    for operation, extra in (
        ("UploadSigningCertificate", {"CertificateBody": Pki().own_pem}),
        ("CreateAccessKey", {}),
        ("CreateLoginProfile", {"Password": "Passw0rd!x"}),
        ("UpdateAccessKey", {**keys, "Status": "Active"}),
        ("GetUser", {}),
        ("ListAccessKeys", {}),
        ("ListMFADevices", {}),
        ("ListSigningCertificates", {}),
        ("ListSSHPublicKeys", {}),
        ("ListServiceSpecificCredentials", {}),
    ):
        if env.call(session, operation, **extra).ok:
            accepted.append(operation)
    assert not accepted, f"applied to the root user: {' '.join(accepted)}"


@both_protocols
def test_admin_cannot_create_root_credentials(env):
    """An administrator cannot create credentials for the root user under any name."""
    boss = env.user(EVERYTHING)
    for name in ("root", "ROOT", "<root_account>", "operator", env.account, env.arn("root")):
        for operation, extra in (
            ("CreateAccessKey", {}),
            ("CreateLoginProfile", {"Password": "Passw0rd!x"}),
        ):
            response = env.call(boss, operation, UserName=name, **extra)
            assert not response.ok, f"{operation} for {name}: {response}"


@both_protocols
def test_other_users_cannot_guess_or_lock_mfa_device(env):
    """Wrong codes from other users neither count toward a device's limit nor grant access."""
    boss, serial, code = env.user_with_mfa()
    eve = env.user()
    own = ["iam:EnableMFADevice", "iam:ResyncMFADevice", "iam:DeactivateMFADevice"]
    env.set_policy(eve, {"Action": own, "Resource": eve.arn}, {"Action": "sts:AssumeRole"})
    role = {"RoleArn": env.arn(f"role/ops/{env.role('Guarded', trusted='root')}"), **SESSION_NAME}
    one = {"SerialNumber": serial}
    for _ in range(6):
        for name in (boss.name, boss.name.swapcase()):
            env.assert_denied(eve, "EnableMFADevice", UserName=name, **one, **WRONG_CODES)
            env.assert_denied(eve, "ResyncMFADevice", UserName=name, **one, **WRONG_CODES)
        env.assert_denied(eve, "GetSessionToken", **one, TokenCode="000000")
        env.assert_denied(eve, "AssumeRole", **role, **one, TokenCode="000000")
    env.assert_denied(eve, "DeactivateMFADevice", UserName=boss.name.swapcase(), **one)
    env.assert_denied(eve, "DeactivateMFADevice", or_invalid=True, UserName=eve.name, **one)
    env.assert_denied(eve, "DeleteVirtualMFADevice", **one)
    env.assert_allowed(boss, "GetSessionToken", **one, TokenCode=code())
    # The owner's own attempts are limited.
    responses = [
        env.call(boss, "GetSessionToken", **one, TokenCode="000000").code for _ in range(7)
    ]
    assert responses[-1] != "AccessDenied", f"attempts are not limited: {responses}"


@both_protocols
def test_enabling_a_device_in_use_does_not_lock_it(env):
    """Attempts to enable another user's device for oneself do not use up its attempts."""
    boss, serial, code = env.user_with_mfa()
    eve = env.user()
    env.set_policy(
        eve, {"Action": ["iam:EnableMFADevice", "iam:ResyncMFADevice"], "Resource": eve.arn}
    )
    for _ in range(3):
        for operation in ("EnableMFADevice", "ResyncMFADevice"):
            env.call(eve, operation, UserName=eve.name, SerialNumber=serial, **WRONG_CODES)
    env.assert_allowed(boss, "GetSessionToken", SerialNumber=serial, TokenCode=code())


@boto3_only
def test_mfa_code_is_accepted_once_across_nodes(env):
    """A code is accepted once, even if all five nodes receive it at the same time."""
    user, serial, next_code = env.user_with_mfa()
    callers = [env.connection.at(node).caller(user.key) for node in NODES]
    for caller in callers:
        # Also opens the connection, so that the requests below arrive together.
        caller.call_ok("sts GetCallerIdentity")
    request = {"SerialNumber": serial, "TokenCode": next_code()}
    with concurrent.futures.ThreadPoolExecutor(len(callers)) as pool:
        responses = list(
            pool.map(lambda caller: caller.call("sts GetSessionToken", request), callers)
        )
    assert sum(response.ok for response in responses) == 1, responses


@boto3_only
def test_presigned_url_expires_after_15_minutes(env):
    """A presigned IAM or STS request expires early, even if it specifies a longer lifetime."""
    eve = env.user()
    env.assert_allowed(eve, "GetCallerIdentity")
    assert http_status(env, presign(eve, "GetSessionToken")) == 200
    assert http_status(env, presign(eve, "GetSessionToken", ago=6 * 86_400, seconds=604_800)) == 400


@boto3_only
def test_presigned_url_cannot_be_repurposed(env):
    """A presigned GetCallerIdentity request cannot be turned into any other request."""
    boss = env.user(EVERYTHING)
    env.assert_allowed(boss, "GetCallerIdentity")
    url = presign(boss, "GetCallerIdentity")
    assert http_status(env, url) == 200
    new = urllib.parse.urlencode(
        {"Action": "CreateUser", "Version": "2010-05-08", "UserName": env.unique("Mallory")}
    )
    other = url.replace("GetCallerIdentity", "GetSessionToken")
    for changed in (
        (url, new),
        (f"{url}&{new}",),
        (other,),
        (f"{url}&DurationSeconds=900",),
        (url, None, "POST"),
    ):
        assert http_status(env, *changed) == 403, changed
