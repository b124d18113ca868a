//! The registry of resources behind a gateway. ADR 30 describes the protocol for claims.

mod policy;

use std::sync::Arc;

use imbl::OrdMap;
use tidegate_base::AccountId;

use super::DirectoryState;
use crate::{
    BadRecord, Key, Rejection, RejectionKind, Reply,
    apply::Changes,
    registered_resource::{
        ChangeRegistration, ClaimState, POLICY_BYTES_MAX, PublicAccessBlock, RESOURCES_MAX,
        Registration, RegistrationChange, ResourceArn, ResourcePolicy,
    },
};

pub use policy::{RegisteredResource, check_resource_policy};

/// Resources by [`ResourceArn::key`].
type Resources = OrdMap<Arc<str>, Arc<RegisteredResource>>;

/// All registered resources, with an index by owner.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Registry {
    all: Resources,
    by_owner: OrdMap<u64, Resources>,
}

impl Registry {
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
            let mut owned = self.by_owner.remove(&owner).unwrap_or_default();
            owned.insert(Arc::clone(&key), Arc::clone(&resource));
            self.by_owner.insert(owner, owned);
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

    /// Removes all registrations of an account.
    pub(super) fn release_resources(&self, owner: u64, changes: &mut Changes) {
        for (key, _) in self.registry.by_owner.get(&owner).into_iter().flatten() {
            changes.delete(Key::Registration(key.to_string()));
        }
    }

    pub(super) fn change_registration(
        &self,
        time: u64,
        c: &ChangeRegistration,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let arn = ResourceArn::parse(&c.arn)?;
        let key = Key::Registration(arn.key().to_owned());
        let current = self.registry.all.get(arn.key()).map(|resource| resource.record());
        let claimed = |at_least| require_claim(current, c, at_least);
        let mut record = match &c.change {
            Some(RegistrationChange::Claim(false)) => {
                let record = self.claim(time, &arn, current, c)?;
                if record.state() == ClaimState::Active {
                    let message = format!("The account already owns the resource {}.", c.arn);
                    return Err(Rejection::new(RejectionKind::UnmodifiableEntity, message));
                }
                record
            }
            Some(RegistrationChange::Claim(true)) => {
                advance(self.claim(time, &arn, current, c)?, ClaimState::Active)
            }
            Some(RegistrationChange::Confirm(_)) => {
                advance(claimed(ClaimState::Pending)?, ClaimState::Creating)
            }
            Some(RegistrationChange::Activate(_)) => {
                advance(claimed(ClaimState::Creating)?, ClaimState::Active)
            }
            Some(RegistrationChange::Release(only_if_pending)) => {
                let state = claimed(ClaimState::Pending)?.state();
                if *only_if_pending && state != ClaimState::Pending {
                    return Err(wrong_state(&c.arn, "is no longer pending"));
                }
                changes.delete(key);
                return Ok(Reply::Done(true));
            }
            Some(RegistrationChange::MarkDeleted(claim_id)) => {
                claimed(ClaimState::Pending)?;
                let claim_id = claim_id.clone();
                Registration { claim_id, is_deleted: true, ..new_claim(time, &arn, c) }
            }
            Some(RegistrationChange::Policy(policy)) => {
                self.with_policy(claimed(ClaimState::Active)?, &arn, policy)?
            }
            Some(RegistrationChange::PublicAccessBlock(block)) => {
                if !arn.is_bucket() {
                    return Err(Rejection::invalid("Block Public Access applies only to buckets."));
                }
                Registration { public_access_block: Some(*block), ..claimed(ClaimState::Active)? }
            }
            Some(RegistrationChange::RemovePublicAccessBlock(_)) => {
                Registration { public_access_block: None, ..claimed(ClaimState::Active)? }
            }
            None => return Err(Rejection::invalid("The change is missing.")),
        };
        changes.put(key, &record);
        // The reply is kept in an idempotency record, which must stay small.
        if let Some(policy) = &mut record.policy {
            policy.document = String::new();
        }
        Ok(Reply::Registration(record))
    }

    /// Returns the owner's existing registration, or a new pending one.
    fn claim(
        &self,
        time: u64,
        arn: &ResourceArn<'_>,
        current: Option<&Registration>,
        c: &ChangeRegistration,
    ) -> Result<Registration, Rejection> {
        let account = self.accounts.get(&c.owner).filter(|a| a.active && !a.closing);
        let account =
            account.ok_or_else(|| Rejection::no_such("account", &format!("{:012}", c.owner)))?;
        let partition = if account.partition.is_empty() { "aws" } else { &account.partition };
        if !arn.can_belong_to(partition, c.owner) {
            return Err(Rejection::invalid("The ARN's partition and account must be the owner's."));
        }
        if let Some(current) = current {
            if current.owner != c.owner {
                let message = format!("The resource {} belongs to another account.", c.arn);
                return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
            }
            return Ok(current.clone());
        }
        if self.registry.by_owner.get(&c.owner).is_some_and(|owned| owned.len() >= RESOURCES_MAX) {
            return Err(Rejection::limit("ResourcesPerAccount", RESOURCES_MAX));
        }
        Ok(new_claim(time, arn, c))
    }

    fn with_policy(
        &self,
        record: Registration,
        arn: &ResourceArn<'_>,
        policy: &ResourcePolicy,
    ) -> Result<Registration, Rejection> {
        if policy.document.is_empty() {
            return Ok(Registration { policy: None, ..record });
        }
        check_resource_policy(arn, &policy.document)?;
        if policy.is_public && record.public_access_block.is_some_and(|b| b.block_public_policy) {
            let message = "Public policies are blocked by the BlockPublicPolicy setting.";
            return Err(Rejection::new(RejectionKind::UnmodifiableEntity, message));
        }
        let owned = self.registry.by_owner.get(&record.owner).into_iter().flatten();
        let used: usize = owned.map(|(_, resource)| resource.record().document().len()).sum();
        if used + policy.document.len() > POLICY_BYTES_MAX + record.document().len() {
            return Err(Rejection::limit("ResourcePolicyBytesPerAccount", POLICY_BYTES_MAX));
        }
        Ok(Registration { policy: Some(policy.clone()), ..record })
    }
}

fn new_claim(time: u64, arn: &ResourceArn<'_>, c: &ChangeRegistration) -> Registration {
    Registration {
        arn: c.arn.clone(),
        owner: c.owner,
        claim_id: c.claim_id.clone(),
        state: ClaimState::Pending.into(),
        created: time,
        policy: None,
        public_access_block: arn.is_bucket().then_some(PublicAccessBlock::ALL),
        is_deleted: false,
    }
}

/// Returns the registration that `c` refers to, if it has reached the state `at_least`.
fn require_claim(
    current: Option<&Registration>,
    c: &ChangeRegistration,
    at_least: ClaimState,
) -> Result<Registration, Rejection> {
    let is_same =
        |r: &&Registration| r.arn == c.arn && r.owner == c.owner && r.claim_id == c.claim_id;
    let record = current.filter(is_same).ok_or_else(|| {
        let message = format!("The resource {} has no claim with this ID and owner.", c.arn);
        Rejection::new(RejectionKind::NoSuchEntity, message)
    })?;
    if record.state() < at_least {
        let is_pending = record.state() == ClaimState::Pending;
        return Err(wrong_state(
            &c.arn,
            if is_pending { "is pending" } else { "is being created" },
        ));
    }
    Ok(record.clone())
}

fn advance(record: Registration, state: ClaimState) -> Registration {
    Registration { state: record.state().max(state).into(), is_deleted: false, ..record }
}

fn wrong_state(arn: &str, problem: &str) -> Rejection {
    Rejection::new(RejectionKind::ConcurrentModification, format!("The resource {arn} {problem}."))
}

#[cfg(test)]
mod tests;
