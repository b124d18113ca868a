//! Rejoins a node that was evicted while it was offline.
//!
//! Its group state is too old to merge, because its peers have collected their tombstones. But it
//! may have the only copy of node-local records, such as quarantines. So it hands those over, wipes
//! its store, and resyncs under a new incarnation. Any peer can trigger the check; only a response
//! confirmed by a quorum of the directory leads to action.

use std::time::Duration;

use tidegate_cluster::{
    Cluster, NodeStatus, gossip::Input, peer_authz, peers::CallError, state_machine::generations,
};
use tidegate_model::{
    CallerRef, Envelope,
    command::caller_kind,
    membership::{Change, ReadmitNode},
};
use tidegate_proto::peer::v1::{ComeBackRequest, ComeBackResponse, NodeStanding, OriginPosition};
use tidegate_replica::{Clock, Frame, GroupId, Message, NodeId, Origin};
use tidegate_service::ServiceError;
use tidegate_store::{NodeStore, StoreError};
use tonic::Status;

use crate::{
    error::ControllerError,
    recovery::order::{self, Signed},
    runner::{Controller, Requeue},
};

/// The minimum delay between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a peer request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a handler waits for its quorum, and for received frames to become visible.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// The size of one frame that is handed over.
const FRAME_BYTES: usize = 256 << 10;

/// The reason why a node could not rejoin yet.
#[derive(Debug, thiserror::Error)]
enum RejoinError {
    #[error(
        "no voter of the directory answers: if all were replaced, start this node with --relearn"
    )]
    Nobody,
    #[error("the peer does not answer")]
    Call(#[from] CallError),
    #[error("the store can't be read or written")]
    Store(#[from] StoreError),
    #[error("this node was taken out for good")]
    Removed,
}

/// Checks this node's membership when a peer reports that it was evicted, and rejoins if so.
pub(crate) struct Rejoin;

impl Controller for Rejoin {
    const NAME: &'static str = "rejoin";
    const RETRY_DELAY: Duration = CHECK_INTERVAL;

    async fn triggered(&mut self, cluster: &Cluster) {
        let needs_generation =
            cluster.peer_authz.refill.lock().as_ref().is_some_and(|r| r.generation.is_none());
        if !needs_generation {
            cluster.peers.suspected().await;
        }
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let result = step(cluster, &cluster.store).await;
        if *cluster.status.borrow() == NodeStatus::Void {
            return Ok(Requeue::Done);
        }
        result.map_err(|error| ControllerError::Other(error.into()))?;
        Ok(Requeue::After(CHECK_INTERVAL))
    }

    fn log_error(&self, error: &ControllerError) {
        tracing::warn!(%error, "a peer says that this node was evicted");
    }
}

fn request(cluster: &Cluster) -> ComeBackRequest {
    ComeBackRequest { node: cluster.me.0, ..ComeBackRequest::default() }
}

async fn ask(
    cluster: &Cluster,
    of: NodeId,
    request: ComeBackRequest,
) -> Result<ComeBackResponse, CallError> {
    cluster.peers.call(of, REQUEST_TIMEOUT, |mut c| async move { c.come_back(request).await }).await
}

/// Returns true if a peer's response may cause this node to wipe its store: the peer votes in the
/// directory, or shows a signed recovery command that replaced the directory and made it a voter.
fn is_trusted(cluster: &Cluster, peer: NodeId, answer: &ComeBackResponse) -> bool {
    let view = cluster.views.load();
    let voters = view.directory.placement(GroupId::DIRECTORY);
    if cluster.attestation.is_taught_by(peer)
        || voters.is_none()
        || view.directory.votes(peer.0, GroupId::DIRECTORY)
    {
        return true;
    }
    let known = cluster.generation(&view, GroupId::DIRECTORY);
    let Some(key) = &cluster.recovery_key else { return false };
    let signed = Signed { order: answer.order.clone(), signature: answer.order_signature.clone() };
    order::verify(key, &Cluster::cluster_id(&view), &signed).is_ok_and(|order| {
        order.voters.contains(&peer.0)
            && order.groups.iter().any(|g| g.group == GroupId::DIRECTORY.0 && g.generation >= known)
    })
}

async fn step(cluster: &Cluster, store: &NodeStore) -> Result<(), RejoinError> {
    let peers = cluster.peers.known();
    let answers =
        peers.iter().map(|peer| async { (*peer, ask(cluster, *peer, request(cluster)).await) });
    let answers = futures::future::join_all(answers).await;
    let answers = answers.into_iter().filter_map(|(peer, answer)| Some((peer, answer.ok()?)));
    let answers = answers.filter(|(peer, answer)| is_trusted(cluster, *peer, answer));
    // Voters that a recovery replaced still know each other, and know nothing of the recovery.
    let mut known: Vec<_> =
        answers.filter(|(_, a)| a.standing() != NodeStanding::Unspecified).collect();
    let newest = known.iter().map(|(_, answer)| answer.generation).max();
    known.retain(|(_, answer)| Some(answer.generation) == newest);
    let mut done = Err(RejoinError::Nobody);
    for (peer, answer) in known {
        done = match answer.standing() {
            NodeStanding::Unspecified => Err(RejoinError::Nobody),
            NodeStanding::Member if has_discarded_entries(cluster, store)? => {
                tracing::error!(
                    "this node has what was dropped when a group was recovered; it begins anew"
                );
                mark_for_wiping(cluster, store).await
            }
            NodeStanding::Member => Ok(()),
            NodeStanding::Removed => {
                cluster.status.send_replace(NodeStatus::Evicted);
                return Err(RejoinError::Removed);
            }
            NodeStanding::Evicted => resync(cluster, store, peer, &answer.positions).await,
        };
        if done.is_ok() {
            if let Some(refill) = cluster.peer_authz.refill.lock().as_mut() {
                refill.generation = newest;
            }
            break;
        }
    }
    done
}

/// Returns true if the store has entries past the end of a generation, received from a node that
/// did not know about the recovery yet.
pub(crate) fn has_discarded_entries(
    cluster: &Cluster,
    store: &NodeStore,
) -> Result<bool, StoreError> {
    let view = cluster.views.load();
    for placement in view.directory.placements() {
        let (past, _) = generations(GroupId(placement.group), &placement.ended);
        for (origin, end) in past {
            if store.position(origin)? > end {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

async fn mark_for_wiping(cluster: &Cluster, store: &NodeStore) -> Result<(), RejoinError> {
    cluster.status.send_replace(NodeStatus::Evicted);
    store.condemn().await?;
    tracing::error!("this node's store is emptied, and it begins anew");
    cluster.status.send_replace(NodeStatus::Void);
    Ok(())
}

fn read(positions: &[OriginPosition]) -> Clock {
    positions.iter().filter_map(|p| Some((Origin::from_bytes(&p.origin)?, p.sequence))).collect()
}

/// Returns the node-local part of a clock.
fn of_nodes(clock: &Clock) -> Clock {
    clock.iter().filter(|(origin, _)| origin.group().is_none()).collect()
}

/// Returns a batch of node-local frames that a peer lacks, and advances `has` past them.
fn frames(
    store: &NodeStore,
    own: &Clock,
    has: &mut Clock,
) -> Result<Vec<bytes::Bytes>, StoreError> {
    let mut frames = Vec::new();
    for (origin, upto) in own.iter() {
        let mut after = has.get(origin);
        while after < upto && frames.len() < peer_authz::REJOIN_FRAMES_MAX {
            let page = store.page(origin, after, FRAME_BYTES)?;
            let frame = Frame {
                origin,
                after,
                upto: page.upto,
                records: page.records,
                trace: None,
                proof: None,
            };
            // A sweep may have dropped the origin meanwhile.
            after = if page.more { page.upto } else { upto };
            has.advance(origin, after);
            frames.push(Message::Push { frame, hops: 1 }.encode());
        }
    }
    Ok(frames)
}

/// Hands over the node-local records and marks the store for wiping. If the store is already empty,
/// requests readmission.
async fn resync(
    cluster: &Cluster,
    store: &NodeStore,
    peer: NodeId,
    positions: &[OriginPosition],
) -> Result<(), RejoinError> {
    if store.clock()?.is_empty() {
        let request = ComeBackRequest { readmit: true, ..request(cluster) };
        let answer = ask(cluster, peer, request).await?;
        tracing::warn!(standing = ?answer.standing(), "this node begins anew");
        return Ok(());
    }
    cluster.status.send_replace(NodeStatus::Evicted);
    tracing::error!(%peer, "this node was evicted while it was away; it hands over what it alone may have");
    // This waits for any local write in progress.
    cluster.local_log.incarnation().await;
    let own = of_nodes(&store.clock()?);
    let mut has = read(positions);
    while !has.covers_clock(&own) {
        let frames = frames(store, &own, &mut has)?;
        // Once the peer responds, it has merged every frame that it will accept.
        ask(cluster, peer, ComeBackRequest { frames, ..request(cluster) }).await?;
    }
    mark_for_wiping(cluster, store).await
}

fn unavailable(error: &ServiceError) -> Status {
    Status::unavailable(error.message.clone())
}

/// Handles the request of a node that may have been evicted.
pub async fn handle(
    cluster: &Cluster,
    request: ComeBackRequest,
) -> Result<ComeBackResponse, Status> {
    let confirmed = cluster.read_index(GroupId::DIRECTORY, RESPONSE_TIMEOUT).await;
    let confirmed = confirmed.map_err(|e| unavailable(&e))?;
    let view = cluster.views.covering(&confirmed, RESPONSE_TIMEOUT).await;
    let view = view.ok_or_else(|| Status::unavailable("the directory has not arrived here"))?;
    let directory = &view.directory;
    let mut standing = match (directory.node(request.node), directory.departed(request.node)) {
        (Some(_), _) => NodeStanding::Member,
        (None, Some(gone)) if gone.may_return => NodeStanding::Evicted,
        (None, Some(_)) => NodeStanding::Removed,
        (None, None) => NodeStanding::Unspecified,
    };
    if standing == NodeStanding::Evicted {
        take(cluster, NodeId(request.node), request.frames).await?;
        if request.readmit {
            readmit(cluster, request.node).await.map_err(|e| unavailable(&e))?;
            standing = NodeStanding::Member;
        }
    }
    let positions = of_nodes(&cluster.views.load().positions);
    let position = |(origin, sequence): (Origin, u64)| OriginPosition {
        origin: origin.to_bytes().to_vec().into(),
        sequence,
    };
    let positions = positions.iter().map(position).collect();
    let row = cluster.recoveries.row(GroupId::DIRECTORY).unwrap_or_default();
    Ok(ComeBackResponse {
        standing: standing.into(),
        positions,
        generation: cluster.generation(&view, GroupId::DIRECTORY),
        order: row.order,
        order_signature: row.order_signature,
    })
}

/// Merges the frames that a node hands over, skipping unproven ones, and waits until they are
/// durable and visible.
async fn take(cluster: &Cluster, from: NodeId, frames: Vec<bytes::Bytes>) -> Result<(), Status> {
    let view = cluster.views.load();
    let mut reached = Clock::default();
    for bytes in frames {
        let mut frame = match Message::decode(bytes) {
            Ok(Message::Push { frame, .. }) if frame.origin.group().is_none() => frame,
            _ => return Err(Status::invalid_argument("what is handed over is none of a node's")),
        };
        let (origin, offered) = (frame.origin, frame.upto);
        let is_taken = !view.positions.supersedes(origin)
            && frame.after <= view.positions.get(origin).max(reached.get(origin))
            && peer_authz::gossip::check_frame(cluster, &view, &frame).is_ok()
            && cluster.attestation.check_handed_over(from, &mut frame);
        if !is_taken || frame.upto < offered {
            tracing::warn!(%from, %origin, "not all that a node hands over is proven");
        }
        if is_taken {
            reached.advance(origin, frame.upto);
            cluster.gossip.tell_urgent(Input::HandedOver(frame)).await;
        }
    }
    let merged = cluster.views.covering(&reached, RESPONSE_TIMEOUT).await;
    merged.map(drop).ok_or_else(|| Status::unavailable("what was handed over is not merged yet"))
}

async fn readmit(cluster: &Cluster, node: u64) -> Result<(), ServiceError> {
    let envelope = Envelope {
        caller: Some(CallerRef { kind: caller_kind::NODE, ..CallerRef::default() }),
        command: Some(Change::Readmit(ReadmitNode { node }).into()),
        ..Envelope::default()
    };
    let (index, _) = cluster.propose(GroupId::DIRECTORY, &envelope, RESPONSE_TIMEOUT).await?;
    let position = Clock::from_iter([(cluster.origin(GroupId::DIRECTORY), index)]);
    let _heard_soon = cluster.views.covering(&position, RESPONSE_TIMEOUT).await;
    Ok(())
}
