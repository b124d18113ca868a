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
        CreateUser => users::create, Write;
        GetUser => users::get, Read;
        UpdateUser => users::update, Write;
        DeleteUser => users::delete, Write;
        ListUsers => users::list, Read;
        TagUser => tags::change(Tagged::User), Write;
        UntagUser => tags::change(Tagged::User), Write;
        ListUserTags => tags::list(Tagged::User), Read;

        CreateGroup => groups::create, Write;
        GetGroup => groups::get, Read;
        UpdateGroup => groups::update, Write;
        DeleteGroup => groups::delete, Write;
        ListGroups => groups::list, Read;
        AddUserToGroup => groups::add_user, Write, ChangesIdentityPolicies;
        RemoveUserFromGroup => groups::remove_user, Write, ChangesIdentityPolicies;
        ListGroupsForUser => groups::list_for_user, Read;

        CreateRole => roles::create, Write;
        GetRole => roles::get, Read;
        UpdateRole => roles::update, Write;
        UpdateRoleDescription => roles::update_description, Write;
        UpdateAssumeRolePolicy => roles::update_trust, Write, ChangesIdentityPolicies;
        DeleteRole => roles::delete, Write;
        ListRoles => roles::list, Read;
        TagRole => tags::change(Tagged::Role), Write;
        UntagRole => tags::change(Tagged::Role), Write;
        ListRoleTags => tags::list(Tagged::Role), Read;

        CreatePolicy => managed::create, Write;
        GetPolicy => managed::get, Read;
        DeletePolicy => managed::delete, Write;
        ListPolicies => managed::list, Read;
        CreatePolicyVersion => managed::create_version, Write, ChangesPolicyDocument;
        GetPolicyVersion => managed::get_version, Read;
        ListPolicyVersions => managed::list_versions, Read;
        SetDefaultPolicyVersion => managed::set_default_version, Write, ChangesPolicyDocument;
        DeletePolicyVersion => managed::delete_version, Write, ChangesPolicyDocument;
        TagPolicy => tags::change(Tagged::Policy), Write;
        UntagPolicy => tags::change(Tagged::Policy), Write;
        ListPolicyTags => tags::list(Tagged::Policy), Read;
        ListEntitiesForPolicy => managed::list_entities, Read;

        AttachUserPolicy => attachments::attach(User), Write, ChangesIdentityPolicies;
        DetachUserPolicy => attachments::detach(User), Write, ChangesIdentityPolicies;
        ListAttachedUserPolicies => attachments::list(User), Read;
        AttachGroupPolicy => attachments::attach(Group), Write, ChangesIdentityPolicies;
        DetachGroupPolicy => attachments::detach(Group), Write, ChangesIdentityPolicies;
        ListAttachedGroupPolicies => attachments::list(Group), Read;
        AttachRolePolicy => attachments::attach(Role), Write, ChangesIdentityPolicies;
        DetachRolePolicy => attachments::detach(Role), Write, ChangesIdentityPolicies;
        ListAttachedRolePolicies => attachments::list(Role), Read;
        PutUserPermissionsBoundary => attachments::put_boundary(User),
            Write, ChangesIdentityPolicies;
        DeleteUserPermissionsBoundary => attachments::delete_boundary(User),
            Write, ChangesIdentityPolicies;
        PutRolePermissionsBoundary => attachments::put_boundary(Role),
            Write, ChangesIdentityPolicies;
        DeleteRolePermissionsBoundary => attachments::delete_boundary(Role),
            Write, ChangesIdentityPolicies;

        PutUserPolicy => inline::put(User), Write, ChangesIdentityPolicies;
        GetUserPolicy => inline::get(User), Read;
        DeleteUserPolicy => inline::delete(User), Write, ChangesIdentityPolicies;
        ListUserPolicies => inline::list(User), Read;
        PutGroupPolicy => inline::put(Group), Write, ChangesIdentityPolicies;
        GetGroupPolicy => inline::get(Group), Read;
        DeleteGroupPolicy => inline::delete(Group), Write, ChangesIdentityPolicies;
        ListGroupPolicies => inline::list(Group), Read;
        PutRolePolicy => inline::put(Role), Write, ChangesIdentityPolicies;
        GetRolePolicy => inline::get(Role), Read;
        DeleteRolePolicy => inline::delete(Role), Write, ChangesIdentityPolicies;
        ListRolePolicies => inline::list(Role), Read;

        CreateAccessKey => access_keys::create, Write;
        UpdateAccessKey => access_keys::update, Write, Revocation;
        DeleteAccessKey => access_keys::delete, Write, Revocation;
        ListAccessKeys => access_keys::list, Read;
        GetAccessKeyLastUsed => access_keys::last_used, Read;

        CreateInstanceProfile => instance_profiles::create, Write;
        GetInstanceProfile => instance_profiles::get, Read;
        DeleteInstanceProfile => instance_profiles::delete, Write;
        ListInstanceProfiles => instance_profiles::list, Read;
        ListInstanceProfilesForRole => instance_profiles::list_for_role, Read;
        AddRoleToInstanceProfile => instance_profiles::add_role, Write;
        RemoveRoleFromInstanceProfile => instance_profiles::remove_role, Write;
        TagInstanceProfile => tags::change(Tagged::Resource(InstanceProfile)), Write;
        UntagInstanceProfile => tags::change(Tagged::Resource(InstanceProfile)), Write;
        ListInstanceProfileTags => tags::list(Tagged::Resource(InstanceProfile)), Read;

        CreateOpenIDConnectProvider => providers::create_oidc, Write;
        GetOpenIDConnectProvider => providers::get_oidc, Read;
        ListOpenIDConnectProviders => providers::list_oidc, Read;
        DeleteOpenIDConnectProvider => providers::delete_oidc, Write;
        AddClientIDToOpenIDConnectProvider => providers::add_client_id, Write;
        RemoveClientIDFromOpenIDConnectProvider => providers::remove_client_id, Write;
        UpdateOpenIDConnectProviderThumbprint => providers::update_thumbprints, Write;
        TagOpenIDConnectProvider => tags::change(Tagged::Resource(OidcProvider)), Write;
        UntagOpenIDConnectProvider => tags::change(Tagged::Resource(OidcProvider)), Write;
        ListOpenIDConnectProviderTags => tags::list(Tagged::Resource(OidcProvider)), Read;
        CreateSAMLProvider => providers::create_saml, Write;
        GetSAMLProvider => providers::get_saml, Read;
        ListSAMLProviders => providers::list_saml, Read;
        UpdateSAMLProvider => providers::update_saml, Write;
        DeleteSAMLProvider => providers::delete_saml, Write;
        TagSAMLProvider => tags::change(Tagged::Resource(SamlProvider)), Write;
        UntagSAMLProvider => tags::change(Tagged::Resource(SamlProvider)), Write;
        ListSAMLProviderTags => tags::list(Tagged::Resource(SamlProvider)), Read;

        CreateAccountAlias => aliases::create, Write;
        DeleteAccountAlias => aliases::delete, Write;
        ListAccountAliases => aliases::list, Read;

        UpdateAccountPasswordPolicy => password_policy::update, Write;
        GetAccountPasswordPolicy => password_policy::get, Read;
        DeleteAccountPasswordPolicy => password_policy::delete, Write;

        CreateLoginProfile => login_profiles::create, Write;
        GetLoginProfile => login_profiles::get, Read;
        UpdateLoginProfile => login_profiles::update, Write;
        DeleteLoginProfile => login_profiles::delete, Write, Revocation;
        ChangePassword => login_profiles::change_password, Write;

        CreateVirtualMFADevice => mfa::create, Write;
        EnableMFADevice => mfa::enable, Write;
        ResyncMFADevice => mfa::resync, Write;
        DeactivateMFADevice => mfa::deactivate, Write;
        DeleteVirtualMFADevice => mfa::delete, Write;
        GetMFADevice => mfa::get, Read;
        ListMFADevices => mfa::list, Read;
        ListVirtualMFADevices => mfa::list_virtual, Read;
        TagMFADevice => tags::change(Tagged::Resource(MfaDevice)), Write;
        UntagMFADevice => tags::change(Tagged::Resource(MfaDevice)), Write;
        ListMFADeviceTags => tags::list(Tagged::Resource(MfaDevice)), Read;

        SimulateCustomPolicy => simulation::custom, Read, Expensive(Simulations);
        SimulatePrincipalPolicy => simulation::principal, Read, Expensive(Simulations);
        GetContextKeysForCustomPolicy => simulation::custom_keys, Read;
        GetContextKeysForPrincipalPolicy => simulation::principal_keys, Read;

        GenerateCredentialReport => credential_report::generate, Write;
        GetCredentialReport => credential_report::get, Read, Expensive(Reports);

        UploadServerCertificate => certificates::upload_server, Write;
        GetServerCertificate => certificates::get_server, Read;
        ListServerCertificates => certificates::list_servers, Read;
        UpdateServerCertificate => certificates::update_server, Write;
        DeleteServerCertificate => certificates::delete_server, Write;
        TagServerCertificate => tags::change(Tagged::Resource(ServerCertificate)), Write;
        UntagServerCertificate => tags::change(Tagged::Resource(ServerCertificate)), Write;
        ListServerCertificateTags => tags::list(Tagged::Resource(ServerCertificate)), Read;
        UploadSigningCertificate => certificates::upload_signing, Write;
        ListSigningCertificates => certificates::list_signing, Read;
        UpdateSigningCertificate => certificates::update_signing, Write;
        DeleteSigningCertificate => certificates::delete_signing, Write;

        UploadSSHPublicKey => ssh_keys::upload, Write;
        GetSSHPublicKey => ssh_keys::get, Read;
        ListSSHPublicKeys => ssh_keys::list, Read;
        UpdateSSHPublicKey => ssh_keys::update, Write;
        DeleteSSHPublicKey => ssh_keys::delete, Write;

        CreateServiceSpecificCredential => service_specific::create, Write;
        ListServiceSpecificCredentials => service_specific::list, Read;
        UpdateServiceSpecificCredential => service_specific::update, Write;
        ResetServiceSpecificCredential => service_specific::reset, Write;
        DeleteServiceSpecificCredential => service_specific::delete, Write;

        CreateServiceLinkedRole => service_linked::create, Write;
        DeleteServiceLinkedRole => service_linked::delete, Write;
        GetServiceLinkedRoleDeletionStatus => service_linked::deletion_status, Read;

        GenerateServiceLastAccessedDetails => last_accessed::generate, Write;
        GetServiceLastAccessedDetails => last_accessed::get, Read, Expensive(Reports);
        GetServiceLastAccessedDetailsWithEntities => last_accessed::get_with_entities, Read;
        ListPoliciesGrantingServiceAccess => last_accessed::list_granting, Read, Expensive(Reports);
        GenerateOrganizationsAccessReport => last_accessed::generate_organization, Write;
        GetOrganizationsAccessReport => last_accessed::get_organization, Read, Expensive(Reports);

        GetAccountProperties => settings::get_properties, Read;
        PutAccountProperties => settings::put_properties, Write;
        SetSecurityTokenServicePreferences => settings::set_token_version, Write;

        ListOrganizationsFeatures => organization::list_features, Read;
        EnableOrganizationsRootCredentialsManagement => organization::enable_credentials, Write;
        DisableOrganizationsRootCredentialsManagement => organization::disable_credentials, Write;
        EnableOrganizationsRootSessions => organization::enable_sessions, Write;
        DisableOrganizationsRootSessions => organization::disable_sessions, Write;

        GetAccountSummary => summary::get, Read;

        GetAccountAuthorizationDetails => authorization_details::get, Read, Expensive(Reports);

        EnableOutboundWebIdentityFederation => outbound::enable, Write;
        DisableOutboundWebIdentityFederation => outbound::disable, Write;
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
