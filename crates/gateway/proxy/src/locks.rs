//! Locks on resources, by ARN.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::sync::{Mutex, OwnedMutexGuard};

/// Serializes this gateway's work on each resource. There is at most one entry per request. Its
/// value is dropped when no request holds or waits for the lock.
#[derive(Default)]
pub(crate) struct Locks<T = ()>(parking_lot::Mutex<BTreeMap<String, Weak<Mutex<T>>>>);

impl<T: Default> Locks<T> {
    pub(crate) async fn lock(&self, arn: &str) -> OwnedMutexGuard<T> {
        let lock = {
            let mut locks = self.0.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(arn).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(arn.to_owned(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    /// Runs `work` while it holds a lock. Returns `None` if the lock is not free within `wait`.
    pub(crate) async fn run<F: Future>(
        &self,
        name: &str,
        wait: Duration,
        work: F,
    ) -> Option<F::Output> {
        let _guard = tokio::time::timeout(wait, self.lock(name)).await.ok()?;
        Some(work.await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_holds_only_its_own_lock() {
        let locks: Locks = Locks::default();
        let run = |name| locks.run(name, Duration::ZERO, async {});
        let nested = locks.run("a", Duration::ZERO, async { (run("a").await, run("b").await) });
        assert_eq!(nested.await, Some((None, Some(()))));
        assert_eq!(run("a").await, Some(()));
    }
}
