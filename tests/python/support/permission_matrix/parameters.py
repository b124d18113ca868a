"""Valid parameters for every operation.

Each entry is a function that creates the entities which its parameters name.
"""

import base64
import json

from support.aws import READ_POLICY_JSON
from support.callers import Caller, grpc_methods, trust_policy
from support.cluster import HOME_REGION
from support.follower import START
from support.permission_matrix.entities import (
    AUTOSCALING,
    CODECOMMIT,
    PASSWORD,
    TAGS,
    Entities,
    numbered,
    quarantine_request,
)
from support.permission_matrix.organization import organizations

TASK = {"arn": "arn:aws:iam::aws:policy/root-task/IAMDeleteRootUserCredentials"}
AUDIENCE = ["https://api.example.com"]
REPORT = {"ActionNames": ["s3:GetObject"]}
INACTIVE = {"Status": "Inactive"}
# A nonexistent node, for requests that would harm the cluster, and one that is never started.
NO_NODE, NEW_NODE = 98, 99

# Operations on the same account-wide or cluster-wide setting, which must run in this order.
CHAINS = (
    ("iam CreateAccountAlias", "iam ListAccountAliases", "iam DeleteAccountAlias"),
    (
        "iam UpdateAccountPasswordPolicy",
        "iam GetAccountPasswordPolicy",
        "iam DeleteAccountPasswordPolicy",
    ),
    ("iam GenerateCredentialReport", "iam GetCredentialReport"),
    (
        "iam EnableOutboundWebIdentityFederation",
        "iam GetOutboundWebIdentityFederationInfo",
        "sts GetWebIdentityToken",
        "iam DisableOutboundWebIdentityFederation",
        "IamService/EnableOutboundWebIdentityFederation",
        "StsService/GetWebIdentityToken",
    ),
    (
        "iam EnableOrganizationsRootCredentialsManagement",
        "iam EnableOrganizationsRootSessions",
        "iam ListOrganizationsFeatures",
        "sts AssumeRoot",
        "iam DisableOrganizationsRootSessions",
        "iam DisableOrganizationsRootCredentialsManagement",
    ),
    (
        "DefinitionService/PutServiceDefinition",
        "DefinitionService/GetServiceDefinition",
        "DefinitionService/DeleteServiceDefinition",
    ),
    ("organizations EnablePolicyType", "organizations DisablePolicyType"),
    ("AuditService/CreateSink", "AuditService/DeleteSink"),
    ("SignInService/PutSignInProvider", "SignInService/DeleteSignInProvider"),
    ("ClusterService/FreezePropagation", "ClusterService/ThawPropagation"),
    ("ClusterService/HoldChange", "ClusterService/ListHeldChanges", "ClusterService/ReleaseChange"),
    # The life cycle of NEW_NODE.
    (
        "MembershipService/CreateJoinToken",
        "ClusterService/RegisterNode",
        "ClusterService/SetIssuing",
        "MembershipService/SetSpare",
        "MembershipService/DrainNode",
        "ClusterService/RemoveNode",
        "MembershipService/RetireNode",
        "MembershipService/EvictNode",
    ),
    ("ClusterService/SetLink", "ClusterService/ListLinks", "ClusterService/ClearLinks"),
)


def policies(e: Entities) -> dict:
    """Operations that users, groups and roles have in common."""
    table = {}
    for kind, name in (("User", "Boss"), ("Group", "Crew"), ("Role", "Admin")):
        one = {f"{kind}Name": name}
        own = {**one, "PolicyName": "Own"}
        table |= {
            f"Attach{kind}Policy": lambda one=one: {**one, "PolicyArn": e.guard},
            f"Detach{kind}Policy": lambda kind=kind: e.attached(kind),
            f"ListAttached{kind}Policies": lambda one=one: one,
            f"Put{kind}Policy": lambda own=own: {**own, "PolicyDocument": READ_POLICY_JSON},
            f"Get{kind}Policy": lambda own=own: own,
            f"Delete{kind}Policy": lambda kind=kind: e.inline(kind),
            f"List{kind}Policies": lambda one=one: one,
            f"Get{kind}": lambda one=one: one,
            f"Delete{kind}": lambda kind=kind: e.entity(kind),
            f"List{kind}s": dict,
        }
        if kind == "Group":
            continue
        bounded = getattr(e, kind.lower())
        table |= {
            f"Put{kind}PermissionsBoundary": lambda one=one: {
                **one,
                "PermissionsBoundary": e.guard,
            },
            f"Delete{kind}PermissionsBoundary": lambda k=kind, make=bounded: {
                f"{k}Name": make(PermissionsBoundary=e.guard)
            },
        }
    return table


def tags(e: Entities) -> dict:
    """Operations that all taggable entities have in common."""
    table = {}
    for kind, one in {
        "User": {"UserName": "Boss"},
        "Role": {"RoleName": "Admin"},
        "Policy": {"PolicyArn": e.guard},
        "InstanceProfile": {"InstanceProfileName": "Web"},
        "OpenIDConnectProvider": {"OpenIDConnectProviderArn": e.oidc},
        "SAMLProvider": {"SAMLProviderArn": e.saml},
        "ServerCertificate": {"ServerCertificateName": "Site"},
        "MFADevice": {"SerialNumber": e.phone.serial},
    }.items():
        table |= {
            f"Tag{kind}": lambda one=one: {**one, "Tags": TAGS},
            f"Untag{kind}": lambda one=one: {**one, "TagKeys": ["Gone"]},
            f"List{kind}Tags": lambda one=one: one,
        }
    return table


def iam_entities(e: Entities) -> dict:
    """Users, groups, roles, policies, instance profiles and identity providers."""
    profile = {"InstanceProfileName": "Web"}
    oidc, saml = {"OpenIDConnectProviderArn": e.oidc}, {"SAMLProviderArn": e.saml}
    guard = {"PolicyArn": e.guard}
    pair = {"CertificateBody": e.pki.ec_pem, "PrivateKey": e.pki.ec_key}
    return {
        "CreateUser": lambda: {
            "UserName": numbered("New"),
            "Path": "/staff/",
            "Tags": TAGS,
            "PermissionsBoundary": e.guard,
        },
        "UpdateUser": lambda: {
            "UserName": e.user(),
            "NewUserName": numbered("New"),
            "NewPath": "/top/",
        },
        "CreateGroup": lambda: {"GroupName": numbered("New"), "Path": "/teams/"},
        "UpdateGroup": lambda: {
            "GroupName": e.group(),
            "NewGroupName": numbered("New"),
            "NewPath": "/top/",
        },
        "AddUserToGroup": lambda: {"GroupName": e.group(), "UserName": "Boss"},
        "RemoveUserFromGroup": e.members,
        "ListGroupsForUser": lambda: {"UserName": "Boss"},
        "CreateRole": lambda: {
            "RoleName": numbered("New"),
            "Path": "/ops/",
            "AssumeRolePolicyDocument": e.trust,
            "Tags": TAGS,
        },
        "UpdateRole": lambda: {"RoleName": "Admin", "Description": "x"},
        "UpdateRoleDescription": lambda: {"RoleName": "Admin", "Description": "x"},
        "UpdateAssumeRolePolicy": lambda: {"RoleName": "Admin", "PolicyDocument": e.trust},
        "CreateServiceLinkedRole": lambda: {
            "AWSServiceName": AUTOSCALING,
            "CustomSuffix": numbered("Blue"),
        },
        "DeleteServiceLinkedRole": lambda: {"RoleName": e.linked_role()},
        "GetServiceLinkedRoleDeletionStatus": lambda: {
            "DeletionTaskId": e.root.call_ok(
                "iam DeleteServiceLinkedRole", RoleName=e.linked_role()
            )["DeletionTaskId"]
        },
        "CreatePolicy": lambda: {
            "PolicyName": numbered("New"),
            "Path": "/rules/",
            "PolicyDocument": READ_POLICY_JSON,
        },
        "DeletePolicy": lambda: {"PolicyArn": e.policy()},
        "GetPolicy": lambda: guard,
        "ListPolicies": dict,
        "ListEntitiesForPolicy": lambda: guard,
        "CreatePolicyVersion": lambda: {
            "PolicyArn": e.policy(),
            "PolicyDocument": READ_POLICY_JSON,
        },
        "GetPolicyVersion": lambda: {**guard, "VersionId": "v1"},
        "ListPolicyVersions": lambda: guard,
        "SetDefaultPolicyVersion": e.versions,
        "DeletePolicyVersion": e.versions,
        "CreateInstanceProfile": lambda: {
            "InstanceProfileName": numbered("New"),
            "Path": "/apps/",
            "Tags": TAGS,
        },
        "GetInstanceProfile": lambda: profile,
        "DeleteInstanceProfile": e.profile,
        "ListInstanceProfiles": dict,
        "ListInstanceProfilesForRole": lambda: {"RoleName": "Admin"},
        "AddRoleToInstanceProfile": lambda: {**e.profile(), "RoleName": "Admin"},
        "RemoveRoleFromInstanceProfile": lambda: {**e.profile(role=True), "RoleName": "Admin"},
        "CreateOpenIDConnectProvider": lambda: {
            "Url": f"https://{numbered('new')}.example.com/Realm",
            "Tags": TAGS,
        },
        "GetOpenIDConnectProvider": lambda: oidc,
        "ListOpenIDConnectProviders": dict,
        "DeleteOpenIDConnectProvider": lambda: {"OpenIDConnectProviderArn": e.oidc_provider()},
        "AddClientIDToOpenIDConnectProvider": lambda: {**oidc, "ClientID": "more"},
        "RemoveClientIDFromOpenIDConnectProvider": lambda: {**oidc, "ClientID": "none"},
        "UpdateOpenIDConnectProviderThumbprint": lambda: {**oidc, "ThumbprintList": ["a" * 40]},
        "CreateSAMLProvider": lambda: {
            "Name": numbered("New"),
            "SAMLMetadataDocument": e.provider.metadata,
            "Tags": TAGS,
        },
        "GetSAMLProvider": lambda: saml,
        "ListSAMLProviders": dict,
        "UpdateSAMLProvider": lambda: {**saml, "SAMLMetadataDocument": e.provider.metadata},
        "DeleteSAMLProvider": lambda: {"SAMLProviderArn": e.saml_provider()},
        "UploadServerCertificate": lambda: {
            "ServerCertificateName": numbered("New"),
            "Path": "/web/",
            **pair,
            "Tags": TAGS,
        },
        "GetServerCertificate": lambda: {"ServerCertificateName": "Site"},
        "ListServerCertificates": dict,
        "UpdateServerCertificate": lambda: {
            "ServerCertificateName": e.server_certificate(numbered("Site")),
            "NewServerCertificateName": numbered("New"),
            "NewPath": "/top/",
        },
        "DeleteServerCertificate": lambda: {
            "ServerCertificateName": e.server_certificate(numbered("Site"))
        },
    }


def iam_credentials(e: Entities) -> dict:
    """Keys, passwords, certificates and devices of users."""
    boss = {"UserName": "Boss"}
    ssh = {**boss, "SSHPublicKeyId": e.ssh}
    certificate = {**boss, "CertificateId": e.certificate}
    credential = {**boss, "ServiceSpecificCredentialId": e.credential}

    def fresh_ssh() -> dict:
        user = e.user()
        created = e.root.call_ok(
            "iam UploadSSHPublicKey", UserName=user, SSHPublicKeyBody=e.pki.ssh
        )
        return {"UserName": user, "SSHPublicKeyId": created["SSHPublicKey"]["SSHPublicKeyId"]}

    def fresh_certificate() -> dict:
        user = e.user()
        created = e.root.call_ok(
            "iam UploadSigningCertificate", UserName=user, CertificateBody=e.pki.leaf_pem
        )
        return {"UserName": user, "CertificateId": created["Certificate"]["CertificateId"]}

    def fresh_credential() -> dict:
        user = e.user()
        return {"UserName": user, "ServiceSpecificCredentialId": e.service_credential(user)}

    def enable() -> dict:
        device = e.device(numbered("Phone"))
        return {"UserName": e.user(), "SerialNumber": device.serial, **device.codes()}

    def resync() -> dict:
        named, device = e.enabled_device()
        return {**named, **device.codes(ahead=10)}

    return {
        "CreateAccessKey": lambda: {"UserName": e.user()},
        "UpdateAccessKey": lambda: {**e.access_key(), **INACTIVE},
        "DeleteAccessKey": e.access_key,
        "ListAccessKeys": lambda: boss,
        "GetAccessKeyLastUsed": lambda: {"AccessKeyId": e.key},
        "CreateLoginProfile": lambda: {"UserName": e.user(), "Password": PASSWORD},
        "GetLoginProfile": lambda: boss,
        "UpdateLoginProfile": lambda: {**boss, "PasswordResetRequired": True},
        "DeleteLoginProfile": e.user_with_password,
        "ChangePassword": lambda: {"OldPassword": PASSWORD, "NewPassword": PASSWORD + "y"},
        "UploadSSHPublicKey": lambda: {"UserName": e.user(), "SSHPublicKeyBody": e.pki.ssh},
        "GetSSHPublicKey": lambda: {**ssh, "Encoding": "SSH"},
        "ListSSHPublicKeys": lambda: boss,
        "UpdateSSHPublicKey": lambda: {**ssh, **INACTIVE},
        "DeleteSSHPublicKey": fresh_ssh,
        "UploadSigningCertificate": lambda: {"UserName": e.user(), "CertificateBody": e.pki.ca_pem},
        "ListSigningCertificates": lambda: boss,
        "UpdateSigningCertificate": lambda: {**certificate, **INACTIVE},
        "DeleteSigningCertificate": fresh_certificate,
        "CreateServiceSpecificCredential": lambda: {
            "UserName": e.user(),
            "ServiceName": CODECOMMIT,
        },
        "ListServiceSpecificCredentials": lambda: boss,
        "UpdateServiceSpecificCredential": lambda: {**credential, **INACTIVE},
        "ResetServiceSpecificCredential": lambda: credential,
        "DeleteServiceSpecificCredential": fresh_credential,
        "CreateVirtualMFADevice": lambda: {
            "VirtualMFADeviceName": numbered("New"),
            "Path": "/things/",
            "Tags": TAGS,
        },
        "EnableMFADevice": enable,
        "ResyncMFADevice": resync,
        "DeactivateMFADevice": lambda: e.enabled_device()[0],
        "DeleteVirtualMFADevice": lambda: {"SerialNumber": e.device(numbered("Phone")).serial},
        "GetMFADevice": lambda: {**boss, "SerialNumber": e.phone.serial},
        "ListMFADevices": lambda: boss,
        "ListVirtualMFADevices": dict,
    }


def disable_issuer(e: Entities) -> dict:
    """Disables the issuer, which the same operation of the other protocol may have enabled."""
    e.root.call("iam DisableOutboundWebIdentityFederation")
    return {}


def iam_account(e: Entities) -> dict:
    """Settings of the account, reports and simulations."""
    boss = e.arn("user/staff/Boss")

    def report():
        return e.root.call_ok("iam GenerateServiceLastAccessedDetails", Arn=boss)["JobId"]

    def entity():
        return f"{e.organization.id}/{e.organization.root}"

    def organization():
        return e.root.call_ok("iam GenerateOrganizationsAccessReport", EntityPath=entity())["JobId"]

    return {
        "CreateAccountAlias": lambda: {"AccountAlias": "tide"},
        "ListAccountAliases": dict,
        "DeleteAccountAlias": lambda: {"AccountAlias": "tide"},
        "UpdateAccountPasswordPolicy": lambda: {"MinimumPasswordLength": 8},
        "GetAccountPasswordPolicy": dict,
        "DeleteAccountPasswordPolicy": dict,
        "GetAccountSummary": dict,
        "GetAccountAuthorizationDetails": dict,
        "GetAccountProperties": dict,
        "PutAccountProperties": lambda: {"Properties": {"Team/Owner": "tide"}},
        "SetSecurityTokenServicePreferences": lambda: {"GlobalEndpointTokenVersion": "v2Token"},
        "GenerateCredentialReport": dict,
        "GetCredentialReport": dict,
        "GenerateServiceLastAccessedDetails": lambda: {"Arn": boss},
        "GetServiceLastAccessedDetails": lambda: {"JobId": report()},
        "GetServiceLastAccessedDetailsWithEntities": lambda: {
            "JobId": report(),
            "ServiceNamespace": "s3",
        },
        "ListPoliciesGrantingServiceAccess": lambda: {"Arn": boss, "ServiceNamespaces": ["s3"]},
        "GenerateOrganizationsAccessReport": lambda: {"EntityPath": entity()},
        "GetOrganizationsAccessReport": lambda: {"JobId": organization()},
        "ListOrganizationsFeatures": dict,
        "EnableOrganizationsRootCredentialsManagement": dict,
        "EnableOrganizationsRootSessions": dict,
        "DisableOrganizationsRootSessions": dict,
        "DisableOrganizationsRootCredentialsManagement": dict,
        "EnableOutboundWebIdentityFederation": lambda: disable_issuer(e),
        "GetOutboundWebIdentityFederationInfo": dict,
        "DisableOutboundWebIdentityFederation": dict,
        "SimulateCustomPolicy": lambda: {"PolicyInputList": [READ_POLICY_JSON], **REPORT},
        "SimulatePrincipalPolicy": lambda: {"PolicySourceArn": boss, **REPORT},
        "GetContextKeysForCustomPolicy": lambda: {"PolicyInputList": [READ_POLICY_JSON]},
        "GetContextKeysForPrincipalPolicy": lambda: {"PolicySourceArn": boss},
    }


def sts(e: Entities, unprivileged: Caller) -> dict:
    """Operations of STS."""
    attributes = {"Role": f"{e.staff},{e.saml}", "RoleSessionName": "ada"}

    def assertion():
        return base64.b64encode(e.provider.response(attributes)).decode()

    session = {"RoleSessionName": "work"}
    return {
        "AssumeRole": lambda: {"RoleArn": e.arn("role/ops/Admin"), **session},
        "AssumeRoleWithWebIdentity": lambda: {
            "RoleArn": e.ci,
            **session,
            "WebIdentityToken": e.issuer.token,
        },
        "AssumeRoleWithSAML": lambda: {
            "RoleArn": e.staff,
            "PrincipalArn": e.saml,
            "SAMLAssertion": assertion,
        },
        "AssumeRoot": lambda: {"TargetPrincipal": e.organization.account(), "TaskPolicyArn": TASK},
        "DecodeAuthorizationMessage": lambda: {"EncodedMessage": e.denial(unprivileged)},
        "GetAccessKeyInfo": lambda: {"AccessKeyId": e.key},
        "GetCallerIdentity": dict,
        "GetFederationToken": lambda: {"Name": "Guest", "Policy": READ_POLICY_JSON},
        "GetSessionToken": dict,
        "GetWebIdentityToken": lambda: {"Audience": AUDIENCE, "SigningAlgorithm": "ES384"},
    }


def only_grpc(e: Entities) -> dict:
    """Operations that AWS does not have."""
    authz = {
        "request": {
            "principal": e.arn("user/staff/Boss"),
            "action": "s3:GetObject",
            "resource": "arn:aws:s3:::a/b",
        }
    }
    no_node, new_node = {"id": NO_NODE}, {"id": NEW_NODE}
    location = {
        "region": "eu-central-1",
        "peer_address": "127.0.0.1:1",
        "client_address": "127.0.0.1:1",
    }
    link = {"from_region": "here-1", "to_region": "there-1", "delay": "0.001s"}
    return {
        "AccountService/CreateAccount": lambda: {
            "name": (name := f"m{numbered('')[1:]}"),
            "email": f"{name}@example.com",
        },
        "AccountService/GetAccount": lambda: {"account_id": e.account},
        "AccountService/ListAccounts": dict,
        "AccountService/ListQuotas": lambda: {"account_id": e.account},
        "AccountService/SetQuota": lambda: {
            "account_id": e.account,
            "name": "RolesPerAccount",
            "value": 2000,
        },
        "AccountService/ImportAccessKey": lambda: {
            "account_id": e.account,
            "user_name": e.user(),
            "access_key_id": numbered("imported"),
            "secret_access_key": "an imported secret",
        },
        "AccountService/AddOrganizationMember": lambda: {
            "account_id": e.member_account(),
            "organization_id": e.organization.id,
        },
        "AccountService/RemoveOrganizationMember": lambda: {
            "account_id": e.organization.account(),
            "organization_id": e.organization.id,
        },
        "AccountService/DeleteAccount": lambda: {"account_id": e.member_account()},
        "AccountService/ReopenAccount": lambda: {"account_id": e.organization.closed_account()},
        "IamService/ImportHardwareToken": lambda: {
            "serial_number": "Gaht00000001",
            "base32_seed": "A" * 32,
        },
        "IamService/DeleteHardwareToken": lambda: e.hardware_token("Gaht00000002"),
        "DecisionService/Authorize": lambda: authz,
        "DecisionService/BatchAuthorize": lambda: {"requests": [authz["request"]]},
        "DecisionService/AuthorizeStream": lambda: authz,
        "DecisionService/Explain": lambda: authz,
        "DecisionService/PlanResources": lambda: {
            "request": authz["request"] | {"action": "docs:Read", "resource": "arn:aws:docs:::a/"}
        },
        "FollowerService/Follow": lambda: START,
        "GatewayService/AuthorizeSignedRequest": lambda: {"anonymous": True},
        "GatewayService/Multiplex": dict,
        "GatewayService/VerifySignatures": lambda: {"credential": {}, "signed": [{}]},
        "PropagationService/WaitForPropagation": lambda: {"token": e.change()},
        "PropagationService/WatchPropagation": dict,
        "PropagationService/GetReplicationStatus": dict,
        "PropagationService/ListFollowers": dict,
        "QuarantineService/Quarantine": lambda: quarantine_request(
            {"principal_arn": e.arn(f"user/staff/{e.user()}")}
        ),
        "QuarantineService/ListQuarantines": dict,
        "QuarantineService/LiftQuarantine": lambda: {"quarantine_ids": [e.quarantine()]},
        "QuarantineService/RevokeSessionsBefore": lambda: {
            "role_arn": e.arn(f"role/ops/{e.role()}")
        },
        "MembershipService/DescribeMembership": dict,
        "MembershipService/ListEndpoints": dict,
        "MembershipService/CreateJoinToken": lambda: {
            **new_node,
            "region": "eu-central-1",
            "lifetime": "900s",
        },
        "MembershipService/DrainNode": lambda: new_node,
        "MembershipService/SetSpare": lambda: {"node": NEW_NODE},
        "MembershipService/RetireNode": lambda: new_node,
        "MembershipService/EvictNode": lambda: new_node,
        "MembershipService/TransferLeader": lambda: no_node,
        "MembershipService/ResetGroupTime": lambda: {"group": 999},
        "MembershipService/AddGroup": lambda: {"voters": [NO_NODE]},
        "MembershipService/MigrateAccount": lambda: {"account_id": "999999999999", "group": 1},
        "MembershipService/RecoverCluster": lambda: {"voters": [NO_NODE]},
        "ClusterService/DescribeCluster": dict,
        "ClusterService/DescribeNode": dict,
        # Without `unconfirmed`, the outcome would depend on how soon each Raft group has a leader.
        "ClusterService/CreateBackup": lambda: {"unconfirmed": True},
        "ClusterService/RecordBackup": dict,
        "ClusterService/RegisterNode": lambda: {"node": new_node | location},
        "ClusterService/ChangeVoters": lambda: {"voters": [NO_NODE]},
        "ClusterService/RemoveNode": lambda: new_node,
        "ClusterService/SetIssuing": lambda: {**new_node, "allowed": True},
        "ClusterService/SetLink": lambda: {"link": link},
        "ClusterService/ListLinks": dict,
        "ClusterService/ClearLinks": dict,
        "ClusterService/SetPropagationModel": lambda: {"model": "instant"},
        "ClusterService/FreezePropagation": dict,
        "ClusterService/ThawPropagation": dict,
        "ClusterService/HoldChange": lambda: {"token": e.change()},
        "ClusterService/ReleaseChange": lambda: {"token": e.change()},
        "ClusterService/ListHeldChanges": dict,
        "ClusterService/SetClock": dict,
        "AuditService/LookupEvents": lambda: {
            "lookup_attributes": [{"attribute_key": "EventName", "attribute_value": "None"}]
        },
        "AuditService/FollowEvents": dict,
        "SignInService/GetSignInProfile": lambda: {"user_name": "Boss"},
        "SignInService/ListSessions": lambda: {"user_name": "Boss"},
        "SignInService/RevokeSessions": lambda: {"role_name": "Admin"},
        "SignInService/UnlockUser": lambda: {"user_name": "Boss"},
        "UserStatusService/DisableUser": lambda: {"user_name": e.user(), "reason": "a test"},
        "UserStatusService/EnableUser": lambda: {"user_name": "Boss"},
        "UserStatusService/UpdateUserStatus": lambda: {
            "user_name": e.user(),
            "user_type": "service",
        },
        "UserStatusService/SetUserMfaRequirement": lambda: {"user_name": e.user()},
        "UserStatusService/GetUserStatus": lambda: {"user_name": "Boss"},
        "UserStatusService/ListUserStatuses": dict,
        "SignInService/SetRootPassword": lambda: {"password": PASSWORD},
        "SignInService/CancelRootRecovery": dict,
        "AnalysisService/FindEscalationPaths": lambda: {"principals": [e.ci], "verify": True},
        "SignInService/GetSignInSettings": dict,
        "SignInService/SetSignInRules": lambda: {"rules": "modern"},
        "SignInService/PutSignInProvider": lambda: {
            "name": "idp",
            "provider_arn": e.saml,
            "allow_unsolicited": True,
        },
        "SignInService/DeleteSignInProvider": lambda: {"name": "idp"},
        "ControlService/GetControls": dict,
        "ControlService/PreviewControls": lambda: {"update": {"preset": "pci-dss"}},
        "ControlService/SetControls": lambda: {"update": {"key_age_days_max": 3650}},
        "ControlService/GetControlMinimum": dict,
        "ControlService/PreviewControlMinimum": lambda: {"update": {"preset": "pci-dss"}},
        "ControlService/SetControlMinimum": lambda: {"update": {"require_mfa": False}},
        "ControlService/CreateControlException": e.exception,
        "ControlService/ListControlExceptions": dict,
        "ControlService/DeleteControlException": e.active_exception,
        "AccessReviewService/StartAccessReview": lambda: {"validate_only": True},
        "AccessReviewService/ListAccessReviews": dict,
        "AccessReviewService/PutAccessReviewSchedule": dict,
        "AccessReviewService/GetAccessReview": lambda: {"review_id": "999"},
        "AccessReviewService/ListAccessReviewItems": lambda: {"review_id": "999"},
        "AccessReviewService/AssignAccessReviewItems": lambda: {"review_id": "999"},
        "AccessReviewService/SignOffAccessReview": lambda: {"review_id": "999"},
        "AccessReviewService/CancelAccessReview": lambda: {"review_id": "999"},
        "AccessReviewService/ExportAccessReview": lambda: {"review_id": "999"},
        "AccessReviewService/DecideAccessReviewItems": lambda: {
            "review_id": "999",
            "decision": "REVIEW_DECISION_KEEP",
        },
        "AuditService/ListDigests": dict,
        "AuditService/ListSinks": dict,
        "AuditService/ResumeSinks": dict,
        "AuditService/CreateSink": lambda: {
            "sink_name": "hook",
            "kind": "webhook",
            "address": "https://127.0.0.1:1/x",
            "secret": PASSWORD,
        },
        "AuditService/DeleteSink": lambda: {"sink_name": "hook"},
        "ChangeService/ApplyChangeSet": lambda: {
            "steps": [
                {"operation": "CreateUser", "parameters": json.dumps({"UserName": numbered("New")})}
            ]
        },
        "ChangeService/Watch": dict,
        "DefinitionService/PutServiceDefinition": lambda: {
            "document": '{"prefix": "docs", "actions": {"Read": {"accessLevel": "Read"}}}'
        },
        "DefinitionService/GetServiceDefinition": lambda: {"prefix": "docs"},
        "DefinitionService/ListServiceDefinitions": dict,
        "InactivityService/ListInactiveIdentities": dict,
        "DefinitionService/DeleteServiceDefinition": lambda: {"prefix": "docs"},
        "ReportService/GetComplianceReport": lambda: {"standard": "pci-dss"},
        "ResourceService/ClaimResource": e.bucket,
        "ResourceService/AdoptResource": e.bucket,
        "ResourceService/ConfirmResourceClaim": lambda: e.claim("ClaimResource"),
        "ResourceService/ActivateResource": lambda: e.claim("ClaimResource", confirm=True),
        "ResourceService/ReleaseResource": e.claim,
        "ResourceService/PutResourcePolicy": e.bucket_policy,
        "ResourceService/DeleteResourcePolicy": e.claim,
        "ResourceService/PutCorsConfiguration": e.claim,
        "ResourceService/PutPublicAccessBlock": lambda: (
            e.claim() | {"public_access_block": {"block_public_policy": True}}
        ),
        "ResourceService/GetResource": lambda: {"arn": e.claim()["arn"]},
        "ResourceService/ListResources": dict,
        "BucketService/ListAccessibleBuckets": dict,
        "BucketService/GetBucketPolicy": lambda: {"bucket_name": e.own_bucket()["bucket_name"]},
        "BucketService/PutBucketPolicy": e.own_bucket,
        "InstanceService/RegisterInstance": lambda: {"role_name": "Admin", "region": HOME_REGION},
        "InstanceService/ListInstances": dict,
        "InstanceService/DeregisterInstance": lambda: {
            "instance_id": e.instance()["instance"]["instance_id"]
        },
        "WorkloadService/GetRoleCredentials": lambda: {
            "instance_secret": e.instance()["instance_secret"]
        },
    }


def access_analyzer() -> dict:
    identity = {"policyDocument": READ_POLICY_JSON, "policyType": "IDENTITY_POLICY"}
    return {
        "accessanalyzer ValidatePolicy": lambda: identity,
        "accessanalyzer CheckAccessNotGranted": lambda: (
            identity | {"access": [{"actions": ["iam:PassRole"]}]}
        ),
        "accessanalyzer CheckNoNewAccess": lambda: {
            "existingPolicyDocument": READ_POLICY_JSON,
            "newPolicyDocument": READ_POLICY_JSON,
            "policyType": "IDENTITY_POLICY",
        },
        "accessanalyzer CheckNoPublicAccess": lambda: {
            "policyDocument": trust_policy({"AWS": "123456789012"}, "sts:AssumeRole"),
            "resourceType": "AWS::IAM::AssumeRolePolicyDocument",
        },
    }


def unsupported() -> dict:
    """Unsupported operations, with well-formed parameters that name nothing."""
    request = {"DelegationRequestId": "x" * 16}
    template = {"TemplateArn": "arn:aws:iam::aws:role-template/None"}
    permissions = {"PolicyTemplateArn": template["TemplateArn"]}
    delegation = {
        "Description": "x",
        "Permissions": permissions,
        "RequestorWorkflowId": "x" * 5,
        "NotificationChannel": "xx",
        "SessionDuration": 300,
    }
    verbs = ("Accept{}", "Associate{}", "Get{}", "Reject{}", "Update{}")
    return {
        **{f"iam {verb.format('DelegationRequest')}": lambda: request for verb in verbs},
        "iam SendDelegationToken": lambda: request,
        "iam CreateDelegationRequest": lambda: delegation,
        "iam AcquireRole": lambda: template,
        "iam GetRoleTemplateVersion": lambda: template,
        "iam GetHumanReadableSummary": lambda: {"EntityArn": template["TemplateArn"]},
        "sts GetDelegatedAccessToken": lambda: {"TradeInToken": "traded-in"},
    }


def aws_name(method: str) -> str | None:
    """Returns the name that a gRPC method of IAM or STS has in the AWS protocol."""
    service, _, name = method.partition("/")
    return f"{service[:3].lower()} {name}" if service in ("IamService", "StsService") else None


def in_chains(operations) -> list[tuple[str, ...]]:
    """Groups operations into sequences that are independent of each other."""
    chained = {operation for chain in CHAINS for operation in chain}
    return [
        *CHAINS,
        *((operation,) for operation in sorted(operations) if operation not in chained),
    ]


def parameter_factories(e: Entities, unprivileged: Caller) -> dict:
    """Returns a function for each operation that returns valid parameters."""
    iam = policies(e) | tags(e) | iam_entities(e) | iam_credentials(e) | iam_account(e)
    table = {f"iam {name}": make for name, make in iam.items()}
    table |= {f"sts {name}": make for name, make in sts(e, unprivileged).items()}
    # An operation takes the same parameters in both protocols.
    table |= {
        method: table[aws_name(method)] for method in grpc_methods() if aws_name(method) in table
    }
    return table | access_analyzer() | organizations(e.organization) | unsupported() | only_grpc(e)
