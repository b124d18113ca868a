//! Remembers the calls that were stored last. Every voter asks for each change a moment later, and
//! this spares it the search.

use tidegate_audit::{Kind, Opened};

/// One megabyte. A call stays until a later one takes its slot.
const SLOTS: usize = 1 << 16;

/// In each slot the signer of a call, and the term of its id.
#[derive(Debug, Default)]
pub(crate) struct Recent(Vec<(u64, i64)>);

fn slot(id_term: i64) -> usize {
    (id_term.cast_unsigned() >> 32) as usize % SLOTS
}

impl Recent {
    pub(crate) fn note(&mut self, blocks: &[Opened]) {
        for Opened { block, index, .. } in blocks.iter().filter(|b| b.block.kind() == Kind::Calls) {
            self.0.resize(SLOTS, (0, 0));
            for id_term in &index.ids {
                if let Some(slot) = self.0.get_mut(slot(*id_term)) {
                    *slot = (block.node, *id_term);
                }
            }
        }
    }

    pub(crate) fn has(&self, node: u64, id_term: i64) -> bool {
        self.0.get(slot(id_term)) == Some(&(node, id_term))
    }
}
