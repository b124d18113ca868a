//! Limits each account's requests in progress.

use std::sync::Arc;

use tidegate_net::fair_limiter::{FairLimiter, Permit};

/// Additional requests that an account's administrators can have in progress.
const RESERVED_MAX: usize = 4;

/// Requests in progress, by account. A request takes its permit before it is authorized, so keys
/// without permissions can take them all. Administrators have a few more, to disable those keys.
#[derive(Debug)]
pub(crate) struct RequestLimiter {
    shared: Arc<FairLimiter>,
    reserved: Arc<FairLimiter>,
}

impl RequestLimiter {
    pub(super) fn new(max_per_account: usize) -> Self {
        Self { shared: FairLimiter::new(max_per_account), reserved: FairLimiter::new(RESERVED_MAX) }
    }

    /// Acquires a permit, or returns `None` if the account is at its limit. `is_administrator` is
    /// called only if the shared permits are all taken.
    pub(crate) fn try_acquire(
        &self,
        account: u64,
        is_administrator: impl FnOnce() -> bool,
    ) -> Option<Permit> {
        self.shared
            .try_acquire(account)
            .or_else(|| is_administrator().then(|| self.reserved.try_acquire(account))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_administrators_get_reserved_permits() {
        let limiter = RequestLimiter::new(10);
        let take_all = |is_administrator: bool| -> Vec<Permit> {
            core::iter::from_fn(|| limiter.try_acquire(1, || is_administrator)).take(99).collect()
        };
        let flood = take_all(false);
        assert_eq!((flood.len(), take_all(true).len()), (10, RESERVED_MAX));
    }
}
