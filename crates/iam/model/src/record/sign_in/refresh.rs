//! Decides what a presented authorization code or refresh token is good for.

use super::CliGrant;

/// The previous refresh token gets the same response for this many milliseconds, because botocore
/// refreshes without a lock.
const GRACE_MILLIS: u64 = 30_000;

/// The role of a code or refresh token in its session's chain of tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenUse {
    /// The latest token. It gets a successor.
    Current,
    /// The previous token, within the grace period. It gets the last response again.
    Duplicate,
    /// The previous token, after the grace period. Its successor has not been used, so the response
    /// may have been lost. It gets a new successor, which invalidates the unused one.
    Retry,
    /// A redeemed code, a token whose successor has been used, or an invalidated token. Two parties
    /// have the session, so it must end.
    Reused,
}

impl CliGrant {
    /// Classifies the code or token with this hash, which must have been issued for this grant.
    pub fn classify(&self, hash: &[u8], now: u64) -> TokenUse {
        if hash == self.current {
            TokenUse::Current
        } else if self.previous.is_empty() || hash != self.previous {
            TokenUse::Reused
        } else if now <= self.rotated.saturating_add(GRACE_MILLIS) {
            TokenUse::Duplicate
        } else {
            TokenUse::Retry
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_two_tokens_are_accepted() {
        let grant = CliGrant {
            current: b"current".to_vec(),
            previous: b"previous".to_vec(),
            rotated: 1_000,
            ..CliGrant::default()
        };
        for (token, now, expected) in [
            ("current", 1_000, TokenUse::Current),
            ("current", 900_000, TokenUse::Current),
            ("previous", 0, TokenUse::Duplicate),
            ("previous", 31_000, TokenUse::Duplicate),
            ("previous", 31_001, TokenUse::Retry),
            ("other", 1_000, TokenUse::Reused),
            ("other", 900_000, TokenUse::Reused),
        ] {
            assert_eq!(grant.classify(token.as_bytes(), now), expected, "{token} at {now}");
        }
        // A redeemed code does not become the previous token.
        let redeemed = CliGrant { previous: Vec::new(), ..grant };
        assert_eq!(redeemed.classify(b"", 1_000), TokenUse::Reused);
    }
}
