//! The consistency tokens that a follower has asked about.

use std::collections::VecDeque;

use tidegate_replica::Clock;

/// Maximum number of tokens that wait for a view, and of unreported rejected ones.
const PENDING_MAX: usize = 256;
/// No valid token is longer.
const TOKEN_BYTES_MAX: usize = 1_024;

/// The tokens that no checkpoint has reported yet.
#[derive(Debug, Default)]
pub(super) struct PendingTokens {
    /// Valid tokens with their positions, oldest first.
    waiting: VecDeque<(String, Clock)>,
    rejected: Vec<String>,
}

impl PendingTokens {
    /// Adds a token. `verify` returns its positions if it is valid.
    pub(super) fn add(&mut self, token: String, verify: impl FnOnce(&str) -> Option<Clock>) {
        if token.len() > TOKEN_BYTES_MAX || self.waiting.iter().any(|(known, _)| *known == token) {
            return;
        }
        let rejected = match verify(&token) {
            None => Some(token),
            Some(positions) => {
                self.waiting.push_back((token, positions));
                let is_full = self.waiting.len() > PENDING_MAX;
                is_full.then(|| self.waiting.pop_front()).flatten().map(|(oldest, _)| oldest)
            }
        };
        if self.rejected.len() < PENDING_MAX {
            self.rejected.extend(rejected);
        }
    }

    /// Returns true if a checkpoint at `positions` would report a token.
    pub(super) fn has_results(&self, positions: &Clock) -> bool {
        !self.rejected.is_empty()
            || self.waiting.iter().any(|(_, required)| positions.covers_clock(required))
    }

    /// Removes and returns the tokens that `positions` covers, and the rejected ones.
    pub(super) fn take_results(&mut self, positions: &Clock) -> (Vec<String>, Vec<String>) {
        let (covered, waiting): (VecDeque<_>, _) =
            self.waiting.drain(..).partition(|(_, required)| positions.covers_clock(required));
        self.waiting = waiting;
        let covered = covered.into_iter().map(|(token, _)| token).collect();
        (covered, core::mem::take(&mut self.rejected))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::{GroupId, Origin};

    use super::*;

    fn at(index: u64) -> Clock {
        Clock::from_iter([(Origin::Group { group: GroupId(1), generation: 0 }, index)])
    }

    #[test]
    fn a_token_is_reported_once_covered_or_displaced() {
        let mut tokens = PendingTokens::default();
        for token in (1..=PENDING_MAX + 1).map(|n| n.to_string()).chain(["forged".to_owned()]) {
            tokens.add(token, |text| text.parse().ok().map(at));
        }
        let (covered, rejected) = tokens.take_results(&at(3));
        assert_eq!(covered, ["2", "3"]);
        assert_eq!(rejected, ["1", "forged"]);
        assert!(!tokens.has_results(&at(3)) && tokens.has_results(&at(4)));
    }
}
