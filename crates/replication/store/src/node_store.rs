//! A node's durable state: records with their index and clock, and the rows of its Raft groups.

use core::ops::Bound;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use tidegate_replica::{
    Clock, Dot, GroupId, Header, Origin, RangePage, Record, Records, Replacement,
    lattice::{Lattice, LwwRecord},
};

use crate::{Batch, Committer, Engine, Rows, StoreError, Tree, keys, rows};

/// The format of the rows. It has not changed since version 0.1.
pub(crate) const FORMAT: u32 = crate::format::FIRST_FORMAT;
/// Rows per scan step.
const SCAN_STEP: usize = 1_024;
/// Per-record overhead in a message, in bytes.
const RECORD_OVERHEAD: usize = 64;
/// The prefix of the rows in [`Tree::Store`] that [`NodeStore::retain`] writes.
const RETAINED_PREFIX: &[u8] = b"retained/";

/// A row of an origin's index.
struct IndexRow {
    sequence: u64,
    key: Bytes,
    /// The key of the index row itself.
    row: Bytes,
}

/// A record that a batch writes, and the record that it replaces.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordChange {
    pub old: Option<Record>,
    pub new: Record,
}

/// Adds a record to the index and, if it is a tombstone, to the tombstone index.
fn put_index(batch: &mut Batch, record: &Record) {
    let row = keys::index(record.dot.origin, record.dot.sequence, &record.key);
    if record.value.is_none() {
        batch.put(Tree::Tombstone, row.clone(), Bytes::new());
    }
    batch.put(Tree::Index, row, Bytes::new());
}

/// Removes a record from the index and the tombstone index.
fn delete_index(batch: &mut Batch, record: &Record) {
    let row = keys::index(record.dot.origin, record.dot.sequence, &record.key);
    if record.value.is_none() {
        batch.delete(Tree::Tombstone, row.clone());
    }
    batch.delete(Tree::Index, row);
}

/// The durable state of one node.
#[derive(Clone, Debug)]
pub struct NodeStore {
    engine: Arc<dyn Engine>,
    committer: Committer,
}

impl NodeStore {
    /// Opens the store, initializing it if the engine is empty.
    ///
    /// # Errors
    ///
    /// Fails if the store has another format or the engine fails.
    pub fn open(engine: Arc<dyn Engine>, committer: Committer) -> Result<Self, StoreError> {
        match engine.get(Tree::Store, b"format")? {
            None => {
                engine.apply(&Batch::of(Tree::Store, "format", FORMAT.to_be_bytes().to_vec()))?;
                engine.sync()?;
            }
            Some(found) => match <[u8; 4]>::try_from(&*found).map_or(0, u32::from_be_bytes) {
                FORMAT => {}
                found => return Err(StoreError::Format { found, expected: FORMAT }),
            },
        }
        Ok(Self { engine, committer })
    }

    /// Returns the underlying engine.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    /// Returns the committer that makes batches durable.
    pub fn committer(&self) -> &Committer {
        &self.committer
    }

    /// Reads a value from the store's metadata.
    pub fn metadata(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.engine.get(Tree::Store, name.as_bytes())
    }

    /// Reads a row that must have `N` bytes, such as a big-endian integer.
    ///
    /// # Errors
    ///
    /// A row of another length is [`StoreError::Corrupt`].
    pub fn get_array<const N: usize>(
        &self,
        tree: Tree,
        key: &[u8],
    ) -> Result<Option<[u8; N]>, StoreError> {
        let corrupt =
            |_| StoreError::Corrupt(format!("invalid {tree:?} row {}", key.escape_ascii()));
        self.engine
            .get(tree, key)?
            .map(|row| <[u8; N]>::try_from(&*row).map_err(corrupt))
            .transpose()
    }

    /// Returns the row in [`Tree::Meta`] with the given name, for each Raft group that has one.
    pub fn group_rows(&self, name: &[u8]) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let rows = self.engine.scan(Tree::Meta, Bound::Unbounded, Bound::Unbounded, usize::MAX)?;
        let select = |(key, row): (Bytes, Bytes)| {
            let (group, rest) = key.split_first_chunk()?;
            (rest == name).then(|| (GroupId(u32::from_be_bytes(*group)), row))
        };
        Ok(rows.into_iter().filter_map(select).collect())
    }

    /// Applies a batch, even if the disk is full. The batch is then in the store, and only the
    /// flush to disk is delayed.
    pub fn apply_buffered(&self, batch: &Batch) -> Result<(), StoreError> {
        match self.engine.apply(batch) {
            Err(StoreError::Full { .. }) => Ok(()),
            applied => applied,
        }
    }

    /// Returns the merged position of every origin.
    pub fn clock(&self) -> Result<Clock, StoreError> {
        let rows = self.engine.scan(Tree::Clock, Bound::Unbounded, Bound::Unbounded, usize::MAX)?;
        rows.into_iter()
            .map(|(key, row)| {
                let sequence = <[u8; 8]>::try_from(&*row).ok().map(u64::from_be_bytes);
                let position = Origin::from_bytes(&key).zip(sequence);
                position.ok_or_else(|| StoreError::Corrupt("invalid clock row".to_owned()))
            })
            .collect()
    }

    /// Returns the stored record for a key.
    pub fn record(&self, key: &[u8]) -> Result<Option<Record>, StoreError> {
        let row = self.engine.get(Tree::Record, key)?;
        row.map(|row| rows::read(Bytes::copy_from_slice(key), &row)).transpose()
    }

    /// Returns up to `limit` records whose keys start with `prefix` and are greater than `after`,
    /// in key order.
    pub fn records_with_prefix(
        &self,
        prefix: &[u8],
        after: &[u8],
        limit: usize,
    ) -> Result<Vec<Record>, StoreError> {
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let end = keys::end_of_prefix(prefix);
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let rows = self.engine.scan(Tree::Record, from, to, limit)?;
        rows.into_iter().map(|(key, row)| rows::read(key, &row)).collect()
    }

    /// Calls `visit` with every stored record in key order. Stops with an error at the first
    /// corrupt one.
    pub fn for_each_record(&self, mut visit: impl FnMut(Record)) -> Result<(), StoreError> {
        for page in self.pages(Tree::Record, &[]) {
            for (key, row) in page? {
                visit(rows::read(key, &row)?);
            }
        }
        Ok(())
    }

    /// Returns the rows whose keys start with `prefix`, in key order and in pages of bounded
    /// length. The iterator ends after an error.
    pub fn pages(
        &self,
        tree: Tree,
        prefix: &[u8],
    ) -> impl Iterator<Item = Result<Rows, StoreError>> {
        let end = keys::end_of_prefix(prefix);
        let mut next = Some(Bound::Included(Bytes::copy_from_slice(prefix)));
        core::iter::from_fn(move || {
            let from = next.take()?;
            let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let page = self.engine.scan(tree, from.as_ref().map(|key| &**key), to, SCAN_STEP);
            if let Ok(rows) = &page {
                next = Some(Bound::Excluded(rows.last()?.0.clone()));
            }
            Some(page)
        })
    }

    /// Builds a batch that stores the `records` that are newer than the stored ones and updates the
    /// index and clock. Also returns the resulting changes.
    ///
    /// `replaced` marks the end of a full state transfer. The origin's other records are then
    /// deleted, and reported as tombstones so that views drop them too.
    pub fn merge(
        &self,
        records: &[Record],
        clock: &Clock,
        replaced: Option<&Replacement>,
    ) -> Result<(Batch, Vec<RecordChange>), StoreError> {
        let mut batch = Batch::default();
        let mut changes: BTreeMap<Bytes, RecordChange> = BTreeMap::new();
        let mut removed = Vec::new();
        if let Some(Replacement { origin, kept }) = replaced {
            let mut retained: BTreeSet<&Bytes> = kept.iter().collect();
            for record in records {
                // A sender that could not verify a key's last deletion still has the one before.
                let is_outdated_tombstone = record.value.is_none()
                    && self.record(&record.key)?.is_some_and(|local| local.stamp > record.stamp);
                if !is_outdated_tombstone {
                    retained.insert(&record.key);
                }
            }
            let upto = clock.get(*origin);
            removed = self.drop_origin(*origin, &retained, &mut batch)?;
            for change in &mut removed {
                change.new.dot.sequence = upto;
            }
            // Tombstones that the sender has collected are now missing here too.
            self.raise_floor(*origin, upto, &mut batch)?;
        }
        for record in records {
            let old = match changes.get(&record.key) {
                Some(change) => Some(change.new.clone()),
                None => self.record(&record.key)?,
            };
            // Skip records that do not change the lattice join.
            let current = old.as_ref().map(|r| LwwRecord::new(r.value.clone(), r.stamp));
            let arrived = LwwRecord::new(record.value.clone(), record.stamp);
            if current.is_some_and(|current| {
                let mut joined = current.clone();
                joined.merge(&arrived);
                joined == current
            }) {
                continue;
            }
            if let Some(old) = &old {
                delete_index(&mut batch, old);
            }
            batch.put(Tree::Record, record.key.clone(), rows::write(record));
            put_index(&mut batch, record);
            let change = changes.entry(record.key.clone());
            change
                .and_modify(|c| c.new = record.clone())
                .or_insert(RecordChange { old, new: record.clone() });
        }
        for (origin, sequence) in clock.iter() {
            // The clock never moves backward, even if old records are merged again.
            if self.position(origin)? >= sequence {
                continue;
            }
            let key = Bytes::copy_from_slice(&origin.to_bytes());
            batch.put(Tree::Clock, key, sequence.to_be_bytes().to_vec());
        }
        removed.extend(changes.into_values());
        Ok((batch, removed))
    }

    /// Deletes an origin's records except those in `retained`, and returns changes for the live
    /// ones.
    fn drop_origin(
        &self,
        origin: Origin,
        retained: &BTreeSet<&Bytes>,
        batch: &mut Batch,
    ) -> Result<Vec<RecordChange>, StoreError> {
        let (mut removed, mut after) = (Vec::new(), None);
        while let Some(step) = self.index_step(origin, 0, after.as_ref())? {
            for IndexRow { sequence, key, row } in step {
                if !retained.contains(&key) {
                    batch.delete(Tree::Index, row.clone());
                    batch.delete(Tree::Tombstone, row.clone());
                    // Keep a key that another origin has overwritten.
                    let record = self.record(&key)?.filter(|r| r.dot == (Dot { origin, sequence }));
                    if let Some(old) = record {
                        batch.delete(Tree::Record, key);
                        let new = Record { value: None, ..old.clone() };
                        removed.extend(
                            old.value.is_some().then_some(RecordChange { old: Some(old), new }),
                        );
                    }
                }
                after = Some(row);
            }
        }
        Ok(removed)
    }

    /// Records in `batch` that an origin's tombstones up to `upto` may be missing.
    pub fn raise_floor(
        &self,
        origin: Origin,
        upto: u64,
        batch: &mut Batch,
    ) -> Result<(), StoreError> {
        if self.collected(origin)? < upto {
            let key = Bytes::copy_from_slice(&origin.to_bytes());
            batch.put(Tree::Floor, key, upto.to_be_bytes().to_vec());
        }
        Ok(())
    }

    /// Returns the sequence up to which an origin's tombstones have been collected.
    pub fn collected(&self, origin: Origin) -> Result<u64, StoreError> {
        Ok(self.get_array(Tree::Floor, &origin.to_bytes())?.map_or(0, u64::from_be_bytes))
    }

    /// Adds the deletion of up to `limit` of an origin's tombstones, through `upto`, to `batch`.
    /// Returns how many were found. Keys in `written`, which the same batch rewrites, are skipped.
    ///
    /// A peer that has missed one would keep the deleted key. It is then behind
    /// [`Records::floor`], and receives a full state instead.
    pub fn collect(
        &self,
        origin: Origin,
        upto: u64,
        limit: usize,
        written: &BTreeSet<Bytes>,
        batch: &mut Batch,
    ) -> Result<usize, StoreError> {
        let (first, end) =
            (keys::index(origin, 0, &[]), keys::index(origin, upto.saturating_add(1), &[]));
        let rows = self.engine.scan(
            Tree::Tombstone,
            Bound::Included(&first),
            Bound::Excluded(&end),
            limit,
        )?;
        let mut floor = if rows.len() < limit { upto } else { 0 };
        for (row, _) in &rows {
            let (_, sequence, key) = keys::read_index(row)
                .ok_or_else(|| StoreError::Corrupt("invalid tombstone index row".to_owned()))?;
            floor = floor.max(sequence);
            if written.contains(&key) {
                continue;
            }
            batch.delete(Tree::Tombstone, row.clone());
            batch.delete(Tree::Index, row.clone());
            batch.delete(Tree::Record, key);
        }
        if !rows.is_empty() {
            self.raise_floor(origin, floor, batch)?;
        }
        Ok(rows.len())
    }

    /// Returns the number of stored tombstones.
    pub fn tombstones(&self) -> Result<usize, StoreError> {
        let rows =
            self.engine.scan(Tree::Tombstone, Bound::Unbounded, Bound::Unbounded, usize::MAX)?;
        Ok(rows.len())
    }

    /// Builds a batch that deletes an origin's records, floor and clock position.
    pub fn remove_origin(&self, origin: Origin) -> Result<Batch, StoreError> {
        let mut batch = Batch::default();
        let _removed = self.drop_origin(origin, &BTreeSet::new(), &mut batch)?;
        batch.append(Self::remove_position(origin));
        Ok(batch)
    }

    /// Builds a batch that deletes an origin's floor and clock position, but not its records.
    pub fn remove_position(origin: Origin) -> Batch {
        let mut batch = Batch::default();
        batch.delete(Tree::Floor, Bytes::copy_from_slice(&origin.to_bytes()));
        batch.delete(Tree::Clock, Bytes::copy_from_slice(&origin.to_bytes()));
        batch
    }

    /// Returns the stored position of each generation of a Raft group.
    pub fn group_clock(&self, group: GroupId) -> Result<Clock, StoreError> {
        Ok(self.clock()?.iter().filter(|(origin, _)| origin.group() == Some(group)).collect())
    }

    /// Builds a batch that replaces everything from the origins in `clock` with `records`. Unlike
    /// with a merge, the result does not depend on what was stored.
    pub fn replace(&self, records: &[Record], clock: &Clock) -> Result<Batch, StoreError> {
        let mut batch = Batch::default();
        for (origin, upto) in clock.iter() {
            batch.append(self.remove_origin(origin)?);
            // Tombstones that the sender has collected are now missing here too.
            for tree in [Tree::Clock, Tree::Floor] {
                batch.put(tree, origin.to_bytes().to_vec(), upto.to_be_bytes().to_vec());
            }
        }
        for record in records {
            batch.put(Tree::Record, record.key.clone(), rows::write(record));
            put_index(&mut batch, record);
        }
        Ok(batch)
    }

    /// Adds copies of an origin's records to `batch`. They outlast [`Self::remove_origin`], and are
    /// neither indexed nor replicated.
    pub fn retain(&self, origin: Origin, batch: &mut Batch) -> Result<(), StoreError> {
        for record in self.page(origin, 0, usize::MAX)?.records {
            batch.put(Tree::Store, [RETAINED_PREFIX, &record.key].concat(), rows::write(&record));
        }
        Ok(())
    }

    /// Returns the copies that [`Self::retain`] made.
    pub fn retained(&self) -> Result<Vec<Record>, StoreError> {
        let read =
            |(key, row): (Bytes, Bytes)| rows::read(key.slice(RETAINED_PREFIX.len()..), &row);
        self.retained_rows()?.into_iter().map(read).collect()
    }

    /// Adds the deletion of those copies to `batch`.
    pub fn delete_retained(&self, batch: &mut Batch) -> Result<(), StoreError> {
        for (key, _) in self.retained_rows()? {
            batch.delete(Tree::Store, key);
        }
        Ok(())
    }

    fn retained_rows(&self) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let end = keys::end_of_prefix(RETAINED_PREFIX);
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        self.engine.scan(Tree::Store, Bound::Included(RETAINED_PREFIX), to, usize::MAX)
    }

    /// Builds a batch that deletes the obsolete records between two keys, along with their index
    /// rows. Clock positions are unchanged.
    pub fn sweep(
        &self,
        from: &[u8],
        to: &[u8],
        mut is_obsolete: impl FnMut(&Record) -> bool,
    ) -> Result<Batch, StoreError> {
        let mut batch = Batch::default();
        let mut start = Bound::Included(Bytes::copy_from_slice(from));
        loop {
            let after = start.as_ref().map(|key| &**key);
            let step = self.engine.scan(Tree::Record, after, Bound::Excluded(to), SCAN_STEP)?;
            let Some((last, _)) = step.last() else { return Ok(batch) };
            start = Bound::Excluded(last.clone());
            for (key, row) in step {
                let record = rows::read(key, &row)?;
                if is_obsolete(&record) {
                    let Dot { origin, sequence } = record.dot;
                    batch.delete(Tree::Index, keys::index(origin, sequence, &record.key));
                    batch.delete(Tree::Record, record.key);
                }
            }
        }
    }

    /// Returns the next rows of an origin's index after sequence `floor`. Continues after the row
    /// `after`, not after its sequence, because one sequence can have many rows.
    fn index_step(
        &self,
        origin: Origin,
        floor: u64,
        after: Option<&Bytes>,
    ) -> Result<Option<Vec<IndexRow>>, StoreError> {
        let first = keys::index(origin, floor.saturating_add(1), &[]);
        let from = after.map_or(Bound::Included(&*first), |row| Bound::Excluded(&**row));
        let end = keys::index_end(origin);
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let rows = self.engine.scan(Tree::Index, from, to, SCAN_STEP)?;
        let read = rows.into_iter().map(|(row, _)| {
            let (_, sequence, key) = keys::read_index(&row)
                .ok_or_else(|| StoreError::Corrupt("invalid index row".to_owned()))?;
            Ok(IndexRow { sequence, key, row })
        });
        let step = read.collect::<Result<Vec<_>, StoreError>>()?;
        Ok((!step.is_empty()).then_some(step))
    }

    /// Returns a page of the records that an origin wrote after `after`. Unlike [`Records::range`],
    /// it reports errors.
    pub fn page(
        &self,
        origin: Origin,
        after: u64,
        limit_bytes: usize,
    ) -> Result<RangePage, StoreError> {
        let mut page = RangePage { upto: after, ..RangePage::default() };
        // Read the position first, so that concurrent writes fall into the next page.
        let end = self.position(origin)?;
        let (mut bytes, mut last) = (0, None);
        while let Some(step) = self.index_step(origin, after, last.as_ref())? {
            for IndexRow { sequence, key, row } in step {
                // The records of one sequence are never split across pages.
                if bytes >= limit_bytes && sequence > page.upto {
                    page.more = true;
                    page.end = self.position(origin)?;
                    return Ok(page);
                }
                // Skip index rows whose record has been superseded.
                if let Some(record) =
                    self.record(&key)?.filter(|r| r.dot == (Dot { origin, sequence }))
                {
                    bytes += record.key.len()
                        + record.value.as_ref().map_or(0, Bytes::len)
                        + RECORD_OVERHEAD;
                    page.records.push(record);
                }
                page.upto = sequence;
                last = Some(row);
            }
        }
        page.upto = page.upto.max(end);
        page.end = end;
        Ok(page)
    }

    /// Returns the next keys whose last write is later than `after` in its origin, each with that
    /// write's sequence; none at the end. `row` tracks the progress, and starts as `None`.
    pub fn keys_written_after(
        &self,
        after: Dot,
        row: &mut Option<Bytes>,
    ) -> Result<Vec<(u64, Bytes)>, StoreError> {
        let Dot { origin, sequence } = after;
        loop {
            let position = self.position(origin)?;
            let mut step = self.index_step(origin, sequence, row.as_ref())?.unwrap_or_default();
            // A scan can miss both the old and the new row of a key that is written meanwhile. The
            // new row follows `position`, so the next scan must start no later.
            if self.position(origin)? != position {
                step.retain(|found| found.sequence <= position);
                if step.is_empty() {
                    continue;
                }
            }
            if let Some(last) = step.last() {
                *row = Some(last.row.clone());
            }
            return Ok(step.into_iter().map(|found| (found.sequence, found.key)).collect());
        }
    }

    /// Returns the merged position of one origin.
    pub fn position(&self, origin: Origin) -> Result<u64, StoreError> {
        Ok(self.get_array(Tree::Clock, &origin.to_bytes())?.map_or(0, u64::from_be_bytes))
    }

    /// Returns the key of a Raft group's row in [`Tree::Log`], [`Tree::Meta`] or [`Tree::Local`].
    pub fn group_key(group: GroupId, rest: &[u8]) -> Bytes {
        keys::group_key(group, rest)
    }
}

impl Records for NodeStore {
    fn header(&self, key: &[u8]) -> Option<Header> {
        let record = self.record(key).unwrap_or_else(|error| {
            self.committer.fail(&error);
            None
        })?;
        Some(Header { stamp: record.stamp, dot: record.dot })
    }

    fn range(&self, origin: Origin, after: u64, limit_bytes: usize) -> RangePage {
        self.page(origin, after, limit_bytes).unwrap_or_else(|error| {
            tracing::error!(
                %error,
                %origin,
                "failed to read records; the peer will pull from another node"
            );
            self.committer.fail(&error);
            // Never report the end of the range: unpublished writes may follow.
            RangePage { upto: after, more: true, ..RangePage::default() }
        })
    }

    fn floor(&self, origin: Origin) -> u64 {
        self.collected(origin).unwrap_or_else(|error| {
            tracing::error!(
                %error,
                %origin,
                "failed to read the tombstone floor; the peer will receive a full state"
            );
            self.committer.fail(&error);
            u64::MAX
        })
    }
}

#[cfg(test)]
mod tests;
