//! Model of a Raft group as a single log with a leader. Consensus is assumed, but its availability
//! limits are modeled.
//!
//! A leader commits and serves `ReadIndex` only while it can reach a majority. A group that stays
//! stuck elects a new leader.

use std::time::Duration;

use bytes::Bytes;
use imbl::OrdMap;
use tidegate_replica::{Dot, Frame, GroupId, NodeId, Origin, Record, Stamp, StateDigest};

/// The records of a Raft group at one position.
pub(crate) type Snapshot = OrdMap<Bytes, Record>;

/// A committed log entry.
#[derive(Clone, Debug)]
pub(crate) struct LogEntry {
    /// Real (not node-local) time.
    pub(crate) committed_at: Duration,
    pub(crate) frame: Frame,
    /// The state after this entry. Empty in scale runs.
    pub(crate) snapshot: Snapshot,
    pub(crate) digest: StateDigest,
}

/// The authoritative log of one Raft group.
#[derive(Debug)]
pub(crate) struct GroupLog {
    pub(crate) group: GroupId,
    pub(crate) voters: Vec<NodeId>,
    pub(crate) leader: NodeId,
    /// When the group became unable to commit.
    pub(crate) stuck_since: Option<Duration>,
    pub(crate) entries: Vec<LogEntry>,
    /// If set, each entry keeps a snapshot of the state.
    keeps_snapshots: bool,
    snapshot: Snapshot,
    digest: StateDigest,
}

/// Returns the origin of a Raft group.
pub(crate) fn origin(group: GroupId) -> Origin {
    Origin::Group { group, generation: 0 }
}

impl GroupLog {
    pub(crate) fn new(group: GroupId, voters: Vec<NodeId>, keeps_snapshots: bool) -> Self {
        Self {
            group,
            leader: voters.first().copied().unwrap_or_default(),
            voters,
            stuck_since: None,
            entries: Vec::new(),
            keeps_snapshots,
            snapshot: Snapshot::new(),
            digest: StateDigest::default(),
        }
    }

    /// Starts the log after the shared base records.
    pub(crate) fn start_at(&mut self, position: u64) {
        let origin = origin(self.group);
        let frame = Frame {
            origin,
            after: 0,
            upto: position,
            records: Vec::new(),
            trace: None,
            proof: None,
        };
        let (time, snapshot, digest) = (Duration::ZERO, Snapshot::new(), StateDigest::default());
        self.entries.push(LogEntry { committed_at: time, frame, snapshot, digest });
    }

    /// Returns the last committed position.
    pub(crate) fn end(&self) -> u64 {
        self.entries.last().map_or(0, |e| e.frame.upto)
    }

    /// Returns the entries committed after `position`.
    pub(crate) fn entries_after(&self, position: u64) -> &[LogEntry] {
        let start = self.entries.partition_point(|e| e.frame.upto <= position);
        self.entries.get(start..).unwrap_or_default()
    }

    /// Returns the entry that ends exactly at `position`.
    pub(crate) fn entry_at(&self, position: u64) -> Option<&LogEntry> {
        let index = self.entries.partition_point(|e| e.frame.upto < position);
        self.entries.get(index).filter(|e| e.frame.upto == position)
    }

    /// Returns the last position committed by `time`.
    pub(crate) fn end_at(&self, time: Duration) -> u64 {
        let count = self.entries.partition_point(|e| e.committed_at <= time);
        count.checked_sub(1).and_then(|last| self.entries.get(last)).map_or(0, |e| e.frame.upto)
    }

    /// Commits `values` after skipping `hole` positions, which model entries that emit no records.
    /// Empty `values` commit a blank entry.
    pub(crate) fn commit(
        &mut self,
        time: Duration,
        hole: u64,
        values: Vec<(Bytes, Option<Bytes>)>,
    ) -> u64 {
        let after = self.end();
        let upto = after + 1 + hole;
        let origin = origin(self.group);
        let record = |(key, value)| Record {
            key,
            value,
            stamp: Stamp { epoch: 0, revision: upto },
            dot: Dot { origin, sequence: upto },
        };
        let records = values.into_iter().map(record).collect();
        self.append(time, upto, records);
        upto
    }

    /// Commits prebuilt records, ending at position `upto`.
    pub(crate) fn append(&mut self, time: Duration, upto: u64, records: Vec<Record>) {
        let (origin, after) = (origin(self.group), self.end());
        for record in &records {
            self.digest.add(record);
            if let Some(old) = self.snapshot.insert(record.key.clone(), record.clone()) {
                self.digest.remove(&old);
            }
        }
        let frame = Frame { origin, after, upto, records, trace: None, proof: None };
        let snapshot = if self.keeps_snapshots { self.snapshot.clone() } else { Snapshot::new() };
        self.entries.push(LogEntry { committed_at: time, frame, snapshot, digest: self.digest });
    }

    /// Returns the latest record for a key.
    pub(crate) fn latest(&self, key: &[u8]) -> Option<&Record> {
        self.snapshot.get(key)
    }
}
