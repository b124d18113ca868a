//! The space that each payer's events take in the log.

use prost::Message as _;

use crate::{DecodedBlock, Pool};

/// Approximate size of a block's own rows in the archive.
const BLOCK_ROWS_BYTES: usize = 160;
/// Approximate size of one term in the search index.
const TERM_BYTES: usize = 32;

impl DecodedBlock {
    /// Estimates the bytes that the block and its index take on disk, by pool and paying account.
    /// The result is the same at every node.
    pub fn costs(&self) -> impl Iterator<Item = (Pool, u64, u64)> {
        let (tally, events) = (&self.index.tally.0, self.index.ids.len());
        let encoded: usize = tally.values().map(|(_, bytes)| bytes).sum();
        let terms = self.index.other_terms().map(|(_, positions)| TERM_BYTES + positions.len());
        let index = BLOCK_ROWS_BYTES + TERM_BYTES * events + terms.sum::<usize>();
        let body = self.block.encoded_len();
        let part = |total: usize, n: usize, of: usize| total as u64 * n as u64 / of.max(1) as u64;
        tally.iter().map(move |(&(pool, account), &(count, bytes))| {
            let cost = part(body, bytes, encoded) + part(index, count, events);
            // The database's pages are not full.
            (pool, account, cost + cost / 4)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Block, Event};

    #[test]
    fn caller_pays_for_the_copy_in_another_account() {
        let id = vec![1; 16].into();
        let mut event = Event { id, account: 2, shared_with: 3, ..Event::default() };
        event.set_pool(Pool::Rejected);
        let copy = event.split_cross_account().unwrap();
        let sealed = Block::default().with_events(vec![event, copy]).remove(0);
        let costs: Vec<_> = sealed.costs().collect();
        assert!(matches!(costs[..], [(Pool::Rejected, 2, 1..)]), "{costs:?}");
        assert_eq!(sealed.block.open().unwrap().costs().collect::<Vec<_>>(), costs);
    }
}
