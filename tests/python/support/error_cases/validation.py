"""Errors that need no setup: missing entities, invalid input and the wrong caller."""

from support.aws import READ_POLICY_JSON, TRUST
from support.cluster import ACCOUNT
from support.error_cases.account import (
    BAD_ARN,
    DUPLICATE_MESSAGE,
    DUPLICATE_TAGS,
    INVALID_JSON,
    METADATA,
    MISSING,
    MISSING_POLICY,
    NOT_FOUND,
    OIDC,
    POLICY,
    ROLE,
    SAML,
    SERVICE_POLICY,
    SYNTAX_ERROR,
    TAG,
    Late,
)


def missing_entities():
    document = {"PolicyName": "x", "PolicyDocument": READ_POLICY_JSON}
    credentials = {
        "SigningCertificate": {"CertificateId": "A" * 24},
        "SSHPublicKey": {"SSHPublicKeyId": "APKA" + "A" * 16},
        "ServiceSpecificCredential": {"ServiceSpecificCredentialId": "ACCA" + "A" * 16},
    }
    one = {"UserName": "u"}
    status = {"Status": "Active"}
    user = {"UserName": MISSING}
    for operation, parameters in {
        "AddUserToGroup": {"GroupName": "g"},
        "AttachUserPolicy": {"PolicyArn": POLICY},
        "CreateAccessKey": {},
        "CreateLoginProfile": {"Password": "Passw0rd!x"},
        "CreateServiceSpecificCredential": {"ServiceName": "codecommit.amazonaws.com"},
        "DeleteUser": {},
        "DeleteUserPermissionsBoundary": {},
        "DeleteUserPolicy": {"PolicyName": "x"},
        "DetachUserPolicy": {"PolicyArn": POLICY},
        "GetUser": {},
        "GetUserPolicy": {"PolicyName": "x"},
        "ListAccessKeys": {},
        "ListAttachedUserPolicies": {},
        "ListGroupsForUser": {},
        "ListMFADevices": {},
        "ListSSHPublicKeys": {},
        "ListServiceSpecificCredentials": {},
        "ListSigningCertificates": {},
        "ListUserPolicies": {},
        "ListUserTags": {},
        "PutUserPermissionsBoundary": {"PermissionsBoundary": POLICY},
        "PutUserPolicy": document,
        "RemoveUserFromGroup": {"GroupName": "g"},
        "TagUser": {"Tags": [TAG]},
        "UntagUser": {"TagKeys": ["a"]},
        "UpdateUser": {"NewPath": "/x/"},
        "UploadSSHPublicKey": {"SSHPublicKeyBody": Late("pki.ssh")},
        "UploadSigningCertificate": {"CertificateBody": Late("pki.own_pem")},
    }.items():
        yield (
            operation,
            "NoSuchEntity",
            f"The user with name {MISSING} cannot be found.",
            {**user, **parameters},
        )
    group = {"GroupName": MISSING}
    for operation, parameters in {
        "AttachGroupPolicy": {"PolicyArn": POLICY},
        "DeleteGroup": {},
        "DeleteGroupPolicy": {"PolicyName": "x"},
        "DetachGroupPolicy": {"PolicyArn": POLICY},
        "GetGroup": {},
        "GetGroupPolicy": {"PolicyName": "x"},
        "ListAttachedGroupPolicies": {},
        "ListGroupPolicies": {},
        "PutGroupPolicy": document,
        "UpdateGroup": {"NewPath": "/x/"},
    }.items():
        yield (
            operation,
            "NoSuchEntity",
            f"The group with name {MISSING} cannot be found.",
            {**group, **parameters},
        )
    role = {"RoleName": MISSING}
    for operation, parameters in {
        "AddRoleToInstanceProfile": {"InstanceProfileName": "i"},
        "AttachRolePolicy": {"PolicyArn": POLICY},
        "DeleteRole": {},
        "DeleteRolePermissionsBoundary": {},
        "DeleteRolePolicy": {"PolicyName": "x"},
        "DetachRolePolicy": {"PolicyArn": POLICY},
        "GetRole": {},
        "GetRolePolicy": {"PolicyName": "x"},
        "ListAttachedRolePolicies": {},
        "ListInstanceProfilesForRole": {},
        "ListRolePolicies": {},
        "ListRoleTags": {},
        "PutRolePermissionsBoundary": {"PermissionsBoundary": POLICY},
        "PutRolePolicy": document,
        "TagRole": {"Tags": [TAG]},
        "UntagRole": {"TagKeys": ["a"]},
        "UpdateAssumeRolePolicy": {"PolicyDocument": TRUST},
        "UpdateRole": {"Description": "x"},
        "UpdateRoleDescription": {"Description": "x"},
    }.items():
        yield (
            operation,
            "NoSuchEntity",
            f"The role with name {MISSING} cannot be found.",
            {**role, **parameters},
        )
    yield "DeleteServiceLinkedRole", "NoSuchEntity", NOT_FOUND, {"RoleName": "r"}
    task = "task/aws-service-role/ecs.amazonaws.com/AWSServiceRoleForECS/" + "-".join(
        ["0" * 8, "0" * 4, "0" * 4, "0" * 4, "0" * 12]
    )
    yield "GetServiceLinkedRoleDeletionStatus", "NoSuchEntity", NOT_FOUND, {"DeletionTaskId": task}
    for operation, parameters in {
        "CreatePolicyVersion": {"PolicyDocument": READ_POLICY_JSON},
        "DeletePolicy": {},
        "DeletePolicyVersion": {"VersionId": "v2"},
        "GetPolicy": {},
        "GetPolicyVersion": {"VersionId": "v1"},
        "ListEntitiesForPolicy": {},
        "ListPolicyTags": {},
        "ListPolicyVersions": {},
        "SetDefaultPolicyVersion": {"VersionId": "v1"},
        "TagPolicy": {"Tags": [TAG]},
        "UntagPolicy": {"TagKeys": ["a"]},
    }.items():
        yield (
            operation,
            "NoSuchEntity",
            f"olicy {MISSING_POLICY}",
            {"PolicyArn": MISSING_POLICY, **parameters},
        )
    for operation, parameters in {
        "AddClientIDToOpenIDConnectProvider": {"ClientID": "b"},
        "GetOpenIDConnectProvider": {},
        "ListOpenIDConnectProviderTags": {},
        "RemoveClientIDFromOpenIDConnectProvider": {"ClientID": "b"},
        "TagOpenIDConnectProvider": {"Tags": [TAG]},
        "UntagOpenIDConnectProvider": {"TagKeys": ["a"]},
        "UpdateOpenIDConnectProviderThumbprint": {"ThumbprintList": ["a" * 40]},
    }.items():
        yield (
            operation,
            "NoSuchEntity",
            "not",
            {"OpenIDConnectProviderArn": OIDC + MISSING, **parameters},
        )
    for operation, parameters in {
        "DeleteSAMLProvider": {},
        "GetSAMLProvider": {},
        "ListSAMLProviderTags": {},
        "TagSAMLProvider": {"Tags": [TAG]},
        "UntagSAMLProvider": {"TagKeys": ["a"]},
        "UpdateSAMLProvider": {"SAMLMetadataDocument": METADATA},
    }.items():
        yield operation, "NoSuchEntity", "not", {"SAMLProviderArn": SAML + MISSING, **parameters}
    for operation, parameters in {
        "DeleteInstanceProfile": {},
        "GetInstanceProfile": {},
        "ListInstanceProfileTags": {},
        "RemoveRoleFromInstanceProfile": {"RoleName": "r"},
        "TagInstanceProfile": {"Tags": [TAG]},
        "UntagInstanceProfile": {"TagKeys": ["a"]},
    }.items():
        yield operation, "NoSuchEntity", NOT_FOUND, {"InstanceProfileName": MISSING, **parameters}
    for operation, parameters in {
        "DeleteServerCertificate": {},
        "GetServerCertificate": {},
        "ListServerCertificateTags": {},
        "TagServerCertificate": {"Tags": [TAG]},
        "UntagServerCertificate": {"TagKeys": ["a"]},
        "UpdateServerCertificate": {"NewPath": "/x/"},
    }.items():
        yield operation, "NoSuchEntity", NOT_FOUND, {"ServerCertificateName": MISSING, **parameters}
    for kind, parameters in credentials.items():
        message = "No such credential" if kind == "ServiceSpecificCredential" else "with id"
        yield f"Delete{kind}", "NoSuchEntity", message, {**one, **parameters}
        yield f"Update{kind}", "NoSuchEntity", message, {**one, **parameters, **status}
    yield (
        "GetSSHPublicKey",
        "NoSuchEntity",
        "with id",
        {**one, **credentials["SSHPublicKey"], "Encoding": "SSH"},
    )
    yield (
        "ResetServiceSpecificCredential",
        "NoSuchEntity",
        "No such credential",
        {**one, **credentials["ServiceSpecificCredential"]},
    )
    key = {"AccessKeyId": "AKIA" + "A" * 16}
    yield "DeleteAccessKey", "NoSuchEntity", "The Access Key with id", {**one, **key}
    yield "UpdateAccessKey", "NoSuchEntity", "The Access Key with id", {**one, **key, **status}
    provider = {"OpenIDConnectProviderArn": OIDC + MISSING}
    yield "DeleteOpenIDConnectProvider", "NoSuchEntity", NOT_FOUND, provider
    yield "DeleteAccountAlias", "NoSuchEntity", NOT_FOUND, {"AccountAlias": MISSING}
    yield (
        "DeleteAccountPasswordPolicy",
        "NoSuchEntity",
        "The account policy with name PasswordPolicy",
        {},
    )
    yield "GetAccountPasswordPolicy", "NoSuchEntity", "The Password Policy with domain name", {}
    for operation, parameters in {
        "DeleteLoginProfile": {},
        "GetLoginProfile": {},
        "UpdateLoginProfile": {"PasswordResetRequired": True},
    }.items():
        yield (
            operation,
            "NoSuchEntity",
            "Login Profile for User u cannot be found.",
            {**one, **parameters},
        )
    yield (
        "CreateUser",
        "NoSuchEntity",
        "does not exist or is not attachable",
        {"UserName": "x", "PermissionsBoundary": MISSING_POLICY},
    )
    unknown = f"arn:aws:iam::{ACCOUNT}:user/{MISSING}"
    yield "GenerateServiceLastAccessedDetails", "NoSuchEntity", NOT_FOUND, {"Arn": unknown}
    yield (
        "ListPoliciesGrantingServiceAccess",
        "NoSuchEntity",
        NOT_FOUND,
        {"Arn": unknown, "ServiceNamespaces": ["s3"]},
    )
    job = {"JobId": "00000000-0000-0000-0000-000000000000"}
    yield "GetServiceLastAccessedDetails", "NoSuchEntity", "does not exist", job
    yield (
        "GetServiceLastAccessedDetailsWithEntities",
        "NoSuchEntity",
        "does not exist",
        {**job, "ServiceNamespace": "s3"},
    )
    yield "GetOrganizationsAccessReport", "NoSuchEntity", "does not exist", job
    yield "GetContextKeysForPrincipalPolicy", "NoSuchEntity", "", {"PolicySourceArn": unknown}
    yield (
        "SimulatePrincipalPolicy",
        "NoSuchEntity",
        "",
        {"PolicySourceArn": unknown, "ActionNames": ["s3:GetObject"]},
    )
    yield "GetCredentialReport", "ReportNotPresent", "", {}, "outsider"


def invalid_input():
    """Values that satisfy the published constraints but are invalid."""
    for operation, parameters in {
        "CreatePolicyVersion": {"PolicyDocument": READ_POLICY_JSON},
        "DeletePolicy": {},
        "DeletePolicyVersion": {"VersionId": "v2"},
        "DetachGroupPolicy": {"GroupName": "g"},
        "DetachRolePolicy": {"RoleName": "r"},
        "DetachUserPolicy": {"UserName": "u"},
        "GetPolicy": {},
        "GetPolicyVersion": {"VersionId": "v1"},
        "ListEntitiesForPolicy": {},
        "ListPolicyTags": {},
        "ListPolicyVersions": {},
        "SetDefaultPolicyVersion": {"VersionId": "v1"},
        "UntagPolicy": {"TagKeys": ["a"]},
    }.items():
        yield (
            operation,
            "InvalidInput",
            f"ARN {BAD_ARN} is not valid.",
            {"PolicyArn": BAD_ARN, **parameters},
        )
    for operation, parameters in {
        "AddClientIDToOpenIDConnectProvider": {"ClientID": "b"},
        "DeleteOpenIDConnectProvider": {},
        "GetOpenIDConnectProvider": {},
        "ListOpenIDConnectProviderTags": {},
        "RemoveClientIDFromOpenIDConnectProvider": {"ClientID": "b"},
        "UntagOpenIDConnectProvider": {"TagKeys": ["a"]},
        "UpdateOpenIDConnectProviderThumbprint": {"ThumbprintList": ["a" * 40]},
    }.items():
        yield (
            operation,
            "InvalidInput",
            "is not valid.",
            {"OpenIDConnectProviderArn": BAD_ARN, **parameters},
        )
    for operation, parameters in {
        "DeleteSAMLProvider": {},
        "GetSAMLProvider": {},
        "ListSAMLProviderTags": {},
        "UntagSAMLProvider": {"TagKeys": ["a"]},
        "UpdateSAMLProvider": {"SAMLMetadataDocument": METADATA},
    }.items():
        yield operation, "InvalidInput", "is not valid.", {"SAMLProviderArn": BAD_ARN, **parameters}
    for kind, name in (("Role", "r"), ("User", "u")):
        request = {f"{kind}Name": name, "PermissionsBoundary": BAD_ARN}
        yield f"Put{kind}PermissionsBoundary", "InvalidInput", "is not valid.", request
    tagged = {
        "TagInstanceProfile": {"InstanceProfileName": "i"},
        "TagOpenIDConnectProvider": {"OpenIDConnectProviderArn": OIDC + "idp.example.com"},
        "TagPolicy": {"PolicyArn": POLICY},
        "TagRole": {"RoleName": "r"},
        "TagSAMLProvider": {"SAMLProviderArn": SAML + "s"},
        "TagServerCertificate": {"ServerCertificateName": "c"},
        "TagUser": {"UserName": "u"},
        "CreateInstanceProfile": {"InstanceProfileName": "x"},
        "CreateOpenIDConnectProvider": {"Url": "https://x.example.com"},
        "CreatePolicy": {"PolicyName": "x", "PolicyDocument": READ_POLICY_JSON},
        "CreateRole": {"RoleName": "x", "AssumeRolePolicyDocument": TRUST},
        "CreateUser": {"UserName": "x"},
        "UploadServerCertificate": {
            "ServerCertificateName": "x",
            "CertificateBody": Late("pki.own_pem"),
            "PrivateKey": Late("pki.own_key"),
        },
    }
    for operation, parameters in tagged.items():
        yield operation, "InvalidInput", DUPLICATE_MESSAGE, {**parameters, "Tags": DUPLICATE_TAGS}
    for operation, parameters in {
        "UntagInstanceProfile": {"InstanceProfileName": "i"},
        "UntagServerCertificate": {"ServerCertificateName": "c"},
    }.items():
        yield operation, "InvalidInput", "At least one tag", {**parameters, "TagKeys": []}
    yield (
        "CreateSAMLProvider",
        "InvalidInput",
        "Could not parse metadata",
        {"Name": "x", "SAMLMetadataDocument": "x" * 1000},
    )
    yield (
        "CreateServiceLinkedRole",
        "InvalidInput",
        "is not valid",
        {"AWSServiceName": "none.example.com"},
    )
    yield (
        "GenerateServiceLastAccessedDetails",
        "InvalidInput",
        "is not valid.",
        {"Arn": "arn:aws:s3:::a-bucket-of-mine"},
    )
    yield "GetServiceLastAccessedDetails", "InvalidInput", "Invalid job id", {"JobId": "x" * 36}
    yield (
        "GetServiceLastAccessedDetailsWithEntities",
        "InvalidInput",
        "Invalid job id",
        {"JobId": "x" * 36, "ServiceNamespace": "s3"},
    )
    yield (
        "GetServiceLinkedRoleDeletionStatus",
        "InvalidInput",
        "is not valid",
        {"DeletionTaskId": "x"},
    )
    yield (
        "ListPoliciesGrantingServiceAccess",
        "InvalidInput",
        "is not known",
        {"Arn": ROLE, "ServiceNamespaces": ["nope"]},
    )
    yield (
        "PutAccountProperties",
        "InvalidInput",
        "Namespace/PropertyName",
        {"Properties": {"nothing": "x"}},
    )
    yield "GetContextKeysForCustomPolicy", "InvalidInput", "", {"PolicyInputList": ["{"]}
    yield "GetContextKeysForPrincipalPolicy", "InvalidInput", "", {"PolicySourceArn": BAD_ARN}
    yield (
        "SimulateCustomPolicy",
        "InvalidInput",
        "",
        {"PolicyInputList": [READ_POLICY_JSON], "ActionNames": ["s3:*"]},
    )
    yield (
        "SimulateCustomPolicy",
        "PolicyEvaluation",
        SYNTAX_ERROR,
        {"PolicyInputList": ["{"], "ActionNames": ["s3:GetObject"]},
    )
    broken = {"PolicySourceArn": ROLE, "PolicyInputList": ["{"], "ActionNames": ["s3:GetObject"]}
    yield "SimulatePrincipalPolicy", "PolicyEvaluation", SYNTAX_ERROR, broken
    yield (
        "SimulatePrincipalPolicy",
        "InvalidInput",
        "",
        {"PolicySourceArn": BAD_ARN, "ActionNames": ["s3:GetObject"]},
    )
    credentials = {
        "UpdateAccessKey": {"AccessKeyId": "AKIA" + "A" * 16},
        "UpdateSSHPublicKey": {"SSHPublicKeyId": "APKA" + "A" * 16},
        "UpdateSigningCertificate": {"CertificateId": "A" * 24},
    }
    for operation, parameters in credentials.items():
        yield (
            operation,
            "InvalidInput",
            "Invalid status Expired",
            {"UserName": "u", "Status": "Expired", **parameters},
        )
    for operation, parameters in {
        "CreatePolicy": {"PolicyName": "x"},
        "CreatePolicyVersion": {"PolicyArn": POLICY},
        "PutGroupPolicy": {"GroupName": "g", "PolicyName": "x"},
        "PutRolePolicy": {"RoleName": "r", "PolicyName": "x"},
        "PutUserPolicy": {"UserName": "u", "PolicyName": "x"},
    }.items():
        yield (
            operation,
            "MalformedPolicyDocument",
            SYNTAX_ERROR,
            {**parameters, "PolicyDocument": "{"},
        )
    yield (
        "UpdateAssumeRolePolicy",
        "MalformedPolicyDocument",
        INVALID_JSON,
        {"RoleName": "r", "PolicyDocument": "{"},
    )
    message = "Missing required field Principal"
    yield (
        "CreateRole",
        "MalformedPolicyDocument",
        message,
        {"RoleName": "x", "AssumeRolePolicyDocument": READ_POLICY_JSON},
    )
    unknown = {"ServiceName": "none.example.com"}
    yield (
        "CreateServiceSpecificCredential",
        "NoSuchEntity",
        "No such service none.example.com",
        {"UserName": "u", **unknown},
    )
    yield (
        "ListServiceSpecificCredentials",
        "NoSuchEntity",
        "No such service none.example.com",
        {"UserName": "u", **unknown},
    )
    for operation, parameters in {
        "AttachGroupPolicy": {"GroupName": "g", "PolicyArn": SERVICE_POLICY},
        "AttachRolePolicy": {"RoleName": "r", "PolicyArn": SERVICE_POLICY},
        "AttachUserPolicy": {"UserName": "u", "PolicyArn": SERVICE_POLICY},
        "PutRolePermissionsBoundary": {"RoleName": "r", "PermissionsBoundary": SERVICE_POLICY},
        "PutUserPermissionsBoundary": {"UserName": "u", "PermissionsBoundary": SERVICE_POLICY},
    }.items():
        yield (
            operation,
            "PolicyNotAttachable",
            "Cannot attach a Service Role Policy to a Customer Role.",
            parameters,
        )


def set_up_organizations(account):
    cluster, service = account.cluster, {"ServicePrincipal": "iam.amazonaws.com"}
    ids, keys = {}, {}
    for name in ("untrusting", "member", "delegate"):
        ids[name], keys[name] = cluster.create_account(name)
        setattr(account, name, cluster.client("iam", keys=keys[name]))
    cluster.client("organizations", keys=keys["untrusting"]).create_organization()
    organizations = cluster.client("organizations")
    organization = organizations.create_organization()["Organization"]["Id"]
    organizations.enable_aws_service_access(**service)
    for name in ("member", "delegate"):
        cluster.tidegate("account", "join-organization", ids[name], organization)
    organizations.register_delegated_administrator(AccountId=ids["delegate"], **service)


def root_access():
    features = ("RootCredentialsManagement", "RootSessions")
    changes = [f"{verb}Organizations{f}" for verb in ("Enable", "Disable") for f in features]
    message = "not the management account"
    for name in ("ListOrganizationsFeatures", *changes):
        yield name, "OrganizationNotFoundException", "not a member", {}, "outsider"
        yield name, "ServiceAccessNotEnabledException", "Trusted access", {}, "untrusting"
        yield name, "AccountNotManagementOrDelegatedAdministratorException", message, {}, "member"
        if name.startswith("Enable"):
            yield name, "CallerIsNotManagementAccountException", message, {}, "delegate"
