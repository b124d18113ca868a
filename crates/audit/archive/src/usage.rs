//! Tracks how much of the archive each account pays for.

use rusqlite::Connection;
use tidegate_audit::{DecodedBlock, Pool};

use crate::{Archive, Result, rows, run};

/// The bytes that an account uses in one pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Increases with every change to any usage.
    pub version: u64,
    /// The pool.
    pub pool: Pool,
    /// The account, or [`Self::ALL_ACCOUNTS`].
    pub account: u64,
    /// The estimated size of its records and their index.
    pub bytes: u64,
}

impl Usage {
    /// The account of a pool's total.
    pub const ALL_ACCOUNTS: u64 = 0;
}

fn add_to_totals(db: &Connection, pool: i32, account: u64, bytes: i64) -> Result<()> {
    let sql = "REPLACE INTO usage VALUES (NULL, ?1, ?2, max(0, ?3 + coalesce(
        (SELECT bytes FROM usage WHERE pool = ?1 AND account = ?2), 0)))";
    if account != Usage::ALL_ACCOUNTS {
        run(db, sql, (pool, account, bytes))?;
    }
    run(db, sql, (pool, Usage::ALL_ACCOUNTS, bytes)).map(drop)
}

fn add(db: &Connection, segment: u64, block: &DecodedBlock, sign: i64) -> Result<()> {
    let sql = "INSERT INTO costs VALUES (?1, ?2, ?3, ?4)
        ON CONFLICT (epoch, pool, account) DO UPDATE SET bytes = bytes + ?4";
    for (pool, account, bytes) in block.costs() {
        let (pool, bytes) = (i32::from(pool), sign * bytes.cast_signed());
        run(db, sql, (segment, pool, account, bytes))?;
        add_to_totals(db, pool, account, bytes)?;
    }
    Ok(())
}

/// Charges a new block to its payers.
pub(crate) fn charge(db: &Connection, segment: u64, block: &DecodedBlock) -> Result<()> {
    add(db, segment, block, 1)
}

/// Refunds a block that is deleted before its segment.
pub(crate) fn refund(db: &Connection, segment: u64, block: &DecodedBlock) -> Result<()> {
    add(db, segment, block, -1)
}

/// Refunds all blocks of a segment.
pub(crate) fn refund_segment(db: &Connection, segment: u64) -> Result<()> {
    let sql = "SELECT pool, account, bytes FROM costs WHERE epoch = ?";
    for (pool, account, bytes) in rows::<(i32, u64, i64)>(db, sql, [segment])? {
        add_to_totals(db, pool, account, -bytes)?;
    }
    run(db, "DELETE FROM costs WHERE epoch = ?", [segment]).map(drop)
}

impl Archive {
    /// Returns up to `limit` usages that have changed after `version`, oldest first.
    pub fn usage_after(&self, version: u64, limit: usize) -> Result<Vec<Usage>> {
        let sql = "SELECT version, pool, account, bytes FROM usage WHERE version > ?
            ORDER BY version LIMIT ? + 0";
        let found = rows::<(u64, i32, u64, u64)>(&self.writer.lock(), sql, (version, limit))?;
        let to_usage = |(version, pool, account, bytes): (u64, i32, u64, u64)| {
            Some(Usage { version, pool: Pool::try_from(pool).ok()?, account, bytes })
        };
        Ok(found.into_iter().filter_map(to_usage).collect())
    }
}

#[cfg(test)]
mod tests {
    use tidegate_audit::{Block, Event};

    use super::*;

    #[test]
    fn usage_follows_the_stored_blocks() {
        let archive = Archive::in_memory().unwrap();
        let changes = |version| -> Vec<(u64, u64)> {
            let found = archive.usage_after(version, 9).unwrap();
            found.iter().map(|usage| (usage.account, usage.bytes)).collect()
        };
        let mut costs = Vec::new();
        for account in [7, 8] {
            let event = Event { id: vec![1; 16].into(), account, time: 1, ..Event::default() };
            let blocks = Block::default().with_events(vec![event]);
            costs.extend(blocks[0].costs().map(|(.., bytes)| bytes));
            // A block that arrives twice is charged once.
            archive.append(&[blocks[0].clone(), blocks[0].clone()], &[], 1).unwrap();
            archive.close_segment().unwrap();
        }
        assert_eq!(changes(0), [(7, costs[0]), (8, costs[1]), (0, costs[0] + costs[1])]);
        let version = archive.usage_after(0, 9).unwrap()[2].version;
        assert!(archive.evict(9, 9).unwrap());
        assert_eq!(changes(version), [(7, 0), (0, costs[1])]);
    }
}
