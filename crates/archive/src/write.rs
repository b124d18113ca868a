//! Adds blocks, and lets old ones go.

use prost::Message as _;
use rusqlite::Connection;
use tidegate_audit::{Kind, Opened};

use crate::{
    Archive, Fact, Result, block, eras, ids, lists, notes, rows, run, table::TERMS, value,
};

const BLOCK_WEIGHT: usize = 3;
/// An epoch expires as a whole, so it ends after a day.
const EPOCH_MILLIS: u64 = 86_400_000;
/// Epochs of an archive in memory.
const EPOCHS_IN_MEMORY: u32 = 8;
/// Minutes with failed authentications that are kept of each node: a week of an unbroken attack.
pub(crate) const STRANGERS_MAX: u32 = if cfg!(test) { 3 } else { 10_080 };

/// Puts a block with these times into the last epoch, or begins one.
fn epoch(
    archive: &Archive,
    db: &Connection,
    (oldest, newest): (u64, u64),
    weight: usize,
    now: u64,
) -> Result<u64> {
    let sql = "UPDATE epochs SET oldest = min(oldest, ?1), newest = max(newest, ?2), weight = weight + ?3
        WHERE epoch = (SELECT max(epoch) FROM epochs) AND is_indexed AND weight < ?5 AND abs(?4 - began) < ?6";
    if run(db, sql, (oldest, newest, weight, now, eras::EPOCH_WEIGHT, EPOCH_MILLIS))? == 0 {
        lists::merge(archive, db)?;
        run(db, "INSERT INTO epochs VALUES (NULL, ?, ?, ?, ?, 1)", (now, oldest, newest, weight))?;
    }
    Ok(lists::last_epoch(db)?.unwrap_or_default())
}

fn insert(archive: &Archive, db: &Connection, opened: &Opened, now: u64) -> Result<bool> {
    let Opened { block, name, index, .. } = opened;
    if value::<u64>(db, "SELECT row FROM blocks WHERE name = ?", [name])?.is_some() {
        return Ok(false);
    }
    let (oldest, newest) = index.times.unwrap_or((block.sealed, block.sealed));
    let epoch = epoch(archive, db, (oldest, newest), index.ids.len() + BLOCK_WEIGHT, now)?;
    run(
        db,
        "INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?)",
        (name, epoch, block.node, block.kind, oldest, newest),
    )?;
    let row = db.last_insert_rowid();
    run(db, "INSERT INTO bodies VALUES (?, ?)", (row, block.encode_to_vec()))?;
    let add = |term, places: &[u8]| TERMS.put(db, [epoch.cast_signed(), term, row], places);
    let is_large = block.kind() == Kind::Calls && index.ids.len() >= ids::EVENTS_MIN;
    if is_large && lists::may_wait(index) {
        lists::wait(db, row, index)?;
    } else if is_large {
        ids::insert(db, epoch, row, &index.ids)?;
        for (term, places) in index.others() {
            add(term, places)?;
        }
    } else {
        for (term, places) in index.terms() {
            add(term, &places)?;
        }
    }
    notes::insert(db, row, opened)?;
    if block.kind() == Kind::Strangers {
        trim_strangers(db, block.node)?;
    }
    Ok(true)
}

/// Failed authentications have a place of fixed size: the oldest minute gives way.
fn trim_strangers(db: &Connection, node: u64) -> Result<()> {
    let sql = "SELECT row, epoch FROM blocks WHERE kind = 2 AND node = ? ORDER BY newest DESC LIMIT 1 OFFSET ?";
    for (row, epoch) in rows::<(u64, u64)>(db, sql, (node, STRANGERS_MAX))? {
        // The terms of a damaged block go with their epoch.
        let opened = block(db, row).ok().flatten().and_then(|block| block.open().ok());
        for (term, _) in opened.iter().flat_map(|opened| opened.index.terms()) {
            let sql = "DELETE FROM terms WHERE epoch = ? AND term = ? AND row = ?";
            // A block that has left the index may not be in the summary, and the term is then another's.
            if run(db, sql, (epoch, term, row))? > 0 {
                eras::forget(db, epoch, term)?;
            }
        }
        run(db, "DELETE FROM bodies WHERE row = ?", [row])?;
        run(db, "DELETE FROM blocks WHERE row = ?", [row])?;
    }
    Ok(())
}

/// Deletes the index of an epoch. Queries then read all of its blocks.
pub(crate) fn drop_index(db: &Connection, epoch: u64) -> Result<()> {
    for table in ["terms", "ids", "lists"] {
        run(db, &format!("DELETE FROM {table} WHERE epoch = ?"), [epoch])?;
    }
    if lists::last_epoch(db)? == Some(epoch) {
        run(db, "DELETE FROM waiting", [])?;
    }
    run(db, "UPDATE epochs SET is_indexed = 0 WHERE epoch = ?", [epoch]).map(drop)
}

impl Archive {
    /// Returns an index read that a write depends on. If the index is damaged, drops it and returns
    /// nothing, so that the damage neither blocks the write nor spreads into its rows.
    pub(crate) fn or_drop_index<T>(
        &self,
        db: &Connection,
        epoch: u64,
        read: Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        self.if_intact(read)?.map_or_else(|| drop_index(db, epoch).map(|()| Vec::new()), Ok)
    }

    /// Stores blocks and facts, all or none. Says of each block whether it is new.
    /// `now` is in milliseconds since the Unix epoch.
    pub fn append(&self, blocks: &[Opened], facts: &[Fact], now: u64) -> Result<Vec<bool>> {
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        let new =
            blocks.iter().map(|opened| insert(self, &db, opened, now)).collect::<Result<_>>()?;
        for (name, value) in facts {
            run(&db, "REPLACE INTO facts VALUES (?, ?)", (name, value))?;
        }
        db.commit()?;
        self.recent.lock().note(blocks);
        Ok(new)
    }

    /// Drops the index of one epoch from before `search_from`, and all of one from before `keep_from`.
    /// False if there was none.
    pub fn expire(&self, search_from: u64, keep_from: u64) -> Result<bool> {
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        // An event with a time in the far future does not keep its epoch.
        let sql =
            "SELECT epoch FROM epochs WHERE is_indexed AND min(newest, began + ?) < ? LIMIT 1";
        let cold: Option<u64> = value(&db, sql, (EPOCH_MILLIS, search_from))?;
        let sql = "SELECT epoch FROM epochs WHERE min(newest, began + ?) < ?
            OR (? AND epoch <= (SELECT max(epoch) FROM epochs) - ?) LIMIT 1";
        let over: Option<u64> =
            value(&db, sql, (EPOCH_MILLIS, keep_from, self.reader.is_none(), EPOCHS_IN_MEMORY))?;
        for epoch in cold.into_iter().chain(over) {
            drop_index(&db, epoch)?;
        }
        let had_summary = eras::expire(&db)?;
        if let Some(epoch) = over {
            for table in ["bodies", "digests", "witnesses", "blocks"] {
                run(
                    &db,
                    &format!(
                        "DELETE FROM {table} WHERE row IN (SELECT row FROM blocks WHERE epoch = ?)"
                    ),
                    [epoch],
                )?;
            }
            run(&db, "DELETE FROM epochs WHERE epoch = ?", [epoch])?;
            run(&db, "DELETE FROM statuses WHERE time < ?", [keep_from])?;
            // Gives the pages back to the file system, one for each row of its answer.
            rows::<()>(&db, "PRAGMA incremental_vacuum", [])?;
        }
        db.commit()?;
        Ok(had_summary || cold.or(over).is_some())
    }
}
