//! Appends blocks and expires old ones.

use prost::Message as _;
use rusqlite::Connection;
use tidegate_audit::{BlockKind, DecodedBlock};

use crate::{
    Archive, ArchiveError, Fact, Result, digests, ids, lists, load_block, rows, run, summaries,
    table::TERMS, usage, value,
};

/// A segment expires as a unit, so it spans at most a day.
const SEGMENT_MILLIS: u64 = 86_400_000;
/// Number of segments that an in-memory archive retains.
const SEGMENTS_IN_MEMORY: u32 = 8;
/// Failed-authentication blocks retained per node: one per minute for a week of continuous attack.
pub(crate) const FAILURE_BLOCKS_MAX: u32 = if cfg!(test) { 3 } else { 10_080 };

/// Assigns a block with this time range to the last segment, or starts a new one.
fn assign_segment(
    archive: &Archive,
    db: &Connection,
    (oldest, newest): (u64, u64),
    weight: usize,
    now: u64,
) -> Result<u64> {
    let sql = "UPDATE epochs SET oldest = min(oldest, ?1), newest = max(newest, ?2), weight = \
         weight + ?3
        WHERE epoch = (SELECT max(epoch) FROM epochs) AND is_indexed AND weight < ?5 AND abs(?4 \
         - began) < ?6";
    if run(db, sql, (oldest, newest, weight, now, summaries::SEGMENT_WEIGHT, SEGMENT_MILLIS))? == 0
    {
        lists::merge(archive, db)?;
        run(db, "INSERT INTO epochs VALUES (NULL, ?, ?, ?, ?, 1)", (now, oldest, newest, weight))?;
    }
    Ok(lists::last_segment(db)?.unwrap_or_default())
}

fn insert(archive: &Archive, db: &Connection, decoded: &DecodedBlock, now: u64) -> Result<bool> {
    let DecodedBlock { block, id: name, index, .. } = decoded;
    if value::<u64>(db, "SELECT row FROM blocks WHERE name = ?", [name])?.is_some() {
        return Ok(false);
    }
    let (oldest, newest) = index.times.unwrap_or((block.sealed, block.sealed));
    // This comes first because a merge can drop a damaged index, which closes the segment.
    lists::merge_if_full(archive, db)?;
    let segment = assign_segment(archive, db, (oldest, newest), lists::weight(index), now)?;
    run(
        db,
        "INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?)",
        (name, segment, block.node, block.kind, oldest, newest),
    )?;
    let row = db.last_insert_rowid();
    run(db, "INSERT INTO bodies VALUES (?, ?)", (row, block.encode_to_vec()))?;
    let add = |term, positions: &[u8]| TERMS.put(db, [segment.cast_signed(), term, row], positions);
    let has_requests = block.kind() == BlockKind::Requests;
    if has_requests && lists::can_stage(index) {
        lists::stage(db, row, index)?;
    } else if has_requests {
        ids::insert(db, segment, row, &index.ids)?;
        for (term, positions) in index.other_terms() {
            add(term, positions)?;
        }
    } else {
        for (term, positions) in index.terms() {
            add(term, &positions)?;
        }
    }
    digests::insert(db, row, decoded)?;
    usage::charge(db, segment, decoded)?;
    if block.kind() == BlockKind::AuthenticationFailures {
        trim_failure_blocks(db, block.node)?;
    }
    Ok(true)
}

/// Caps the number of failed-authentication blocks by deleting the oldest.
fn trim_failure_blocks(db: &Connection, node: u64) -> Result<()> {
    let sql = "SELECT row, epoch FROM blocks WHERE kind = 2 AND node = ? ORDER BY newest DESC \
         LIMIT 1 OFFSET ?";
    for (row, segment) in rows::<(u64, u64)>(db, sql, (node, FAILURE_BLOCKS_MAX))? {
        // A damaged block's terms remain until their segment expires.
        let decoded = match load_block(db, row) {
            Err(ArchiveError::Damaged(_)) => None,
            loaded => loaded?.and_then(|block| block.open().ok()),
        };
        if let Some(decoded) = &decoded {
            usage::refund(db, segment, decoded)?;
        }
        for (term, _) in decoded.iter().flat_map(|decoded| decoded.index.terms()) {
            let sql = "DELETE FROM terms WHERE epoch = ? AND term = ? AND row = ?";
            // If the block is no longer indexed, the summary's term may belong to another block.
            if run(db, sql, (segment, term, row))? > 0 {
                summaries::remove_term(db, segment, term)?;
            }
        }
        run(db, "DELETE FROM bodies WHERE row = ?", [row])?;
        run(db, "DELETE FROM blocks WHERE row = ?", [row])?;
    }
    Ok(())
}

/// Deletes a segment's index. Queries then read all of its blocks.
pub(crate) fn drop_index(db: &Connection, segment: u64) -> Result<()> {
    for table in ["terms", "ids", "lists"] {
        run(db, &format!("DELETE FROM {table} WHERE epoch = ?"), [segment])?;
    }
    if lists::last_segment(db)? == Some(segment) {
        run(db, "DELETE FROM waiting", [])?;
    }
    run(db, "UPDATE epochs SET is_indexed = 0 WHERE epoch = ?", [segment]).map(drop)
}

/// Deletes the blocks of a segment whose index has been dropped.
pub(crate) fn delete_segment(db: &Connection, segment: u64) -> Result<()> {
    for table in ["bodies", "digests", "witnesses", "blocks"] {
        let sql =
            format!("DELETE FROM {table} WHERE row IN (SELECT row FROM blocks WHERE epoch = ?)");
        run(db, &sql, [segment])?;
    }
    usage::refund_segment(db, segment)?;
    run(db, "DELETE FROM epochs WHERE epoch = ?", [segment])?;
    // Returns free pages to the file system. The pragma frees one page per result row.
    rows::<()>(db, "PRAGMA incremental_vacuum", []).map(drop)
}

impl Archive {
    /// Returns an index read that a write depends on. If the index is damaged, drops it and returns
    /// nothing, so that the damage neither blocks the write nor spreads into its rows.
    pub(crate) fn or_drop_index<T>(
        &self,
        db: &Connection,
        segment: u64,
        read: Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        self.if_intact(read)?.map_or_else(|| drop_index(db, segment).map(|()| Vec::new()), Ok)
    }

    /// Stores blocks and facts atomically. Returns, for each block, whether it was new. `now` is in
    /// milliseconds since the Unix epoch.
    pub fn append(&self, blocks: &[DecodedBlock], facts: &[Fact], now: u64) -> Result<Vec<bool>> {
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        let new =
            blocks.iter().map(|decoded| insert(self, &db, decoded, now)).collect::<Result<_>>()?;
        for (name, value) in facts {
            // `REPLACE` would also rewrite a page of the index on names.
            let sql = "INSERT INTO facts VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
            run(&db, sql, (name, value))?;
        }
        db.commit()?;
        self.recent.lock().record(blocks);
        Ok(new)
    }

    /// Drops the index of one segment older than `search_from`, and deletes one segment older than
    /// `keep_from`. Returns false if there was nothing to do.
    pub fn expire(&self, search_from: u64, keep_from: u64) -> Result<bool> {
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        // An event with a time far in the future does not keep its segment alive.
        let sql =
            "SELECT epoch FROM epochs WHERE is_indexed AND min(newest, began + ?) < ? LIMIT 1";
        let unsearchable: Option<u64> = value(&db, sql, (SEGMENT_MILLIS, search_from))?;
        let sql = "SELECT epoch FROM epochs WHERE min(newest, began + ?) < ?
            OR (? AND epoch <= (SELECT max(epoch) FROM epochs) - ?) LIMIT 1";
        let expired: Option<u64> = value(
            &db,
            sql,
            (SEGMENT_MILLIS, keep_from, self.reader.is_none(), SEGMENTS_IN_MEMORY),
        )?;
        for segment in unsearchable.into_iter().chain(expired) {
            drop_index(&db, segment)?;
        }
        let had_summary = summaries::expire(&db)?;
        if let Some(segment) = expired {
            run(&db, "DELETE FROM statuses WHERE time < ?", [keep_from])?;
            delete_segment(&db, segment)?;
        }
        db.commit()?;
        Ok(had_summary || unsearchable.or(expired).is_some())
    }
}
