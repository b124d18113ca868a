"""Error codes, statuses and messages as recorded from AWS. Messages must match exactly."""

import json

import pytest

from support.aws import (
    READ_POLICY,
    READ_POLICY_JSON,
    TRUST,
    assert_error,
    current_step,
    one_time_code,
    padded_policy,
)
from support.cluster import ACCOUNT
from support.tools import REPOSITORY

SERVICE_LINKED_ROLES = json.loads(
    (REPOSITORY / "crates/iam/model/testdata/service-linked-roles.json").read_text()
)
MUST = "failed to satisfy constraint: Member must"
# AWS publishes this policy under its older name.
RENAMED = {"aws-service-role/AmazonLexBotPolicy": "aws-service-role/LexBotPolicy"}
TRUST_STATEMENT = json.loads(TRUST)["Statement"]


POLICY = f"arn:aws:iam::{ACCOUNT}:policy/reads"
MISSING_POLICY = f"arn:aws:iam::{ACCOUNT}:policy/none"
CANNOT_DELETE = "Cannot delete entity, must"
DUPLICATE_TAGS = "Duplicate tag keys found. Please note that Tag keys are case insensitive."
SESSION_NAME_PATTERN = r"Member must satisfy regular expression pattern: [\w+=,.@-]*"


def tags(*keys: str) -> list[dict]:
    return [{"Key": key, "Value": "v"} for key in keys]


def check(call, parameters: dict, code: str, status: int, expected: str) -> None:
    assert assert_error(code, status, call, **parameters) == expected


@pytest.fixture(scope="module")
def cluster(memory_cluster):
    """Rejected requests change nothing, so these tests share the cluster's state."""
    return memory_cluster


@pytest.fixture(scope="module")
def iam(cluster):
    return cluster.client("iam", path="/read-your-writes")


@pytest.fixture(scope="module")
def clients(cluster, iam, pki):
    """Creates the entities that the cases refer to, and returns a client for each service."""
    iam.create_user(UserName="ada")
    iam.create_group(GroupName="devs")
    iam.create_role(RoleName="reader", AssumeRolePolicyDocument=TRUST)
    iam.create_instance_profile(InstanceProfileName="web")
    iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName="reader")
    policy = iam.create_policy(PolicyName="reads", PolicyDocument=READ_POLICY_JSON)["Policy"]["Arn"]
    for _ in range(4):
        iam.create_policy_version(PolicyArn=policy, PolicyDocument=READ_POLICY_JSON)
    iam.create_virtual_mfa_device(VirtualMFADeviceName="phone")
    for user, add_dependent in {
        "keys": lambda name: iam.create_access_key(UserName=name),
        "password": lambda name: iam.create_login_profile(
            UserName=name, Password="correct horse 9 Battery"
        ),
        "member": lambda name: iam.add_user_to_group(UserName=name, GroupName="devs"),
        "attached": lambda name: iam.attach_user_policy(UserName=name, PolicyArn=policy),
        "inline": lambda name: iam.put_user_policy(
            UserName=name, PolicyName="own", PolicyDocument=READ_POLICY_JSON
        ),
        "codecommit": lambda name: iam.create_service_specific_credential(
            UserName=name, ServiceName="codecommit.amazonaws.com"
        ),
    }.items():
        iam.create_user(UserName=user)
        add_dependent(user)
    # The root user cannot assume roles.
    iam.create_user(UserName="caller")
    iam.attach_user_policy(
        UserName="caller", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess"
    )
    key = iam.create_access_key(UserName="caller")["AccessKey"]
    for certificate in (pki.own_pem, pki.leaf_pem):
        iam.upload_signing_certificate(UserName="caller", CertificateBody=certificate)
    iam.create_access_key(UserName="keys")
    iam.create_role(RoleName="second", AssumeRolePolicyDocument=TRUST)
    return {"iam": iam, "sts": cluster.client_for("sts", key)}


def size_cases():
    over = ("LimitExceeded", 409)
    reads = READ_POLICY["Statement"][0]
    for kind, name, size in (
        ("user", "ada", 2048),
        ("group", "devs", 5120),
        ("role", "reader", 10240),
    ):
        request = {
            f"{kind.title()}Name": name,
            "PolicyName": "x",
            "PolicyDocument": padded_policy(reads, size),
        }
        message = f"Maximum policy size of {size} bytes exceeded for {kind} {name}"
        yield f"iam.put_{kind}_policy", request, *over, message
    clients = [str(number) for number in range(101)]
    for call, request, quota in (
        (
            "iam.create_policy",
            {"PolicyName": "x", "PolicyDocument": padded_policy(reads, 6144)},
            "PolicySize: 6144",
        ),
        # AWS checks the size before the syntax.
        (
            "iam.create_policy",
            {"PolicyName": "x", "PolicyDocument": padded_policy({}, 6144)},
            "PolicySize: 6144",
        ),
        (
            "iam.create_role",
            {"RoleName": "x", "AssumeRolePolicyDocument": padded_policy(TRUST_STATEMENT, 2048)},
            "ACLSizePerRole: 2048",
        ),
        ("iam.create_access_key", {"UserName": "keys"}, "AccessKeysPerUser: 2"),
        (
            "iam.add_role_to_instance_profile",
            {"InstanceProfileName": "web", "RoleName": "second"},
            "InstanceSessionsPerInstanceProfile: 1",
        ),
        (
            "iam.create_open_id_connect_provider",
            {"Url": "https://example.com", "ClientIDList": clients},
            "ClientIdsPerOpenIdConnectProvider: 100",
        ),
    ):
        yield call, request, *over, f"Cannot exceed quota for {quota}"


def constraint_cases():
    invalid, one = ("ValidationError", 400), "1 validation error detected: Value"
    longer, long = f"{MUST} have length less than or equal to", "k" * 129
    yield (
        "iam.create_user",
        {"UserName": long, "Tags": [{"Key": long, "Value": ""}]},
        *invalid,
        (
            f"2 validation errors detected: Value at 'userName' {longer} 64; "
            f"Value at 'tags.1.member.key' {longer} 128"
        ),
    )
    request = {"UserName": "ada", "Password": long}
    yield "iam.create_login_profile", request, *invalid, f"{one} at 'password' {longer} 128"
    message = f"{one} at 'url' {MUST} have length greater than or equal to 1"
    yield "iam.create_open_id_connect_provider", {"Url": ""}, *invalid, message
    request = {"ServiceSpecificCredentialId": "A" * 20, "Status": "Perhaps"}
    message = f"{one} at 'status' {MUST} satisfy enum value set"
    yield "iam.update_service_specific_credential", request, *invalid, message


CASES = [
    (
        "iam.create_user",
        {"UserName": "x", "Tags": tags("a", "A")},
        "InvalidInput",
        400,
        DUPLICATE_TAGS,
    ),
    (
        "iam.tag_user",
        {"UserName": "ada", "Tags": tags("a", "A")},
        "InvalidInput",
        400,
        DUPLICATE_TAGS,
    ),
    (
        "iam.create_open_id_connect_provider",
        {"Url": "https:///"},
        "ValidationError",
        400,
        "Invalid Open ID Connect Provider URL",
    ),
    (
        "iam.get_user",
        {"UserName": "none"},
        "NoSuchEntity",
        404,
        "The user with name none cannot be found.",
    ),
    (
        "iam.get_group",
        {"GroupName": "none"},
        "NoSuchEntity",
        404,
        "The group with name none cannot be found.",
    ),
    (
        "iam.get_role",
        {"RoleName": "none"},
        "NoSuchEntity",
        404,
        "The role with name none cannot be found.",
    ),
    (
        "iam.delete_role",
        {"RoleName": "none"},
        "NoSuchEntity",
        404,
        "The role with name none cannot be found.",
    ),
    (
        "iam.get_user_policy",
        {"UserName": "ada", "PolicyName": "none"},
        "NoSuchEntity",
        404,
        "The user policy with name none cannot be found.",
    ),
    (
        "iam.delete_user_policy",
        {"UserName": "ada", "PolicyName": "none"},
        "NoSuchEntity",
        404,
        "The user policy with name none cannot be found.",
    ),
    (
        "iam.get_group_policy",
        {"GroupName": "devs", "PolicyName": "none"},
        "NoSuchEntity",
        404,
        "The group policy with name none cannot be found.",
    ),
    (
        "iam.get_role_policy",
        {"RoleName": "reader", "PolicyName": "none"},
        "NoSuchEntity",
        404,
        "The role policy with name none cannot be found.",
    ),
    (
        "iam.attach_user_policy",
        {"UserName": "ada", "PolicyArn": MISSING_POLICY},
        "NoSuchEntity",
        404,
        f"Policy {MISSING_POLICY} does not exist or is not attachable.",
    ),
    (
        "iam.attach_role_policy",
        {"RoleName": "reader", "PolicyArn": MISSING_POLICY},
        "NoSuchEntity",
        404,
        f"Policy {MISSING_POLICY} does not exist or is not attachable.",
    ),
    (
        "iam.get_policy",
        {"PolicyArn": MISSING_POLICY},
        "NoSuchEntity",
        404,
        f"Policy {MISSING_POLICY} was not found.",
    ),
    (
        "iam.delete_policy",
        {"PolicyArn": MISSING_POLICY},
        "NoSuchEntity",
        404,
        f"Policy {MISSING_POLICY} was not found.",
    ),
    (
        "iam.detach_user_policy",
        {"UserName": "ada", "PolicyArn": POLICY},
        "NoSuchEntity",
        404,
        f"Policy {POLICY} was not found.",
    ),
    (
        "iam.get_policy_version",
        {"PolicyArn": POLICY, "VersionId": "v9"},
        "NoSuchEntity",
        404,
        f"Policy {POLICY} version v9 does not exist or is not attachable.",
    ),
    (
        "iam.get_policy",
        {"PolicyArn": "twenty-characters-no-arn"},
        "InvalidInput",
        400,
        "ARN twenty-characters-no-arn is not valid.",
    ),
    (
        "iam.attach_user_policy",
        {"UserName": "ada", "PolicyArn": "twenty-characters-no-arn"},
        "ValidationError",
        400,
        "ARN twenty-characters-no-arn is not valid.",
    ),
    (
        "iam.create_role",
        {"RoleName": "x", "AssumeRolePolicyDocument": "no json"},
        "MalformedPolicyDocument",
        400,
        "This policy contains invalid Json",
    ),
    (
        "iam.create_user",
        {"UserName": "ada"},
        "EntityAlreadyExists",
        409,
        "User with name ada already exists.",
    ),
    (
        "iam.create_role",
        {"RoleName": "reader", "AssumeRolePolicyDocument": TRUST},
        "EntityAlreadyExists",
        409,
        "Role with name reader already exists.",
    ),
    (
        "iam.create_group",
        {"GroupName": "devs"},
        "EntityAlreadyExists",
        409,
        "Group with name devs already exists.",
    ),
    (
        "iam.create_instance_profile",
        {"InstanceProfileName": "web"},
        "EntityAlreadyExists",
        409,
        "Instance Profile web already exists.",
    ),
    (
        "iam.create_policy",
        {"PolicyName": "reads", "PolicyDocument": READ_POLICY_JSON},
        "EntityAlreadyExists",
        409,
        "A policy called reads already exists. Duplicate names are not allowed.",
    ),
    (
        "iam.create_virtual_mfa_device",
        {"VirtualMFADeviceName": "phone"},
        "EntityAlreadyExists",
        409,
        "MFA device already exists.",
    ),
    (
        "iam.delete_user",
        {"UserName": "codecommit"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} remove referenced objects first.",
    ),
    (
        "iam.delete_user",
        {"UserName": "keys"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} delete access keys first.",
    ),
    (
        "iam.delete_user",
        {"UserName": "password"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} delete login profile first.",
    ),
    (
        "iam.delete_user",
        {"UserName": "member"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} remove users from group first.",
    ),
    (
        "iam.delete_user",
        {"UserName": "attached"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} detach all policies first.",
    ),
    (
        "iam.delete_user",
        {"UserName": "inline"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} delete policies first.",
    ),
    (
        "iam.delete_role",
        {"RoleName": "reader"},
        "DeleteConflict",
        409,
        f"{CANNOT_DELETE} remove roles from instance profile first.",
    ),
    (
        "iam.delete_policy_version",
        {"PolicyArn": POLICY, "VersionId": "v1"},
        "DeleteConflict",
        409,
        "Cannot delete the default version of a policy.",
    ),
    (
        "iam.create_policy_version",
        {"PolicyArn": POLICY, "PolicyDocument": READ_POLICY_JSON},
        "LimitExceeded",
        409,
        "A managed policy can have up to 5 versions. Before you create a new version, you must "
        "delete an existing version.",
    ),
    (
        "iam.get_server_certificate",
        {"ServerCertificateName": "none"},
        "NoSuchEntity",
        404,
        "The Server Certificate with name none cannot be found.",
    ),
    (
        "iam.delete_signing_certificate",
        {"UserName": "ada", "CertificateId": "A" * 24},
        "NoSuchEntity",
        404,
        f"The Certificate with id {'A' * 24} cannot be found.",
    ),
    (
        "iam.update_access_key",
        {"UserName": "ada", "AccessKeyId": "AKIA" + "A" * 16, "Status": "Inactive"},
        "NoSuchEntity",
        404,
        f"The Access Key with id AKIA{'A' * 16} cannot be found.",
    ),
    (
        "iam.delete_access_key",
        {"UserName": "ada", "AccessKeyId": "AKIA" + "A" * 16},
        "NoSuchEntity",
        404,
        f"The Access Key with id AKIA{'A' * 16} cannot be found.",
    ),
    (
        "iam.create_service_specific_credential",
        {"UserName": "ada", "ServiceName": "none.amazonaws.com"},
        "NoSuchEntity",
        404,
        "No such service none.amazonaws.com is supported for Service Specific Credentials",
    ),
    (
        "iam.delete_service_specific_credential",
        {"UserName": "ada", "ServiceSpecificCredentialId": "ACCA" + "A" * 16},
        "NoSuchEntity",
        404,
        f"No such credential ACCA{'A' * 16} exists",
    ),
    (
        "iam.delete_virtual_mfa_device",
        {"SerialNumber": f"arn:aws:iam::{ACCOUNT}:mfa/none"},
        "NoSuchEntity",
        404,
        f"MFA Device with serial number arn:aws:iam::{ACCOUNT}:mfa/none does not exist.",
    ),
    (
        "iam.create_user",
        {"UserName": "x", "PermissionsBoundary": "twenty-characters-no-arn"},
        "InvalidInput",
        400,
        "ARN twenty-characters-no-arn is not valid.",
    ),
    (
        "iam.put_user_permissions_boundary",
        {"UserName": "ada", "PermissionsBoundary": "twenty-characters-no-arn"},
        "InvalidInput",
        400,
        "ARN twenty-characters-no-arn is not valid.",
    ),
    (
        "iam.get_account_password_policy",
        {},
        "NoSuchEntity",
        404,
        f"The Password Policy with domain name {ACCOUNT} cannot be found.",
    ),
    (
        "iam.create_service_linked_role",
        {"AWSServiceName": "elasticbeanstalk.amazonaws.com", "CustomSuffix": "x"},
        "InvalidInput",
        400,
        "Custom suffix is not allowed for elasticbeanstalk.amazonaws.com",
    ),
    ("iam.list_users", {"Marker": "none"}, "ValidationError", 400, "Invalid Marker."),
    (
        "iam.create_open_id_connect_provider",
        {"Url": "http://example.com", "ThumbprintList": ["0" * 40]},
        "ValidationError",
        400,
        "Invalid Open ID Connect Provider URL",
    ),
    (
        "iam.create_open_id_connect_provider",
        {"Url": "https://example.com", "ThumbprintList": ["0" * 40] * 6},
        "InvalidInput",
        400,
        "Thumbprint list must contain fewer than 5 entries.",
    ),
    ("iam.get_credential_report", {}, "ReportNotPresent", 410, ""),
    (
        "iam.create_user",
        {},
        "ValidationError",
        400,
        "1 validation error detected: Value at 'userName' failed to satisfy constraint: "
        "Member must not be null",
    ),
    (
        "iam.update_access_key",
        {"UserName": "ada", "AccessKeyId": "A" * 16, "Status": "Perhaps"},
        "ValidationError",
        400,
        "1 validation error detected: Value at 'status' failed to satisfy constraint: "
        "Member must satisfy enum value set: [Active, Inactive, Expired]",
    ),
    (
        "sts.assume_role",
        {"RoleArn": f"arn:aws:iam::{ACCOUNT}:role/reader", "RoleSessionName": "a b"},
        "ValidationError",
        400,
        f"1 validation error detected: Value 'a b' at 'roleSessionName' failed to satisfy "
        f"constraint: {SESSION_NAME_PATTERN}",
    ),
    (
        "sts.assume_role",
        {"RoleArn": "twenty-characters-no-arn", "RoleSessionName": "ab"},
        "ValidationError",
        400,
        "twenty-characters-no-arn is invalid",
    ),
    (
        "sts.assume_role",
        {
            "RoleArn": f"arn:aws:iam::{ACCOUNT}:role/reader",
            "RoleSessionName": "ab",
            "Tags": tags("a", "A"),
        },
        "InvalidParameterValue",
        400,
        DUPLICATE_TAGS,
    ),
    (
        "sts.assume_role",
        {
            "RoleArn": f"arn:aws:iam::{ACCOUNT}:role/reader",
            "RoleSessionName": "ab",
            "TransitiveTagKeys": ["a"],
        },
        "InvalidParameterValue",
        400,
        "The specified transitive tag key must be included in the requested tags.",
    ),
    *size_cases(),
    *constraint_cases(),
]


@pytest.mark.parametrize(
    ("operation", "parameters", "code", "status", "message"),
    CASES,
    ids=[f"{case[0]}-{case[2]}-" for case in CASES],
)
def test_error_matches_aws(clients, operation, parameters, code, status, message):
    service, method = operation.split(".")
    check(getattr(clients[service], method), parameters, code, status, message)


def test_signing_certificate_quota(clients, iam, pki):
    parameters = {"UserName": "caller", "CertificateBody": pki.ca_pem}
    check(
        iam.upload_signing_certificate,
        parameters,
        "LimitExceeded",
        409,
        "Cannot exceed quota for CertificatesPerUser: 2",
    )


def test_deleting_a_user_with_an_mfa_device(iam):
    iam.create_user(UserName="token")
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName="token")["VirtualMFADevice"]
    step, seed = current_step(), device["Base32StringSeed"]
    codes = {f"AuthenticationCode{n + 1}": one_time_code(seed, step + n) for n in range(2)}
    iam.enable_mfa_device(UserName="token", SerialNumber=device["SerialNumber"], **codes)
    message = "Cannot delete entity, must remove tokens from principal first."
    check(iam.delete_user, {"UserName": "token"}, "DeleteConflict", 409, message)


def test_session_limits_with_eks_pod_identity_tags(cluster, clients, iam):
    sts = clients["sts"]
    trust = padded_policy(TRUST_STATEMENT | {"Action": ["sts:AssumeRole", "sts:TagSession"]}, 1)
    role = iam.create_role(RoleName="pod", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    administrator = "arn:aws:iam::aws:policy/AdministratorAccess"
    iam.attach_role_policy(RoleName="pod", PolicyArn=administrator)
    # EKS Pod Identity sends these tags along with a policy of 1,848 characters.
    eks_tags = {
        "eks-cluster-arn": "arn:aws:eks:eu-central-1:000000000001:cluster/production",
        "eks-cluster-name": "production",
        "kubernetes-namespace": "payments",
        "kubernetes-service-account": "ledger",
        "kubernetes-pod-name": "ledger-7c9d8f6b54-x2k4q",
        "kubernetes-pod-uid": "3f2b8c1e-9a47-4d05-b6e3-71c0d5a9e842",
    }
    tags = [{"Key": key, "Value": value} for key, value in eks_tags.items()]
    request = {"RoleArn": role, "RoleSessionName": "ab", "Tags": tags}
    buckets = READ_POLICY["Statement"][0] | {
        "Resource": [f"arn:aws:s3:::b{n}/*" for n in range(75)]
    }
    sts.assume_role(**request, Policy=padded_policy(buckets, 1848 - len(padded_policy(buckets, 0))))
    created = sts.assume_role(**request, TransitiveTagKeys=list(eks_tags))["Credentials"]
    keys = (created["AccessKeyId"], created["SecretAccessKey"])
    chained = cluster.client("sts", keys=keys, token=created["SessionToken"])
    check(
        chained.assume_role,
        request,
        "InvalidParameterValue",
        400,
        (
            "One of the specified transitive tag keys can't be set because it conflicts with a "
            "transitive tag key from the calling session."
        ),
    )
    check(
        sts.assume_role,
        request | {"PolicyArns": [{"arn": administrator}] * 11},
        "ValidationError",
        400,
        (
            "The limit of ARNs for the PolicyArns parameter was exceeded. "
            "10 ARNs can be requested at most in an API request."
        ),
    )


@pytest.mark.parametrize("row", SERVICE_LINKED_ROLES, ids=lambda row: row["service"])
def test_service_linked_role_matches_aws(iam, row):
    create, invalid = iam.create_service_linked_role, ("InvalidInput", 400)
    service, name = row["service"], row["role"]
    role = create(AWSServiceName=service)["Role"]
    assert role["Arn"].endswith(f":role/aws-service-role/{service}/{name}"), role
    attached = iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"]
    found = {policy["PolicyArn"].split("/", 1)[1] for policy in attached}
    assert found == {RENAMED.get(policy, policy) for policy in row["policies"]}, attached
    request = {"AWSServiceName": service, "CustomSuffix": "x"}
    if row["suffix_allowed"]:
        create(**request)
        taken = "has been taken in this account, please try a different suffix."
        check(create, request, *invalid, f"Service role name {name}_x {taken}")
    else:
        check(create, request, *invalid, f"Custom suffix is not allowed for {service}")
