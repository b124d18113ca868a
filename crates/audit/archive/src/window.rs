//! Measures the archive, and evicts its oldest segments before they expire.

use rusqlite::Connection;

use crate::{Archive, Result, rows, run, summaries, value, write};

/// Name of the fact that stores [`Archive::window_start`].
const WINDOW_START: &str = "window-start";

/// Returns the last row of the leading segments whose events are all older than `since`.
pub(crate) fn row_before(db: &Connection, since: u64) -> Result<u64> {
    // The unary plus makes SQLite use the index on time instead of scanning from the first segment.
    let sql = "SELECT coalesce(min(row) - 1, 0) FROM blocks
        WHERE epoch = (SELECT min(+epoch) FROM epochs WHERE newest >= ?)";
    Ok(value(db, sql, [since.min(u64::MAX / 2)])?.unwrap_or(0))
}

impl Archive {
    /// Returns the size of the blocks and their index, in bytes.
    pub fn size(&self) -> Result<u64> {
        let db = self.writer.lock();
        let number = |sql| value::<u64>(&db, sql, []).map(Option::unwrap_or_default);
        let pages = number("PRAGMA page_count")?.saturating_sub(number("PRAGMA freelist_count")?);
        Ok(pages * number("PRAGMA page_size")?)
    }

    /// Returns the time before which events may have been evicted, or 0 if none were.
    pub fn window_start(&self) -> Result<u64> {
        let stored = self.fact(WINDOW_START)?.and_then(|fact| fact.first_chunk().copied());
        Ok(stored.map_or(0, u64::from_be_bytes))
    }

    /// Records that the evicted blocks have all been stored again.
    pub fn clear_window_start(&self) -> Result<()> {
        run(&self.writer.lock(), "DELETE FROM facts WHERE name = ?", [WINDOW_START]).map(drop)
    }

    /// Makes the next block start a new segment.
    pub fn close_segment(&self) -> Result<()> {
        let sql = "UPDATE epochs SET weight = max(weight, ?)
            WHERE epoch = (SELECT max(epoch) FROM epochs)";
        run(&self.writer.lock(), sql, [summaries::SEGMENT_WEIGHT]).map(drop)
    }

    /// Deletes the first segment, unless it is the only one or has a block after row `upto`.
    /// Returns `true` if it was deleted.
    pub fn evict(&self, upto: u64, now: u64) -> Result<bool> {
        let start = self.window_start()?;
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        let sql = "SELECT epoch, newest FROM epochs WHERE epoch = (SELECT min(epoch) FROM epochs)
            AND epoch < (SELECT max(epoch) FROM epochs)
            AND NOT EXISTS (SELECT 1 FROM blocks WHERE blocks.epoch = epochs.epoch AND row > ?)";
        let Some((segment, newest)) = rows::<(u64, u64)>(&db, sql, [upto])?.pop() else {
            return Ok(false);
        };
        write::drop_index(&db, segment)?;
        summaries::expire(&db)?;
        write::delete_segment(&db, segment)?;
        // An event with a time far in the future must not stop the node from storing new ones.
        let start = start.max(newest.min(now) + 1);
        run(&db, "REPLACE INTO facts VALUES (?, ?)", (WINDOW_START, start.to_be_bytes()))?;
        db.commit()?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tidegate_audit::{Block, Event};

    use super::*;

    #[test]
    fn evicts_only_closed_segments_up_to_the_given_row() {
        let archive = Archive::in_memory().unwrap();
        for time in [10, 20, 30] {
            let event = Event { id: vec![1; 16].into(), time, ..Event::default() };
            archive.append(&Block::default().with_events(vec![event]), &[], time).unwrap();
            archive.close_segment().unwrap();
        }
        let listed = |since| archive.block_ids_after(0, b"", since, 9).unwrap().len();
        assert_eq!([0, 11, 30].map(listed), [3, 2, 1]);
        let evict = |upto| (archive.evict(upto, 99).unwrap(), archive.window_start().unwrap());
        let expected = [(false, 0), (true, 11), (false, 11), (true, 21), (false, 21)];
        assert_eq!([0, 1, 1, 3, 3].map(evict), expected);
        assert_eq!(archive.oldest_time().unwrap(), Some(30));
    }
}
