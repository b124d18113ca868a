//! The ids of an era's buckets in its summary: sorted, and many to a row.
//!
//! A row for each id was most of the work of a summary.

use rusqlite::Connection;

use crate::{Result, table::RUNS};

/// Ids of a row. A longer row would take a page of its own.
const RUN_IDS: usize = if cfg!(test) { 3 } else { 80 };

/// The term of an id, and a bit for each epoch of the era that has it.
type Item = [u8; 12];

/// Adds ids with the bits of their epochs. They are sorted, and above all that the era has so far.
pub(crate) fn insert(
    db: &Connection,
    era: u64,
    ids: impl Iterator<Item = (i64, u32)>,
) -> Result<()> {
    let mut ids: Vec<_> = ids.collect();
    // Several nodes may have signed one event.
    ids.dedup_by(|next, kept| {
        kept.1 |= if next.0 == kept.0 { next.1 } else { 0 };
        next.0 == kept.0
    });
    let mut items = Vec::new();
    for run in ids.chunks(RUN_IDS) {
        items.clear();
        for (term, epochs) in run {
            items.extend_from_slice(&term.to_le_bytes());
            items.extend_from_slice(&epochs.to_le_bytes());
        }
        RUNS.put(db, [era.cast_signed(), run.first().map_or(0, |(term, _)| *term)], &items)?;
    }
    Ok(())
}

/// A bit for each epoch of an era whose buckets have this term.
pub(crate) fn epochs_with(db: &Connection, era: u64, term: i64) -> Result<u32> {
    let condition = "era = ? AND first <= ? ORDER BY first DESC LIMIT 1";
    let items = RUNS.get(db, condition, (era, term))?.unwrap_or_default();
    let items: &[Item] = items.as_chunks().0;
    let found = items.iter().find_map(|item| item.strip_prefix(&term.to_le_bytes())?.first_chunk());
    Ok(found.copied().map_or(0, u32::from_le_bytes))
}
