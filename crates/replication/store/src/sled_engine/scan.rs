//! The scan at startup, which computes the checksum of all rows and hands out the records.

use core::ops::Bound;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    StoreError, Tree,
    database::{self, Database},
    files::Files,
    keys::full_key,
    manifest::{checksum_after, row_checksum},
    overlay::Layer,
};

/// One row in this many is also looked up by its key, because a scan skips sled's inner pages.
const LOOKUP_INTERVAL: usize = 32;

/// Receives the key and the row of each record in key order, before the store has been verified.
pub(crate) type RecordVisitor<'a> = &'a mut dyn FnMut(Bytes, &Bytes) -> Result<(), StoreError>;

/// Sums over the rows of a scan.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) checksum: u64,
    /// The sum of [`database::row_bytes`] over the database's own rows.
    pub(super) row_bytes: u64,
}

/// A database, and the journals' rows over it.
pub(super) struct Scan<'a> {
    pub(super) files: &'a dyn Files,
    pub(super) copy: u64,
    pub(super) database: &'a dyn Database,
    /// The rows that the checksum includes.
    pub(super) replayed: &'a Layer,
    /// The rows after those, which only the visitor sees.
    pub(super) later: &'a Layer,
}

impl Scan<'_> {
    /// Reads every row once. If `is_parallel`, a second thread reads the trees after the records.
    pub(super) fn run(
        &self,
        is_parallel: bool,
        visit: RecordVisitor<'_>,
    ) -> Result<Totals, StoreError> {
        let split = Bytes::from_static(&[Tree::Record as u8 + 1]);
        let read_rest =
            || self.read((Bound::Included(split.clone()), Bound::Unbounded), |_, _| Ok(()));
        let (records, rest) = if is_parallel {
            std::thread::scope(|scope| {
                let thread = std::thread::Builder::new().spawn_scoped(scope, read_rest);
                let thread = thread.map_err(|error| StoreError::Io(error.to_string()))?;
                let records = self.read_records(&split, visit);
                let rest = thread.join().map_err(|_| self.inconsistent())?;
                Ok::<_, StoreError>((records?, rest?))
            })?
        } else {
            (self.read_records(&split, visit)?, read_rest()?)
        };
        let checksum = records.checksum.wrapping_add(rest.checksum);
        Ok(Totals {
            checksum: checksum_after(checksum, self.replayed.iter(), |_| Ok(None))?,
            row_bytes: records.row_bytes + rest.row_bytes,
        })
    }

    fn inconsistent(&self) -> StoreError {
        database::inconsistent(self.files, self.copy)
    }

    /// Reads the rows before `end`, and visits the records as they are after all journals.
    fn read_records(&self, end: &Bytes, visit: RecordVisitor<'_>) -> Result<Totals, StoreError> {
        let range = full_key(Tree::Record, &[])..end.clone();
        let mut changes = BTreeMap::new();
        changes.extend(self.replayed.range(range.clone()));
        changes.extend(self.later.range(range.clone()));
        let mut changes = changes.into_iter().peekable();
        // Rows are copied, because a record that is kept must not pin a journal or a page.
        let mut emit = |key: &Bytes, row: Option<&Bytes>| {
            let Some(row) = row else { return Ok(()) };
            let key = Bytes::copy_from_slice(key.get(1..).unwrap_or_default());
            visit(key, &Bytes::copy_from_slice(row))
        };
        let totals = self.read((Bound::Unbounded, Bound::Excluded(end.clone())), |key, row| {
            let mut is_current = range.contains(key);
            while let Some((changed, row)) = changes.next_if(|(changed, _)| *changed <= key) {
                is_current &= changed != key;
                emit(changed, row.as_ref())?;
            }
            if is_current { emit(key, Some(row)) } else { Ok(()) }
        })?;
        changes.try_for_each(|(key, row)| emit(key, row.as_ref()))?;
        Ok(totals)
    }

    /// Reads and checks a range of the database. The checksum omits the replayed keys.
    fn read(
        &self,
        range: (Bound<Bytes>, Bound<Bytes>),
        mut visit: impl FnMut(&Bytes, &Bytes) -> Result<(), StoreError>,
    ) -> Result<Totals, StoreError> {
        let mut totals = Totals::default();
        let mut replayed = self.replayed.range(range.clone()).map(|(key, _)| key).peekable();
        let mut last_key = None;
        for (index, row) in self.database.range(range).enumerate() {
            let (key, value) = row?;
            let is_in_order = last_key.is_none_or(|last| last < key);
            let is_found =
                index % LOOKUP_INTERVAL != 0 || self.database.get(&key)?.as_ref() == Some(&value);
            if !is_in_order || !is_found {
                return Err(self.inconsistent());
            }
            while replayed.next_if(|other| **other < key).is_some() {}
            if replayed.peek() != Some(&&key) {
                totals.checksum = totals.checksum.wrapping_add(row_checksum(&key, Some(&value)));
            }
            totals.row_bytes += database::row_bytes(&key, Some(value.len()));
            visit(&key, &value)?;
            last_key = Some(key);
        }
        Ok(totals)
    }
}
