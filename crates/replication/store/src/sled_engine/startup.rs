//! Verifies a store's files, migrates those of version 0.1, and replays the journals.

use std::sync::Arc;

use bytes::Bytes;

use super::{Shared, SledOptions};
use crate::{
    StoreError,
    database::{DATABASE_FILE, Database, SEGMENT_BYTES, catch_panic},
    files::{Files, damaged},
    format,
    journal::{self, Journal, legacy},
    manifest::{Manifest, Position, checksum_after, compute_checksum},
};

/// Opens the database. It is called only after the journals have passed their checks.
pub(super) type OpenDatabase<'a> = &'a dyn Fn() -> Result<Box<dyn Database>, StoreError>;

/// Fails unless sled can start a segment and store `journal_bytes` of rows.
fn check_space(files: &dyn Files, journal_bytes: u64) -> Result<(), StoreError> {
    let reserve = 2 * (SEGMENT_BYTES as u64 + journal_bytes);
    match files.available_bytes() {
        Some(available) if available < reserve => Err(StoreError::Full { available, reserve }),
        _ => Ok(()),
    }
}

/// Gives a store of version 0.1 its manifest. A new store takes the same path.
///
/// Until the format is raised, the files stay valid for version 0.1, and a crash repeats all steps.
fn migrate(files: &dyn Files, open: OpenDatabase<'_>) -> Result<Box<dyn Database>, StoreError> {
    check_space(files, 0)?;
    let rows = legacy::recover(files)?;
    let row_bytes = rows.iter().map(|(key, row)| key.len() + row.as_ref().map_or(0, Bytes::len));
    check_space(files, row_bytes.sum::<usize>() as u64)?;
    let (database, checksum) = catch_panic(files, || {
        let database = open()?;
        let checksum = compute_checksum(files, &*database, &rows)?;
        Ok((database, checksum))
    })?;
    for (key, value) in &rows {
        database.write(key, value.as_ref())?;
    }
    database.sync()?;
    journal::remove_before(files, u64::MAX)?;
    let synced = Position::default();
    Manifest { first_journal: 1, checksum_journal: 0, checksum, synced }.write(files)?;
    Ok(database)
}

/// Returns the verified store, with all rows in the database, and a new journal.
pub(super) fn open(
    files: Arc<dyn Files>,
    open_database: OpenDatabase<'_>,
    options: SledOptions,
) -> Result<(Shared, Journal), StoreError> {
    let is_raised = format::is_raised(&*files)?;
    // The sync record is created after the format is raised, so it exposes an old format file.
    let is_legacy = !is_raised && files.read(journal::SYNCED_FILE)?.is_none();
    let migrated = if is_legacy { Some(migrate(&*files, open_database)?) } else { None };
    if !is_raised {
        format::raise(&*files)?;
    }

    let manifest = Manifest::read(&*files)?;
    let recovered = journal::recover(&*files, &manifest)?;
    let database = if let Some(database) = migrated {
        database
    } else {
        check_space(&*files, recovered.bytes)?;
        catch_panic(&*files, || {
            let database = open_database()?;
            if compute_checksum(&*files, &*database, &recovered.included)? != manifest.checksum {
                let problem = "does not have the rows that were written to it";
                return Err(damaged(&*files, DATABASE_FILE, problem));
            }
            Ok(database)
        })?
    };

    if recovered.end.offset > 0 {
        // Drop a torn write, and sync the frames that a killed process has left.
        let newest = files.open(&journal::file_name(recovered.end.journal))?;
        newest.set_len(recovered.end.offset)?;
        newest.sync()?;
    }
    let journal = Journal::create(Arc::clone(&files), recovered.end)?;
    let mut rows = recovered.included;
    let checksum = checksum_after(manifest.checksum, recovered.later.iter(), |key| {
        rows.get(key).map_or_else(|| database.get(key), |value| Ok(value.clone()))
    })?;
    rows.extend(recovered.later);
    let shared = Shared::new(files, database, manifest, options);
    let synced = journal.synced();
    shared.flush_rows(rows.iter(), checksum, synced)?;
    shared.remove_journals_before(synced.journal)?;
    Ok((shared, journal))
}
