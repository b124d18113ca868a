//! Rows that were applied but are not yet in the engine below.
//!
//! An atomic batch costs sled a write of its own, whatever its size. Gathered here and handed over as one batch at the next sync, the same
//! rows cost a tenth. Readers look here first, so that a batch is visible at once; a crash loses all of them or, once handed over, keeps
//! a prefix, as before.
//!
//! Rows of Raft's log are held back for some more hand-overs. A busy group purges them by then, and sled never sees them.

use core::ops::Bound;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use crate::{Batch, Op, Tree, engine::Rows, keys::full};

/// Bytes that a row takes here besides its key and value.
const ROW_OVERHEAD: usize = 64;

/// Full key to value; `None`: removed.
pub(crate) type Layer = BTreeMap<Bytes, Option<Bytes>>;

/// One hand-over.
#[derive(Debug)]
pub(crate) struct Leaving {
    rows: Arc<Layer>,
    /// The rows of the log from each journal, the oldest first.
    logs: Vec<Arc<Layer>>,
    /// So many of those journals are not needed afterwards.
    pub(crate) journals: usize,
}

impl Leaving {
    /// The rows for the engine below. A row of the log is left out if a later journal replaces it.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        let due = self.logs.iter().enumerate().take(self.journals).flat_map(|(at, log)| {
            let later = self.logs.iter().skip(at + 1);
            log.iter().filter(move |(key, _)| !later.clone().any(|log| log.contains_key(*key)))
        });
        self.rows.iter().chain(due)
    }
}

/// Layers over an engine: rows that are gathered, and under them rows that are being handed over or held back.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    gathered: Layer,
    bytes: usize,
    leaving: Arc<Layer>,
    /// The rows of the log from each older journal, the oldest first.
    logs: VecDeque<Arc<Layer>>,
}

impl Overlay {
    /// Adds a batch. Gives the bytes that are gathered now.
    pub(crate) fn add(&mut self, batch: &Batch) -> usize {
        for op in batch.ops() {
            let (key, value) = match op {
                Op::Put { tree, key, value } => (full(*tree, key), Some(value.clone())),
                Op::Delete { tree, key } => (full(*tree, key), None),
            };
            // A row that is written twice counts twice: the bound is on work, not on memory alone.
            self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD;
            self.gathered.insert(key, value);
        }
        self.bytes
    }

    /// Bytes that are gathered.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// What is here about a key: `None` when nothing is.
    #[expect(
        clippy::option_option,
        reason = "nothing is known here, or the row is known to be removed"
    )]
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.layers(key.first() == Some(&(Tree::Log as u8)))
            .find_map(|layer| layer.get(key))
            .cloned()
    }

    /// The layers of the log, or those of all other trees. The newest is first.
    fn layers(&self, of_log: bool) -> impl Iterator<Item = &Layer> {
        let logs = self.logs.iter().rev().filter(move |_| of_log);
        core::iter::once(&self.gathered)
            .chain(logs.chain((!of_log).then_some(&self.leaving)).map(|layer| &**layer))
    }

    /// Begins to hand over what is gathered, but for the log of the last `held` journals. It stays visible until [`Overlay::left`].
    pub(crate) fn leave(&mut self, held: usize) -> Leaving {
        let mut rows = core::mem::take(&mut self.gathered);
        let mut log = rows.split_off(&[Tree::Log as u8][..]);
        rows.append(&mut log.split_off(&[Tree::Log as u8 + 1][..]));
        (self.bytes, self.leaving) = (0, Arc::new(rows));
        self.logs.push_back(Arc::new(log));
        let journals = self.logs.len().saturating_sub(held);
        Leaving { rows: Arc::clone(&self.leaving), logs: self.logs.clone().into(), journals }
    }

    /// The engine below has what was handed over.
    pub(crate) fn left(&mut self, leaving: &Leaving) {
        self.leaving = Arc::default();
        self.logs.drain(..leaving.journals);
    }

    /// Gives the rows and removals in a range of one tree, ascending. It stops after `limit` rows.
    pub(crate) fn range(
        &self,
        tree: Tree,
        range: &(Bound<Bytes>, Bound<Bytes>),
        limit: usize,
    ) -> Vec<(Bytes, Option<Bytes>)> {
        let mut layers: Vec<_> = self
            .layers(tree == Tree::Log)
            .map(|layer| layer.range(range.clone()).peekable())
            .collect();
        let (mut found, mut rows) = (Vec::new(), 0);
        while rows < limit {
            // If several layers have the key, the newest layer wins.
            let next = layers
                .iter_mut()
                .filter_map(|layer| layer.peek().copied())
                .min_by_key(|(key, _)| *key);
            let Some((key, value)) = next else { break };
            for layer in &mut layers {
                layer.next_if(|(other, _)| *other == key);
            }
            rows += usize::from(value.is_some());
            found.push((key.clone(), value.clone()));
        }
        found
    }
}

/// The first `limit` rows of an engine's ascending rows with an overlay's laid over them.
pub(crate) fn laid_over<E>(
    over: Vec<(Bytes, Option<Bytes>)>,
    under: impl Iterator<Item = Result<(Bytes, Bytes), E>>,
    limit: usize,
) -> Result<Rows, E> {
    // An engine that has come to its end may go on when rows of the overlay reach it meanwhile.
    let mut under = under.fuse();
    let mut over = over.into_iter().peekable();
    let (mut rows, mut below) = (Vec::new(), None);
    while rows.len() < limit {
        if below.is_none() {
            below = under.next().transpose()?;
        }
        let take_over = match (over.peek(), &below) {
            (None, None) => break,
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (Some((a, _)), Some((b, _))) => {
                if a == b {
                    below = None;
                    continue;
                }
                a < b
            }
        };
        if take_over {
            if let Some((key, Some(value))) = over.next() {
                rows.push((key, value));
            }
        } else if let Some(row) = below.take() {
            rows.push(row);
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests;
