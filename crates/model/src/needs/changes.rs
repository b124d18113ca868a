//! The needs of commands, one arm for each.

use super::{Need, Subject};
use crate::{
    AccountState, Command, EntityKind, ObjectKind, ResourceKind,
    command::{
        Attach, CreateAccessKey, Delete, PutBoundary, PutInline, UpdateAccessKey, UpdateRole,
    },
    federation,
    mfa::hardware_serial,
    record::Tag,
    region::Quarantine,
    resource::{
        AccessReport, Body, Change, ChangeResource, ChangeTags, EC2, Instance, ReportKind,
        Resource, UpdateGroup, action_of, role_of_instance,
    },
    service_linked,
    sign_in::{ChangeSignIn, SignInChange},
};

/// The key with the policy that is attached or detached.
const POLICY_ARN: &str = "iam:PolicyARN";
/// The key with the service that a service-specific credential is for.
const CREDENTIAL_SERVICE: &str = "iam:ServiceSpecificCredentialServiceName";

fn iam(action: &str, subject: Subject) -> Need {
    Need::new(&format!("iam:{action}"), subject)
}

fn word(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "User",
        EntityKind::Group => "Group",
        EntityKind::Role => "Role",
    }
}

/// A need to make something. With tags, it also needs the permission to tag such a thing.
fn made(create: &str, tag: &str, subject: &Subject, tags: &[Tag], boundary: &str) -> Vec<Need> {
    let mut needs = vec![
        iam(create, subject.clone())
            .with_request_tags(tags, &[])
            .with_text("iam:PermissionsBoundary", boundary),
    ];
    if !tags.is_empty() {
        needs.push(iam(tag, subject.clone()).with_request_tags(tags, &[]));
    }
    needs
}

/// A change of the name or path of something: allowed on what it is and on what it becomes.
fn renamed(action: &str, old: Subject, new: Subject) -> Vec<Need> {
    if old.arn() == new.arn() {
        return vec![iam(action, old)];
    }
    vec![iam(action, old), iam(action, new)]
}

/// The given text, or the old one where none is given.
fn or<'a>(new: &'a str, old: &'a str) -> &'a str {
    if new.is_empty() { old } else { new }
}

/// A new entity with this name and path, where each that is empty stays as it is.
fn moved(
    account: &AccountState,
    kind: EntityKind,
    (name, path): (&str, &str),
    (new_name, new_path): (&str, &str),
) -> Subject {
    Subject::absent(account, kind, or(new_path, path), or(new_name, name))
}

#[expect(clippy::too_many_lines, reason = "one arm for each command")]
pub(super) fn needs(command: &Command, account: &AccountState) -> Vec<Need> {
    match command {
        Command::CreateUser(c) => {
            let subject = Subject::absent(account, EntityKind::User, &c.path, &c.name);
            made("CreateUser", "TagUser", &subject, &c.tags, &c.boundary)
        }
        Command::UpdateUser(c) => {
            let old = account.user(&c.name).map(|u| (u.value.name.as_str(), u.value.path.as_str()));
            let new = (c.new_name.as_str(), c.new_path.as_str());
            let new = moved(account, EntityKind::User, old.unwrap_or((&c.name, "/")), new);
            renamed("UpdateUser", Subject::user(account, &c.name), new)
        }
        Command::UpdateGroup(c) => update_group(account, c),
        Command::Delete(c) => delete(account, c).into_iter().collect(),
        Command::CreateGroup(c) => {
            vec![iam("CreateGroup", Subject::absent(account, EntityKind::Group, &c.path, &c.name))]
        }
        Command::Membership(c) => {
            let action = if c.member { "AddUserToGroup" } else { "RemoveUserFromGroup" };
            vec![iam(action, Subject::group(account, &c.group))]
        }
        Command::CreateRole(c) => {
            let subject = Subject::absent(account, EntityKind::Role, &c.path, &c.name);
            made("CreateRole", "TagRole", &subject, &c.tags, &c.boundary)
        }
        Command::UpdateRole(c) => update_role(account, c),
        Command::PutBoundary(c) => {
            c.kind().map(|kind| boundary(account, kind, c)).into_iter().collect()
        }
        Command::CreatePolicy(c) => {
            let subject = Subject::new_policy(account, &c.path, &c.name);
            made("CreatePolicy", "TagPolicy", &subject, &c.tags, "")
        }
        Command::CreatePolicyVersion(c) => {
            vec![iam("CreatePolicyVersion", Subject::named(account, &c.arn))]
        }
        Command::PolicyVersion(c) => {
            let action = if c.delete { "DeletePolicyVersion" } else { "SetDefaultPolicyVersion" };
            vec![iam(action, Subject::named(account, &c.arn))]
        }
        Command::Attach(c) => c.kind().map(|kind| attach(account, kind, c)).into_iter().collect(),
        Command::PutInline(c) => {
            c.kind().map(|kind| inline(account, kind, c)).into_iter().collect()
        }
        Command::CreateAccessKey(CreateAccessKey { user, .. }) => {
            vec![iam("CreateAccessKey", Subject::user(account, user))]
        }
        Command::UpdateAccessKey(UpdateAccessKey { user, delete, .. }) => {
            let action = if *delete { "DeleteAccessKey" } else { "UpdateAccessKey" };
            vec![iam(action, Subject::user(account, user))]
        }
        Command::ChangeResource(c) => change_resource(account, c).unwrap_or_default(),
        Command::ChangeTags(c) => change_tags(account, c).unwrap_or_default(),
        Command::CreateServiceLinkedRole(c) => {
            let subject = match service_linked::role(&c.service, &c.suffix) {
                Ok(role) => Subject::absent(account, EntityKind::Role, &role.path, &role.name),
                Err(_) => Subject::everything(),
            };
            let need = iam("CreateServiceLinkedRole", subject);
            vec![need.with("iam:AWSServiceName", c.service.as_str())]
        }
        Command::DeleteServiceLinkedRole(c) => {
            vec![iam("DeleteServiceLinkedRole", Subject::role(account, &c.name))]
        }
        Command::ChangeOutbound(c) => vec![iam(federation::action(c), Subject::everything())],
        Command::EnableMfaDevice(c) => {
            vec![iam("EnableMFADevice", Subject::user(account, &c.user))]
        }
        Command::ResyncMfaDevice(c) => {
            vec![iam("ResyncMFADevice", Subject::user(account, &c.user))]
        }
        Command::DeactivateMfaDevice(c) => {
            vec![iam("DeactivateMFADevice", Subject::user(account, &c.user))]
        }
        Command::ChangePassword(c) => vec![iam("ChangePassword", Subject::user(account, &c.user))],
        Command::LiftQuarantine(c) => c.quarantines.iter().map(lift).collect(),
        Command::SetQuota(_) => vec![set_quota(account)],
        Command::ChangeSignIn(c) => sign_in(account, c),
        // The cluster alone brings these, and `UseMfaCode` is for whoever has the device.
        Command::UseMfaCode(_)
        | Command::SignIn(_)
        | Command::ImportRegion(_)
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
        | Command::Relocate(_)
        | Command::ChangeMembership(_)
        | Command::RecoverGroups(_)
        | Command::RaiseVersion(_)
        | Command::AnnounceNode(_)
        | Command::Reseal(_)
        | Command::ReserveAlias(_)
        | Command::ReleaseAlias(_)
        | Command::ChangeFeatures(_)
        | Command::ReserveAccessKey(_)
        | Command::CloseAccount(_)
        | Command::EraseAccount(_)
        | Command::ForgetAccount(_)
        | Command::Batch(_)
        | Command::SetClock(_) => Vec::new(),
    }
}

fn sign_in(account: &AccountState, c: &ChangeSignIn) -> Vec<Need> {
    let Some(change) = &c.change else { return Vec::new() };
    let user = Subject::user(account, &c.user);
    let (action, subject) = match change {
        SignInChange::AddDevice(new) => {
            let device = Resource { name: new.name.clone(), ..Resource::default() };
            let device = Subject::new_resource(account, ResourceKind::MfaDevice, &device);
            return vec![iam("CreateVirtualMFADevice", device), iam("EnableMFADevice", user)];
        }
        SignInChange::AddPasskey(_) | SignInChange::SetRecoveryCodes(_) => {
            ("iam:EnableMFADevice", user)
        }
        SignInChange::RemovePasskey(_) => ("iam:DeactivateMFADevice", user),
        SignInChange::SetRootPassword(_) | SignInChange::CancelRecovery(_) => {
            ("iam:UpdateLoginProfile", Subject::root(account))
        }
        SignInChange::Unlock(_) => ("tidegate:UnlockUser", user),
        SignInChange::Revoke(which) if which.is_own => return Vec::new(),
        SignInChange::Revoke(which) if which.role.is_empty() => ("tidegate:RevokeSessions", user),
        SignInChange::Revoke(which) => {
            ("tidegate:RevokeSessions", Subject::role(account, &which.role))
        }
        SignInChange::SetPci(_) => ("iam:UpdateAccountPasswordPolicy", Subject::everything()),
        SignInChange::PutProvider(_) => ("tidegate:PutSignInProvider", Subject::everything()),
        SignInChange::DeleteProvider(_) => ("tidegate:DeleteSignInProvider", Subject::everything()),
    };
    vec![Need::new(action, subject)]
}

fn set_quota(account: &AccountState) -> Need {
    Need::new(crate::SetQuota::ACTION, Subject::recorded(&account.root_arn()))
}

fn update_group(account: &AccountState, c: &UpdateGroup) -> Vec<Need> {
    let old = account.group(&c.name).map(|g| (g.value.name.as_str(), g.value.path.as_str()));
    let new = (c.new_name.as_str(), c.new_path.as_str());
    let new = moved(account, EntityKind::Group, old.unwrap_or((&c.name, "/")), new);
    renamed("UpdateGroup", Subject::group(account, &c.name), new)
}

fn delete(account: &AccountState, c: &Delete) -> Option<Need> {
    Some(match c.kind()? {
        ObjectKind::Policy => iam("DeletePolicy", Subject::named(account, &c.name)),
        ObjectKind::Entity(EntityKind::Role) => iam("DeleteRole", Subject::role(account, &c.name)),
        ObjectKind::Entity(kind) => {
            iam(&format!("Delete{}", word(kind)), Subject::entity(account, kind, &c.name))
        }
        ObjectKind::Resource(_) => return None,
    })
}

fn update_role(account: &AccountState, c: &UpdateRole) -> Vec<Need> {
    let need = |action| iam(action, Subject::role(account, &c.name));
    if c.description_alone {
        return vec![need("UpdateRoleDescription")];
    }
    let changes_trust = !c.trust_policy.is_empty();
    let changes_role = c.description.is_some() || c.session_seconds_max != 0;
    let mut needs = Vec::new();
    if changes_trust {
        needs.push(need("UpdateAssumeRolePolicy"));
    }
    if changes_role || !changes_trust {
        needs.push(need("UpdateRole"));
    }
    needs
}

/// A boundary that is set is the request's; one that is taken off is the entity's own.
fn boundary(account: &AccountState, kind: EntityKind, c: &PutBoundary) -> Need {
    let subject = Subject::entity(account, kind, &c.name);
    let action = |verb: &str| format!("{verb}{}PermissionsBoundary", word(kind));
    if c.arn.is_empty() {
        return iam(&action("Delete"), subject);
    }
    iam(&action("Put"), subject).with("iam:PermissionsBoundary", c.arn.as_str())
}

fn attach(account: &AccountState, kind: EntityKind, c: &Attach) -> Need {
    let verb = if c.attached { "Attach" } else { "Detach" };
    iam(&format!("{verb}{}Policy", word(kind)), Subject::entity(account, kind, &c.name))
        .with(POLICY_ARN, c.arn.as_str())
}

fn inline(account: &AccountState, kind: EntityKind, c: &PutInline) -> Need {
    let verb = if c.document.is_empty() { "Delete" } else { "Put" };
    iam(&format!("{verb}{}Policy", word(kind)), Subject::entity(account, kind, &c.name))
}

fn lift(quarantine: &Quarantine) -> Need {
    let arn = quarantine.target.as_ref().map(|t| t.arn.as_str()).unwrap_or_default();
    Need::new("tidegate:LiftQuarantine", Subject::recorded(arn))
}

fn change_resource(account: &AccountState, c: &ChangeResource) -> Option<Vec<Need>> {
    let (kind, change) = (c.kind()?, c.change.as_ref()?);
    let is_token = kind == ResourceKind::MfaDevice && hardware_serial(&c.name).is_some();
    let action = match change {
        Change::Create(_) if is_token => "tidegate:ImportHardwareToken",
        _ if is_token => "tidegate:DeleteHardwareToken",
        _ => action_of(kind, change),
    };
    if action.is_empty() {
        return None;
    }
    let action = if action.contains(':') { action.to_owned() } else { format!("iam:{action}") };
    let old = || Subject::resource(account, kind, &c.name);
    let need = |subject| Need::new(&action, subject);
    Some(match (kind, change) {
        (ResourceKind::AccessReport, Change::Create(new)) => vec![need(reported(account, new))],
        (ResourceKind::Instance, Change::Create(new)) => register(account, &need, new),
        (ResourceKind::ServiceCredential, change) => {
            vec![need(old()).with_text(CREDENTIAL_SERVICE, &credential_service(account, c, change))]
        }
        (_, Change::Create(new)) => create(account, kind, &action, new),
        (ResourceKind::ServerCertificate, Change::Update(new)) => {
            let stored = account.resource(kind, &c.name).map(|r| &r.value);
            let (name, path) = stored.map_or((c.name.as_str(), ""), |r| (&r.name, &r.path));
            let new = Resource {
                name: or(&new.name, name).to_owned(),
                path: or(&new.path, path).to_owned(),
                ..Resource::default()
            };
            let new = Subject::new_resource(account, kind, &new);
            renamed("UpdateServerCertificate", old(), new)
        }
        (ResourceKind::InstanceProfile, Change::Add(role)) => {
            let pass = iam("PassRole", Subject::role(account, role));
            vec![need(old()), pass.with("iam:PassedToService", EC2)]
        }
        _ => vec![need(old())],
    })
}

/// What a report on last uses is about: an entity, or a part of the organization.
fn reported(account: &AccountState, new: &Resource) -> Subject {
    match &new.body {
        Some(Body::AccessReport(report)) if report.kind() != Some(ReportKind::Organization) => {
            Subject::named(account, &report.subject)
        }
        Some(Body::AccessReport(AccessReport { subject, .. })) => {
            let (partition, id) = (account.partition(), account.id());
            Subject::recorded(&format!("arn:{partition}:iam::{id}:access-report/{subject}"))
        }
        _ => Subject::everything(),
    }
}

/// Besides registering an instance, its role is passed to it. A role that is not there is refused
/// when the command is applied.
fn register(account: &AccountState, need: &dyn Fn(Subject) -> Need, new: &Resource) -> Vec<Need> {
    let subject = Subject::new_resource(account, ResourceKind::Instance, new);
    let instance = match &new.body {
        Some(Body::Instance(instance)) => instance.clone(),
        _ => Instance::default(),
    };
    let pass = role_of_instance(account, &instance).map(|role| {
        iam("PassRole", Subject::role(account, &role.value.name))
            .with("iam:PassedToService", EC2)
            .with("iam:AssociatedResourceArn", subject.arn())
    });
    core::iter::once(need(subject.clone())).chain(pass).collect()
}

/// The service that a credential is for: the request says it of a new one, the record of others.
fn credential_service(account: &AccountState, c: &ChangeResource, change: &Change) -> String {
    let stored = account.resource(ResourceKind::ServiceCredential, &c.name).map(|r| &r.value);
    let of = match change {
        Change::Create(new) => Some(new),
        _ => stored,
    };
    match of.and_then(|r| r.body.as_ref()) {
        Some(Body::ServiceCredential(credential)) => credential.service.clone(),
        _ => String::new(),
    }
}

fn create(account: &AccountState, kind: ResourceKind, action: &str, new: &Resource) -> Vec<Need> {
    let need = |action: &str| Need::new(action, Subject::new_resource(account, kind, new));
    match tagged(kind) {
        Some(word) if !new.tags.is_empty() => [action, &format!("iam:Tag{word}")]
            .map(|action| need(action).with_request_tags(&new.tags, &[]))
            .into(),
        _ => vec![need(action)],
    }
}

/// The name of a kind of resource in the actions that change its tags; `None`: it has no tags.
fn tagged(kind: ResourceKind) -> Option<&'static str> {
    match kind {
        ResourceKind::InstanceProfile => Some("InstanceProfile"),
        ResourceKind::OidcProvider => Some("OpenIDConnectProvider"),
        ResourceKind::SamlProvider => Some("SAMLProvider"),
        ResourceKind::ServerCertificate => Some("ServerCertificate"),
        ResourceKind::MfaDevice => Some("MFADevice"),
        _ => None,
    }
}

fn change_tags(account: &AccountState, c: &ChangeTags) -> Option<Vec<Need>> {
    let (word, subject) = match c.kind()? {
        ObjectKind::Entity(EntityKind::Group) => return None,
        ObjectKind::Entity(EntityKind::User) => ("User", Subject::user(account, &c.name)),
        ObjectKind::Entity(EntityKind::Role) => ("Role", Subject::role(account, &c.name)),
        ObjectKind::Policy => ("Policy", Subject::named(account, &c.name)),
        ObjectKind::Resource(kind) => (tagged(kind)?, Subject::resource(account, kind, &c.name)),
    };
    let mut needs = Vec::new();
    if !c.put.is_empty() {
        let need = iam(&format!("Tag{word}"), subject.clone());
        needs.push(need.with_request_tags(&c.put, &[]));
    }
    if !c.remove.is_empty() || c.put.is_empty() {
        let need = iam(&format!("Untag{word}"), subject);
        needs.push(need.with_request_tags(&[], &c.remove));
    }
    Some(needs)
}
