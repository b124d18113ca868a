//! What a read names, and the entity that it finds: one table, for both front doors.

use tidegate_model::{self as model, AccountState, Need, ResourceKind};

/// What a read names.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    /// A user; an empty name: the caller itself, where it is the root user.
    User(&'a str),
    /// The user who was found to hold something; empty: the root user, of whom others may read that he
    /// does.
    Holder(&'a str),
    /// A group.
    Group(&'a str),
    /// A role.
    Role(&'a str),
    /// An instance profile, identity provider or the like.
    Resource(ResourceKind, &'a str),
    /// Something by its ARN.
    Arn(&'a str),
    /// All things of a kind: `user`, `group`, `role`, `policy` and the like.
    All(&'static str),
    /// The account as a whole.
    Account,
}

impl Subject<'_> {
    /// The entity that policies are asked about.
    fn found(self, account: &AccountState) -> model::Subject {
        match self {
            Self::Holder("") => model::Subject::recorded(&account.root_arn()),
            Self::User(name) | Self::Holder(name) => model::Subject::user(account, name),
            Self::Group(name) => model::Subject::group(account, name),
            Self::Role(name) => model::Subject::role(account, name),
            Self::Resource(kind, name) => model::Subject::resource(account, kind, name),
            Self::Arn(arn) => model::Subject::named(account, arn),
            Self::All(kind) => model::Subject::all(account, kind),
            Self::Account => model::Subject::everything(),
        }
    }

    /// The permission that a read of it needs.
    pub(super) fn need(self, account: &AccountState, action: &str) -> Need {
        let need = Need::new(action, self.found(account));
        // Of all reads, AWS tells this one alone the entity's boundary.
        if action == "iam:GetRole" { need.with_own_boundary() } else { need }
    }
}
