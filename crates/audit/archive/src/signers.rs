//! Finds the nodes that have signed an event. A voter checks this before signing its own copy.

use rusqlite::Connection;
use tidegate_audit::{BlockKind, Event, id_term};

use crate::{Archive, Result, ids, lists, reindex, rows, table::TERMS, value};

/// How long before its own timestamp an event can arrive. With more clock skew than this, a voter
/// signs a duplicate.
const EARLY_MILLIS: u64 = 600_000;

/// An event to look up: its id term, its time, and its index in the result.
type EventLookup = (i64, u64, usize);

/// Returns the segments that might have events in a time range, each with its own range and whether
/// it is indexed.
fn segments_in_range(db: &Connection, from: u64, to: u64) -> Result<Vec<(u64, u64, u64, bool)>> {
    // A block can claim any time, but a segment that was closed before an event occurred cannot
    // contain it.
    let sql = "SELECT epoch FROM epochs WHERE began < ? ORDER BY epoch DESC LIMIT 1";
    let first: u64 = value(db, sql, [from.saturating_sub(EARLY_MILLIS)])?.unwrap_or(0);
    let sql = "SELECT epoch, oldest, newest, is_indexed FROM epochs
        WHERE epoch >= ? AND newest >= ? AND oldest <= ?";
    rows(db, sql, (first, from, to))
}

/// Returns the rows of a segment's blocks that contain one of the events, each with that event's
/// result index. `lookups` must be sorted, so that each bucket is read once.
fn blocks_containing(
    db: &Connection,
    segment: u64,
    lookups: &[EventLookup],
) -> Result<Vec<(u64, usize)>> {
    let mut found = Vec::new();
    let is_wanted = |term| lookups.binary_search_by_key(&term, |(term, ..)| *term).is_ok();
    let staged = lists::staged_ids(db, segment, is_wanted)?;
    for bucket in lookups.chunk_by(|one, other| ids::bucket_end(one.0) == ids::bucket_end(other.0))
    {
        let Some(((first, ..), (last, ..))) = bucket.first().zip(bucket.last()) else { continue };
        let mut bucket_ids = ids::find_in_range(db, segment, &(*first..=*last))?;
        bucket_ids.extend(staged.iter().filter(|(term, ..)| (first..=last).contains(&term)));
        for (term, _, result_index) in bucket {
            found.extend(
                bucket_ids
                    .iter()
                    .filter(|id| id.0 == *term)
                    .map(|(_, row, _)| (*row, *result_index)),
            );
            let small = TERMS.select(db, "epoch = ? AND term = ?", (segment, term))?;
            found.extend(
                small.into_iter().map(|([.., row], _)| (row.cast_unsigned(), *result_index)),
            );
        }
    }
    Ok(found)
}

impl Archive {
    /// Computes [`blocks_containing`] from the blocks, for a segment without an intact index. A
    /// damaged block is skipped, so its events are signed again.
    fn blocks_containing_unindexed(
        &self,
        db: &Connection,
        segment: u64,
        lookups: &[EventLookup],
    ) -> Result<Vec<(u64, usize)>> {
        let mut found = Vec::new();
        for (row,) in rows(db, "SELECT row FROM blocks WHERE epoch = ?", [segment])? {
            let Some(index) = self.if_intact(reindex(db, row))?.flatten() else { continue };
            for id in index.ids {
                let from = lookups.iter().skip(lookups.partition_point(|(term, ..)| *term < id));
                found.extend(
                    from.take_while(|(term, ..)| *term == id).map(|lookup| (row, lookup.2)),
                );
            }
        }
        Ok(found)
    }

    /// Returns, for each event, the nodes that signed an event with its id and the kinds of their
    /// blocks.
    pub fn signers<'e>(
        &self,
        events: impl Iterator<Item = &'e Event>,
    ) -> Result<Vec<Vec<(u64, BlockKind)>>> {
        let to_lookup = |(result_index, event): (usize, &Event)| {
            (id_term(event.account, &event.id), event.time.min(u64::MAX / 2), result_index)
        };
        let mut lookups: Vec<EventLookup> = events.enumerate().map(to_lookup).collect();
        lookups.sort_unstable();
        let mut signers = vec![Vec::new(); lookups.len()];
        let times = lookups.iter().map(|(_, time, _)| *time);
        let Some((from, to)) = times.clone().min().zip(times.max()) else { return Ok(signers) };
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        for (segment, oldest, newest, is_indexed) in segments_in_range(&db, from, to)? {
            let mut within = lookups.clone();
            within.retain(|(_, time, _)| (oldest..=newest).contains(time));
            if within.is_empty() {
                continue;
            }
            let indexed = if is_indexed {
                self.if_intact(blocks_containing(&db, segment, &within))?
            } else {
                None
            };
            let blocks = indexed
                .map_or_else(|| self.blocks_containing_unindexed(&db, segment, &within), Ok)?;
            for (row, result_index) in blocks {
                let found = rows(&db, "SELECT node, kind FROM blocks WHERE row = ?", [row])?;
                // A block of an unknown kind must not count as a copy of the event.
                let to_signer = |(node, kind): (u64, i32)| Some((node, kind.try_into().ok()?));
                if let Some(signers) = signers.get_mut(result_index) {
                    signers.extend(found.into_iter().filter_map(to_signer));
                }
            }
        }
        Ok(signers)
    }
}
