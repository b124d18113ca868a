//! IAM and STS operations. The AWS Query protocol and gRPC share these handlers.
//!
//! If a handler serves several kinds of objects, the row passes it the kind: `inline::put(User)`.

use std::{collections::BTreeMap, sync::LazyLock};

use futures::future::BoxFuture;
use tidegate_aws_protocol::Fields;
use tidegate_model::{
    EntityKind::{Group, Role, User},
    ResourceKind::{InstanceProfile, MfaDevice, OidcProvider, SamlProvider, ServerCertificate},
};

use super::{Route, operation};
use crate::{
    context::Context,
    error::ApiError,
    operation::Service,
    ops::{
        federation::{outbound, saml, web_identity},
        iam::{
            account::{aliases, organization, password_policy, settings, summary},
            credentials::{
                access_keys, certificates, login_profiles, mfa, service_specific, ssh_keys,
            },
            identities::{groups, instance_profiles, providers, roles, service_linked, users},
            policies::{attachments, inline, managed, simulation},
            reports::{authorization_details, credential_report, last_accessed},
            tags::{self, Tagged},
        },
        sts,
    },
};

/// Takes input that was validated against the AWS service model, and returns the output.
pub type Handler = for<'a> fn(&'a Context, &'a Fields) -> BoxFuture<'a, Result<Fields, ApiError>>;

/// Returns the route of an IAM or STS operation.
pub fn find(service: Service, name: &str) -> Option<&'static Route<Handler>> {
    type Index = BTreeMap<Service, BTreeMap<&'static str, &'static Route<Handler>>>;
    static INDEX: LazyLock<Index> = LazyLock::new(|| {
        let mut index = Index::new();
        for route in ROUTES {
            index.entry(route.operation.service).or_default().insert(route.operation.name, route);
        }
        index
    });
    INDEX.get(&service)?.get(name).copied()
}

macro_rules! operations {
    ($($service:ident {
        $($name:ident => $module:ident::$handler:ident $(($target:expr))?,
            $kind:ident $(, $flag:ident $(($queue:ident))?)*;)*
    })*) => {
        /// Every IAM and STS operation.
        pub static ROUTES: &[Route<Handler>] = &[$($(Route {
            operation: operation!($service, $name, $kind $(, $flag $(($queue))?)*),
            handler: |cx, input| Box::pin($module::$handler(cx, input $(, $target)?)),
        },)*)*];
    };
}

operations! {
    Iam {
        CreateUser => users::create, Write, Step;
        GetUser => users::get, Read;
        UpdateUser => users::update, Write, Step;
        DeleteUser => users::delete, Write, Step;
        ListUsers => users::list, Read;
        TagUser => tags::change(Tagged::User), Write, Step;
        UntagUser => tags::change(Tagged::User), Write, Step;
        ListUserTags => tags::list(Tagged::User), Read;

        CreateGroup => groups::create, Write, Step;
        GetGroup => groups::get, Read;
        UpdateGroup => groups::update, Write, Step;
        DeleteGroup => groups::delete, Write, Step;
        ListGroups => groups::list, Read;
        AddUserToGroup => groups::add_user, Write, ChangesIdentityPolicies, Step;
        RemoveUserFromGroup => groups::remove_user, Write, ChangesIdentityPolicies, Step;
        ListGroupsForUser => groups::list_for_user, Read;

        CreateRole => roles::create, Write, Step;
        GetRole => roles::get, Read;
        UpdateRole => roles::update, Write, Step;
        UpdateRoleDescription => roles::update_description, Write, Step;
        UpdateAssumeRolePolicy => roles::update_trust, Write, ChangesIdentityPolicies, Step;
        DeleteRole => roles::delete, Write, Step;
        ListRoles => roles::list, Read;
        TagRole => tags::change(Tagged::Role), Write, Step;
        UntagRole => tags::change(Tagged::Role), Write, Step;
        ListRoleTags => tags::list(Tagged::Role), Read;

        CreatePolicy => managed::create, Write, Step;
        GetPolicy => managed::get, Read;
        DeletePolicy => managed::delete, Write, Step;
        ListPolicies => managed::list, Read;
        CreatePolicyVersion => managed::create_version, Write, ChangesPolicyDocument, Step;
        GetPolicyVersion => managed::get_version, Read;
        ListPolicyVersions => managed::list_versions, Read;
        SetDefaultPolicyVersion => managed::set_default_version, Write, ChangesPolicyDocument, Step;
        DeletePolicyVersion => managed::delete_version, Write, ChangesPolicyDocument, Step;
        TagPolicy => tags::change(Tagged::Policy), Write, Step;
        UntagPolicy => tags::change(Tagged::Policy), Write, Step;
        ListPolicyTags => tags::list(Tagged::Policy), Read;
        ListEntitiesForPolicy => managed::list_entities, Read;

        AttachUserPolicy => attachments::attach(User), Write, ChangesIdentityPolicies, Step;
        DetachUserPolicy => attachments::detach(User), Write, ChangesIdentityPolicies, Step;
        ListAttachedUserPolicies => attachments::list(User), Read;
        AttachGroupPolicy => attachments::attach(Group), Write, ChangesIdentityPolicies, Step;
        DetachGroupPolicy => attachments::detach(Group), Write, ChangesIdentityPolicies, Step;
        ListAttachedGroupPolicies => attachments::list(Group), Read;
        AttachRolePolicy => attachments::attach(Role), Write, ChangesIdentityPolicies, Step;
        DetachRolePolicy => attachments::detach(Role), Write, ChangesIdentityPolicies, Step;
        ListAttachedRolePolicies => attachments::list(Role), Read;
        PutUserPermissionsBoundary => attachments::put_boundary(User),
            Write, ChangesIdentityPolicies, Step;
        DeleteUserPermissionsBoundary => attachments::delete_boundary(User),
            Write, ChangesIdentityPolicies, Step;
        PutRolePermissionsBoundary => attachments::put_boundary(Role),
            Write, ChangesIdentityPolicies, Step;
        DeleteRolePermissionsBoundary => attachments::delete_boundary(Role),
            Write, ChangesIdentityPolicies, Step;

        PutUserPolicy => inline::put(User), Write, ChangesIdentityPolicies, Step;
        GetUserPolicy => inline::get(User), Read;
        DeleteUserPolicy => inline::delete(User), Write, ChangesIdentityPolicies, Step;
        ListUserPolicies => inline::list(User), Read;
        PutGroupPolicy => inline::put(Group), Write, ChangesIdentityPolicies, Step;
        GetGroupPolicy => inline::get(Group), Read;
        DeleteGroupPolicy => inline::delete(Group), Write, ChangesIdentityPolicies, Step;
        ListGroupPolicies => inline::list(Group), Read;
        PutRolePolicy => inline::put(Role), Write, ChangesIdentityPolicies, Step;
        GetRolePolicy => inline::get(Role), Read;
        DeleteRolePolicy => inline::delete(Role), Write, ChangesIdentityPolicies, Step;
        ListRolePolicies => inline::list(Role), Read;

        CreateAccessKey => access_keys::create, Write, Step;
        UpdateAccessKey => access_keys::update, Write, Revocation, Step;
        DeleteAccessKey => access_keys::delete, Write, Revocation, Step;
        ListAccessKeys => access_keys::list, Read;
        GetAccessKeyLastUsed => access_keys::last_used, Read;

        CreateInstanceProfile => instance_profiles::create, Write, Step;
        GetInstanceProfile => instance_profiles::get, Read;
        DeleteInstanceProfile => instance_profiles::delete, Write, Step;
        ListInstanceProfiles => instance_profiles::list, Read;
        ListInstanceProfilesForRole => instance_profiles::list_for_role, Read;
        AddRoleToInstanceProfile => instance_profiles::add_role, Write, Step;
        RemoveRoleFromInstanceProfile => instance_profiles::remove_role, Write, Step;
        TagInstanceProfile => tags::change(Tagged::Resource(InstanceProfile)), Write, Step;
        UntagInstanceProfile => tags::change(Tagged::Resource(InstanceProfile)), Write, Step;
        ListInstanceProfileTags => tags::list(Tagged::Resource(InstanceProfile)), Read;

        CreateOpenIDConnectProvider => providers::create_oidc, Write, Step;
        GetOpenIDConnectProvider => providers::get_oidc, Read;
        ListOpenIDConnectProviders => providers::list_oidc, Read;
        DeleteOpenIDConnectProvider => providers::delete_oidc, Write, Step;
        AddClientIDToOpenIDConnectProvider => providers::add_client_id, Write, Step;
        RemoveClientIDFromOpenIDConnectProvider => providers::remove_client_id, Write, Step;
        UpdateOpenIDConnectProviderThumbprint => providers::update_thumbprints, Write, Step;
        TagOpenIDConnectProvider => tags::change(Tagged::Resource(OidcProvider)), Write, Step;
        UntagOpenIDConnectProvider => tags::change(Tagged::Resource(OidcProvider)), Write, Step;
        ListOpenIDConnectProviderTags => tags::list(Tagged::Resource(OidcProvider)), Read;
        CreateSAMLProvider => providers::create_saml, Write, Step;
        GetSAMLProvider => providers::get_saml, Read;
        ListSAMLProviders => providers::list_saml, Read;
        UpdateSAMLProvider => providers::update_saml, Write, Step;
        DeleteSAMLProvider => providers::delete_saml, Write, Step;
        TagSAMLProvider => tags::change(Tagged::Resource(SamlProvider)), Write, Step;
        UntagSAMLProvider => tags::change(Tagged::Resource(SamlProvider)), Write, Step;
        ListSAMLProviderTags => tags::list(Tagged::Resource(SamlProvider)), Read;

        CreateAccountAlias => aliases::create, Write;
        DeleteAccountAlias => aliases::delete, Write;
        ListAccountAliases => aliases::list, Read;

        UpdateAccountPasswordPolicy => password_policy::update, Write, Step;
        GetAccountPasswordPolicy => password_policy::get, Read;
        DeleteAccountPasswordPolicy => password_policy::delete, Write, Step;

        CreateLoginProfile => login_profiles::create, Write, Step;
        GetLoginProfile => login_profiles::get, Read;
        UpdateLoginProfile => login_profiles::update, Write, Step;
        DeleteLoginProfile => login_profiles::delete, Write, Revocation, Step;
        ChangePassword => login_profiles::change_password, Write;

        CreateVirtualMFADevice => mfa::create, Write, Step;
        EnableMFADevice => mfa::enable, Write;
        ResyncMFADevice => mfa::resync, Write;
        DeactivateMFADevice => mfa::deactivate, Write, Step;
        DeleteVirtualMFADevice => mfa::delete, Write, Step;
        GetMFADevice => mfa::get, Read;
        ListMFADevices => mfa::list, Read;
        ListVirtualMFADevices => mfa::list_virtual, Read;
        TagMFADevice => tags::change(Tagged::Resource(MfaDevice)), Write, Step;
        UntagMFADevice => tags::change(Tagged::Resource(MfaDevice)), Write, Step;
        ListMFADeviceTags => tags::list(Tagged::Resource(MfaDevice)), Read;

        SimulateCustomPolicy => simulation::custom, Read, Expensive(Simulations);
        SimulatePrincipalPolicy => simulation::principal, Read, Expensive(Simulations);
        GetContextKeysForCustomPolicy => simulation::custom_keys, Read;
        GetContextKeysForPrincipalPolicy => simulation::principal_keys, Read;

        GenerateCredentialReport => credential_report::generate, Write;
        GetCredentialReport => credential_report::get, Read, Expensive(Reports);

        UploadServerCertificate => certificates::upload_server, Write, Step;
        GetServerCertificate => certificates::get_server, Read;
        ListServerCertificates => certificates::list_servers, Read;
        UpdateServerCertificate => certificates::update_server, Write, Step;
        DeleteServerCertificate => certificates::delete_server, Write, Step;
        TagServerCertificate => tags::change(Tagged::Resource(ServerCertificate)), Write, Step;
        UntagServerCertificate => tags::change(Tagged::Resource(ServerCertificate)), Write, Step;
        ListServerCertificateTags => tags::list(Tagged::Resource(ServerCertificate)), Read;
        UploadSigningCertificate => certificates::upload_signing, Write, Step;
        ListSigningCertificates => certificates::list_signing, Read;
        UpdateSigningCertificate => certificates::update_signing, Write, Step;
        DeleteSigningCertificate => certificates::delete_signing, Write, Step;

        UploadSSHPublicKey => ssh_keys::upload, Write, Step;
        GetSSHPublicKey => ssh_keys::get, Read;
        ListSSHPublicKeys => ssh_keys::list, Read;
        UpdateSSHPublicKey => ssh_keys::update, Write, Step;
        DeleteSSHPublicKey => ssh_keys::delete, Write, Step;

        CreateServiceSpecificCredential => service_specific::create, Write, Step;
        ListServiceSpecificCredentials => service_specific::list, Read;
        UpdateServiceSpecificCredential => service_specific::update, Write, Step;
        ResetServiceSpecificCredential => service_specific::reset, Write, Step;
        DeleteServiceSpecificCredential => service_specific::delete, Write, Step;

        CreateServiceLinkedRole => service_linked::create, Write, Step;
        DeleteServiceLinkedRole => service_linked::delete, Write, Step;
        GetServiceLinkedRoleDeletionStatus => service_linked::deletion_status, Read;

        GenerateServiceLastAccessedDetails => last_accessed::generate, Write;
        GetServiceLastAccessedDetails => last_accessed::get, Read, Expensive(Reports);
        GetServiceLastAccessedDetailsWithEntities => last_accessed::get_with_entities, Read;
        ListPoliciesGrantingServiceAccess => last_accessed::list_granting, Read, Expensive(Reports);
        GenerateOrganizationsAccessReport => last_accessed::generate_organization, Write;
        GetOrganizationsAccessReport => last_accessed::get_organization, Read, Expensive(Reports);

        GetAccountProperties => settings::get_properties, Read;
        PutAccountProperties => settings::put_properties, Write, Step;
        SetSecurityTokenServicePreferences => settings::set_token_version, Write, Step;

        ListOrganizationsFeatures => organization::list_features, Read;
        EnableOrganizationsRootCredentialsManagement => organization::enable_credentials, Write;
        DisableOrganizationsRootCredentialsManagement => organization::disable_credentials, Write;
        EnableOrganizationsRootSessions => organization::enable_sessions, Write;
        DisableOrganizationsRootSessions => organization::disable_sessions, Write;

        GetAccountSummary => summary::get, Read;

        GetAccountAuthorizationDetails => authorization_details::get, Read, Expensive(Reports);

        EnableOutboundWebIdentityFederation => outbound::enable, Write, Step;
        DisableOutboundWebIdentityFederation => outbound::disable, Write, Step;
        GetOutboundWebIdentityFederationInfo => outbound::get_info, Read;
    }
    Sts {
        AssumeRole => sts::assume_role, Session, CustomAuthorization, CrossAccount, AuditedAsRead;
        AssumeRoot => sts::assume_root, Session, CustomAuthorization, CrossAccount;
        GetSessionToken => sts::get_session_token, Session, NoPermission, AuditedAsRead;
        GetFederationToken => sts::get_federation_token, Session, CustomAuthorization;
        DecodeAuthorizationMessage => sts::decode_message, Read;
        GetCallerIdentity => sts::get_caller_identity, Read, NoPermission;
        GetAccessKeyInfo => sts::get_access_key_info, Read;
        GetWebIdentityToken => outbound::get_token, Session, CustomAuthorization, AuditedAsRead;
        AssumeRoleWithSAML => saml::assume_role, Session, Unsigned, CrossAccount, AuditedAsRead;
        AssumeRoleWithWebIdentity => web_identity::assume_role,
            Session, Unsigned, CrossAccount, AuditedAsRead;
    }
}
