//! Stores the event ids of a large block in a few rows.
//!
//! Every id is a distinct, random term. With one row per id, every write would touch all pages of
//! the segment's index. Instead, a block adds one row to each of sixteen buckets, and a search by
//! id reads one bucket per segment.

use core::ops::RangeInclusive;

use rusqlite::Connection;

use crate::{
    Result,
    table::{IDS, TERMS},
};

/// A block with fewer events stores its ids in `terms`.
const EVENTS_MIN: usize = if cfg!(test) { 4 } else { 32 };
/// The bits of a term that do not select its bucket.
const LOW_BITS: u32 = 60;

/// An id's term and its event's position in the block.
type Item = [u8; 9];

/// Returns the last term in the same bucket as `term`.
pub(crate) fn bucket_end(term: i64) -> i64 {
    term | ((1 << LOW_BITS) - 1)
}

pub(crate) fn insert(db: &Connection, segment: u64, row: i64, ids: &[i64]) -> Result<()> {
    let mut sorted: Vec<(i64, u8)> = ids.iter().copied().zip(0..=u8::MAX).collect();
    sorted.sort_unstable();
    if ids.len() < EVENTS_MIN {
        for events in sorted.chunk_by(|one, other| one.0 == other.0) {
            let term = events.first().map_or(0, |(term, _)| *term);
            let positions: Vec<u8> = events.iter().map(|(_, position)| *position).collect();
            TERMS.put(db, [segment.cast_signed(), term, row], &positions)?;
        }
        return Ok(());
    }
    let mut items = Vec::new();
    for bucket in sorted.chunk_by(|one, other| one.0 >> LOW_BITS == other.0 >> LOW_BITS) {
        items.clear();
        for (term, position) in bucket {
            items.extend_from_slice(&term.to_le_bytes());
            items.push(*position);
        }
        let number = bucket.first().map_or(0, |(term, _)| term >> LOW_BITS);
        IDS.put(db, [segment.cast_signed(), number, row], &items)?;
    }
    Ok(())
}

/// Returns the term, row and position of a segment's ids in a range, which must lie within one
/// bucket.
pub(crate) fn find_in_range(
    db: &Connection,
    segment: u64,
    terms: &RangeInclusive<i64>,
) -> Result<Vec<(i64, u64, u8)>> {
    let bucket = terms.start() >> LOW_BITS;
    let mut found = Vec::new();
    for ([.., row], items) in IDS.select(db, "epoch = ? AND bucket = ?", (segment, bucket))? {
        let row = row.cast_unsigned();
        let items: &[Item] = items.as_chunks().0;
        let all =
            items.iter().map(|[term @ .., position]| (i64::from_le_bytes(*term), row, *position));
        found.extend(all.filter(|(term, ..)| terms.contains(term)));
    }
    Ok(found)
}
