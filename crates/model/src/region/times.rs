//! Times that nodes wrote, kept by writer and judged by the reader's own clock.
//!
//! One maximum over all writers would swallow every true value once a single node wrote "next year".
//! Merging must come out alike at every node, so it keeps each writer's value, and readers choose.

use std::sync::Arc;

use imbl::OrdMap;
use tidegate_replica::{NodeId, lattice::Lattice};

use super::CLOCK_SKEW_MAX_MILLIS;

/// A value that is ordered by its time.
pub(super) trait Timed: Ord {
    /// Milliseconds since the Unix epoch, by the writer's clock.
    fn millis(&self) -> u64;

    /// True unless it lies farther ahead of `now` than a clock may be off.
    fn has_come(&self, now: u64) -> bool {
        self.millis() <= now.saturating_add(CLOCK_SKEW_MAX_MILLIS)
    }
}

/// The latest value of each writer, ordered by writer. Most cells have one or two.
type Cell<T> = Vec<(NodeId, Arc<T>)>;

/// Cells by account and name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Times<T>(OrdMap<u64, OrdMap<Arc<str>, Cell<T>>>);

fn latest<T: Timed>(
    cell: &Cell<T>,
    now: u64,
    counts: impl Fn(NodeId, &T) -> bool,
) -> Option<&Arc<T>> {
    cell.iter()
        .filter(|(writer, value)| value.has_come(now) && counts(*writer, value))
        .map(|(_, value)| value)
        .max()
}

impl<T: Timed> Times<T> {
    /// Moves one writer's value of a cell up.
    pub(super) fn raise(&mut self, account: u64, name: Arc<str>, writer: NodeId, value: Arc<T>) {
        let cell = self.0.entry(account).or_default().entry(name).or_default();
        let place = cell.partition_point(|(node, _)| *node < writer);
        match cell.get_mut(place).filter(|(node, _)| *node == writer) {
            Some((_, known)) if *known < value => *known = value,
            Some(_) => {}
            None => cell.insert(place, (writer, value)),
        }
    }

    /// The latest value of a cell whose time has come.
    pub(super) fn get(
        &self,
        account: u64,
        name: &str,
        now: u64,
        counts: impl Fn(NodeId, &T) -> bool,
    ) -> Option<&Arc<T>> {
        latest(self.0.get(&account)?.get(name)?, now, counts)
    }

    /// The same of each cell of an account.
    pub(super) fn of(
        &self,
        account: u64,
        now: u64,
        counts: impl Fn(NodeId, &T) -> bool,
    ) -> impl Iterator<Item = (&Arc<str>, &Arc<T>)> {
        let cells = self.0.get(&account).into_iter().flatten();
        cells.filter_map(move |(name, cell)| Some((name, latest(cell, now, &counts)?)))
    }

    pub(super) fn accounts(&self) -> impl Iterator<Item = &u64> {
        self.0.keys()
    }

    /// Takes in those values of `other` that are not `over`.
    fn take(&mut self, other: &Self, over: impl Fn(u64, &str, &T) -> bool) {
        for (account, cells) in &other.0 {
            for (name, cell) in cells {
                for (writer, value) in cell.iter().filter(|(_, value)| !over(*account, name, value))
                {
                    self.raise(*account, Arc::clone(name), *writer, Arc::clone(value));
                }
            }
        }
    }

    /// Drops the values that are `over`.
    pub(super) fn forget(&mut self, over: impl Fn(u64, &str, &T) -> bool) {
        let all = Self(core::mem::take(&mut self.0));
        self.take(&all, over);
    }
}

impl<T: Timed + Clone> Lattice for Times<T> {
    fn merge(&mut self, other: &Self) {
        self.take(other, |_, _, _| false);
    }
}
