//! Identifies the versions of the records that a resolved principal was built from.
//!
//! Records are hashed into a fixed number of slots by the entity that they belong to. Applying a
//! record gives its slot a stamp that is unique in the process. Two states with the same stamp in a
//! slot therefore have the same records there, even if one of them is a discarded dry run. Stamps
//! never affect a result, so they need not be deterministic.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::Arc;

use crate::{EntityKind, Key, ResourceKind, state::compact::CompactMap};

/// A change also invalidates the one in this many entities that share its slot. It is a prime.
const ENTITY_SLOTS: u32 = 16_381;

/// A set of records that share a stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(u32);

impl Slot {
    /// The account's settings, which every principal depends on.
    pub(super) const SETTINGS: Self = Self(ENTITY_SLOTS);

    /// Returns the slot of a user, group or role, with its inline policies, its attachments and a
    /// user's memberships.
    pub(crate) fn entity(kind: EntityKind, name: &str) -> Self {
        Self::hash(kind.as_str(), name)
    }

    /// Returns the slot of a managed policy and its versions, given its name or ARN.
    pub(super) fn policy(name_or_arn: &str) -> Self {
        Self::hash("policy", name_or_arn.rsplit('/').next().unwrap_or_default())
    }

    /// FNV-1a, ignoring case. Collisions only cause cache misses in the same account.
    fn hash(kind: &str, name: &str) -> Self {
        let hash = kind.bytes().chain(name.bytes()).fold(0x811c_9dc5, |hash: u32, byte| {
            (hash ^ u32::from(byte.to_ascii_lowercase())).wrapping_mul(0x0100_0193)
        });
        Self(hash % ENTITY_SLOTS)
    }

    /// Returns the slot of a record, or `None` if no principal is built from it.
    fn of(key: &Key) -> Option<Self> {
        Some(match key {
            Key::User(_, name) | Key::Member(_, _, name) => Self::entity(EntityKind::User, name),
            Key::Group(_, name) => Self::entity(EntityKind::Group, name),
            Key::Role(_, name) => Self::entity(EntityKind::Role, name),
            Key::Inline(_, kind, name, _) | Key::Attachment(_, kind, name, _) => {
                Self::entity(*kind, name)
            }
            Key::Policy(_, name) | Key::PolicyVersion(_, name, _) => Self::policy(name),
            Key::Resource(_, ResourceKind::PasswordPolicy, _) => Self::SETTINGS,
            // Credentials, quarantines and revocations are checked on every request.
            Key::Resource(..)
            | Key::AccessKey(..)
            | Key::ImportedQuarantine(..)
            | Key::Lift(..)
            | Key::Touched(..)
            | Key::SessionRevocation(..) => return None,
            // A kind of record that is added later invalidates everything until it is listed here.
            _ => Self::SETTINGS,
        })
    }
}

fn unique() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// The stamps of one account state.
#[derive(Clone, Debug)]
pub(crate) struct Stamps {
    /// Shared by all states that derive from the same empty state.
    pub(super) origin: u64,
    /// The stamp of the last change to any slot.
    latest: u64,
    slots: CompactMap<Slot, u64>,
    /// `true` once a principal was built from any state with this origin. They all share it.
    is_captured: Arc<AtomicBool>,
}

impl Default for Stamps {
    fn default() -> Self {
        let origin = unique();
        Self { origin, latest: origin, slots: CompactMap::default(), is_captured: Arc::default() }
    }
}

impl Stamps {
    /// Invalidates the principals that depend on the record `key`, in this state only.
    pub(crate) fn invalidate(&mut self, key: &Key) {
        // While the store is loaded, no principal and no other state has this origin.
        if Arc::get_mut(&mut self.is_captured).is_some_and(|captured| !*captured.get_mut()) {
            return;
        }
        if let Some(slot) = Slot::of(key) {
            self.latest = unique();
            self.slots.insert(slot, self.latest);
        }
    }

    fn get(&self, slot: Slot) -> u64 {
        self.slots.get(&slot).copied().unwrap_or(self.origin)
    }

    /// Returns the current stamps of `slots`.
    pub(super) fn capture(&self, slots: &[Slot]) -> Dependencies {
        self.is_captured.store(true, Ordering::Relaxed);
        let stamps = slots.iter().map(|&slot| (slot, self.get(slot))).collect();
        Dependencies { stamps, verified: AtomicU64::new(self.latest) }
    }

    /// Returns `true` if this state has the records that `dependencies` were captured from.
    pub(super) fn satisfy(&self, dependencies: &Dependencies) -> bool {
        if dependencies.verified.load(Ordering::Relaxed) == self.latest {
            return true;
        }
        let is_current = dependencies.stamps.iter().all(|&(slot, stamp)| self.get(slot) == stamp);
        if is_current {
            dependencies.verified.store(self.latest, Ordering::Relaxed);
        }
        is_current
    }
}

/// The slots that a principal was built from, with their stamps at the time.
#[derive(Debug)]
pub(super) struct Dependencies {
    stamps: Box<[(Slot, u64)]>,
    /// The `latest` stamp of some state that satisfies them.
    verified: AtomicU64,
}

impl Dependencies {
    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.stamps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_are_skipped_only_while_nothing_can_depend_on_them() {
        let (key, slots) = (Key::User(1, "ada".into()), [Slot::entity(EntityKind::User, "ada")]);
        let mut loaded = Stamps::default();
        loaded.invalidate(&key);
        assert!(loaded.slots.is_empty());

        // An older view builds a principal only after the change.
        let older = loaded.clone();
        loaded.invalidate(&key);
        assert!(!loaded.satisfy(&older.capture(&slots)));

        // The state that a principal was built from is dropped before the change.
        let mut only = Stamps::default();
        let dependencies = only.clone().capture(&slots);
        only.invalidate(&key);
        assert!(!only.satisfy(&dependencies));
    }
}
