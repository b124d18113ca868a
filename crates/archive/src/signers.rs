//! Tells who has signed an event. A voter asks before it signs its own copy.

use rusqlite::Connection;
use tidegate_audit::{Event, Kind, id_term};

use crate::{Archive, Result, ids, lists, reindex, rows, table::TERMS, value};

/// An event arrives at most so many milliseconds before its own time. If the clocks differ by more,
/// a voter signs it a second time.
const EARLY_MILLIS: u64 = 600_000;

/// An event that is asked for: the term of its id, its time, and its place in the answer.
type Asked = (i64, u64, usize);

/// The epochs that may have events between two times, each with its own times and
/// whether it has an index.
fn epochs(db: &Connection, from: u64, to: u64) -> Result<Vec<(u64, u64, u64, bool)>> {
    // A block can claim any times, but an epoch that was over before an event does not have it.
    let sql = "SELECT epoch FROM epochs WHERE began < ? ORDER BY epoch DESC LIMIT 1";
    let first: u64 = value(db, sql, [from.saturating_sub(EARLY_MILLIS)])?.unwrap_or(0);
    let sql = "SELECT epoch, oldest, newest, is_indexed FROM epochs
        WHERE epoch >= ? AND newest >= ? AND oldest <= ?";
    rows(db, sql, (first, from, to))
}

/// The rows of an epoch's blocks that have one of these events, each with that event's place.
/// The events are sorted, and each bucket is read once.
fn holding(db: &Connection, epoch: u64, asked: &[Asked]) -> Result<Vec<(u64, usize)>> {
    let mut found = Vec::new();
    let is_asked = |term| asked.binary_search_by_key(&term, |(term, ..)| *term).is_ok();
    let waiting = lists::waiting_ids(db, epoch, is_asked)?;
    for bucket in asked.chunk_by(|one, other| ids::bucket_end(one.0) == ids::bucket_end(other.0)) {
        let Some(((first, ..), (last, ..))) = bucket.first().zip(bucket.last()) else { continue };
        let mut known = ids::within(db, epoch, &(*first..=*last))?;
        known.extend(waiting.iter().filter(|(term, ..)| (first..=last).contains(&term)));
        for (term, _, place) in bucket {
            found.extend(known.iter().filter(|id| id.0 == *term).map(|(_, row, _)| (*row, *place)));
            let small = TERMS.select(db, "epoch = ? AND term = ?", (epoch, term))?;
            found.extend(small.into_iter().map(|([.., row], _)| (row.cast_unsigned(), *place)));
        }
    }
    Ok(found)
}

impl Archive {
    /// Computes [`holding`] from the blocks, for an epoch without an intact index. A damaged block
    /// is skipped, so its events are signed again.
    fn holding_unindexed(
        &self,
        db: &Connection,
        epoch: u64,
        asked: &[Asked],
    ) -> Result<Vec<(u64, usize)>> {
        let mut found = Vec::new();
        for (row,) in rows(db, "SELECT row FROM blocks WHERE epoch = ?", [epoch])? {
            let Some(index) = self.if_intact(reindex(db, row))?.flatten() else { continue };
            for id in index.ids {
                let from = asked.iter().skip(asked.partition_point(|(term, ..)| *term < id));
                found.extend(from.take_while(|(term, ..)| *term == id).map(|it| (row, it.2)));
            }
        }
        Ok(found)
    }

    /// For each event, the nodes that have signed one with its id, and the kinds of their blocks.
    pub fn signers<'e>(
        &self,
        events: impl Iterator<Item = &'e Event>,
    ) -> Result<Vec<Vec<(u64, Kind)>>> {
        let ask = |(place, event): (usize, &Event)| {
            (id_term(event.account, &event.id), event.time.min(u64::MAX / 2), place)
        };
        let mut asked: Vec<Asked> = events.enumerate().map(ask).collect();
        asked.sort_unstable();
        let mut signers = vec![Vec::new(); asked.len()];
        let times = asked.iter().map(|(_, time, _)| *time);
        let Some((from, to)) = times.clone().min().zip(times.max()) else { return Ok(signers) };
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        for (epoch, oldest, newest, is_indexed) in epochs(&db, from, to)? {
            let mut within = asked.clone();
            within.retain(|(_, time, _)| (oldest..=newest).contains(time));
            if within.is_empty() {
                continue;
            }
            let indexed =
                if is_indexed { self.if_intact(holding(&db, epoch, &within))? } else { None };
            let blocks = indexed.map_or_else(|| self.holding_unindexed(&db, epoch, &within), Ok)?;
            for (row, place) in blocks {
                let found = rows(&db, "SELECT node, kind FROM blocks WHERE row = ?", [row])?;
                let known = |(node, kind): (u64, i32)| (node, kind.try_into().unwrap_or_default());
                if let Some(signers) = signers.get_mut(place) {
                    signers.extend(found.into_iter().map(known));
                }
            }
        }
        Ok(signers)
    }
}
