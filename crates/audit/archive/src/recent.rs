//! A cache of recently stored event ids. Every voter looks up each change shortly after it is
//! applied, and this avoids an index search.

use std::collections::{BTreeMap, VecDeque};

use tidegate_audit::{BlockKind, DecodedBlock};

/// One megabyte of ids.
const IDS_MAX: usize = 1 << 17;
const RUNS_MAX: usize = 512;

/// Runs of events that were stored together, oldest first: the signer and the sorted id terms.
#[derive(Debug, Default)]
pub(crate) struct RecentEvents {
    runs: VecDeque<(u64, Vec<i64>)>,
    ids: usize,
}

impl RecentEvents {
    pub(crate) fn record(&mut self, blocks: &[DecodedBlock]) {
        let mut runs = BTreeMap::<u64, Vec<i64>>::new();
        for DecodedBlock { block, index, .. } in
            blocks.iter().filter(|b| b.block.kind() == BlockKind::Requests)
        {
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

    /// Retains the items whose signer and term are not in the cache.
    pub(crate) fn retain_unknown<T>(&self, items: &mut Vec<T>, key_of: impl Fn(&T) -> (u64, i64)) {
        // Requests that were applied together are usually in the same run.
        let mut last = self.runs.back();
        items.retain(|item| {
            let (node, term) = key_of(item);
            let has = |run: &&(u64, Vec<i64>)| run.0 == node && run.1.binary_search(&term).is_ok();
            let found = last.filter(has).or_else(|| self.runs.iter().rev().find(has));
            last = found.or(last);
            found.is_none()
        });
    }
}
