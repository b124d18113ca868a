//! Policy origins and types.

use core::fmt;
use std::sync::Arc;

use crate::Arn;

/// The origin of a policy. Displays as an ARN or a path such as `user/ada/photos`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicySource {
    /// A managed policy, AWS's or the customer's.
    Managed(Arn),
    /// Inline in a user.
    UserInline {
        /// The user's name.
        user: Arc<str>,
        /// The policy's name.
        name: Arc<str>,
    },
    /// Inline in a group.
    GroupInline {
        /// The group's name.
        group: Arc<str>,
        /// The policy's name.
        name: Arc<str>,
    },
    /// Inline in a role.
    RoleInline {
        /// The role's name.
        role: Arc<str>,
        /// The policy's name.
        name: Arc<str>,
    },
    /// A managed policy used as permissions boundary.
    Boundary(Arn),
    /// The trust policy of a role.
    Trust(Arc<str>),
    /// The n-th session policy.
    Session(usize),
    /// The policy of a resource.
    Resource(Arc<str>),
    /// A service control policy of an organization, by its id or ARN.
    ServiceControl(Arc<str>),
    /// A resource control policy of an organization, by its id or ARN.
    ResourceControl(Arc<str>),
    /// The policy of a VPC endpoint, by the endpoint's id.
    VpcEndpoint(Arc<str>),
    /// A simulation input, by parameter name, such as `PolicyInputList.1`.
    Input(Arc<str>),
}

impl PolicySource {
    /// Returns `true` if both refer to one policy. IAM ignores the case of names, and a managed
    /// policy is the same policy when it is used as a boundary.
    pub fn is_same_policy(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Managed(a) | Self::Boundary(a), Self::Managed(b) | Self::Boundary(b)) => {
                a.as_str().eq_ignore_ascii_case(b.as_str())
            }
            (Self::UserInline { user: a, .. }, Self::UserInline { user: b, .. })
            | (Self::GroupInline { group: a, .. }, Self::GroupInline { group: b, .. })
            | (Self::RoleInline { role: a, .. }, Self::RoleInline { role: b, .. })
            | (Self::Trust(a), Self::Trust(b)) => {
                a.eq_ignore_ascii_case(b) && self.name().eq_ignore_ascii_case(&other.name())
            }
            _ => self == other,
        }
    }

    /// Returns the policy's name, ID or ARN, without the kind and the owner that it displays with.
    pub fn name(&self) -> String {
        match self {
            Self::Managed(arn) | Self::Boundary(arn) => arn.to_string(),
            Self::Trust(_) => "trust".to_owned(),
            Self::Session(number) => number.to_string(),
            Self::UserInline { name, .. }
            | Self::GroupInline { name, .. }
            | Self::RoleInline { name, .. }
            | Self::Resource(name)
            | Self::ServiceControl(name)
            | Self::ResourceControl(name)
            | Self::VpcEndpoint(name)
            | Self::Input(name) => name.to_string(),
        }
    }
}

impl fmt::Display for PolicySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Managed(arn) | Self::Boundary(arn) => write!(f, "{arn}"),
            Self::UserInline { user, name } => write!(f, "user/{user}/{name}"),
            Self::GroupInline { group, name } => write!(f, "group/{group}/{name}"),
            Self::RoleInline { role, name } => write!(f, "role/{role}/{name}"),
            Self::Trust(role) => write!(f, "role/{role}/trust"),
            Self::Session(n) => write!(f, "session/{n}"),
            Self::Resource(name) => write!(f, "resource/{name}"),
            Self::ServiceControl(id) => write!(f, "service-control/{id}"),
            Self::ResourceControl(id) => write!(f, "resource-control/{id}"),
            Self::VpcEndpoint(id) => write!(f, "vpc-endpoint/{id}"),
            Self::Input(parameter) => write!(f, "input/{parameter}"),
        }
    }
}

/// A policy's role in a decision. Displays as in AWS's access denied messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PolicyType {
    /// Attached to the caller or to one of its groups.
    Identity,
    /// Attached to the resource.
    Resource,
    /// The caller's permissions boundary.
    Boundary,
    /// The session's policy.
    Session,
    /// A role trust policy, which must always allow.
    Trust,
    /// An organization's limit on the principals of its accounts.
    ServiceControl,
    /// An organization's limit on the resources of its accounts.
    ResourceControl,
    /// The policy of the VPC endpoint that the request used.
    VpcEndpoint,
}

impl PolicyType {
    /// Returns the name used by AWS's access troubleshooter (IAM Toolbox API reference,
    /// `PolicyInfo`).
    pub fn aws_name(self) -> &'static str {
        match self {
            Self::Identity => "IDENTITY_BASED_POLICY",
            Self::Resource | Self::Trust => "RESOURCE_BASED_POLICY",
            Self::Boundary => "PERMISSIONS_BOUNDARY",
            Self::Session => "SESSION_POLICY",
            Self::ServiceControl => "SERVICE_CONTROL_POLICY",
            Self::ResourceControl => "RESOURCE_CONTROL_POLICY",
            Self::VpcEndpoint => "VPC_ENDPOINT_POLICY",
        }
    }

    /// Returns the name used in access denied messages.
    pub fn name(self) -> &'static str {
        self.with_article().split_once(' ').unwrap_or_default().1
    }

    /// Returns the name with its indefinite article.
    pub(crate) fn with_article(self) -> &'static str {
        match self {
            Self::Identity => "an identity-based policy",
            Self::Resource => "a resource-based policy",
            Self::Boundary => "a permissions boundary",
            Self::Session => "a session policy",
            Self::Trust => "a role trust policy",
            Self::ServiceControl => "a service control policy",
            Self::ResourceControl => "a resource control policy",
            Self::VpcEndpoint => "a VPC endpoint policy",
        }
    }
}

impl fmt::Display for PolicyType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
