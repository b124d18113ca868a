//! Translates a path's IAM calls into the commands that their handlers would commit.

use tidegate_base::ArnRef;
use tidegate_model::{
    AccountState, Command, EntityKind, ObjectKind, ResourceKind,
    command::{
        Attach, ChangeResource, ChangeSignIn, ChangeTags, CreateGroup, CreatePolicy,
        CreatePolicyVersion, CreateRole, CreateUser, DeactivateMfaDevice, EnableMfaDevice,
        Membership, PolicyVersion, PutBoundary, PutInline, ResourceChange, SignInChange,
        UpdateRole,
    },
    ids::{IdKind, unique_id},
    mfa::MfaDevice,
    record::Tag,
    resource::{LoginProfile, Resource, ResourceBody},
};
use tidegate_policy_analysis::escalation::{ALLOW_ALL, Call, Tags};

/// Stands for the hash of every password that a path sets.
pub(crate) const PASSWORD: &str = "chosen";

/// The parts of an IAM ARN.
pub(crate) struct Target<'a> {
    arn: &'a str,
    /// The resource type, such as `user`.
    kind: &'a str,
    /// Everything after the type and its slash.
    pub(crate) path_and_name: &'a str,
    pub(crate) name: &'a str,
}

impl<'a> Target<'a> {
    pub(crate) fn new(arn: &'a str) -> Self {
        let typed = ArnRef::parse(arn).and_then(|arn| arn.resource.split_once('/'));
        let (kind, path_and_name) = typed.unwrap_or_default();
        let name = path_and_name.rsplit_once('/').map_or(path_and_name, |(_, name)| name);
        Self { arn, kind, path_and_name, name }
    }

    fn entity_kind(&self) -> Option<EntityKind> {
        let kinds = [EntityKind::User, EntityKind::Group, EntityKind::Role];
        kinds.into_iter().find(|kind| kind.as_str() == self.kind)
    }

    fn change_tags(&self, put: Vec<Tag>, remove: Vec<String>) -> Option<Command> {
        let (kind, name) = match self.kind {
            "policy" => (ObjectKind::Policy, self.arn),
            "oidc-provider" => (ResourceKind::OidcProvider.into(), self.path_and_name),
            "saml-provider" => (ResourceKind::SamlProvider.into(), self.name),
            _ => (self.entity_kind()?.into(), self.name),
        };
        Some(Command::ChangeTags(ChangeTags::new(kind, name.to_owned(), put, remove)))
    }

    /// Returns the command for a call that changes permissions, or `None` if `call` is another call
    /// or does not fit this target. `entropy` is for the ID of a new entity.
    pub(crate) fn change(&self, call: Call, entropy: &[u8; 16]) -> Option<Command> {
        let (kind, name, arn) = (self.entity_kind(), self.name.to_owned(), self.arn.to_owned());
        let removes = matches!(
            call,
            Call::DeletePolicy { .. }
                | Call::DetachPolicy { .. }
                | Call::DeletePolicyVersion { .. }
                | Call::RemoveUserFromGroup { .. }
        );
        let document = if removes { "" } else { ALLOW_ALL }.to_owned();
        Some(match call {
            Call::PutPolicy { name: policy } | Call::DeletePolicy { name: policy } => {
                Command::PutInline(PutInline::new(kind?, name, policy, document))
            }
            Call::AttachPolicy { policy } | Call::DetachPolicy { policy } => {
                Command::Attach(Attach::new(kind?, name, policy, !removes))
            }
            Call::CreatePolicyVersion => {
                let version = CreatePolicyVersion { arn, document, set_default: true };
                Command::CreatePolicyVersion(version)
            }
            Call::DeletePolicyVersion { version } | Call::SetDefaultPolicyVersion { version } => {
                let version = version.strip_prefix('v')?.parse().ok()?;
                Command::PolicyVersion(PolicyVersion { arn, version, delete: removes })
            }
            Call::AddUserToGroup { user } | Call::RemoveUserFromGroup { user } => {
                let user = Target::new(&user).name.to_owned();
                Command::Membership(Membership { group: name, user, member: !removes })
            }
            Call::UpdateAssumeRolePolicy { document: trust_policy } => {
                Command::UpdateRole(UpdateRole { name, trust_policy, ..UpdateRole::default() })
            }
            Call::PutBoundary { policy } => {
                Command::PutBoundary(PutBoundary::new(kind?, name, policy))
            }
            Call::DeleteBoundary => {
                Command::PutBoundary(PutBoundary::new(kind?, name, String::new()))
            }
            Call::Tag { tags } => self.change_tags(to_tags(tags), Vec::new())?,
            Call::Untag { keys } => self.change_tags(Vec::new(), keys)?,
            call => self.create(call, entropy)?,
        })
    }

    fn create(&self, call: Call, entropy: &[u8; 16]) -> Option<Command> {
        let name = self.name.to_owned();
        let path = format!("/{}", self.path_and_name.strip_suffix(self.name)?);
        Some(match call {
            Call::CreatePolicy { tags } => Command::CreatePolicy(CreatePolicy {
                name,
                path,
                id: unique_id(IdKind::ManagedPolicy, entropy),
                document: ALLOW_ALL.to_owned(),
                description: String::new(),
                tags: to_tags(tags),
            }),
            Call::CreateGroup => {
                let id = unique_id(IdKind::Group, entropy);
                Command::CreateGroup(CreateGroup { name, path, id })
            }
            Call::CreateUser { boundary, tags } => Command::CreateUser(CreateUser {
                name,
                path,
                id: unique_id(IdKind::User, entropy),
                boundary: boundary.unwrap_or_default(),
                tags: to_tags(tags),
            }),
            Call::CreateRole { trust, boundary, tags } => Command::CreateRole(CreateRole {
                name,
                path,
                id: unique_id(IdKind::Role, entropy),
                trust_policy: trust,
                boundary: boundary.unwrap_or_default(),
                tags: to_tags(tags),
                ..CreateRole::default()
            }),
            _ => return None,
        })
    }
}

pub(crate) fn to_tags(tags: Tags) -> Vec<Tag> {
    tags.into_iter().map(|(key, value)| Tag { key, value }).collect()
}

/// Returns the command that makes `change` to a login profile whose password has this hash.
pub(crate) fn login_profile(
    user: &str,
    hash: &str,
    change: fn(Resource) -> ResourceChange,
) -> Command {
    let (name, hash) = (user.to_owned(), hash.to_owned());
    let profile = LoginProfile { hash, reset_required: Some(false), ..LoginProfile::default() };
    let body = Some(ResourceBody::LoginProfile(profile));
    let resource = Resource { name: name.clone(), body, ..Resource::default() };
    Command::ChangeResource(ChangeResource::new(ResourceKind::LoginProfile, name, change(resource)))
}

/// Returns the command that creates a virtual MFA device. Its name is also its ID.
pub(crate) fn create_device(name: &str) -> Command {
    let (name, body) = (name.to_owned(), Some(ResourceBody::MfaDevice(MfaDevice::default())));
    let device = Resource { name: name.clone(), id: name.clone(), body, ..Resource::default() };
    let change = ResourceChange::Create(device);
    Command::ChangeResource(ChangeResource::new(ResourceKind::MfaDevice, name, change))
}

/// Returns the command that enables a device from [`create_device`], with a code for `now`.
pub(crate) fn enable_device(name: &str, user: &str, now: u64) -> Command {
    let (name, step) = (name.to_owned(), *MfaDevice::default().valid_steps(now).start());
    Command::EnableMfaDevice(EnableMfaDevice {
        id: name.clone(),
        name,
        user: user.to_owned(),
        step,
    })
}

/// Returns the commands that remove all of a user's MFA devices and passkeys.
pub(crate) fn deactivate_devices(state: &AccountState, user: &str) -> Vec<Command> {
    let devices = state.mfa_devices_of(user).map(|(device, _)| {
        let (name, user) = (device.name.clone(), user.to_owned());
        Command::DeactivateMfaDevice(DeactivateMfaDevice { name, user })
    });
    let passkeys = state.sign_in_state(user).into_iter().flat_map(|state| &state.passkeys);
    let passkeys = passkeys.map(|passkey| {
        let change = Some(SignInChange::RemovePasskey(passkey.id.clone()));
        Command::ChangeSignIn(ChangeSignIn { user: user.to_owned(), change })
    });
    devices.chain(passkeys).collect()
}
