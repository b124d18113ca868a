//! Disk model. Writes are visible immediately but survive a crash only after a sync.

use std::collections::VecDeque;

use bytes::Bytes;
use tidegate_replica::{Clock, Dot, Frame, GroupId, MergeId, Record};

use super::{
    bug::Bug,
    state::{ModelStore, WriteBatch},
};

/// The action to take once a write is durable.
#[derive(Clone, Debug)]
pub(crate) enum OnDurable {
    /// Complete a merge requested by the state machine.
    Merged {
        id: MergeId,
        publish: bool,
    },
    /// A voter applied log entries. If it `leads`, it pushes the frames.
    Applied {
        frames: Vec<Frame>,
        leads: bool,
    },
    /// The node appended to its local log.
    Appended {
        record: Record,
    },
    Nothing,
}

/// A corrupted row. Overwriting the row clears the corruption.
#[derive(Clone, Debug)]
pub(crate) struct CorruptRow {
    pub(crate) group: GroupId,
    pub(crate) key: Bytes,
    dot: Dot,
}

/// A write that is not durable yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingWrite {
    pub(crate) rows: WriteBatch,
    pub(crate) on_durable: OnDurable,
}

#[derive(Debug)]
pub(crate) struct ModelDisk {
    /// The state visible to the node.
    pub(crate) written: ModelStore,
    /// The state that survives a crash.
    pub(crate) durable: ModelStore,
    /// Unsynced writes, oldest first.
    pub(crate) pending: VecDeque<PendingWrite>,
    /// Number of pending writes covered by the running sync, or 0 if none is running.
    pub(crate) syncing: usize,
    /// Range reads fail.
    pub(crate) unreadable: bool,
    /// Syncs fail for lack of space.
    pub(crate) full: bool,
    /// The next power failure leaves the first lost batch partially written.
    pub(crate) torn: bool,
    corrupt_row: Option<CorruptRow>,
    bug: Bug,
}

impl ModelDisk {
    pub(crate) fn new(bug: Bug, page_records: usize) -> Self {
        Self {
            written: ModelStore::new(bug, page_records),
            durable: ModelStore::new(bug, page_records),
            pending: VecDeque::new(),
            syncing: 0,
            unreadable: false,
            full: false,
            torn: false,
            corrupt_row: None,
            bug,
        }
    }

    /// Writes `rows`. They become durable with the next sync that starts.
    pub(crate) fn write(&mut self, rows: WriteBatch, on_durable: OnDurable) {
        self.written.apply(&rows);
        if self.bug == Bug::ClockFirst && rows.clock.iter().next().is_some() {
            // Split the atomic write so that the clock is persisted before its records.
            let clock = WriteBatch { clock: rows.clock.clone(), ..WriteBatch::default() };
            self.pending.push_back(PendingWrite { rows: clock, on_durable: OnDurable::Nothing });
        }
        self.pending.push_back(PendingWrite { rows, on_durable });
    }

    /// Corrupts the durable row at index `number`, modulo the row count. Returns `false` if there
    /// are no rows.
    pub(crate) fn corrupt_row(&mut self, number: u64) -> bool {
        let all = self.durable.groups.iter();
        let rows = all.flat_map(|(g, rows)| rows.records.iter().map(|(k, r)| (*g, k, r.dot)));
        let count = rows.clone().count().max(1);
        let index = usize::try_from(number).unwrap_or(0) % count;
        self.corrupt_row = rows.clone().nth(index).map(|(group, key, dot)| CorruptRow {
            group,
            key: key.clone(),
            dot,
        });
        if let Some(CorruptRow { group, key, .. }) =
            self.corrupt_row.as_ref().filter(|_| self.bug == Bug::CorruptionServed)
        {
            self.durable.corrupt(*group, key);
            self.written.corrupt(*group, key);
        }
        self.corrupt_row.is_some()
    }

    fn corruption_in(&self, state: &ModelStore) -> Option<&CorruptRow> {
        let is_current = |corrupt_row: &&CorruptRow| {
            state.record(corrupt_row.group, &corrupt_row.key).map(|r| r.dot)
                == Some(corrupt_row.dot)
        };
        self.corrupt_row.as_ref().filter(|_| self.bug != Bug::CorruptionServed).filter(is_current)
    }

    /// Returns the corrupt row if it is visible to the node.
    pub(crate) fn corruption(&self) -> Option<&CorruptRow> {
        self.corruption_in(&self.written)
    }

    /// Returns `true` if the full scan at restart would find a corrupt row.
    pub(crate) fn is_damaged(&self) -> bool {
        self.corruption_in(&self.durable).is_some()
    }

    /// Completes the running sync and returns the writes that it covered.
    pub(crate) fn complete_sync(&mut self) -> Vec<PendingWrite> {
        let synced: Vec<PendingWrite> =
            self.pending.drain(..self.syncing.min(self.pending.len())).collect();
        self.syncing = 0;
        if self.bug != Bug::SkipSync && !self.full {
            for pending in &synced {
                self.durable.apply(&pending.rows);
            }
        }
        synced
    }

    /// Returns the state that the node may use for decisions.
    pub(crate) fn view(&self) -> &ModelStore {
        match self.bug {
            Bug::SkipSync | Bug::PublishBeforeDurable | Bug::FullDiskIgnored => &self.written,
            _ => &self.durable,
        }
    }

    /// Simulates a power failure in which the first `kept` unsynced writes survive. Returns how
    /// many were lost.
    pub(crate) fn lose_unsynced(&mut self, kept: usize) -> usize {
        let lost = self.pending.len().saturating_sub(kept);
        let torn = core::mem::take(&mut self.torn) && self.bug == Bug::TornApplied;
        for (index, mut pending) in self.pending.drain(..).enumerate().take(kept + 1) {
            if index == kept {
                if !torn {
                    break;
                }
                let half = pending.rows.records.len() / 2;
                pending.rows.records.truncate(half);
            }
            self.durable.apply(&pending.rows);
        }
        self.durable = self.durable.reopened();
        self.written = self.durable.clone();
        self.syncing = 0;
        lost
    }

    /// Returns the durable clock, from which a restart resumes.
    pub(crate) fn clock(&self) -> Clock {
        self.durable.clock.clone()
    }
}
