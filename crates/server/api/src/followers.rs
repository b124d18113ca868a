//! The registry of the followers that are connected to this node.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_base::{AccountId, Tenancy};
use tidegate_net::fair_limiter::{FairLimiter, Permit};
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError};
use tokio::time::Instant;

/// Maximum number of followers that are connected to one node.
pub const FOLLOWERS_MAX: usize = 1_024;
/// Maximum number of one tenant's followers that are connected to one node.
pub const TENANT_FOLLOWERS_MAX: usize = 256;
/// How long a closed stream is remembered, so that a wait does not miss a follower that is moving.
const CLOSED_RETENTION: Duration = Duration::from_secs(3);

/// A connected follower.
#[derive(Clone, Debug)]
pub struct FollowerStatus {
    /// A random ID of the stream, in hexadecimal.
    pub id: String,
    /// The ID that the follower uses on all its streams.
    pub follower_id: String,
    /// The name that the follower reported. It need not be unique.
    pub name: String,
    /// The account that it follows.
    pub account: AccountId,
    /// The ARN of its caller.
    pub principal: String,
    /// The view that it last acknowledged. It has no positions until the first acknowledgment.
    pub acknowledged: SentView,
}

/// A view that was sent to a follower.
#[derive(Clone, Debug, Default)]
pub struct SentView {
    /// Its positions, including those of node-local logs.
    pub positions: Clock,
    /// When it was the node's current view, on the node's monotonic clock.
    pub current_at: Duration,
    /// Its staleness bound at that time.
    pub staleness: Option<Duration>,
}

/// The followers that are connected to this node.
#[derive(Debug)]
pub struct Followers {
    by_account: Mutex<BTreeMap<AccountId, BTreeMap<String, FollowerStatus>>>,
    /// Closed streams with the time that they closed, oldest first. The limits on open streams
    /// apply to them separately.
    closed: Mutex<VecDeque<(Instant, FollowerStatus, Permit)>>,
    closed_slots: FairLimiter,
    slots: FairLimiter,
}

impl Default for Followers {
    fn default() -> Self {
        Self {
            by_account: Mutex::default(),
            closed: Mutex::default(),
            closed_slots: FairLimiter::with_total(TENANT_FOLLOWERS_MAX, FOLLOWERS_MAX),
            slots: FairLimiter::with_total(TENANT_FOLLOWERS_MAX, FOLLOWERS_MAX),
        }
    }
}

impl Followers {
    /// Returns the followers of the selected accounts, ordered by account and ID.
    pub fn connected(&self, is_selected: impl Fn(AccountId) -> bool) -> Vec<FollowerStatus> {
        let by_account = self.by_account.lock();
        let selected = by_account.iter().filter(|(account, _)| is_selected(**account));
        selected.flat_map(|(_, followers)| followers.values()).cloned().collect()
    }

    /// Returns the followers of the selected accounts whose streams closed a moment ago.
    pub fn recently_closed(&self, is_selected: impl Fn(AccountId) -> bool) -> Vec<FollowerStatus> {
        let closed = self.closed.lock();
        let recent = closed.iter().filter(|(at, ..)| at.elapsed() < CLOSED_RETENTION);
        recent.map(|(_, status, _)| status).filter(|s| is_selected(s.account)).cloned().collect()
    }

    fn remember_closed(&self, tenancy: Tenancy, status: FollowerStatus) {
        let mut closed = self.closed.lock();
        closed.retain(|(at, ..)| at.elapsed() < CLOSED_RETENTION);
        if let Some(permit) = self.closed_slots.try_acquire(tenancy) {
            closed.push_back((Instant::now(), status, permit));
        }
    }

    /// Reserves capacity for a stream until the returned value is dropped.
    ///
    /// # Errors
    /// `Overloaded` if the node or the tenant has too many streams.
    pub(crate) fn admit(&self, tenancy: Tenancy) -> Result<Permit, ServiceError> {
        self.slots.try_acquire(tenancy).ok_or_else(|| {
            let message = "this node cannot serve more followers of the account: use another";
            ServiceError::new(Reason::Overloaded, message)
        })
    }

    /// Lists a follower until the returned value is dropped.
    pub(crate) fn register(
        self: &Arc<Self>,
        tenancy: Tenancy,
        status: FollowerStatus,
    ) -> Registered {
        let (account, id) = (status.account, status.id.clone());
        self.by_account.lock().entry(account).or_default().insert(id.clone(), status);
        Registered { followers: Arc::clone(self), tenancy, account, id }
    }
}

/// A follower's entry in the registry.
#[derive(Debug)]
pub(crate) struct Registered {
    followers: Arc<Followers>,
    tenancy: Tenancy,
    account: AccountId,
    id: String,
}

impl Registered {
    /// Records that the follower decides on `view`.
    pub(crate) fn acknowledge(&self, view: SentView) {
        let mut by_account = self.followers.by_account.lock();
        let status = by_account.get_mut(&self.account).and_then(|own| own.get_mut(&self.id));
        if let Some(status) = status {
            status.acknowledged = view;
        }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut by_account = self.followers.by_account.lock();
        let own = by_account.entry(self.account).or_default();
        if let Some(status) = own.remove(&self.id) {
            self.followers.remember_closed(self.tenancy, status);
        }
        if own.is_empty() {
            by_account.remove(&self.account);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_followers_per_tenant_and_per_node() {
        let followers = Followers::default();
        let fill = |account| -> Vec<_> {
            let tenancy = Tenancy { account, sponsor: account, is_operator: false };
            (0..FOLLOWERS_MAX).filter_map(|_| followers.admit(tenancy).ok()).collect()
        };
        let mut accounts: Vec<_> = (1..=5).map(fill).collect();
        let counts: Vec<_> = accounts.iter().map(Vec::len).collect();
        assert_eq!(counts, [256, 256, 192, 96, 48]);
        accounts.clear();
        assert_eq!(fill(1).len(), 256);
    }
}
