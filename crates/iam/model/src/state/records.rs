//! Stores decoded records in an account's maps and keeps its indexes current. A value of `None`
//! deletes the record. Names are lowercase.

use std::{collections::BTreeMap, sync::Arc};

use super::{AccountState, CacheKey, Entity, InlinePolicyState, PolicyState, indexes::shared_key};
use crate::{
    EntityKind, ResourceKind,
    caller::may_allow_iam_or_sts,
    mfa::as_mfa_device,
    record::{AccessKey, Group, InlinePolicy, Policy, PolicyVersion, Role, User},
    resource::Resource,
};

impl AccountState {
    fn shared_name(&self, kind: EntityKind, name: &str) -> Arc<str> {
        match kind {
            EntityKind::User => shared_key(&self.users, name),
            EntityKind::Group => shared_key(&self.groups, name),
            EntityKind::Role => shared_key(&self.roles, name),
        }
    }

    pub(super) fn set_user(&mut self, name: &str, user: Option<User>, revision: u64) {
        let name = shared_key(&self.users, name);
        let entity = (EntityKind::User, Arc::clone(&name));
        if let Some(old) = self.users.get(&name) {
            // Gossip can deliver a renamed user's new record before it deletes the old one.
            if self.user_ids.get(old.value.id.as_str()) == Some(&name) {
                self.user_ids.remove(old.value.id.as_str());
            }
            self.indexes.bounded.remove(&old.value.boundary, &entity);
            self.indexes.users_with_status.remove(&name);
        }
        let Some(mut value) = user else {
            self.users.remove(&name);
            return;
        };
        value.tags.shrink_to_fit();
        if !value.boundary.is_empty() {
            self.indexes.bounded.insert(&value.boundary, entity);
        }
        if value.status.is_some() {
            self.indexes.users_with_status.insert(Arc::clone(&name));
        }
        self.user_ids.insert(value.id.as_str().into(), Arc::clone(&name));
        self.users.insert(name, Arc::new(Entity { value, revision }));
    }

    pub(super) fn set_group(&mut self, name: &str, group: Option<Group>, revision: u64) {
        let name = shared_key(&self.groups, name);
        match group {
            Some(value) => drop(self.groups.insert(name, Arc::new(Entity { value, revision }))),
            None => drop(self.groups.remove(&name)),
        }
    }

    pub(super) fn set_role(&mut self, name: &str, role: Option<Role>, revision: u64) {
        let name = shared_key(&self.roles, name);
        let entity = (EntityKind::Role, Arc::clone(&name));
        if let Some(old) = self.roles.remove(&name) {
            self.role_ids.remove(old.value.id.as_str());
            self.trusts.remove(&name);
            self.indexes.bounded.remove(&old.value.boundary, &entity);
        }
        let Some(value) = role else { return };
        if !value.boundary.is_empty() {
            self.indexes.bounded.insert(&value.boundary, entity);
        }
        self.role_ids.insert(value.id.as_str().into(), Arc::clone(&name));
        self.trusts.insert(Arc::clone(&name), Arc::default());
        self.roles.insert(name, Arc::new(Entity { value, revision }));
    }

    pub(super) fn set_policy(&mut self, name: &str, meta: Option<Policy>, revision: u64) {
        let Some(meta) = meta else {
            self.policies.remove(name);
            return;
        };
        let versions = self.policies.get(name).map(|p| p.versions.clone()).unwrap_or_default();
        let policy = PolicyState { meta, revision, versions, cache_key: CacheKey::unique() };
        self.policies.insert(name.into(), Arc::new(policy));
    }

    /// A version can arrive before its policy: frames are ordered by log index, but the records
    /// within a frame are not.
    pub(super) fn set_policy_version(
        &mut self,
        name: &str,
        number: u32,
        version: Option<PolicyVersion>,
    ) {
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

    pub(super) fn set_inline(
        &mut self,
        kind: EntityKind,
        entity: &str,
        name: &str,
        policy: Option<InlinePolicy>,
    ) {
        // The entities of a large account usually give their policies the same name.
        let first = self.inline.get_min().map(|((_, _, first), _)| first);
        let name = first.filter(|first| ***first == *name).map_or_else(|| name.into(), Arc::clone);
        let key = (kind, self.shared_name(kind, entity), name);
        if policy.as_ref().is_some_and(|policy| may_allow_iam_or_sts(&policy.document)) {
            self.indexes.privileged.insert(key.clone());
        } else if self.indexes.privileged.contains(&key) {
            self.indexes.privileged.remove(&key);
        }
        match policy {
            Some(value) => {
                let state = InlinePolicyState { value, cache_key: CacheKey::unique() };
                self.inline.insert(key, Arc::new(state));
            }
            None => drop(self.inline.remove(&key)),
        }
    }

    pub(super) fn set_attached(
        &mut self,
        kind: EntityKind,
        entity: &str,
        arn: &str,
        is_attached: bool,
    ) {
        let entity = self.shared_name(kind, entity);
        if is_attached {
            let arn = self.indexes.attached.insert(arn, (kind, Arc::clone(&entity)));
            self.attachments.insert((kind, entity, arn));
        } else {
            self.indexes.attached.remove(arn, &(kind, Arc::clone(&entity)));
            self.attachments.remove(&(kind, entity, Arc::<str>::from(arn)));
        }
    }

    pub(super) fn set_member(&mut self, group: &str, user: &str, is_member: bool) {
        let user = shared_key(&self.users, user);
        if is_member {
            let group = self.indexes.members.insert(group, Arc::clone(&user));
            self.memberships.insert((user, group));
        } else {
            self.indexes.members.remove(group, &user);
            self.memberships.remove(&(user, Arc::<str>::from(group)));
        }
    }

    pub(super) fn set_access_key(&mut self, id: &str, key: Option<AccessKey>) {
        let new = key.map(|mut key| {
            key.creators.shrink_to_fit();
            Arc::new(key)
        });
        let old = match &new {
            Some(new) => self.access_keys.insert(id.into(), Arc::clone(new)),
            None => self.access_keys.remove(id),
        };
        self.indexes.replace_access_key(old, new);
    }

    pub(super) fn set_resource(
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
        self.indexes.mfa_devices.extend(device_key(&value));
        self.resources.insert(key, Arc::new(Entity { value, revision }));
    }
}
