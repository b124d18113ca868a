//! The return of a node that was evicted while it was away.
//!
//! What it has of the groups is too old to be merged with anything: others have forgotten what they deleted. But what nodes write - its own
//! quarantines, and perhaps those of a node that is lost - it may be the only one to have. So it hands that over first, then its store is
//! emptied, and it begins anew, under a fresh incarnation, from a whole state. A peer's word is enough to ask, and only the word of a quorum of
//! the directory to act.

use std::{sync::Arc, time::Duration};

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
    membership::voter_admission::generation,
    recovery::order::{self, Signed},
};
use tidegate_cluster::{
    cluster::{Cluster, NodeStatus},
    gossip::Input,
    peer_authz,
    peers::CallError,
    state_machine::generations,
};

/// Pause before a node asks again.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How long one call to a peer may take.
const CALL_MAX: Duration = Duration::from_secs(10);
/// How long a peer waits for its quorum, and for what it was handed to be in its view.
const ANSWER_MAX: Duration = Duration::from_secs(4);
/// Bytes of one frame that is handed over.
const FRAME_BYTES: usize = 256 << 10;
/// Frames of one call.
pub(crate) const FRAMES: usize = 8;

/// Why a node could not return yet. It tries again.
#[derive(Debug, thiserror::Error)]
enum NotYet {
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

/// Sees to this node's return where a peer says that it was evicted.
pub async fn run(cluster: Arc<Cluster>, store: NodeStore) {
    loop {
        let waits =
            cluster.peer_authz.refill.lock().as_ref().is_some_and(|r| r.generation.is_none());
        if !waits {
            cluster.peers.suspected().await;
        }
        if let Err(error) = step(&cluster, &store).await {
            tracing::warn!(%error, "a peer says that this node was evicted");
        }
        if *cluster.status.borrow() == NodeStatus::Void {
            return;
        }
        tokio::time::sleep(ASK_AGAIN).await;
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
    cluster.peers.call(of, CALL_MAX, |mut c| async move { c.come_back(request).await }).await
}

/// True if a peer's word may cost this node its store: the peer votes in the directory, or shows an
/// operator's order that has ended the directory which this node knows, and made the peer a voter.
fn is_believed(cluster: &Cluster, peer: NodeId, answer: &ComeBackResponse) -> bool {
    let view = cluster.views.load();
    let voters = view.directory.placement(GroupId::DIRECTORY);
    if cluster.attestation.is_taught_by(peer)
        || voters.is_none()
        || view.directory.votes(peer.0, GroupId::DIRECTORY)
    {
        return true;
    }
    let known = generation(cluster, &view, GroupId::DIRECTORY);
    let Some(key) = &cluster.recovery_key else { return false };
    let signed = Signed { order: answer.order.clone(), signature: answer.order_signature.clone() };
    order::verify(key, &Cluster::cluster_id(&view), &signed).is_ok_and(|order| {
        order.voters.contains(&peer.0)
            && order.groups.iter().any(|g| g.group == GroupId::DIRECTORY.0 && g.generation >= known)
    })
}

async fn step(cluster: &Cluster, store: &NodeStore) -> Result<(), NotYet> {
    let peers = cluster.peers.known();
    let answers =
        peers.iter().map(|peer| async { (*peer, ask(cluster, *peer, request(cluster)).await) });
    let answers = futures::future::join_all(answers).await;
    let answers = answers.into_iter().filter_map(|(peer, answer)| Some((peer, answer.ok()?)));
    let answers = answers.filter(|(peer, answer)| is_believed(cluster, *peer, answer));
    // Voters that were lost and recovered without them know each other, and nothing of that.
    let mut known: Vec<_> =
        answers.filter(|(_, a)| a.standing() != NodeStanding::Unspecified).collect();
    let newest = known.iter().map(|(_, answer)| answer.generation).max();
    known.retain(|(_, answer)| Some(answer.generation) == newest);
    let mut done = Err(NotYet::Nobody);
    for (peer, answer) in known {
        done = match answer.standing() {
            NodeStanding::Unspecified => Err(NotYet::Nobody),
            NodeStanding::Member if has_too_much(cluster, store)? => {
                tracing::error!(
                    "this node has what was dropped when a group was recovered; it begins anew"
                );
                empty(cluster, store).await
            }
            NodeStanding::Member => Ok(()),
            NodeStanding::Removed => {
                cluster.status.send_replace(NodeStatus::Evicted);
                return Err(NotYet::Removed);
            }
            NodeStanding::Evicted => begin_anew(cluster, store, peer, &answer.positions).await,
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

/// Whether this node has more of a generation than where the directory says that it ended: from a node that did not know that yet.
pub(crate) fn has_too_much(cluster: &Cluster, store: &NodeStore) -> Result<bool, StoreError> {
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

async fn empty(cluster: &Cluster, store: &NodeStore) -> Result<(), NotYet> {
    cluster.status.send_replace(NodeStatus::Evicted);
    store.condemn().await?;
    tracing::error!("this node's store is emptied, and it begins anew");
    cluster.status.send_replace(NodeStatus::Void);
    Ok(())
}

fn read(positions: &[OriginPosition]) -> Clock {
    positions.iter().filter_map(|p| Some((Origin::from_bytes(&p.origin)?, p.sequence))).collect()
}

/// What nodes wrote, of a clock.
fn of_nodes(clock: &Clock) -> Clock {
    clock.iter().filter(|(origin, _)| origin.group().is_none()).collect()
}

/// Frames of what nodes wrote, each behind what a peer has: some of them. Moves `has` behind them.
fn frames(
    store: &NodeStore,
    own: &Clock,
    has: &mut Clock,
) -> Result<Vec<bytes::Bytes>, StoreError> {
    let mut frames = Vec::new();
    for (origin, upto) in own.iter() {
        let mut after = has.get(origin);
        while after < upto && frames.len() < FRAMES {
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

/// Hands over what nodes wrote, then lets the store be emptied; with an empty one it takes part again.
async fn begin_anew(
    cluster: &Cluster,
    store: &NodeStore,
    peer: NodeId,
    positions: &[OriginPosition],
) -> Result<(), NotYet> {
    if store.clock()?.is_empty() {
        let request = ComeBackRequest { readmit: true, ..request(cluster) };
        let answer = ask(cluster, peer, request).await?;
        tracing::warn!(standing = ?answer.standing(), "this node begins anew");
        return Ok(());
    }
    cluster.status.send_replace(NodeStatus::Evicted);
    tracing::error!(%peer, "this node was evicted while it was away; it hands over what it alone may have");
    // Whatever it was writing has come to its end then.
    cluster.local_log.incarnation().await;
    let own = of_nodes(&store.clock()?);
    let mut has = read(positions);
    while !has.covers_clock(&own) {
        let frames = frames(store, &own, &mut has)?;
        // A peer that answers has merged all of them that it ever will.
        ask(cluster, peer, ComeBackRequest { frames, ..request(cluster) }).await?;
    }
    empty(cluster, store).await
}

fn unavailable(error: &ServiceError) -> Status {
    Status::unavailable(error.message.clone())
}

/// Answers a node that may have been evicted.
pub async fn answer(
    cluster: &Cluster,
    request: ComeBackRequest,
) -> Result<ComeBackResponse, Status> {
    let confirmed = cluster.read_index(GroupId::DIRECTORY, ANSWER_MAX).await;
    let confirmed = confirmed.map_err(|e| unavailable(&e))?;
    let view = cluster.views.covering(&confirmed, ANSWER_MAX).await;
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
        generation: generation(cluster, &view, GroupId::DIRECTORY),
        order: row.order,
        order_signature: row.order_signature,
    })
}

/// Takes what a node hands over, and waits until it is in the view: durable, and on its way to everybody.
/// It passes over what is not proven.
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
    let merged = cluster.views.covering(&reached, ANSWER_MAX).await;
    merged.map(drop).ok_or_else(|| Status::unavailable("what was handed over is not merged yet"))
}

async fn readmit(cluster: &Cluster, node: u64) -> Result<(), ServiceError> {
    let envelope = Envelope {
        caller: Some(CallerRef { kind: caller_kind::NODE, ..CallerRef::default() }),
        command: Some(Change::Readmit(ReadmitNode { node }).into()),
        ..Envelope::default()
    };
    let (index, _) = cluster.propose(GroupId::DIRECTORY, &envelope, ANSWER_MAX).await?;
    let position = Clock::from_iter([(cluster.origin(GroupId::DIRECTORY), index)]);
    let _heard_soon = cluster.views.covering(&position, ANSWER_MAX).await;
    Ok(())
}
