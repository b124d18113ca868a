//! The four kinds of entity, their names in IAM's operations, and the addresses of their pages.

use tidegate_model::Collection;

use crate::{request::link, words::short};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    User,
    Group,
    Role,
    Policy,
}

impl Kind {
    /// Returns the resource on which listing this kind is authorized.
    pub(crate) fn collection(self) -> Collection {
        match self {
            Self::User => Collection::Users,
            Self::Group => Collection::Groups,
            Self::Role => Collection::Roles,
            Self::Policy => Collection::Policies,
        }
    }

    pub(crate) const ALL: [Self; 4] = [Self::User, Self::Group, Self::Role, Self::Policy];

    pub(crate) fn named(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.word() == word)
    }

    /// Its name in ARNs and sentences.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
            Self::Policy => "policy",
        }
    }

    /// Its name in operations.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::User => "User",
            Self::Group => "Group",
            Self::Role => "Role",
            Self::Policy => "Policy",
        }
    }

    /// The parameter that names one.
    pub(crate) fn parameter(self) -> &'static str {
        match self {
            Self::User => "UserName",
            Self::Group => "GroupName",
            Self::Role => "RoleName",
            Self::Policy => "PolicyArn",
        }
    }

    pub(crate) fn list_operation(self) -> &'static str {
        match self {
            Self::User => "ListUsers",
            Self::Group => "ListGroups",
            Self::Role => "ListRoles",
            Self::Policy => "ListPolicies",
        }
    }

    pub(crate) fn list_path(self) -> &'static str {
        match self {
            Self::User => "/users",
            Self::Group => "/groups",
            Self::Role => "/roles",
            Self::Policy => "/policies",
        }
    }

    /// The page of an entity; a policy is named by its ARN. The name stands in the query, since
    /// `..` is a valid name and browsers would resolve it in a path.
    pub(crate) fn page(self, name: &str) -> String {
        link(&format!("/{}", self.word()), &[("name", name)])
    }
}

/// The page of an ARN in `account` or of AWS; empty if it has none.
pub(crate) fn page_of(arn: &str, account: &str) -> String {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let ["arn", _, "iam", "", owner, resource] = parts[..] else { return String::new() };
    let kind = resource.split_once('/').and_then(|(word, _)| Kind::named(word));
    match kind.filter(|_| [account, "aws"].contains(&owner) && !arn.ends_with('*')) {
        Some(Kind::Policy) => Kind::Policy.page(arn),
        Some(kind) => kind.page(short(arn)),
        None => String::new(),
    }
}
