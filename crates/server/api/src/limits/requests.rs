//! Limits each tenant's requests in progress.

use tidegate_base::Tenancy;
use tidegate_net::fair_limiter::{FairLimiter, Permit};

/// Additional requests that a tenant's administrators can have in progress.
const RESERVED_MAX: usize = 4;

/// Requests in progress, by tenant. A request takes its permit before it is authorized, so keys
/// without permissions can take them all. Administrators have a few more, to disable those keys.
#[derive(Debug)]
pub(crate) struct RequestLimiter {
    shared: FairLimiter,
    reserved: FairLimiter,
}

impl RequestLimiter {
    pub(super) fn new(max_per_tenant: usize) -> Self {
        Self { shared: FairLimiter::new(max_per_tenant), reserved: FairLimiter::new(RESERVED_MAX) }
    }

    /// Acquires a permit, or returns `None` if the tenant is at its limit. `is_administrator` is
    /// called only if the shared permits are all taken.
    pub(crate) fn try_acquire(
        &self,
        tenancy: Tenancy,
        is_administrator: impl FnOnce() -> bool,
    ) -> Option<Permit> {
        self.shared
            .try_acquire(tenancy)
            .or_else(|| is_administrator().then(|| self.reserved.try_acquire(tenancy))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_administrators_get_reserved_permits() {
        let limiter = RequestLimiter::new(10);
        let tenancy = Tenancy { account: 1, sponsor: 1, is_operator: false };
        let take_all = |is_administrator: bool| -> Vec<Permit> {
            core::iter::from_fn(|| limiter.try_acquire(tenancy, || is_administrator))
                .take(99)
                .collect()
        };
        let flood = take_all(false);
        assert_eq!((flood.len(), take_all(true).len()), (10, RESERVED_MAX));
    }
}
