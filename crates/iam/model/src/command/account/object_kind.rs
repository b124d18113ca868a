//! The kind of object that a command applies to.
//!
//! The kind is encoded as a private number. A number that this build does not know is preserved,
//! and the command is rejected when it is applied.

use crate::{Command, EntityKind, ResourceKind};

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

    pub(super) fn number(self) -> u32 {
        match self {
            Self::Entity(kind) => kind as u32,
            Self::Policy => Self::POLICY,
            Self::Resource(kind) => Self::RESOURCE_OFFSET + kind as u32,
        }
    }

    pub(super) fn from_number(number: u32) -> Option<Self> {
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
    use crate::command::ChangeTags;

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
