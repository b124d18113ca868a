//! The allowlist of an account's records and fields that a follower receives.
//!
//! Every value is rebuilt from named fields, so a new kind or field is not sent until it is added
//! here.

use bytes::Bytes;
use prost::Message;
use tidegate_model::{
    AccountState, EntityKind, Key, ResourceKind,
    record::{
        Account, AwsPolicy, Disabled, Edge, Group, InlinePolicy, Policy, PolicyVersion, Role, User,
        UserStatus,
    },
    resource::{PasswordPolicy, Resource, ResourceBody, StoredDefinition},
};

/// The kinds of resources that decisions read. Most contribute only their ARN and tags.
const RESOURCE_KINDS: [ResourceKind; 8] = [
    ResourceKind::InstanceProfile,
    ResourceKind::OidcProvider,
    ResourceKind::SamlProvider,
    ResourceKind::MfaDevice,
    ResourceKind::ServerCertificate,
    ResourceKind::Instance,
    ResourceKind::PasswordPolicy,
    ResourceKind::ServiceDefinition,
];
/// The number under which a follower stores a managed policy's default version. It has no other.
const VERSION: u32 = 1;

/// A key and its value in a follower's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The encoded key.
    pub key: Bytes,
    /// The encoded value, or `None` to delete the key.
    pub value: Option<Bytes>,
}

impl Entry {
    pub(super) fn new(key: &Key, value: Option<impl Message>) -> Self {
        Self { key: key.encode(), value: value.map(|value| value.encode_to_vec().into()) }
    }

    /// Returns the size of the key and the value, in bytes.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// Returns the entries that bring a follower's copy of one of the account's records up to date.
/// There are none for a kind that followers do not receive.
pub fn project(state: &AccountState, key: &Key) -> Vec<Entry> {
    let edge = |exists: bool| Entry::new(key, exists.then(Edge::default));
    vec![match key {
        Key::Account(_) => Entry::new(key, state.account().map(account)),
        Key::User(_, name) => Entry::new(key, state.user(name).map(|found| user(&found.value))),
        Key::Group(_, name) => Entry::new(key, state.group(name).map(|found| group(&found.value))),
        Key::Role(_, name) => Entry::new(key, state.role(name).map(|found| role(&found.value))),
        Key::Policy(_, name) | Key::PolicyVersion(_, name, _) => return policy(state, name),
        Key::AwsPolicy(_, arn) => {
            let found = state.imported_aws_policies().find(|(other, _)| other == arn);
            Entry::new(key, found.map(|(_, p)| AwsPolicy { compressed: p.compressed.clone() }))
        }
        Key::Inline(_, kind, entity, name) => {
            let found = state.inline(*kind, entity).find(|p| p.name.eq_ignore_ascii_case(name));
            let copy =
                found.map(|p| InlinePolicy { name: p.name.clone(), document: p.document.clone() });
            Entry::new(key, copy)
        }
        Key::Attachment(_, kind, entity, arn) => {
            edge(state.attached(*kind, entity).any(|attached| **attached == **arn))
        }
        Key::Member(_, group, user) => edge(state.groups_of(user).any(|name| **name == **group)),
        Key::Resource(_, kind, name) if RESOURCE_KINDS.contains(kind) => {
            Entry::new(key, state.resource(*kind, name).map(|found| resource(&found.value)))
        }
        _ => return Vec::new(),
    }]
}

/// Returns the entries of all of the account's records. They are built as the iterator advances.
pub fn snapshot(state: &AccountState) -> Box<dyn Iterator<Item = Entry> + Send + '_> {
    let id = state.id().as_u64();
    let users = state.users().map(|user| (EntityKind::User, user.value.name.to_ascii_lowercase()));
    let groups = state.groups().map(|g| (EntityKind::Group, g.value.name.to_ascii_lowercase()));
    let roles = state.roles().map(|role| (EntityKind::Role, role.value.name.to_ascii_lowercase()));
    let entities =
        users.chain(groups).chain(roles).flat_map(|(kind, name)| entity_keys(state, kind, name));
    let policies = state.policies().map(move |p| Key::Policy(id, p.meta.name.to_ascii_lowercase()));
    let imported = state.imported_aws_policies();
    let policies = policies.chain(imported.map(move |(arn, _)| Key::AwsPolicy(id, arn.to_owned())));
    let resources = RESOURCE_KINDS.into_iter().flat_map(move |kind| {
        let names = state.resources(kind).map(|found| found.value.name.to_ascii_lowercase());
        names.map(move |name| Key::Resource(id, kind, name))
    });
    let keys = [Key::Account(id)].into_iter().chain(policies).chain(resources).chain(entities);
    Box::new(keys.flat_map(|key| project(state, &key)))
}

/// Returns the keys of a user, group or role, and of its policies and memberships.
fn entity_keys(state: &AccountState, kind: EntityKind, name: String) -> Vec<Key> {
    let id = state.id().as_u64();
    let inline = state.inline(kind, &name).map(|policy| policy.name.to_ascii_lowercase());
    let mut keys: Vec<Key> = inline.map(|p| Key::Inline(id, kind, name.clone(), p)).collect();
    let attached = state.attached(kind, &name).map(ToString::to_string);
    keys.extend(attached.map(|arn| Key::Attachment(id, kind, name.clone(), arn)));
    match kind {
        EntityKind::User => {
            let groups = state.groups_of(&name).map(ToString::to_string);
            keys.extend(groups.map(|group| Key::Member(id, group, name.clone())));
            keys.push(Key::User(id, name));
        }
        EntityKind::Group => keys.push(Key::Group(id, name)),
        EntityKind::Role => keys.push(Key::Role(id, name)),
    }
    keys
}

fn account(account: &Account) -> Account {
    Account { id: account.id, partition: account.partition.clone(), ..Account::default() }
}

fn user(user: &User) -> User {
    let status = user.status.as_deref().map(|status| UserStatus {
        disabled: status.disabled.as_ref().map(|_| Disabled::default()),
        end_date: status.end_date,
        ..UserStatus::default()
    });
    User {
        name: user.name.clone(),
        path: user.path.clone(),
        id: user.id.clone(),
        boundary: user.boundary.clone(),
        tags: user.tags.clone(),
        status: status.map(Box::new),
        ..User::default()
    }
}

fn group(group: &Group) -> Group {
    Group { name: group.name.clone(), path: group.path.clone(), ..Group::default() }
}

/// Omits the trust policy, which can contain external IDs and other accounts' principals.
fn role(role: &Role) -> Role {
    Role {
        name: role.name.clone(),
        path: role.path.clone(),
        id: role.id.clone(),
        boundary: role.boundary.clone(),
        tags: role.tags.clone(),
        ..Role::default()
    }
}

fn policy(state: &AccountState, name: &str) -> Vec<Entry> {
    let (id, found) = (state.id().as_u64(), state.policy_by_name(name));
    let meta = found.map(|policy| Policy {
        name: policy.meta.name.clone(),
        path: policy.meta.path.clone(),
        tags: policy.meta.tags.clone(),
        default_version: VERSION,
        ..Policy::default()
    });
    let version = found.and_then(|policy| policy.versions.get(&policy.meta.default_version));
    let version = version.map(|version| PolicyVersion {
        number: VERSION,
        document: version.document.clone(),
        ..PolicyVersion::default()
    });
    vec![
        Entry::new(&Key::Policy(id, name.to_owned()), meta),
        Entry::new(&Key::PolicyVersion(id, name.to_owned(), VERSION), version),
    ]
}

fn resource(resource: &Resource) -> Resource {
    let body = match &resource.body {
        Some(ResourceBody::PasswordPolicy(policy)) => {
            let users_can_change = policy.users_can_change;
            let policy = PasswordPolicy { users_can_change, ..PasswordPolicy::default() };
            Some(ResourceBody::PasswordPolicy(policy))
        }
        Some(ResourceBody::ServiceDefinition(stored)) => {
            let document = stored.document.clone();
            Some(ResourceBody::ServiceDefinition(StoredDefinition { document }))
        }
        _ => None,
    };
    Resource {
        name: resource.name.clone(),
        path: resource.path.clone(),
        tags: resource.tags.clone(),
        body,
        ..Resource::default()
    }
}
