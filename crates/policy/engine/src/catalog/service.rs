//! A service with its actions, resource types and condition keys.

use core::fmt;

use serde::Deserialize;
use tidegate_base::ArnRef;

use super::{arn_pattern::ArnPattern, condition_key::ConditionKey, service};

/// AWS's access level classification of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
pub enum AccessLevel {
    /// Lists resources without reading their contents.
    List,
    /// Reads the contents of resources.
    Read,
    /// Creates, changes or deletes resources.
    Write,
    /// Grants or changes permissions.
    #[serde(alias = "Permissions management")]
    PermissionsManagement,
    /// Changes only tags.
    Tagging,
}

impl fmt::Display for AccessLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::List => "list",
            Self::Read => "read",
            Self::Write => "write",
            Self::PermissionsManagement => "permissions management",
            Self::Tagging => "tagging",
        })
    }
}

/// A resource type that an action supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionResource<'a> {
    /// The resource type's name within the service.
    pub name: &'a str,
    /// Whether every request specifies a resource of this type.
    pub required: bool,
    /// Condition keys that the action supports for this resource type.
    pub condition_keys: Box<[&'a str]>,
}

/// An action in the catalog. Displays as `service:Name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogAction<'a> {
    /// The service prefix.
    pub service: &'a str,
    /// The action name, such as `GetObject`.
    pub name: &'a str,
    pub access_level: AccessLevel,
    /// The supported resource types. Empty if the action supports only `*`.
    pub resource_types: Box<[ActionResource<'a>]>,
    /// Condition keys supported for any resource. Placeholders such as `${TagKey}` match any text.
    pub condition_keys: Box<[&'a str]>,
    /// Additional actions that the caller needs, as `service:Name`.
    pub dependent_actions: Box<[&'a str]>,
    /// The name in lower case.
    pub(super) lower: &'a str,
    /// Whether the action comes from a service definition, which lists no keys per action.
    pub(super) is_defined: bool,
}

impl CatalogAction<'_> {
    /// Returns `true` if the action or one of its resource types supports the condition key.
    pub fn supports_key(&self, key: &ConditionKey) -> bool {
        if self.is_defined {
            let prefix = key.name.split(':').next().unwrap_or_default();
            return [self.service, "aws", "tidegate"].contains(&prefix);
        }
        let listed = |keys: &[&str]| keys.contains(&key.name);
        let find_type = |name: &str| service(self.service)?.resource_type(name);
        listed(&self.condition_keys)
            || self.resource_types.iter().any(|resource| {
                let own = find_type(resource.name);
                listed(&resource.condition_keys) || own.is_some_and(|o| listed(&o.condition_keys))
            })
    }

    /// Returns `true` if the action supports this resource type.
    pub fn supports_resource_type(&self, resource_type: &ResourceType) -> bool {
        self.service == resource_type.service
            && self.resource_types.iter().any(|resource| resource.name == resource_type.name)
    }
}

impl fmt::Display for CatalogAction<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.service, self.name)
    }
}

/// A resource type of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceType<'a> {
    /// The service prefix.
    pub service: &'a str,
    /// The type name, such as `bucket`.
    pub name: &'a str,
    /// The ARN format, such as `arn:${Partition}:s3:::${BucketName}`.
    pub arn: &'a str,
    /// Condition keys supported for this resource type.
    pub condition_keys: Box<[&'a str]>,
    pub(super) pattern: ArnPattern,
}

impl<'a> ResourceType<'a> {
    /// Returns `true` if an ARN or ARN pattern can match a resource of this type.
    pub fn can_match(&self, arn: &str) -> bool {
        ArnPattern::from_policy(arn).overlaps(&self.pattern)
    }

    /// Returns the ARN format of this resource type as a pattern.
    pub fn pattern(&self) -> &ArnPattern {
        &self.pattern
    }

    /// Returns the service field of this type's ARNs, which for a few services differs from their
    /// prefix.
    pub fn arn_service(&self) -> &'a str {
        ArnRef::parse(self.arn).map_or(self.service, |arn| arn.service)
    }
}

/// A service in the catalog.
#[derive(Clone, Debug)]
pub struct Service<'a> {
    /// The lowercase prefix, such as `s3`.
    pub prefix: &'a str,
    /// The display name, such as `Amazon S3`.
    pub name: &'a str,
    /// Sorted by lowercase name.
    pub(super) actions: Vec<CatalogAction<'a>>,
    pub(super) resource_types: Vec<ResourceType<'a>>,
    pub(super) condition_keys: Vec<ConditionKey<'a>>,
}

impl<'a> Service<'a> {
    /// Returns the actions, sorted by name ignoring case.
    pub fn actions(&self) -> &[CatalogAction<'a>] {
        &self.actions
    }

    /// Looks up an action by name, ignoring case.
    pub fn action(&self, name: &str) -> Option<&CatalogAction<'a>> {
        let name = name.to_ascii_lowercase();
        let found = self.actions.binary_search_by(|action| action.lower.cmp(&name)).ok()?;
        self.actions.get(found)
    }

    /// Returns the resource types, sorted by name.
    pub fn resource_types(&self) -> &[ResourceType<'a>] {
        &self.resource_types
    }

    /// Looks up a resource type by name.
    pub fn resource_type(&self, name: &str) -> Option<&ResourceType<'a>> {
        self.resource_types.iter().find(|resource| resource.name == name)
    }

    /// Returns the condition keys that the service supports, including global ones.
    pub fn condition_keys(&self) -> &[ConditionKey<'a>] {
        &self.condition_keys
    }
}
