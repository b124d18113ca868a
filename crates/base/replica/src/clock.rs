//! Version vectors, which track how much of each origin's writes a node has received.

use core::cmp::Reverse;

use crate::{Dot, GroupId, Origin, lattice::Lattice};

/// The number of incarnations per node that a clock keeps. A node that loses its store starts a new
/// incarnation, but writes from the old one may still be in flight, so it is not dropped at once.
pub const INCARNATIONS_MAX: usize = 4;

/// A version vector: for each origin, the sequence up to which there are no gaps. Clocks form a
/// lattice under [`Clock::join`].
///
/// Every node keeps a clock for every peer, so the representation is compact: nonzero positions,
/// sorted by origin, without spare capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clock(Vec<(Origin, u64)>);

impl Clock {
    fn search(&self, origin: Origin) -> Result<usize, usize> {
        self.0.binary_search_by_key(&origin, |(origin, _)| *origin)
    }

    /// Returns the position of `origin`, or 0 if it is absent.
    pub fn get(&self, origin: Origin) -> u64 {
        self.search(origin)
            .ok()
            .and_then(|index| self.0.get(index))
            .map_or(0, |(_, sequence)| *sequence)
    }

    /// Returns true if the clock includes `dot`.
    pub fn covers(&self, dot: Dot) -> bool {
        self.get(dot.origin) >= dot.sequence
    }

    /// Returns true if the clock includes everything in `other`.
    pub fn covers_clock(&self, other: &Self) -> bool {
        other.iter().all(|(origin, sequence)| self.get(origin) >= sequence)
    }

    /// Advances `origin` to `sequence`, unless it is already further.
    pub fn advance(&mut self, origin: Origin, sequence: u64) {
        match self.search(origin) {
            Ok(index) => {
                if let Some((_, current)) = self.0.get_mut(index) {
                    *current = sequence.max(*current);
                }
            }
            Err(index) if sequence > 0 => {
                self.0.reserve_exact(1);
                self.0.insert(index, (origin, sequence));
            }
            Err(_) => {}
        }
    }

    /// Advances to the least upper bound of both clocks.
    pub fn join(&mut self, other: &Self) {
        if other.0.iter().any(|(origin, _)| self.search(*origin).is_err()) {
            *self = self.iter().chain(other.iter()).collect();
            return;
        }
        for (origin, sequence) in &other.0 {
            self.advance(*origin, *sequence);
        }
    }

    /// Returns all positions, ordered by origin.
    pub fn iter(&self) -> impl Iterator<Item = (Origin, u64)> {
        self.0.iter().copied()
    }

    /// Returns the positions of Raft groups, which sort before the node-local ones.
    pub(crate) fn group_positions(&self) -> &[(Origin, u64)] {
        let end = self.0.partition_point(|(origin, _)| origin.group().is_some());
        self.0.get(..end).unwrap_or_default()
    }

    /// Returns a copy without the node-local positions.
    pub(crate) fn of_groups(&self) -> Self {
        Self(self.group_positions().to_vec())
    }

    /// Returns true if the clock has no positions.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the origins for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(Origin) -> bool) {
        self.0.retain(|(origin, _)| keep(*origin));
        self.0.shrink_to_fit();
    }

    /// Returns true if the clock has [`INCARNATIONS_MAX`] later incarnations of the origin's node.
    pub fn supersedes(&self, origin: Origin) -> bool {
        let Some(node) = origin.node() else { return false };
        let later = self.0.partition_point(|(other, _)| *other <= origin);
        self.0
            .get(later + INCARNATIONS_MAX - 1)
            .is_some_and(|(other, _)| other.node() == Some(node))
    }

    /// Drops the incarnations that it [supersedes](Self::supersedes).
    pub fn trim(&mut self) {
        if self.iter().any(|(origin, _)| self.supersedes(origin)) {
            *self = self.iter().filter(|(origin, _)| !self.supersedes(*origin)).collect();
        }
    }

    /// Removes the positions that `other` covers.
    pub(crate) fn retain_ahead_of(&mut self, other: &Self) {
        self.0.retain(|(origin, sequence)| *sequence > other.get(*origin));
        self.0.shrink_to_fit();
    }

    /// Returns the position of a group's newest generation.
    pub fn latest_of_group(&self, group: GroupId) -> Option<(Origin, u64)> {
        let last = Origin::Group { group, generation: u32::MAX };
        let end = self.0.partition_point(|(origin, _)| *origin <= last);
        let newest = self.0.get(end.checked_sub(1)?).copied();
        newest.filter(|(origin, _)| origin.group() == Some(group))
    }
}

impl Lattice for Clock {
    fn merge(&mut self, other: &Self) {
        self.join(other);
    }
}

impl FromIterator<(Origin, u64)> for Clock {
    fn from_iter<I: IntoIterator<Item = (Origin, u64)>>(positions: I) -> Self {
        let mut all: Vec<_> = positions.into_iter().filter(|(_, sequence)| *sequence > 0).collect();
        all.sort_unstable_by_key(|(origin, sequence)| (*origin, Reverse(*sequence)));
        all.dedup_by_key(|(origin, _)| *origin);
        all.shrink_to_fit();
        Self(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(group: u32, generation: u32) -> Origin {
        Origin::Group { group: GroupId(group), generation }
    }

    #[test]
    fn positions_only_advance() {
        let mut clock = Clock::from_iter([(origin(1, 0), 5)]);
        clock.advance(origin(1, 0), 3);
        assert_eq!(clock.get(origin(1, 0)), 5);
        assert!(clock.covers(Dot { origin: origin(1, 0), sequence: 5 }));
        assert!(!clock.covers(Dot { origin: origin(1, 0), sequence: 6 }));
        assert!(
            !clock.covers(Dot { origin: origin(1, 1), sequence: 1 }),
            "each generation is a separate origin"
        );
    }

    #[test]
    fn clocks_are_partially_ordered() {
        let (a, b) = (Clock::from_iter([(origin(1, 0), 5)]), Clock::from_iter([(origin(2, 0), 5)]));
        assert!(!a.covers_clock(&b) && !b.covers_clock(&a));
        let mut both = a.clone();
        both.join(&b);
        assert!(both.covers_clock(&a) && both.covers_clock(&b) && !a.covers_clock(&both));
        assert!(a.covers_clock(&Clock::default()));
    }

    #[test]
    fn latest_of_group_picks_newest_generation() {
        let clock = Clock::from_iter([(origin(1, 0), 900), (origin(1, 2), 3), (origin(2, 0), 7)]);
        assert_eq!(clock.latest_of_group(GroupId(1)), Some((origin(1, 2), 3)));
        assert_eq!(clock.latest_of_group(GroupId(3)), None);
    }
}
