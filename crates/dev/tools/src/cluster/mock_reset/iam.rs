//! The commands that delete what has been added to an account.

use tidegate_model::{
    AccountState, Command, EntityKind, ObjectKind, ResourceKind,
    command::{
        Attach, DeactivateMfaDevice, Delete, DeleteServiceLinkedRole, Membership, PolicyVersion,
        PutInline, UpdateAccessKey,
    },
    resource::{ChangeResource, ResourceBody, ResourceChange},
};

const SERVICE_LINKED_PATH: &str = "/aws-service-role/";
/// The kinds that a client of IAM can create and delete.
const RESOURCE_KINDS: [ResourceKind; 10] = [
    ResourceKind::InstanceProfile,
    ResourceKind::LoginProfile,
    ResourceKind::MfaDevice,
    ResourceKind::OidcProvider,
    ResourceKind::PasswordPolicy,
    ResourceKind::SamlProvider,
    ResourceKind::ServerCertificate,
    ResourceKind::ServiceCredential,
    ResourceKind::SigningCertificate,
    ResourceKind::SshPublicKey,
];

/// Returns the commands that delete everything in `current` whose name is not in `initial`, in an
/// order that IAM accepts.
pub(super) fn deletions(initial: &AccountState, current: &AccountState) -> Vec<Command> {
    let mut diff = Diff { initial, current, commands: Vec::new() };
    diff.credentials();
    diff.resources();
    for user in current.users() {
        diff.memberships(&user.value.name);
        diff.entity(EntityKind::User, &user.value.name, initial.user(&user.value.name).is_none());
    }
    for group in current.groups() {
        let name = &group.value.name;
        diff.entity(EntityKind::Group, name, initial.group(name).is_none());
    }
    for role in current.roles() {
        let name = &role.value.name;
        let is_new = initial.role(name).is_none();
        if is_new && role.value.path.starts_with(SERVICE_LINKED_PATH) {
            let delete =
                DeleteServiceLinkedRole { name: name.clone(), task: role.value.id.clone() };
            diff.commands.push(Command::DeleteServiceLinkedRole(delete));
        } else {
            diff.entity(EntityKind::Role, name, is_new);
        }
    }
    diff.policies();
    diff.commands
}

struct Diff<'a> {
    initial: &'a AccountState,
    current: &'a AccountState,
    commands: Vec<Command>,
}

impl Diff<'_> {
    fn credentials(&mut self) {
        for key in self.current.all_access_keys() {
            if self.initial.access_key(&key.id).is_none() {
                let (user, id) = (key.user.clone(), key.id.clone());
                let delete = UpdateAccessKey { user, id, active: false, delete: true };
                self.commands.push(Command::UpdateAccessKey(delete));
            }
        }
        for user in self.current.users() {
            for (device, _) in self.current.mfa_devices_of(&user.value.name) {
                if self.initial.resource(ResourceKind::MfaDevice, &device.name).is_none() {
                    let (name, user) = (device.name.clone(), user.value.name.clone());
                    let deactivate = DeactivateMfaDevice { name, user };
                    self.commands.push(Command::DeactivateMfaDevice(deactivate));
                }
            }
        }
    }

    fn resources(&mut self) {
        for kind in RESOURCE_KINDS {
            for resource in self.current.resources(kind) {
                let name = &resource.value.name;
                if self.initial.resource(kind, name).is_some() {
                    continue;
                }
                let change = |change| {
                    Command::ChangeResource(ChangeResource::new(kind, name.clone(), change))
                };
                if let Some(ResourceBody::InstanceProfile(profile)) = &resource.value.body
                    && !profile.role.is_empty()
                {
                    self.commands.push(change(ResourceChange::Remove(profile.role.clone())));
                }
                self.commands.push(change(ResourceChange::Delete(true)));
            }
        }
    }

    fn memberships(&mut self, user: &str) {
        for group in self.current.groups_of(user) {
            if !self.initial.groups_of(user).any(|old| old == group) {
                let (group, user) = (group.to_string(), user.to_owned());
                self.commands.push(Command::Membership(Membership { group, user, member: false }));
            }
        }
    }

    /// Removes an entity's new policies, and the entity itself if it is new.
    fn entity(&mut self, kind: EntityKind, name: &str, is_new: bool) {
        for arn in self.current.attached(kind, name) {
            if !self.initial.attached(kind, name).any(|old| old == arn) {
                let detach = Attach::new(kind, name.to_owned(), arn.to_string(), false);
                self.commands.push(Command::Attach(detach));
            }
        }
        for policy in self.current.inline(kind, name) {
            if !self.initial.inline(kind, name).any(|old| old.name == policy.name) {
                let delete =
                    PutInline::new(kind, name.to_owned(), policy.name.clone(), String::new());
                self.commands.push(Command::PutInline(delete));
            }
        }
        if is_new {
            self.commands.push(Command::Delete(Delete::new(kind, name.to_owned())));
        }
    }

    fn policies(&mut self) {
        for policy in self.current.policies() {
            if self.initial.policy_by_name(&policy.meta.name).is_some() {
                continue;
            }
            let arn = self.current.policy_arn(&policy.meta);
            for &version in policy.versions.keys() {
                if version != policy.meta.default_version {
                    let delete = PolicyVersion { arn: arn.clone(), version, delete: true };
                    self.commands.push(Command::PolicyVersion(delete));
                }
            }
            self.commands.push(Command::Delete(Delete::new(ObjectKind::Policy, arn)));
        }
    }
}
