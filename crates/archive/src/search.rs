//! Finds the newest events that match a filter.
//!
//! Blocks of many nodes arrive in any order. So epochs and blocks wait in one heap under the time of
//! their newest event, and the search opens them until none can hold a newer event than the page has.

use std::collections::{BTreeMap, BinaryHeap};

use prost::Message as _;
use rusqlite::Connection;
use tidegate_audit::{BadBlock, Event, Filter, Found};

use crate::{Archive, Result, block, rows};

/// A page ends early after so many blocks.
const BLOCKS_OF_PAGE: usize = if cfg!(test) { 8 } else { 512 };
/// Blocks of one node that a page opens. No honest node has so many that reach up to one cursor.
const OF_NODE_MAX: usize = if cfg!(test) { 64 } else { 2_048 };
/// A page ends at this size, well below the 4 MiB that gRPC clients take.
const PAGE_BYTES: usize = 256 << 10;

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
    Epoch { epoch: u64, is_indexed: bool },
    Block { row: u64, node: u64, places: Vec<u8> },
}

/// The blocks of an epoch that may hold a match between two times, with the places of those events.
fn candidates(
    db: &Connection,
    epoch: u64,
    terms: &[i64],
    (from, to): (u64, u64),
) -> Result<Vec<(u64, Closed)>> {
    let mut found: Option<BTreeMap<u64, Vec<u8>>> = None;
    for term in terms {
        let sql = "SELECT row, places FROM terms WHERE epoch = ? AND term = ?";
        let mut next: Vec<(u64, Vec<u8>)> = rows(db, sql, (epoch, term))?;
        if let Some(found) = &found {
            next.retain_mut(|(row, places)| {
                let Some(before) = found.get(row) else { return false };
                places.retain(|place| before.binary_search(place).is_ok());
                !places.is_empty()
            });
        }
        if next.is_empty() {
            return Ok(Vec::new());
        }
        found = Some(next.into_iter().collect());
    }
    let sql =
        "SELECT newest, row, node FROM blocks WHERE epoch = ? AND newest >= ? AND oldest <= ?";
    let closed = |(newest, row, node)| {
        let places = match &mut found {
            Some(found) => found.remove(&row)?,
            None => (0..=u8::MAX).collect(),
        };
        Some((newest, Closed::Block { row, node, places }))
    };
    Ok(rows(db, sql, (epoch, from, to))?.into_iter().filter_map(closed).collect())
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
        let terms: Vec<i64> =
            filter.attributes.iter().map(|(a, value)| a.term(filter.account, value)).collect();
        let sql = "SELECT newest, epoch, is_indexed FROM epochs WHERE newest >= ? AND oldest <= ?";
        let epochs = rows(&self.reader(), sql, times)?.into_iter();
        let mut heap: BinaryHeap<(u64, Closed)> = epochs
            .map(|(newest, epoch, is_indexed)| (newest, Closed::Epoch { epoch, is_indexed }))
            .collect();
        let (mut best, mut opened) = (BTreeMap::<Cursor, Found>::new(), 0);
        let mut of_nodes = BTreeMap::new();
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
                Closed::Epoch { epoch, is_indexed } => {
                    heap.extend(candidates(
                        &self.reader(),
                        epoch,
                        if is_indexed { &terms } else { &[] },
                        times,
                    )?);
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
