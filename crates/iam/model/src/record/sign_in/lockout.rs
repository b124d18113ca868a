//! Sign-in lockout: at most ten failed attempts in 30 minutes (PCI DSS 8.3.4).
//!
//! Any client can use five of the attempts. The other five are reserved for devices that the user
//! has signed in from before, so an attacker cannot lock the user out.

/// Maximum number of failed attempts per pool.
const POOL_ATTEMPTS_MAX: u32 = 5;
/// Milliseconds after its last failed attempt at which a pool resets.
pub const LOCK_MILLIS: u64 = 30 * 60_000;
/// The end of a lockout that lasts until the user is unlocked: the end of the year 9999.
pub const UNTIL_UNLOCKED: u64 = 253_402_300_799_000;

messages! {
    /// A user's failed sign-in attempts.
    Lockout {
        /// Attempts available to any device.
        shared: AttemptPool = (message, required, tag = "1");
        /// Attempts reserved for known devices.
        reserved: AttemptPool = (message, required, tag = "2");
    }

    /// A counter of failed attempts that expires.
    AttemptPool {
        count: u32 = (uint32, tag = "1");
        /// Time at which the counter resets, in milliseconds since the Unix epoch.
        until: u64 = (uint64, tag = "2");
    }
}

impl AttemptPool {
    fn used(&self, now: u64) -> u32 {
        if now < self.until { self.count } else { 0 }
    }

    fn is_exhausted(&self, now: u64) -> bool {
        self.used(now) >= POOL_ATTEMPTS_MAX
    }
}

impl Lockout {
    /// Returns a lockout of all devices that does not expire.
    pub fn until_unlocked() -> Self {
        let pool = || AttemptPool { count: POOL_ATTEMPTS_MAX, until: UNTIL_UNLOCKED };
        Self { shared: pool(), reserved: pool() }
    }

    /// Returns the number of unexpired failed attempts at `now`.
    pub fn failed_attempts(&self, now: u64) -> u32 {
        self.shared.used(now) + self.reserved.used(now)
    }

    /// Returns `true` if a device has no attempts left.
    pub fn is_locked(&self, is_known_device: bool, now: u64) -> bool {
        self.shared.is_exhausted(now) && (!is_known_device || self.reserved.is_exhausted(now))
    }

    /// Records a failed attempt from a device that is not locked out.
    pub(crate) fn record_failure(&mut self, is_known_device: bool, now: u64) {
        let until = now.saturating_add(LOCK_MILLIS);
        let is_reserved = is_known_device && !self.reserved.is_exhausted(now);
        let pool = if is_reserved { &mut self.reserved } else { &mut self.shared };
        *pool = AttemptPool { count: pool.used(now) + 1, until };
        if self.is_locked(true, now) {
            (self.shared.until, self.reserved.until) = (until, until);
        }
    }

    /// Clears failed attempts after a successful MFA sign-in. An exhausted pool is cleared only if
    /// `unlock` is set.
    pub(crate) fn reset(&mut self, unlock: bool, now: u64) {
        for pool in [&mut self.shared, &mut self.reserved] {
            if unlock || !pool.is_exhausted(now) {
                *pool = AttemptPool::default();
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
        fn allows_ten_attempts_per_half_hour_and_five_from_unknown_devices(
            attempts in prop::collection::vec((any::<bool>(), 0..LOCK_MILLIS / 8), 0..200),
        ) {
            let (mut lockout, mut now, mut accepted) = (Lockout::default(), 0, Vec::new());
            for (is_known_device, pause) in attempts {
                now += pause;
                if !lockout.is_locked(is_known_device, now) {
                    lockout.record_failure(is_known_device, now);
                    accepted.push((is_known_device, now));
                    let is_locked = lockout.is_locked(true, now);
                    prop_assert_eq!(lockout.is_locked(true, now + LOCK_MILLIS - 1), is_locked);
                }
                accepted.retain(|(_, time)| now - time < LOCK_MILLIS);
                prop_assert!(accepted.len() <= 10);
                prop_assert!(
                    accepted.iter().filter(|(is_known_device, _)| !is_known_device).count() <= 5
                );
                prop_assert!(!lockout.is_locked(false, now + LOCK_MILLIS));
            }
        }
    }
}
