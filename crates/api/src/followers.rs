//! The registry of the followers that are connected to this node.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_policy::{AccountId, UnixMillis};
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::watch;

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
#[derive(Debug, Default)]
pub struct Followers {
    by_account: Mutex<BTreeMap<AccountId, BTreeMap<String, FollowerStatus>>>,
    changes: watch::Sender<()>,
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

    /// Lists a follower until the returned value is dropped.
    ///
    /// # Errors
    /// `Overloaded` if the node or the account has too many followers.
    pub(crate) fn register(
        self: &Arc<Self>,
        status: FollowerStatus,
    ) -> Result<Registered, ServiceError> {
        let (account, id) = (status.account, status.id.clone());
        let mut by_account = self.by_account.lock();
        let full = |owner: &str, limit: usize| {
            let message = format!("{owner} has reached its limit of {limit} followers");
            Err(ServiceError::new(Reason::Overloaded, format!("{message}: use another node")))
        };
        if by_account.get(&account).is_some_and(|own| own.len() >= ACCOUNT_FOLLOWERS_MAX) {
            return full("at this node, the account", ACCOUNT_FOLLOWERS_MAX);
        }
        if by_account.values().map(BTreeMap::len).sum::<usize>() >= FOLLOWERS_MAX {
            return full("this node", FOLLOWERS_MAX);
        }
        by_account.entry(account).or_default().insert(id.clone(), status);
        self.changes.send_replace(());
        Ok(Registered { followers: Arc::clone(self), account, id })
    }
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

    fn register(followers: &Arc<Followers>, account: u64, id: usize) -> Option<Registered> {
        let status = FollowerStatus {
            id: id.to_string(),
            name: String::new(),
            account: AccountId::from_u64(account).unwrap(),
            principal: String::new(),
            connected: UnixMillis(0),
            acknowledged: Clock::default(),
            acknowledged_at: None,
        };
        followers.register(status).ok()
    }

    #[test]
    fn limits_followers_per_account_and_per_node() {
        let followers = Arc::new(Followers::default());
        let fill = |account| -> Vec<_> {
            (0..FOLLOWERS_MAX).filter_map(|id| register(&followers, account, id)).collect()
        };
        let mut accounts: Vec<_> = (1..=5).map(fill).collect();
        let counts: Vec<_> = accounts.iter().map(Vec::len).collect();
        assert_eq!(counts, [256, 256, 256, 256, 0]);
        accounts[0].pop();
        assert_eq!(fill(5).len(), 1);
        drop(accounts);
        assert!(followers.all().is_empty());
    }
}
