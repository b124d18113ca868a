//! The permissions that a change to each kind of resource requires.

use crate::{
    AccountState, RequiredPermission, ResourceKind, TargetResource,
    command::{
        ChangeResource, ResourceChange,
        account::{iam, or_if_empty, rename_permissions, tags::tag_action_noun},
    },
    record::{
        mfa::hardware_serial,
        resource::{
            Instance, Resource, ResourceBody,
            credentials::{AccessReport, ReportKind},
        },
    },
    state::resources::{EC2, instance_role},
};

/// Condition key for the service of a service-specific credential.
const CREDENTIAL_SERVICE: &str = "iam:ServiceSpecificCredentialServiceName";

pub(super) fn resource_permissions(
    account: &AccountState,
    c: &ChangeResource,
) -> Option<Vec<RequiredPermission>> {
    let (kind, change) = (c.kind()?, c.change.as_ref()?);
    let is_token = kind == ResourceKind::MfaDevice && hardware_serial(&c.name).is_some();
    let action = match change {
        ResourceChange::Create(_) if is_token => "tidegate:ImportHardwareToken",
        _ if is_token => "tidegate:DeleteHardwareToken",
        _ => required_action(kind, change),
    };
    if action.is_empty() {
        return None;
    }
    let action = if action.contains(':') { action.to_owned() } else { format!("iam:{action}") };
    let old = || TargetResource::resource(account, kind, &c.name);
    let permission = |target| RequiredPermission::new(&action, target);
    Some(match (kind, change) {
        (ResourceKind::AccessReport, ResourceChange::Create(new)) => {
            vec![permission(report_target(account, new))]
        }
        (ResourceKind::Instance, ResourceChange::Create(new)) => {
            register_instance(account, &permission, new)
        }
        (ResourceKind::ServiceCredential, change) => {
            vec![
                permission(old())
                    .with_text(CREDENTIAL_SERVICE, &credential_service(account, c, change)),
            ]
        }
        (_, ResourceChange::Create(new)) => create(account, kind, &action, new),
        (ResourceKind::ServerCertificate, ResourceChange::Update(new)) => {
            let stored = account.resource(kind, &c.name).map(|r| &r.value);
            let (name, path) = stored.map_or((c.name.as_str(), ""), |r| (&r.name, &r.path));
            let new = Resource {
                name: or_if_empty(&new.name, name).to_owned(),
                path: or_if_empty(&new.path, path).to_owned(),
                ..Resource::default()
            };
            let new = TargetResource::new_resource(account, kind, &new);
            rename_permissions("UpdateServerCertificate", old(), new)
        }
        (ResourceKind::InstanceProfile, ResourceChange::Add(role)) => {
            let pass_role = iam("PassRole", TargetResource::role(account, role));
            vec![permission(old()), pass_role.with("iam:PassedToService", EC2)]
        }
        _ => vec![permission(old())],
    })
}

/// Returns the target of a last-accessed report: an entity or an organization path.
fn report_target(account: &AccountState, new: &Resource) -> TargetResource {
    match &new.body {
        Some(ResourceBody::AccessReport(report))
            if report.kind() != Some(ReportKind::Organization) =>
        {
            TargetResource::entity_by_arn(account, &report.subject)
        }
        Some(ResourceBody::AccessReport(AccessReport { subject: target, .. })) => {
            let (partition, id) = (account.partition(), account.id());
            TargetResource::from_trusted_arn(&format!(
                "arn:{partition}:iam::{id}:access-report/{target}"
            ))
        }
        _ => TargetResource::wildcard(),
    }
}

/// Registering an instance also requires `iam:PassRole`. A missing role is rejected when the
/// command is applied.
fn register_instance(
    account: &AccountState,
    permission: &dyn Fn(TargetResource) -> RequiredPermission,
    new: &Resource,
) -> Vec<RequiredPermission> {
    let target = TargetResource::new_resource(account, ResourceKind::Instance, new);
    let instance = match &new.body {
        Some(ResourceBody::Instance(instance)) => instance.clone(),
        _ => Instance::default(),
    };
    let pass_role = instance_role(account, &instance).map(|role| {
        iam("PassRole", TargetResource::role(account, &role.value.name))
            .with("iam:PassedToService", EC2)
            .with("iam:AssociatedResourceArn", target.arn())
    });
    core::iter::once(permission(target.clone())).chain(pass_role).collect()
}

/// Returns a credential's service, from the request on creation and from the stored record
/// otherwise.
fn credential_service(
    account: &AccountState,
    c: &ChangeResource,
    change: &ResourceChange,
) -> String {
    let stored = account.resource(ResourceKind::ServiceCredential, &c.name).map(|r| &r.value);
    let resource = match change {
        ResourceChange::Create(new) => Some(new),
        _ => stored,
    };
    match resource.and_then(|r| r.body.as_ref()) {
        Some(ResourceBody::ServiceCredential(credential)) => credential.service.clone(),
        _ => String::new(),
    }
}

fn create(
    account: &AccountState,
    kind: ResourceKind,
    action: &str,
    new: &Resource,
) -> Vec<RequiredPermission> {
    let permission = |action: &str| {
        RequiredPermission::new(action, TargetResource::new_resource(account, kind, new))
    };
    match tag_action_noun(kind) {
        Some(noun) if !new.tags.is_empty() => [action, &format!("iam:Tag{noun}")]
            .map(|action| permission(action).with_request_tags(&new.tags, &[]))
            .into(),
        _ => vec![permission(action)],
    }
}

/// Returns the action that a resource change requires. The `iam:` prefix is omitted. An empty
/// string means that only the cluster itself can make the change.
fn required_action(kind: ResourceKind, change: &ResourceChange) -> &'static str {
    match (kind, change) {
        (ResourceKind::InstanceProfile, ResourceChange::Create(_)) => "CreateInstanceProfile",
        (ResourceKind::InstanceProfile, ResourceChange::Add(_)) => "AddRoleToInstanceProfile",
        (ResourceKind::InstanceProfile, ResourceChange::Remove(_)) => {
            "RemoveRoleFromInstanceProfile"
        }
        (ResourceKind::InstanceProfile, _) => "DeleteInstanceProfile",
        (ResourceKind::OidcProvider, ResourceChange::Create(_)) => "CreateOpenIDConnectProvider",
        (ResourceKind::OidcProvider, ResourceChange::Update(_)) => {
            "UpdateOpenIDConnectProviderThumbprint"
        }
        (ResourceKind::OidcProvider, ResourceChange::Add(_)) => {
            "AddClientIDToOpenIDConnectProvider"
        }
        (ResourceKind::OidcProvider, ResourceChange::Remove(_)) => {
            "RemoveClientIDFromOpenIDConnectProvider"
        }
        (ResourceKind::OidcProvider, _) => "DeleteOpenIDConnectProvider",
        (ResourceKind::SamlProvider, ResourceChange::Create(_)) => "CreateSAMLProvider",
        (ResourceKind::SamlProvider, ResourceChange::Update(_)) => "UpdateSAMLProvider",
        (ResourceKind::SamlProvider, _) => "DeleteSAMLProvider",
        (ResourceKind::AccountAlias, ResourceChange::Create(_)) => "CreateAccountAlias",
        (ResourceKind::AccountAlias, _) => "DeleteAccountAlias",
        (ResourceKind::PasswordPolicy, ResourceChange::Delete(_)) => "DeleteAccountPasswordPolicy",
        (ResourceKind::PasswordPolicy, _) => "UpdateAccountPasswordPolicy",
        (ResourceKind::LoginProfile, ResourceChange::Create(_)) => "CreateLoginProfile",
        (ResourceKind::LoginProfile, ResourceChange::Update(_)) => "UpdateLoginProfile",
        (ResourceKind::LoginProfile, _) => "DeleteLoginProfile",
        (ResourceKind::Instance, ResourceChange::Create(_)) => "tidegate:RegisterInstance",
        (ResourceKind::Instance, _) => "tidegate:DeregisterInstance",
        (ResourceKind::AuditSink, ResourceChange::Create(_)) => "tidegate:CreateSink",
        (ResourceKind::AuditSink, _) => "tidegate:DeleteSink",
        (ResourceKind::ServiceDefinition, ResourceChange::Delete(_)) => {
            "tidegate:DeleteServiceDefinition"
        }
        (ResourceKind::ServiceDefinition, _) => "tidegate:PutServiceDefinition",
        (ResourceKind::MfaDevice, ResourceChange::Create(_)) => "CreateVirtualMFADevice",
        (ResourceKind::MfaDevice, _) => "DeleteVirtualMFADevice",
        (kind, change) => credential_action(kind, change),
    }
}

/// Returns the action that a change requires, or an empty string if only the cluster itself can
/// make it.
fn credential_action(kind: ResourceKind, change: &ResourceChange) -> &'static str {
    match (kind, change) {
        (ResourceKind::ServerCertificate, ResourceChange::Create(_)) => "UploadServerCertificate",
        (ResourceKind::ServerCertificate, ResourceChange::Update(_)) => "UpdateServerCertificate",
        (ResourceKind::ServerCertificate, ResourceChange::Delete(_)) => "DeleteServerCertificate",
        (ResourceKind::SigningCertificate, ResourceChange::Create(_)) => "UploadSigningCertificate",
        (ResourceKind::SigningCertificate, ResourceChange::Update(_)) => "UpdateSigningCertificate",
        (ResourceKind::SigningCertificate, ResourceChange::Delete(_)) => "DeleteSigningCertificate",
        (ResourceKind::SshPublicKey, ResourceChange::Create(_)) => "UploadSSHPublicKey",
        (ResourceKind::SshPublicKey, ResourceChange::Update(_)) => "UpdateSSHPublicKey",
        (ResourceKind::SshPublicKey, ResourceChange::Delete(_)) => "DeleteSSHPublicKey",
        (ResourceKind::ServiceCredential, ResourceChange::Create(_)) => {
            "CreateServiceSpecificCredential"
        }
        (ResourceKind::ServiceCredential, ResourceChange::Update(new)) => match &new.body {
            Some(ResourceBody::ServiceCredential(c)) if !c.hash.is_empty() => {
                "ResetServiceSpecificCredential"
            }
            _ => "UpdateServiceSpecificCredential",
        },
        (ResourceKind::ServiceCredential, ResourceChange::Delete(_)) => {
            "DeleteServiceSpecificCredential"
        }
        (ResourceKind::AccessReport, ResourceChange::Create(new)) => match &new.body {
            Some(ResourceBody::AccessReport(r)) if r.kind() == Some(ReportKind::Organization) => {
                "GenerateOrganizationsAccessReport"
            }
            _ => "GenerateServiceLastAccessedDetails",
        },
        (ResourceKind::AccountProperties, ResourceChange::Update(_)) => "PutAccountProperties",
        (ResourceKind::CredentialReport, ResourceChange::Update(_)) => "GenerateCredentialReport",
        (ResourceKind::TokenPreferences, ResourceChange::Update(_)) => {
            "SetSecurityTokenServicePreferences"
        }
        _ => "",
    }
}
