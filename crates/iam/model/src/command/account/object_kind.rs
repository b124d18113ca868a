//! Commands that apply to several kinds of objects.
//!
//! The kind is encoded as a private number. A number that this build does not know is preserved,
//! and the command is rejected when it is applied.

use prost::Message;

use crate::{Command, EntityKind, ResourceKind, record::Tag, resource::ResourceChange};

/// The kind of an object in an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    /// A user, group or role, identified by name.
    Entity(EntityKind),
    /// A managed policy, identified by ARN.
    Policy,
    /// Any other resource, identified by name.
    Resource(ResourceKind),
}

impl ObjectKind {
    const POLICY: u32 = 4;
    /// Keeps the numbers of resource kinds apart from those of entities and policies.
    const RESOURCE_OFFSET: u32 = 100;

    fn number(self) -> u32 {
        match self {
            Self::Entity(kind) => kind as u32,
            Self::Policy => Self::POLICY,
            Self::Resource(kind) => Self::RESOURCE_OFFSET + kind as u32,
        }
    }

    fn from_number(number: u32) -> Option<Self> {
        match number.checked_sub(Self::RESOURCE_OFFSET) {
            Some(resource) => ResourceKind::from_number(resource).map(Self::Resource),
            None if number == Self::POLICY => Some(Self::Policy),
            None => EntityKind::from_number(number).map(Self::Entity),
        }
    }
}

impl From<EntityKind> for ObjectKind {
    fn from(kind: EntityKind) -> Self {
        Self::Entity(kind)
    }
}

impl From<ResourceKind> for ObjectKind {
    fn from(kind: ResourceKind) -> Self {
        Self::Resource(kind)
    }
}

/// Deletes a user, group, role or managed policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Delete {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity, or ARN of the policy.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Expected etag; empty for an unconditional delete.
    #[prost(string, tag = "3")]
    pub etag: String,
}

impl Delete {
    /// Creates the command.
    pub fn new(kind: impl Into<ObjectKind>, name: String) -> Self {
        Self { kind: kind.into().number(), name, etag: String::new() }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ObjectKind> {
        ObjectKind::from_number(self.kind)
    }

    /// Makes the delete conditional on the object's etag.
    #[must_use]
    pub fn with_etag(self, etag: String) -> Self {
        Self { etag, ..self }
    }
}

/// Sets or removes the permissions boundary of a user or role.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutBoundary {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity.
    #[prost(string, tag = "2")]
    pub name: String,
    /// ARN of the policy; empty to remove the boundary.
    #[prost(string, tag = "3")]
    pub arn: String,
}

impl PutBoundary {
    /// Creates the command.
    pub fn new(kind: EntityKind, name: String, arn: String) -> Self {
        Self { kind: kind as u32, name, arn }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<EntityKind> {
        EntityKind::from_number(self.kind)
    }
}

/// Attaches or detaches a managed policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attach {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity.
    #[prost(string, tag = "2")]
    pub name: String,
    /// ARN of the policy.
    #[prost(string, tag = "3")]
    pub arn: String,
    /// True to attach, false to detach.
    #[prost(bool, tag = "4")]
    pub attached: bool,
}

impl Attach {
    /// Creates the command.
    pub fn new(kind: EntityKind, name: String, arn: String, attached: bool) -> Self {
        Self { kind: kind as u32, name, arn, attached }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<EntityKind> {
        EntityKind::from_number(self.kind)
    }
}

/// Writes or deletes an inline policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutInline {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Name of the policy.
    #[prost(string, tag = "3")]
    pub policy: String,
    /// The policy document; empty to delete the policy.
    #[prost(string, tag = "4")]
    pub document: String,
}

impl PutInline {
    /// Creates the command.
    pub fn new(kind: EntityKind, name: String, policy: String, document: String) -> Self {
        Self { kind: kind as u32, name, policy, document }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<EntityKind> {
        EntityKind::from_number(self.kind)
    }
}

/// Creates, updates or deletes one resource.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeResource {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the resource.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The change to make.
    #[prost(oneof = "ResourceChange", tags = "16, 17, 18, 19, 20")]
    pub change: Option<ResourceChange>,
}

impl ChangeResource {
    /// Creates the command.
    pub fn new(kind: ResourceKind, name: String, change: ResourceChange) -> Self {
        Self { kind: kind as u32, name, change: Some(change) }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ResourceKind> {
        ResourceKind::from_number(self.kind)
    }
}

/// Adds or removes tags.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeTags {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the object, or ARN of the policy.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Tags to add or replace.
    #[prost(message, repeated, tag = "3")]
    pub put: Vec<Tag>,
    /// Keys of the tags to remove.
    #[prost(string, repeated, tag = "4")]
    pub remove: Vec<String>,
}

impl ChangeTags {
    /// Creates the command.
    pub fn new(
        kind: impl Into<ObjectKind>,
        name: String,
        put: Vec<Tag>,
        remove: Vec<String>,
    ) -> Self {
        Self { kind: kind.into().number(), name, put, remove }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ObjectKind> {
        ObjectKind::from_number(self.kind)
    }
}

impl Command {
    /// Returns the kind of the resource that this command changes or tags, if any.
    pub fn resource_kind(&self) -> Option<ResourceKind> {
        match self {
            Self::ChangeResource(c) => c.kind(),
            Self::ChangeTags(c) => match c.kind()? {
                ObjectKind::Resource(kind) => Some(kind),
                ObjectKind::Entity(_) | ObjectKind::Policy => None,
            },
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_kinds_round_trip_and_other_numbers_are_unknown() {
        let entities = [EntityKind::User, EntityKind::Group, EntityKind::Role];
        let mut kinds = entities.map(ObjectKind::from).to_vec();
        kinds.push(ObjectKind::Policy);
        kinds.extend(ResourceKind::ALL.iter().copied().map(ObjectKind::from));
        for number in 0..300 {
            let expected = kinds.iter().copied().find(|kind| kind.number() == number);
            assert_eq!(ObjectKind::from_number(number), expected);
        }
    }

    #[test]
    fn resource_kind_covers_tag_changes() {
        let kind = |object: ObjectKind| {
            Command::ChangeTags(ChangeTags::new(object, String::new(), vec![], vec![]))
                .resource_kind()
        };
        let saml = ResourceKind::SamlProvider;
        assert_eq!(kind(saml.into()), Some(saml));
        assert_eq!(kind(EntityKind::Role.into()), None);
    }
}
