//! Remembers the calls that were stored last. Every voter asks for each change a moment later, and
//! this spares it the search.

use std::collections::{BTreeMap, VecDeque};

use tidegate_audit::{Kind, Opened};

/// Ids that are remembered: one megabyte.
const IDS_MAX: usize = 1 << 17;
/// Runs that are remembered.
const RUNS_MAX: usize = 512;

/// Runs of calls that were stored together, the oldest first: their signer, and the sorted terms of their ids.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    runs: VecDeque<(u64, Vec<i64>)>,
    ids: usize,
}

impl Recent {
    pub(crate) fn note(&mut self, blocks: &[Opened]) {
        let mut runs = BTreeMap::<u64, Vec<i64>>::new();
        for Opened { block, index, .. } in blocks.iter().filter(|b| b.block.kind() == Kind::Calls) {
            runs.entry(block.node).or_default().extend(&index.ids);
        }
        for (node, mut ids) in runs {
            ids.sort_unstable();
            self.ids += ids.len();
            self.runs.push_back((node, ids));
        }
        while self.ids > IDS_MAX || self.runs.len() > RUNS_MAX {
            self.ids -= self.runs.pop_front().map_or(self.ids, |(_, ids)| ids.len());
        }
    }

    /// Keeps the items whose signer and term it does not know.
    pub(crate) fn retain_unknown<T>(&self, items: &mut Vec<T>, call: impl Fn(&T) -> (u64, i64)) {
        // Calls that were applied together are mostly in one run.
        let mut last = self.runs.back();
        items.retain(|item| {
            let (node, term) = call(item);
            let has = |run: &&(u64, Vec<i64>)| run.0 == node && run.1.binary_search(&term).is_ok();
            let found = last.filter(has).or_else(|| self.runs.iter().rev().find(has));
            last = found.or(last);
            found.is_none()
        });
    }
}
