//! A naive in-memory store that serves as the reference implementation in tests.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    Clock, GroupId, Header, MergeBatch, Origin, RangePage, Record, Records, Replacement,
    StateDigest,
};

/// Records per page. Small, so that a catch-up needs several pages.
const PAGE_RECORDS: usize = 3;

/// A store in which every write is immediately durable.
#[derive(Clone, Default)]
pub(super) struct MemoryStore {
    pub(super) records: BTreeMap<Bytes, Record>,
    pub(super) clock: Clock,
    digests: BTreeMap<GroupId, StateDigest>,
    floors: BTreeMap<Origin, u64>,
}

fn group(record: &Record) -> GroupId {
    record.dot.origin.group().unwrap_or_default()
}

impl MemoryStore {
    /// Writes a record if it is newer than the stored one.
    pub(super) fn write(&mut self, record: &Record) {
        if self.records.get(&record.key).is_some_and(|old| old.stamp >= record.stamp) {
            return;
        }
        let digest = self.digests.entry(group(record)).or_default();
        digest.add(record);
        if let Some(old) = self.records.insert(record.key.clone(), record.clone()) {
            digest.remove(&old);
        }
    }

    /// Applies a batch atomically.
    pub(super) fn merge(&mut self, batch: &MergeBatch) {
        if let Some(Replacement { origin, kept }) = &batch.replaced {
            let kept =
                |key: &Bytes| kept.contains(key) || batch.writes.iter().any(|w| w.key == *key);
            let stale: Vec<Record> = self
                .records
                .values()
                .filter(|r| r.dot.origin == *origin && !kept(&r.key))
                .cloned()
                .collect();
            for record in stale {
                self.records.remove(&record.key);
                self.digests.entry(group(&record)).or_default().remove(&record);
            }
            // Tombstones that were collected here are either collected at the source too, or sent
            // again.
            self.floors.insert(*origin, batch.clock.get(*origin));
        }
        batch.writes.iter().for_each(|record| self.write(record));
        self.clock.join(&batch.clock);
    }

    /// Removes tombstones up to a position.
    pub(super) fn collect(&mut self, origin: Origin, upto: u64) {
        let upto = upto.min(self.clock.get(origin));
        self.records
            .retain(|_, r| r.value.is_some() || r.dot.origin != origin || r.dot.sequence > upto);
        let floor = self.floors.entry(origin).or_default();
        *floor = upto.max(*floor);
    }

    pub(super) fn digest(&self, group: GroupId) -> StateDigest {
        self.digests.get(&group).copied().unwrap_or_default()
    }

    pub(super) fn live(&self) -> BTreeMap<&Bytes, &Record> {
        self.records.iter().filter(|(_, r)| r.value.is_some()).collect()
    }
}

impl Records for MemoryStore {
    fn header(&self, key: &[u8]) -> Option<Header> {
        self.records.get(key).map(|r| Header { stamp: r.stamp, dot: r.dot })
    }

    fn range(&self, origin: Origin, after: u64, _limit_bytes: usize) -> RangePage {
        let is_after = |r: &&Record| r.dot.origin == origin && r.dot.sequence > after;
        let mut all: Vec<_> = self.records.values().filter(is_after).cloned().collect();
        all.sort_by_key(|r| r.dot.sequence);
        let more = all.len() > PAGE_RECORDS;
        all.truncate(PAGE_RECORDS);
        let (last, end) = (all.last().map_or(after, |r| r.dot.sequence), self.clock.get(origin));
        RangePage { records: all, upto: if more { last } else { last.max(end) }, more, end }
    }

    fn floor(&self, origin: Origin) -> u64 {
        self.floors.get(&origin).copied().unwrap_or(0)
    }
}
