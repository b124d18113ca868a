//! Counts wrong tries: at most ten in thirty minutes (PCI DSS 8.3.4).
//!
//! Anybody can spend five of them. The other five are for devices that the person has signed in from,
//! so a stranger can't lock her out.

use prost::Message;

/// Wrong tries of one pool.
const POOL_TRIES_MAX: u32 = 5;
/// A pool is empty again so many milliseconds after its last wrong try.
pub const LOCK_MILLIS: u64 = 30 * 60_000;

crate::resource::messages! {
    /// The wrong tries of one person.
    Lockout {
        /// The tries that anybody can spend.
        shared: Pool = (message, required, tag = "1");
        /// The tries of known devices.
        reserved: Pool = (message, required, tag = "2");
    }
    /// Some wrong tries.
    Pool {
        /// Their number.
        count: u32 = (uint32, tag = "1");
        /// The time at which they are forgotten, in milliseconds since the Unix epoch.
        until: u64 = (uint64, tag = "2");
    }
}

impl Pool {
    fn spent(&self, now: u64) -> u32 {
        if now < self.until { self.count } else { 0 }
    }

    fn is_spent(&self, now: u64) -> bool {
        self.spent(now) >= POOL_TRIES_MAX
    }
}

impl Lockout {
    /// The wrong tries that count at `now`.
    pub fn wrong_tries(&self, now: u64) -> u32 {
        self.shared.spent(now) + self.reserved.spent(now)
    }

    /// True if a device has no try left.
    pub fn is_locked(&self, is_known: bool, now: u64) -> bool {
        self.shared.is_spent(now) && (!is_known || self.reserved.is_spent(now))
    }

    /// Counts a wrong try of a device that is not locked.
    pub(crate) fn count(&mut self, is_known: bool, now: u64) {
        let until = now.saturating_add(LOCK_MILLIS);
        let is_reserved = is_known && !self.reserved.is_spent(now);
        let pool = if is_reserved { &mut self.reserved } else { &mut self.shared };
        *pool = Pool { count: pool.spent(now) + 1, until };
        if self.is_locked(true, now) {
            (self.shared.until, self.reserved.until) = (until, until);
        }
    }

    /// Forgets the wrong tries after a sign-in with two factors. A lock stays unless `unlocks`.
    pub(crate) fn forgive(&mut self, unlocks: bool, now: u64) {
        for pool in [&mut self.shared, &mut self.reserved] {
            if unlocks || !pool.is_spent(now) {
                *pool = Pool::default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_half_hour_has_more_than_ten_tries_or_five_of_strangers(
            tries in prop::collection::vec((any::<bool>(), 0..LOCK_MILLIS / 8), 0..200),
        ) {
            let (mut lockout, mut now, mut judged) = (Lockout::default(), 0, Vec::new());
            for (is_known, pause) in tries {
                now += pause;
                if !lockout.is_locked(is_known, now) {
                    lockout.count(is_known, now);
                    judged.push((is_known, now));
                    let is_locked = lockout.is_locked(true, now);
                    prop_assert_eq!(lockout.is_locked(true, now + LOCK_MILLIS - 1), is_locked);
                }
                judged.retain(|(_, time)| now - time < LOCK_MILLIS);
                prop_assert!(judged.len() <= 10);
                prop_assert!(judged.iter().filter(|(is_known, _)| !is_known).count() <= 5);
                prop_assert!(!lockout.is_locked(false, now + LOCK_MILLIS));
            }
        }
    }
}
