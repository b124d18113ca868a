//! One node's on-disk copy of the audit log, with its search index. This is the only crate that
//! uses `SQLite`.
//!
//! [`Archive`] stores blocks exactly as they were signed, in order of arrival. The index is divided
//! into *segments*, so a write touches only the small index of the newest segment, however large
//! the log is. Consecutive segments form a *segment group*, whose summary is built in the
//! background and lets searches skip old segments. The SQL schema calls a segment an `epoch` and a
//! segment group an `era`.
//!
//! # Invariants
//!
//! - A block, its index and any accompanying [`Fact`]s are stored atomically and durably.
//! - A block is stored once, and its row number is never reused.
//! - An index row that fails its checksum is never used; the query reads the blocks instead.
//! - Memory use does not grow with the size of the log.

mod digests;
mod ids;
mod lists;
mod recent;
mod runs;
mod schema;
mod search;
mod signers;
mod summaries;
mod table;
#[cfg(test)]
mod tests;
mod usage;
mod verify;
mod window;
mod write;

use core::ops::RangeInclusive;
use std::{
    collections::BTreeSet,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use rusqlite::{Connection, ErrorCode, OptionalExtension as _, Params, Row};
use tidegate_audit::{Attribute, Block, BlockId, BlockIndex, Event, InvalidBlock, LoggedEvent};

pub use digests::KnownDigest;
pub use search::{SearchCursor, SearchPage};
pub use usage::Usage;

/// Maximum number of blocks that one call to [`Archive::events`] examines.
const SCAN_BLOCKS_MAX: u32 = 4_096;

/// An error reading or writing the archive. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A database error, such as a full or failing disk.
    #[error("audit log database error: {0}")]
    Database(#[from] rusqlite::Error),
    /// The block in this row is corrupt.
    #[error("audit log block {0} is damaged at this node: retry in a minute")]
    Damaged(u64),
    /// A block cannot be decoded.
    #[error(transparent)]
    Block(#[from] InvalidBlock),
    /// An index row failed its checksum. Queries handle this by reading the blocks.
    #[error("a row of the audit search index is damaged")]
    DamagedIndex,
    /// [`Archive::verify`] found rows or pages that contradict each other.
    #[error("the audit log is inconsistent ({0})")]
    Inconsistent(String),
    /// The file was created by an incompatible build or by another program.
    #[error(
        "unsupported audit log schema (SQLite application id {application_id:#x}, version \
         {version}); the file was not modified: open it with the build that created it, or move \
         it away to start with an empty audit log"
    )]
    Schema {
        /// The file's `PRAGMA application_id`.
        application_id: i32,
        /// The file's `PRAGMA user_version`.
        version: i32,
    },
}

impl ArchiveError {
    /// Returns `true` if `SQLite` found its own pages damaged.
    pub fn is_corrupt_file(&self) -> bool {
        let Self::Database(error) = self else { return false };
        matches!(
            error.sqlite_error_code(),
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase)
        )
    }
}

type Result<T> = core::result::Result<T, ArchiveError>;

/// A node-local key-value pair, such as a sink's cursor.
pub type Fact = (String, Vec<u8>);

/// One node's audit log archive. Every method can block on disk I/O.
#[derive(Debug)]
pub struct Archive {
    writer: Mutex<Connection>,
    /// A separate connection so that searches do not block writes. `None` for an in-memory archive.
    reader: Option<Mutex<Connection>>,
    recent: Mutex<recent::RecentEvents>,
    /// Set when an index row fails its checksum.
    index_damaged: AtomicBool,
}

/// Returns all rows of a query.
fn rows<T>(db: &Connection, sql: &str, values: impl Params) -> Result<Vec<T>>
where
    T: for<'r> TryFrom<&'r Row<'r>, Error = rusqlite::Error>,
{
    let mut statement = db.prepare_cached(sql)?;
    Ok(statement.query_map(values, |row| T::try_from(row))?.collect::<rusqlite::Result<_>>()?)
}

/// Returns the first column of a query's first row.
fn value<T: rusqlite::types::FromSql>(
    db: &Connection,
    sql: &str,
    values: impl Params,
) -> Result<Option<T>> {
    Ok(db.prepare_cached(sql)?.query_row(values, |row| row.get(0)).optional()?)
}

fn run(db: &Connection, sql: &str, values: impl Params) -> Result<usize> {
    Ok(db.prepare_cached(sql)?.execute(values)?)
}

/// Reads a block and verifies it against its id. Returns `None` if it has expired.
fn load_block(db: &Connection, row: u64) -> Result<Option<Block>> {
    let found = rows::<(BlockId, Option<Vec<u8>>)>(
        db,
        "SELECT name, bytes FROM blocks LEFT JOIN bodies USING (row) WHERE row = ?",
        [row],
    )?;
    let Some((name, bytes)) = found.into_iter().next() else { return Ok(None) };
    let bytes = bytes.ok_or(ArchiveError::Damaged(row))?;
    let loaded = Block::decode(Bytes::from(bytes)).ok().filter(|loaded| loaded.id() == name);
    Ok(Some(loaded.ok_or(ArchiveError::Damaged(row))?))
}

/// Rebuilds a block's index from its events. Returns `None` if the block has expired.
fn reindex(db: &Connection, row: u64) -> Result<Option<BlockIndex>> {
    let decoded = match load_block(db, row) {
        Err(ArchiveError::Damaged(_)) => return Err(ArchiveError::DamagedIndex),
        loaded => loaded?.map(Block::open).transpose().map_err(|_| ArchiveError::DamagedIndex)?,
    };
    Ok(decoded.map(|decoded| decoded.index))
}

/// Returns the rows of a segment's blocks, within a range, that have an event of the account.
fn rows_of_account(
    db: &Connection,
    segment: u64,
    within: &RangeInclusive<u64>,
    account: u64,
) -> Result<BTreeSet<u64>> {
    let mut found = BTreeSet::new();
    for term in ["Management", "Data"].map(|name| Attribute::Category.term(account, name)) {
        let condition = "epoch = ? AND term = ? AND row BETWEEN ? AND ?";
        let small =
            table::TERMS.select(db, condition, (segment, term, within.start(), within.end()))?;
        found.extend(small.into_iter().map(|([.., row], _)| row.cast_unsigned()));
        lists::visit(db, (segment, term), within, |row, _| {
            found.insert(row);
        })?;
    }
    Ok(found)
}

/// Returns the next block rows after `after`, each with `true` if it may have an event of the
/// account from `since` on.
fn blocks_of_account(
    archive: &Archive,
    (after, upto): (u64, u64),
    account: u64,
    since: u64,
) -> Result<Vec<(u64, bool)>> {
    let mut db = archive.reader();
    let db = db.transaction()?;
    let sql = "SELECT row, epoch, blocks.newest >= ?, is_indexed FROM blocks
        CROSS JOIN epochs USING (epoch) WHERE row > ? AND row <= ? ORDER BY row LIMIT ?";
    let blocks: Vec<(u64, u64, bool, bool)> =
        rows(&db, sql, (since, after, upto, SCAN_BLOCKS_MAX))?;
    let mut candidates = Vec::new();
    for segment_blocks in blocks.chunk_by(|one, other| one.1 == other.1) {
        let Some((&(first, segment, _, is_indexed), &(last, ..))) =
            segment_blocks.first().zip(segment_blocks.last())
        else {
            continue;
        };
        let indexed = if is_indexed && account != 0 {
            archive.if_intact(rows_of_account(&db, segment, &(first..=last), account))?
        } else {
            None
        };
        candidates.extend(segment_blocks.iter().map(|&(row, _, is_new, _)| {
            (row, is_new && indexed.as_ref().is_none_or(|rows| rows.contains(&row)))
        }));
    }
    Ok(candidates)
}

impl Archive {
    /// Opens or creates the archive file. Without `fsync`, a power failure can lose or corrupt it.
    pub fn open(file: &Path, fsync: bool) -> Result<Self> {
        // The schema check comes first: any other statement would create a write-ahead log.
        let archive = Self::from_connection(Connection::open(file)?)?;
        let synchronous = if fsync { "FULL" } else { "OFF" };
        archive.writer.lock().pragma_update(None, "synchronous", synchronous)?;
        Ok(Self { reader: Some(Mutex::new(Connection::open(file)?)), ..archive })
    }

    /// Copies the write-ahead log into the file and closes it. Dropping would ignore a failure.
    pub fn close(mut self) -> Result<()> {
        self.reader = None;
        value::<u64>(self.writer.get_mut(), "PRAGMA wal_checkpoint(TRUNCATE)", []).map(drop)
    }

    /// Creates an in-memory archive, which retains only the newest segments.
    pub fn in_memory() -> Result<Self> {
        Self::from_connection(Connection::open_in_memory()?)
    }

    fn from_connection(mut db: Connection) -> Result<Self> {
        db.set_prepared_statement_cache_capacity(64);
        schema::prepare(&mut db)?;
        // 8 MiB is enough to cache the index of the newest segments.
        db.execute_batch(
            "PRAGMA cache_size = -8192; PRAGMA journal_size_limit = 16777216; \
             PRAGMA temp_store = MEMORY",
        )?;
        let (recent, index_damaged) = Default::default();
        Ok(Self { writer: Mutex::new(db), reader: None, recent, index_damaged })
    }

    /// Returns `None`, and records the damage, if an index read failed its checksum.
    fn if_intact<T>(&self, read: Result<T>) -> Result<Option<T>> {
        if matches!(read, Err(ArchiveError::DamagedIndex)) {
            self.index_damaged.store(true, Ordering::Relaxed);
            return Ok(None);
        }
        read.map(Some)
    }

    /// Returns `true` if an index row has failed its checksum since the last call.
    pub fn take_index_damage(&self) -> bool {
        self.index_damaged.swap(false, Ordering::Relaxed)
    }

    fn reader(&self) -> MutexGuard<'_, Connection> {
        self.reader.as_ref().unwrap_or(&self.writer).lock()
    }

    /// Returns the value of a fact.
    pub fn fact(&self, name: &str) -> Result<Option<Vec<u8>>> {
        value(&self.writer.lock(), "SELECT value FROM facts WHERE name = ?", [name])
    }

    /// Returns up to `limit` facts whose names start with `prefix` and sort after `after`.
    pub fn facts(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<Fact>> {
        let sql = "SELECT name, value FROM facts WHERE name > max(?1, ?2) AND name < ?1 || '~' \
             ORDER BY name LIMIT ?3";
        rows(&self.writer.lock(), sql, (prefix, after, limit))
    }

    /// Unlists a damaged block so that a peer's copy can replace it. Its bytes remain in the file.
    pub fn set_aside(&self, row: u64) -> Result<()> {
        let db = self.writer.lock();
        run(&db, "DELETE FROM digests WHERE row = ?", [row])?;
        run(&db, "DELETE FROM blocks WHERE row = ?", [row]).map(drop)
    }

    /// Returns the time of the oldest stored event, or `None` if there is none.
    pub fn oldest_time(&self) -> Result<Option<u64>> {
        let sql = "SELECT oldest FROM epochs WHERE oldest BETWEEN 1 AND newest ORDER BY 1 LIMIT 1";
        value(&self.reader(), sql, [])
    }

    /// Returns the row of the most recently stored block, or 0 if there is none.
    pub fn last_row(&self) -> Result<u64> {
        Ok(value(&self.writer.lock(), "SELECT row FROM blocks ORDER BY row DESC LIMIT 1", [])?
            .unwrap_or(0))
    }

    /// Returns the rows and ids of the blocks after `row`. If `name` is not the id in that row, the
    /// file was replaced since the peer's last request, and the listing restarts from the
    /// beginning. Leading segments whose events are all older than `since` are skipped.
    pub fn block_ids_after(
        &self,
        row: u64,
        name: &[u8],
        since: u64,
        limit: usize,
    ) -> Result<Vec<(u64, BlockId)>> {
        let db = self.writer.lock();
        let known = value(&db, "SELECT row FROM blocks WHERE name = ?", [name])?;
        let after = if known == Some(row) { row } else { 0 };
        let after = if since == 0 { after } else { after.max(window::row_before(&db, since)?) };
        // With a bare `LIMIT ?`, SQLite recompiles the statement on every call.
        rows(
            &db,
            "SELECT row, name FROM blocks WHERE row > ? ORDER BY row LIMIT ? + 0",
            (after, limit),
        )
    }

    /// Returns the row of a block, or `None` if it is not stored here.
    pub fn row_of(&self, name: &[u8]) -> Result<Option<u64>> {
        value(&self.writer.lock(), "SELECT row FROM blocks WHERE name = ?", [name])
    }

    /// Returns the blocks in rows `after` (exclusive) to `upto` (inclusive) that have an event from
    /// `since` on, and the last row read. Stops after reading `bytes_max` bytes.
    pub fn blocks(
        &self,
        (after, upto): (u64, u64),
        since: u64,
        bytes_max: usize,
    ) -> Result<(Vec<Block>, u64)> {
        let (mut blocks, mut bytes, mut reached) = (Vec::new(), 0, upto);
        for (row, is_wanted) in blocks_of_account(self, (after, upto), 0, since)? {
            reached = row;
            if is_wanted && let Some(block) = load_block(&self.reader(), row)? {
                bytes += block.encoded_len();
                blocks.push(block);
            }
            if bytes >= bytes_max {
                break;
            }
        }
        Ok((blocks, reached))
    }

    /// Returns the ids of the blocks that are not stored here.
    pub fn missing_blocks(&self, names: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let (mut db, mut missing) = (self.writer.lock(), Vec::new());
        // Without a transaction, each lookup would lock the file again.
        let db = db.transaction()?;
        for name in names {
            if value::<u64>(&db, "SELECT row FROM blocks WHERE name = ?", [&name[..]])?.is_none() {
                missing.push(name);
            }
        }
        Ok(missing)
    }

    /// Returns an encoded block, for replication.
    pub fn encoded_block(&self, name: &[u8]) -> Result<Option<Vec<u8>>> {
        value(
            &self.writer.lock(),
            "SELECT bytes FROM blocks JOIN bodies USING (row) WHERE name = ?",
            [name],
        )
    }

    /// Removes the items whose event was stored recently. `create_access_key` returns an item's
    /// serving node and event id term. Use [`Self::signers`] to check the remaining items.
    pub fn drop_just_stored<T>(&self, items: &mut Vec<T>, key_of: impl Fn(&T) -> (u64, i64)) {
        self.recent.lock().retain_unknown(items, key_of);
    }

    /// Returns the events in rows `after` (exclusive) to `upto` (inclusive), in order of arrival,
    /// and the last row read. Only events of `account` from time `since` on are included; account 0
    /// means all accounts. Stops after reading `bytes_max` bytes.
    pub fn events(
        &self,
        after: u64,
        upto: u64,
        (account, since): (u64, u64),
        bytes_max: usize,
    ) -> Result<(Vec<LoggedEvent>, u64)> {
        let listed = blocks_of_account(self, (after, upto), account, since)?;
        let (mut events, mut bytes, mut reached) = (Vec::new(), 0, upto);
        for (row, is_wanted) in listed {
            reached = row;
            if !is_wanted {
                continue;
            }
            let Some(loaded) = load_block(&self.reader(), row)? else { continue };
            for (position, encoded) in (0..).zip(loaded.contents()?.events) {
                bytes += encoded.len().max(size_of::<LoggedEvent>());
                let event = Event::decode(&encoded[..]).map_err(|_| InvalidBlock)?;
                if (account == 0 || account == event.account) && event.time >= since {
                    events.push(loaded.logged_event(position, event));
                }
            }
            if bytes >= bytes_max {
                break;
            }
        }
        Ok((events, reached))
    }
}
