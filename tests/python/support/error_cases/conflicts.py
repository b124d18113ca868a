"""Errors that depend on existing state: credentials, duplicate names, dependents and MFA."""

import types

from support.aws import (
    READ_POLICY_JSON,
    TRUST,
    one_time_code,
)
from support.cluster import ACCOUNT
from support.error_cases.account import (
    DUPLICATE_MESSAGE,
    DUPLICATE_TAGS,
    LINKED_ROLE,
    METADATA,
    MISSING,
    POLICY,
    TAG,
    THIRTY_MORE_TAGS,
    THIRTY_TAGS,
    TOO_MANY_TAGS,
    Account,
    Late,
)
from support.tools import REPOSITORY

EXPIRED = (REPOSITORY / "tests/python/aws_api/expired.pem").read_text()


def set_up_credentials(account: Account):
    account.iam.upload_ssh_public_key(UserName="u", SSHPublicKeyBody=account.pki.ssh)
    account.iam.upload_signing_certificate(UserName="u", CertificateBody=account.pki.own_pem)
    account.iam.create_login_profile(UserName="u", Password="Passw0rd!x")
    account.user_with_password = account.user_client("iam", "u", "iam:ChangePassword")
    account.user_without_password = account.user_client("iam", "v", "iam:ChangePassword")


def invalid_credentials():
    short = "ssh-rsa " + "AAAAB3NzaC1yc2EAAAADAQABAAAAgQ" + "C" * 100
    yield (
        "UploadSSHPublicKey",
        "InvalidPublicKey",
        "malformed",
        {"UserName": "u", "SSHPublicKeyBody": short},
    )
    yield (
        "UploadSSHPublicKey",
        "UnrecognizedPublicKeyEncoding",
        "neither in ssh-rsa nor in PEM",
        {"UserName": "u", "SSHPublicKeyBody": "x"},
    )
    yield (
        "UploadSSHPublicKey",
        "DuplicateSSHPublicKey",
        "already associated",
        {"UserName": "u", "SSHPublicKeyBody": Late("pki.ssh")},
    )
    server = {
        "ServerCertificateName": "x",
        "CertificateBody": Late("pki.own_pem"),
        "PrivateKey": Late("pki.own_key"),
    }
    yield (
        "UploadServerCertificate",
        "MalformedCertificate",
        "Unable to parse certificate",
        {**server, "CertificateBody": "x"},
    )
    yield (
        "UploadServerCertificate",
        "KeyPairMismatch",
        "doesn't match",
        {**server, "PrivateKey": Late("pki.ca_key")},
    )
    yield (
        "UploadSigningCertificate",
        "MalformedCertificate",
        "Certificate x is malformed.",
        {"UserName": "u", "CertificateBody": "x"},
    )
    yield (
        "UploadSigningCertificate",
        "InvalidCertificate",
        "expired on",
        {"UserName": "u", "CertificateBody": EXPIRED},
    )
    yield (
        "UploadSigningCertificate",
        "DuplicateCertificate",
        "already associated",
        {"UserName": "v", "CertificateBody": Late("pki.own_pem")},
    )
    yield (
        "CreateLoginProfile",
        "PasswordPolicyViolation",
        "minimum length",
        {"UserName": "v", "Password": "short"},
    )
    yield (
        "UpdateLoginProfile",
        "PasswordPolicyViolation",
        "minimum length",
        {"UserName": "u", "Password": "short"},
    )
    yield (
        "CreateLoginProfile",
        "EntityAlreadyExists",
        "already exists",
        {"UserName": "u", "Password": "Passw0rd!x"},
    )
    change = {"OldPassword": "Passw0rd!x", "NewPassword": "Passw0rd!y"}
    yield "ChangePassword", "InvalidUserType", "", change
    yield "ChangePassword", "NoSuchEntity", "cannot be found", change, "user_without_password"
    yield (
        "ChangePassword",
        "PasswordPolicyViolation",
        "minimum length",
        {**change, "NewPassword": "short"},
        "user_with_password",
    )


def set_up_duplicates(account: Account):
    pair = {"CertificateBody": account.pki.own_pem, "PrivateKey": account.pki.own_key}
    account.iam.upload_server_certificate(ServerCertificateName="d", **pair)
    account.outsider.create_account_alias(AccountAlias="errors-outsider")


def duplicate_names():
    yield "CreateUser", "EntityAlreadyExists", "User with name u already exists.", {"UserName": "U"}
    yield (
        "CreateGroup",
        "EntityAlreadyExists",
        "Group with name g already exists.",
        {"GroupName": "G"},
    )
    yield (
        "CreateRole",
        "EntityAlreadyExists",
        "Role with name r already exists.",
        {"RoleName": "R", "AssumeRolePolicyDocument": TRUST},
    )
    yield (
        "CreatePolicy",
        "EntityAlreadyExists",
        "A policy called P already exists.",
        {"PolicyName": "P", "PolicyDocument": READ_POLICY_JSON},
    )
    yield (
        "CreateInstanceProfile",
        "EntityAlreadyExists",
        "already exists",
        {"InstanceProfileName": "I"},
    )
    yield (
        "CreateOpenIDConnectProvider",
        "EntityAlreadyExists",
        "already exists",
        {"Url": "https://idp.example.com"},
    )
    yield (
        "CreateSAMLProvider",
        "EntityAlreadyExists",
        "already exists",
        {"Name": "s", "SAMLMetadataDocument": METADATA},
    )
    yield (
        "UpdateUser",
        "EntityAlreadyExists",
        "already exists",
        {"UserName": "u", "NewUserName": "v"},
    )
    yield (
        "UpdateGroup",
        "EntityAlreadyExists",
        "already exists",
        {"GroupName": "g", "NewGroupName": "h"},
    )
    certificate = {
        "ServerCertificateName": "C",
        "CertificateBody": Late("pki.own_pem"),
        "PrivateKey": Late("pki.own_key"),
    }
    yield "UploadServerCertificate", "EntityAlreadyExists", "already exists", certificate
    yield (
        "UpdateServerCertificate",
        "EntityAlreadyExists",
        "already exists",
        {"ServerCertificateName": "d", "NewServerCertificateName": "c"},
    )
    yield (
        "CreateAccountAlias",
        "EntityAlreadyExists",
        "already exists",
        {"AccountAlias": "errors-outsider"},
    )


def set_up_dependents(account: Account):
    account.iam.add_user_to_group(GroupName="g", UserName="u")
    account.iam.add_role_to_instance_profile(InstanceProfileName="i", RoleName="r")
    account.iam.attach_user_policy(UserName="u", PolicyArn=POLICY)


def entities_in_use():
    yield "DeleteGroup", "DeleteConflict", "must remove users from group first", {"GroupName": "g"}
    yield "DeleteUser", "DeleteConflict", "must detach all policies first", {"UserName": "u"}
    yield (
        "DeleteRole",
        "DeleteConflict",
        "must remove roles from instance profile first",
        {"RoleName": "r"},
    )
    yield (
        "DeleteInstanceProfile",
        "DeleteConflict",
        "must remove roles from instance profile first",
        {"InstanceProfileName": "i"},
    )
    yield "DeletePolicy", "DeleteConflict", "attached to entities", {"PolicyArn": POLICY}
    yield (
        "DeletePolicyVersion",
        "DeleteConflict",
        "default version",
        {"PolicyArn": POLICY, "VersionId": "v1"},
    )
    linked = {"RoleName": LINKED_ROLE}
    for operation, parameters in {
        "AddRoleToInstanceProfile": {"InstanceProfileName": "i"},
        "AttachRolePolicy": {"PolicyArn": POLICY},
        "DeleteRole": {},
        "DeleteRolePermissionsBoundary": {},
        "DeleteRolePolicy": {"PolicyName": "x"},
        "DetachRolePolicy": {"PolicyArn": POLICY},
        "PutRolePermissionsBoundary": {"PermissionsBoundary": POLICY},
        "PutRolePolicy": {"PolicyName": "x", "PolicyDocument": READ_POLICY_JSON},
        "UpdateAssumeRolePolicy": {"PolicyDocument": TRUST},
        "UpdateRole": {"MaxSessionDuration": 7200},
    }.items():
        yield operation, "UnmodifiableEntity", "only modifiable by AWS", {**linked, **parameters}


def set_up_mfa(account: Account):
    """Enables the devices d0 to d7 for user `u`, and leaves d8 unassigned."""
    iam = account.iam
    account.cluster.tidegate("cluster", "set-clock", "--freeze", "--wait=all")
    step = int(iam.create_user(UserName="clock")["User"]["CreateDate"].timestamp()) // 30
    for n in range(9):
        device = iam.create_virtual_mfa_device(VirtualMFADeviceName=f"d{n}")["VirtualMFADevice"]
        codes = [one_time_code(device["Base32StringSeed"], step + i) for i in (-1, 0, 1)]
        if n == 0:
            iam.tag_mfa_device(SerialNumber=device["SerialNumber"], Tags=THIRTY_TAGS)
            account.d0 = types.SimpleNamespace(first=codes[1], second=codes[2])
        if n == 8:
            account.d8 = types.SimpleNamespace(first=codes[0], second=codes[1])
        else:
            iam.enable_mfa_device(
                UserName="u",
                SerialNumber=device["SerialNumber"],
                AuthenticationCode1=codes[0],
                AuthenticationCode2=codes[1],
            )


def mfa_devices():
    none = {"SerialNumber": f"arn:aws:iam::{ACCOUNT}:mfa/{MISSING}"}
    codes = {"AuthenticationCode1": "000000", "AuthenticationCode2": "000001"}
    missing_device = "does not exist"
    for operation, parameters in {
        "DeactivateMFADevice": {"UserName": "u"},
        "DeleteVirtualMFADevice": {},
        "EnableMFADevice": {"UserName": "u", **codes},
        "GetMFADevice": {},
        "ListMFADeviceTags": {},
        "ResyncMFADevice": {"UserName": "u", **codes},
        "TagMFADevice": {"Tags": [TAG]},
        "UntagMFADevice": {"TagKeys": ["a"]},
    }.items():
        yield operation, "NoSuchEntity", missing_device, {**none, **parameters}
    first, spare = ({"SerialNumber": f"arn:aws:iam::{ACCOUNT}:mfa/{name}"} for name in ("d0", "d8"))
    yield (
        "CreateVirtualMFADevice",
        "EntityAlreadyExists",
        "already exists",
        {"VirtualMFADeviceName": "D0"},
    )
    yield (
        "CreateVirtualMFADevice",
        "InvalidInput",
        DUPLICATE_MESSAGE,
        {"VirtualMFADeviceName": "x", "Tags": DUPLICATE_TAGS},
    )
    yield "TagMFADevice", "InvalidInput", DUPLICATE_MESSAGE, {**first, "Tags": DUPLICATE_TAGS}
    yield "UntagMFADevice", "InvalidInput", "At least one tag", {**first, "TagKeys": []}
    yield "TagMFADevice", "LimitExceeded", TOO_MANY_TAGS, {**first, "Tags": THIRTY_MORE_TAGS}
    yield (
        "EnableMFADevice",
        "InvalidAuthenticationCode",
        "is not valid",
        {"UserName": "v", **spare, **codes},
    )

    def valid_codes(name: str) -> dict:
        return {
            "AuthenticationCode1": Late(f"{name}.first"),
            "AuthenticationCode2": Late(f"{name}.second"),
        }

    yield (
        "EnableMFADevice",
        "LimitExceeded",
        "MFADevicesPerUser: 8",
        {"UserName": "u", **spare, **valid_codes("d8")},
    )
    yield (
        "EnableMFADevice",
        "EntityAlreadyExists",
        "",
        {"UserName": "v", **first, **valid_codes("d0")},
    )
    yield (
        "ResyncMFADevice",
        "InvalidAuthenticationCode",
        "is not valid",
        {"UserName": "u", **first, **codes},
    )
    yield "DeleteVirtualMFADevice", "DeleteConflict", "", first
