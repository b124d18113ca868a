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
