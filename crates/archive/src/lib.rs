//! One node's copy of the audit trail on disk: the only crate that names `SQLite`.
//!
//! The one idea: blocks are stored as they were signed, in the order of their arrival, and the index is
//! cut into epochs. A write touches only the small index of the last epoch, however long the trail is.
//! Searches pass over old epochs by summaries, which are made later.
//!
//! Invariants:
//! - a block, its index and the facts that come with it are stored together, and durably;
//! - a block is stored once, and its row never names another one;
//! - an index row that fails its checksum is never used: the query reads the blocks instead;
//! - memory does not grow with the trail.

mod eras;
mod ids;
mod lists;
mod notes;
mod recent;
mod runs;
mod schema;
mod search;
mod signers;
mod table;
#[cfg(test)]
mod tests;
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
use rusqlite::{Connection, OptionalExtension as _, Params, Row};
use tidegate_audit::{Attribute, BadBlock, Block, Event, Found, Index, Name};

pub use notes::KnownDigest;
pub use search::{Cursor, Page};

/// One call of [`Archive::events`] looks at so many blocks.
const BLOCKS_AT_ONCE: u32 = 4_096;

/// The archive could not be read or written. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The disk is full or fails.
    #[error("the file of the audit trail can't be used: {0}")]
    Database(#[from] rusqlite::Error),
    /// The block of this row is not what was stored.
    #[error("block {0} of the audit trail is damaged at this node: ask again in a minute")]
    Damaged(u64),
    /// A block can't be decoded.
    #[error(transparent)]
    Block(#[from] BadBlock),
    /// An index row failed its checksum. Queries handle this by reading the blocks.
    #[error("a row of the audit search index is damaged")]
    DamagedIndex,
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

type Result<T> = core::result::Result<T, ArchiveError>;

/// A node's own note, such as the cursor of a sink: a name and a value.
pub type Fact = (String, Vec<u8>);

/// The trail of one node. Every method may wait for the disk.
#[derive(Debug)]
pub struct Archive {
    writer: Mutex<Connection>,
    /// Searches use it, so that they hold up no write. An archive in memory has none.
    reader: Option<Mutex<Connection>>,
    recent: Mutex<recent::Recent>,
    /// Set when an index row fails its checksum.
    index_damaged: AtomicBool,
}

/// All rows of a query.
fn rows<T>(db: &Connection, sql: &str, values: impl Params) -> Result<Vec<T>>
where
    T: for<'r> TryFrom<&'r Row<'r>, Error = rusqlite::Error>,
{
    let mut statement = db.prepare_cached(sql)?;
    Ok(statement.query_map(values, |row| T::try_from(row))?.collect::<rusqlite::Result<_>>()?)
}

/// The first column of a query's first row.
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

/// Reads a block, and holds it against its name. `None`: it has expired.
fn block(db: &Connection, row: u64) -> Result<Option<Block>> {
    let found = rows::<(Name, Vec<u8>)>(
        db,
        "SELECT name, bytes FROM blocks JOIN bodies USING (row) WHERE row = ?",
        [row],
    )?;
    let Some((name, bytes)) = found.into_iter().next() else { return Ok(None) };
    let block = Block::decode(Bytes::from(bytes)).ok().filter(|block| block.name() == name);
    Ok(Some(block.ok_or(ArchiveError::Damaged(row))?))
}

/// Computes the index of a block from its events. `None`: the block has expired.
fn reindex(db: &Connection, row: u64) -> Result<Option<Index>> {
    let opened = match block(db, row) {
        Err(ArchiveError::Damaged(_)) => return Err(ArchiveError::DamagedIndex),
        block => block?.map(Block::open).transpose().map_err(|_| ArchiveError::DamagedIndex)?,
    };
    Ok(opened.map(|opened| opened.index))
}

/// Returns the rows of an epoch's blocks, within a range, that have an event of the account.
fn rows_of_account(
    db: &Connection,
    epoch: u64,
    within: &RangeInclusive<u64>,
    account: u64,
) -> Result<BTreeSet<u64>> {
    let mut found = BTreeSet::new();
    for term in ["Management", "Data"].map(|name| Attribute::Category.term(account, name)) {
        let condition = "epoch = ? AND term = ? AND row BETWEEN ? AND ?";
        let small =
            table::TERMS.select(db, condition, (epoch, term, within.start(), within.end()))?;
        found.extend(small.into_iter().map(|([.., row], _)| row.cast_unsigned()));
        lists::visit(db, (epoch, term), within, |row, _| {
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
    let blocks: Vec<(u64, u64, bool, bool)> = rows(&db, sql, (since, after, upto, BLOCKS_AT_ONCE))?;
    let mut wanted = Vec::new();
    for of_epoch in blocks.chunk_by(|one, other| one.1 == other.1) {
        let Some((&(first, epoch, _, is_indexed), &(last, ..))) =
            of_epoch.first().zip(of_epoch.last())
        else {
            continue;
        };
        let indexed = if is_indexed && account != 0 {
            archive.if_intact(rows_of_account(&db, epoch, &(first..=last), account))?
        } else {
            None
        };
        wanted.extend(of_epoch.iter().map(|&(row, _, is_new, _)| {
            (row, is_new && indexed.as_ref().is_none_or(|rows| rows.contains(&row)))
        }));
    }
    Ok(wanted)
}

impl Archive {
    /// Opens the file, or makes it. Without `fsync` a power cut may lose or damage it.
    pub fn open(file: &Path, fsync: bool) -> Result<Self> {
        // The schema check comes first: any other statement would create a write-ahead log.
        let archive = Self::over(Connection::open(file)?)?;
        let synchronous = if fsync { "FULL" } else { "OFF" };
        archive.writer.lock().pragma_update(None, "synchronous", synchronous)?;
        Ok(Self { reader: Some(Mutex::new(Connection::open(file)?)), ..archive })
    }

    /// An archive for a node without a disk. It keeps only the last epochs.
    pub fn in_memory() -> Result<Self> {
        Self::over(Connection::open_in_memory()?)
    }

    fn over(mut db: Connection) -> Result<Self> {
        db.set_prepared_statement_cache_capacity(64);
        schema::prepare(&mut db)?;
        // 8 MiB hold the index of the last epochs.
        db.execute_batch("PRAGMA cache_size = -8192; PRAGMA journal_size_limit = 16777216; PRAGMA temp_store = MEMORY")?;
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

    /// The value of a fact.
    pub fn fact(&self, name: &str) -> Result<Option<Vec<u8>>> {
        value(&self.writer.lock(), "SELECT value FROM facts WHERE name = ?", [name])
    }

    /// Up to `limit` facts whose names begin with `prefix` and lie behind `after`.
    pub fn facts(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<Fact>> {
        let sql = "SELECT name, value FROM facts WHERE name > max(?1, ?2) AND name < ?1 || '~' ORDER BY name LIMIT ?3";
        rows(&self.writer.lock(), sql, (prefix, after, limit))
    }

    /// Forgets a damaged block, so that a peer's copy can take its place. Its bytes stay in the file.
    pub fn set_aside(&self, row: u64) -> Result<()> {
        let db = self.writer.lock();
        run(&db, "DELETE FROM digests WHERE row = ?", [row])?;
        run(&db, "DELETE FROM blocks WHERE row = ?", [row]).map(drop)
    }

    /// The row of the block that arrived last.
    pub fn end(&self) -> Result<u64> {
        Ok(value(&self.writer.lock(), "SELECT row FROM blocks ORDER BY row DESC LIMIT 1", [])?
            .unwrap_or(0))
    }

    /// The rows and names of the blocks behind a row. If that row has another name, this file was
    /// replaced since the asker saw it, and the list begins anew.
    pub fn names_after(&self, row: u64, name: &[u8], limit: usize) -> Result<Vec<(u64, Name)>> {
        let db = self.writer.lock();
        let known = value(&db, "SELECT row FROM blocks WHERE name = ?", [name])?;
        let after = if known == Some(row) { row } else { 0 };
        // With a bare limit SQLite compiles the statement anew for each call.
        rows(
            &db,
            "SELECT row, name FROM blocks WHERE row > ? ORDER BY row LIMIT ? + 0",
            (after, limit),
        )
    }

    /// Those of these names whose blocks are not here.
    pub fn lacking(&self, names: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let (mut db, mut lacking) = (self.writer.lock(), Vec::new());
        // Outside a transaction each name would lock the file anew.
        let db = db.transaction()?;
        for name in names {
            if value::<u64>(&db, "SELECT row FROM blocks WHERE name = ?", [&name[..]])?.is_none() {
                lacking.push(name);
            }
        }
        Ok(lacking)
    }

    /// An encoded block, for a peer.
    pub fn encoded(&self, name: &[u8]) -> Result<Option<Vec<u8>>> {
        value(
            &self.writer.lock(),
            "SELECT bytes FROM blocks JOIN bodies USING (row) WHERE name = ?",
            [name],
        )
    }

    /// Drops the items whose call has just been stored. `call` gives the called node and the term of
    /// the event's id. [`Self::signers`] knows of the others.
    pub fn drop_just_stored<T>(&self, items: &mut Vec<T>, call: impl Fn(&T) -> (u64, i64)) {
        self.recent.lock().retain_unknown(items, call);
    }

    /// The events of the blocks behind row `after` and up to row `upto`, in the order of their arrival:
    /// those of one account from the time `since` on, or with account 0 those of all. It stops when it
    /// has read `bytes_max`, and gives the row up to which it has come.
    pub fn events(
        &self,
        after: u64,
        upto: u64,
        (account, since): (u64, u64),
        bytes_max: usize,
    ) -> Result<(Vec<Found>, u64)> {
        let listed = blocks_of_account(self, (after, upto), account, since)?;
        let (mut events, mut bytes, mut reached) = (Vec::new(), 0, upto);
        for (row, is_wanted) in listed {
            reached = row;
            if !is_wanted {
                continue;
            }
            let Some(block) = block(&self.reader(), row)? else { continue };
            for (place, encoded) in (0..).zip(block.contents()?.events) {
                bytes += encoded.len().max(size_of::<Found>());
                let event = Event::decode(&encoded[..]).map_err(|_| BadBlock)?;
                if (account == 0 || account == event.account) && event.time >= since {
                    events.push(block.found(place, event));
                }
            }
            if bytes >= bytes_max {
                break;
            }
        }
        Ok((events, reached))
    }
}
