"""Behavior, response members and messages from recordings of AWS in early 2026.

Each case is one recorded fact. The cases share a cluster, so each changes only its own entities.
"""

import csv
import json
import re

import pytest

from support.aws import READ_POLICY_JSON, TRUST, assert_error, current_step, one_time_code
from support.callers import trust_policy
from support.cluster import ACCOUNT
from support.identity_providers import SamlProvider
from support.wait import wait_until

ARN = f"arn:aws:iam::{ACCOUNT}"
POLICY = f"{ARN}:policy/reads"
NO_ARN = "twenty-characters-no-arn"
NO_USER = "The user with name none cannot be found."
MUST = "failed to satisfy constraint: Member must"
CODECOMMIT = "codecommit.amazonaws.com"
CASE_INSENSITIVE = "Duplicate tag keys found. Please note that Tag keys are case insensitive."
INVALID, MISSING = ("ValidationError", 400), ("NoSuchEntity", 404)
MALFORMED = ("MalformedPolicyDocument", 400)


def tags(**pairs: str) -> list[dict]:
    return [{"Key": key, "Value": value} for key, value in pairs.items()]


class Account:
    """Clients, and the entities that cases may read."""

    def __init__(self, cluster, pki):
        self.pki, self.metadata = pki, SamlProvider().metadata
        self.iam = iam = cluster.client("iam", path="/read-your-writes")
        iam.create_user(UserName="ada")
        iam.attach_user_policy(
            UserName="ada", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess"
        )
        self.sts = cluster.client_for("sts", iam.create_access_key(UserName="ada")["AccessKey"])
        self.cluster = cluster
        iam.create_group(GroupName="devs")
        iam.create_role(RoleName="reader", AssumeRolePolicyDocument=TRUST)
        self.resources = self.create_resources("reads")
        iam.attach_role_policy(RoleName="reader", PolicyArn=POLICY)
        iam.create_user(UserName="full", Tags=tags(**{f"k{n}": "" for n in range(50)}))

    def create_resources(self, name: str, **more) -> dict[str, dict]:
        """Creates one resource of each type whose tag keys are case-sensitive."""
        iam, key_pair = self.iam, {"CertificateBody": self.pki.own_pem}
        iam.create_policy(PolicyName=name, PolicyDocument=READ_POLICY_JSON, **more)
        iam.create_instance_profile(InstanceProfileName=name, **more)
        iam.create_open_id_connect_provider(Url=f"https://{name}", **more)
        iam.create_saml_provider(Name=name, SAMLMetadataDocument=self.metadata, **more)
        key_pair["PrivateKey"] = self.pki.own_key
        iam.upload_server_certificate(ServerCertificateName=name, **key_pair, **more)
        iam.create_virtual_mfa_device(VirtualMFADeviceName=name, **more)
        return {
            "policy": {"PolicyArn": f"{ARN}:policy/{name}"},
            "instance_profile": {"InstanceProfileName": name},
            "open_id_connect_provider": {"OpenIDConnectProviderArn": f"{ARN}:oidc-provider/{name}"},
            "saml_provider": {"SAMLProviderArn": f"{ARN}:saml-provider/{name}"},
            "server_certificate": {"ServerCertificateName": name},
            "mfa_device": {"SerialNumber": f"{ARN}:mfa/{name}"},
        }


@pytest.fixture(scope="module")
def account(memory_cluster, pki):
    return Account(memory_cluster, pki)


def reset_keeps_a_credential_inactive(a):
    created = a.iam.create_service_specific_credential(UserName="ada", ServiceName=CODECOMMIT)
    key = "ServiceSpecificCredentialId"
    which = {"UserName": "ada", key: created["ServiceSpecificCredential"][key]}
    for status in ("Inactive", "Active"):
        a.iam.update_service_specific_credential(**which, Status=status)
        reset = a.iam.reset_service_specific_credential(**which)["ServiceSpecificCredential"]
        listed = a.iam.list_service_specific_credentials(UserName="ada")
        assert reset["Status"] == listed["ServiceSpecificCredentials"][0]["Status"] == status


def tag_keys_are_distinct_except_on_users_and_roles(a):
    for kind, which in a.create_resources("cased", Tags=tags(Env="1", ENV="2")).items():
        tag, untag = getattr(a.iam, f"tag_{kind}"), getattr(a.iam, f"untag_{kind}")
        tag(**which, Tags=tags(env="3", Env="4"))
        untag(**which, TagKeys=["ENV", "eNV"])
        listing = getattr(a.iam, f"list_{kind}_tags")
        first = listing(**which, MaxItems=1)
        assert first["Tags"] + listing(**which, Marker=first["Marker"])["Tags"] == tags(
            Env="4", env="3"
        )
        message = assert_error("InvalidInput", 400, tag, **which, Tags=tags(a="1") * 2)
        assert message == "Duplicate tag keys found."
        tag(**which, Tags=tags(**{f"k{n}": "" for n in range(48)}))
        assert_error("LimitExceeded", 409, tag, **which, Tags=tags(ENV="5"))
    a.iam.create_user(UserName="cased", Tags=tags(Env="1"))
    a.iam.create_role(RoleName="cased", AssumeRolePolicyDocument=TRUST, Tags=tags(Env="1"))
    for kind in ("user", "role"):
        tag, which = getattr(a.iam, f"tag_{kind}"), {f"{kind.title()}Name": "cased"}
        tag(**which, Tags=tags(env="2"))
        assert getattr(a.iam, f"list_{kind}_tags")(**which)["Tags"] == tags(env="2")
        both = tags(a="1", A="2")
        assert assert_error("InvalidInput", 400, tag, **which, Tags=both) == CASE_INSENSITIVE


def removing_a_nonmember_from_a_group_succeeds(a):
    a.iam.remove_user_from_group(GroupName="devs", UserName="ada")


def an_mfa_path_can_have_empty_segments(a):
    created = a.iam.create_virtual_mfa_device(VirtualMFADeviceName="x", Path="/a//b/")
    assert created["VirtualMFADevice"]["SerialNumber"] == f"{ARN}:mfa/a//b/x"
    a.iam.delete_virtual_mfa_device(SerialNumber=f"{ARN}:mfa/a//b/x")


def a_policy_filter_matches_no_entity(a):
    for name, roles in (("Role", 1), ("LocalManagedPolicy", 0), ("AWSManagedPolicy", 0)):
        found = a.iam.list_entities_for_policy(PolicyArn=POLICY, EntityFilter=name)
        counts = [len(found[f"Policy{kind}"]) for kind in ("Users", "Groups", "Roles")]
        assert counts == [0, 0, roles]


def a_missing_user_is_reported_first(a):
    codes = {"AuthenticationCode1": "000000", "AuthenticationCode2": "000000"}
    create = a.iam.create_service_specific_credential
    for call, request in (
        (a.iam.enable_mfa_device, {"SerialNumber": f"{ARN}:mfa/none", **codes}),
        (a.iam.enable_mfa_device, {"SerialNumber": f"{ARN}:mfa/reads", **codes}),
        (a.iam.resync_mfa_device, {"SerialNumber": f"{ARN}:mfa/none", **codes}),
        (a.iam.resync_mfa_device, {"SerialNumber": f"{ARN}:mfa/reads", **codes}),
        (create, {"ServiceName": "none.amazonaws.com"}),
        (create, {"ServiceName": CODECOMMIT, "CredentialAgeDays": 1}),
    ):
        assert assert_error(*MISSING, call, UserName="none", **request) == NO_USER


def reads_and_writes_report_a_missing_resource_alike(a):
    for kind, which in a.resources.items():
        [(member, name)] = which.items()
        name = name.replace("reads", "none")
        expected = {
            "policy": f"Policy {name} was not found.",
            "instance_profile": f"Instance Profile {name} cannot be found.",
            "open_id_connect_provider": f"OpenIDConnect Provider not found for arn {name}",
            "saml_provider": f"Manifest not found for arn {name}",
            "server_certificate": f"The Server Certificate with name {name} cannot be found.",
            "mfa_device": f"MFA Device with serial number {name} does not exist.",
        }[kind]
        for operation, more in (
            (f"get_{kind}", {}),
            (f"list_{kind}_tags", {}),
            (f"tag_{kind}", {"Tags": tags(a="1")}),
            (f"untag_{kind}", {"TagKeys": ["a"]}),
        ):
            call = getattr(a.iam, operation)
            assert assert_error(*MISSING, call, **{member: name}, **more) == expected, operation


def a_short_account_id_is_denied(a):
    arn = "arn:aws:iam::123456789:role/reader"
    message = assert_error(
        "AccessDenied", 403, a.sts.assume_role, RoleArn=arn, RoleSessionName="ab"
    )
    assert message.endswith(f"is not authorized to perform: sts:AssumeRole on resource: {arn}")


def trusted_principals_must_exist(a):
    # Only production rejects an unknown account: see gateway/test_outside_principals.py.
    for kind, name in (("Service", "no-such-service.amazonaws.com"), ("AWS", f"{ARN}:user/none")):
        trust = trust_policy({kind: name}, "sts:AssumeRole")
        for call, request in (
            (a.iam.create_role, {"RoleName": "x", "AssumeRolePolicyDocument": trust}),
            (a.iam.update_assume_role_policy, {"RoleName": "reader", "PolicyDocument": trust}),
        ):
            message = assert_error(*MALFORMED, call, **request)
            assert message == f'Invalid principal in policy: "{kind.upper()}":"{name}"'
    other, _ = a.cluster.create_account("other")
    services = ["ecs-tasks.amazonaws.com", "billing.example.com"]
    trust = trust_policy({"AWS": [ACCOUNT, other], "Service": services}, "sts:AssumeRole")
    created = a.iam.create_role(RoleName="trusting", AssumeRolePolicyDocument=trust)
    expected = trust
    for number in (ACCOUNT, other):
        expected = expected.replace(number, f"arn:aws:iam::{number}:root")
    assert created["Role"]["AssumeRolePolicyDocument"] == json.loads(trust)
    read = a.iam.get_role(RoleName="trusting")
    assert read["Role"]["AssumeRolePolicyDocument"] == json.loads(expected)


def policy_tags_are_sorted_by_length_first(a):
    keys = ["a", "b", "z", "abc", "a" * 10]
    policy = {"PolicyName": "sorted", "PolicyDocument": READ_POLICY_JSON}
    a.iam.create_policy(**policy, Tags=tags(**dict.fromkeys(reversed(keys), "")))
    pages = a.iam.get_paginator("list_policy_tags").paginate(
        PolicyArn=f"{ARN}:policy/sorted", PaginationConfig={"PageSize": 2}
    )
    assert list(pages.search("Tags[].Key")) == keys


def untagged_resources_have_an_empty_tag_list(a):
    def get(kind):
        return getattr(a.iam, f"get_{kind}")(**a.resources[kind])

    assert get("instance_profile")["InstanceProfile"]["Tags"] == []
    assert get("server_certificate")["ServerCertificate"]["Tags"] == []
    assert get("saml_provider")["Tags"] == get("open_id_connect_provider")["Tags"] == []


def lists_of_instance_profiles_omit_tags(a):
    created = a.iam.create_instance_profile(InstanceProfileName="tagged", Tags=tags(a="1"))
    assert created["InstanceProfile"]["Tags"] == tags(a="1")
    assert not any("Tags" in found for found in a.iam.list_instance_profiles()["InstanceProfiles"])


def a_lookup_finds_the_calls_that_changed_a_credential(a):
    a.iam.create_user(UserName="holder")
    key = a.iam.create_access_key(UserName="holder")["AccessKey"]["AccessKeyId"]
    a.iam.update_access_key(UserName="holder", AccessKeyId=key, Status="Inactive")
    a.iam.delete_access_key(UserName="holder", AccessKeyId=key)
    device = a.iam.create_virtual_mfa_device(VirtualMFADeviceName="token")["VirtualMFADevice"]
    which = {"UserName": "holder", "SerialNumber": device["SerialNumber"]}
    seed, step = device["Base32StringSeed"], current_step()
    codes = {f"AuthenticationCode{n + 1}": one_time_code(seed, step + n) for n in (0, 1)}
    a.iam.enable_mfa_device(**which, **codes)
    a.iam.deactivate_mfa_device(**which)
    trail = a.cluster.client("cloudtrail", region="us-east-1")

    def events(name: str) -> set[str]:
        attribute = {"AttributeKey": "ResourceName", "AttributeValue": name}
        return {e["EventName"] for e in trail.lookup_events(LookupAttributes=[attribute])["Events"]}

    expected = {"CreateAccessKey", "UpdateAccessKey", "DeleteAccessKey"}
    wait_until(lambda: events(key) == expected, "the key's events are found")
    expected = {"CreateVirtualMFADevice", "EnableMFADevice", "DeactivateMFADevice"}
    wait_until(lambda: events(which["SerialNumber"]) == expected, "the device's events are found")


def authorization_details_have_tags_but_no_empty_user_policies(a):
    details = a.iam.get_account_authorization_details(Filter=["User", "Role"])
    [user] = [user for user in details["UserDetailList"] if user["UserName"] == "ada"]
    [role] = [role for role in details["RoleDetailList"] if role["RoleName"] == "reader"]
    assert user["Tags"] == role["Tags"] == role["RolePolicyList"] == []
    assert "UserPolicyList" not in user


def create_role_omits_the_description(a):
    created = a.iam.create_role(RoleName="told", AssumeRolePolicyDocument=TRUST, Description="d")
    assert "Description" not in created["Role"]
    assert a.iam.get_role(RoleName="told")["Role"]["Description"] == "d"


def update_role_description_omits_duration_and_last_use(a):
    role = a.iam.update_role_description(RoleName="reader", Description="d")["Role"]
    assert role["Description"] == "d"
    assert not role.keys() & {"MaxSessionDuration", "RoleLastUsed"}


def a_saml_provider_has_an_id_a_mode_and_keys(a):
    which = a.resources["saml_provider"]
    found = a.iam.get_saml_provider(**which)
    assert re.fullmatch("[A-Z0-9]{22,64}", found["SAMLProviderUUID"])
    assert (found["AssertionEncryptionMode"], found["PrivateKeyList"]) == ("Allowed", [])
    update = {"SAMLMetadataDocument": a.metadata, "AssertionEncryptionMode": "Allowed"}
    a.iam.update_saml_provider(**which, **update)
    assert a.iam.get_saml_provider(**which)["SAMLProviderUUID"] == found["SAMLProviderUUID"]


def service_credential_lists_have_is_truncated(a):
    assert a.iam.list_service_specific_credentials(UserName="full")["IsTruncated"] is False


def report_times_end_in_z(a):
    # In another account, because the first one must remain without a report.
    _, keys = a.cluster.create_account("reporting")
    iam = a.cluster.client("iam", path="/read-your-writes", keys=keys)
    iam.generate_credential_report()
    [root] = csv.DictReader(iam.get_credential_report()["Content"].decode().splitlines())
    for column in ("user_creation_time", "access_key_1_last_rotated"):
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", root[column])


@pytest.mark.parametrize(
    "check",
    [
        reset_keeps_a_credential_inactive,
        tag_keys_are_distinct_except_on_users_and_roles,
        removing_a_nonmember_from_a_group_succeeds,
        an_mfa_path_can_have_empty_segments,
        a_policy_filter_matches_no_entity,
        a_missing_user_is_reported_first,
        reads_and_writes_report_a_missing_resource_alike,
        a_short_account_id_is_denied,
        trusted_principals_must_exist,
        policy_tags_are_sorted_by_length_first,
        untagged_resources_have_an_empty_tag_list,
        lists_of_instance_profiles_omit_tags,
        a_lookup_finds_the_calls_that_changed_a_credential,
        authorization_details_have_tags_but_no_empty_user_policies,
        create_role_omits_the_description,
        update_role_description_omits_duration_and_last_use,
        a_saml_provider_has_an_id_a_mode_and_keys,
        service_credential_lists_have_is_truncated,
        report_times_end_in_z,
    ],
)
def test_response_matches_aws(account, check):
    check(account)


ERRORS = [
    (
        "delete_open_id_connect_provider",
        {"OpenIDConnectProviderArn": f"{ARN}:oidc-provider/none"},
        MISSING,
        f"OpenId connect Provider {ARN}:oidc-provider/none cannot be found.",
    ),
    (
        "update_account_password_policy",
        {"MaxPasswordAge": 2000},
        INVALID,
        f"1 validation error detected: Value at 'maxPasswordAge' {MUST} have value less than or "
        "equal to 1095",
    ),
    (
        "untag_user",
        {"UserName": "ada", "TagKeys": ["ok", "?"]},
        INVALID,
        f"1 validation error detected: Value at 'tagKeys' {MUST} satisfy constraint: [Member must "
        "have length less than or equal to 128, Member must have length greater than or equal to "
        r"1, Member must satisfy regular expression pattern: [\p{L}\p{Z}\p{N}_.:/=+\-@]+, Member "
        "must not be null]",
    ),
    (
        "create_virtual_mfa_device",
        {"VirtualMFADeviceName": "x", "Path": "a"},
        INVALID,
        "The specified value for path is invalid. It must begin and end with / and contain only "
        "alphanumeric characters and/or / characters.",
    ),
    (
        "create_policy",
        {"PolicyName": "x", "PolicyDocument": READ_POLICY_JSON.replace("*", f"{ARN}:bucket")},
        MALFORMED,
        'IAM resource path must either be "*", root, or start with user/, federated-user/, role/, '
        "group/, instance-profile/, mfa/, server-certificate/, policy/, sms-mfa/, saml-provider/, "
        "oidc-provider/, report/, access-report/.",
    ),
    ("get_policy", {"PolicyArn": NO_ARN}, ("InvalidInput", 400), f"ARN {NO_ARN} is not valid."),
    (
        "put_role_permissions_boundary",
        {"RoleName": "reader", "PermissionsBoundary": f"{ARN}:user/ada"},
        ("InvalidInput", 400),
        f"ARN {ARN}:user/ada is not valid.",
    ),
    (
        "create_virtual_mfa_device",
        {"VirtualMFADeviceName": "reads"},
        ("EntityAlreadyExists", 409),
        "MFA device already exists.",
    ),
    (
        "tag_mfa_device",
        {"SerialNumber": f"{ARN}:mfa/none", "Tags": tags(a="1")},
        MISSING,
        f"MFA Device with serial number {ARN}:mfa/none does not exist.",
    ),
    (
        "get_access_key_last_used",
        {"AccessKeyId": "A" * 20},
        ("AccessDenied", 403),
        f"User: {ARN}:root is not authorized to perform iam:GetAccessKeyLastUsed on resource: "
        f"access key {'A' * 20}",
    ),
    (
        "update_access_key",
        {"UserName": "ada", "AccessKeyId": "A" * 20, "Status": "Active"},
        MISSING,
        f"The Access Key with id {'A' * 20} cannot be found.",
    ),
    (
        "tag_instance_profile",
        {"InstanceProfileName": "none", "Tags": tags(a="1")},
        MISSING,
        "Instance Profile none cannot be found.",
    ),
    (
        "remove_role_from_instance_profile",
        {"InstanceProfileName": "reads", "RoleName": "none"},
        MISSING,
        "The role with name none cannot be found.",
    ),
    *(
        (
            operation,
            {"PolicyArn": f"{ARN}:policy/none", "VersionId": "v1"},
            MISSING,
            f"Policy {ARN}:policy/none version v1 does not exist or is not attachable.",
        )
        for operation in (
            "get_policy_version",
            "set_default_policy_version",
            "delete_policy_version",
        )
    ),
    (
        "upload_signing_certificate",
        {"UserName": "ada", "CertificateBody": "no-certificate"},
        ("MalformedCertificate", 400),
        "Certificate no-certificate is malformed.",
    ),
    (
        "create_open_id_connect_provider",
        {"Url": "https://x", "ThumbprintList": ["a"]},
        INVALID,
        f"1 validation error detected: Value at 'thumbprintList' {MUST} satisfy constraint: "
        "[Member must have length less than or equal to 40, Member must have length greater than "
        "or equal to 40]",
    ),
    *(
        (
            operation,
            {"PolicyArn": "arn:aws:iam::aws:policy/ReadOnlyAccess", **more},
            ("AccessDenied", 403),
            f"Cannot {change} policies outside your own account.",
        )
        for operation, more, change in (
            ("delete_policy", {}, "delete"),
            ("delete_policy_version", {"VersionId": "v1"}, "delete policy versions for"),
            ("set_default_policy_version", {"VersionId": "v1"}, "update"),
            ("create_policy_version", {"PolicyDocument": READ_POLICY_JSON}, "create versions for"),
        )
    ),
    *(
        (
            f"attach_{kind}_policy",
            {f"{kind.title()}Name": name, "PolicyArn": NO_ARN},
            INVALID,
            f"ARN {NO_ARN} is not valid.",
        )
        for kind, name in (("user", "ada"), ("group", "devs"), ("role", "reader"))
    ),
    (
        "list_entities_for_policy",
        {"PolicyArn": f"{ARN}:policy/none"},
        MISSING,
        f"Policy {ARN}:policy/none does not exist or is not attachable.",
    ),
    (
        "update_account_password_policy",
        {"MinimumPasswordLength": 129, "MaxPasswordAge": 2000, "PasswordReusePrevention": 25},
        INVALID,
        "3 validation errors detected: "
        f"Value at 'minimumPasswordLength' {MUST} have value less than or equal to 128; "
        f"Value at 'passwordReusePrevention' {MUST} have value less than or equal to 24; "
        f"Value at 'maxPasswordAge' {MUST} have value less than or equal to 1095",
    ),
    (
        "delete_saml_provider",
        {"SAMLProviderArn": f"{ARN}:saml-provider/none"},
        MISSING,
        f"Manifest not found for arn {ARN}:saml-provider/none",
    ),
    (
        "tag_user",
        {"UserName": "full", "Tags": tags(a="1")},
        ("LimitExceeded", 409),
        "The number of tags has reached the maximum limit.",
    ),
    ("get_credential_report", {}, ("ReportNotPresent", 410), ""),
]


@pytest.mark.parametrize(
    ("operation", "parameters", "error", "message"), ERRORS, ids=[case[0] for case in ERRORS]
)
def test_error_matches_aws(account, operation, parameters, error, message):
    assert assert_error(*error, getattr(account.iam, operation), **parameters) == message
