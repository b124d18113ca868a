//! The second layer: the state of a Raft group, with its reads and indexes. It changes only by
//! merging records, and does not know the commands that produce them.
//!
//! The state consists of persistent data structures. Clones are cheap and unaffected by later
//! changes.

pub(crate) mod arns;
pub(crate) mod authors;
mod aws_policies;
pub(crate) mod caller;
mod compact;
pub(crate) mod compliance;
pub(crate) mod directory;
mod gateway_domains;
pub(crate) mod group;
pub(crate) mod idempotency;
mod indexes;
pub(crate) mod node_local;
mod policy_cache;
mod ranges;
mod records;
pub(crate) mod resources;
mod revisions;
pub(crate) mod sign_in;
pub(crate) mod subjects;
pub(crate) mod tenant_cache;

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use prost::Message;
use tidegate_base::{AccountId, Arn};
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySource, catalog::ServiceDefinitions};

use self::{
    arns::TrustState,
    caller::stamps::Stamps,
    compact::{CompactMap, CompactSet, IdMap, Identified},
    indexes::Indexes,
    policy_cache::CacheKey,
};
use crate::{
    EntityKind, LocalPlacement, Quota, Rejection, ResourceKind,
    record::{
        AccessKey, Account, Group, InlinePolicy, Policy, PolicyVersion, Role, TimeReset, User,
        federation::Outbound,
        node_local::{Lift, Quarantine, ROOT_ENTITY, SessionRevocation},
        resource::Resource,
    },
    validate::compile_policy,
};

/// The error for a record that cannot be applied. The state is left unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid record: {0}")]
pub struct BadRecord(pub(crate) String);

/// An entity and the revision at which it last changed.
#[derive(Clone, Debug, PartialEq)]
pub struct Entity<T> {
    pub value: T,
    /// Used as the entity's etag.
    pub revision: u64,
}

impl Identified for Entity<User> {
    fn id(&self) -> &str {
        &self.value.id
    }
}

impl Identified for AccessKey {
    fn id(&self) -> &str {
        &self.id
    }
}

/// A managed policy with its versions.
#[derive(Clone, Debug)]
pub struct PolicyState {
    /// The policy's metadata.
    pub meta: Policy,
    /// Revision at which the policy last changed.
    pub revision: u64,
    /// Versions by number.
    pub versions: Versions,
    /// Identifies the compiled default version.
    cache_key: CacheKey,
}

type Versions = std::collections::BTreeMap<u32, Arc<PolicyVersion>>;

impl PolicyState {
    /// Returns the document of the default version, or `None` until its record has arrived.
    pub(crate) fn document(&self) -> Option<&str> {
        Some(&self.versions.get(&self.meta.default_version)?.document)
    }
}

/// An inline policy.
#[derive(Clone, Debug)]
pub(crate) struct InlinePolicyState {
    pub(crate) value: InlinePolicy,
    cache_key: CacheKey,
}

impl InlinePolicyState {
    /// Returns the compiled policy, or `None` if this build cannot parse it. `kind` and the
    /// lowercase name `entity` identify its owner.
    fn compiled(&self, kind: EntityKind, entity: &str) -> Option<Arc<CompiledPolicy>> {
        self.cache_key.get_or_compile(|| {
            let source = inline_source(kind, entity, &self.value.name);
            compile_policy(&self.value.document, PolicyKind::Identity, source)
        })
    }
}

type PolicyEdges = CompactSet<(EntityKind, Arc<str>, Arc<str>)>;

/// The state of one account.
#[derive(Clone, Debug)]
pub struct AccountState {
    id: AccountId,
    pub(crate) account: Option<Account>,
    pub(crate) users: CompactMap<Arc<str>, Arc<Entity<User>>>,
    pub(crate) user_ids: IdMap<Entity<User>>,
    pub(crate) groups: CompactMap<Arc<str>, Arc<Entity<Group>>>,
    pub(crate) roles: CompactMap<Arc<str>, Arc<Entity<Role>>>,
    pub(crate) role_ids: CompactMap<Arc<str>, Arc<str>>,
    pub(crate) trusts: CompactMap<Arc<str>, Arc<TrustState>>,
    pub(crate) policies: CompactMap<Arc<str>, Arc<PolicyState>>,
    aws_policies: OrdMap<Arc<str>, Arc<aws_policies::AwsPolicyState>>,
    pub(crate) inline: CompactMap<(EntityKind, Arc<str>, Arc<str>), Arc<InlinePolicyState>>,
    pub(crate) attachments: PolicyEdges,
    /// Pairs of user name and group name.
    pub(crate) memberships: CompactSet<(Arc<str>, Arc<str>)>,
    pub(crate) access_keys: IdMap<AccessKey>,
    pub(crate) resources: CompactMap<(ResourceKind, Arc<str>), Arc<Entity<Resource>>>,
    pub(crate) indexes: Indexes,
    /// The parsed form of the service definitions in `resources`.
    pub(crate) service_definitions: ServiceDefinitions,
    /// Quarantines imported from node-local logs, by ID.
    pub(crate) imported: OrdMap<Arc<str>, Arc<Quarantine>>,
    pub(crate) lifted: OrdMap<Arc<str>, Arc<Lift>>,
    pub(crate) revocations: OrdMap<Arc<str>, Arc<SessionRevocation>>,
    pub(crate) placement: LocalPlacement,
    pub(crate) outbound: Option<Arc<Outbound>>,
    /// Validates cached principals. Every change to a record must update it.
    pub(crate) stamps: Stamps,
}

fn decode<M: Message + Default>(value: &Bytes) -> Result<M, BadRecord> {
    M::decode(value.clone()).map_err(|e| BadRecord(e.to_string()))
}

impl AccountState {
    pub(crate) fn new(id: AccountId) -> Self {
        Self {
            id,
            account: None,
            users: CompactMap::default(),
            user_ids: IdMap::default(),
            groups: CompactMap::default(),
            roles: CompactMap::default(),
            role_ids: CompactMap::default(),
            trusts: CompactMap::default(),
            policies: CompactMap::default(),
            aws_policies: OrdMap::new(),
            inline: CompactMap::default(),
            attachments: CompactSet::default(),
            memberships: CompactSet::default(),
            access_keys: IdMap::default(),
            resources: CompactMap::default(),
            indexes: Indexes::default(),
            service_definitions: ServiceDefinitions::default(),
            imported: OrdMap::new(),
            lifted: OrdMap::new(),
            revocations: OrdMap::new(),
            placement: LocalPlacement::default(),
            outbound: None,
            stamps: Stamps::default(),
        }
    }

    /// Returns the account ID.
    pub fn id(&self) -> AccountId {
        self.id
    }

    /// Returns the account record, or `None` if the account is being created or has been deleted.
    pub fn account(&self) -> Option<&Account> {
        self.account.as_ref()
    }

    /// Looks up a user by name, ignoring case.
    pub fn user(&self, name: &str) -> Option<&Arc<Entity<User>>> {
        self.users.get(name.to_ascii_lowercase().as_str())
    }

    /// Looks up an IAM group by name, ignoring case.
    pub fn group(&self, name: &str) -> Option<&Arc<Entity<Group>>> {
        self.groups.get(name.to_ascii_lowercase().as_str())
    }

    /// Looks up a role by name, ignoring case.
    pub fn role(&self, name: &str) -> Option<&Arc<Entity<Role>>> {
        self.roles.get(name.to_ascii_lowercase().as_str())
    }

    pub(crate) fn require_user(&self, name: &str) -> Result<&Entity<User>, Rejection> {
        self.user(name).map(Arc::as_ref).ok_or_else(|| Rejection::no_such("user", name))
    }

    pub(crate) fn require_group(&self, name: &str) -> Result<&Entity<Group>, Rejection> {
        self.group(name).map(Arc::as_ref).ok_or_else(|| Rejection::no_such("group", name))
    }

    pub(crate) fn require_role(&self, name: &str) -> Result<&Entity<Role>, Rejection> {
        self.role(name).map(Arc::as_ref).ok_or_else(|| Rejection::no_such("role", name))
    }

    /// Looks up a customer managed policy by name, ignoring case.
    pub fn policy_by_name(&self, name: &str) -> Option<&Arc<PolicyState>> {
        self.policies.get(name.to_ascii_lowercase().as_str())
    }

    /// Looks up a customer managed policy by its exact ARN.
    pub fn policy(&self, arn: &str) -> Option<&Arc<PolicyState>> {
        let policy = self.policy_by_name(arn.rsplit_once('/')?.1)?;
        (self.policy_arn(&policy.meta) == arn).then_some(policy)
    }

    /// Returns all users, ordered by name.
    pub fn users(&self) -> impl ExactSizeIterator<Item = &Arc<Entity<User>>> {
        self.users.values()
    }

    /// Returns all IAM groups, ordered by name.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = &Arc<Entity<Group>>> {
        self.groups.values()
    }

    /// Returns all roles, ordered by name.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = &Arc<Entity<Role>>> {
        self.roles.values()
    }

    /// Returns all customer managed policies, ordered by name.
    pub fn policies(&self) -> impl ExactSizeIterator<Item = &Arc<PolicyState>> {
        self.policies.values()
    }

    /// Returns a user's access keys, including service accounts. An empty name means the root user.
    pub fn access_keys<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Arc<AccessKey>> {
        self.indexes.access_keys(user.to_ascii_lowercase())
    }

    /// Like [`Self::access_keys`], without service accounts.
    pub fn own_access_keys<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Arc<AccessKey>> {
        self.access_keys(user).filter(|key| key.service_account.is_none())
    }

    /// Returns `true` if any access key has an inactivity warning.
    pub fn has_warned_access_keys(&self) -> bool {
        self.indexes.warned_keys > 0
    }

    /// Returns the users that have a [`User::status`], ordered by name.
    pub fn users_with_status(&self) -> impl Iterator<Item = &Arc<Entity<User>>> {
        self.indexes.users_with_status.iter().filter_map(|name| self.users.get(name))
    }

    /// Returns all access keys, ordered by ID.
    pub fn all_access_keys(&self) -> impl ExactSizeIterator<Item = &Arc<AccessKey>> {
        self.access_keys.values()
    }

    /// Looks up an access key by ID.
    pub fn access_key(&self, id: &str) -> Option<&Arc<AccessKey>> {
        self.access_keys.get(id)
    }

    /// Looks up a resource by kind and name, ignoring case.
    pub fn resource(&self, kind: ResourceKind, name: &str) -> Option<&Arc<Entity<Resource>>> {
        self.resources.get(&(kind, Arc::from(name.to_ascii_lowercase())))
    }

    /// Returns all resources of a kind, ordered by name.
    pub fn resources(&self, kind: ResourceKind) -> impl Iterator<Item = &Arc<Entity<Resource>>> {
        let from = (kind, Arc::default());
        self.resources.range(from..).take_while(move |((k, _), _)| *k == kind).map(|(_, r)| r)
    }

    /// Returns the number of resources of a kind.
    pub fn resource_count(&self, kind: ResourceKind) -> usize {
        self.indexes.resource_counts.0.get(&kind).copied().unwrap_or(0)
    }

    /// Returns the sorted ARNs of the managed policies attached to an entity.
    pub fn attached<'a>(
        &'a self,
        kind: EntityKind,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<str>> {
        let name: Arc<str> = name.to_ascii_lowercase().into();
        let from = (kind, Arc::clone(&name), Arc::default());
        self.attachments
            .range(from..)
            .take_while(move |(k, n, _)| *k == kind && *n == name)
            .map(|(_, _, arn)| arn)
    }

    /// Returns the entities that a managed policy is attached to.
    pub fn entities_for<'a>(
        &'a self,
        arn: &'a str,
    ) -> impl Iterator<Item = (EntityKind, &'a Arc<str>)> {
        self.indexes.attached.get(arn).map(|(kind, name)| (*kind, name))
    }

    /// Returns how many entities have a managed policy attached, and how many have it as their
    /// permissions boundary.
    pub fn policy_usage(&self, arn: &str) -> (usize, usize) {
        (self.indexes.attached.count(arn), self.indexes.bounded.count(arn))
    }

    /// Returns an entity's inline policies, ordered by name.
    pub fn inline<'a>(
        &'a self,
        kind: EntityKind,
        name: &str,
    ) -> impl Iterator<Item = &'a InlinePolicy> {
        self.inline_states(kind, name).map(|i| &i.value)
    }

    fn inline_states<'a>(
        &'a self,
        kind: EntityKind,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<InlinePolicyState>> {
        let name: Arc<str> = name.to_ascii_lowercase().into();
        let from = (kind, Arc::clone(&name), Arc::default());
        self.inline
            .range(from..)
            .take_while(move |((k, n, _), _)| *k == kind && *n == name)
            .map(|(_, i)| i)
    }

    /// Returns the lowercase names of a user's IAM groups.
    pub fn groups_of<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Arc<str>> {
        let user: Arc<str> = user.to_ascii_lowercase().into();
        let from = (Arc::clone(&user), Arc::default());
        self.memberships.range(from..).take_while(move |(u, _)| *u == user).map(|(_, g)| g)
    }

    /// Returns the lowercase names of an IAM group's users.
    pub fn members_of<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a Arc<str>> {
        self.indexes.members.get(&group.to_ascii_lowercase())
    }

    /// Returns a compiled AWS managed or customer managed policy.
    pub(crate) fn managed(&self, arn: &str) -> Option<Arc<CompiledPolicy>> {
        if let Some(name) = self.aws_managed(arn) {
            return self.canonical_aws_policy(&name)?.compiled();
        }
        let policy = self.policy(arn)?;
        policy.cache_key.get_or_compile(|| {
            let source = PolicySource::Managed(Arn::parse(arn).ok()?);
            compile_policy(policy.document()?, PolicyKind::Identity, source)
        })
    }

    /// Returns the compiled trust policy of a role, or `None` if the role does not exist or this
    /// build cannot parse the policy.
    pub fn trust(&self, role: &str) -> Option<Arc<CompiledPolicy>> {
        let name = role.to_ascii_lowercase();
        self.trusts.get(name.as_str())?.compiled(&self.roles.get(name.as_str())?.value)
    }

    /// Returns the effective value of a quota for this account.
    pub fn quota(&self, quota: Quota) -> usize {
        self.raised_quota(quota.name).unwrap_or(quota.default)
    }

    /// Returns the value that an operator has set, if any.
    pub(crate) fn raised_quota(&self, name: &str) -> Option<usize> {
        let raised = self.account()?.quotas.iter().find(|raised| raised.name == name)?;
        Some(raised.value as usize)
    }

    /// Returns `LimitExceeded` if `used` items leave no room for another.
    pub(crate) fn check_quota(&self, quota: Quota, used: usize) -> Result<(), Rejection> {
        let max = self.quota(quota);
        if used < max { Ok(()) } else { Err(Rejection::limit(quota.name, max)) }
    }

    /// Returns the account's migration state in this Raft group.
    pub fn placement(&self) -> &LocalPlacement {
        &self.placement
    }

    /// Returns the account's creation time in milliseconds since the Unix epoch.
    pub fn created(&self) -> u64 {
        self.account.as_ref().map_or(0, |account| account.created)
    }

    /// Returns the resets of the account's time, oldest first.
    pub fn time_resets(&self) -> &[TimeReset] {
        self.account.as_ref().map_or(&[], |account| &account.time_resets)
    }

    /// Returns a user's unique ID, or `root` for an empty name.
    pub fn user_id(&self, user: &str) -> Option<&str> {
        if user.is_empty() { Some(ROOT_ENTITY) } else { Some(&self.user(user)?.value.id) }
    }

    /// Returns the user with this unique ID.
    pub fn user_by_id(&self, id: &str) -> Option<&User> {
        Some(&self.user_ids.get(id)?.value)
    }

    /// Returns the user name for a unique ID. This is the inverse of [`Self::user_id`].
    pub fn user_name(&self, entity: &str) -> Option<&str> {
        if entity == ROOT_ENTITY { Some("") } else { Some(&self.user_by_id(entity)?.name) }
    }
}

fn inline_source(kind: EntityKind, entity: &str, name: &str) -> PolicySource {
    let (entity, name): (Arc<str>, Arc<str>) = (entity.into(), name.into());
    match kind {
        EntityKind::User => PolicySource::UserInline { user: entity, name },
        EntityKind::Group => PolicySource::GroupInline { group: entity, name },
        EntityKind::Role => PolicySource::RoleInline { role: entity, name },
    }
}

/// A row that is private to a Raft group's voters. It is stored and included in snapshots, but not
/// gossiped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalRow {
    pub key: Bytes,
    /// The new value, or `None` to delete the row.
    pub value: Option<Bytes>,
}
