//! The effects that a command declares, from which the security rules are derived.

use super::{ControlUpdate, NewException, StatusChange};
use crate::{
    AccountState, ResourceKind,
    record::{
        TrustedPrincipal,
        node_local::{Quarantine, ROOT_ENTITY},
        registered_resource::ResourcePolicy,
        resource::{Instance, ResourceBody},
    },
    state::resources::instance_role,
};

/// A consequence of a command that needs a safeguard in addition to its permissions.
#[derive(Clone, Debug)]
pub enum Effect<'a> {
    /// Adds, changes or removes a credential.
    Credential(CredentialChange, CredentialKind, CredentialOwner<'a>),
    /// Consumes a code of the named MFA device, which must be the caller's.
    UsesMfaCode(&'a str),
    /// Starts, cancels or completes the recovery of the root user, which has its own alarm.
    RootRecovery,
    /// Re-encrypts credentials or renames their owner. They authenticate the same principals.
    RewritesCredentials,
    /// Creates, imports, migrates or erases an account's records, including its credentials.
    WholeAccount,
    /// Deletes the named user.
    DeletesUser(&'a str),
    /// Ends the sign-in sessions that these quarantines cover.
    EnforcesQuarantines(&'a [Quarantine]),
    /// Creates an audit sink that delivers to `host`, or deletes a sink.
    ChangesSink { name: &'a str, host: Option<&'a str> },
    /// Changes a setting that can weaken the account's protection.
    MayWeaken(Protection<'a>),
    /// Changes the effective controls. Deactivates the expired keys that they would accept again.
    ChangesControls,
    /// Writes a role's trust policy. Only a new role has a `path`.
    SetsTrustPolicy {
        role: &'a str,
        path: Option<&'a str>,
        document: &'a str,
        principals: &'a [TrustedPrincipal],
    },
    /// Puts a resource policy into effect. If `policy` is `None`, it is the stored public policy.
    ExposesResource { owner: u64, arn: &'a str, policy: Option<&'a ResourcePolicy> },
    /// Can lift a restriction of an organization. The value describes the change.
    ChangesGuardrail(String),
    /// Adds an account to an organization.
    AddsMember(u64, OrganizationRef<'a>),
    /// Removes an account from an organization.
    RemovesMember(u64, OrganizationRef<'a>),
    /// Closes an account of an organization.
    ClosesMember(u64, OrganizationRef<'a>),
}

/// A change to a setting that protects an account.
#[derive(Clone, Copy, Debug)]
pub enum Protection<'a> {
    Controls(&'a ControlUpdate),
    Exception(&'a NewException),
    /// The status of the named user.
    UserStatus(&'a str, &'a StatusChange),
    SignInRules {
        is_pci: bool,
    },
}

/// An organization, as a command identifies it.
#[derive(Clone, Copy, Debug)]
pub enum OrganizationRef<'a> {
    Id(&'a str),
    ManagedBy(u64),
}

/// The way in which a command changes a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialChange {
    /// Creates a credential, or replaces its secret.
    Create,
    /// Replaces the caller's own secret. The request has proved knowledge of the old one.
    Rotate,
    /// Creates a credential in a step of its owner's sign-in. There is no caller yet, so the step
    /// itself checks the user's status, records the creators and ends other sessions.
    Enroll,
    /// Changes a credential's status or settings, but not its secret.
    Update,
    /// Clears a lockout or corrects clock drift.
    Repair,
    /// Deletes or deactivates a credential.
    Remove,
}

impl CredentialChange {
    /// Returns `true` if the caller may know a secret that the command stores.
    pub(super) fn gives_caller_a_secret(self) -> bool {
        match self {
            Self::Create | Self::Rotate => true,
            Self::Enroll | Self::Update | Self::Repair | Self::Remove => false,
        }
    }
}

/// A class of credentials to which the same rules apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// An access key, signing certificate, SSH key or service-specific credential.
    Key,
    Password,
    /// An authenticator app, hardware token or passkey.
    Mfa,
    RecoveryCode,
    /// An instance, instance profile or identity provider, through which a role can be assumed.
    RoleAccess,
}

impl CredentialKind {
    /// Returns `true` if users present credentials of this kind to sign in.
    pub(super) fn is_for_sign_in(self) -> bool {
        match self {
            Self::Password | Self::Mfa | Self::RecoveryCode => true,
            Self::Key | Self::RoleAccess => false,
        }
    }
}

/// The principal or identity provider that a credential belongs to, as a command identifies it.
#[derive(Clone, Copy, Debug)]
pub enum CredentialOwner<'a> {
    /// A user name. An empty name is the root user.
    User(&'a str),
    /// A user's unique ID, or `root`.
    UserId(&'a str),
    /// A role name.
    Role(&'a str),
    /// The role of an instance.
    InstanceRole(&'a Instance),
    /// An OIDC or SAML provider, by name.
    Provider(ResourceKind, &'a str),
    /// An OIDC or SAML provider, by ARN.
    ProviderArn(&'a str),
    /// The owner that the stored instance or sign-in provider with this name refers to.
    Stored(ResourceKind, &'a str),
}

impl<'a> CredentialOwner<'a> {
    /// Replaces an indirect reference with a user name, a role name or a provider.
    fn resolve(self, account: &'a AccountState) -> Option<Self> {
        match self {
            Self::User(_) | Self::Role(_) | Self::Provider(..) | Self::ProviderArn(_) => Some(self),
            Self::UserId(id) => account.user_name(id).map(Self::User),
            Self::InstanceRole(instance) if instance.role.is_empty() => {
                Some(Self::Role(&instance_role(account, instance)?.value.name))
            }
            Self::InstanceRole(instance) => Some(Self::Role(&instance.role)),
            Self::Stored(kind, name) => match account.resource(kind, name)?.value.body.as_ref()? {
                ResourceBody::Instance(instance) => Self::InstanceRole(instance).resolve(account),
                ResourceBody::SignInProvider(provider) => Some(Self::ProviderArn(&provider.arn)),
                _ => None,
            },
        }
    }

    /// Returns the owner's user name, which is empty for the root user.
    pub(super) fn user(self, account: &'a AccountState) -> Option<&'a str> {
        if let Self::User(name) = self.resolve(account)? { Some(name) } else { None }
    }

    /// Returns the unique ID of the user or role, or `root`.
    pub(super) fn entity_id(self, account: &'a AccountState) -> Option<&'a str> {
        if let Self::Role(name) = self.resolve(account)? {
            return Some(&account.role(name)?.value.id);
        }
        account.user_id(self.user(account)?)
    }

    /// Returns `root`, `user/NAME`, `role/NAME` or the ARN of an identity provider. An owner that
    /// the command names directly does not have to exist, because `account` may be stale.
    pub fn describe(self, account: &'a AccountState) -> Option<String> {
        Some(match self.resolve(account)? {
            Self::User("") => ROOT_ENTITY.to_owned(),
            Self::User(name) => format!("user/{name}"),
            Self::Role(name) => format!("role/{name}"),
            Self::Provider(kind, name) => kind.arn(account, "", name),
            Self::ProviderArn(arn) => arn.to_owned(),
            Self::UserId(_) | Self::InstanceRole(_) | Self::Stored(..) => return None,
        })
    }
}

impl Protection<'_> {
    /// Describes how this change weakens the account's controls or a user's status, if it does.
    pub fn weakening(self, account: &AccountState) -> Option<String> {
        match self {
            Self::Controls(update) => {
                let own = account.own_controls();
                own.weakening(update.apply(own, account.control_minimum().controls).ok()?)
            }
            Self::Exception(new) => {
                let user = if new.user.is_empty() { "the root user" } else { &new.user };
                Some(format!("{} with an exception for {user}", new.control))
            }
            Self::UserStatus(user, change) => {
                let old = account.user_status(account.user_id(user)?);
                Some(format!("{} of user/{user}", change.weakening(&old)?))
            }
            Self::SignInRules { is_pci } => (account.is_pci() && !is_pci)
                .then(|| "the sign-in rules from pci to modern".to_owned()),
        }
    }
}

/// Returns the changes to credentials among `effects`.
pub(super) fn credential_changes<'a>(
    effects: &[Effect<'a>],
) -> impl Iterator<Item = (CredentialChange, CredentialKind, CredentialOwner<'a>)> {
    effects.iter().filter_map(|effect| {
        let Effect::Credential(change, kind, owner) = *effect else { return None };
        Some((change, kind, owner))
    })
}
