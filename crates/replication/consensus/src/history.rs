//! Compact summary of a committed Raft log, used to detect forks between nodes.
//!
//! Raft guarantees a single log only while a majority keeps its disks. If operators restore a
//! majority from older copies, the Raft group commits different entries at indexes it has already
//! used. Every such fork starts with an election, so the indexes at which leaders took over
//! distinguish the two logs, like Kafka's leader epochs. Restored nodes can elect the same node in
//! the same term again, so the time of each leader's first command is recorded too.

use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message;

use crate::types::LogId;

/// Maximum number of epochs in a history (two per leader, under a kilobyte in total).
const EPOCHS_MAX: usize = 64;

/// A run of entries that starts at a leader's election or at its first command.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Epoch {
    /// The position of the first entry.
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    leader: u64,
    /// The time of the first command, in milliseconds since the Unix epoch; 0 for an election.
    #[prost(uint64, tag = "4")]
    time: u64,
    /// `start` minus the log index of the first entry.
    #[prost(uint64, tag = "5")]
    offset: u64,
}

/// The most recent epochs of a committed log, and its last position.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct History {
    /// The position of the last applied command.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Oldest first.
    #[prost(message, repeated, tag = "2")]
    pub(crate) epochs: Vec<Epoch>,
    /// The last position minus the last log index: the number of commands so far that shared an
    /// entry with an earlier one.
    #[prost(uint64, tag = "3")]
    pub(crate) offset: u64,
}

/// The applied history of a running Raft group.
pub(crate) type SharedHistory = Arc<Mutex<History>>;

impl History {
    /// Returns the first position that the history covers, or `None` if it is empty.
    pub fn start(&self) -> Option<u64> {
        self.epochs.first().map(|epoch| epoch.start)
    }

    /// Returns the first position at which the two logs differ, or `None` if one is a prefix of the
    /// other or the histories do not overlap.
    pub fn fork(&self, other: &Self) -> Option<u64> {
        let common = self.start()?.max(other.start()?)..=self.index.min(other.index);
        let first_unshared = |own: &Self, other: &Self| {
            let mut epochs = own.epochs.iter().filter(|epoch| common.contains(&epoch.start));
            epochs.find(|epoch| !other.epochs.contains(epoch)).map(|epoch| epoch.start)
        };
        first_unshared(self, other).into_iter().chain(first_unshared(other, self)).min()
    }

    /// Returns the log index of the last applied entry.
    pub(crate) fn log_index(&self) -> u64 {
        self.index.saturating_sub(self.offset)
    }

    /// Returns the position of the next entry's first command, given its log index.
    pub(crate) fn position(&self, log_index: u64) -> u64 {
        log_index.saturating_add(self.offset)
    }

    /// Appends the entry `id`, which follows `last` and occupies `positions` positions. `time` is
    /// `Some` if the entry contains commands.
    pub(crate) fn push(
        &mut self,
        last: Option<&LogId>,
        id: &LogId,
        positions: usize,
        time: Option<u64>,
    ) {
        let (start, offset) = (self.position(id.index), self.offset);
        self.offset = offset.saturating_add(positions.saturating_sub(1) as u64);
        self.index = self.position(id.index);
        let is_new_leader = last.is_none_or(|last| last.leader_id != id.leader_id);
        let is_first_command =
            time.is_some() && self.epochs.last().is_some_and(|epoch| epoch.time == 0);
        if !is_new_leader && !is_first_command {
            return;
        }
        if self.epochs.len() >= EPOCHS_MAX {
            self.epochs.remove(0);
        }
        let (term, leader) = (id.leader_id.term, id.leader_id.node_id);
        let time = time.map_or(0, |time| time.max(1));
        self.epochs.push(Epoch { start, term, leader, time, offset });
    }

    /// Returns true if `id`, sent by the leader of `term`, conflicts with a committed entry. Stale
    /// leaders are exempt, because Raft deposes them.
    pub(crate) fn contradicts(&self, term: u64, id: &LogId) -> bool {
        let differs = |e: &Epoch| (e.term, e.leader) != (id.leader_id.term, id.leader_id.node_id);
        let has_started = |epoch: &&Epoch| epoch.start.saturating_sub(epoch.offset) <= id.index;
        id.index <= self.log_index()
            && self.epochs.last().is_some_and(|last| last.term < term)
            && self.epochs.iter().rfind(has_started).is_some_and(differs)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::types::LeaderId;

    /// The term and command time of each entry.
    type Log = Vec<(u64, Option<u64>)>;

    fn history(log: &[(u64, Option<u64>)]) -> History {
        let (mut history, mut last) = (History::default(), None);
        for (index, (term, time)) in (0..).zip(log) {
            let id = LogId::new(LeaderId { term: *term, node_id: 1 }, index);
            history.push(last.as_ref(), &id, 1, *time);
            last = Some(id);
        }
        history
    }

    /// Extends a log. A `true` step is an election and a `false` step is a command at `time`.
    fn extend(mut log: Log, steps: &[bool], time: u64) -> Log {
        for elects in steps {
            let term = log.last().map_or(0, |(term, _)| *term);
            log.push(if *elects { (term + 1, None) } else { (term, Some(time)) });
        }
        log
    }

    fn steps(max_len: usize) -> impl Strategy<Value = Vec<bool>> {
        prop::collection::vec(any::<bool>(), 0..max_len)
    }

    #[test]
    fn counts_positions_but_compares_log_indexes() {
        let id = |term, index| LogId::new(LeaderId { term, node_id: 1 }, index);
        let mut history = History::default();
        history.push(None, &id(1, 0), 1, None);
        history.push(Some(&id(1, 0)), &id(1, 1), 10, Some(5));
        history.push(Some(&id(1, 1)), &id(2, 2), 1, None);
        assert_eq!((history.index, history.log_index()), (11, 2));
        assert!(history.contradicts(3, &id(1, 2)));
        for consistent in [id(1, 1), id(2, 2), id(3, 3)] {
            assert!(!history.contradicts(3, &consistent), "{consistent}");
        }
    }

    proptest! {
        #[test]
        fn prefix_is_not_a_fork(steps in steps(300), end in 0..300usize) {
            let log = extend(vec![(0, None)], &steps, 1);
            let (whole, part) = (history(&log), history(&log[..end.min(log.len())]));
            prop_assert_eq!((whole.fork(&part), part.fork(&whole)), (None, None));
            prop_assert!(whole.epochs.len() <= EPOCHS_MAX);
        }

        #[test]
        fn finds_first_index_of_fork(shared in steps(99), a in steps(20), b in steps(20)) {
            let copied = extend(vec![(0, None)], &shared, 1);
            let a = extend(copied.clone(), &a, 2);
            let b = extend(extend(copied, &[true], 3), &b, 3);
            let first = a.iter().zip(&b).position(|(a, b)| a != b).map(|index| index as u64);
            prop_assert_eq!(history(&a).fork(&history(&b)), first);
        }
    }
}
