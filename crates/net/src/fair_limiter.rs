//! Per-account limits and queues for resources that all accounts share.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// So many of something for each account.
#[derive(Debug)]
pub struct FairLimiter {
    most: usize,
    taken: Mutex<BTreeMap<u64, usize>>,
}

/// One of them, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    shares: Arc<FairLimiter>,
    account: u64,
}

impl FairLimiter {
    /// Creates a limiter that grants each account up to `most` permits.
    pub fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, taken: Mutex::default() })
    }

    /// One more for an account; `None`: it has all that it may have.
    pub fn take(self: &Arc<Self>, account: u64) -> Option<Permit> {
        let mut taken = self.taken.lock();
        let has = taken.entry(account).or_default();
        if *has >= self.most {
            return None;
        }
        *has += 1;
        drop(taken);
        Some(Permit { shares: Arc::clone(self), account })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.shares.taken.lock();
        if let Some(has) = taken.get_mut(&self.account) {
            *has -= 1;
            if *has == 0 {
                taken.remove(&self.account);
            }
        }
    }
}

/// Accounts whose turns are kept before those that nobody waits for are forgotten.
const ACCOUNTS_MAX: usize = 1_024;

/// So much heavy work of one kind goes on at once, whoever asks: the rest of the node's time and memory is for others.
const AT_ONCE_MAX: usize = 4;

/// One turn at a time for each account, for work that takes a processor for long, and few turns at once.
#[derive(Debug)]
pub struct FairQueue {
    accounts: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
    places: Arc<Semaphore>,
}

/// An account's turn, until it is dropped.
#[derive(Debug)]
pub struct QueuePermit {
    _place: OwnedSemaphorePermit,
    _account: OwnedSemaphorePermit,
}

impl Default for FairQueue {
    fn default() -> Self {
        Self { accounts: Mutex::default(), places: Arc::new(Semaphore::new(AT_ONCE_MAX)) }
    }
}

impl FairQueue {
    /// Waits for the account's turn. An account that asks often waits for itself, and others take the places in the order in which they came.
    pub async fn of(&self, account: u64) -> Option<QueuePermit> {
        let turn = {
            let mut all = self.accounts.lock();
            if all.len() >= ACCOUNTS_MAX {
                all.retain(|_, turn| Arc::strong_count(turn) > 1);
            }
            Arc::clone(all.entry(account).or_insert_with(|| Arc::new(Semaphore::new(1))))
        };
        let account = turn.acquire_owned().await.ok()?;
        let place = Arc::clone(&self.places).acquire_owned().await.ok()?;
        Some(QueuePermit { _place: place, _account: account })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_account_has_its_own() {
        let shares = FairLimiter::new(2);
        let held = [shares.take(1), shares.take(1)];
        assert!(held.iter().all(Option::is_some) && shares.take(1).is_none());
        assert!(shares.take(2).is_some());
        drop(held);
        assert!(shares.take(1).is_some());
        assert!(shares.taken.lock().is_empty());
    }

    #[tokio::test]
    async fn one_turn_of_an_account_keeps_no_other_waiting() {
        let turns = FairQueue::default();
        let first = turns.of(1).await.unwrap();
        assert!(turns.of(2).await.is_some());
        let second = turns.of(1);
        tokio::pin!(second);
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        assert!(second.await.is_some());
    }

    #[tokio::test]
    async fn many_accounts_together_do_no_more_than_the_node_can_bear() {
        let turns = FairQueue::default();
        let mut held = Vec::new();
        for account in 0..AT_ONCE_MAX as u64 {
            held.push(turns.of(account).await.unwrap());
        }
        let next = turns.of(99);
        tokio::pin!(next);
        assert!(futures::poll!(&mut next).is_pending());
        held.pop();
        assert!(next.await.is_some());
    }
}
