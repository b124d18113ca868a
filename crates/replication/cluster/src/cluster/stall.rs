//! Tracks whether this node's disk has stalled, and which Raft groups continue without it.
//!
//! Raft cannot report that. It waits for the disk as soon as it has to save a vote, and meanwhile
//! keeps reporting the leader that it knew before.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use tidegate_base::Timeout;
use tidegate_replica::GroupId;
use tidegate_service::{NotServing, Reason, ServiceError};
use tokio::sync::watch;

use super::Cluster;

/// A disk has stalled once a single write or sync has taken this long.
const STALLED_AFTER: Timeout = Timeout::from_secs(3);

/// The Raft groups that this node has left to the other voters during the current stall.
#[derive(Debug, Default)]
pub struct YieldedGroups(watch::Sender<BTreeSet<GroupId>>);

impl YieldedGroups {
    /// Records that the other voters of `group` can continue without this node. Returns false if
    /// that was known.
    pub fn insert(&self, group: GroupId) -> bool {
        self.0.send_if_modified(|groups| groups.insert(group))
    }

    /// Records the end of a stall. Returns true if any group was yielded.
    pub fn clear(&self) -> bool {
        self.0.send_if_modified(|groups| !core::mem::take(groups).is_empty())
    }
}

impl Cluster {
    /// Returns how long the current write has been waiting, if the disk has stalled.
    pub fn disk_stall(&self) -> Option<Duration> {
        let duration = self.store.committer().write_duration();
        (duration >= STALLED_AFTER.get()).then_some(duration)
    }

    /// Fails with [`Reason::NotReady`] while the disk has stalled.
    pub fn check_disk(&self) -> Result<(), ServiceError> {
        let Some(duration) = self.disk_stall() else { return Ok(()) };
        let (me, seconds) = (self.me, duration.as_secs());
        let cause = NotServing::DiskStalled;
        let message = format!("{me} {cause}: a write has waited for {seconds} s; try another node");
        Err(ServiceError::new(Reason::NotReady, message).with_detail("node", me).with_cause(cause))
    }

    /// Fails if the disk has stalled and other voters can serve writes instead. Otherwise, a write
    /// is better off waiting here.
    pub fn check_accepts_writes(&self) -> Result<(), ServiceError> {
        if self.health.yielded.0.borrow().is_empty() { Ok(()) } else { self.check_disk() }
    }

    /// Returns true if the disk has stalled, and `group` continues without this node.
    pub fn has_yielded(&self, group: GroupId) -> bool {
        self.health.yielded.0.borrow().contains(&group) && self.disk_stall().is_some()
    }

    /// Waits until this node has yielded `group`, or any Raft group if that is `None`. It ends the
    /// requests that were in flight when the disk stalled.
    pub async fn wait_until_yielded(&self, group: Option<GroupId>) {
        let is_yielded = |groups: &BTreeSet<GroupId>| {
            group.map_or(!groups.is_empty(), |group| groups.contains(&group))
                && self.disk_stall().is_some()
        };
        // The sender is a field of `self`, so waiting cannot fail.
        let _ = self.health.yielded.0.subscribe().wait_for(is_yielded).await;
    }

    /// Returns true if this node can take over writes, though perhaps on a slow disk.
    pub fn is_writable(&self) -> bool {
        self.check_serving().is_ok()
            && !self.health.is_stopping.load(Ordering::Acquire)
            && self.disk_stall().is_none()
            && !self.store.engine().is_nearly_full()
    }
}
