//! Timestamps stored per writer and filtered by the reader's clock.
//!
//! With a single maximum over all writers, one timestamp far in the future would mask every valid
//! one. Merging must give the same result on every node and cannot use the clock, so it keeps each
//! writer's value and readers filter them.

use std::sync::Arc;

use imbl::OrdMap;
use tidegate_replica::{NodeId, lattice::Lattice};

use crate::{record::node_local::CLOCK_SKEW_MAX_MILLIS, state::compact::CompactMap};

/// A value that is ordered by its timestamp.
pub(super) trait Timestamped: Ord {
    /// Returns the timestamp in milliseconds since the Unix epoch, by the writer's clock.
    fn millis(&self) -> u64;

    /// Returns `true` unless the timestamp is further ahead of `now` than the maximum clock skew.
    fn is_reached(&self, now: u64) -> bool {
        self.millis() <= now.saturating_add(CLOCK_SKEW_MAX_MILLIS)
    }
}

/// A node and one of its slots. Separate slots keep a value that readers ignore, such as a future
/// timestamp, from masking the node's valid ones.
type Writer = (NodeId, u8);

/// The latest value of each writer, ordered by writer. Most cells have one or two.
type Cell<T> = Vec<(Writer, Arc<T>)>;

/// Cells keyed by account and name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TimesByWriter<T>(OrdMap<u64, CompactMap<Arc<str>, Cell<T>>>);

fn latest<T: Timestamped>(
    cell: &Cell<T>,
    now: u64,
    is_trusted: impl Fn(NodeId, &T) -> bool,
) -> Option<&Arc<T>> {
    cell.iter()
        .filter(|((node, _), value)| value.is_reached(now) && is_trusted(*node, value))
        .map(|(_, value)| value)
        .max()
}

impl<T: Timestamped> TimesByWriter<T> {
    /// Sets a writer's value in a cell, if `value` is greater than the current one.
    pub(super) fn raise(&mut self, account: u64, name: Arc<str>, writer: Writer, value: Arc<T>) {
        self.0.entry(account).or_default().update(name, |cell| {
            let position = cell.partition_point(|(other, _)| *other < writer);
            match cell.get_mut(position).filter(|(other, _)| *other == writer) {
                Some((_, known)) if *known < value => *known = value,
                Some(_) => {}
                None => {
                    cell.reserve_exact(1);
                    cell.insert(position, (writer, value));
                }
            }
        });
    }

    /// Returns a cell's latest trusted value that is not in the future.
    pub(crate) fn get(
        &self,
        account: u64,
        name: &str,
        now: u64,
        is_trusted: impl Fn(NodeId, &T) -> bool,
    ) -> Option<&Arc<T>> {
        latest(self.0.get(&account)?.get(name)?, now, is_trusted)
    }

    /// Returns the value in one of a node's slots, even if it is in the future.
    pub(super) fn slot(&self, account: u64, name: &str, writer: Writer) -> Option<&Arc<T>> {
        let cell = self.0.get(&account)?.get(name)?;
        cell.iter().find(|(other, _)| *other == writer).map(|(_, value)| value)
    }

    /// Like `get`, for every cell of an account.
    pub(super) fn iter_account(
        &self,
        account: u64,
        now: u64,
        is_trusted: impl Fn(NodeId, &T) -> bool,
    ) -> impl Iterator<Item = (&Arc<str>, &Arc<T>)> {
        let cells = self.0.get(&account).into_iter().flat_map(CompactMap::iter);
        cells.filter_map(move |(name, cell)| Some((name, latest(cell, now, &is_trusted)?)))
    }

    /// Returns the number of an account's cells.
    pub(super) fn count(&self, account: u64) -> usize {
        self.0.get(&account).map_or(0, CompactMap::len)
    }

    pub(super) fn accounts(&self) -> impl Iterator<Item = &u64> {
        self.0.keys()
    }

    /// Merges the values of `other` that are not excluded.
    fn merge_except(&mut self, other: &Self, is_excluded: impl Fn(u64, &str, &T) -> bool) {
        for (account, cells) in &other.0 {
            for (name, cell) in cells.iter() {
                for (writer, value) in
                    cell.iter().filter(|(_, value)| !is_excluded(*account, name, value))
                {
                    self.raise(*account, Arc::clone(name), *writer, Arc::clone(value));
                }
            }
        }
    }

    /// Removes the values that match the predicate.
    pub(super) fn remove_where(&mut self, is_excluded: impl Fn(u64, &str, &T) -> bool) {
        let all = Self(core::mem::take(&mut self.0));
        self.merge_except(&all, is_excluded);
    }
}

impl<T: Timestamped + Clone> Lattice for TimesByWriter<T> {
    fn merge(&mut self, other: &Self) {
        self.merge_except(other, |_, _, _| false);
    }
}
