//! Summaries of the index, so that a search for something rare passes over most epochs.
//!
//! An era is a run of epochs. Once it is over, its summary lists the events of each term in one row.
//! A summary may name an epoch in vain, but never leaves out one that has a match.

use std::collections::BTreeMap;

use rusqlite::Connection;

use crate::{
    Archive, ArchiveError, Result, ids, lists, rows, run, runs,
    table::{ERAS, LISTS, SUMMARIES, TERMS, Table},
    value,
};

/// The weight of an epoch: its events, and some for each block. Its index then has about a megabyte,
/// which one write may touch all over.
pub(crate) const EPOCH_WEIGHT: usize = if cfg!(test) { 64 } else { 16_384 };
/// Epochs of an era. Each has a bit of a `u32`.
const ERA: u64 = if cfg!(test) { 2 } else { 32 };
/// A summary gives up on a term with more events, a sixteenth of a full era. Its first epochs fill a page.
const POSTINGS_MAX: usize = if cfg!(test) { 24 } else { 32_768 };
/// One step reads so many rows of each epoch, and the other rows of its last term.
const STEP_ROWS: u32 = if cfg!(test) { 16 } else { 1_024 };
/// One step takes so many ids from buckets, and the others with its last term.
const STEP_IDS: usize = if cfg!(test) { 4 } else { 40_000 };

/// An event: the place of its epoch in the era, and a hash of its row and place.
type Posting = [u8; 3];

fn posting(epoch: u64, row: u64, place: u8) -> Posting {
    let [low, high, ..] = row.wrapping_mul(0x9e37).wrapping_add(place.into()).to_le_bytes();
    [(epoch % ERA) as u8, high, low]
}

/// A bit for each epoch of an era that may have an event with all terms.
fn epochs_with(db: &mut Connection, era: u64, terms: &[i64]) -> Result<u64> {
    let db = db.transaction()?;
    if ERAS.get(&db, "era = ?", [era])?.is_none_or(|next_term| !next_term.is_empty()) {
        return Ok(u64::MAX);
    }
    // The summary may lack an epoch whose index was dropped.
    let sql = "SELECT epoch FROM epochs WHERE epoch >= ? AND epoch < ? AND NOT is_indexed";
    let unindexed = rows::<(u64,)>(&db, sql, (era * ERA, (era + 1) * ERA))?;
    let unindexed = unindexed.iter().fold(0, |bits, (epoch,)| bits | 1 << (epoch % ERA));
    // A search for an id has no other term.
    let of_id = if let [term] = terms { runs::epochs_with(&db, era, *term)? } else { 0 };
    Ok(unindexed | u64::from(of_id) | epochs_of_postings(&db, era, terms)?)
}

/// The same by the rows of the terms alone.
fn epochs_of_postings(db: &Connection, era: u64, terms: &[i64]) -> Result<u64> {
    let mut lists = Vec::new();
    for term in terms {
        let Some(list) = SUMMARIES.get(db, "era = ? AND term = ?", (era, term))? else {
            return Ok(0);
        };
        lists.extend((!list.is_empty()).then_some(list));
    }
    let mut lists: Vec<&[Posting]> = lists.iter().map(|list| list.as_chunks().0).collect();
    lists.sort_by_key(|list| list.len());
    let Some((rarest, others)) = lists.split_first() else { return Ok(u64::MAX) };
    let in_all = rarest.iter().filter(|p| others.iter().all(|list| list.binary_search(p).is_ok()));
    Ok(in_all.fold(0, |bits, [epoch, ..]| bits | 1 << (u64::from(*epoch) % ERA)))
}

/// For each era that a search has read, a bit for each epoch that may hold a match.
#[derive(Debug, Default)]
pub(crate) struct Sieve(BTreeMap<u64, u64>);

impl Sieve {
    /// Returns `false` if an intact summary shows that no event of the epoch has all terms.
    pub(crate) fn passes(&mut self, archive: &Archive, epoch: u64, terms: &[i64]) -> Result<bool> {
        let era = epoch / ERA;
        let bits = match self.0.get(&era) {
            Some(bits) => *bits,
            None => archive
                .if_intact(epochs_with(&mut archive.reader(), era, terms))?
                .unwrap_or(u64::MAX),
        };
        self.0.insert(era, bits);
        Ok(bits >> (epoch % ERA) & 1 == 1)
    }
}

/// Drops a term that only a deleted block had.
pub(crate) fn forget(db: &Connection, epoch: u64, term: i64) -> Result<()> {
    let key = (epoch / ERA, term);
    match SUMMARIES.get(db, "era = ? AND term = ?", key) {
        Ok(Some(postings)) if postings.len() == size_of::<Posting>() => {
            run(db, "DELETE FROM summaries WHERE era = ? AND term = ?", key).map(drop)
        }
        // A damaged row stays, so that searches keep noticing it.
        Ok(_) | Err(ArchiveError::DamagedIndex) => Ok(()),
        Err(error) => Err(error),
    }
}

fn drop_summary(db: &Connection, era: u64) -> Result<()> {
    for table in ["summaries", "runs", "eras"] {
        run(db, &format!("DELETE FROM {table} WHERE era = ?"), [era])?;
    }
    Ok(())
}

/// Drops the summary of one era that has no indexed epoch left. False if there was none.
pub(crate) fn expire(db: &Connection) -> Result<bool> {
    let sql = "SELECT era FROM eras WHERE NOT EXISTS (
        SELECT 1 FROM epochs WHERE is_indexed AND epoch >= era * ?1 AND epoch < (era + 1) * ?1) LIMIT 1";
    let Some(era) = value::<u64>(db, sql, [ERA])? else { return Ok(false) };
    drop_summary(db, era)?;
    Ok(true)
}

/// The era to work on, and its next term. It begins with the newest one that is over.
fn unfinished(archive: &Archive, db: &Connection) -> Result<Option<(u64, i64)>> {
    let sql = "SELECT era FROM eras WHERE length(next_term) > 0 LIMIT 1";
    if let Some(era) = value::<u64>(db, sql, [])? {
        let next_term = archive.if_intact(ERAS.get(db, "era = ?", [era]))?.flatten();
        if let Some(next_term) = next_term.as_ref().and_then(|bytes| bytes.first_chunk()) {
            return Ok(Some((era, i64::from_le_bytes(*next_term))));
        }
        // The progress is unknown, so the summary starts over.
        drop_summary(db, era)?;
    }
    let sql = "SELECT epoch / ?1 FROM epochs WHERE is_indexed AND epoch < (SELECT max(epoch) FROM epochs) / ?1 * ?1
        AND epoch / ?1 NOT IN (SELECT era FROM eras) ORDER BY epoch DESC LIMIT 1";
    let Some(era) = value::<u64>(db, sql, [ERA])? else { return Ok(None) };
    // Its epochs take no more blocks, even if all later ones expire.
    run(db, "UPDATE epochs SET weight = ? WHERE epoch / ? = ?", (EPOCH_WEIGHT, ERA, era))?;
    Ok(Some((era, i64::MIN)))
}

/// Adds the terms of an era from `from` on, as far as one step goes. Gives the last of them.
fn step(archive: &Archive, db: &Connection, era: u64, from: i64) -> Result<i64> {
    let (epochs, mut upto) = (era * ERA..(era + 1) * ERA, ids::bucket_end(from));
    for epoch in epochs.clone() {
        for sql in [
            "SELECT term FROM terms WHERE epoch = ? AND term >= ? ORDER BY term LIMIT 1 OFFSET ?",
            "SELECT term FROM lists WHERE epoch = ? AND term >= ? ORDER BY term LIMIT 1 OFFSET ?",
        ] {
            upto = upto.min(value(db, sql, (epoch, from, STEP_ROWS))?.unwrap_or(i64::MAX));
        }
    }
    let mut bucket = Vec::new();
    for epoch in epochs.clone() {
        let found =
            archive.or_drop_index(db, epoch, ids::within(db, epoch, &(from..=upto)))?.into_iter();
        bucket.extend(found.map(|(term, row, place)| (term, posting(epoch, row, place))));
    }
    bucket.sort_unstable();
    // A node can choose ids that all fall into one bucket.
    upto = bucket.get(STEP_IDS).map_or(upto, |(term, _)| *term);
    let mut postings = BTreeMap::<i64, Vec<Posting>>::new();
    let due = bucket.into_iter().take_while(|(term, _)| *term <= upto);
    runs::insert(db, era, due.map(|(term, [epoch, ..])| (term, 1 << epoch)))?;
    for epoch in epochs {
        let read = |table: Table<3>| {
            let found = table.select(db, "epoch = ? AND term BETWEEN ? AND ?", (epoch, from, upto));
            archive.or_drop_index(db, epoch, found)
        };
        for ([_, term, row], places) in read(TERMS)? {
            let row = row.cast_unsigned();
            let list = postings.entry(term).or_default();
            if list.len() <= POSTINGS_MAX {
                list.extend(places.into_iter().map(|place| posting(epoch, row, place)));
            }
        }
        for ([_, term, first], items) in read(LISTS)? {
            let list = postings.entry(term).or_default();
            for (row, packed) in lists::blocks_of(first.cast_unsigned(), &items) {
                if list.len() <= POSTINGS_MAX {
                    list.extend(packed.places().into_iter().map(|at| posting(epoch, row, at)));
                }
            }
        }
    }
    for (term, mut list) in postings {
        if list.len() > POSTINGS_MAX {
            list.clear();
        }
        list.sort_unstable();
        SUMMARIES.put(db, [era.cast_signed(), term], list.as_flattened())?;
    }
    Ok(upto)
}

impl Archive {
    /// Takes one short step towards the summary of an era that is over. False if none is left.
    pub fn summarize(&self) -> Result<bool> {
        let mut db = self.writer.lock();
        let db = db.transaction()?;
        let Some((era, from)) = unfinished(self, &db)? else { return Ok(false) };
        let next = step(self, &db, era, from)?.checked_add(1).map(i64::to_le_bytes);
        ERAS.put(&db, [era.cast_signed()], next.as_ref().map_or(&[], |term| term))?;
        db.commit()?;
        Ok(true)
    }
}
