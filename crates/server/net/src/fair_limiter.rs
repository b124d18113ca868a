//! Per-account limits and queues for resources that all accounts share.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A per-account limit on concurrent use of a resource.
#[derive(Debug)]
pub struct FairLimiter {
    max_per_account: usize,
    in_use: Mutex<BTreeMap<u64, usize>>,
}

/// A permit from a [`FairLimiter`], released on drop.
#[derive(Debug)]
pub struct Permit {
    limiter: Arc<FairLimiter>,
    account: u64,
}

impl FairLimiter {
    /// Creates a limiter that grants each account up to `max_per_account` permits.
    pub fn new(max_per_account: usize) -> Arc<Self> {
        Arc::new(Self { max_per_account, in_use: Mutex::default() })
    }

    /// Acquires a permit, or returns `None` if the account is at its limit.
    pub fn try_acquire(self: &Arc<Self>, account: u64) -> Option<Permit> {
        let mut in_use = self.in_use.lock();
        let count = in_use.entry(account).or_default();
        if *count >= self.max_per_account {
            return None;
        }
        *count += 1;
        drop(in_use);
        Some(Permit { limiter: Arc::clone(self), account })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut in_use = self.limiter.in_use.lock();
        if let Some(count) = in_use.get_mut(&self.account) {
            *count -= 1;
            if *count == 0 {
                in_use.remove(&self.account);
            }
        }
    }
}

/// Number of tracked accounts at which idle ones are pruned.
const ACCOUNTS_MAX: usize = 1_024;

/// Maximum concurrent jobs per queue across all accounts, which leaves CPU and memory for other
/// work.
const CONCURRENCY_MAX: usize = 4;

/// A queue for CPU-bound work that runs one job per account and a few jobs in total.
#[derive(Debug)]
pub struct FairQueue {
    accounts: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
    global: Arc<Semaphore>,
}

/// A permit from a [`FairQueue`], released on drop.
#[derive(Debug)]
pub struct QueuePermit {
    _global: OwnedSemaphorePermit,
    _account: OwnedSemaphorePermit,
}

impl Default for FairQueue {
    fn default() -> Self {
        Self { accounts: Mutex::default(), global: Arc::new(Semaphore::new(CONCURRENCY_MAX)) }
    }
}

impl FairQueue {
    /// Waits for a permit. An account's requests queue behind each other, and accounts are served
    /// in arrival order.
    pub async fn acquire(&self, account: u64) -> Option<QueuePermit> {
        let semaphore = {
            let mut all = self.accounts.lock();
            if all.len() >= ACCOUNTS_MAX {
                all.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
            }
            Arc::clone(all.entry(account).or_insert_with(|| Arc::new(Semaphore::new(1))))
        };
        let account = semaphore.acquire_owned().await.ok()?;
        let global = Arc::clone(&self.global).acquire_owned().await.ok()?;
        Some(QueuePermit { _global: global, _account: account })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_each_account_separately() {
        let limiter = FairLimiter::new(2);
        let permits = [limiter.try_acquire(1), limiter.try_acquire(1)];
        assert!(permits.iter().all(Option::is_some) && limiter.try_acquire(1).is_none());
        assert!(limiter.try_acquire(2).is_some());
        drop(permits);
        assert!(limiter.try_acquire(1).is_some());
        assert!(limiter.in_use.lock().is_empty());
    }

    #[tokio::test]
    async fn busy_account_does_not_block_others() {
        let queue = FairQueue::default();
        let first = queue.acquire(1).await.unwrap();
        assert!(queue.acquire(2).await.is_some());
        let second = queue.acquire(1);
        tokio::pin!(second);
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        assert!(second.await.is_some());
    }

    #[tokio::test]
    async fn bounds_total_concurrency() {
        let queue = FairQueue::default();
        let mut permits = Vec::new();
        for account in 0..CONCURRENCY_MAX as u64 {
            permits.push(queue.acquire(account).await.unwrap());
        }
        let next = queue.acquire(99);
        tokio::pin!(next);
        assert!(futures::poll!(&mut next).is_pending());
        permits.pop();
        assert!(next.await.is_some());
    }
}
