//! How often a secret that is short enough to be guessed may be guessed wrong at one node: codes of MFA devices, and old passwords.
//!
//! Three codes of a million are good at once. Five wrong ones every ten minutes at each of nine nodes are 6,480 a day, which is a chance of 2 %
//! a day, for somebody who already holds the user's access key; and each is refused aloud.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidegate_policy::AccountId;

/// Wrong tries of one secret in one period.
const WRONG_MAX: u32 = 5;
/// How long a period is.
const PERIOD: Duration = Duration::from_secs(600);
/// Secrets of one account of which tries are counted at once. Past it the one is forgotten that was tried least.
const COUNTED_MAX: usize = 1_000;
/// The same of all accounts. Past it the account that has most forgets one.
const ALL_COUNTED_MAX: usize = 50_000;

/// Tries of the present period.
#[derive(Debug, Default)]
pub struct Attempts(Mutex<Counted>);

type Tries = BTreeMap<String, u32>;

#[derive(Debug, Default)]
struct Counted {
    period: u64,
    count: usize,
    accounts: BTreeMap<AccountId, Tries>,
}

/// Forgets the secret that was tried least.
fn forget_one(tries: &mut Tries) {
    let least = tries.iter().min_by_key(|(_, count)| **count).map(|(secret, _)| secret.clone());
    if let Some(secret) = least {
        tries.remove(&secret);
    }
}

impl Attempts {
    /// Whether `secret` of an account may be tried once more at `now`, on the node's monotonic clock. The try counts as a wrong one until it
    /// was [`Attempts::right`].
    pub fn take(&self, account: AccountId, secret: &str, now: Duration) -> bool {
        self.take_up_to(WRONG_MAX, account, secret, now)
    }

    /// Like [`Self::take`], with another number of failed attempts per period.
    pub fn take_up_to(&self, limit: u32, account: AccountId, secret: &str, now: Duration) -> bool {
        let period = now.as_secs() / PERIOD.as_secs();
        let mut counted = self.0.lock();
        if counted.period != period {
            *counted = Counted { period, ..Counted::default() };
        }
        let tries = counted.accounts.entry(account).or_default();
        if let Some(count) = tries.get_mut(secret) {
            let may = *count < limit;
            *count += u32::from(may);
            return may;
        }
        if tries.len() >= COUNTED_MAX {
            forget_one(tries);
            counted.count -= 1;
        } else if counted.count >= ALL_COUNTED_MAX {
            let most = counted.accounts.values_mut().max_by_key(|tries| tries.len());
            most.into_iter().for_each(forget_one);
            counted.count -= 1;
        }
        counted.count += 1;
        counted.accounts.entry(account).or_default().insert(secret.to_owned(), 1);
        true
    }

    /// Takes back a try that was right.
    pub fn right(&self, account: AccountId, secret: &str) {
        let mut counted = self.0.lock();
        if let Some(count) = counted.accounts.get_mut(&account).and_then(|t| t.get_mut(secret)) {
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
    fn five_wrong_tries_a_period_and_others_have_their_own() {
        let attempts = Attempts::default();
        let (one, at) = (account(1), PERIOD + Duration::from_secs(1));
        for _ in 0..WRONG_MAX {
            assert!(attempts.take(one, "phone", at));
            // Right ones do not count.
            assert!(attempts.take(one, "watch", at));
            attempts.right(one, "watch");
        }
        assert!(!attempts.take(one, "phone", PERIOD + Duration::from_secs(599)));
        assert!(attempts.take(account(2), "phone", at));
        assert!(attempts.take(one, "watch", at));
        assert!(attempts.take(one, "phone", PERIOD * 2));
    }

    #[test]
    fn who_tries_very_many_secrets_neither_fills_the_memory_nor_stops_others() {
        let attempts = Attempts::default();
        let locked = || (0..WRONG_MAX).all(|_| attempts.take(account(1), "phone", PERIOD));
        assert!(locked());
        for of in 2..60 {
            for n in 0..COUNTED_MAX + 5 {
                assert!(attempts.take(account(of), &n.to_string(), PERIOD));
            }
        }
        assert!(attempts.0.lock().count <= ALL_COUNTED_MAX);
        assert!(attempts.take(account(61), "phone", PERIOD), "a newcomer is counted, too");
        assert!(
            !attempts.take(account(1), "phone", PERIOD),
            "nobody makes others' tries forgotten"
        );
    }
}
