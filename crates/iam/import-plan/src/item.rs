//! The things that an import creates, and their settings.
//!
//! `tidegate dev` saves these types as JSON, to remember what it has copied from stacks.

use core::fmt;

use serde::{Deserialize, Serialize};
use tidegate_base::ArnRef;
use tidegate_model::{
    Command, EntityKind, ResourceKind,
    command::{Attach, CreateGroup, CreatePolicy, CreateRole, CreateUser, Membership, PutInline},
    ids::{IdKind, unique_id},
    record::Tag,
    resource::{ChangeResource, InstanceProfile, Resource, ResourceBody, ResourceChange},
};

/// A user, role or group, by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entity {
    User(String),
    Role(String),
    Group(String),
}

impl Entity {
    /// Returns the noun in IAM's operations, and the name.
    pub fn parts(&self) -> (&'static str, &str) {
        match self {
            Self::User(name) => ("User", name),
            Self::Role(name) => ("Role", name),
            Self::Group(name) => ("Group", name),
        }
    }

    fn kind(&self) -> EntityKind {
        match self {
            Self::User(_) => EntityKind::User,
            Self::Role(_) => EntityKind::Role,
            Self::Group(_) => EntityKind::Group,
        }
    }
}

/// One thing in an account. An item sorts after its [parents](Self::parents).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Item {
    /// A managed policy, by ARN.
    Policy(String),
    /// A user, role or group.
    Entity(Entity),
    /// An attachment of the policy with this ARN.
    Attachment(Entity, String),
    /// An inline policy with this name.
    Inline(Entity, String),
    /// A user's membership in a group.
    Member { user: String, group: String },
    /// An instance profile, by name.
    InstanceProfile(String),
    /// The role of an instance profile.
    ProfileRole { profile: String, role: String },
    /// A bucket, by name.
    Bucket(String),
    /// The policy of the resource with this ARN.
    ResourcePolicy(String),
    /// The ARN of a resource that a client can give a policy, which must be removed with it.
    Resource(String),
    /// A function's ARN, and the ID of a statement in its policy.
    Statement(String, String),
}

/// The settings of an item. Most have only a policy, or nothing. Empty values select the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// The policy, as JSON. For a role, it is the trust policy.
    pub document: String,
    /// The IAM path.
    pub path: String,
    /// The description of a role or managed policy.
    pub description: String,
    /// The ARN of the permissions boundary.
    pub boundary: String,
    /// A role's maximum session duration.
    pub session_seconds: u32,
    /// The keys and values of the tags.
    pub tags: Vec<(String, String)>,
}

impl Content {
    /// Returns the path and name of the managed policy `arn`, which has these settings. A malformed
    /// ARN is returned as the name, which IAM rejects.
    pub fn policy_path_and_name<'a>(&'a self, arn: &'a str) -> (&'a str, &'a str) {
        let split = |rest: &'a str| match self.path.as_str() {
            "" => rest.split_at_checked(rest.rfind('/')? + 1),
            path => Some((path, rest.strip_prefix(path)?)),
        };
        let rest = ArnRef::parse(arn).and_then(|arn| arn.resource.strip_prefix("policy"));
        rest.and_then(split).unwrap_or(("/", arn))
    }
}

impl Item {
    /// Returns the items that this one changes or uses. If a parent is part of the import but was
    /// not created, this item must not be either: the account may have another one of that name.
    pub fn parents(&self) -> Vec<Self> {
        match self {
            Self::Attachment(entity, arn) => {
                vec![Self::Entity(entity.clone()), Self::Policy(arn.clone())]
            }
            Self::Inline(entity, _) => vec![Self::Entity(entity.clone())],
            Self::Member { user, group } => {
                [Entity::User(user.clone()), Entity::Group(group.clone())].map(Self::Entity).into()
            }
            Self::ProfileRole { profile, role } => vec![
                Self::InstanceProfile(profile.clone()),
                Self::Entity(Entity::Role(role.clone())),
            ],
            _ => Vec::new(),
        }
    }

    /// Returns the command that creates the item, unless it belongs in the resource registry.
    pub(crate) fn command(&self, content: &Content, entropy: &[u8; 16]) -> Option<Command> {
        let Content { document, path, description, boundary, session_seconds, tags } =
            content.clone();
        let tags = tags.into_iter().map(|(key, value)| Tag { key, value }).collect();
        let change_profile = |name, change| {
            Command::ChangeResource(ChangeResource::new(
                ResourceKind::InstanceProfile,
                name,
                change,
            ))
        };
        Some(match self.clone() {
            Self::Policy(arn) => {
                let (path, name) = content.policy_path_and_name(&arn);
                let (path, name) = (path.to_owned(), name.to_owned());
                let id = unique_id(IdKind::ManagedPolicy, entropy);
                Command::CreatePolicy(CreatePolicy { name, path, id, document, description, tags })
            }
            Self::Entity(Entity::User(name)) => {
                let id = unique_id(IdKind::User, entropy);
                Command::CreateUser(CreateUser { name, path, id, boundary, tags })
            }
            Self::Entity(Entity::Group(name)) => {
                let id = unique_id(IdKind::Group, entropy);
                Command::CreateGroup(CreateGroup { name, path, id })
            }
            Self::Entity(Entity::Role(name)) => Command::CreateRole(CreateRole {
                name,
                path,
                id: unique_id(IdKind::Role, entropy),
                trust_policy: document,
                description,
                session_seconds_max: session_seconds,
                boundary,
                tags,
                ..CreateRole::default()
            }),
            Self::Attachment(entity, arn) => {
                Command::Attach(Attach::new(entity.kind(), entity.parts().1.to_owned(), arn, true))
            }
            Self::Inline(entity, name) => {
                let owner = entity.parts().1.to_owned();
                Command::PutInline(PutInline::new(entity.kind(), owner, name, document))
            }
            Self::Member { user, group } => {
                Command::Membership(Membership { group, user, member: true })
            }
            Self::InstanceProfile(name) => {
                let id = unique_id(IdKind::InstanceProfile, entropy);
                let body = Some(ResourceBody::InstanceProfile(InstanceProfile::default()));
                let new = Resource { name: name.clone(), path, id, body, ..Resource::default() };
                change_profile(name, ResourceChange::Create(new))
            }
            Self::ProfileRole { profile, role } => {
                change_profile(profile, ResourceChange::Add(role))
            }
            Self::Bucket(_) | Self::ResourcePolicy(_) | Self::Resource(_) | Self::Statement(..) => {
                return None;
            }
        })
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |e: &Entity| format!("the {} {}", e.kind().as_str(), e.parts().1);
        match self {
            Self::Entity(entity) => f.write_str(&describe(entity)),
            Self::Attachment(entity, policy) | Self::Inline(entity, policy) => {
                write!(f, "the policy {policy} of {}", describe(entity))
            }
            Self::Member { user, group } => write!(f, "the member {user} of the group {group}"),
            Self::Policy(arn) => write!(f, "the policy {arn}"),
            Self::InstanceProfile(name) => write!(f, "the instance profile {name}"),
            Self::ProfileRole { profile, role } => {
                write!(f, "the role {role} of the instance profile {profile}")
            }
            Self::Bucket(name) => write!(f, "the bucket {name}"),
            Self::ResourcePolicy(arn) | Self::Resource(arn) => write!(f, "the policy of {arn}"),
            Self::Statement(arn, _) => write!(f, "a permission of {arn}"),
        }
    }
}
