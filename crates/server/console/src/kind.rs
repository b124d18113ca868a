//! The four IAM entity kinds, with their names in IAM operations and their page URLs.

use tidegate_base::ArnRef;
use tidegate_model::Collection;

use crate::{humanize::short_name, request::link};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    User,
    Group,
    Role,
    Policy,
}

impl Kind {
    /// Returns the resource that a request to list this kind is authorized against.
    pub(crate) fn collection(self) -> Collection {
        match self {
            Self::User => Collection::Users,
            Self::Group => Collection::Groups,
            Self::Role => Collection::Roles,
            Self::Policy => Collection::Policies,
        }
    }

    pub(crate) const ALL: [Self; 4] = [Self::User, Self::Group, Self::Role, Self::Policy];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns the lowercase name used in ARNs and text.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
            Self::Policy => "policy",
        }
    }

    /// Returns the capitalized name used in operation names.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::User => "User",
            Self::Group => "Group",
            Self::Role => "Role",
            Self::Policy => "Policy",
        }
    }

    /// Replaces the `*` in a name such as `Attach*Policy` with this kind.
    pub(crate) fn operation(self, pattern: &str) -> String {
        pattern.replace('*', self.title())
    }

    /// Returns the request parameter that identifies an entity of this kind.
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

    /// Returns the URL of an entity's page. For a policy, `name` is its ARN.
    ///
    /// The name goes in the query string because `..` is a valid name, and browsers would resolve
    /// it in a path.
    pub(crate) fn page_url(self, name: &str) -> String {
        link(&format!("/{}", self.as_str()), &[("name", name)])
    }

    /// Returns the editor's URL for an inline policy of `owner`. An empty `name` creates one.
    pub(crate) fn inline_policy_url(self, owner: &str, name: &str) -> String {
        link("/edit", &[("kind", self.as_str()), ("name", owner), ("inline", name)])
    }

    /// Returns the URL of the page that confirms an entity's deletion.
    pub(crate) fn deletion_url(self, name: &str) -> String {
        link(&format!("/{}/delete", self.as_str()), &[("name", name)])
    }
}

/// Returns the page URL for an ARN owned by `account` or AWS, or an empty string if there is none.
pub(crate) fn page_url_for_arn(arn: &str, account: &str) -> String {
    let Some(ArnRef { service: "iam", region: "", account: owner, resource, .. }) =
        ArnRef::parse(arn)
    else {
        return String::new();
    };
    let kind = resource.split_once('/').and_then(|(name, _)| Kind::parse(name));
    match kind.filter(|_| [account, "aws"].contains(&owner) && !arn.ends_with('*')) {
        Some(Kind::Policy) => Kind::Policy.page_url(arn),
        Some(kind) => kind.page_url(short_name(arn)),
        None => String::new(),
    }
}

/// Returns whether `name` has the syntax of a user's or role's name.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "+=,.@_-".contains(c);
    (1..=64).contains(&name.len()) && name.chars().all(is_valid)
}
