//! A two-phase set (2P-Set).

use std::collections::BTreeSet;

use super::Lattice;

/// A set in which a removed member can never be added again.
///
/// Used for quarantines: adding one denies, and removing lifts it. A lift lists the IDs that the
/// caller has seen, so it never affects a newer quarantine. Removed IDs must be kept until every
/// replica that may have the member has seen the removal, which only the set's owner can determine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TwoPhaseSet<T: Ord> {
    present: BTreeSet<T>,
    removed: BTreeSet<T>,
}

impl<T: Ord> Default for TwoPhaseSet<T> {
    fn default() -> Self {
        Self { present: BTreeSet::new(), removed: BTreeSet::new() }
    }
}

impl<T: Ord + Clone> TwoPhaseSet<T> {
    /// Adds a member, unless it was removed before.
    pub fn add(&mut self, member: T) {
        if !self.removed.contains(&member) {
            self.present.insert(member);
        }
    }

    /// Removes members, including ones that have not been added here yet.
    pub fn remove(&mut self, members: impl IntoIterator<Item = T>) {
        for member in members {
            self.present.remove(&member);
            self.removed.insert(member);
        }
    }

    /// Returns true if `member` was added and not removed.
    pub fn contains(&self, member: &T) -> bool {
        self.present.contains(member)
    }

    /// Returns the current members in order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.present.iter()
    }
}

impl<T: Ord + Clone> Lattice for TwoPhaseSet<T> {
    fn merge(&mut self, other: &Self) {
        self.remove(other.removed.iter().cloned());
        for member in &other.present {
            self.add(member.clone());
        }
    }
}
