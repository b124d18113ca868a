//! The state of an account Raft group, as persistent data structures. Clones are cheap and
//! unaffected by later changes.

mod equal;
mod group;
mod partition;
mod placement;

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use prost::Message;
use tidegate_policy::{
    AccountId, Arn, CompiledPolicy, PolicyKind, PolicySource, aws_managed,
    catalog::ServiceDefinitions,
};
use tidegate_replica::Record;

use crate::{
    EntityKind, Key, ResourceKind,
    caller::Stamps,
    federation::Outbound,
    node_local::{Lift, Quarantine, SessionRevocation},
    record::{AccessKey, Account, Edge, Group, InlinePolicy, Policy, PolicyVersion, Role, User},
    resource::Resource,
    trusted::CompiledTrustPolicy,
    validate::compile_policy,
};

pub use group::GroupState;
pub use placement::LocalPlacement;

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

/// A managed policy with its versions, compiled for evaluation.
#[derive(Clone, Debug)]
pub struct PolicyState {
    /// The policy's metadata.
    pub meta: Policy,
    /// Revision at which the policy last changed.
    pub revision: u64,
    /// Versions by number.
    pub versions: OrdMap<u32, Arc<PolicyVersion>>,
    /// The compiled default version, or `None` until its record has arrived.
    pub compiled: Option<Arc<CompiledPolicy>>,
}

/// An inline policy, compiled for evaluation.
#[derive(Clone, Debug)]
pub(crate) struct InlinePolicyState {
    pub(crate) value: InlinePolicy,
    pub(crate) compiled: Option<Arc<CompiledPolicy>>,
}

type PolicyEdges = OrdSet<(EntityKind, Arc<str>, Arc<str>)>;

/// The state of one account.
#[derive(Clone, Debug)]
pub struct AccountState {
    id: AccountId,
    pub(crate) account: Option<Account>,
    pub(crate) users: OrdMap<Arc<str>, Arc<Entity<User>>>,
    pub(crate) user_ids: OrdMap<Arc<str>, Arc<str>>,
    pub(crate) groups: OrdMap<Arc<str>, Arc<Entity<Group>>>,
    pub(crate) roles: OrdMap<Arc<str>, Arc<Entity<Role>>>,
    pub(crate) role_ids: OrdMap<Arc<str>, Arc<str>>,
    pub(crate) trusts: OrdMap<Arc<str>, CompiledTrustPolicy>,
    pub(crate) policies: OrdMap<Arc<str>, Arc<PolicyState>>,
    pub(crate) inline: OrdMap<(EntityKind, Arc<str>, Arc<str>), Arc<InlinePolicyState>>,
    /// Keys of the inline policies that allow granting permissions. Usually there are few.
    pub(crate) granting: PolicyEdges,
    pub(crate) attachments: PolicyEdges,
    /// Pairs of user name and group name.
    pub(crate) memberships: OrdSet<(Arc<str>, Arc<str>)>,
    pub(crate) access_keys: OrdMap<Arc<str>, Arc<AccessKey>>,
    pub(crate) resources: OrdMap<(ResourceKind, Arc<str>), Arc<Entity<Resource>>>,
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

/// Returns the lowercase policy name from a managed policy ARN.
pub(crate) fn policy_name(arn: &str) -> Option<String> {
    let arn = Arn::parse(arn).ok()?;
    let name = arn.resource().strip_prefix("policy/")?.rsplit('/').next()?.to_ascii_lowercase();
    (arn.service() == "iam").then_some(name)
}

impl AccountState {
    pub(crate) fn new(id: AccountId) -> Self {
        Self {
            id,
            account: None,
            users: OrdMap::new(),
            user_ids: OrdMap::new(),
            groups: OrdMap::new(),
            roles: OrdMap::new(),
            role_ids: OrdMap::new(),
            trusts: OrdMap::new(),
            policies: OrdMap::new(),
            inline: OrdMap::new(),
            granting: OrdSet::new(),
            attachments: OrdSet::new(),
            memberships: OrdSet::new(),
            access_keys: OrdMap::new(),
            resources: OrdMap::new(),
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

    /// Looks up a customer managed policy by name, ignoring case.
    pub fn policy_by_name(&self, name: &str) -> Option<&Arc<PolicyState>> {
        self.policies.get(name.to_ascii_lowercase().as_str())
    }

    /// Looks up a customer managed policy by its exact ARN.
    pub fn policy(&self, arn: &str) -> Option<&Arc<PolicyState>> {
        let policy = self.policies.get(policy_name(arn)?.as_str())?;
        (self.policy_arn(&policy.meta) == arn).then_some(policy)
    }

    /// Returns all users, ordered by name.
    pub fn users(&self) -> impl Iterator<Item = &Arc<Entity<User>>> {
        self.users.values()
    }

    /// Returns all IAM groups, ordered by name.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<Entity<Group>>> {
        self.groups.values()
    }

    /// Returns all roles, ordered by name.
    pub fn roles(&self) -> impl Iterator<Item = &Arc<Entity<Role>>> {
        self.roles.values()
    }

    /// Returns all customer managed policies, ordered by name.
    pub fn policies(&self) -> impl Iterator<Item = &Arc<PolicyState>> {
        self.policies.values()
    }

    /// Returns a user's access keys. An empty name means the root user.
    pub fn access_keys<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Arc<AccessKey>> {
        let user = user.to_ascii_lowercase();
        self.access_keys.values().filter(move |k| k.user == user)
    }

    /// Returns all access keys, ordered by ID.
    pub fn all_access_keys(&self) -> impl Iterator<Item = &Arc<AccessKey>> {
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
        self.attachments.iter().filter(move |(_, _, a)| **a == *arn).map(|(k, n, _)| (*k, n))
    }

    /// Returns an entity's inline policies, ordered by name.
    pub fn inline<'a>(
        &'a self,
        kind: EntityKind,
        name: &str,
    ) -> impl Iterator<Item = &'a InlinePolicy> {
        self.inline_states(kind, name).map(|i| &i.value)
    }

    pub(crate) fn inline_states<'a>(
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
        let group = group.to_ascii_lowercase();
        self.memberships.iter().filter(move |(_, g)| **g == *group).map(|(u, _)| u)
    }

    /// Returns the ARN of a user, group or role in this account.
    pub fn arn(&self, kind: EntityKind, path: &str, name: &str) -> String {
        format!("arn:{}:iam::{}:{}{path}{name}", self.partition(), self.id, kind.as_str())
    }

    /// Returns the ARN of a customer managed policy.
    pub fn policy_arn(&self, policy: &Policy) -> String {
        format!("arn:{}:iam::{}:policy{}{}", self.partition(), self.id, policy.path, policy.name)
    }

    /// Returns a compiled AWS managed or customer managed policy.
    pub(crate) fn managed(&self, arn: &str) -> Option<Arc<CompiledPolicy>> {
        if let Some(name) = self.aws_managed(arn) {
            aws_managed::compiled(&name)
        } else {
            self.policy(arn)?.compiled.clone()
        }
    }

    /// Returns the compiled trust policy of a role.
    pub fn trust(&self, role: &str) -> Option<Arc<CompiledPolicy>> {
        self.trusts.get(role.to_ascii_lowercase().as_str())?.compiled.clone()
    }

    #[expect(clippy::too_many_lines, reason = "one arm per kind of key")]
    pub(crate) fn apply_record(
        &mut self,
        key: &Key,
        value: Option<&Bytes>,
        revision: u64,
    ) -> Result<(), BadRecord> {
        self.stamps.invalidate(key);
        let arc = |s: &String| -> Arc<str> { s.as_str().into() };
        match key {
            Key::Account(_) => self.account = value.map(decode).transpose()?,
            Key::User(_, n) => {
                let user: Option<User> = value.map(decode).transpose()?;
                let old = self.users.remove(n.as_str());
                // Gossip can deliver a renamed user's new record before it deletes the old one.
                if let Some(old) =
                    old.filter(|old| self.user_ids.get(&*old.value.id) == Some(&arc(n)))
                {
                    self.user_ids.remove(old.value.id.as_str());
                }
                if let Some(user) = user {
                    self.user_ids.insert(arc(&user.id), arc(n));
                    self.users.insert(arc(n), Arc::new(Entity { value: user, revision }));
                }
            }
            Key::Group(_, n) => {
                let group: Option<Group> = value.map(decode).transpose()?;
                match group {
                    Some(value) => {
                        drop(self.groups.insert(arc(n), Arc::new(Entity { value, revision })));
                    }
                    None => drop(self.groups.remove(n.as_str())),
                }
            }
            Key::Role(_, n) => self.apply_role(n, value, revision)?,
            Key::Policy(_, n) => self.apply_policy(n, value, revision)?,
            Key::PolicyVersion(_, n, number) => self.apply_policy_version(n, *number, value)?,
            Key::Inline(_, kind, entity, n) => {
                let map_key = (*kind, arc(entity), arc(n));
                let inline = value.map(decode::<InlinePolicy>).transpose()?.map(|value| {
                    let source = inline_source(*kind, &arc(entity), &value.name);
                    let compiled = compile_policy(&value.document, PolicyKind::Identity, source);
                    Arc::new(InlinePolicyState { value, compiled })
                });
                self.update_granting_index(
                    &map_key,
                    inline.as_ref().and_then(|state| state.compiled.as_ref()),
                );
                match inline {
                    Some(inline) => drop(self.inline.insert(map_key, inline)),
                    None => drop(self.inline.remove(&map_key)),
                }
            }
            Key::Attachment(_, kind, entity, policy) => {
                let map_key = (*kind, arc(entity), arc(policy));
                match value.map(decode::<Edge>).transpose()? {
                    Some(_) => drop(self.attachments.insert(map_key)),
                    None => drop(self.attachments.remove(&map_key)),
                }
            }
            Key::Member(_, group, user) => {
                let map_key = (arc(user), arc(group));
                match value.map(decode::<Edge>).transpose()? {
                    Some(_) => drop(self.memberships.insert(map_key)),
                    None => drop(self.memberships.remove(&map_key)),
                }
            }
            Key::AccessKey(_, id) => match value.map(decode::<AccessKey>).transpose()? {
                Some(value) => drop(self.access_keys.insert(arc(id), Arc::new(value))),
                None => drop(self.access_keys.remove(id.as_str())),
            },
            Key::Resource(_, kind, n) => match value.map(decode::<Resource>).transpose()? {
                Some(value) => {
                    let entity = Arc::new(Entity { value, revision });
                    drop(self.resources.insert((*kind, arc(n)), entity));
                }
                None => drop(self.resources.remove(&(*kind, arc(n)))),
            },
            Key::ImportedQuarantine(_, id) => apply_entry(&mut self.imported, arc(id), value)?,
            Key::Lift(_, id) => apply_entry(&mut self.lifted, arc(id), value)?,
            Key::SessionRevocation(_, role) => {
                apply_entry(&mut self.revocations, arc(role), value)?;
            }
            Key::MigrationSource(..) => {
                self.placement.source = value.map(decode).transpose()?.map(Arc::new);
            }
            Key::Fence(..) => self.placement.fence = value.map(decode).transpose()?.map(Arc::new),
            Key::Outbound(_) => self.outbound = value.map(decode).transpose()?.map(Arc::new),
            _ => return Err(BadRecord("directory key found in an account".to_owned())),
        }
        if let Key::Resource(_, ResourceKind::ServiceDefinition, prefix) = key {
            self.reparse_service_definition(prefix);
        }
        Ok(())
    }

    fn apply_role(
        &mut self,
        n: &str,
        value: Option<&Bytes>,
        revision: u64,
    ) -> Result<(), BadRecord> {
        let role: Option<Role> = value.map(decode).transpose()?;
        if let Some(old) = self.roles.remove(n) {
            self.role_ids.remove(old.value.id.as_str());
            self.trusts.remove(n);
        }
        if let Some(value) = role {
            let name: Arc<str> = n.into();
            self.role_ids.insert(value.id.as_str().into(), Arc::clone(&name));
            self.trusts.insert(Arc::clone(&name), CompiledTrustPolicy::from_role(&value));
            self.roles.insert(name, Arc::new(Entity { value, revision }));
        }
        Ok(())
    }

    fn apply_policy(
        &mut self,
        n: &str,
        value: Option<&Bytes>,
        revision: u64,
    ) -> Result<(), BadRecord> {
        let Some(meta) = value.map(decode::<Policy>).transpose()? else {
            self.policies.remove(n);
            return Ok(());
        };
        let versions = self.policies.get(n).map(|p| p.versions.clone()).unwrap_or_default();
        let mut policy = PolicyState { meta, revision, versions, compiled: None };
        self.compile_default(&mut policy);
        self.policies.insert(n.into(), Arc::new(policy));
        Ok(())
    }

    /// A version can arrive before its policy: frames are ordered by log index, but the records
    /// within a frame are not.
    fn apply_policy_version(
        &mut self,
        n: &str,
        number: u32,
        value: Option<&Bytes>,
    ) -> Result<(), BadRecord> {
        let version: Option<PolicyVersion> = value.map(decode).transpose()?;
        let mut policy = match self.policies.get(n) {
            Some(policy) => PolicyState::clone(policy),
            None if version.is_none() => return Ok(()),
            None => PolicyState {
                meta: Policy::default(),
                revision: 0,
                versions: OrdMap::new(),
                compiled: None,
            },
        };
        match version {
            Some(version) => drop(policy.versions.insert(number, Arc::new(version))),
            None => drop(policy.versions.remove(&number)),
        }
        self.compile_default(&mut policy);
        if policy.versions.is_empty() && policy.meta.name.is_empty() {
            self.policies.remove(n);
        } else {
            self.policies.insert(n.into(), Arc::new(policy));
        }
        Ok(())
    }

    fn compile_default(&self, policy: &mut PolicyState) {
        let arn = Arn::parse(&self.policy_arn(&policy.meta)).ok();
        let version = policy.versions.get(&policy.meta.default_version);
        policy.compiled = arn.zip(version).and_then(|(arn, v)| {
            compile_policy(&v.document, PolicyKind::Identity, PolicySource::Managed(arn))
        });
    }
}

/// Inserts the decoded value under `name`, or removes the entry if `value` is `None`.
fn apply_entry<M: Message + Default>(
    map: &mut OrdMap<Arc<str>, Arc<M>>,
    name: Arc<str>,
    value: Option<&Bytes>,
) -> Result<(), BadRecord> {
    match value.map(decode).transpose()? {
        Some(value) => drop(map.insert(name, Arc::new(value))),
        None => drop(map.remove(&name)),
    }
    Ok(())
}

fn inline_source(kind: EntityKind, entity: &Arc<str>, name: &str) -> PolicySource {
    let (entity, name): (Arc<str>, Arc<str>) = (Arc::clone(entity), name.into());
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

/// The effects and result of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplyOutput {
    /// Changed records, which are replicated to all nodes.
    pub records: Vec<Record>,
    /// Changed rows that are private to the Raft group.
    pub local: Vec<LocalRow>,
    /// The result for the caller.
    pub outcome: crate::Outcome,
}
