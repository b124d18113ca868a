//! Tests of the division of permits between tenants and within them.

use futures::FutureExt as _;

use super::*;

const OPERATOR: u64 = 990;

/// Account 10 sponsors 11 to 19, and so on.
fn tenancy(account: u64) -> Tenancy {
    Tenancy { account, sponsor: account / 10 * 10, is_operator: account == OPERATOR }
}

/// Lets each account in turn take all the permits that it can get.
fn fill<const N: usize>(limiter: &FairLimiter, accounts: [u64; N]) -> [usize; N] {
    let held: [Vec<Permit>; N] =
        accounts.map(|id| core::iter::from_fn(|| limiter.try_acquire(tenancy(id))).collect());
    held.each_ref().map(Vec::len)
}

#[test]
fn a_tenant_has_one_allowance_with_a_reserve_for_its_sponsor() {
    let limiter = FairLimiter::new(8);
    assert_eq!(fill(&limiter, [11, 12, 13, 10, 20, 21]), [4, 2, 0, 2, 8, 0]);
    assert!(limiter.counts.lock().is_empty());
    assert_eq!(fill(&FairLimiter::new(1), [11, 12, 10]), [1, 0, 1]);
}

#[test]
fn full_tenants_leave_room_for_others_and_the_operator() {
    let limiter = FairLimiter::with_total(8, 32);
    let accounts = [10, 20, 30, 40, 50, 60, 70, OPERATOR + 1, OPERATOR];
    assert_eq!(fill(&limiter, accounts), [8, 8, 6, 3, 2, 1, 0, 0, 4]);
}

#[test]
fn a_queue_runs_one_job_per_tenant_and_has_reserves() {
    let queue = FairQueue::default();
    let start = |account| queue.acquire(tenancy(account)).now_or_never().flatten();
    let jobs = [11, 12, 10, 10, 20, 21, 30, 40, 50, OPERATOR, OPERATOR].map(|id| (id, start(id)));
    let running: Vec<_> = jobs.iter().filter(|job| job.1.is_some()).map(|job| job.0).collect();
    assert_eq!(running, [11, 10, 20, 30, 40, OPERATOR]);
    drop(jobs);
    assert!(start(12).is_some());
}
