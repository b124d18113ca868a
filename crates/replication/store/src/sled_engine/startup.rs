//! Verifies a store's files, migrates those of version 0.1, and replays the journals.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Shared, SledOptions,
    scan::{RecordVisitor, Scan},
};
use crate::{
    StoreError,
    database::{self, Database, SEGMENT_BYTES, catch_panic},
    files::{Files, damaged},
    format,
    journal::{self, Journal, legacy},
    manifest::{Manifest, checksum_after},
    overlay::Layer,
};

/// The environment of a start.
pub(super) struct Startup<'a> {
    pub(super) files: Arc<dyn Files>,
    /// Opens a copy of the database. It is called only after the journals have passed their checks.
    pub(super) open_database: &'a dyn Fn(u64) -> Result<Arc<dyn Database>, StoreError>,
    pub(super) options: SledOptions,
    pub(super) has_threads: bool,
    /// The time in Unix seconds.
    pub(super) now: u64,
}

/// A database that has been read completely.
struct Scanned {
    database: Arc<dyn Database>,
    /// The checksum with the replayed rows.
    checksum: u64,
    /// The size of the database's own rows.
    row_bytes: u64,
}

/// Fails unless sled can start a segment and store `journal_bytes` of rows.
fn check_space(files: &dyn Files, journal_bytes: u64) -> Result<(), StoreError> {
    let reserve = 2 * (SEGMENT_BYTES as u64 + journal_bytes);
    match files.available_bytes() {
        Some(available) if available < reserve => Err(StoreError::Full { available, reserve }),
        _ => Ok(()),
    }
}

impl Startup<'_> {
    /// Opens and reads a copy of the database. See [`Scan`] for the layers.
    fn scan(
        &self,
        copy: u64,
        replayed: &Layer,
        later: &Layer,
        visit: RecordVisitor<'_>,
    ) -> Result<Scanned, StoreError> {
        let files = &*self.files;
        catch_panic(files, copy, || {
            let database = (self.open_database)(copy)?;
            let scan = Scan { files, copy, database: &*database, replayed, later };
            let totals = scan.run(self.has_threads, visit)?;
            Ok(Scanned { database, checksum: totals.checksum, row_bytes: totals.row_bytes })
        })
    }

    /// Gives a store of version 0.1 its manifest. A new store takes the same path.
    ///
    /// Until the format is raised, the files stay valid for version 0.1, and a crash repeats all
    /// steps.
    fn migrate(&self, visit: RecordVisitor<'_>) -> Result<Scanned, StoreError> {
        let files = &*self.files;
        if let Some(copy) = database::copies(files)?.last().filter(|copy| **copy > 0) {
            let problem = "is newer than `FORMAT`, and `SYNCED` is missing";
            return Err(damaged(files, &database::file_name(*copy), problem));
        }
        check_space(files, 0)?;
        let rows = legacy::recover(files)?;
        let sizes = rows.iter().map(|(key, row)| key.len() + row.as_ref().map_or(0, Bytes::len));
        check_space(files, sizes.sum::<usize>() as u64)?;
        let mut scanned = self.scan(0, &rows, &Layer::new(), visit)?;
        for (key, value) in &rows {
            super::write_row(&*scanned.database, key, value.as_ref(), &mut scanned.row_bytes)?;
        }
        scanned.database.sync()?;
        journal::remove_before(files, u64::MAX)?;
        Manifest { first_journal: 1, checksum: scanned.checksum, ..Manifest::default() }
            .write(files)?;
        Ok(scanned)
    }

    /// Returns the verified store, with all rows in the database, and a new journal.
    pub(super) fn open(&self, visit: RecordVisitor<'_>) -> Result<Shared, StoreError> {
        let files = &*self.files;
        let is_raised = format::has_manifest(files)?;
        // The sync record is created after the format is raised, so it exposes an old format file.
        let is_legacy = !is_raised && files.read(journal::SYNCED_FILE)?.is_none();
        let migrated = if is_legacy { Some(self.migrate(visit)?) } else { None };
        if !is_raised {
            format::record_manifest(files)?;
        }

        let mut manifest = Manifest::read(files)?;
        let recovered = journal::recover(files, &manifest)?;
        let Scanned { database, checksum, row_bytes } = if let Some(migrated) = migrated {
            migrated
        } else {
            check_space(files, recovered.bytes)?;
            self.scan(manifest.copy, &recovered.included, &recovered.later, visit)?
        };
        if checksum != manifest.checksum {
            let problem = "does not have the rows that were written to it";
            return Err(damaged(files, &database::file_name(manifest.copy), problem));
        }

        if manifest.copy > 0 {
            // The format file may have been replaced with an older one.
            format::record_rewrite(files)?;
        }
        if recovered.end.offset > 0 {
            // Drop a torn write, and sync the frames that a killed process has left.
            let newest = files.open(&journal::file_name(recovered.end.journal))?;
            newest.set_len(recovered.end.offset)?;
            newest.sync()?;
        }
        // A crash may have interrupted its erasure.
        files.remove(journal::SPARE_FILE)?;
        let journal = Journal::create(Arc::clone(&self.files), recovered.end)?;
        let mut rows = recovered.included;
        let checksum = checksum_after(manifest.checksum, recovered.later.iter(), |key| {
            rows.get(key).map_or_else(|| database.get(key), |value| Ok(value.clone()))
        })?;
        rows.extend(recovered.later);
        if manifest.erased_at == 0 {
            manifest.erased_at = self.now;
        }
        let synced = journal.synced();
        let shared = Shared::new(self, database, journal, manifest, row_bytes);
        shared.flush_rows(rows.iter(), checksum, synced)?;
        shared.release_journals_before(synced.journal)?;
        journal::remove_before(files, synced.journal)?;
        Ok(shared)
    }
}
