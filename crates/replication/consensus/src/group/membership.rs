//! Reads and changes the members of a Raft group, one log entry at a time.

use core::time::Duration;
use std::collections::BTreeSet;

use futures::future::BoxFuture;
use openraft::{EntryPayload, async_runtime::WatchReceiver, raft::Precondition};
use tidegate_replica::RaftId;
use tokio::time::{Instant, sleep};

use super::Group;
use crate::types::{LeaderId, LogId, Membership};

/// The delay between two checks for acknowledgments.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A failed step of a membership change. It is safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot change the voters now: {0}")]
pub struct MembershipError(String);

fn rejected(error: impl core::fmt::Display) -> MembershipError {
    MembershipError(error.to_string())
}

/// The members of a Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// One set, or the old and the new one during a joint change. An empty log has none.
    pub voters: Vec<BTreeSet<RaftId>>,
    /// The voters and the learners.
    pub all: BTreeSet<RaftId>,
}

impl Members {
    fn of(membership: &Membership) -> Self {
        let sets = membership.get_joint_config().iter();
        Self {
            voters: sets.map(|set| set.iter().copied().map(RaftId).collect()).collect(),
            all: membership.nodes().map(|(id, _)| RaftId(*id)).collect(),
        }
    }
}

/// The committed members, as seen by one leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedMembers {
    /// The members.
    pub members: Members,
    leader: LeaderId,
    entry: Option<LogId>,
}

impl Group {
    /// Calls `notify` after each change of the leader or the members, until the Raft group stops.
    pub async fn watch_roles(&self, notify: impl Fn() + Send) {
        let mut roles = self.0.raft.server_metrics();
        while roles.changed().await.is_ok() {
            // openraft updates the metrics behind `is_leading` just after these, so wait for it.
            if self.0.raft.with_raft_state(|_| ()).await.is_err() {
                return;
            }
            notify();
        }
    }

    /// Returns the latest members in this node's log, committed or not.
    pub fn members(&self) -> Members {
        Members::of(self.0.raft.metrics().borrow_watched().membership_config.membership())
    }

    /// Confirms with a quorum that this node leads, and returns the members. No earlier leader's
    /// change can take effect afterward.
    ///
    /// # Errors
    ///
    /// Fails if this node is not the leader, or if a change is not committed yet.
    pub fn confirm_members(&self) -> BoxFuture<'_, Result<ObservedMembers, MembershipError>> {
        Box::pin(async move {
            let leader = self.read_log_id().await.map_err(rejected)?.leader_id;
            let observed = self.0.raft.with_raft_state(move |state| {
                let (latest, committed) =
                    (state.membership_state.effective(), *state.local_committed()?);
                let (members, entry) = (Members::of(latest.membership()), *latest.log_id());
                (committed.leader_id == leader && entry <= Some(committed))
                    .then_some(ObservedMembers { members, leader, entry })
            });
            observed.await.map_err(rejected)?.ok_or_else(|| rejected("an entry is not committed"))
        })
    }

    /// Replaces the members, and waits until that is committed. A set of voters must remain.
    ///
    /// # Errors
    ///
    /// Fails if the leader or the members have changed since `observed`.
    pub fn set_members<'a>(
        &'a self,
        observed: &'a ObservedMembers,
        next: &'a Members,
    ) -> BoxFuture<'a, Result<(), MembershipError>> {
        Box::pin(async move {
            let sets = next.voters.iter().map(|set| set.iter().map(|id| id.0).collect());
            let next =
                Membership::new_with_defaults(sets.collect(), next.all.iter().map(|id| id.0));
            let unchanged = [
                Precondition::CommittedLeaderId { committed_leader_id: observed.leader },
                Precondition::LastMembershipLogId { last_membership_log_id: observed.entry },
            ];
            let result = self.0.raft.append_membership(next, EntryPayload::Blank, unchanged).await;
            result.map(drop).map_err(rejected)
        })
    }

    /// Returns this leader, and the members that respond to a new request with everything that it
    /// had applied. Waits up to an election timeout for all of `expected`.
    pub fn caught_up<'a>(
        &'a self,
        expected: &'a BTreeSet<RaftId>,
    ) -> BoxFuture<'a, BTreeSet<RaftId>> {
        Box::pin(async move {
            let start = Instant::now();
            let wait = Duration::from_millis(self.0.raft.config().election_timeout_min);
            let _has_stopped = self.0.raft.trigger().heartbeat().await;
            loop {
                let mut found = BTreeSet::from([self.0.identity.id()]);
                for (id, progress) in self.0.progress.lock().iter() {
                    found.extend((progress.caught_up_at >= Some(start)).then_some(*id));
                }
                if expected.is_subset(&found) || start.elapsed() >= wait {
                    return found;
                }
                sleep(ACK_POLL_INTERVAL).await;
            }
        })
    }

    /// Returns `true` once the Raft group can rely on this node if it loses another voter. This is
    /// false during a joint change.
    pub fn is_full_voter(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let config = &metrics.membership_config;
        matches!(
            &config.membership().get_joint_config()[..],
            [voters] if voters.contains(&self.0.identity.id().0)
        ) && metrics.last_applied >= *config.log_id()
    }

    /// Returns the last position in the log, committed or not, or `None` if the log is changing.
    pub fn last_position(&self) -> Option<u64> {
        let last = self.0.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        self.0.log.position(&self.0.history, last)
    }

    pub(super) fn has_learners(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().non_write_voter_ids().next().is_some()
    }
}
