//! In-memory model of a node's store: records by Raft group, with a dot index, clock, collection
//! floors and digests.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

use bytes::Bytes;
use tidegate_replica::{
    Clock, Dot, GroupId, Header, Origin, RangePage, Record, Records, Replacement, StateDigest,
};

use super::{base::Base, bug::Bug};

/// Records per page, small so that a catch-up takes several pulls. Scale runs use larger pages.
pub(crate) const PAGE_RECORDS: usize = 3;

/// Changes that are written atomically.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteBatch {
    pub(crate) records: Vec<Record>,
    /// Records to store but hide from decisions.
    pub(crate) poisoned: Vec<Dot>,
    pub(crate) clock: Clock,
    /// Set if this batch completes a full state transfer, which removes the origin's other records.
    pub(crate) replaced: Option<Replacement>,
    /// Positions up to which tombstones are garbage collected.
    pub(crate) collect: Vec<(Origin, u64)>,
}

/// The records of one Raft group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GroupRows {
    pub(crate) records: BTreeMap<Bytes, Record>,
    index: BTreeMap<(Origin, u64), Vec<Bytes>>,
    digest: StateDigest,
}

/// A snapshot of all of a node's records.
#[derive(Clone, Debug)]
pub(crate) struct ModelStore {
    pub(crate) groups: BTreeMap<GroupId, GroupRows>,
    pub(crate) clock: Clock,
    pub(crate) poisoned: BTreeSet<Dot>,
    /// Shared read-only records beneath `groups`. Empty except in scale runs.
    base: Base,
    floors: BTreeMap<Origin, u64>,
    page_records: usize,
    /// `(hashes, input bytes)` computed for digests.
    pub(crate) hashed: (u64, u64),
    bug: Bug,
}

/// Pseudo group ID for node-local log records, which are excluded from digests.
pub(crate) const LOCAL_LOGS: GroupId = GroupId(u8::MAX as u32);

fn group_of(origin: Origin) -> GroupId {
    origin.group().unwrap_or(LOCAL_LOGS)
}

impl ModelStore {
    pub(crate) fn new(bug: Bug, page_records: usize) -> Self {
        Self {
            groups: BTreeMap::new(),
            clock: Clock::default(),
            poisoned: BTreeSet::new(),
            base: Base::new(),
            floors: BTreeMap::new(),
            page_records,
            hashed: (0, 0),
            bug,
        }
    }

    /// Initializes the store from the shared base records.
    pub(crate) fn load_base(&mut self, base: &Base) {
        for (group, rows) in base {
            self.groups.entry(*group).or_default().digest = rows.digest;
            self.clock.advance(super::group_log::origin(*group), super::base::POSITION);
        }
        self.base = base.clone();
    }

    /// Returns the record for a key, including tombstones and poison records.
    pub(crate) fn record(&self, group: GroupId, key: &[u8]) -> Option<&Record> {
        let own = self.groups.get(&group).and_then(|g| g.records.get(key));
        own.or_else(|| self.base.get(&group)?.get(key))
    }

    /// Returns the record for a key if it is live and not poison.
    pub(crate) fn visible_record(&self, group: GroupId, key: &[u8]) -> Option<&Record> {
        let is_visible = |r: &&Record| {
            r.value.is_some() && (self.bug == Bug::PoisonServed || !self.poisoned.contains(&r.dot))
        };
        self.record(group, key).filter(is_visible)
    }

    pub(crate) fn digest(&self, group: GroupId) -> StateDigest {
        self.groups.get(&group).map_or_default(|g| g.digest)
    }

    /// Returns the digest of each Raft group that has a position in `clock`.
    pub(crate) fn digests(&self, clock: &Clock) -> Vec<(GroupId, [u8; 32])> {
        let groups = clock.iter().filter_map(|(origin, _)| origin.group());
        groups.map(|g| (g, self.digest(g).to_bytes())).collect()
    }

    fn count_hash(&mut self, record: &Record) {
        if record.value.is_some() {
            self.hashed.0 += 1;
            self.hashed.1 += record.size() as u64;
        }
    }

    fn remove(&mut self, group: GroupId, key: &Bytes) -> Option<Record> {
        let rows = self.groups.get_mut(&group)?;
        let Some(old) = rows.records.remove(key) else {
            // A base record cannot be removed. It leaves the digest and is shadowed by the new
            // record.
            let old = self.base.get(&group)?.get(key)?.clone();
            rows.digest.remove(&old);
            self.count_hash(&old);
            return Some(old);
        };
        let index_key = (old.dot.origin, old.dot.sequence);
        if let Some(keys) = rows.index.get_mut(&index_key) {
            keys.retain(|k| k != key);
            if keys.is_empty() {
                rows.index.remove(&index_key);
            }
        }
        if self.bug != Bug::DigestNotUpdated {
            rows.digest.remove(&old);
        }
        self.poisoned.remove(&old.dot);
        self.count_hash(&old);
        Some(old)
    }

    /// Writes a record if it is newer than the stored one.
    pub(crate) fn write(&mut self, record: &Record) {
        let group = group_of(record.dot.origin);
        let current = self.record(group, &record.key).map(|old| old.stamp);
        if current.is_some_and(|current| current >= record.stamp) {
            return;
        }
        self.remove(group, &record.key);
        if self.bug == Bug::ForgetTombstone && record.value.is_none() {
            return;
        }
        self.count_hash(record);
        let rows = self.groups.entry(group).or_default();
        rows.digest.add(record);
        rows.records.insert(record.key.clone(), record.clone());
        let index_key = (record.dot.origin, record.dot.sequence);
        rows.index.entry(index_key).or_default().push(record.key.clone());
    }

    /// Applies a batch atomically.
    pub(crate) fn apply(&mut self, rows: &WriteBatch) {
        if let Some(Replacement { origin, kept }) = &rows.replaced
            && self.bug != Bug::OldStateKept
        {
            let kept: BTreeSet<&Bytes> = rows.records.iter().map(|r| &r.key).chain(kept).collect();
            let group = group_of(*origin);
            let all = self.groups.get(&group).map(|g| &g.records).into_iter().flatten();
            let obsolete: Vec<Bytes> = all
                .filter(|(key, r)| r.dot.origin == *origin && !kept.contains(key))
                .map(|(key, _)| key.clone())
                .collect();
            for key in obsolete {
                self.remove(group, &key);
            }
            // Tombstones collected here were either collected at the source too or are resent.
            self.raise_floor(*origin, rows.clock.get(*origin));
        }
        for record in &rows.records {
            self.write(record);
        }
        let poisoned = rows.poisoned.iter().copied();
        self.poisoned.extend(poisoned);
        self.clock.join(&rows.clock);
        for (origin, upto) in &rows.collect {
            self.collect(*origin, *upto);
        }
    }

    fn raise_floor(&mut self, origin: Origin, to: u64) {
        if self.bug != Bug::CollectWithoutFloor {
            let floor = self.floors.entry(origin).or_default();
            *floor = to.max(*floor);
        }
    }

    /// Removes tombstones up to a position.
    fn collect(&mut self, origin: Origin, upto: u64) {
        let upto = upto.min(self.clock.get(origin));
        let group = group_of(origin);
        let all = self.groups.get(&group).map(|g| &g.records).into_iter().flatten();
        let is_collectable =
            |r: &Record| r.value.is_none() && r.dot.origin == origin && r.dot.sequence <= upto;
        let tombstones: Vec<Bytes> =
            all.filter(|(_, r)| is_collectable(r)).map(|(key, _)| key.clone()).collect();
        for key in tombstones {
            self.remove(group, &key);
        }
        self.raise_floor(origin, upto);
    }

    /// Silently corrupts a row.
    pub(crate) fn corrupt(&mut self, group: GroupId, key: &Bytes) {
        if let Some(record) = self.groups.get_mut(&group).and_then(|g| g.records.get_mut(key)) {
            record.value = Some("corrupt".into());
        }
    }

    /// Returns the state that a restart would load.
    pub(crate) fn reopened(&self) -> Self {
        let mut state = self.clone();
        if self.bug == Bug::FloorForgotten {
            state.floors.clear();
        }
        state
    }

    /// Iterates over the live records of a Raft group.
    pub(crate) fn live(&self, group: GroupId) -> impl Iterator<Item = &Record> {
        let rows = self.groups.get(&group).map(|g| g.records.values()).into_iter().flatten();
        rows.filter(|r| r.value.is_some())
    }
}

impl Records for ModelStore {
    fn header(&self, key: &[u8]) -> Option<Header> {
        // The first byte of a key is its Raft group.
        let group = GroupId(u32::from(*key.first()?));
        self.record(group, key).map(|r| Header { stamp: r.stamp, dot: r.dot })
    }

    fn range(&self, origin: Origin, after: u64, _limit_bytes: usize) -> RangePage {
        let clock = self.clock.get(origin);
        let end = if self.bug == Bug::CutAtDurable { 0 } else { clock };
        let mut page = RangePage { upto: after, end, ..RangePage::default() };
        if let Some(rows) = self.groups.get(&group_of(origin)) {
            for ((_, sequence), keys) in rows.index.range((origin, after + 1)..=(origin, u64::MAX))
            {
                if page.records.len() >= self.page_records {
                    page.more = true;
                    break;
                }
                page.upto = *sequence;
                page.records.extend(keys.iter().filter_map(|k| rows.records.get(k)).cloned());
            }
        }
        if !page.more {
            page.upto = page.upto.max(clock);
        }
        page
    }

    fn floor(&self, origin: Origin) -> u64 {
        self.floors.get(&origin).copied().unwrap_or(0)
    }
}

/// A store with one corrupt row, whose checksum fails on read.
#[derive(Debug)]
pub(crate) struct CorruptStore<'a> {
    pub(crate) state: &'a ModelStore,
    pub(crate) key: &'a Bytes,
    /// Set when the corrupt row is read.
    pub(crate) found: &'a Cell<bool>,
}

impl Records for CorruptStore<'_> {
    fn header(&self, key: &[u8]) -> Option<Header> {
        if self.key == key {
            self.found.set(true);
            return None;
        }
        self.state.header(key)
    }

    fn range(&self, origin: Origin, after: u64, limit_bytes: usize) -> RangePage {
        let page = self.state.range(origin, after, limit_bytes);
        if page.records.iter().any(|r| r.key == self.key) {
            self.found.set(true);
            return RangePage { upto: after, more: true, ..RangePage::default() };
        }
        page
    }

    fn floor(&self, origin: Origin) -> u64 {
        self.state.floor(origin)
    }
}

/// A store whose range reads fail.
#[derive(Debug)]
pub(crate) struct UnreadableStore<'a>(pub(crate) &'a ModelStore);

impl Records for UnreadableStore<'_> {
    fn header(&self, key: &[u8]) -> Option<Header> {
        self.0.header(key)
    }

    fn range(&self, _origin: Origin, after: u64, _limit_bytes: usize) -> RangePage {
        RangePage { upto: after, more: true, ..RangePage::default() }
    }

    fn floor(&self, origin: Origin) -> u64 {
        self.0.floor(origin)
    }
}
