//! Single attempts at a proposal and at a linearizable read, for the forwarding loop.

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message as _;
use tidegate_model::Outcome;
use tidegate_proto::peer::v1::{ForwardRequest, GroupPosition, ReadIndexRequest};
use tidegate_replica::{Clock, GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError};

use super::{Proposal, ProposeFailure, remote};
use crate::{
    cluster::Cluster,
    forwarding::{Attempt, Effect, Policy, Request, Turn, millis},
    peers::PeerCallError,
};

/// Returns the voters that this node asks others to reach for it.
fn unreachable_voters(cluster: &Cluster, group: GroupId) -> Vec<u64> {
    let voters = cluster.candidates(group).into_iter();
    voters.filter(|voter| !cluster.is_responsive(*voter)).map(|voter| voter.0).collect()
}

/// Returns true if another voter reaches one that this node does not.
fn has_relay(cluster: &Cluster, group: GroupId) -> bool {
    let unreachable = unreachable_voters(cluster, group);
    cluster.candidates(group).into_iter().any(|voter| {
        let contact = cluster.peers.contact(voter);
        unreachable.iter().any(|node| contact.reaches(NodeId(*node)))
    })
}

/// Returns the leader behind a successful response from `node`.
fn leader(node: NodeId, relayed_to: u64, unreachable: &[u64]) -> NodeId {
    if unreachable.contains(&relayed_to) { NodeId(relayed_to) } else { node }
}

/// A proposal on its way to the leader.
pub(super) struct Submission<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) group: GroupId,
    pub(super) proposal: &'a Proposal,
}

type Submitted = Result<(u64, Outcome), ServiceError>;

impl Submission<'_> {
    /// Returns the index and the encoded outcome of the entry.
    async fn propose(&self, turn: Turn) -> Result<(u64, Bytes), ProposeFailure> {
        let (cluster, group) = (self.cluster, self.group);
        let envelope = self.proposal.entry.clone();
        if turn.node == cluster.me {
            let applied = cluster.propose_locally(group, envelope, turn.timeout).await?;
            cluster.note_leader(group, cluster.me);
            return Ok(applied);
        }
        let unreachable = unreachable_voters(cluster, group);
        let request = ForwardRequest {
            group: group.0,
            envelope,
            timeout_ms: millis(turn.timeout),
            generation: cluster.generation(&cluster.views.load(), group),
            unreachable: unreachable.clone(),
            origin: 0,
        };
        let applied = remote::propose(cluster, turn.node, request, turn.timeout).await?;
        cluster.note_leader(group, leader(turn.node, applied.relayed_to, &unreachable));
        Ok((applied.index, applied.outcome))
    }

    async fn try_at(&self, turn: Turn) -> Attempt<Submitted> {
        let (cluster, group) = (self.cluster, self.group);
        match self.propose(turn).await {
            Ok((index, outcome)) => applied(index, outcome, turn.is_in_doubt),
            Err(ProposeFailure::NotLeader(leader)) => {
                if let Some(leader) = leader {
                    cluster.note_leader(group, leader);
                }
                Attempt::Declined
            }
            // The other voters may have a leader that this one does not hear.
            Err(ProposeFailure::Leaderless)
                if turn.node == cluster.me && has_relay(cluster, group) =>
            {
                Attempt::Declined
            }
            Err(ProposeFailure::Leaderless) => Attempt::Leaderless,
            Err(ProposeFailure::Unknown) => Attempt::Unknown,
            Err(ProposeFailure::Rejected(error)) if error.reason == Reason::NotReady => {
                Attempt::Moved(Err(error))
            }
            Err(ProposeFailure::Rejected(error)) => Attempt::Refused(Err(error)),
        }
    }
}

/// Classifies the outcome of an entry that was applied.
fn applied(index: u64, outcome: Bytes, is_in_doubt: bool) -> Attempt<Submitted> {
    let mut outcome = match Outcome::decode(outcome) {
        Ok(outcome) => outcome,
        Err(error) => return Attempt::Refused(Err(ServiceError::internal(error))),
    };
    if is_in_doubt {
        // The earlier attempt was part of this request, so the change is its own.
        outcome.is_replay = false;
        // The idempotency records move to the new Raft group with the account.
        let rejection = outcome.clone().into_result().err().map(ServiceError::from);
        if rejection.is_some_and(|error| error.reason == Reason::NotReady) {
            return Attempt::Moved(Ok((index, outcome)));
        }
    }
    Attempt::Done(Ok((index, outcome)))
}

impl Request<Submitted> for Submission<'_> {
    fn policy(&self) -> Policy {
        let effect =
            if self.proposal.is_idempotent { Effect::Idempotent } else { Effect::Cumulative };
        Policy { waits_for_leader: self.proposal.is_system, ..Policy::new(effect) }
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn candidates(&self) -> Vec<NodeId> {
        self.cluster.candidates(self.group)
    }

    fn attempt(&mut self, turn: Turn) -> BoxFuture<'_, Attempt<Submitted>> {
        Box::pin(self.try_at(turn))
    }
}

/// A request for a position that the leader has confirmed.
pub(super) struct Read<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) group: GroupId,
}

impl Read<'_> {
    async fn try_at(&self, turn: Turn) -> Attempt<Clock> {
        let (cluster, group) = (self.cluster, self.group);
        let (mut positions, leader) = if turn.node == cluster.me {
            // A leader without a quorum would block.
            let local = tokio::time::timeout(turn.timeout, cluster.local_read_index(vec![group]));
            (local.await.unwrap_or_default(), cluster.me)
        } else {
            let unreachable = unreachable_voters(cluster, group);
            let request =
                ReadIndexRequest { groups: vec![group.0], unreachable: unreachable.clone() };
            let response = match remote::read_index(cluster, turn.node, request, turn.timeout).await
            {
                Ok(response) => response,
                Err(PeerCallError::Timeout) => return Attempt::Unknown,
                Err(_) => return Attempt::Declined,
            };
            let to_position = |p: GroupPosition| {
                (Origin::Group { group: GroupId(p.group), generation: p.generation }, p.index)
            };
            let positions = response.positions.into_iter().map(to_position).collect();
            (positions, leader(turn.node, response.relayed_to, &unreachable))
        };
        let latest = cluster.generation(&cluster.views.load(), group);
        positions.retain(|(origin, _)| {
            matches!(origin, Origin::Group { generation, .. } if *generation >= latest)
        });
        if positions.is_empty() {
            return Attempt::Declined;
        }
        cluster.note_leader(group, leader);
        Attempt::Done(positions.into_iter().collect())
    }
}

impl Request<Clock> for Read<'_> {
    fn policy(&self) -> Policy {
        Policy::new(Effect::None)
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn candidates(&self) -> Vec<NodeId> {
        self.cluster.candidates(self.group)
    }

    fn attempt(&mut self, turn: Turn) -> BoxFuture<'_, Attempt<Clock>> {
        Box::pin(self.try_at(turn))
    }
}
