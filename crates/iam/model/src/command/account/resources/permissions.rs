//! Maps each command to the permissions that it requires.

use super::{RequiredPermission, TargetResource};
use crate::{
    AccountState, Command, EntityKind, ObjectKind, ResourceKind,
    command::{
        Attach, CreateAccessKey, Delete, PutBoundary, PutInline, UpdateAccessKey, UpdateRole,
    },
    compliance::StatusChange,
    federation,
    mfa::hardware_serial,
    node_local::Quarantine,
    record::Tag,
    resource::{
        AccessReport, ChangeResource, ChangeTags, EC2, Instance, ReportKind, Resource,
        ResourceBody, ResourceChange, UpdateGroup, instance_role, required_action,
    },
    service_linked,
    sign_in::{ChangeSignIn, SignInChange},
};

/// Condition key for the policy being attached or detached.
const POLICY_ARN: &str = "iam:PolicyARN";
/// Condition key for the service of a service-specific credential.
const CREDENTIAL_SERVICE: &str = "iam:ServiceSpecificCredentialServiceName";

fn iam(action: &str, target: TargetResource) -> RequiredPermission {
    RequiredPermission::new(&format!("iam:{action}"), target)
}

fn action_noun(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "User",
        EntityKind::Group => "Group",
        EntityKind::Role => "Role",
    }
}

/// Returns the permissions to create a resource, plus the permission to tag it if the request has
/// tags.
fn creation_permissions(
    create: &str,
    tag: &str,
    target: &TargetResource,
    tags: &[Tag],
    boundary: &str,
) -> Vec<RequiredPermission> {
    let mut permissions = vec![
        iam(create, target.clone())
            .with_request_tags(tags, &[])
            .with_text("iam:PermissionsBoundary", boundary),
    ];
    if !tags.is_empty() {
        permissions.push(iam(tag, target.clone()).with_request_tags(tags, &[]));
    }
    permissions
}

/// Returns the permissions to change a name or path. The action must be allowed on both the old and
/// the new ARN.
fn rename_permissions(
    action: &str,
    old: TargetResource,
    new: TargetResource,
) -> Vec<RequiredPermission> {
    if old.arn() == new.arn() {
        return vec![iam(action, old)];
    }
    vec![iam(action, old), iam(action, new)]
}

/// Returns `new`, or `old` if `new` is empty.
fn or_if_empty<'a>(new: &'a str, old: &'a str) -> &'a str {
    if new.is_empty() { old } else { new }
}

/// Returns the entity after a rename. An empty new name or path keeps the current one.
fn renamed_target(
    account: &AccountState,
    kind: EntityKind,
    (name, path): (&str, &str),
    (new_name, new_path): (&str, &str),
) -> TargetResource {
    TargetResource::absent(account, kind, or_if_empty(new_path, path), or_if_empty(new_name, name))
}

#[expect(clippy::too_many_lines, reason = "one arm per command")]
pub(super) fn required_permissions(
    command: &Command,
    account: &AccountState,
) -> Vec<RequiredPermission> {
    match command {
        Command::CreateUser(c) => {
            let target = TargetResource::absent(account, EntityKind::User, &c.path, &c.name);
            creation_permissions("CreateUser", "TagUser", &target, &c.tags, &c.boundary)
        }
        Command::UpdateUser(c) => {
            let old = account.user(&c.name).map(|u| (u.value.name.as_str(), u.value.path.as_str()));
            let new = (c.new_name.as_str(), c.new_path.as_str());
            let new = renamed_target(account, EntityKind::User, old.unwrap_or((&c.name, "/")), new);
            rename_permissions("UpdateUser", TargetResource::user(account, &c.name), new)
        }
        Command::ChangeUserStatus(c) => {
            let action = match c.change {
                Some(StatusChange::Disable(_)) => "tidegate:DisableUser",
                Some(StatusChange::Enable(_)) => "tidegate:EnableUser",
                Some(StatusChange::Update(_)) | None => "tidegate:UpdateUserStatus",
            };
            vec![RequiredPermission::new(action, TargetResource::user(account, &c.user))]
        }
        Command::UpdateGroup(c) => update_group(account, c),
        Command::Delete(c) => delete(account, c).into_iter().collect(),
        Command::CreateGroup(c) => {
            vec![iam(
                "CreateGroup",
                TargetResource::absent(account, EntityKind::Group, &c.path, &c.name),
            )]
        }
        Command::Membership(c) => {
            let action = if c.member { "AddUserToGroup" } else { "RemoveUserFromGroup" };
            vec![iam(action, TargetResource::group(account, &c.group))]
        }
        Command::CreateRole(c) => {
            let target = TargetResource::absent(account, EntityKind::Role, &c.path, &c.name);
            creation_permissions("CreateRole", "TagRole", &target, &c.tags, &c.boundary)
        }
        Command::UpdateRole(c) => update_role(account, c),
        Command::PutBoundary(c) => {
            c.kind().map(|kind| boundary(account, kind, c)).into_iter().collect()
        }
        Command::CreatePolicy(c) => {
            let target = TargetResource::new_policy(account, &c.path, &c.name);
            creation_permissions("CreatePolicy", "TagPolicy", &target, &c.tags, "")
        }
        Command::CreatePolicyVersion(c) => {
            vec![iam("CreatePolicyVersion", TargetResource::entity_by_arn(account, &c.arn))]
        }
        Command::PolicyVersion(c) => {
            let action = if c.delete { "DeletePolicyVersion" } else { "SetDefaultPolicyVersion" };
            vec![iam(action, TargetResource::entity_by_arn(account, &c.arn))]
        }
        Command::Attach(c) => c.kind().map(|kind| attach(account, kind, c)).into_iter().collect(),
        Command::PutInline(c) => {
            c.kind().map(|kind| inline(account, kind, c)).into_iter().collect()
        }
        Command::CreateAccessKey(CreateAccessKey { user, .. }) => {
            vec![iam("CreateAccessKey", TargetResource::user(account, user))]
        }
        Command::UpdateAccessKey(UpdateAccessKey { user, delete, .. }) => {
            let action = if *delete { "DeleteAccessKey" } else { "UpdateAccessKey" };
            vec![iam(action, TargetResource::user(account, user))]
        }
        Command::ChangeResource(c) => change_resource(account, c).unwrap_or_default(),
        Command::ChangeTags(c) => change_tags(account, c).unwrap_or_default(),
        Command::CreateServiceLinkedRole(c) => {
            let target = match service_linked::role(&c.service, &c.suffix) {
                Ok(role) => {
                    TargetResource::absent(account, EntityKind::Role, &role.path, &role.name)
                }
                Err(_) => TargetResource::wildcard(),
            };
            let permission = iam("CreateServiceLinkedRole", target);
            vec![permission.with("iam:AWSServiceName", c.service.as_str())]
        }
        Command::DeleteServiceLinkedRole(c) => {
            vec![iam("DeleteServiceLinkedRole", TargetResource::role(account, &c.name))]
        }
        Command::ChangeReview(c) => super::reviews::required_permissions(account, c),
        Command::ChangeOutbound(c) => {
            vec![iam(federation::required_action(c), TargetResource::wildcard())]
        }
        Command::EnableMfaDevice(c) => {
            vec![iam("EnableMFADevice", TargetResource::user(account, &c.user))]
        }
        Command::ResyncMfaDevice(c) => {
            vec![iam("ResyncMFADevice", TargetResource::user(account, &c.user))]
        }
        Command::DeactivateMfaDevice(c) => {
            vec![iam("DeactivateMFADevice", TargetResource::user(account, &c.user))]
        }
        Command::ChangePassword(c) => {
            vec![iam("ChangePassword", TargetResource::user(account, &c.user))]
        }
        Command::LiftQuarantine(c) => c.quarantines.iter().map(lift).collect(),
        Command::SetQuota(_) => vec![set_quota(account)],
        Command::ChangeControls(c) => super::controls::required(account, c).into_iter().collect(),
        Command::ChangeSignIn(c) => sign_in(account, c),
        // Only the cluster can propose these, except `UseMfaCode`, which is limited to the device's
        // owner.
        Command::UseMfaCode(_)
        | Command::SignIn(_)
        | Command::ImportLocalRecords(_)
        | Command::ExpireIdentity(_)
        | Command::InitAccount(_)
        | Command::CreateCluster(_)
        | Command::RegisterNode(_)
        | Command::RemoveNode(_)
        | Command::ReserveAccount(_)
        | Command::ActivateAccount(_)
        | Command::ChangeVoters(_)
        | Command::AddSigningKey(_)
        | Command::SetIssuing(_)
        | Command::VotersChanged(_)
        | Command::Migrate(_)
        | Command::ChangeMembership(_)
        | Command::RecoverGroups(_)
        | Command::RaiseVersion(_)
        | Command::AnnounceNode(_)
        | Command::Reseal(_)
        | Command::ReserveAlias(_)
        | Command::ReleaseAlias(_)
        | Command::ChangeFeatures(_)
        | Command::SetControlMinimum(_)
        | Command::RecordBackup(_)
        | Command::ResumeSinks(_)
        | Command::ChangeRegistration(_)
        | Command::ReserveAccessKey(_)
        | Command::CloseAccount(_)
        | Command::EraseAccount(_)
        | Command::ForgetAccount(_)
        | Command::Batch(_)
        | Command::ResetTime(_)
        | Command::SetClock(_) => Vec::new(),
    }
}

fn sign_in(account: &AccountState, c: &ChangeSignIn) -> Vec<RequiredPermission> {
    let Some(change) = &c.change else { return Vec::new() };
    let user = TargetResource::user(account, &c.user);
    let (action, target) = match change {
        SignInChange::AddDevice(new) => {
            let device = Resource { name: new.name.clone(), ..Resource::default() };
            let device = TargetResource::new_resource(account, ResourceKind::MfaDevice, &device);
            return vec![iam("CreateVirtualMFADevice", device), iam("EnableMFADevice", user)];
        }
        SignInChange::AddPasskey(_) | SignInChange::SetRecoveryCodes(_) => {
            ("iam:EnableMFADevice", user)
        }
        SignInChange::RemovePasskey(_) => ("iam:DeactivateMFADevice", user),
        SignInChange::SetRootPassword(_) | SignInChange::CancelRecovery(_) => {
            ("iam:UpdateLoginProfile", TargetResource::root(account))
        }
        SignInChange::Unlock(_) => ("tidegate:UnlockUser", user),
        SignInChange::RevokeSignIns(request) if request.is_own => return Vec::new(),
        SignInChange::RevokeSignIns(request) if request.role.is_empty() => {
            ("tidegate:RevokeSessions", user)
        }
        SignInChange::RevokeSignIns(request) => {
            ("tidegate:RevokeSessions", TargetResource::role(account, &request.role))
        }
        SignInChange::SetPci(_) => ("iam:UpdateAccountPasswordPolicy", TargetResource::wildcard()),
        SignInChange::PutProvider(_) => ("tidegate:PutSignInProvider", TargetResource::wildcard()),
        SignInChange::DeleteProvider(_) => {
            ("tidegate:DeleteSignInProvider", TargetResource::wildcard())
        }
    };
    vec![RequiredPermission::new(action, target)]
}

fn set_quota(account: &AccountState) -> RequiredPermission {
    RequiredPermission::new(
        crate::SetQuota::ACTION,
        TargetResource::from_trusted_arn(&account.root_arn()),
    )
}

fn update_group(account: &AccountState, c: &UpdateGroup) -> Vec<RequiredPermission> {
    let old = account.group(&c.name).map(|g| (g.value.name.as_str(), g.value.path.as_str()));
    let new = (c.new_name.as_str(), c.new_path.as_str());
    let new = renamed_target(account, EntityKind::Group, old.unwrap_or((&c.name, "/")), new);
    rename_permissions("UpdateGroup", TargetResource::group(account, &c.name), new)
}

fn delete(account: &AccountState, c: &Delete) -> Option<RequiredPermission> {
    Some(match c.kind()? {
        ObjectKind::Policy => iam("DeletePolicy", TargetResource::entity_by_arn(account, &c.name)),
        ObjectKind::Entity(EntityKind::Role) => {
            iam("DeleteRole", TargetResource::role(account, &c.name))
        }
        ObjectKind::Entity(kind) => iam(
            &format!("Delete{}", action_noun(kind)),
            TargetResource::entity(account, kind, &c.name),
        ),
        ObjectKind::Resource(_) => return None,
    })
}

fn update_role(account: &AccountState, c: &UpdateRole) -> Vec<RequiredPermission> {
    let permission = |action| iam(action, TargetResource::role(account, &c.name));
    if c.description_only {
        return vec![permission("UpdateRoleDescription")];
    }
    let changes_trust = !c.trust_policy.is_empty();
    let changes_role = c.description.is_some() || c.session_seconds_max != 0;
    let mut permissions = Vec::new();
    if changes_trust {
        permissions.push(permission("UpdateAssumeRolePolicy"));
    }
    if changes_role || !changes_trust {
        permissions.push(permission("UpdateRole"));
    }
    permissions
}

/// The condition key is the requested boundary when setting one, and the current boundary when
/// removing it.
fn boundary(account: &AccountState, kind: EntityKind, c: &PutBoundary) -> RequiredPermission {
    let target = TargetResource::entity(account, kind, &c.name);
    let action = |verb: &str| format!("{verb}{}PermissionsBoundary", action_noun(kind));
    if c.arn.is_empty() {
        return iam(&action("Delete"), target);
    }
    iam(&action("Put"), target).with("iam:PermissionsBoundary", c.arn.as_str())
}

fn attach(account: &AccountState, kind: EntityKind, c: &Attach) -> RequiredPermission {
    let verb = if c.attached { "Attach" } else { "Detach" };
    iam(
        &format!("{verb}{}Policy", action_noun(kind)),
        TargetResource::entity(account, kind, &c.name),
    )
    .with(POLICY_ARN, c.arn.as_str())
}

fn inline(account: &AccountState, kind: EntityKind, c: &PutInline) -> RequiredPermission {
    let verb = if c.document.is_empty() { "Delete" } else { "Put" };
    iam(
        &format!("{verb}{}Policy", action_noun(kind)),
        TargetResource::entity(account, kind, &c.name),
    )
}

fn lift(quarantine: &Quarantine) -> RequiredPermission {
    let arn = quarantine.target.as_ref().map(|t| t.arn.as_str()).unwrap_or_default();
    RequiredPermission::new("tidegate:LiftQuarantine", TargetResource::from_trusted_arn(arn))
}

fn change_resource(account: &AccountState, c: &ChangeResource) -> Option<Vec<RequiredPermission>> {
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

/// Returns the noun for this kind in tagging action names, or `None` if it cannot be tagged.
fn tag_action_noun(kind: ResourceKind) -> Option<&'static str> {
    match kind {
        ResourceKind::InstanceProfile => Some("InstanceProfile"),
        ResourceKind::OidcProvider => Some("OpenIDConnectProvider"),
        ResourceKind::SamlProvider => Some("SAMLProvider"),
        ResourceKind::ServerCertificate => Some("ServerCertificate"),
        ResourceKind::MfaDevice => Some("MFADevice"),
        _ => None,
    }
}

fn change_tags(account: &AccountState, c: &ChangeTags) -> Option<Vec<RequiredPermission>> {
    let (noun, target) = match c.kind()? {
        ObjectKind::Entity(EntityKind::Group) => return None,
        ObjectKind::Entity(EntityKind::User) => ("User", TargetResource::user(account, &c.name)),
        ObjectKind::Entity(EntityKind::Role) => ("Role", TargetResource::role(account, &c.name)),
        ObjectKind::Policy => ("Policy", TargetResource::entity_by_arn(account, &c.name)),
        ObjectKind::Resource(kind) => {
            (tag_action_noun(kind)?, TargetResource::resource(account, kind, &c.name))
        }
    };
    let mut permissions = Vec::new();
    if !c.put.is_empty() {
        let permission = iam(&format!("Tag{noun}"), target.clone());
        permissions.push(permission.with_request_tags(&c.put, &[]));
    }
    if !c.remove.is_empty() || c.put.is_empty() {
        let permission = iam(&format!("Untag{noun}"), target);
        permissions.push(permission.with_request_tags(&[], &c.remove));
    }
    Some(permissions)
}
