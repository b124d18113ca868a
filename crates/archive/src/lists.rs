//! The index of large blocks: it waits in one row while its epoch lasts, and is then merged into lists.
//!
//! With a row for each term and block, every write would store most pages of the epoch's index again.
//! A list names many blocks of one term, and is written once.
//!
//! Invariant: only blocks of the last epoch wait.

use core::ops::RangeInclusive;

use rusqlite::{Connection, Row};
use tidegate_audit::Index;

use crate::{
    Archive, Result, ids, reindex, run,
    table::{self, LISTS},
    value,
};

/// A block waits if it has at most so many terms for each event. That bounds the work of a merge.
const TERMS_OF_EVENT: usize = 8;
/// A list ends at this size. A longer row would take a page of its own.
const LIST_BYTES: usize = if cfg!(test) { 12 } else { 900 };
/// Bytes that have a bit for each place of a block.
const BITMAP_BYTES: usize = 32;

/// All rows of blocks.
pub(crate) const ALL: RangeInclusive<u64> = 0..=u64::MAX / 2;

/// Places of events in one block: a bitmap, or fewer bytes with one place each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Packed<'a>(&'a [u8]);

impl Packed<'_> {
    /// The places, in ascending order.
    pub(crate) fn places(self) -> Vec<u8> {
        if self.0.len() < BITMAP_BYTES {
            return self.0.to_vec();
        }
        let is_set = |place: &u8| {
            self.0.get(usize::from(place / 8)).is_some_and(|bits| bits >> (place % 8) & 1 == 1)
        };
        (0..=u8::MAX).filter(is_set).collect()
    }

    /// Appends an item: its key, the length of the places, and the places.
    fn put(self, key: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(key);
        out.push(self.0.len().to_le_bytes()[0]);
        out.extend_from_slice(self.0);
    }
}

fn bitmap(places: &[u8]) -> [u8; BITMAP_BYTES] {
    let mut bitmap = [0; BITMAP_BYTES];
    for place in places {
        if let Some(bits) = bitmap.get_mut(usize::from(place / 8)) {
            *bits |= 1 << (place % 8);
        }
    }
    bitmap
}

/// The items of a row, each with its key of `N` bytes.
fn items<const N: usize>(mut rest: &[u8]) -> impl Iterator<Item = ([u8; N], Packed<'_>)> {
    core::iter::from_fn(move || {
        let key = *rest.split_off(..N)?.first_chunk()?;
        let length = *rest.split_off_first()?;
        Some((key, Packed(rest.split_off(..usize::from(length))?)))
    })
}

/// The terms of a waiting block, in ascending order.
fn terms_of(bytes: &[u8]) -> impl Iterator<Item = (i64, Packed<'_>)> {
    items(bytes).map(|(term, places)| (i64::from_le_bytes(term), places))
}

/// The terms of a waiting block's ids, in the order of its events.
fn ids_of(bytes: &[u8]) -> impl Iterator<Item = i64> {
    bytes.as_chunks().0.iter().copied().map(i64::from_le_bytes)
}

/// The rows of the blocks in a list that begins at row `first`.
pub(crate) fn blocks_of(first: u64, list: &[u8]) -> impl Iterator<Item = (u64, Packed<'_>)> {
    items(list).map(move |(later, places)| (first + u64::from(u16::from_le_bytes(later)), places))
}

/// False if a block has too many terms to wait.
pub(crate) fn may_wait(index: &Index) -> bool {
    index.others().count() <= TERMS_OF_EVENT * index.ids.len()
}

/// The index of a waiting block: its row, its ids and its other terms.
type Waiting = (u64, Vec<u8>, Vec<u8>);

fn encoded(row: u64, index: &Index) -> Waiting {
    let ids: Vec<_> = index.ids.iter().map(|id| id.to_le_bytes()).collect();
    let mut terms = Vec::new();
    for (term, places) in index.others() {
        let bitmap = (places.len() >= BITMAP_BYTES).then(|| bitmap(places));
        Packed(bitmap.as_ref().map_or(places, |bits| bits)).put(&term.to_le_bytes(), &mut terms);
    }
    (row, ids.into_flattened(), terms)
}

fn checksum((row, ids, terms): &Waiting) -> u32 {
    table::checksum("waiting", &[row.cast_signed()], &[ids, terms])
}

/// Stores the whole index of a block in one row.
pub(crate) fn wait(db: &Connection, row: i64, index: &Index) -> Result<()> {
    let waiting = encoded(row.cast_unsigned(), index);
    let sql = "INSERT INTO waiting VALUES (?, ?, ?, ?)";
    run(db, sql, (row, checksum(&waiting), &waiting.1, &waiting.2)).map(drop)
}

/// Returns the indexes of an epoch's waiting blocks within these rows. A damaged one is rebuilt
/// from its block; if that is damaged too, the result is `DamagedIndex`.
fn waiting(db: &Connection, epoch: u64, within: &RangeInclusive<u64>) -> Result<Vec<Waiting>> {
    if last_epoch(db)? != Some(epoch) {
        return Ok(Vec::new());
    }
    let read = |found: &Row<'_>| {
        let whole = || {
            let waiting = (found.get(0).ok()?, found.get(2).ok()?, found.get(3).ok()?);
            (found.get(1) == Ok(checksum(&waiting))).then_some(waiting)
        };
        Ok((found.get(0)?, whole()))
    };
    let sql = "SELECT row, checksum, ids, terms FROM waiting WHERE row BETWEEN ? AND ?";
    let (mut statement, mut all) = (db.prepare_cached(sql)?, Vec::new());
    for found in statement.query_map((within.start(), within.end()), read)? {
        all.extend(match found? {
            (_, Some(whole)) => Some(whole),
            (row, None) => reindex(db, row)?.map(|index| encoded(row, &index)),
        });
    }
    Ok(all)
}

/// The only epoch whose blocks may wait.
pub(crate) fn last_epoch(db: &Connection) -> Result<Option<u64>> {
    value(db, "SELECT epoch FROM epochs ORDER BY epoch DESC LIMIT 1", [])
}

/// Moves the terms of all waiting blocks into lists, and their ids into buckets.
pub(crate) fn merge(archive: &Archive, db: &Connection) -> Result<()> {
    let Some(epoch) = last_epoch(db)? else { return Ok(()) };
    let waiting = archive.or_drop_index(db, epoch, waiting(db, epoch, &ALL))?;
    let mut all = Vec::new();
    for (row, ids, terms) in &waiting {
        ids::insert(db, epoch, row.cast_signed(), &ids_of(ids).collect::<Vec<_>>())?;
        all.extend(terms_of(terms).map(|(term, places)| (term, *row, places)));
    }
    all.sort_unstable();
    let (mut all, mut list) = (all.into_iter().peekable(), Vec::new());
    while let Some((term, first, _)) = all.peek().copied() {
        list.clear();
        while let Some((next, row, places)) = all.peek()
            && *next == term
            && list.len() < LIST_BYTES
            && let Ok(later) = u16::try_from(row - first)
        {
            places.put(&later.to_le_bytes(), &mut list);
            all.next();
        }
        LISTS.put(db, [epoch.cast_signed(), term, first.cast_signed()], &list)?;
    }
    run(db, "DELETE FROM waiting", []).map(drop)
}

/// Visits the waiting and the merged blocks of an epoch that have a term and lie within these rows.
/// Call it in a transaction: a merge moves them.
pub(crate) fn visit(
    db: &Connection,
    (epoch, term): (u64, i64),
    within: &RangeInclusive<u64>,
    mut found: impl FnMut(u64, Packed<'_>),
) -> Result<()> {
    let condition = "epoch = ? AND term = ? AND first <= ?";
    for ([.., first], list) in LISTS.select(db, condition, (epoch, term, within.end()))? {
        let blocks =
            blocks_of(first.cast_unsigned(), &list).filter(|(row, _)| within.contains(row));
        blocks.for_each(|(row, places)| found(row, places));
    }
    for (row, _, terms) in waiting(db, epoch, within)? {
        let next = terms_of(&terms).find(|(known, _)| *known >= term);
        if let Some((_, places)) = next.filter(|(known, _)| *known == term) {
            found(row, places);
        }
    }
    Ok(())
}

/// The term, row and place of the wanted ids of an epoch's waiting blocks.
pub(crate) fn waiting_ids(
    db: &Connection,
    epoch: u64,
    is_wanted: impl Fn(i64) -> bool,
) -> Result<Vec<(i64, u64, u8)>> {
    let mut found = Vec::new();
    for (row, ids, _) in waiting(db, epoch, &ALL)? {
        let all = ids_of(&ids).zip(0..=u8::MAX).map(|(term, place)| (term, row, place));
        found.extend(all.filter(|(term, ..)| is_wanted(*term)));
    }
    Ok(found)
}
