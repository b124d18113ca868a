//! Limits failed guesses of short secrets on one node: MFA codes and current passwords.
//!
//! Three of a million MFA codes are valid at any time. Five failures per ten minutes on each of
//! nine nodes allow 6,480 guesses a day. That is a 2% daily chance for an attacker who already has
//! the user's access key, and every failure is reported.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidegate_base::AccountId;

/// Maximum failed attempts per secret and period.
const FAILURES_MAX: u32 = 5;
const PERIOD: Duration = Duration::from_secs(600);
/// Maximum tracked secrets per account. Beyond it, the one with the fewest attempts is evicted.
const SECRETS_PER_ACCOUNT_MAX: usize = 1_000;
/// Maximum tracked secrets in total. Beyond it, one is evicted from the account with the most.
const SECRETS_MAX: usize = 50_000;

/// A fixed-window limit on failed attempts per secret.
#[derive(Debug, Default)]
pub struct AttemptLimiter(Mutex<Window>);

type AttemptCounts = BTreeMap<String, u32>;

#[derive(Debug, Default)]
struct Window {
    period: u64,
    count: usize,
    accounts: BTreeMap<AccountId, AttemptCounts>,
}

/// Evicts the secret with the fewest attempts.
fn evict_one(counts: &mut AttemptCounts) {
    let least_attempted =
        counts.iter().min_by_key(|(_, count)| **count).map(|(secret, _)| secret.clone());
    if let Some(secret) = least_attempted {
        counts.remove(&secret);
    }
}

impl AttemptLimiter {
    /// Returns whether another attempt at `secret` is allowed at monotonic time `now`. The attempt
    /// counts as a failure until [`Self::record_success`] is called.
    pub fn try_attempt(&self, account: AccountId, secret: &str, now: Duration) -> bool {
        self.try_attempt_with_limit(FAILURES_MAX, account, secret, now)
    }

    /// Like [`Self::try_attempt`], with a custom limit on failed attempts per period.
    pub(crate) fn try_attempt_with_limit(
        &self,
        limit: u32,
        account: AccountId,
        secret: &str,
        now: Duration,
    ) -> bool {
        let period = now.as_secs() / PERIOD.as_secs();
        let mut window = self.0.lock();
        if window.period != period {
            *window = Window { period, ..Window::default() };
        }
        let counts = window.accounts.entry(account).or_default();
        if let Some(count) = counts.get_mut(secret) {
            let is_allowed = *count < limit;
            *count += u32::from(is_allowed);
            return is_allowed;
        }
        if counts.len() >= SECRETS_PER_ACCOUNT_MAX {
            evict_one(counts);
            window.count -= 1;
        } else if window.count >= SECRETS_MAX {
            let largest = window.accounts.values_mut().max_by_key(|counts| counts.len());
            largest.into_iter().for_each(evict_one);
            window.count -= 1;
        }
        window.count += 1;
        window.accounts.entry(account).or_default().insert(secret.to_owned(), 1);
        true
    }

    /// Removes a successful attempt from the count.
    pub fn record_success(&self, account: AccountId, secret: &str) {
        let mut window = self.0.lock();
        if let Some(count) = window.accounts.get_mut(&account).and_then(|t| t.get_mut(secret)) {
            *count = count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(number: u64) -> AccountId {
        AccountId::from_u64(number).unwrap()
    }

    #[test]
    fn limits_failures_per_secret_and_period() {
        let attempts = AttemptLimiter::default();
        let (one, now) = (account(1), PERIOD + Duration::from_secs(1));
        for _ in 0..FAILURES_MAX {
            assert!(attempts.try_attempt(one, "phone", now));
            // Successful attempts do not count.
            assert!(attempts.try_attempt(one, "watch", now));
            attempts.record_success(one, "watch");
        }
        assert!(!attempts.try_attempt(one, "phone", PERIOD + Duration::from_secs(599)));
        assert!(attempts.try_attempt(account(2), "phone", now));
        assert!(attempts.try_attempt(one, "watch", now));
        assert!(attempts.try_attempt(one, "phone", PERIOD * 2));
    }

    #[test]
    fn flood_of_secrets_is_bounded_and_isolated() {
        let attempts = AttemptLimiter::default();
        let locked =
            || (0..FAILURES_MAX).all(|_| attempts.try_attempt(account(1), "phone", PERIOD));
        assert!(locked());
        for id in 2..60 {
            for n in 0..SECRETS_PER_ACCOUNT_MAX + 5 {
                assert!(attempts.try_attempt(account(id), &n.to_string(), PERIOD));
            }
        }
        assert!(attempts.0.lock().count <= SECRETS_MAX);
        assert!(
            attempts.try_attempt(account(61), "phone", PERIOD),
            "a new account is still tracked"
        );
        assert!(
            !attempts.try_attempt(account(1), "phone", PERIOD),
            "a flood must not evict another account's counts"
        );
    }
}
