//! Index tables whose rows have checksums.
//!
//! `SQLite` does not notice a changed value, and a changed index value would hide events from a
//! search. So every row ends in a CRC-32 of its table's name, its key and its value, and callers
//! fall back to the blocks on [`ArchiveError::DamagedIndex`].

use rusqlite::{Connection, Params, Row, ToSql, params_from_iter};

use crate::{ArchiveError, Result, run};

/// A table with `N` integer key columns, one blob and a checksum. `schema.sql` describes the blobs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Table<const N: usize>(&'static str);

/// Keyed by segment, term and block row.
pub(crate) const TERMS: Table<3> = Table("terms");
/// Keyed by segment, term and first block row.
pub(crate) const LISTS: Table<3> = Table("lists");
/// Keyed by segment, bucket and block row.
pub(crate) const IDS: Table<3> = Table("ids");
/// Keyed by segment group.
pub(crate) const ERAS: Table<1> = Table("eras");
/// Keyed by segment group and term.
pub(crate) const SUMMARIES: Table<2> = Table("summaries");
/// Keyed by segment group and first term.
pub(crate) const RUNS: Table<2> = Table("runs");

/// Returns the checksum of a row.
pub(crate) fn checksum(table: &str, key: &[i64], values: &[&[u8]]) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(table.as_bytes());
    for part in key {
        sum.update(&part.to_le_bytes());
    }
    for value in values {
        sum.update(&(value.len() as u64).to_le_bytes());
        sum.update(value);
    }
    sum.finalize()
}

impl<const N: usize> Table<N> {
    /// Inserts or replaces a row.
    pub(crate) fn put(self, db: &Connection, key: [i64; N], value: &[u8]) -> Result<()> {
        let sql = format!("REPLACE INTO {} VALUES ({}?, ?)", self.0, "?, ".repeat(N));
        let checksum = checksum(self.0, &key, &[value]);
        let key = key.iter().map(|part| part as &dyn ToSql);
        run(db, &sql, params_from_iter(key.chain([&value as &dyn ToSql, &checksum]))).map(drop)
    }

    /// Returns the keys and values of the rows that match an SQL condition.
    ///
    /// # Errors
    /// [`ArchiveError::DamagedIndex`] if one of them fails its checksum.
    pub(crate) fn select(
        self,
        db: &Connection,
        condition: &str,
        values: impl Params,
    ) -> Result<Vec<([i64; N], Vec<u8>)>> {
        let sql = format!("SELECT * FROM {} WHERE {condition}", self.0);
        let mut statement = db.prepare_cached(&sql)?;
        let rows = statement.query_map(values, |row| Ok(self.verify(row)))?;
        rows.map(|row| row?.ok_or(ArchiveError::DamagedIndex)).collect()
    }

    /// Returns the value of the one row that matches a condition, if there is one.
    pub(crate) fn get(
        self,
        db: &Connection,
        condition: &str,
        values: impl Params,
    ) -> Result<Option<Vec<u8>>> {
        Ok(self.select(db, condition, values)?.pop().map(|(_, value)| value))
    }

    /// Reads every row, and fails like [`Self::select`].
    pub(crate) fn verify_all(self, db: &Connection) -> Result<()> {
        let mut statement = db.prepare(&format!("SELECT * FROM {}", self.0))?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            self.verify(row).ok_or(ArchiveError::DamagedIndex)?;
        }
        Ok(())
    }

    fn verify(self, row: &Row<'_>) -> Option<([i64; N], Vec<u8>)> {
        let mut key = [0; N];
        for (column, part) in key.iter_mut().enumerate() {
            *part = row.get(column).ok()?;
        }
        let value: Vec<u8> = row.get(N).ok()?;
        (row.get(N + 1) == Ok(checksum(self.0, &key, &[&value]))).then_some((key, value))
    }
}
