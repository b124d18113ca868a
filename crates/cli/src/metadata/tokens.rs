//! A bounded store of expiring instance metadata session tokens.

use std::{collections::BTreeMap, time::Duration};

/// Maximum number of live tokens. At the limit, the one closest to expiry is evicted and its client
/// must fetch another.
const TOKENS_MAX: usize = 4_096;
/// Maximum token lifetime (EC2 User Guide, "Use `IMDSv2`").
pub(super) const MAX_TTL_SECONDS: u32 = 21_600;

/// Live tokens with their expiry on the monotonic clock.
#[derive(Default)]
pub(super) struct SessionTokens(BTreeMap<String, Duration>);

impl SessionTokens {
    /// Stores a token that is valid for `seconds`.
    pub(super) fn issue(&mut self, token: String, seconds: u32, now: Duration) {
        self.0.retain(|_, expires_at| *expires_at > now);
        while self.0.len() >= TOKENS_MAX {
            let first =
                self.0.iter().min_by_key(|(_, expires_at)| **expires_at).map(|(t, _)| t.clone());
            let Some(first) = first else { break };
            self.0.remove(&first);
        }
        self.0.insert(token, now + Duration::from_secs(u64::from(seconds)));
    }

    /// Returns `true` if the token exists and has not expired.
    pub(super) fn is_valid(&self, token: &str, now: Duration) -> bool {
        self.0.get(token).is_some_and(|expires_at| *expires_at > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_expire_and_are_bounded() {
        let mut tokens = SessionTokens::default();
        let secs = Duration::from_secs;
        tokens.issue("a".into(), 60, secs(0));
        assert!(
            tokens.is_valid("a", secs(59))
                && !tokens.is_valid("a", secs(60))
                && !tokens.is_valid("b", secs(0))
        );
        for n in 0..TOKENS_MAX {
            tokens.issue(format!("t{n}"), 100, secs(1));
        }
        assert_eq!(tokens.0.len(), TOKENS_MAX);
        assert!(!tokens.is_valid("a", secs(1)), "the token closest to expiry is evicted");
        tokens.issue("late".into(), 1, secs(200));
        assert_eq!(tokens.0.len(), 1, "expired tokens are removed");
    }
}
