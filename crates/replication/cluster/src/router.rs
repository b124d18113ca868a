//! Routes proposals and linearizable reads to the leader of a Raft group.
//!
//! The router has no per-request state: it takes an encoded log entry and a timeout, and retries
//! across voters for as long as a retry cannot apply the entry twice.
//!
//! The voters of an ended generation may still have a leader, because they were unreachable during
//! the recovery. A node that knows of a later generation neither writes nor reads through it.

mod precheck;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::{AccountId, Timeout};
use tidegate_consensus::{Group, ProposeError, ReadError};
use tidegate_model::{
    Command, Envelope, Outcome,
    command::{VersionedReply, caller_kind},
};
use tidegate_proto::peer::v1::{
    ForwardRequest, GroupPosition, ReadIndexRequest, forward_response::Result as Forwarded,
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError};
use tonic::Code;

use crate::{cluster::Cluster, forks, peers::PeerCallError};

/// Pause between two rounds of looking for a leader.
pub const LEADER_RETRY: Duration = Duration::from_millis(40);
/// Longest pause before retrying at a group that an account is migrating away from.
const MIGRATION_RETRY: Duration = Duration::from_millis(250);
/// Timeout of one attempt at one voter. A proposal's doubles after each round with an unanswered
/// attempt: a retry is committed too, so with a slow disk no attempt would ever be answered.
const ATTEMPT_TIMEOUT: Timeout = Timeout::from_secs(3);
/// How long a client's proposal waits for a group that reports no leader. Elections take far less.
const LEADERLESS_MAX: Timeout = Timeout::from_secs(5);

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

/// Returns the error for a proposal that may still take effect.
pub fn unknown_outcome(group: GroupId) -> ServiceError {
    let message = format!(
        "timed out waiting for Raft group {group}; the change may still take effect, so retry \
         with the same request ID"
    );
    ServiceError::new(Reason::UnknownOutcome, message)
}

impl Cluster {
    /// Returns the group's voters, with the most likely leader first: the last known one, and then
    /// those in the home region.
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
        voters.sort_by_key(|v| (Some(*v) != known, !is_home(*v), *v));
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
    /// # Errors
    ///
    /// [`Reason::UnknownOutcome`] if the entry may still take effect. After any other error,
    /// nothing was changed.
    pub async fn submit(
        &self,
        group: GroupId,
        proposal: &Proposal,
        timeout: Duration,
    ) -> Result<(u64, Outcome), ServiceError> {
        forks::check(self, group)?;
        let deadline = self.platform.monotonic() + timeout;
        // Whether an earlier attempt may still take effect.
        let mut in_doubt = false;
        let timed_out = |in_doubt| if in_doubt { unknown_outcome(group) } else { no_quorum(group) };
        let mut leaderless_since = None;
        let mut next_timeout = ATTEMPT_TIMEOUT.get();
        loop {
            let candidates = self.candidates(group);
            // A sole voter has no other node to try, so a stall must not end its attempt early.
            let attempt_timeout = if candidates == [self.me] { timeout } else { next_timeout };
            for node in self.in_turn(candidates) {
                let remaining = deadline.saturating_sub(self.platform.monotonic());
                if remaining.is_zero() {
                    return Err(timed_out(in_doubt));
                }
                let entry = proposal.entry.clone();
                match self.propose_at(node, group, entry, remaining.min(attempt_timeout)).await {
                    Ok((index, outcome)) => {
                        self.note_leader(group, node);
                        let mut outcome =
                            Outcome::decode(outcome).map_err(ServiceError::internal)?;
                        // The earlier attempt was part of this call, so the change is its own.
                        outcome.is_replay &= !in_doubt;
                        return Ok((index, outcome));
                    }
                    Err(ProposeFailure::NotLeader(leader)) => {
                        if let Some(leader) = leader {
                            self.note_leader(group, leader);
                        }
                    }
                    Err(ProposeFailure::Leaderless) if proposal.is_system => {}
                    Err(ProposeFailure::Leaderless) => {
                        let now = self.platform.monotonic();
                        let since = *leaderless_since.get_or_insert(now);
                        if now.saturating_sub(since) >= LEADERLESS_MAX.get() {
                            return Err(timed_out(in_doubt));
                        }
                    }
                    Err(ProposeFailure::Unknown) if proposal.is_idempotent => {
                        in_doubt = true;
                        next_timeout = attempt_timeout.saturating_mul(2);
                    }
                    // Without a request id, a retry could apply the command twice.
                    Err(ProposeFailure::Unknown) => return Err(unknown_outcome(group)),
                    // A rejection reveals nothing about the earlier attempt. A migration is the
                    // exception: the idempotency records move to the new group with the account.
                    Err(ProposeFailure::Rejected(error))
                        if in_doubt && error.reason != Reason::NotReady =>
                    {
                        return Err(unknown_outcome(group));
                    }
                    Err(ProposeFailure::Rejected(error)) => return Err(error),
                }
            }
            tokio::time::sleep(LEADER_RETRY).await;
        }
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
        let (index, outcome) = self.submit(group, &proposal, timeout).await?;
        Ok((index, outcome.into_result()?))
    }

    /// Waits until this node's view has entry `index` of `group`. Returns `false` on timeout.
    pub async fn wait_for_entry(&self, group: GroupId, index: u64, timeout: Duration) -> bool {
        let position = Clock::from_iter([(self.origin(group), index)]);
        self.views.wait_for(&position, timeout).await.is_some()
    }

    /// Waits briefly, and at most `timeout`, for `account` to leave the group `from`.
    pub async fn wait_for_migration(&self, account: AccountId, from: GroupId, timeout: Duration) {
        let mut changes = self.views.changes();
        let migrated = async {
            while self.views.load().group_of(account) == Ok(from) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        let _timed_out = tokio::time::timeout(timeout.min(MIGRATION_RETRY), migrated).await;
    }

    async fn propose_at(
        &self,
        node: NodeId,
        group: GroupId,
        envelope: Bytes,
        timeout: Duration,
    ) -> Result<(u64, Bytes), ProposeFailure> {
        if node == self.me {
            return self.propose_locally(group, envelope, timeout).await;
        }
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let generation = self.generation(&self.views.load(), group);
        let request = ForwardRequest { group: group.0, envelope, timeout_ms, generation };
        let response = self
            .peers
            .call(node, timeout, |mut client| async move { client.forward(request).await })
            .await;
        match response.map(|a| a.result) {
            Ok(Some(Forwarded::Applied(applied))) => Ok((applied.index, applied.outcome)),
            Ok(Some(Forwarded::Leader(leader))) => {
                Err(ProposeFailure::NotLeader((leader != 0).then_some(NodeId(leader))))
            }
            Ok(Some(Forwarded::Reason(number))) => match Reason::from_number(number) {
                Some(Reason::UnknownOutcome) => Err(ProposeFailure::Unknown),
                Some(Reason::NoQuorum) => Err(ProposeFailure::Leaderless),
                None => Err(ProposeFailure::NotLeader(None)),
                Some(reason) => Err(ProposeFailure::Rejected(ServiceError::new(
                    reason,
                    format!("{node} rejected the change: {}", reason.row().0),
                ))),
            },
            Ok(None) | Err(PeerCallError::Unknown(_) | PeerCallError::Connect(..)) => {
                Err(ProposeFailure::NotLeader(None))
            }
            // The peer did not process the command; it may not know yet that this node is a voter.
            Err(PeerCallError::Status(status)) if status.code() == Code::PermissionDenied => {
                Err(ProposeFailure::NotLeader(None))
            }
            Err(
                PeerCallError::Timeout
                | PeerCallError::Status(_)
                | PeerCallError::Rejected(_)
                | PeerCallError::ConnectionLost,
            ) => Err(ProposeFailure::Unknown),
        }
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
    pub async fn propose_in_generation(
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
        precheck::check_version(self, &handle, &decoded).map_err(ProposeFailure::Rejected)?;
        precheck::check_claim(self, &handle, &decoded).map_err(ProposeFailure::Rejected)?;
        precheck::check(self, &decoded).map_err(ProposeFailure::Rejected)?;
        let resets_time = matches!(decoded.command, Some(Command::ResetTime(c)) if c.moves_time);
        let propose = async {
            if resets_time {
                Box::pin(handle.propose_time_reset(envelope, timeout)).await
            } else {
                handle.propose(envelope, timeout).await
            }
        };
        let proposed = tokio::select! {
            biased;
            proposed = propose => proposed,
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
            match handle.read_index().await {
                Ok(index) => {
                    let (group, generation) = (handle.id(), handle.identity().generation);
                    Some((Origin::Group { group, generation }, index))
                }
                Err(ReadError::NotLeader { .. } | ReadError::NoQuorum | ReadError::Stopped(_)) => {
                    None
                }
            }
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
        let deadline = self.platform.monotonic() + timeout;
        loop {
            let mut turns = self.in_turn(self.candidates(group));
            while let Some(node) = turns.next() {
                let remaining = deadline.saturating_sub(self.platform.monotonic());
                if remaining.is_zero() {
                    return Err(no_quorum(group));
                }
                let wait = remaining.min(ATTEMPT_TIMEOUT.get());
                let mut positions = if node == self.me {
                    // A leader without a quorum would block.
                    let local = self.local_read_index(vec![group]);
                    tokio::time::timeout(wait, local).await.unwrap_or_default()
                } else {
                    let request = ReadIndexRequest { groups: vec![group.0] };
                    let response = turns
                        .call(node, wait, |mut c| async move { c.read_index(request).await })
                        .await;
                    let positions = response.map_or_default(|a| a.positions);
                    let to_position = |p: GroupPosition| {
                        let group = GroupId(p.group);
                        (Origin::Group { group, generation: p.generation }, p.index)
                    };
                    positions.into_iter().map(to_position).collect()
                };
                let latest = self.generation(&self.views.load(), group);
                positions.retain(|(origin, _)| {
                    matches!(origin, Origin::Group { generation, .. } if *generation >= latest)
                });
                if !positions.is_empty() {
                    self.note_leader(group, node);
                    return Ok(positions.into_iter().collect());
                }
            }
            tokio::time::sleep(LEADER_RETRY).await;
        }
    }
}
