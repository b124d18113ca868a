//! A write buffer for rows that are applied but not yet in the underlying engine.
//!
//! Each atomic batch costs sled a separate write regardless of its size, so buffering rows and
//! flushing them together is much cheaper. Reads check the overlay first, which makes a
//! batch visible immediately.
//!
//! Raft log rows are retained for a few more flushes. A busy Raft group purges them by then, so
//! they never reach sled.

use core::ops::Bound;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use crate::{Batch, Op, Tree, engine::Rows, keys::full_key};

/// Per-row overhead, in bytes.
const ROW_OVERHEAD: usize = 64;

/// Values by full key. `None` marks a deletion.
pub(crate) type Layer = BTreeMap<Bytes, Option<Bytes>>;

/// The rows of one flush.
#[derive(Debug)]
pub(crate) struct Flush {
    rows: Arc<Layer>,
    /// Raft log rows per journal, oldest first.
    logs: Vec<Arc<Layer>>,
    /// Number of those journals that can be deleted after the flush.
    pub(crate) journals: usize,
}

impl Flush {
    /// Returns all rows of the journal that this flush closes.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        self.rows.iter().chain(self.logs.last().into_iter().flat_map(|log| log.iter()))
    }

    /// Returns a Raft log row as of the previous journal, if it has not reached the database.
    pub(crate) fn retained_row(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        self.logs.iter().rev().skip(1).find_map(|log| log.get(key))
    }

    /// Returns the rows to write. Raft log rows that a later journal replaces are skipped.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        let due = self.logs.iter().enumerate().take(self.journals).flat_map(|(position, log)| {
            let later = self.logs.iter().skip(position + 1);
            log.iter().filter(move |(key, _)| !later.clone().any(|log| log.contains_key(*key)))
        });
        self.rows.iter().chain(due)
    }
}

/// Buffered rows, layered over rows that are being flushed or retained.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    buffered: Layer,
    bytes: usize,
    flushing: Arc<Layer>,
    /// Raft log rows per older journal, oldest first.
    logs: VecDeque<Arc<Layer>>,
}

impl Overlay {
    /// Adds a batch and returns the number of buffered bytes.
    pub(crate) fn add(&mut self, batch: &Batch) -> usize {
        for op in batch.ops() {
            let (key, value) = match op {
                Op::Put { tree, key, value } => (full_key(*tree, key), Some(value.clone())),
                Op::Delete { tree, key } => (full_key(*tree, key), None),
            };
            // A row written twice counts twice, because the limit bounds work as well as memory.
            self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD;
            self.buffered.insert(key, value);
        }
        self.bytes
    }

    /// Returns the number of buffered bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the overlay's entry for a key, or `None` if it has none.
    #[expect(clippy::option_option, reason = "distinguishes a missing entry from a deletion")]
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.layers(key.first() == Some(&(Tree::Log as u8)))
            .find_map(|layer| layer.get(key))
            .cloned()
    }

    /// Returns the layers for the Raft log or for the other trees, newest first.
    fn layers(&self, is_log: bool) -> impl Iterator<Item = &Layer> {
        let logs = self.logs.iter().rev().filter(move |_| is_log);
        core::iter::once(&self.buffered)
            .chain(logs.chain((!is_log).then_some(&self.flushing)).map(|layer| &**layer))
    }

    /// Starts flushing the buffered rows, except the Raft log rows of the last `retained` journals.
    /// They stay visible until [`Overlay::finish_flush`].
    pub(crate) fn begin_flush(&mut self, retained: usize) -> Flush {
        let mut rows = core::mem::take(&mut self.buffered);
        let mut log = rows.split_off(&[Tree::Log as u8][..]);
        rows.append(&mut log.split_off(&[Tree::Log as u8 + 1][..]));
        (self.bytes, self.flushing) = (0, Arc::new(rows));
        self.logs.push_back(Arc::new(log));
        let journals = self.logs.len().saturating_sub(retained);
        Flush { rows: Arc::clone(&self.flushing), logs: self.logs.clone().into(), journals }
    }

    /// Drops the rows of a completed flush.
    pub(crate) fn finish_flush(&mut self, flush: &Flush) {
        self.flushing = Arc::default();
        self.logs.drain(..flush.journals);
    }

    /// Returns the rows and deletions in a range of one tree in ascending order, stopping after
    /// `limit` rows.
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

/// Merges an overlay's rows over an engine's and returns the first `limit`, in ascending order.
pub(crate) fn merge_with_overlay<E>(
    overlay: Vec<(Bytes, Option<Bytes>)>,
    base: impl Iterator<Item = Result<(Bytes, Bytes), E>>,
    limit: usize,
) -> Result<Rows, E> {
    // An exhausted engine iterator can resume if a concurrent flush adds rows.
    let mut base = base.fuse();
    let mut overlay = overlay.into_iter().peekable();
    let (mut rows, mut below) = (Vec::new(), None);
    while rows.len() < limit {
        if below.is_none() {
            below = base.next().transpose()?;
        }
        let use_overlay = match (overlay.peek(), &below) {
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
        if use_overlay {
            if let Some((key, Some(value))) = overlay.next() {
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
