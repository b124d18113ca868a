//! The consistency tokens that a follower's state is known to cover. Only nodes verify tokens.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// Maximum number of tokens remembered. The follower asks its node again about an evicted one.
const TOKENS_MAX: usize = 4_096;

/// Tokens, each with the number of the first checkpoint that is known to cover it.
#[derive(Debug, Default)]
pub(crate) struct CoveredTokens {
    checkpoints: BTreeMap<Arc<str>, u64>,
    /// Oldest first.
    order: VecDeque<Arc<str>>,
}

impl CoveredTokens {
    pub(crate) fn insert(&mut self, token: &str, checkpoint: u64) {
        if self.checkpoints.contains_key(token) {
            return;
        }
        if self.order.len() == TOKENS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.checkpoints.remove(&oldest);
        }
        let token = Arc::<str>::from(token);
        self.checkpoints.insert(Arc::clone(&token), checkpoint);
        self.order.push_back(token);
    }

    /// Returns true if `checkpoint`, which need not be the latest, covers `token`.
    pub(crate) fn covers(&self, checkpoint: u64, token: &str) -> bool {
        self.checkpoints.get(token).is_some_and(|first| *first <= checkpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_checkpoint_does_not_cover_a_later_token() {
        let mut tokens = CoveredTokens::default();
        tokens.insert("a", 2);
        tokens.insert("a", 3);
        assert_eq!([1, 2, 3].map(|number| tokens.covers(number, "a")), [false, true, true]);
        assert!(!tokens.covers(3, "b"));
    }

    #[test]
    fn the_oldest_token_is_evicted() {
        let mut tokens = CoveredTokens::default();
        for number in 0..=TOKENS_MAX {
            tokens.insert(&number.to_string(), 1);
        }
        assert!(!tokens.covers(1, "0") && tokens.covers(1, "1"));
        assert_eq!(tokens.checkpoints.len(), TOKENS_MAX);
    }
}
