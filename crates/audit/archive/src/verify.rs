//! Verifies the whole file. A query checks the rows that it reads, but cannot notice a row that
//! damage has hidden from it.

use std::path::Path;

use rusqlite::{Connection, OpenFlags};

use crate::{
    Archive, ArchiveError, Result, load_block, rows,
    table::{ERAS, IDS, LISTS, RUNS, SUMMARIES, TERMS},
    value,
};

/// Returns the row of a block whose times are outside its segment's, so that searches skip it.
const MISPLACED_BLOCK: &str = "SELECT row FROM blocks LEFT JOIN epochs USING (epoch) WHERE
    (epochs.oldest <= blocks.oldest AND blocks.oldest <= blocks.newest
    AND blocks.newest <= epochs.newest) IS NOT TRUE";

impl Archive {
    /// Reads all of a file on a connection of its own, and returns the first damage that it finds.
    /// Writes continue meanwhile, but the write-ahead log grows until this returns.
    pub fn verify(file: &Path) -> Result<()> {
        let mut db = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        let db = db.transaction()?;
        let result: String = value(&db, "PRAGMA integrity_check(1)", [])?.unwrap_or_default();
        if result != "ok" {
            return Err(ArchiveError::Inconsistent(result.replace('\n', " ")));
        }
        if let Some(row) = value::<u64>(&db, MISPLACED_BLOCK, [])? {
            return Err(ArchiveError::Inconsistent(format!("block {row} has wrong times")));
        }
        for table in [TERMS, LISTS, IDS] {
            table.verify_all(&db)?;
        }
        for table in [SUMMARIES, RUNS] {
            table.verify_all(&db)?;
        }
        ERAS.verify_all(&db)?;
        for (row,) in rows::<(u64,)>(&db, "SELECT row FROM blocks", [])? {
            load_block(&db, row)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidegate_audit::{Block, Event};

    use super::*;

    #[test]
    fn finds_damage_that_hides_events() {
        for damage in [
            "",
            "DELETE FROM bodies",
            "UPDATE bodies SET bytes = substr(bytes, 2)",
            "UPDATE blocks SET oldest = oldest + 4096",
            "UPDATE blocks SET epoch = epoch + 1",
            "UPDATE epochs SET newest = 0",
            "INSERT INTO terms VALUES (1, 2, 3, x'00', 4)",
            "PRAGMA writable_schema = ON; DELETE FROM sqlite_schema WHERE name = 'blocks_by_epoch'",
        ] {
            let directory = tempfile::tempdir().unwrap();
            let file = directory.path().join("trail");
            let archive = Archive::open(&file, false).unwrap();
            let event = Event { id: vec![1; 16].into(), time: 10, ..Event::default() };
            archive.append(&Block::default().with_events(vec![event]), &[], 10).unwrap();
            archive.writer.lock().execute_batch(damage).unwrap();
            let result = Archive::verify(&file);
            assert_eq!(result.is_ok(), damage.is_empty(), "{damage}: {result:?}");
        }
    }
}
