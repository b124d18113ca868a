//! The resource of a read operation, and the permission that reading it requires.

use tidegate_model::{self as model, AccountState, Collection, RequiredPermission, ResourceKind};

/// A reference to the resource that an operation reads.
#[derive(Clone, Copy, Debug)]
pub enum ResourceRef<'a> {
    /// A user. An empty name means the root user, and only the root user may pass it.
    User(&'a str),
    /// The owner of a credential that was looked up by ID. An empty name means the root user;
    /// unlike with `User`, other callers may be allowed to read it.
    CredentialOwner(&'a str),
    /// A group.
    Group(&'a str),
    /// A role.
    Role(&'a str),
    /// An instance profile, identity provider or the like.
    Resource(ResourceKind, &'a str),
    /// An object identified by its ARN.
    Arn(&'a str),
    /// All objects of one type.
    All(Collection),
    /// The account as a whole.
    Account,
}

impl ResourceRef<'_> {
    /// Resolves the reference to the resource that policies are evaluated against.
    fn resolve(self, account: &AccountState) -> model::TargetResource {
        match self {
            Self::CredentialOwner("") => {
                model::TargetResource::from_trusted_arn(&account.root_arn())
            }
            Self::User(name) | Self::CredentialOwner(name) => {
                model::TargetResource::user(account, name)
            }
            Self::Group(name) => model::TargetResource::group(account, name),
            Self::Role(name) => model::TargetResource::role(account, name),
            Self::Resource(kind, name) => model::TargetResource::resource(account, kind, name),
            Self::Arn(arn) => model::TargetResource::entity_by_arn(account, arn),
            Self::All(kind) => model::TargetResource::all(account, kind),
            Self::Account => model::TargetResource::wildcard(),
        }
    }

    /// Returns the permission required to perform `action` on this resource.
    pub(super) fn permission(self, account: &AccountState, action: &str) -> RequiredPermission {
        RequiredPermission::new(action, self.resolve(account))
    }
}
