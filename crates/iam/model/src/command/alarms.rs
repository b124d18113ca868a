//! Finds whose credentials a command changes, for the alarm on administrators' credentials.

use super::role_search::RoleSearch;
use crate::{
    AccountState, Command, EntityKind, ResourceKind, TargetResource,
    resource::{
        ChangeResource, Resource, ResourceBody, ResourceChange, instance_role, split_owned_name,
    },
    sign_in::{SignInChange, SignInStep},
};

const ROOT: &str = "root";

/// An empty name is the root user.
fn user(name: &str) -> String {
    if name.is_empty() { ROOT.to_owned() } else { format!("user/{name}") }
}

impl AccountState {
    /// Returns the owner of the credentials that `command` adds, changes or removes: `root`,
    /// `user/NAME`, `role/NAME` or the ARN of an identity provider.
    ///
    /// The owner is named rather than resolved, because this state may not contain it yet.
    pub fn credential_owner(&self, command: &Command) -> Option<String> {
        match command {
            Command::CreateAccessKey(c) => Some(user(&c.user)),
            Command::UpdateAccessKey(c) => Some(user(&c.user)),
            Command::ChangePassword(c) => Some(user(&c.user)),
            Command::EnableMfaDevice(c) => Some(user(&c.user)),
            Command::ResyncMfaDevice(c) => Some(user(&c.user)),
            Command::DeactivateMfaDevice(c) => Some(user(&c.user)),
            Command::ChangeResource(c) => self.resource_credential_owner(c),
            Command::ChangeSignIn(c) => match c.change.as_ref()? {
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
            Command::SignIn(c) => match c.step.as_ref()? {
                SignInStep::SignInAttempt(attempt) if !attempt.new_password.is_empty() => {
                    self.user_name(&attempt.entity).map(user)
                }
                _ => None,
            },
            _ => None,
        }
    }

    fn resource_credential_owner(&self, c: &ChangeResource) -> Option<String> {
        match (c.kind()?, c.change.as_ref()?) {
            (ResourceKind::LoginProfile, _) => Some(user(&c.name)),
            (kind, _) if kind.is_user_owned() => Some(user(split_owned_name(&c.name).0)),
            (
                ResourceKind::Instance,
                ResourceChange::Create(Resource {
                    body: Some(ResourceBody::Instance(new)), ..
                }),
            ) => match new.role.as_str() {
                "" => instance_role(self, new).map(|role| format!("role/{}", role.value.name)),
                role => Some(format!("role/{role}")),
            },
            // The profile's instances receive the role's credentials.
            (ResourceKind::InstanceProfile, ResourceChange::Add(role)) => {
                Some(format!("role/{role}"))
            }
            // The holder of a provider's keys can assume the roles that trust it.
            (kind @ (ResourceKind::OidcProvider | ResourceKind::SamlProvider), _) => {
                Some(kind.arn(self, "", &c.name))
            }
            _ => None,
        }
    }

    /// Returns an ARN if a [`Self::credential_owner`] has administrative access.
    /// It is the owner's own, or for an identity provider that of a role that it leads to.
    pub fn administrator_behind(&self, owner: &str) -> Option<String> {
        let arn = |kind, name: &str| TargetResource::entity(self, kind, name).arn().to_owned();
        match owner.split_once('/') {
            None => (owner == ROOT).then(|| self.root_arn()),
            Some((kind @ ("user" | "role"), name)) => {
                let kind = if kind == "user" { EntityKind::User } else { EntityKind::Role };
                let arn = arn(kind, name);
                (self.can_grant(kind, name) || self.can_assume_administrator(&arn)).then_some(arn)
            }
            Some(_) => {
                let (provider, mut search) = (owner.to_ascii_lowercase(), RoleSearch::new(self));
                for role in self.roles().map(|role| &role.value) {
                    let trust_policy = role.trust_policy.replace("\\/", "/").to_ascii_lowercase();
                    if trust_policy.contains(&provider) {
                        search.add(role);
                    }
                }
                search.find_granting().map(|role| arn(EntityKind::Role, &role.name))
            }
        }
    }
}
