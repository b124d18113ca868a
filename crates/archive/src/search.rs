//! Finds the newest events that match a filter.
//!
//! Blocks of many nodes arrive in any order. So epochs and blocks wait in one heap under the time of
//! their newest event, and the search opens them until none can hold a newer event than the page has.

use std::collections::{BTreeMap, BinaryHeap};

use prost::Message as _;
use rusqlite::Connection;
use tidegate_audit::{Attribute, BadBlock, Event, Filter, Found};

use crate::{Archive, Result, block, eras::Sieve, ids, lists, rows, table::TERMS, value};

/// A page ends early after so many blocks.
const BLOCKS_OF_PAGE: usize = if cfg!(test) { 8 } else { 512 };
/// Blocks of one node that a page opens. No honest node has so many that reach up to one cursor.
const OF_NODE_MAX: usize = if cfg!(test) { 64 } else { 2_048 };
/// A page ends at this size, well below the 4 MiB that gRPC clients take.
const PAGE_BYTES: usize = 256 << 10;
/// So many blocks are looked up one by one. A scan would read the 64 or more of a full epoch.
const PROBES_MAX: usize = if cfg!(test) { 2 } else { 16 };

/// Rows of blocks, each with the places of some of its events.
type Places = BTreeMap<u64, Vec<u8>>;

/// A place in the order of events: a time, and a hash among the events of that millisecond.
pub type Cursor = (u64, u64);

/// Some events, the newest first.
#[derive(Debug, Default)]
pub struct Page {
    /// The events. A page may be short or empty though more follow.
    pub events: Vec<Found>,
    /// The next page has the events below this place; `None`: there are no more.
    pub next: Option<Cursor>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Closed {
    Epoch(u64),
    Block { row: u64, node: u64, places: Vec<u8> },
}

/// The events of an epoch that have a row with this term in `terms`.
fn scan(db: &Connection, epoch: u64, term: i64) -> Result<Places> {
    let found = TERMS.select(db, "epoch = ? AND term = ?", (epoch, term))?;
    Ok(found.into_iter().map(|([.., row], places)| (row.cast_unsigned(), places)).collect())
}

/// All events of an epoch that have a term.
fn with_term(db: &Connection, epoch: u64, term: i64) -> Result<Places> {
    let mut found = scan(db, epoch, term)?;
    lists::visit(db, (epoch, term), &lists::ALL, |row, packed| {
        found.insert(row, packed.places());
    })?;
    Ok(found)
}

/// The same for the term of an id, which may be in a bucket or may wait for one.
fn with_id(db: &Connection, epoch: u64, term: i64) -> Result<Places> {
    let mut found = scan(db, epoch, term)?;
    let waiting = lists::waiting_ids(db, epoch, |id| id == term)?;
    for (_, row, place) in ids::within(db, epoch, &(term..=term))?.into_iter().chain(waiting) {
        found.entry(row).or_default().push(place);
    }
    Ok(found)
}

/// The terms that a search follows.
struct Wanted {
    terms: Vec<i64>,
    /// True if the only one is that of an id. No other term would narrow it.
    is_id: bool,
}

impl Wanted {
    fn of(filter: &Filter) -> Self {
        let id = filter.attributes.iter().find(|(attribute, _)| *attribute == Attribute::EventId);
        let named = id.map_or(&filter.attributes[..], core::slice::from_ref);
        let terms = named.iter().map(|(attribute, value)| attribute.term(filter.account, value));
        Self { terms: terms.collect(), is_id: id.is_some() }
    }
}

/// Keeps the events that also have this term.
fn narrow(db: &Connection, epoch: u64, term: i64, found: &mut Places) -> Result<()> {
    let condition = "epoch = ? AND term = ? AND row = ?";
    let Some((first, last)) = found.keys().next().zip(found.keys().next_back()) else {
        return Ok(());
    };
    let has_scanned = found.len() > PROBES_MAX;
    let mut known = if has_scanned { scan(db, epoch, term)? } else { Places::new() };
    lists::visit(db, (epoch, term), &(*first..=*last), |row, packed| {
        known.extend(found.contains_key(&row).then(|| (row, packed.places())));
    })?;
    for (row, places) in &mut *found {
        let others = match known.remove(row) {
            None if !has_scanned => TERMS.get(db, condition, (epoch, term, row))?,
            others => others,
        };
        let others = others.unwrap_or_default();
        places.retain(|place| others.binary_search(place).is_ok());
    }
    found.retain(|_, places| !places.is_empty());
    Ok(())
}

/// The events of an epoch that have all terms; `None`: there are no terms. It moves the first term to
/// the end if that is in many blocks, so that later epochs begin with a rare one.
fn matching(db: &Connection, epoch: u64, wanted: &mut Wanted) -> Result<Option<Places>> {
    let terms = &mut wanted.terms;
    let Some((first, rest)) = terms.split_first() else { return Ok(None) };
    let mut found =
        if wanted.is_id { with_id(db, epoch, *first) } else { with_term(db, epoch, *first) }?;
    let is_common = found.len() > PROBES_MAX;
    for term in rest {
        narrow(db, epoch, *term, &mut found)?;
    }
    if is_common {
        terms.rotate_left(1);
    }
    Ok(Some(found))
}

/// The blocks of an epoch that may hold a match between two times, with the places of those events.
fn candidates(
    archive: &Archive,
    epoch: u64,
    wanted: &mut Wanted,
    (from, to): (u64, u64),
) -> Result<Vec<(u64, Closed)>> {
    // Outside a transaction each probe would lock the file anew.
    let mut db = archive.reader();
    let db = db.transaction()?;
    // Without an intact index, every block of the epoch is a candidate.
    let is_indexed = value(&db, "SELECT is_indexed FROM epochs WHERE epoch = ?", [epoch])?;
    let mut found = if is_indexed == Some(true) {
        archive.if_intact(matching(&db, epoch, wanted))?.flatten()
    } else {
        None
    };
    let mut blocks = Vec::new();
    if let Some(few) = found.as_ref().filter(|found| found.len() <= PROBES_MAX) {
        let sql =
            "SELECT newest, row, node FROM blocks WHERE row = ? AND newest >= ? AND oldest <= ?";
        for row in few.keys() {
            blocks.extend(rows::<(u64, u64, u64)>(&db, sql, (row, from, to))?);
        }
    } else {
        let sql =
            "SELECT newest, row, node FROM blocks WHERE epoch = ? AND newest >= ? AND oldest <= ?";
        blocks = rows(&db, sql, (epoch, from, to))?;
    }
    let closed = |(newest, row, node)| {
        let places = match &mut found {
            Some(found) => found.remove(&row)?,
            None => (0..=u8::MAX).collect(),
        };
        Some((newest, Closed::Block { row, node, places }))
    };
    Ok(blocks.into_iter().filter_map(closed).collect())
}

fn page(best: BTreeMap<Cursor, Found>, limit: usize, stopped: Option<Cursor>) -> Page {
    let (mut events, mut bytes, mut last) = (Vec::new(), 0, None);
    for (place, found) in best.into_iter().rev().take_while(|(place, _)| Some(*place) >= stopped) {
        if events.len() == limit || bytes >= PAGE_BYTES {
            return Page { events, next: last };
        }
        bytes += found.event.encoded_len();
        last = Some(place);
        events.push(found);
    }
    Page { events, next: stopped }
}

impl Archive {
    /// Up to `limit` events below a cursor. Where several nodes have recorded one act, it gives the
    /// event of a node that `is_trusted`, and a whole one before a recovered one.
    pub fn search(
        &self,
        filter: &Filter,
        below: Option<Cursor>,
        limit: usize,
        is_trusted: impl Fn(u64) -> bool,
    ) -> Result<Page> {
        let below = below.unwrap_or((u64::MAX, 0));
        let last = if below.1 == 0 { below.0.saturating_sub(1) } else { below.0 };
        let times = (
            (*filter.times.start()).min(u64::MAX / 2),
            last.min(*filter.times.end()).min(u64::MAX / 2),
        );
        let mut wanted = Wanted::of(filter);
        let sql = "SELECT newest, epoch FROM epochs WHERE newest >= ? AND oldest <= ?";
        let epochs = rows(&self.reader(), sql, times)?.into_iter();
        let mut heap: BinaryHeap<(u64, Closed)> =
            epochs.map(|(newest, epoch)| (newest, Closed::Epoch(epoch))).collect();
        let (mut best, mut opened) = (BTreeMap::<Cursor, Found>::new(), 0);
        let (mut of_nodes, mut sieve) = (BTreeMap::new(), Sieve::default());
        let rank = |found: &Found| (is_trusted(found.node), !found.is_recovered);
        while let Some((newest, closed)) = heap.pop() {
            if best.len() > limit
                && best.first_key_value().is_some_and(|((time, _), _)| *time > newest)
            {
                break;
            }
            if opened >= BLOCKS_OF_PAGE && newest < times.1 {
                return Ok(page(best, limit, Some((newest + 1, 0))));
            }
            let (row, node, places) = match closed {
                Closed::Block { row, node, places } => (row, node, places),
                Closed::Epoch(epoch) => {
                    if sieve.passes(self, epoch, &wanted.terms)? {
                        heap.extend(candidates(self, epoch, &mut wanted, times)?);
                    }
                    continue;
                }
            };
            let of_node = of_nodes.entry(node).or_insert(0);
            *of_node += 1;
            if *of_node > OF_NODE_MAX {
                continue;
            }
            opened += usize::from(newest < times.1);
            let Some(block) = block(&self.reader(), row)? else { continue };
            let encoded = block.contents()?.events;
            for (place, bytes) in
                places.into_iter().filter_map(|at| Some((at, encoded.get(usize::from(at))?)))
            {
                let event = Event::decode(&bytes[..]).map_err(|_| BadBlock)?;
                let cursor = filter.matches(&event).then(|| (event.time, event.essence()));
                let Some(cursor) = cursor.filter(|cursor| *cursor < below) else { continue };
                let found = block.found(place.into(), event);
                if best.get(&cursor).is_none_or(|other| rank(&found) > rank(other)) {
                    best.insert(cursor, found);
                }
                if best.len() > limit + 1 {
                    best.pop_first();
                }
            }
        }
        Ok(page(best, limit, None))
    }
}
