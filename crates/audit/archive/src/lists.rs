//! Posting lists for blocks of requests. A block's index is staged in one row of the `waiting`
//! table until that table or the segment is full, and is then merged into lists.
//!
//! With one row per term and block, every write would rewrite most pages of the segment's index. A
//! list covers many blocks for one term and is written once.
//!
//! Invariant: only blocks in the last segment are staged.

use core::ops::RangeInclusive;

use rusqlite::{Connection, Row};
use tidegate_audit::BlockIndex;

use crate::{
    Archive, Result, ids, reindex, run,
    table::{self, LISTS},
    value,
};

/// The weight of a block in addition to its events.
const BLOCK_WEIGHT: usize = 3;
/// A block is staged only if it has at most this many terms per unit of its weight, which bounds
/// the cost of a merge.
const TERMS_PER_WEIGHT_MAX: usize = 8;
/// Maximum number of staged blocks. Every search of the last segment reads all of them.
const STAGED_MAX: u32 = if cfg!(test) { 6 } else { 512 };
/// Target size of a list. A longer row would need an overflow page.
const LIST_BYTES: usize = if cfg!(test) { 12 } else { 900 };
/// Size of a bitmap with one bit per event in a block.
const BITMAP_BYTES: usize = 32;

pub(crate) const ALL_ROWS: RangeInclusive<u64> = 0..=u64::MAX / 2;

/// Event positions within one block: a bitmap, or one byte per position if that is shorter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PackedPositions<'a>(&'a [u8]);

impl PackedPositions<'_> {
    /// Returns the positions in ascending order.
    pub(crate) fn positions(self) -> Vec<u8> {
        if self.0.len() < BITMAP_BYTES {
            return self.0.to_vec();
        }
        let is_set = |position: &u8| {
            self.0
                .get(usize::from(position / 8))
                .is_some_and(|bits| bits >> (position % 8) & 1 == 1)
        };
        (0..=u8::MAX).filter(is_set).collect()
    }

    /// Appends an item: the key, the length of the positions, and the positions.
    fn put(self, key: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(key);
        out.push(self.0.len().to_le_bytes()[0]);
        out.extend_from_slice(self.0);
    }
}

fn bitmap(positions: &[u8]) -> [u8; BITMAP_BYTES] {
    let mut bitmap = [0; BITMAP_BYTES];
    for position in positions {
        if let Some(bits) = bitmap.get_mut(usize::from(position / 8)) {
            *bits |= 1 << (position % 8);
        }
    }
    bitmap
}

/// Iterates over the items in a row, each with its `N`-byte key.
fn items<const N: usize>(mut rest: &[u8]) -> impl Iterator<Item = ([u8; N], PackedPositions<'_>)> {
    core::iter::from_fn(move || {
        let key = *rest.split_off(..N)?.first_chunk()?;
        let length = *rest.split_off_first()?;
        Some((key, PackedPositions(rest.split_off(..usize::from(length))?)))
    })
}

/// Iterates over a staged block's terms in ascending order.
fn terms_of(bytes: &[u8]) -> impl Iterator<Item = (i64, PackedPositions<'_>)> {
    items(bytes).map(|(term, positions)| (i64::from_le_bytes(term), positions))
}

/// Iterates over a staged block's id terms in event order.
fn ids_of(bytes: &[u8]) -> impl Iterator<Item = i64> {
    bytes.as_chunks().0.iter().copied().map(i64::from_le_bytes)
}

/// Iterates over the blocks in a list that starts at row `first`.
pub(crate) fn blocks_of(
    first: u64,
    list: &[u8],
) -> impl Iterator<Item = (u64, PackedPositions<'_>)> {
    items(list).map(move |(row_offset, positions)| {
        (first + u64::from(u16::from_le_bytes(row_offset)), positions)
    })
}

/// Returns a block's share of a segment's capacity.
pub(crate) fn weight(index: &BlockIndex) -> usize {
    index.ids.len() + BLOCK_WEIGHT
}

/// Returns false if a block has too many terms to be staged.
pub(crate) fn can_stage(index: &BlockIndex) -> bool {
    index.other_terms().count() <= TERMS_PER_WEIGHT_MAX * weight(index)
}

/// A staged block's row, ids and other terms.
type StagedIndex = (u64, Vec<u8>, Vec<u8>);

fn encode(row: u64, index: &BlockIndex) -> StagedIndex {
    let ids: Vec<_> = index.ids.iter().map(|id| id.to_le_bytes()).collect();
    let mut terms = Vec::new();
    for (term, positions) in index.other_terms() {
        let bitmap = (positions.len() >= BITMAP_BYTES).then(|| bitmap(positions));
        PackedPositions(bitmap.as_ref().map_or(positions, |bits| bits))
            .put(&term.to_le_bytes(), &mut terms);
    }
    (row, ids.into_flattened(), terms)
}

fn checksum((row, ids, terms): &StagedIndex) -> u32 {
    table::checksum("waiting", &[row.cast_signed()], &[ids, terms])
}

/// Stores a block's whole index in one row.
pub(crate) fn stage(db: &Connection, row: i64, index: &BlockIndex) -> Result<()> {
    let staged = encode(row.cast_unsigned(), index);
    let sql = "INSERT INTO waiting VALUES (?, ?, ?, ?)";
    run(db, sql, (row, checksum(&staged), &staged.1, &staged.2)).map(drop)
}

/// Returns the staged indexes of a segment's blocks within a range of rows. A damaged index is
/// rebuilt from its block; if that is damaged too, the result is `DamagedIndex`.
fn load_staged(
    db: &Connection,
    segment: u64,
    within: &RangeInclusive<u64>,
) -> Result<Vec<StagedIndex>> {
    if last_segment(db)? != Some(segment) {
        return Ok(Vec::new());
    }
    let read = |found: &Row<'_>| {
        let intact = || {
            let staged = (found.get(0).ok()?, found.get(2).ok()?, found.get(3).ok()?);
            (found.get(1) == Ok(checksum(&staged))).then_some(staged)
        };
        Ok((found.get(0)?, intact()))
    };
    let sql = "SELECT row, checksum, ids, terms FROM waiting WHERE row BETWEEN ? AND ?";
    let (mut statement, mut all) = (db.prepare_cached(sql)?, Vec::new());
    for found in statement.query_map((within.start(), within.end()), read)? {
        all.extend(match found? {
            (_, Some(intact)) => Some(intact),
            (row, None) => reindex(db, row)?.map(|index| encode(row, &index)),
        });
    }
    Ok(all)
}

/// Returns the only segment that can have staged blocks.
pub(crate) fn last_segment(db: &Connection) -> Result<Option<u64>> {
    value(db, "SELECT epoch FROM epochs ORDER BY epoch DESC LIMIT 1", [])
}

/// Merges the staged blocks if they span [`STAGED_MAX`] rows, which is cheaper than counting them.
pub(crate) fn merge_if_full(archive: &Archive, db: &Connection) -> Result<()> {
    let sql =
        "SELECT (SELECT max(row) FROM waiting) - row + 1 >= ? FROM waiting ORDER BY row LIMIT 1";
    if value(db, sql, [STAGED_MAX])? == Some(true) { merge(archive, db) } else { Ok(()) }
}

/// Moves the terms of all staged blocks into lists, and their ids into buckets.
pub(crate) fn merge(archive: &Archive, db: &Connection) -> Result<()> {
    let Some(segment) = last_segment(db)? else { return Ok(()) };
    let staged = archive.or_drop_index(db, segment, load_staged(db, segment, &ALL_ROWS))?;
    let mut all = Vec::new();
    for (row, ids, terms) in &staged {
        ids::insert(db, segment, row.cast_signed(), &ids_of(ids).collect::<Vec<_>>())?;
        all.extend(terms_of(terms).map(|(term, positions)| (term, *row, positions)));
    }
    all.sort_unstable();
    let (mut all, mut list) = (all.into_iter().peekable(), Vec::new());
    while let Some((term, first, _)) = all.peek().copied() {
        list.clear();
        while let Some((next, row, positions)) = all.peek()
            && *next == term
            && list.len() < LIST_BYTES
            && let Ok(row_offset) = u16::try_from(row - first)
        {
            positions.put(&row_offset.to_le_bytes(), &mut list);
            all.next();
        }
        LISTS.put(db, [segment.cast_signed(), term, first.cast_signed()], &list)?;
    }
    run(db, "DELETE FROM waiting", []).map(drop)
}

/// Visits a segment's staged and merged blocks that have a term and lie within a range of rows.
/// Must be called in a transaction, because a merge moves them.
pub(crate) fn visit(
    db: &Connection,
    (segment, term): (u64, i64),
    within: &RangeInclusive<u64>,
    mut visitor: impl FnMut(u64, PackedPositions<'_>),
) -> Result<()> {
    let condition = "epoch = ? AND term = ? AND first <= ?";
    for ([.., first], list) in LISTS.select(db, condition, (segment, term, within.end()))? {
        let blocks =
            blocks_of(first.cast_unsigned(), &list).filter(|(row, _)| within.contains(row));
        blocks.for_each(|(row, positions)| visitor(row, positions));
    }
    for (row, _, terms) in load_staged(db, segment, within)? {
        let next = terms_of(&terms).find(|(candidate, _)| *candidate >= term);
        if let Some((_, positions)) = next.filter(|(candidate, _)| *candidate == term) {
            visitor(row, positions);
        }
    }
    Ok(())
}

/// Returns the term, row and position of the matching ids in a segment's staged blocks.
pub(crate) fn staged_ids(
    db: &Connection,
    segment: u64,
    is_wanted: impl Fn(i64) -> bool,
) -> Result<Vec<(i64, u64, u8)>> {
    let mut found = Vec::new();
    for (row, ids, _) in load_staged(db, segment, &ALL_ROWS)? {
        let all = ids_of(&ids).zip(0..=u8::MAX).map(|(term, position)| (term, row, position));
        found.extend(all.filter(|(term, ..)| is_wanted(*term)));
    }
    Ok(found)
}
