//! Stores digests, their countersignatures and sink statuses.

use prost::Message as _;
use rusqlite::Connection;
use tidegate_audit::{DecodedBlock, DigestRecord, InvalidBlock, SinkStatus};

use crate::{Archive, Result, rows, run};

/// A digest that a node has announced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDigest {
    /// The digest's location and hash.
    pub record: DigestRecord,
    /// The node that wrote the digest.
    pub node: u64,
    /// The nodes that have countersigned it.
    pub witnesses: Vec<u64>,
}

pub(crate) fn insert(db: &Connection, row: i64, decoded: &DecodedBlock) -> Result<()> {
    let (node, time) = (decoded.block.node, decoded.block.sealed);
    for DigestRecord { account, sink, end, key, hash } in &decoded.contents.digests {
        run(
            db,
            "INSERT OR IGNORE INTO digests VALUES (?, ?, ?, ?, ?, ?)",
            (account, end, sink, key, hash, row),
        )?;
    }
    for name in &decoded.contents.witnessed {
        run(
            db,
            "INSERT OR IGNORE INTO witnesses SELECT row, ? FROM blocks WHERE name = ?",
            (node, &name[..]),
        )?;
    }
    for status in &decoded.contents.statuses {
        let sql = "INSERT INTO statuses VALUES (?1, ?2, ?3, ?4, ?5)
            ON CONFLICT DO UPDATE SET node = ?3, time = ?4, bytes = ?5 WHERE time <= ?4 OR node \
             = ?3";
        run(db, sql, (status.account, &status.name, node, time, status.encode_to_vec()))?;
        if !status.public_key.is_empty() {
            let sql = "INSERT INTO public_keys VALUES (?1, ?2, ?2)
                ON CONFLICT DO UPDATE SET oldest = min(oldest, ?2), newest = max(newest, ?2)";
            run(db, sql, (&status.public_key[..], time))?;
        }
    }
    Ok(())
}

impl Archive {
    /// Returns an account's digests that end after `after`, oldest first, for up to `limit`
    /// distinct end times.
    pub fn digests(&self, account: u64, after: u64, limit: usize) -> Result<Vec<KnownDigest>> {
        let db = self.reader();
        let sql = "SELECT time, sink, key, hash, row, node FROM digests JOIN blocks USING (row)
            WHERE account = ?1 AND time IN (
                SELECT DISTINCT time FROM digests WHERE account = ?1 AND time > ?2 ORDER BY time \
             LIMIT ?3)
            ORDER BY time, row";
        let to_digest = |(end, sink, key, hash, row, node): (_, _, _, _, u64, _)| {
            let witnesses = rows(&db, "SELECT node FROM witnesses WHERE row = ?", [row])?;
            let witnesses = witnesses.into_iter().map(|(node,)| node).collect();
            Ok(KnownDigest {
                record: DigestRecord { account, sink, end, key, hash },
                node,
                witnesses,
            })
        };
        rows(&db, sql, (account, after, limit))?.into_iter().map(to_digest).collect()
    }

    /// Returns the sinks that receive an account's records, each with its node and the time of its
    /// last report.
    pub fn statuses(&self, account: u64) -> Result<Vec<(u64, u64, SinkStatus)>> {
        let sql =
            "SELECT node, time, bytes FROM statuses WHERE account IN (0, ?) ORDER BY account, name";
        let read = |(node, time, bytes): (u64, u64, Vec<u8>)| {
            Ok((node, time, SinkStatus::decode(&bytes[..]).map_err(|_| InvalidBlock)?))
        };
        rows(&self.reader(), sql, [account])?.into_iter().map(read).collect()
    }

    /// Returns the digest signing keys, each with the first and last time it was announced.
    pub fn public_keys(&self) -> Result<Vec<(Vec<u8>, u64, u64)>> {
        rows(&self.reader(), "SELECT key, oldest, newest FROM public_keys ORDER BY oldest", [])
    }
}
