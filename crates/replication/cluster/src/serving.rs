//! Whether this node serves requests, and why not. Every request reads this state, without a lock.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use arc_swap::ArcSwap;
use tidegate_replica::GroupId;
use tidegate_service::NotServing;
use tokio::sync::{Notify, watch};

const _: () = assert!(NotServing::ALL.len() < u32::BITS as usize, "each cause needs a bit");

/// A node's participation in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// Normal operation.
    Serving,
    /// Being decommissioned; accepts no more requests.
    Leaving,
    /// Serves no more requests in this run.
    Excluded(NotServing),
    /// Serves no more requests, and must restart now.
    RestartRequired(NotServing),
}

impl NodeStatus {
    fn cause(self) -> Option<NotServing> {
        match self {
            Self::Serving => None,
            Self::Leaving => Some(NotServing::Leaving),
            Self::Excluded(cause) | Self::RestartRequired(cause) => Some(cause),
        }
    }
}

fn bit(cause: NotServing) -> u32 {
    1 << cause as i32
}

/// The causes for which this node refuses all requests, and the Raft groups in which it is stuck.
#[derive(Debug)]
pub struct ServingState {
    /// One bit for each cause that applies.
    causes: AtomicU32,
    cause_ended: Notify,
    status: watch::Sender<NodeStatus>,
    stuck: ArcSwap<BTreeSet<GroupId>>,
}

impl ServingState {
    /// Creates the state of a node whose store has not been admitted yet.
    pub(crate) fn new() -> Self {
        Self {
            causes: AtomicU32::new(bit(NotServing::CatchingUp)),
            cause_ended: Notify::new(),
            status: watch::Sender::new(NodeStatus::Serving),
            stuck: ArcSwap::default(),
        }
    }

    /// Records whether a cause applies. While one does, the node refuses all requests.
    pub fn set(&self, cause: NotServing, applies: bool) {
        if applies {
            self.causes.fetch_or(bit(cause), Ordering::SeqCst);
        } else if self.causes.fetch_and(!bit(cause), Ordering::SeqCst) & bit(cause) != 0 {
            self.cause_ended.notify_waiters();
        }
    }

    /// Returns true if a cause was [set](Self::set).
    pub fn has(&self, cause: NotServing) -> bool {
        self.causes.load(Ordering::SeqCst) & bit(cause) != 0
    }

    /// Waits until a cause no longer applies.
    pub async fn wait_until_over(&self, cause: NotServing) {
        loop {
            let ended = self.cause_ended.notified();
            if !self.has(cause) {
                return;
            }
            ended.await;
        }
    }

    /// Returns the lowest cause that applies.
    pub(crate) fn first(&self) -> Option<NotServing> {
        match self.causes.load(Ordering::SeqCst) {
            0 => None,
            causes => NotServing::ALL.into_iter().find(|cause| causes & bit(*cause) != 0),
        }
    }

    pub(crate) fn status(&self) -> NodeStatus {
        *self.status.borrow()
    }

    pub(crate) fn set_status(&self, new_status: NodeStatus) {
        let is_member = |status| matches!(status, NodeStatus::Serving | NodeStatus::Leaving);
        self.status.send_if_modified(|current| {
            if *current == new_status || (!is_member(*current) && is_member(new_status)) {
                return false;
            }
            tracing::warn!(?new_status, "node status changed");
            // The new cause comes first, so that no request is served in between.
            if let Some(cause) = new_status.cause() {
                self.set(cause, true);
            }
            if let Some(old) = current.cause().filter(|old| Some(*old) != new_status.cause()) {
                self.set(old, false);
            }
            *current = new_status;
            true
        });
    }

    /// Waits until the status is [`NodeStatus::RestartRequired`].
    pub async fn restart_required(&self) {
        let is_required = |status: &NodeStatus| matches!(status, NodeStatus::RestartRequired(_));
        // The sender is a field of `self`, so waiting cannot fail.
        let _ = self.status.subscribe().wait_for(is_required).await;
    }

    /// Returns the Raft groups whose voters advance while this node does not.
    pub fn stuck_groups(&self) -> Vec<GroupId> {
        self.stuck.load().iter().copied().collect()
    }

    /// Returns true if this node is stuck in any Raft group.
    pub fn is_stuck(&self) -> bool {
        !self.stuck.load().is_empty()
    }

    pub(crate) fn first_stuck(&self, groups: &[GroupId]) -> Option<GroupId> {
        let stuck = self.stuck.load();
        groups.iter().copied().find(|group| stuck.contains(group))
    }

    /// Replaces the stuck groups. Returns true if they have changed.
    pub(crate) fn set_stuck(&self, groups: BTreeSet<GroupId>) -> bool {
        let groups = Arc::new(groups);
        self.stuck.swap(Arc::clone(&groups)) != groups
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::common::v1::NotServingCause;

    use super::*;

    #[test]
    fn reports_the_lowest_cause_and_stays_excluded() {
        let state = ServingState::new();
        state.set(NotServing::Starting, true);
        state.set_status(NodeStatus::Leaving);
        assert_eq!(state.first(), Some(NotServing::Leaving));
        state.set_status(NodeStatus::Serving);
        assert_eq!(state.first(), Some(NotServing::CatchingUp));
        state.set(NotServing::CatchingUp, false);
        state.set(NotServing::Starting, false);
        assert_eq!(state.first(), None);

        state.set_status(NodeStatus::Excluded(NotServing::ReplacingStore));
        state.set_status(NodeStatus::RestartRequired(NotServing::ReplacingStore));
        state.set_status(NodeStatus::Serving);
        assert_eq!(state.first(), Some(NotServing::ReplacingStore));
    }

    #[test]
    fn causes_match_the_proto_enum() {
        for cause in NotServing::ALL {
            let name = NotServingCause::try_from(cause as i32).unwrap().as_str_name();
            let name = name.strip_prefix("NOT_SERVING_CAUSE_").unwrap();
            assert_eq!(NotServing::from_name(name), Some(cause));
        }
    }
}
