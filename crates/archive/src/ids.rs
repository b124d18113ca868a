//! The ids of a large block's events, in a few rows.
//!
//! Every id is a term of its own, and ids come in no order. With a row for each, every write would
//! touch all pages of the epoch's index. So a block adds one row to each of sixteen buckets, and a
//! search for an id reads one bucket of each epoch that it opens.

use core::ops::RangeInclusive;

use rusqlite::Connection;

use crate::{Result, table::IDS};

/// A block with fewer events has its ids in `terms`.
pub(crate) const EVENTS_MIN: usize = if cfg!(test) { 4 } else { 32 };
/// The bits of a term that don't choose its bucket.
const LOW_BITS: u32 = 60;

/// The term of an id, and the place of its event.
type Item = [u8; 9];

/// The last term in the bucket of this one.
pub(crate) fn bucket_end(term: i64) -> i64 {
    term | ((1 << LOW_BITS) - 1)
}

pub(crate) fn insert(db: &Connection, epoch: u64, row: i64, ids: &[i64]) -> Result<()> {
    let mut placed: Vec<(i64, u8)> = ids.iter().copied().zip(0..=u8::MAX).collect();
    placed.sort_unstable();
    let mut items = Vec::new();
    for bucket in placed.chunk_by(|one, other| one.0 >> LOW_BITS == other.0 >> LOW_BITS) {
        items.clear();
        for (term, place) in bucket {
            items.extend_from_slice(&term.to_le_bytes());
            items.push(*place);
        }
        let number = bucket.first().map_or(0, |(term, _)| term >> LOW_BITS);
        IDS.put(db, [epoch.cast_signed(), number, row], &items)?;
    }
    Ok(())
}

/// The term, row and place of an epoch's ids within a range of one bucket.
pub(crate) fn within(
    db: &Connection,
    epoch: u64,
    terms: &RangeInclusive<i64>,
) -> Result<Vec<(i64, u64, u8)>> {
    let bucket = terms.start() >> LOW_BITS;
    let mut found = Vec::new();
    for ([.., row], items) in IDS.select(db, "epoch = ? AND bucket = ?", (epoch, bucket))? {
        let row = row.cast_unsigned();
        let items: &[Item] = items.as_chunks().0;
        let all = items.iter().map(|[term @ .., place]| (i64::from_le_bytes(*term), row, *place));
        found.extend(all.filter(|(term, ..)| terms.contains(term)));
    }
    Ok(found)
}
