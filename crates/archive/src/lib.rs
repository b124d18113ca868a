//! One node's copy of the audit trail on disk: the only crate that names `SQLite`.
//!
//! The one idea: blocks are stored as they were signed, in the order of their arrival, and the index is
//! cut into epochs. A write touches only the small index of the last epoch, however long the trail is.
//! Searches pass over old epochs by summaries, which are made later.
//!
//! Invariants:
//! - a block, its index and the facts that come with it are stored together, and durably;
//! - a block is stored once, and its row never names another one;
//! - memory does not grow with the trail.

mod eras;
mod ids;
mod lists;
mod notes;
mod recent;
mod runs;
mod search;
mod signers;
#[cfg(test)]
mod tests;
mod write;

use std::{
    collections::BTreeSet,
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use rusqlite::{Connection, OptionalExtension as _, Params, Row};
use tidegate_audit::{Attribute, BadBlock, Block, Event, Found, Name};

pub use notes::KnownDigest;
pub use search::{Cursor, Page};

/// The formats of the file. Each makes writes cheaper, and a build that does not know it refuses the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Each id has a row.
    Rows = 1,
    /// The ids of large blocks stand in buckets. Builds know it from apply version 8 on.
    Buckets = 2,
    /// A summary has those ids in runs. Builds know it from apply version 9 on.
    Runs = 3,
    /// The other terms of large blocks stand in lists. Builds know it from apply version 10 on.
    Lists = 4,
}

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
    /// A newer build has written the file.
    #[error("the audit trail has format {0}, which this build does not know")]
    Format(u32),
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
    /// The number of its [`Format`].
    format: AtomicU32,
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

/// The next rows behind `after`, each with true if it may have an event of the account from `since` on.
fn blocks_of_account(
    db: &mut Connection,
    (after, upto): (u64, u64),
    account: u64,
    since: u64,
) -> Result<Vec<(u64, bool)>> {
    let db = db.transaction()?;
    let [management, data] =
        ["Management", "Data"].map(|name| Attribute::Category.term(account, name));
    let sql = "SELECT row, epoch, blocks.newest >= ?7, ?3 = 0 OR NOT is_indexed OR EXISTS (
            SELECT 1 FROM terms WHERE terms.epoch = blocks.epoch AND term IN (?4, ?5) AND terms.row = blocks.row)
        FROM blocks CROSS JOIN epochs USING (epoch) WHERE row > ?1 AND row <= ?2 ORDER BY row LIMIT ?6";
    let blocks: Vec<(u64, u64, bool, bool)> =
        rows(&db, sql, (after, upto, account, management, data, BLOCKS_AT_ONCE, since))?;
    let unknown = blocks.iter().filter(|(.., is_new, has_term)| *is_new && !has_term);
    let (epochs, mut listed): (BTreeSet<_>, _) =
        (unknown.map(|(_, epoch, ..)| *epoch).collect(), BTreeSet::new());
    for key in epochs.into_iter().flat_map(|epoch| [(epoch, management), (epoch, data)]) {
        lists::visit(&db, key, &(after..=upto), |row, _| {
            listed.insert(row);
        })?;
    }
    let judge = |(row, _, is_new, has_term)| (row, is_new && (has_term || listed.contains(&row)));
    Ok(blocks.into_iter().map(judge).collect())
}

impl Archive {
    /// Opens the file, or makes it. Without `fsync` a power cut may lose or damage it.
    pub fn open(file: &Path, fsync: bool) -> Result<Self> {
        let writer = Connection::open(file)?;
        writer.pragma_update(None, "synchronous", if fsync { "FULL" } else { "OFF" })?;
        let archive = Self::over(writer)?;
        Ok(Self { reader: Some(Mutex::new(Connection::open(file)?)), ..archive })
    }

    /// An archive for a node without a disk. It keeps only the last epochs.
    pub fn in_memory() -> Result<Self> {
        Self::over(Connection::open_in_memory()?)
    }

    fn over(db: Connection) -> Result<Self> {
        db.set_prepared_statement_cache_capacity(64);
        let format = value(&db, "PRAGMA user_version", [])?.unwrap_or(0);
        if format > Format::Lists as u32 {
            return Err(ArchiveError::Format(format));
        }
        if format == 0 {
            db.execute_batch(include_str!("schema.sql"))?;
        }
        db.execute_batch(include_str!("eras.sql"))?;
        // 8 MiB hold the index of the last epochs.
        db.execute_batch("PRAGMA cache_size = -8192; PRAGMA journal_size_limit = 16777216; PRAGMA temp_store = MEMORY")?;
        let format = format.max(Format::Rows as u32).into();
        Ok(Self { writer: Mutex::new(db), reader: None, recent: Mutex::default(), format })
    }

    /// From now on it writes this format, unless it has a later one.
    pub fn raise(&self, format: Format) -> Result<()> {
        let db = self.writer.lock();
        if !self.writes(format) {
            db.pragma_update(None, "user_version", format as u32)?;
            self.format.store(format as u32, Ordering::Release);
        }
        Ok(())
    }

    fn writes(&self, format: Format) -> bool {
        self.format.load(Ordering::Acquire) >= format as u32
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
        let listed = blocks_of_account(&mut self.reader(), (after, upto), account, since)?;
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
