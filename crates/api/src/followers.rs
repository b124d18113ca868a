//! The registry of the followers that are connected to this node.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_net::fair_limiter::{FairLimiter, Permit};
use tidegate_policy::{AccountId, UnixMillis};
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Maximum number of followers that are connected to one node.
pub const FOLLOWERS_MAX: usize = 1_024;
/// Maximum number of one account's followers that are connected to one node.
pub const ACCOUNT_FOLLOWERS_MAX: usize = 256;

/// A connected follower.
#[derive(Clone, Debug)]
pub struct FollowerStatus {
    /// A random ID of the stream, in hexadecimal.
    pub id: String,
    /// The name that the follower reported. It need not be unique.
    pub name: String,
    /// The account that it follows.
    pub account: AccountId,
    /// The ARN of its caller.
    pub principal: String,
    /// When the stream was opened.
    pub connected: UnixMillis,
    /// The positions of the view that it last acknowledged, including those of node-local logs.
    /// Empty until the first acknowledgment.
    pub acknowledged: Clock,
    /// The time of that acknowledgment, on this node's monotonic clock.
    pub acknowledged_at: Option<Duration>,
}

/// The followers that are connected to this node.
#[derive(Debug)]
pub struct Followers {
    by_account: Mutex<BTreeMap<AccountId, BTreeMap<String, FollowerStatus>>>,
    changes: watch::Sender<()>,
    account_slots: Arc<FairLimiter>,
    slots: Arc<Semaphore>,
}

impl Default for Followers {
    fn default() -> Self {
        Self {
            by_account: Mutex::default(),
            changes: watch::Sender::new(()),
            account_slots: FairLimiter::new(ACCOUNT_FOLLOWERS_MAX),
            slots: Arc::new(Semaphore::new(FOLLOWERS_MAX)),
        }
    }
}

impl Followers {
    /// Returns an account's followers, ordered by ID.
    pub fn of_account(&self, account: AccountId) -> Vec<FollowerStatus> {
        let by_account = self.by_account.lock();
        by_account.get(&account).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Returns all followers, ordered by account and ID.
    pub fn all(&self) -> Vec<FollowerStatus> {
        self.by_account.lock().values().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Returns a receiver that is notified when a follower connects, advances or disconnects.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Reserves capacity for a stream until the returned value is dropped.
    ///
    /// # Errors
    /// `Overloaded` if the node or the account has too many streams.
    pub(crate) fn admit(&self, account: AccountId) -> Result<Slot, ServiceError> {
        let full = |scope: &str, limit: usize| {
            let message = format!("this node already serves {limit} followers{scope}: use another");
            ServiceError::new(Reason::Overloaded, message)
        };
        let own = self.account_slots.try_acquire(account.as_u64());
        let own = own.ok_or_else(|| full(" of the account", ACCOUNT_FOLLOWERS_MAX))?;
        let shared = Arc::clone(&self.slots).try_acquire_owned();
        Ok(Slot { _own: own, _shared: shared.map_err(|_| full("", FOLLOWERS_MAX))? })
    }

    /// Lists a follower until the returned value is dropped.
    pub(crate) fn register(self: &Arc<Self>, status: FollowerStatus) -> Registered {
        let (account, id) = (status.account, status.id.clone());
        self.by_account.lock().entry(account).or_default().insert(id.clone(), status);
        self.changes.send_replace(());
        Registered { followers: Arc::clone(self), account, id }
    }
}

/// One stream's share of the limits on followers.
#[derive(Debug)]
pub(crate) struct Slot {
    _own: Permit,
    _shared: OwnedSemaphorePermit,
}

/// A follower's entry in the registry.
#[derive(Debug)]
pub(crate) struct Registered {
    followers: Arc<Followers>,
    account: AccountId,
    id: String,
}

impl Registered {
    /// Records that the follower decides on a view with these positions.
    pub(crate) fn acknowledge(&self, positions: Clock, now: Duration) {
        let mut by_account = self.followers.by_account.lock();
        let status = by_account.get_mut(&self.account).and_then(|own| own.get_mut(&self.id));
        let Some(status) = status else { return };
        status.acknowledged_at = Some(now);
        if status.acknowledged != positions {
            status.acknowledged = positions;
            self.followers.changes.send_replace(());
        }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut by_account = self.followers.by_account.lock();
        let own = by_account.entry(self.account).or_default();
        own.remove(&self.id);
        if own.is_empty() {
            by_account.remove(&self.account);
        }
        self.followers.changes.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_followers_per_account_and_per_node() {
        let followers = Followers::default();
        let fill = |account| -> Vec<_> {
            let account = AccountId::from_u64(account).unwrap();
            (0..FOLLOWERS_MAX).filter_map(|_| followers.admit(account).ok()).collect()
        };
        let mut accounts: Vec<_> = (1..=5).map(fill).collect();
        let counts: Vec<_> = accounts.iter().map(Vec::len).collect();
        assert_eq!(counts, [256, 256, 256, 256, 0]);
        accounts[0].pop();
        assert_eq!(fill(5).len(), 1);
    }
}
