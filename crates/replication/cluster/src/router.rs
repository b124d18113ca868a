//! Routes proposals and linearizable reads to the leader of a Raft group.
//!
//! The router has no per-request state: it takes an encoded log entry and a timeout, and
//! [`forwarding`](crate::forwarding) tries the voters in turn. A node that cannot reach the leader
//! has another voter [relay](remote) its request.
//!
//! The voters of an ended generation may still have a leader, because they were unreachable during
//! the recovery. A node that knows of a later generation neither writes nor reads through it.

mod precheck;
pub mod remote;
mod requests;

use std::time::Duration;

use bytes::Bytes;
use tidegate_base::AccountId;
use tidegate_consensus::{Group, ProposeError};
use tidegate_model::{
    Command, Envelope, Outcome,
    command::{VersionedReply, caller_kind},
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError};

use self::requests::{Read, Submission};
use crate::{cluster::Cluster, forks, forwarding::Doubt};

/// Longest pause before retrying at a group that an account is migrating away from.
const MIGRATION_RETRY: Duration = Duration::from_millis(250);

/// An encoded log entry, and the properties that determine how it is retried.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The encoded [`Envelope`].
    pub entry: Bytes,
    /// Whether the cluster itself is the caller. Such proposals wait out a leaderless group.
    pub is_system: bool,
    /// Whether the envelope has a request id, so that it is safe to retry after an unknown outcome.
    pub is_idempotent: bool,
}

/// Why one attempt to propose at one node failed.
#[derive(Debug)]
pub enum ProposeFailure {
    /// Another node may be the leader. Nothing was changed.
    NotLeader(Option<NodeId>),
    /// The voter knows no leader, or leads without a quorum or a confirmed clock. Nothing was
    /// changed.
    Leaderless,
    /// There was no response; the entry may have taken effect.
    Unknown,
    /// The entry was rejected before it reached the log. Nothing was changed.
    Rejected(ServiceError),
}

/// Returns the error for a group that has no leader or no quorum.
pub fn no_quorum(group: GroupId) -> ServiceError {
    ServiceError::new(
        Reason::NoQuorum,
        format!("Raft group {group} has no leader or no quorum; nothing was changed"),
    )
}

impl Cluster {
    /// Returns the group's voters, with the most likely leader first: the last known one, then
    /// those that reach it, and then those in the home region.
    pub fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        let view = self.views.load();
        let mut voters: Vec<NodeId> = match view.directory.placement(group) {
            Some(placement) => placement.members().map(NodeId).collect(),
            // Only the node that bootstraps the cluster has a log but no placement.
            None => vec![self.me],
        };
        if let Some(seed) = self.recoveries.seed(&view, group) {
            // The directory does not list the seed yet.
            voters.push(seed);
        }
        let known = self.group(group).and_then(|g| g.leader()).or_else(|| self.last_leader(group));
        let home = view.directory.placement(group).map(|placement| &placement.region);
        let is_home = |voter: NodeId| view.directory.node(voter.0).map(|n| &n.region) == home;
        let reaches_leader = |voter: NodeId| {
            known.is_none_or(|leader| voter == self.me || self.peers.contact(voter).reaches(leader))
        };
        voters.sort_by_cached_key(|v| (Some(*v) != known, !reaches_leader(*v), !is_home(*v), *v));
        voters
    }

    /// Like [`Self::candidates`], for a request that needs no leader. Voters in this node's region
    /// come first.
    pub fn nearest_voters(&self, group: GroupId) -> Vec<NodeId> {
        let view = self.views.load();
        let is_remote = |voter: &NodeId| {
            view.directory.node(voter.0).is_none_or(|node| node.region != self.region.as_str())
        };
        let mut voters = self.candidates(group);
        voters.sort_by_key(is_remote);
        voters
    }

    /// Submits a proposal to the group's leader. Returns its log index and its outcome, which may
    /// be a rejection by the state machine.
    ///
    /// If the account is migrating, the caller can submit the proposal again with the same `doubt`.
    /// It must [check](Doubt::check) that before it reports a failure.
    ///
    /// # Errors
    ///
    /// [`Reason::UnknownOutcome`] if the entry may still take effect. After any other error,
    /// nothing was changed.
    pub async fn submit(
        &self,
        group: GroupId,
        proposal: &Proposal,
        timeout: Duration,
        doubt: &mut Doubt,
    ) -> Result<(u64, Outcome), ServiceError> {
        forks::check(self, group)?;
        let mut submission = Submission { cluster: self, group, proposal };
        let answer = self.forward(&mut submission, timeout, doubt).await?;
        answer.unwrap_or_else(|| Err(no_quorum(group)))
    }

    /// Submits a command that has no audit event, and returns its log index and reply.
    ///
    /// # Errors
    ///
    /// Those of [`Self::submit`], and rejections by the state machine.
    pub async fn propose(
        &self,
        group: GroupId,
        envelope: &Envelope,
        timeout: Duration,
    ) -> Result<(u64, VersionedReply), ServiceError> {
        let proposal = Proposal {
            entry: envelope.to_bytes(),
            is_system: envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM),
            is_idempotent: !envelope.request_id.is_empty(),
        };
        let mut doubt = Doubt::default();
        let submitted = self.submit(group, &proposal, timeout, &mut doubt).await;
        doubt.check()?;
        let (index, outcome) = submitted?;
        Ok((index, outcome.into_result()?))
    }

    /// Waits until this node's view has entry `index` of `group`. Returns `false` on timeout.
    pub async fn wait_for_entry(&self, group: GroupId, index: u64, timeout: Duration) -> bool {
        let position = Clock::from_iter([(self.origin(group), index)]);
        self.views.wait_for(&position, timeout).await.is_some()
    }

    /// Waits briefly, and at most `timeout`, for `account` to leave the group `from`.
    pub async fn wait_for_migration(&self, account: AccountId, from: GroupId, timeout: Duration) {
        let migrated = self.views.wait_until(|view| view.group_of(account) != Ok(from));
        let _timed_out = tokio::time::timeout(timeout.min(MIGRATION_RETRY), migrated).await;
    }

    /// Proposes an entry to this node's own Raft instance, and returns its index and outcome.
    pub async fn propose_locally(
        &self,
        group: GroupId,
        envelope: Bytes,
        timeout: Duration,
    ) -> Result<(u64, Bytes), ProposeFailure> {
        self.propose_in_generation(group, 0, envelope, timeout).await
    }

    /// Like [`Self::propose_locally`], for a sender that knows of the group's `generation`. A log
    /// whose generation has ended, as far as either node knows, does not count as the leader.
    async fn propose_in_generation(
        &self,
        group: GroupId,
        generation: u32,
        envelope: Bytes,
        timeout: Duration,
    ) -> Result<(u64, Bytes), ProposeFailure> {
        let is_current =
            |log: &Group| self.can_lead(log) && log.identity().generation >= generation;
        let handle = self.group(group).filter(is_current);
        let Some(handle) = handle else { return Err(ProposeFailure::NotLeader(None)) };
        forks::check(self, group).map_err(ProposeFailure::Rejected)?;
        // A malformed entry is rejected when it is applied.
        let decoded = Envelope::from_bytes(&envelope).unwrap_or_default();
        precheck::check_size(&decoded, envelope.len()).map_err(ProposeFailure::Rejected)?;
        precheck::check_version(self, &handle, &decoded).map_err(ProposeFailure::Rejected)?;
        precheck::check_claim(self, &handle, &decoded).map_err(ProposeFailure::Rejected)?;
        precheck::check(self, &decoded).map_err(ProposeFailure::Rejected)?;
        let resets_time = matches!(decoded.command, Some(Command::ResetTime(c)) if c.moves_time);
        let proposed = tokio::select! {
            biased;
            proposed = handle.propose_entry(envelope, resets_time, timeout) => proposed,
            () = self.wait_until_yielded(Some(group)) => Err(ProposeError::Unknown),
        };
        let reject = |reason, message: String| {
            Err(ProposeFailure::Rejected(ServiceError::new(reason, message)))
        };
        match proposed {
            Ok(committed) => Ok((committed.index, committed.response)),
            Err(
                ProposeError::NotLeader { leader: None }
                | ProposeError::NoQuorum
                | ProposeError::ClockUnconfirmed,
            ) => Err(ProposeFailure::Leaderless),
            Err(ProposeError::NotLeader { leader }) => {
                Err(ProposeFailure::NotLeader(leader.filter(|l| *l != self.me)))
            }
            Err(ProposeError::Unknown) => Err(ProposeFailure::Unknown),
            Err(e @ ProposeError::Overloaded) => reject(Reason::Overloaded, e.to_string()),
            Err(e @ ProposeError::DiskFull) => reject(Reason::DiskFull, e.to_string()),
            Err(e @ ProposeError::TooLarge(_)) => reject(Reason::TooLarge, e.to_string()),
            Err(ProposeError::Stopped(reason)) => {
                // This is normal during shutdown. The topology controller reports a failure.
                tracing::debug!(%group, reason, "proposal interrupted: the Raft group has stopped");
                // The entry may already have been appended and replicated.
                Err(ProposeFailure::Unknown)
            }
        }
    }

    /// Returns false if this node knows of a later generation than that of its own `log`, or has
    /// left the group to the other voters.
    fn can_lead(&self, log: &Group) -> bool {
        log.identity().generation >= self.generation(&self.views.load(), log.id())
            && !self.has_yielded(log.id())
    }

    /// Returns the positions of those `groups` that this node leads, confirmed by a quorum after
    /// the call began.
    pub async fn local_read_index(&self, groups: Vec<GroupId>) -> Vec<(Origin, u64)> {
        // Iterate over the local groups, because a peer could list one group many times.
        let mut handles: Vec<Group> = self.groups.read().values().cloned().collect();
        handles.retain(|g| {
            groups.contains(&g.id()) && self.can_lead(g) && forks::check(self, g.id()).is_ok()
        });
        let reads = handles.iter().map(|handle| async move {
            let index = handle.read_index().await.ok()?;
            let (group, generation) = (handle.id(), handle.identity().generation);
            Some((Origin::Group { group, generation }, index))
        });
        futures::future::join_all(reads).await.into_iter().flatten().collect()
    }

    /// Like [`Self::read_index`], for several groups concurrently.
    pub async fn read_indexes(
        &self,
        groups: &[GroupId],
        timeout: Duration,
    ) -> Result<Clock, ServiceError> {
        let reads = groups.iter().map(|group| self.read_index(*group, timeout));
        let mut all = Clock::default();
        for positions in futures::future::try_join_all(reads).await? {
            all.join(&positions);
        }
        Ok(all)
    }

    /// Returns a position of the group that is no older than this call, from the group's leader.
    pub async fn read_index(
        &self,
        group: GroupId,
        timeout: Duration,
    ) -> Result<Clock, ServiceError> {
        forks::check(self, group)?;
        let mut read = Read { cluster: self, group };
        let positions = self.forward(&mut read, timeout, &mut Doubt::default()).await?;
        positions.ok_or_else(|| no_quorum(group))
    }
}
