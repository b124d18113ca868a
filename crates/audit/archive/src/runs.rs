//! The event ids in a segment group's summary, sorted and packed many to a row.
//!
//! One row per id would dominate the cost of building a summary.

use rusqlite::Connection;

use crate::{Result, table::RUNS};

/// Ids per row. A longer row would need an overflow page.
const RUN_IDS: usize = if cfg!(test) { 3 } else { 80 };

/// An id's term and a bitmap of the group's segments that contain it.
type Item = [u8; 12];

/// Adds ids with their segment bitmaps. They must be sorted and greater than all ids already in the
/// group.
pub(crate) fn insert(
    db: &Connection,
    group: u64,
    ids: impl Iterator<Item = (i64, u32)>,
) -> Result<()> {
    let mut ids: Vec<_> = ids.collect();
    // Several nodes may have signed one event.
    ids.dedup_by(|next, previous| {
        previous.1 |= if next.0 == previous.0 { next.1 } else { 0 };
        next.0 == previous.0
    });
    let mut items = Vec::new();
    for run in ids.chunks(RUN_IDS) {
        items.clear();
        for (term, segments) in run {
            items.extend_from_slice(&term.to_le_bytes());
            items.extend_from_slice(&segments.to_le_bytes());
        }
        RUNS.put(db, [group.cast_signed(), run.first().map_or(0, |(term, _)| *term)], &items)?;
    }
    Ok(())
}

/// Returns a bitmap of the group's segments whose buckets contain `term`.
pub(crate) fn segments_with(db: &Connection, group: u64, term: i64) -> Result<u32> {
    let condition = "era = ? AND first <= ? ORDER BY first DESC LIMIT 1";
    let items = RUNS.get(db, condition, (group, term))?.unwrap_or_default();
    let items: &[Item] = items.as_chunks().0;
    let found = items.iter().find_map(|item| item.strip_prefix(&term.to_le_bytes())?.first_chunk());
    Ok(found.copied().map_or(0, u32::from_le_bytes))
}
