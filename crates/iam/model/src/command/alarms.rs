//! Describes the commands that raise alarms: changes to credentials, and weaker controls.

use super::{ChangeResource, ControlOperation, ResourceChange, SignInChange, SignInStep};
use crate::{
    AccountState, Command, ResourceKind,
    record::{
        node_local::ROOT_ENTITY,
        resource::{Resource, ResourceBody, credentials::split_owned_name},
    },
    state::resources::instance_role,
};

/// An empty name is the root user.
fn user(name: &str) -> String {
    if name.is_empty() { ROOT_ENTITY.to_owned() } else { format!("user/{name}") }
}

impl Command {
    /// Returns the owner of the credentials that this command adds, changes or removes: `root`,
    /// `user/NAME`, `role/NAME` or the ARN of an identity provider.
    ///
    /// The owner is named rather than resolved, because `account` may not contain it yet.
    pub fn credential_owner(&self, account: &AccountState) -> Option<String> {
        match self {
            Self::CreateAccessKey(c) => Some(user(&c.user)),
            Self::ImportAccessKey(c) => Some(user(&c.user)),
            Self::UpdateAccessKey(c) => Some(user(&c.user)),
            Self::ChangePassword(c) => Some(user(&c.user)),
            Self::EnableMfaDevice(c) => Some(user(&c.user)),
            Self::ResyncMfaDevice(c) => Some(user(&c.user)),
            Self::DeactivateMfaDevice(c) => Some(user(&c.user)),
            Self::ChangeResource(c) => resource_credential_owner(account, c),
            Self::ChangeSignIn(c) => match c.change.as_ref()? {
                SignInChange::AddPasskey(_)
                | SignInChange::RemovePasskey(_)
                | SignInChange::AddDevice(_)
                | SignInChange::SetRecoveryCodes(_)
                | SignInChange::SetRootPassword(_)
                | SignInChange::Unlock(_) => Some(user(&c.user)),
                SignInChange::PutProvider(new) => Some(new.provider.arn.clone()),
                SignInChange::RevokeSignIns(_)
                | SignInChange::SetPci(_)
                | SignInChange::DeleteProvider(_)
                | SignInChange::CancelRecovery(_) => None,
            },
            // The recovery of the root user has its own alarm.
            Self::SignIn(c) => match c.step.as_ref()? {
                SignInStep::SignInAttempt(attempt) if !attempt.new_password.is_empty() => {
                    account.user_name(&attempt.entity).map(user)
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// Describes how this command weakens the account's controls or a user's status, if it does.
    pub fn weakening(&self, account: &AccountState) -> Option<String> {
        match self {
            Self::ChangeControls(c) => match c.change.as_ref()? {
                ControlOperation::Update(update) => {
                    let own = account.own_controls();
                    own.weakening(update.apply(own, account.control_minimum().controls).ok()?)
                }
                ControlOperation::CreateException(new) => {
                    let user = if new.user.is_empty() { "the root user" } else { &new.user };
                    Some(format!("{} with an exception for {user}", new.control))
                }
                ControlOperation::CopyMinimum(_) | ControlOperation::RevokeException(_) => None,
            },
            Self::ChangeUserStatus(c) => {
                let old = account.user_status(account.user_id(&c.user)?);
                Some(format!("{} of {}", c.change.as_ref()?.weakening(&old)?, user(&c.user)))
            }
            Self::ChangeSignIn(c) if account.is_pci() => {
                matches!(c.change, Some(SignInChange::SetPci(false)))
                    .then(|| "the sign-in rules from pci to modern".to_owned())
            }
            _ => None,
        }
    }
}

fn resource_credential_owner(account: &AccountState, c: &ChangeResource) -> Option<String> {
    match (c.kind()?, c.change.as_ref()?) {
        (ResourceKind::LoginProfile, _) => Some(user(&c.name)),
        (kind, _) if kind.is_user_owned() => Some(user(split_owned_name(&c.name).0)),
        (
            ResourceKind::Instance,
            ResourceChange::Create(Resource { body: Some(ResourceBody::Instance(new)), .. }),
        ) => match new.role.as_str() {
            "" => instance_role(account, new).map(|role| format!("role/{}", role.value.name)),
            role => Some(format!("role/{role}")),
        },
        // The profile's instances receive the role's credentials.
        (ResourceKind::InstanceProfile, ResourceChange::Add(role)) => Some(format!("role/{role}")),
        // The holder of a provider's keys can assume the roles that trust it.
        (kind @ (ResourceKind::OidcProvider | ResourceKind::SamlProvider), _) => {
            Some(kind.arn(account, "", &c.name))
        }
        _ => None,
    }
}
