//! Limits the steps of each tenant's change sets in progress.
//!
//! A Raft group applies one entry at a time. A write of another tenant therefore waits for at most
//! one full change set from each node, however many a tenant sends.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidegate_base::{Tenancy, TenantPart};
use tidegate_model::{CHANGE_SET_BYTES_MAX, CHANGE_SET_STEPS_MAX};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A set counts as at least one step for each multiple of this size.
const BYTES_PER_STEP: usize = CHANGE_SET_BYTES_MAX / CHANGE_SET_STEPS_MAX;

/// The steps in progress, for each part of a tenant.
#[derive(Debug, Default)]
pub(crate) struct ChangeSetLimiter(Mutex<BTreeMap<TenantPart, Arc<Semaphore>>>);

impl ChangeSetLimiter {
    /// Waits until the tenant has room for a set of this size. Its sets are admitted in order.
    pub(crate) async fn acquire(
        &self,
        tenancy: Tenancy,
        steps: usize,
        bytes: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let weight = steps.max(bytes / BYTES_PER_STEP).min(CHANGE_SET_STEPS_MAX);
        self.semaphore(tenancy.part()).acquire_many_owned(u32::try_from(weight).ok()?).await.ok()
    }

    fn semaphore(&self, part: TenantPart) -> Arc<Semaphore> {
        let mut semaphores = self.0.lock();
        semaphores.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        let new = || Arc::new(Semaphore::new(CHANGE_SET_STEPS_MAX));
        Arc::clone(semaphores.entry(part).or_insert_with(new))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_tenant_waits_only_for_its_own_steps() {
        let limiter = ChangeSetLimiter::default();
        let acquire = |account, steps, bytes| {
            let tenancy = Tenancy { account, sponsor: account, is_operator: false };
            limiter.acquire(tenancy, steps, bytes).now_or_never()
        };
        let held = acquire(1, CHANGE_SET_STEPS_MAX - 1, 0).unwrap();
        assert!(acquire(1, 1, 0).is_some());
        assert!(acquire(1, 2, 0).is_none());
        assert!(acquire(1, 1, 2 * BYTES_PER_STEP).is_none());
        assert!(acquire(2, 1, CHANGE_SET_BYTES_MAX).is_some());
        drop(held);
        assert!(acquire(1, CHANGE_SET_STEPS_MAX, 0).is_some());
    }
}
