//! A short description of a group's committed log, by which two nodes see if they have the same log.
//!
//! Raft promises one log while a majority keeps its disks. Where operators put older copies in the
//! place of a majority, the group commits other entries under indexes that it has used before. Each
//! such fork begins with an election, so the places where leaders began tell the two logs apart, as
//! Kafka's leader epochs do. Old copies can elect the same node in the same term again: therefore
//! the time of each leader's first command counts, too.

use std::{io, sync::Arc};

use parking_lot::Mutex;
use prost::Message;
use tidegate_replica::GroupId;
use tidegate_store::NodeStore;

use crate::{machine::read_applied, types::LogId};

/// A history keeps this many epochs, two for each leader: less than a kilobyte.
const EPOCHS_MAX: usize = 64;

/// The entries from a leader's election on, or from its first command on.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Epoch {
    /// The log index of the first entry.
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    leader: u64,
    /// The time of the first command, in milliseconds since the Unix epoch; 0 for an election.
    #[prost(uint64, tag = "4")]
    time: u64,
}

/// The last epochs of a committed log, and its end.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct History {
    /// The log index of the last applied entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The oldest epoch stands first.
    #[prost(message, repeated, tag = "2")]
    pub(crate) epochs: Vec<Epoch>,
}

/// The history that a running group has applied.
pub(crate) type SharedHistory = Arc<Mutex<History>>;

impl History {
    /// Reads the history that a store has applied. It is empty where the node has no log.
    ///
    /// # Errors
    /// The store can't be read.
    pub fn read(group: GroupId, store: &NodeStore) -> io::Result<Self> {
        Ok(read_applied(group, store)?.history.unwrap_or_default())
    }

    /// The first log index that the history describes. `None`: it describes nothing.
    pub fn start(&self) -> Option<u64> {
        self.epochs.first().map(|epoch| epoch.start)
    }

    /// The first log index at which two logs have different entries. `None`: one is the beginning
    /// of the other, or the two histories describe no index in common.
    pub fn fork(&self, other: &Self) -> Option<u64> {
        let common = self.start()?.max(other.start()?)..=self.index.min(other.index);
        let alone = |own: &Self, other: &Self| {
            let mut epochs = own.epochs.iter().filter(|epoch| common.contains(&epoch.start));
            epochs.find(|epoch| !other.epochs.contains(epoch)).map(|epoch| epoch.start)
        };
        alone(self, other).into_iter().chain(alone(other, self)).min()
    }

    /// Adds the entry `id`, which follows `last`. `time` is that of its command, if it has one.
    pub(crate) fn push(&mut self, last: Option<&LogId>, id: &LogId, time: Option<u64>) {
        self.index = id.index;
        let is_elected = last.is_none_or(|last| last.leader_id != id.leader_id);
        let is_first = time.is_some() && self.epochs.last().is_some_and(|epoch| epoch.time == 0);
        if !is_elected && !is_first {
            return;
        }
        if self.epochs.len() >= EPOCHS_MAX {
            self.epochs.remove(0);
        }
        let (term, leader) = (id.leader_id.term, id.leader_id.node_id);
        let time = time.map_or(0, |time| time.max(1));
        self.epochs.push(Epoch { start: id.index, term, leader, time });
    }

    /// True if the leader of `term` has the entry `id` where this log has another leader's. A
    /// leader of an earlier term may have such entries: Raft itself deposes it.
    pub(crate) fn contradicts(&self, term: u64, id: &LogId) -> bool {
        let other = |e: &Epoch| (e.term, e.leader) != (id.leader_id.term, id.leader_id.node_id);
        id.index <= self.index
            && self.epochs.last().is_some_and(|last| last.term < term)
            && self.epochs.iter().rfind(|epoch| epoch.start <= id.index).is_some_and(other)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::types::LeaderId;

    /// An entry as its term and the time of its command.
    type Log = Vec<(u64, Option<u64>)>;

    fn history(log: &[(u64, Option<u64>)]) -> History {
        let (mut history, mut last) = (History::default(), None);
        for (index, (term, time)) in (0..).zip(log) {
            let id = LogId::new(LeaderId { term: *term, node_id: 1 }, index);
            history.push(last.as_ref(), &id, *time);
            last = Some(id);
        }
        history
    }

    /// Continues a log: `true` is an election, `false` a command at `time`.
    fn grown(mut log: Log, steps: &[bool], time: u64) -> Log {
        for elects in steps {
            let term = log.last().map_or(0, |(term, _)| *term);
            log.push(if *elects { (term + 1, None) } else { (term, Some(time)) });
        }
        log
    }

    fn steps(most: usize) -> impl Strategy<Value = Vec<bool>> {
        prop::collection::vec(any::<bool>(), 0..most)
    }

    proptest! {
        #[test]
        fn no_beginning_of_a_log_forks_from_it(steps in steps(300), end in 0..300usize) {
            let log = grown(vec![(0, None)], &steps, 1);
            let (whole, part) = (history(&log), history(&log[..end.min(log.len())]));
            prop_assert_eq!((whole.fork(&part), part.fork(&whole)), (None, None));
            prop_assert!(whole.epochs.len() <= EPOCHS_MAX);
        }

        #[test]
        fn a_fork_is_found_at_its_first_entry(both in steps(99), a in steps(20), b in steps(20)) {
            let copied = grown(vec![(0, None)], &both, 1);
            let a = grown(copied.clone(), &a, 2);
            let b = grown(grown(copied, &[true], 3), &b, 3);
            let first = a.iter().zip(&b).position(|(a, b)| a != b).map(|index| index as u64);
            prop_assert_eq!(history(&a).fork(&history(&b)), first);
        }
    }
}
