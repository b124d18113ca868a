//! The registry of resources behind a gateway, with their compiled policies.

use std::sync::Arc;

use imbl::OrdMap;
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{CompiledPolicy, PolicySource};

use crate::{
    BadRecord, DirectoryState,
    record::registered_resource::{ClaimState, Registration, arn::ResourceArn},
};

/// A registration with its compiled policy.
#[derive(Debug)]
pub struct RegisteredResource {
    record: Registration,
    owner: AccountId,
    policy: Option<Arc<CompiledPolicy>>,
}

impl PartialEq for RegisteredResource {
    fn eq(&self, other: &Self) -> bool {
        self.record == other.record
    }
}

impl RegisteredResource {
    pub(crate) fn new(record: Registration) -> Result<Self, BadRecord> {
        let owner = AccountId::from_u64(record.owner).map_err(|e| BadRecord(e.to_string()))?;
        let policy = record.policy.as_ref().and_then(|policy| {
            let source = PolicySource::Resource(record.arn.as_str().into());
            Some(Arc::new(CompiledPolicy::compile(source, &policy.bound_document()?)))
        });
        Ok(Self { record, owner, policy })
    }

    /// Returns the stored record.
    pub fn record(&self) -> &Registration {
        &self.record
    }

    /// Returns `true` if the resource belongs to the service with this prefix.
    pub fn is_of_service(&self, service: &str) -> bool {
        ArnRef::parse(&self.record.arn).is_some_and(|arn| arn.service == service)
    }

    /// Returns the account that owns the resource.
    pub fn owner(&self) -> AccountId {
        self.owner
    }

    /// Returns `true` if the resource can be accessed. It cannot if this build fails to compile its
    /// policy, which may contain a `Deny`.
    pub fn is_active(&self) -> bool {
        self.record.state() == ClaimState::Active
            && self.record.policy.is_some() == self.policy.is_some()
    }

    /// Returns the resource policy, which matches users and roles by unique ID.
    pub fn policy(&self) -> Option<&Arc<CompiledPolicy>> {
        self.policy.as_ref()
    }

    /// Returns `true` if the policy is public and `RestrictPublicBuckets` is set, so that only the
    /// owner's account may use the resource.
    pub fn restricts_public_access(&self) -> bool {
        self.record.is_public()
            && self.record.public_access_block.is_some_and(|block| block.restrict_public_buckets)
    }
}

/// Resources by [`ResourceArn::key`].
type Resources = OrdMap<Arc<str>, Arc<RegisteredResource>>;

/// All registered resources, with an index by owner.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Registry {
    pub(crate) all: Resources,
    pub(crate) by_owner: OrdMap<u64, Resources>,
}

impl Registry {
    /// Returns `true` if `owner` is a closed account that has left a bucket behind.
    pub(crate) fn has_orphans(&self, owner: u64) -> bool {
        let mut owned = self.by_owner.get(&owner).into_iter().flatten();
        owned.any(|(_, found)| found.record.state() == ClaimState::Orphaned)
    }

    /// Replaces or removes the record with the given key.
    pub(super) fn set(&mut self, key: &str, record: Option<Registration>) -> Result<(), BadRecord> {
        let resource = record.map(RegisteredResource::new).transpose()?.map(Arc::new);
        if let Some(old) = self.all.remove(key) {
            let owner = old.record().owner;
            let mut owned = self.by_owner.remove(&owner).unwrap_or_default();
            owned.remove(key);
            if !owned.is_empty() {
                self.by_owner.insert(owner, owned);
            }
        }
        if let Some(resource) = resource {
            let (key, owner) = (Arc::<str>::from(key), resource.record().owner);
            self.by_owner.entry(owner).or_default().insert(Arc::clone(&key), Arc::clone(&resource));
            self.all.insert(key, resource);
        }
        Ok(())
    }
}

impl DirectoryState {
    /// Returns the registered resource that `arn` is or is part of, in any state. For example, the
    /// ARN of an object finds its bucket.
    pub fn registered_resource(&self, arn: &str) -> Option<&RegisteredResource> {
        let arn = ResourceArn::containing(arn)?;
        let found = self.registry.all.get(arn.key())?;
        // The policy's statements would not match an ARN in another partition.
        (found.record().arn == arn.as_str()).then_some(&**found)
    }

    /// Returns a copy that has the registered resources of `other`.
    #[must_use]
    pub fn with_registry_of(&self, other: &Self) -> Self {
        Self { registry: other.registry.clone(), ..self.clone() }
    }

    /// Returns a copy in which the resource `arn` has the policy that it has in `other`. `None`
    /// unless both have the same claim of the resource.
    pub fn with_resource_policy_of(&self, other: &Self, arn: &str) -> Option<Self> {
        let own = self.registered_resource(arn)?.record();
        let theirs = other.registered_resource(arn)?.record();
        if own.claim_id != theirs.claim_id {
            return None;
        }
        let record = Registration { policy: theirs.policy.clone(), ..own.clone() };
        let mut copy = self.clone();
        copy.registry.set(ResourceArn::containing(arn)?.key(), Some(record)).ok()?;
        Some(copy)
    }

    /// Returns the resources of `owner`, or of all accounts, with the keys that they are sorted by.
    /// A key begins with the service and a colon.
    pub fn registered_resources(
        &self,
        owner: Option<AccountId>,
    ) -> impl Iterator<Item = (&str, &RegisteredResource)> {
        self.registered_resources_from(owner, "")
    }

    /// Like [`Self::registered_resources`], from the key `start` on.
    pub fn registered_resources_from<'a>(
        &'a self,
        owner: Option<AccountId>,
        start: &str,
    ) -> impl Iterator<Item = (&'a str, &'a RegisteredResource)> + use<'a> {
        let resources = match owner {
            Some(owner) => self.registry.by_owner.get(&owner.as_u64()),
            None => Some(&self.registry.all),
        };
        let resources = resources.map(|all| all.range(Arc::<str>::from(start)..));
        resources.into_iter().flatten().map(|(key, resource)| (&**key, &**resource))
    }
}
