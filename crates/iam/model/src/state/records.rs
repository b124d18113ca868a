//! Stores decoded records in an account's maps and keeps its indexes current. A value of `None`
//! deletes the record. Names are lowercase.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use imbl::OrdMap;
use prost::Message;
use tidegate_policy::catalog::ServiceDefinition;

use super::{
    InlinePolicyState, caller::administrator::may_allow_iam_or_sts, compact::CompactMap, decode,
    gateway_domains::domains_in, indexes::shared_key, policy_cache::CacheKey,
};
use crate::{
    AccountState, BadRecord, Entity, EntityKind, Key, PolicyState, ResourceKind,
    record::{
        AccessKey, Edge, Group, InlinePolicy, Policy, PolicyVersion, Role, User,
        mfa::as_mfa_device,
        resource::{Resource, StoredDefinition},
    },
};

impl AccountState {
    fn shared_name(&self, kind: EntityKind, name: &str) -> Arc<str> {
        match kind {
            EntityKind::User => shared_key(&self.users, name),
            EntityKind::Group => shared_key(&self.groups, name),
            EntityKind::Role => shared_key(&self.roles, name),
        }
    }

    fn set_user(&mut self, name: &str, user: Option<User>, revision: u64) {
        let old = self.users.get_key_value(name);
        let name: Arc<str> = old.map_or_else(|| name.into(), |(name, _)| Arc::clone(name));
        let entity = (EntityKind::User, Arc::clone(&name));
        if let Some((_, old)) = old {
            // Gossip can deliver a renamed user's new record before it deletes the old one.
            if self.user_ids.get(&old.value.id).is_some_and(|indexed| Arc::ptr_eq(indexed, old)) {
                self.user_ids.remove(&old.value.id);
            }
            self.indexes.bounded.remove(&old.value.boundary, &entity);
            self.indexes.users_with_status.remove(&name);
        }
        let Some(mut value) = user else {
            self.users.remove(&name);
            return;
        };
        value.tags.shrink_to_fit();
        value.origins.shrink_to_fit();
        if !value.boundary.is_empty() {
            self.indexes.bounded.insert(&value.boundary, entity);
        }
        if value.status.is_some() {
            self.indexes.users_with_status.insert(Arc::clone(&name));
        }
        let user = Arc::new(Entity { value, revision });
        self.user_ids.insert(Arc::clone(&user));
        self.users.insert(name, user);
    }

    fn set_group(&mut self, name: &str, group: Option<Group>, revision: u64) {
        let name = shared_key(&self.groups, name);
        match group {
            Some(value) => drop(self.groups.insert(name, Arc::new(Entity { value, revision }))),
            None => drop(self.groups.remove(&name)),
        }
    }

    fn set_role(&mut self, name: &str, role: Option<Role>, revision: u64) {
        let name = shared_key(&self.roles, name);
        let entity = (EntityKind::Role, Arc::clone(&name));
        if let Some(old) = self.roles.remove(&name) {
            self.role_ids.remove(old.value.id.as_str());
            self.trusts.remove(&name);
            self.indexes.bounded.remove(&old.value.boundary, &entity);
        }
        let Some(mut value) = role else { return };
        value.tags.shrink_to_fit();
        value.trusted.shrink_to_fit();
        value.trust_authors.shrink_to_fit();
        if !value.boundary.is_empty() {
            self.indexes.bounded.insert(&value.boundary, entity);
        }
        self.role_ids.insert(value.id.as_str().into(), Arc::clone(&name));
        self.trusts.insert(Arc::clone(&name), Arc::default());
        self.roles.insert(name, Arc::new(Entity { value, revision }));
    }

    fn set_policy(&mut self, name: &str, meta: Option<Policy>, revision: u64) {
        let Some(meta) = meta else {
            self.policies.remove(name);
            return;
        };
        let versions = self.policies.get(name).map_or_default(|p| p.versions.clone());
        let policy = PolicyState { meta, revision, versions, cache_key: CacheKey::unique() };
        self.policies.insert(name.into(), Arc::new(policy));
    }

    /// A version can arrive before its policy: frames are ordered by log index, but the records
    /// within a frame are not.
    fn set_policy_version(&mut self, name: &str, number: u32, version: Option<PolicyVersion>) {
        let (meta, revision, mut versions) = match self.policies.get(name) {
            Some(old) => (old.meta.clone(), old.revision, old.versions.clone()),
            None => (Policy::default(), 0, BTreeMap::new()),
        };
        match version {
            Some(version) => drop(versions.insert(number, Arc::new(version))),
            None => drop(versions.remove(&number)),
        }
        if versions.is_empty() && meta.name.is_empty() {
            self.policies.remove(name);
        } else {
            let policy = PolicyState { meta, revision, versions, cache_key: CacheKey::unique() };
            self.policies.insert(name.into(), Arc::new(policy));
        }
    }

    fn set_inline(
        &mut self,
        kind: EntityKind,
        entity: &str,
        name: &str,
        policy: Option<InlinePolicy>,
    ) {
        // The entities of a large account usually give their policies the same name.
        let first = self.inline.first_key().map(|(_, _, first)| first);
        let name = first.filter(|first| ***first == *name).map_or_else(|| name.into(), Arc::clone);
        let key = (kind, self.shared_name(kind, entity), name);
        if policy.as_ref().is_some_and(|policy| may_allow_iam_or_sts(&policy.document)) {
            self.indexes.privileged.insert(key.clone());
        } else if self.indexes.privileged.contains(&key) {
            self.indexes.privileged.remove(&key);
        }
        for domain in policy.iter().flat_map(|policy| domains_in(&policy.document)) {
            self.indexes.inline_domains.increment(domain);
        }
        let old = match policy {
            Some(value) => {
                let state = InlinePolicyState { value, cache_key: CacheKey::unique() };
                self.inline.insert(key, Arc::new(state))
            }
            None => self.inline.remove(&key),
        };
        for domain in old.iter().flat_map(|old| domains_in(&old.value.document)) {
            self.indexes.inline_domains.decrement(&domain);
        }
    }

    fn set_attached(&mut self, kind: EntityKind, entity: &str, arn: &str, is_attached: bool) {
        let entity = self.shared_name(kind, entity);
        if is_attached {
            let arn = self.indexes.attached.insert(arn, (kind, Arc::clone(&entity)));
            self.attachments.insert((kind, entity, arn));
        } else {
            self.indexes.attached.remove(arn, &(kind, Arc::clone(&entity)));
            self.attachments.remove(&(kind, entity, Arc::<str>::from(arn)));
        }
    }

    fn set_member(&mut self, group: &str, user: &str, is_member: bool) {
        let user = shared_key(&self.users, user);
        if is_member {
            let group = self.indexes.members.insert(group, Arc::clone(&user));
            self.memberships.insert((user, group));
        } else {
            self.indexes.members.remove(group, &user);
            self.memberships.remove(&(user, Arc::<str>::from(group)));
        }
    }

    fn set_access_key(&mut self, id: &str, key: Option<AccessKey>) {
        let new = key.map(|mut key| {
            // The record's key decides which entry a later record replaces.
            id.clone_into(&mut key.id);
            key.creators.shrink_to_fit();
            Arc::new(key)
        });
        let old = self.access_keys.get(id).cloned();
        match &new {
            Some(new) => self.access_keys.insert(Arc::clone(new)),
            None => self.access_keys.remove(id),
        }
        self.indexes.replace_access_key(old, new);
    }

    fn set_resource(
        &mut self,
        kind: ResourceKind,
        name: &str,
        resource: Option<Resource>,
        revision: u64,
    ) {
        let name: Arc<str> = name.into();
        let device_key = |resource: &Resource| -> Option<(Arc<str>, Arc<str>)> {
            let user = as_mfa_device(resource)?.user.as_deref()?;
            (kind == ResourceKind::MfaDevice).then(|| (user.into(), Arc::clone(&name)))
        };
        let key = (kind, Arc::clone(&name));
        if let Some(old) = self.resources.remove(&key) {
            self.indexes.resource_counts.decrement(&kind);
            if let Some(device) = device_key(&old.value) {
                self.indexes.mfa_devices.remove(&device);
            }
        }
        let Some(value) = resource else { return };
        self.indexes.resource_counts.increment(kind);
        if let Some(device) = device_key(&value) {
            self.indexes.mfa_devices.insert(device);
        }
        self.resources.insert(key, Arc::new(Entity { value, revision }));
    }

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
            Key::User(_, n) => self.set_user(n, value.map(decode).transpose()?, revision),
            Key::Group(_, n) => self.set_group(n, value.map(decode).transpose()?, revision),
            Key::Role(_, n) => self.set_role(n, value.map(decode).transpose()?, revision),
            Key::Policy(_, n) => self.set_policy(n, value.map(decode).transpose()?, revision),
            Key::PolicyVersion(_, n, number) => {
                self.set_policy_version(n, *number, value.map(decode).transpose()?);
            }
            Key::Inline(_, kind, entity, n) => {
                self.set_inline(*kind, entity, n, value.map(decode).transpose()?);
            }
            Key::Attachment(_, kind, entity, arn) => {
                let edge = value.map(decode::<Edge>).transpose()?;
                self.set_attached(*kind, entity, arn, edge.is_some());
            }
            Key::Member(_, group, user) => {
                let edge = value.map(decode::<Edge>).transpose()?;
                self.set_member(group, user, edge.is_some());
            }
            Key::AccessKey(_, id) => self.set_access_key(id, value.map(decode).transpose()?),
            Key::Resource(_, kind, n) => {
                self.set_resource(*kind, n, value.map(decode).transpose()?, revision);
            }
            Key::ImportedQuarantine(_, id) => apply_entry(&mut self.imported, arc(id), value)?,
            Key::Lift(_, id) => apply_entry(&mut self.lifted, arc(id), value)?,
            Key::SessionRevocation(_, role) => {
                apply_entry(&mut self.revocations, arc(role), value)?;
            }
            Key::MigrationSource(..) => {
                self.placement.source = value.map(decode).transpose()?.map(Arc::new);
            }
            Key::Fence(..) => self.placement.fence = value.map(decode).transpose()?.map(Arc::new),
            Key::AwsPolicy(_, arn) => self.set_aws_policy(arn, value.map(decode).transpose()?),
            Key::Outbound(_) => self.outbound = value.map(decode).transpose()?.map(Arc::new),
            Key::Touched(..) if value.is_none() => {}
            _ => return Err(BadRecord("directory key found in an account".to_owned())),
        }
        if let Key::Resource(_, ResourceKind::ServiceDefinition, prefix) = key {
            self.reparse_service_definition(prefix);
        }
        Ok(())
    }

    /// Updates the parsed definition of `prefix` after its record has changed.
    fn reparse_service_definition(&mut self, prefix: &str) {
        let stored = self.resource(ResourceKind::ServiceDefinition, prefix);
        let document = stored.and_then(|stored| StoredDefinition::document_of(&stored.value));
        match document.and_then(|document| ServiceDefinition::parse_stored(document).ok()) {
            Some(parsed) if parsed.prefix() == prefix => self.service_definitions.insert(parsed),
            _ => self.service_definitions.remove(prefix),
        }
    }

    /// Returns the keys of all the account's records, starting with the account record.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> + '_ {
        let a = self.id().as_u64();
        let text = |s: &Arc<str>| s.to_string();
        let versions = self.policies.iter().flat_map(move |(name, policy)| {
            policy.versions.keys().map(move |v| Key::PolicyVersion(a, text(name), *v))
        });
        let inline = self.inline.keys();
        self.account
            .iter()
            .map(move |_| Key::Account(a))
            .chain(self.access_keys.values().map(move |key| Key::AccessKey(a, key.id.clone())))
            .chain(self.users.keys().map(move |n| Key::User(a, text(n))))
            .chain(self.groups.keys().map(move |n| Key::Group(a, text(n))))
            .chain(self.roles.keys().map(move |n| Key::Role(a, text(n))))
            .chain(versions)
            .chain(self.policies.keys().map(move |n| Key::Policy(a, text(n))))
            .chain(inline.map(move |(kind, e, n)| Key::Inline(a, *kind, text(e), text(n))))
            .chain(
                self.attachments
                    .iter()
                    .map(move |(kind, e, n)| Key::Attachment(a, *kind, text(e), text(n))),
            )
            .chain(self.memberships.iter().map(move |(u, g)| Key::Member(a, text(g), text(u))))
            .chain(self.resources.keys().map(move |(kind, n)| Key::Resource(a, *kind, text(n))))
            .chain(self.imported.keys().map(move |id| Key::ImportedQuarantine(a, text(id))))
            .chain(self.lifted.keys().map(move |id| Key::Lift(a, text(id))))
            .chain(self.revocations.keys().map(move |id| Key::SessionRevocation(a, text(id))))
            .chain(self.aws_policies.keys().map(move |arn| Key::AwsPolicy(a, text(arn))))
            .chain(self.outbound.iter().map(move |_| Key::Outbound(a)))
    }

    /// Returns `true` if the account has no records left.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys().next().is_none()
    }
}

/// Inserts the decoded value under `name`, or removes the entry if `value` is `None`.
pub(super) fn apply_entry<K: Ord + Clone, M: Message + Default>(
    map: &mut OrdMap<K, Arc<M>>,
    name: K,
    value: Option<&Bytes>,
) -> Result<(), BadRecord> {
    match value.map(decode).transpose()? {
        Some(value) => drop(map.insert(name, Arc::new(value))),
        None => drop(map.remove(&name)),
    }
    Ok(())
}

impl PartialEq for AccountState {
    /// Compares the records, and the indexes that span several of them.
    fn eq(&self, other: &Self) -> bool {
        let policy = |p: &CompactMap<Arc<str>, Arc<PolicyState>>| -> Vec<_> {
            p.values().map(|p| (p.meta.clone(), p.revision, p.versions.clone())).collect()
        };
        let inline = |i: &CompactMap<_, Arc<InlinePolicyState>>| -> Vec<_> {
            i.values().map(|i| i.value.clone()).collect()
        };
        self.account == other.account
            && self.users == other.users
            && self.user_ids == other.user_ids
            && self.role_ids == other.role_ids
            && self.groups == other.groups
            && self.roles == other.roles
            && policy(&self.policies) == policy(&other.policies)
            && inline(&self.inline) == inline(&other.inline)
            && self.attachments == other.attachments
            && self.memberships == other.memberships
            && self.access_keys == other.access_keys
            && self.resources == other.resources
            && self.indexes == other.indexes
            && self.imported == other.imported
            && self.lifted == other.lifted
            && self.revocations == other.revocations
            && self.placement == other.placement
            && self.outbound == other.outbound
            && self.imported_aws_policies().eq(other.imported_aws_policies())
    }
}
