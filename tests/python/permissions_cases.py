"""One set of valid parameters for each operation, for `permissions.py`.

A function makes the parameters when the test begins, with the entities that they name.
"""

import base64

from aws_clients import READS
from permissions_callers import Caller
from permissions_world import AUTOSCALING, CODECOMMIT, PASSWORD, TAGS, World, contain, numbered

TASK = {"arn": "arn:aws:iam::aws:policy/root-task/IAMDeleteRootUserCredentials"}
AUDIENCE = ["https://api.example.com"]
REPORT = {"ActionNames": ["s3:GetObject"]}
ACTIVE = {"Status": "Inactive"}
# A node that isn't there, for calls that would harm the cluster, and one that is added and never started.
NO_NODE, NEW_NODE = 98, 99

# Operations on a setting of the whole account: one after the other, in this order.
CHAINS = (
    ("iam CreateAccountAlias", "iam ListAccountAliases", "iam DeleteAccountAlias"),
    ("iam UpdateAccountPasswordPolicy", "iam GetAccountPasswordPolicy", "iam DeleteAccountPasswordPolicy"),
    ("iam GenerateCredentialReport", "iam GetCredentialReport"),
    (
        "iam EnableOutboundWebIdentityFederation",
        "iam GetOutboundWebIdentityFederationInfo",
        "sts GetWebIdentityToken",
        "iam DisableOutboundWebIdentityFederation",
    ),
    (
        "iam EnableOrganizationsRootCredentialsManagement",
        "iam EnableOrganizationsRootSessions",
        "iam ListOrganizationsFeatures",
        "sts AssumeRoot",
        "iam DisableOrganizationsRootSessions",
        "iam DisableOrganizationsRootCredentialsManagement",
    ),
    ("AuditService/CreateSink", "AuditService/DeleteSink"),
    ("SignInService/PutSignInProvider", "SignInService/DeleteSignInProvider"),
    ("ClusterService/FreezePropagation", "ClusterService/ThawPropagation"),
    ("ClusterService/HoldChange", "ClusterService/ListHeldChanges", "ClusterService/ReleaseChange"),
    # A node that nobody starts.
    (
        "MembershipService/CreateJoinToken",
        "ClusterService/RegisterNode",
        "ClusterService/SetIssuing",
        "MembershipService/DrainNode",
        "ClusterService/RemoveNode",
        "MembershipService/RetireNode",
        "MembershipService/EvictNode",
    ),
    ("ClusterService/SetLink", "ClusterService/ListLinks", "ClusterService/ClearLinks"),
)


def policies(w: World) -> dict:
    """What users, groups and roles have alike."""
    table = {}
    for kind, name in (("User", "Boss"), ("Group", "Crew"), ("Role", "Admin")):
        one = {f"{kind}Name": name}
        own = {**one, "PolicyName": "Own"}
        table |= {
            f"Attach{kind}Policy": lambda one=one: {**one, "PolicyArn": w.guard},
            f"Detach{kind}Policy": lambda kind=kind: w.attached(kind),
            f"ListAttached{kind}Policies": lambda one=one: one,
            f"Put{kind}Policy": lambda own=own: {**own, "PolicyDocument": READS},
            f"Get{kind}Policy": lambda own=own: own,
            f"Delete{kind}Policy": lambda kind=kind: w.inline(kind),
            f"List{kind}Policies": lambda one=one: one,
            f"Get{kind}": lambda one=one: one,
            f"Delete{kind}": lambda kind=kind: w.entity(kind),
            f"List{kind}s": dict,
        }
        if kind == "Group":
            continue
        bounded = getattr(w, kind.lower())
        table |= {
            f"Put{kind}PermissionsBoundary": lambda one=one: {**one, "PermissionsBoundary": w.guard},
            f"Delete{kind}PermissionsBoundary": lambda k=kind, make=bounded: {f"{k}Name": make(PermissionsBoundary=w.guard)},
        }
    return table


def tags(w: World) -> dict:
    """What everything that has tags has alike."""
    table = {}
    for kind, one in {
        "User": {"UserName": "Boss"},
        "Role": {"RoleName": "Admin"},
        "Policy": {"PolicyArn": w.guard},
        "InstanceProfile": {"InstanceProfileName": "Web"},
        "OpenIDConnectProvider": {"OpenIDConnectProviderArn": w.oidc},
        "SAMLProvider": {"SAMLProviderArn": w.saml},
        "ServerCertificate": {"ServerCertificateName": "Site"},
        "MFADevice": {"SerialNumber": w.phone.serial},
    }.items():
        table |= {
            f"Tag{kind}": lambda one=one: {**one, "Tags": TAGS},
            f"Untag{kind}": lambda one=one: {**one, "TagKeys": ["Gone"]},
            f"List{kind}Tags": lambda one=one: one,
        }
    return table


def iam_entities(w: World) -> dict:
    """Users, groups, roles, policies, instance profiles and identity providers."""
    profile = {"InstanceProfileName": "Web"}
    oidc, saml = {"OpenIDConnectProviderArn": w.oidc}, {"SAMLProviderArn": w.saml}
    guard = {"PolicyArn": w.guard}
    pair = {"CertificateBody": w.pki.ec_pem, "PrivateKey": w.pki.ec_key}
    return {
        "CreateUser": lambda: {"UserName": numbered("New"), "Path": "/staff/", "Tags": TAGS, "PermissionsBoundary": w.guard},
        "UpdateUser": lambda: {"UserName": w.user(), "NewUserName": numbered("New"), "NewPath": "/top/"},
        "CreateGroup": lambda: {"GroupName": numbered("New"), "Path": "/teams/"},
        "UpdateGroup": lambda: {"GroupName": w.group(), "NewGroupName": numbered("New"), "NewPath": "/top/"},
        "AddUserToGroup": lambda: {"GroupName": w.group(), "UserName": "Boss"},
        "RemoveUserFromGroup": w.members,
        "ListGroupsForUser": lambda: {"UserName": "Boss"},
        "CreateRole": lambda: {"RoleName": numbered("New"), "Path": "/ops/", "AssumeRolePolicyDocument": w.trust, "Tags": TAGS},
        "UpdateRole": lambda: {"RoleName": "Admin", "Description": "x"},
        "UpdateRoleDescription": lambda: {"RoleName": "Admin", "Description": "x"},
        "UpdateAssumeRolePolicy": lambda: {"RoleName": "Admin", "PolicyDocument": w.trust},
        "CreateServiceLinkedRole": lambda: {"AWSServiceName": AUTOSCALING, "CustomSuffix": numbered("Blue")},
        "DeleteServiceLinkedRole": lambda: {"RoleName": w.linked_role()},
        "GetServiceLinkedRoleDeletionStatus": lambda: {
            "DeletionTaskId": w.root.do("iam DeleteServiceLinkedRole", RoleName=w.linked_role())["DeletionTaskId"]
        },
        "CreatePolicy": lambda: {"PolicyName": numbered("New"), "Path": "/rules/", "PolicyDocument": READS},
        "DeletePolicy": lambda: {"PolicyArn": w.policy()},
        "GetPolicy": lambda: guard,
        "ListPolicies": dict,
        "ListEntitiesForPolicy": lambda: guard,
        "CreatePolicyVersion": lambda: {"PolicyArn": w.policy(), "PolicyDocument": READS},
        "GetPolicyVersion": lambda: {**guard, "VersionId": "v1"},
        "ListPolicyVersions": lambda: guard,
        "SetDefaultPolicyVersion": w.versions,
        "DeletePolicyVersion": w.versions,
        "CreateInstanceProfile": lambda: {"InstanceProfileName": numbered("New"), "Path": "/apps/", "Tags": TAGS},
        "GetInstanceProfile": lambda: profile,
        "DeleteInstanceProfile": w.profile,
        "ListInstanceProfiles": dict,
        "ListInstanceProfilesForRole": lambda: {"RoleName": "Admin"},
        "AddRoleToInstanceProfile": lambda: {**w.profile(), "RoleName": "Admin"},
        "RemoveRoleFromInstanceProfile": lambda: {**w.profile(role=True), "RoleName": "Admin"},
        "CreateOpenIDConnectProvider": lambda: {"Url": f"https://{numbered('new')}.example.com/Realm", "Tags": TAGS},
        "GetOpenIDConnectProvider": lambda: oidc,
        "ListOpenIDConnectProviders": dict,
        "DeleteOpenIDConnectProvider": lambda: {"OpenIDConnectProviderArn": w.oidc_provider()},
        "AddClientIDToOpenIDConnectProvider": lambda: {**oidc, "ClientID": "more"},
        "RemoveClientIDFromOpenIDConnectProvider": lambda: {**oidc, "ClientID": "none"},
        "UpdateOpenIDConnectProviderThumbprint": lambda: {**oidc, "ThumbprintList": ["a" * 40]},
        "CreateSAMLProvider": lambda: {"Name": numbered("New"), "SAMLMetadataDocument": w.provider.metadata, "Tags": TAGS},
        "GetSAMLProvider": lambda: saml,
        "ListSAMLProviders": dict,
        "UpdateSAMLProvider": lambda: {**saml, "SAMLMetadataDocument": w.provider.metadata},
        "DeleteSAMLProvider": lambda: {"SAMLProviderArn": w.saml_provider()},
        "UploadServerCertificate": lambda: {"ServerCertificateName": numbered("New"), "Path": "/web/", **pair, "Tags": TAGS},
        "GetServerCertificate": lambda: {"ServerCertificateName": "Site"},
        "ListServerCertificates": dict,
        "UpdateServerCertificate": lambda: {
            "ServerCertificateName": w.server_certificate(numbered("Site")),
            "NewServerCertificateName": numbered("New"),
            "NewPath": "/top/",
        },
        "DeleteServerCertificate": lambda: {"ServerCertificateName": w.server_certificate(numbered("Site"))},
    }


def iam_credentials(w: World) -> dict:
    """Keys, passwords, certificates and devices of users."""
    boss = {"UserName": "Boss"}
    ssh = {**boss, "SSHPublicKeyId": w.ssh}
    certificate = {**boss, "CertificateId": w.certificate}
    credential = {**boss, "ServiceSpecificCredentialId": w.credential}

    def fresh_ssh() -> dict:
        user = w.user()
        made = w.root.do("iam UploadSSHPublicKey", UserName=user, SSHPublicKeyBody=w.pki.ssh)
        return {"UserName": user, "SSHPublicKeyId": made["SSHPublicKey"]["SSHPublicKeyId"]}

    def fresh_certificate() -> dict:
        user = w.user()
        made = w.root.do("iam UploadSigningCertificate", UserName=user, CertificateBody=w.pki.leaf_pem)
        return {"UserName": user, "CertificateId": made["Certificate"]["CertificateId"]}

    def fresh_credential() -> dict:
        user = w.user()
        return {"UserName": user, "ServiceSpecificCredentialId": w.service_credential(user)}

    def enable() -> dict:
        device = w.device(numbered("Phone"))
        return {"UserName": w.user(), "SerialNumber": device.serial, **device.codes()}

    def resync() -> dict:
        named, device = w.enabled_device()
        return {**named, **device.codes(ahead=10)}

    return {
        "CreateAccessKey": lambda: {"UserName": w.user()},
        "UpdateAccessKey": lambda: {**w.access_key(), **ACTIVE},
        "DeleteAccessKey": w.access_key,
        "ListAccessKeys": lambda: boss,
        "GetAccessKeyLastUsed": lambda: {"AccessKeyId": w.key},
        "CreateLoginProfile": lambda: {"UserName": w.user(), "Password": PASSWORD},
        "GetLoginProfile": lambda: boss,
        "UpdateLoginProfile": lambda: {**boss, "PasswordResetRequired": True},
        "DeleteLoginProfile": w.signed_in,
        "ChangePassword": lambda: {"OldPassword": PASSWORD, "NewPassword": PASSWORD + "y"},
        "UploadSSHPublicKey": lambda: {"UserName": w.user(), "SSHPublicKeyBody": w.pki.ssh},
        "GetSSHPublicKey": lambda: {**ssh, "Encoding": "SSH"},
        "ListSSHPublicKeys": lambda: boss,
        "UpdateSSHPublicKey": lambda: {**ssh, **ACTIVE},
        "DeleteSSHPublicKey": fresh_ssh,
        "UploadSigningCertificate": lambda: {"UserName": w.user(), "CertificateBody": w.pki.ca_pem},
        "ListSigningCertificates": lambda: boss,
        "UpdateSigningCertificate": lambda: {**certificate, **ACTIVE},
        "DeleteSigningCertificate": fresh_certificate,
        "CreateServiceSpecificCredential": lambda: {"UserName": w.user(), "ServiceName": CODECOMMIT},
        "ListServiceSpecificCredentials": lambda: boss,
        "UpdateServiceSpecificCredential": lambda: {**credential, **ACTIVE},
        "ResetServiceSpecificCredential": lambda: credential,
        "DeleteServiceSpecificCredential": fresh_credential,
        "CreateVirtualMFADevice": lambda: {"VirtualMFADeviceName": numbered("New"), "Path": "/things/", "Tags": TAGS},
        "EnableMFADevice": enable,
        "ResyncMFADevice": resync,
        "DeactivateMFADevice": lambda: w.enabled_device()[0],
        "DeleteVirtualMFADevice": lambda: {"SerialNumber": w.device(numbered("Phone")).serial},
        "GetMFADevice": lambda: {**boss, "SerialNumber": w.phone.serial},
        "ListMFADevices": lambda: boss,
        "ListVirtualMFADevices": dict,
    }


def iam_account(w: World) -> dict:
    """Settings of the account, reports and simulations."""
    boss = w.arn("user/staff/Boss")
    report = lambda: w.root.do("iam GenerateServiceLastAccessedDetails", Arn=boss)["JobId"]
    entity = lambda: w.root.do("iam ListOrganizationsFeatures")["OrganizationId"] + "/r-0000"
    organization = lambda: w.root.do("iam GenerateOrganizationsAccessReport", EntityPath=entity())["JobId"]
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
        "GetServiceLastAccessedDetailsWithEntities": lambda: {"JobId": report(), "ServiceNamespace": "s3"},
        "ListPoliciesGrantingServiceAccess": lambda: {"Arn": boss, "ServiceNamespaces": ["s3"]},
        "GenerateOrganizationsAccessReport": lambda: {"EntityPath": entity()},
        "GetOrganizationsAccessReport": lambda: {"JobId": organization()},
        "ListOrganizationsFeatures": dict,
        "EnableOrganizationsRootCredentialsManagement": dict,
        "EnableOrganizationsRootSessions": dict,
        "DisableOrganizationsRootSessions": dict,
        "DisableOrganizationsRootCredentialsManagement": dict,
        "EnableOutboundWebIdentityFederation": dict,
        "GetOutboundWebIdentityFederationInfo": dict,
        "DisableOutboundWebIdentityFederation": dict,
        "SimulateCustomPolicy": lambda: {"PolicyInputList": [READS], **REPORT},
        "SimulatePrincipalPolicy": lambda: {"PolicySourceArn": boss, **REPORT},
        "GetContextKeysForCustomPolicy": lambda: {"PolicyInputList": [READS]},
        "GetContextKeysForPrincipalPolicy": lambda: {"PolicySourceArn": boss},
    }


def sts(w: World, nobody: Caller) -> dict:
    """Sessions, and what is asked about them."""
    attributes = {"Role": f"{w.staff},{w.saml}", "RoleSessionName": "ada"}
    assertion = lambda: base64.b64encode(w.provider.response(attributes)).decode()
    session = {"RoleSessionName": "work"}
    return {
        "AssumeRole": lambda: {"RoleArn": w.arn("role/ops/Admin"), **session},
        "AssumeRoleWithWebIdentity": lambda: {"RoleArn": w.ci, **session, "WebIdentityToken": w.issuer.token},
        "AssumeRoleWithSAML": lambda: {"RoleArn": w.staff, "PrincipalArn": w.saml, "SAMLAssertion": assertion},
        "AssumeRoot": lambda: {"TargetPrincipal": w.account_of_member(), "TaskPolicyArn": TASK},
        "DecodeAuthorizationMessage": lambda: {"EncodedMessage": w.denial(nobody)},
        "GetAccessKeyInfo": lambda: {"AccessKeyId": w.key},
        "GetCallerIdentity": dict,
        "GetFederationToken": lambda: {"Name": "Guest", "Policy": READS},
        "GetSessionToken": dict,
        "GetWebIdentityToken": lambda: {"Audience": AUDIENCE, "SigningAlgorithm": "ES384"},
    }


def only_grpc(w: World) -> dict:
    """What only Tidegate has. Calls that would harm the cluster name a node that isn't there."""
    question = {"question": {"principal": w.arn("user/staff/Boss"), "action": "s3:GetObject", "resource": "arn:aws:s3:::a/b"}}
    no_node, new_node = {"id": NO_NODE}, {"id": NEW_NODE}
    place = {"region": "eu-central-1", "peer_address": "https://127.0.0.1:1", "client_address": "https://127.0.0.1:1"}
    link = {"from_region": "here-1", "to_region": "there-1", "delay": "0.001s"}
    return {
        "AccountService/CreateAccount": lambda: {"name": (name := f"m{numbered('')[1:]}"), "email": f"{name}@example.com"},
        "AccountService/GetAccount": lambda: {"account_id": w.account},
        "AccountService/ListAccounts": dict,
        "AccountService/ListQuotas": lambda: {"account_id": w.account},
        "AccountService/SetQuota": lambda: {"account_id": w.account, "name": "RolesPerAccount", "value": 2000},
        "AccountService/DeleteAccount": lambda: {"account_id": w.account_of_member()},
        "IamService/ImportHardwareToken": lambda: {"serial_number": "Gaht00000001", "base32_seed": "A" * 32},
        "IamService/DeleteHardwareToken": lambda: w.hardware_token("Gaht00000002"),
        "DecisionService/Authorize": lambda: question,
        "DecisionService/BatchAuthorize": lambda: {"questions": [question["question"]]},
        "DecisionService/AuthorizeStream": lambda: question,
        "DecisionService/Explain": lambda: question,
        "PropagationService/WaitForPropagation": lambda: {"token": w.change()},
        "PropagationService/WatchPropagation": dict,
        "PropagationService/GetReplicationStatus": dict,
        "QuarantineService/Quarantine": lambda: contain({"principal_arn": w.arn(f"user/staff/{w.user()}")}),
        "QuarantineService/ListQuarantines": dict,
        "QuarantineService/LiftQuarantine": lambda: {"quarantine_ids": [w.quarantine()]},
        "QuarantineService/VoidSessions": lambda: {"role_arn": w.arn(f"role/ops/{w.role()}")},
        "MembershipService/DescribeMembership": dict,
        "MembershipService/CreateJoinToken": lambda: {**new_node, "region": "eu-central-1", "lifetime": "900s"},
        "MembershipService/DrainNode": lambda: new_node,
        "MembershipService/RetireNode": lambda: new_node,
        "MembershipService/EvictNode": lambda: new_node,
        "MembershipService/TransferLeader": lambda: no_node,
        "MembershipService/AddGroup": lambda: {"voters": [NO_NODE]},
        "MembershipService/MoveAccount": lambda: {"account_id": "999999999999", "group": 1},
        "MembershipService/RecoverCluster": lambda: {"voters": [NO_NODE]},
        "ClusterService/DescribeCluster": dict,
        "ClusterService/DescribeNode": dict,
        "ClusterService/CreateBackup": dict,
        "ClusterService/RegisterNode": lambda: {"node": new_node | place},
        "ClusterService/ChangeVoters": lambda: {"voters": [NO_NODE]},
        "ClusterService/RemoveNode": lambda: new_node,
        "ClusterService/SetIssuing": lambda: {**new_node, "allowed": True},
        "ClusterService/SetLink": lambda: {"link": link},
        "ClusterService/ListLinks": dict,
        "ClusterService/ClearLinks": dict,
        "ClusterService/SetPropagationModel": lambda: {"model": "instant"},
        "ClusterService/FreezePropagation": dict,
        "ClusterService/ThawPropagation": dict,
        "ClusterService/HoldChange": lambda: {"token": w.change()},
        "ClusterService/ReleaseChange": lambda: {"token": w.change()},
        "ClusterService/ListHeldChanges": dict,
        "ClusterService/SetClock": dict,
        "AuditService/LookupEvents": lambda: {"lookup_attributes": [{"attribute_key": "EventName", "attribute_value": "None"}]},
        "AuditService/FollowEvents": dict,
        "SignInService/GetSignInProfile": lambda: {"user_name": "Boss"},
        "SignInService/ListSessions": lambda: {"user_name": "Boss"},
        "SignInService/RevokeSessions": lambda: {"role_name": "Admin"},
        "SignInService/UnlockUser": lambda: {"user_name": "Boss"},
        "SignInService/SetRootPassword": lambda: {"password": PASSWORD},
        "SignInService/CancelRootRecovery": dict,
        "SignInService/GetSignInSettings": dict,
        "SignInService/SetSignInRules": lambda: {"rules": "modern"},
        "SignInService/PutSignInProvider": lambda: {"name": "idp", "provider_arn": w.saml, "allow_unsolicited": True},
        "SignInService/DeleteSignInProvider": lambda: {"name": "idp"},
        "AuditService/ListDigests": dict,
        "AuditService/ListSinks": dict,
        "AuditService/CreateSink": lambda: {"sink_name": "hook", "kind": "webhook", "address": "https://127.0.0.1:1/x", "secret": PASSWORD},
        "AuditService/DeleteSink": lambda: {"sink_name": "hook"},
        "InstanceService/RegisterInstance": lambda: {"role_name": "Admin"},
        "InstanceService/ListInstances": dict,
        "InstanceService/EndInstance": lambda: {"instance_id": w.instance()["instance"]["instance_id"]},
        "WorkloadService/GetRoleCredentials": lambda: {"instance_secret": w.instance()["instance_secret"]},
    }


def unserved() -> dict:
    """What only a service of AWS could make: its parameters are well-formed, and name nothing."""
    request = {"DelegationRequestId": "x" * 16}
    template = {"TemplateArn": "arn:aws:iam::aws:role-template/None"}
    permissions = {"PolicyTemplateArn": template["TemplateArn"]}
    asked = {"Description": "x", "Permissions": permissions, "RequestorWorkflowId": "x" * 5, "NotificationChannel": "xx", "SessionDuration": 300}
    verbs = ("Accept{}", "Associate{}", "Get{}", "Reject{}", "Update{}")
    return {
        **{f"iam {verb.format('DelegationRequest')}": lambda: request for verb in verbs},
        "iam SendDelegationToken": lambda: request,
        "iam CreateDelegationRequest": lambda: asked,
        "iam AcquireRole": lambda: template,
        "iam GetRoleTemplateVersion": lambda: template,
        "iam GetHumanReadableSummary": lambda: {"EntityArn": template["TemplateArn"]},
        "sts GetDelegatedAccessToken": lambda: {"TradeInToken": "traded-in"},
    }


def parameters(w: World, nobody: Caller, methods) -> dict:
    """The makers of parameters, by operation; `methods`: those of gRPC."""
    iam = policies(w) | tags(w) | iam_entities(w) | iam_credentials(w) | iam_account(w)
    table = {f"iam {name}": make for name, make in iam.items()}
    table |= {f"sts {name}": make for name, make in sts(w, nobody).items()}
    both = {method: f"{method[:3].lower()} {method.split('/')[1]}" for method in methods if method.startswith(("IamService/", "StsService/"))}
    # At both doors an operation takes the same parameters.
    table |= {method: table[same] for method, same in both.items() if same in table}
    return table | unserved() | only_grpc(w)
