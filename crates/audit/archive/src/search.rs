//! Finds the newest events that match a filter.
//!
//! Blocks from different nodes arrive in any order. The search keeps segments and blocks in one
//! heap, keyed by the time of their newest event, and opens them until none can contain an event
//! that belongs on the page.

use std::collections::{BTreeMap, BinaryHeap};

use prost::Message as _;
use rusqlite::Connection;
use tidegate_audit::{Attribute, Event, Filter, InvalidBlock, LoggedEvent};

use crate::{
    Archive, Result, ids, lists, load_block, rows, summaries::SegmentFilter, table::TERMS, value,
};

/// A page ends early after opening this many blocks.
const BLOCKS_PER_PAGE_MAX: usize = if cfg!(test) { 8 } else { 512 };
/// Maximum number of one node's blocks that a page opens. An honest node never has this many that
/// overlap one cursor.
const BLOCKS_PER_NODE_MAX: usize = if cfg!(test) { 64 } else { 2_048 };
/// Size limit of a page, well below the 4 MiB that gRPC clients accept.
const PAGE_BYTES: usize = 256 << 10;
/// Up to this many blocks are looked up individually. A scan would read the 64 or more blocks of a
/// full segment.
const PROBES_MAX: usize = if cfg!(test) { 2 } else { 16 };

/// Event positions by block row.
type Positions = BTreeMap<u64, Vec<u8>>;

/// A position in the event order: a time, and a hash that orders events within that millisecond.
pub type SearchCursor = (u64, u64);

/// A page of events, newest first.
#[derive(Debug, Default)]
pub struct SearchPage {
    /// The events. A page can be short or empty even if more follow.
    pub events: Vec<LoggedEvent>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<SearchCursor>,
    /// True if blocks were skipped that later pages do not cover.
    pub is_truncated: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Candidate {
    Segment(u64),
    Block { row: u64, node: u64, positions: Vec<u8> },
}

/// Returns a segment's events that have this term in the `terms` table.
fn scan(db: &Connection, segment: u64, term: i64) -> Result<Positions> {
    let found = TERMS.select(db, "epoch = ? AND term = ?", (segment, term))?;
    Ok(found.into_iter().map(|([.., row], positions)| (row.cast_unsigned(), positions)).collect())
}

/// Returns all of a segment's events that have a term.
fn with_term(db: &Connection, segment: u64, term: i64) -> Result<Positions> {
    let mut found = scan(db, segment, term)?;
    lists::visit(db, (segment, term), &lists::ALL_ROWS, |row, packed| {
        found.insert(row, packed.positions());
    })?;
    Ok(found)
}

/// Like [`with_term`], for an id term, which can be in a bucket or still staged.
fn with_id(db: &Connection, segment: u64, term: i64) -> Result<Positions> {
    let mut found = scan(db, segment, term)?;
    let waiting = lists::staged_ids(db, segment, |id| id == term)?;
    for (_, row, position) in
        ids::find_in_range(db, segment, &(term..=term))?.into_iter().chain(waiting)
    {
        found.entry(row).or_default().push(position);
    }
    Ok(found)
}

/// The index terms of a search.
struct SearchTerms {
    terms: Vec<i64>,
    /// True if the only term is an event id, which no other term would narrow.
    is_id: bool,
}

impl SearchTerms {
    fn from_filter(filter: &Filter) -> Self {
        let id = filter.attributes.iter().find(|(attribute, _)| *attribute == Attribute::EventId);
        let attributes = id.map_or(&filter.attributes[..], core::slice::from_ref);
        let indexed = attributes.iter().filter(|(attribute, _)| attribute.is_indexed());
        let terms = indexed.map(|(attribute, value)| attribute.term(filter.account, value));
        Self { terms: terms.collect(), is_id: id.is_some() }
    }
}

/// Retains the events that also have this term.
fn intersect(db: &Connection, segment: u64, term: i64, found: &mut Positions) -> Result<()> {
    let condition = "epoch = ? AND term = ? AND row = ?";
    let Some((first, last)) = found.keys().next().zip(found.keys().next_back()) else {
        return Ok(());
    };
    let has_scanned = found.len() > PROBES_MAX;
    let mut with_term_positions =
        if has_scanned { scan(db, segment, term)? } else { Positions::new() };
    lists::visit(db, (segment, term), &(*first..=*last), |row, packed| {
        with_term_positions.extend(found.contains_key(&row).then(|| (row, packed.positions())));
    })?;
    for (row, positions) in &mut *found {
        let others = match with_term_positions.remove(row) {
            None if !has_scanned => TERMS.get(db, condition, (segment, term, row))?,
            others => others,
        };
        let others = others.unwrap_or_default();
        positions.retain(|position| others.binary_search(position).is_ok());
    }
    found.retain(|_, positions| !positions.is_empty());
    Ok(())
}

/// Returns a segment's events that have all terms, or `None` if there are no terms. If the first
/// term is common, it is rotated to the end so that later segments start with a rarer one.
fn matching(
    db: &Connection,
    segment: u64,
    search_terms: &mut SearchTerms,
) -> Result<Option<Positions>> {
    let terms = &mut search_terms.terms;
    let Some((first, rest)) = terms.split_first() else { return Ok(None) };
    let mut found = if search_terms.is_id {
        with_id(db, segment, *first)
    } else {
        with_term(db, segment, *first)
    }?;
    let is_common = found.len() > PROBES_MAX;
    for term in rest {
        intersect(db, segment, *term, &mut found)?;
    }
    if is_common {
        terms.rotate_left(1);
    }
    Ok(Some(found))
}

/// Returns a segment's blocks that might have a match in the time range, with the positions of
/// those events.
fn candidates(
    archive: &Archive,
    segment: u64,
    search_terms: &mut SearchTerms,
    (from, to): (u64, u64),
) -> Result<Vec<(u64, Candidate)>> {
    // Without a transaction, each probe would lock the file again.
    let mut db = archive.reader();
    let db = db.transaction()?;
    // Without an intact index, every block in the segment is a candidate.
    let is_indexed = value(&db, "SELECT is_indexed FROM epochs WHERE epoch = ?", [segment])?;
    let mut found = if is_indexed == Some(true) {
        archive.if_intact(matching(&db, segment, search_terms))?.flatten()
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
        blocks = rows(&db, sql, (segment, from, to))?;
    }
    let candidate = |(newest, row, node)| {
        let positions = match &mut found {
            Some(found) => found.remove(&row)?,
            None => (0..=u8::MAX).collect(),
        };
        Some((newest, Candidate::Block { row, node, positions }))
    };
    Ok(blocks.into_iter().filter_map(candidate).collect())
}

fn build_page(
    best: BTreeMap<SearchCursor, LoggedEvent>,
    limit: usize,
    stopped: Option<SearchCursor>,
    is_truncated: bool,
) -> SearchPage {
    let (mut events, mut bytes, mut last) = (Vec::new(), 0, None);
    for (cursor, found) in best.into_iter().rev().take_while(|(cursor, _)| Some(*cursor) >= stopped)
    {
        if events.len() == limit || bytes >= PAGE_BYTES {
            return SearchPage { events, next: last, is_truncated };
        }
        bytes += found.event.encoded_len();
        last = Some(cursor);
        events.push(found);
    }
    SearchPage { events, next: stopped, is_truncated }
}

impl Archive {
    /// Returns up to `limit` events older than the cursor. If several nodes recorded the same
    /// event, prefers the copy from a node that `is_trusted`, and then an original over a recovered
    /// one.
    pub fn search(
        &self,
        filter: &Filter,
        before: Option<SearchCursor>,
        limit: usize,
        is_trusted: impl Fn(u64) -> bool,
    ) -> Result<SearchPage> {
        let before = before.unwrap_or((u64::MAX, 0));
        let last = if before.1 == 0 { before.0.saturating_sub(1) } else { before.0 };
        let times = (
            (*filter.times.start()).min(u64::MAX / 2),
            last.min(*filter.times.end()).min(u64::MAX / 2),
        );
        let mut search_terms = SearchTerms::from_filter(filter);
        let sql = "SELECT newest, epoch FROM epochs WHERE newest >= ? AND oldest <= ?";
        let segments = rows(&self.reader(), sql, times)?.into_iter();
        let mut heap: BinaryHeap<(u64, Candidate)> =
            segments.map(|(newest, segment)| (newest, Candidate::Segment(segment))).collect();
        let (mut best, mut opened) = (BTreeMap::<SearchCursor, LoggedEvent>::new(), 0);
        let (mut blocks_by_node, mut segment_filter) = (BTreeMap::new(), SegmentFilter::default());
        let rank = |found: &LoggedEvent| (is_trusted(found.node), !found.is_recovered);
        let mut is_truncated = false;
        while let Some((newest, candidate)) = heap.pop() {
            if best.len() > limit
                && best.first_key_value().is_some_and(|((time, _), _)| *time > newest)
            {
                break;
            }
            if opened >= BLOCKS_PER_PAGE_MAX && newest < times.1 {
                return Ok(build_page(best, limit, Some((newest + 1, 0)), is_truncated));
            }
            let (row, node, positions) = match candidate {
                Candidate::Block { row, node, positions } => (row, node, positions),
                Candidate::Segment(segment) => {
                    if segment_filter.may_match(self, segment, &search_terms.terms)? {
                        heap.extend(candidates(self, segment, &mut search_terms, times)?);
                    }
                    continue;
                }
            };
            let node_blocks = blocks_by_node.entry(node).or_insert(0);
            *node_blocks += 1;
            if *node_blocks > BLOCKS_PER_NODE_MAX {
                is_truncated = true;
                continue;
            }
            opened += usize::from(newest < times.1);
            let Some(block) = load_block(&self.reader(), row)? else { continue };
            let encoded = block.contents()?.events;
            for (position, bytes) in positions
                .into_iter()
                .filter_map(|index| Some((index, encoded.get(usize::from(index))?)))
            {
                let event = Event::decode(&bytes[..]).map_err(|_| InvalidBlock)?;
                let cursor = filter.matches(&event).then(|| (event.time, event.content_hash()));
                let Some(cursor) = cursor.filter(|cursor| *cursor < before) else { continue };
                let found = block.logged_event(position.into(), event);
                if best.get(&cursor).is_none_or(|other| rank(&found) > rank(other)) {
                    best.insert(cursor, found);
                }
                if best.len() > limit + 1 {
                    best.pop_first();
                }
            }
        }
        Ok(build_page(best, limit, None, is_truncated))
    }
}
