//! Index summaries, which let a search for a rare term skip most segments.
//!
//! Once a segment group is complete, its summary lists each term's events in one row. A summary can
//! have false positives but no false negatives.

use std::collections::BTreeMap;

use rusqlite::Connection;

use crate::{
    Archive, ArchiveError, Result, ids, lists, rows, run, runs,
    table::{ERAS, LISTS, SUMMARIES, TERMS, Table},
    value,
};

/// Capacity of a segment, counted as its events plus an overhead per block. A full segment's index
/// is about a megabyte, and one merge can touch any page of it.
pub(crate) const SEGMENT_WEIGHT: usize = if cfg!(test) { 64 } else { 16_384 };
/// Each segment of a group has one bit in a `u32`.
const SEGMENTS_PER_GROUP: u64 = if cfg!(test) { 2 } else { 32 };
/// A summary stores no postings for a term with more events than this, a sixteenth of a full group.
/// Such a term is so common that the first segments fill a page of results.
const POSTINGS_MAX: usize = if cfg!(test) { 24 } else { 32_768 };
/// Rows that one step reads per segment, plus the remaining rows of its last term.
const STEP_ROWS: u32 = if cfg!(test) { 16 } else { 1_024 };
/// Ids that one step takes from buckets, plus any others with the same last term.
const STEP_IDS: usize = if cfg!(test) { 4 } else { 40_000 };

/// An event: its segment's offset in the group, and a hash of its row and position.
type Posting = [u8; 3];

fn posting(segment: u64, row: u64, position: u8) -> Posting {
    let [low, high, ..] = row.wrapping_mul(0x9e37).wrapping_add(position.into()).to_le_bytes();
    [(segment % SEGMENTS_PER_GROUP) as u8, high, low]
}

/// Returns a bitmap of the group's segments that might have an event with all terms.
fn segments_with(db: &mut Connection, group: u64, terms: &[i64]) -> Result<u64> {
    let db = db.transaction()?;
    if ERAS.get(&db, "era = ?", [group])?.is_none_or(|next_term| !next_term.is_empty()) {
        return Ok(u64::MAX);
    }
    // The summary can lack a segment whose index was dropped.
    let sql = "SELECT epoch FROM epochs WHERE epoch >= ? AND epoch < ? AND NOT is_indexed";
    let unindexed =
        rows::<(u64,)>(&db, sql, (group * SEGMENTS_PER_GROUP, (group + 1) * SEGMENTS_PER_GROUP))?;
    let unindexed =
        unindexed.iter().fold(0, |bits, (segment,)| bits | 1 << (segment % SEGMENTS_PER_GROUP));
    // A search by id has no other term.
    let id_segments = if let [term] = terms { runs::segments_with(&db, group, *term)? } else { 0 };
    Ok(unindexed | u64::from(id_segments) | segments_from_postings(&db, group, terms)?)
}

/// Like [`segments_with`], using only the terms' posting lists.
fn segments_from_postings(db: &Connection, group: u64, terms: &[i64]) -> Result<u64> {
    let mut lists = Vec::new();
    for term in terms {
        let Some(list) = SUMMARIES.get(db, "era = ? AND term = ?", (group, term))? else {
            return Ok(0);
        };
        lists.extend((!list.is_empty()).then_some(list));
    }
    let mut lists: Vec<&[Posting]> = lists.iter().map(|list| list.as_chunks().0).collect();
    lists.sort_by_key(|list| list.len());
    let Some((rarest, others)) = lists.split_first() else { return Ok(u64::MAX) };
    let in_all = rarest.iter().filter(|p| others.iter().all(|list| list.binary_search(p).is_ok()));
    Ok(in_all.fold(0, |bits, [segment, ..]| bits | 1 << (u64::from(*segment) % SEGMENTS_PER_GROUP)))
}

/// Caches a bitmap of candidate segments for each group that a search has read.
#[derive(Debug, Default)]
pub(crate) struct SegmentFilter(BTreeMap<u64, u64>);

impl SegmentFilter {
    /// Returns `false` if an intact summary shows that no event in the segment has all terms.
    pub(crate) fn may_match(
        &mut self,
        archive: &Archive,
        segment: u64,
        terms: &[i64],
    ) -> Result<bool> {
        let group = segment / SEGMENTS_PER_GROUP;
        let bits = match self.0.get(&group) {
            Some(bits) => *bits,
            None => archive
                .if_intact(segments_with(&mut archive.reader(), group, terms))?
                .unwrap_or(u64::MAX),
        };
        self.0.insert(group, bits);
        Ok(bits >> (segment % SEGMENTS_PER_GROUP) & 1 == 1)
    }
}

/// Removes a term that only a deleted block had.
pub(crate) fn remove_term(db: &Connection, segment: u64, term: i64) -> Result<()> {
    let key = (segment / SEGMENTS_PER_GROUP, term);
    match SUMMARIES.get(db, "era = ? AND term = ?", key) {
        Ok(Some(postings)) if postings.len() == size_of::<Posting>() => {
            run(db, "DELETE FROM summaries WHERE era = ? AND term = ?", key).map(drop)
        }
        // A damaged row stays, so that searches keep noticing it.
        Ok(_) | Err(ArchiveError::DamagedIndex) => Ok(()),
        Err(error) => Err(error),
    }
}

fn drop_summary(db: &Connection, group: u64) -> Result<()> {
    for table in ["summaries", "runs", "eras"] {
        run(db, &format!("DELETE FROM {table} WHERE era = ?"), [group])?;
    }
    Ok(())
}

/// Drops the summary of one group that has no indexed segment left. Returns false if there is none.
pub(crate) fn expire(db: &Connection) -> Result<bool> {
    let sql = "SELECT era FROM eras WHERE NOT EXISTS (
        SELECT 1 FROM epochs WHERE is_indexed AND epoch >= era * ?1 AND epoch < (era + 1) * ?1) \
         LIMIT 1";
    let Some(group) = value::<u64>(db, sql, [SEGMENTS_PER_GROUP])? else { return Ok(false) };
    drop_summary(db, group)?;
    Ok(true)
}

/// Returns the group to summarize and its next term, starting with the newest complete group.
fn next_unfinished_group(archive: &Archive, db: &Connection) -> Result<Option<(u64, i64)>> {
    let sql = "SELECT era FROM eras WHERE length(next_term) > 0 LIMIT 1";
    if let Some(group) = value::<u64>(db, sql, [])? {
        let next_term = archive.if_intact(ERAS.get(db, "era = ?", [group]))?.flatten();
        if let Some(next_term) = next_term.as_ref().and_then(|bytes| bytes.first_chunk()) {
            return Ok(Some((group, i64::from_le_bytes(*next_term))));
        }
        // The progress is unknown, so the summary starts over.
        drop_summary(db, group)?;
    }
    let sql = "SELECT epoch / ?1 FROM epochs WHERE is_indexed AND epoch < (SELECT max(epoch) \
         FROM epochs) / ?1 * ?1
        AND epoch / ?1 NOT IN (SELECT era FROM eras) ORDER BY epoch DESC LIMIT 1";
    let Some(group) = value::<u64>(db, sql, [SEGMENTS_PER_GROUP])? else { return Ok(None) };
    // Mark its segments full, so that they get no more blocks even if all later ones expire.
    run(
        db,
        "UPDATE epochs SET weight = ? WHERE epoch / ? = ?",
        (SEGMENT_WEIGHT, SEGMENTS_PER_GROUP, group),
    )?;
    Ok(Some((group, i64::MIN)))
}

/// Summarizes one batch of a group's terms, starting at `from`. Returns the last term covered.
fn summarize_step(archive: &Archive, db: &Connection, group: u64, from: i64) -> Result<i64> {
    let (segments, mut upto) =
        (group * SEGMENTS_PER_GROUP..(group + 1) * SEGMENTS_PER_GROUP, ids::bucket_end(from));
    for segment in segments.clone() {
        for sql in [
            "SELECT term FROM terms WHERE epoch = ? AND term >= ? ORDER BY term LIMIT 1 OFFSET ?",
            "SELECT term FROM lists WHERE epoch = ? AND term >= ? ORDER BY term LIMIT 1 OFFSET ?",
        ] {
            upto = upto.min(value(db, sql, (segment, from, STEP_ROWS))?.unwrap_or(i64::MAX));
        }
    }
    let mut bucket = Vec::new();
    for segment in segments.clone() {
        let found = archive
            .or_drop_index(db, segment, ids::find_in_range(db, segment, &(from..=upto)))?
            .into_iter();
        bucket.extend(found.map(|(term, row, position)| (term, posting(segment, row, position))));
    }
    bucket.sort_unstable();
    // A node can choose ids that all fall into one bucket.
    upto = bucket.get(STEP_IDS).map_or(upto, |(term, _)| *term);
    let mut postings = BTreeMap::<i64, Vec<Posting>>::new();
    let due = bucket.into_iter().take_while(|(term, _)| *term <= upto);
    runs::insert(db, group, due.map(|(term, [segment, ..])| (term, 1 << segment)))?;
    for segment in segments {
        let read = |table: Table<3>| {
            let found =
                table.select(db, "epoch = ? AND term BETWEEN ? AND ?", (segment, from, upto));
            archive.or_drop_index(db, segment, found)
        };
        for ([_, term, row], positions) in read(TERMS)? {
            let row = row.cast_unsigned();
            let list = postings.entry(term).or_default();
            if list.len() <= POSTINGS_MAX {
                list.extend(positions.into_iter().map(|position| posting(segment, row, position)));
            }
        }
        for ([_, term, first], items) in read(LISTS)? {
            let list = postings.entry(term).or_default();
            for (row, packed) in lists::blocks_of(first.cast_unsigned(), &items) {
                if list.len() <= POSTINGS_MAX {
                    list.extend(
                        packed
                            .positions()
                            .into_iter()
                            .map(|position| posting(segment, row, position)),
                    );
                }
            }
        }
    }
    for (term, mut list) in postings {
        if list.len() > POSTINGS_MAX {
            list.clear();
        }
        list.sort_unstable();
        SUMMARIES.put(db, [group.cast_signed(), term], list.as_flattened())?;
    }
    Ok(upto)
}

impl Archive {
    /// Performs one short step of summarizing a complete segment group. Returns false if there is
    /// nothing to do.
    pub fn summarize(&self) -> Result<bool> {
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        let Some((group, from)) = next_unfinished_group(self, &db)? else { return Ok(false) };
        let next = summarize_step(self, &db, group, from)?.checked_add(1).map(i64::to_le_bytes);
        ERAS.put(&db, [group.cast_signed()], next.as_ref().map_or(&[], |term| term))?;
        db.commit()?;
        Ok(true)
    }
}
