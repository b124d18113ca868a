//! Rejoins a node that was evicted while it was offline.
//!
//! Its group state is too old to merge, because its peers have collected their tombstones. But it
//! may have the only copy of node-local records, such as quarantines. So it uploads those, sets
//! its store aside, and resyncs under a new incarnation. Any peer can trigger the check; only a
//! response confirmed by a quorum of the directory leads to action.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster, ClusterHandle, NodeStatus,
    gossip::GossipInput,
    peer_authz,
    peers::PeerCallError,
    state_machine::generations,
    trust::{Cause, Untrusted},
};
use tidegate_model::membership::{MembershipChange, ReadmitNode};
use tidegate_proto::peer::v1::{MembershipStatus, OriginPosition, RejoinRequest, RejoinResponse};
use tidegate_replica::{Clock, Frame, GroupId, Message, NodeId, Origin};
use tidegate_service::{NotServing, ServiceError};
use tidegate_store::{NodeStore, StoreError};
use tonic::Status;

use crate::{
    error::ControllerError,
    proposal::{confirmed_view, node_envelope},
    runner::{Controller, Requeue},
};

/// The minimum delay between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a peer request.
const REQUEST_TIMEOUT: Timeout = Timeout::from_secs(10);
/// How long a handler waits for its quorum, and for received frames to become visible.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(4);
/// The size of one uploaded frame.
const FRAME_BYTES: usize = 256 << 10;

/// The reason why a node could not rejoin yet.
#[derive(Debug, thiserror::Error)]
enum RejoinError {
    #[error(
        "no voter of the directory is reachable; if none of the nodes that this one knows is left, \
         update `peers` and start it with --resync"
    )]
    NoVoterReachable,
    #[error("request to peer failed")]
    Call(#[from] PeerCallError),
    #[error("store operation failed")]
    Store(#[from] StoreError),
    #[error("this node was permanently removed from the cluster")]
    Removed,
}

/// Checks this node's membership when a peer reports that it was evicted, and rejoins if so.
pub(crate) struct Rejoin;

impl Controller for Rejoin {
    const NAME: &'static str = "rejoin";
    const RETRY_DELAY: Duration = CHECK_INTERVAL;

    async fn triggered(&mut self, cluster: &Cluster) {
        // If the store cannot be read, run a pass instead of waiting, so that the check repeats.
        let must_resync = has_discarded_entries(cluster, cluster.store()).unwrap_or(true);
        cluster.set_has_discarded_entries(must_resync);
        if !must_resync && !cluster.needs_resync_generation() {
            cluster.peers().wait_for_eviction_report().await;
        }
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let result = step(cluster, cluster.store()).await;
        if matches!(
            cluster.status(),
            NodeStatus::RestartRequired(_) | NodeStatus::Excluded(NotServing::Removed)
        ) {
            return Ok(Requeue::Done);
        }
        // Without a trusted store, the heal controller reports what the node is waiting for.
        if cluster.untrusted().is_none() {
            result.map_err(|error| ControllerError::Other(error.into()))?;
        }
        Ok(Requeue::After(CHECK_INTERVAL))
    }
}

fn base_request(cluster: &ClusterHandle) -> RejoinRequest {
    RejoinRequest { node: cluster.me.0, ..RejoinRequest::default() }
}

async fn send_request(
    cluster: &Cluster,
    peer: NodeId,
    base_request: RejoinRequest,
) -> Result<RejoinResponse, PeerCallError> {
    cluster
        .peers()
        .call(peer, REQUEST_TIMEOUT.get(), |mut c| async move { c.rejoin(base_request).await })
        .await
}

/// Returns true if a peer's response may cause this node to replace its store.
fn is_trusted(cluster: &Cluster, peer: NodeId) -> bool {
    let view = cluster.views.load();
    cluster.attestation().is_bootstrap_peer(peer)
        || view.directory.placement(GroupId::DIRECTORY).is_none()
        || view.directory.is_trusted_voter(peer.0, GroupId::DIRECTORY)
}

async fn step(cluster: &Cluster, store: &NodeStore) -> Result<(), RejoinError> {
    let mut peers = cluster.peers().known();
    peers.retain(|peer| is_trusted(cluster, *peer));
    let responses = peers
        .iter()
        .map(|peer| async { (*peer, send_request(cluster, *peer, base_request(cluster)).await) });
    let responses = futures::future::join_all(responses).await;
    let responses =
        responses.into_iter().filter_map(|(peer, response)| Some((peer, response.ok()?)));
    let responses = responses.filter(|(peer, _)| is_trusted(cluster, *peer));
    // Voters that a recovery replaced still know each other, and know nothing of the recovery.
    let mut conclusive: Vec<_> =
        responses.filter(|(_, a)| a.status() != MembershipStatus::Unspecified).collect();
    let newest = conclusive.iter().map(|(_, response)| response.generation).max();
    conclusive.retain(|(_, response)| Some(response.generation) == newest);
    let mut result = Err(RejoinError::NoVoterReachable);
    for (peer, response) in conclusive {
        result = match response.status() {
            MembershipStatus::Unspecified => Err(RejoinError::NoVoterReachable),
            MembershipStatus::Member if has_discarded_entries(cluster, store)? => {
                let detail = "it has entries that a recovery discarded";
                cluster.reject_store(Untrusted::new(Cause::Discarded, detail)).await;
                Ok(())
            }
            MembershipStatus::Member => Ok(()),
            // A decommissioned node already rejects all requests, and expects its removal.
            MembershipStatus::Removed if cluster.status() == NodeStatus::Leaving => Ok(()),
            MembershipStatus::Removed => {
                cluster.set_status(NodeStatus::Excluded(NotServing::Removed));
                return Err(RejoinError::Removed);
            }
            MembershipStatus::Evicted => resync(cluster, store, peer, &response.positions).await,
        };
        if result.is_ok() {
            cluster.set_resync_generation(newest);
            break;
        }
    }
    result
}

/// Returns true if the store has entries past the end of a generation, received from a node that
/// did not know about the recovery yet.
pub(crate) fn has_discarded_entries(
    cluster: &ClusterHandle,
    store: &NodeStore,
) -> Result<bool, StoreError> {
    let view = cluster.views.load();
    for placement in view.directory.placements() {
        let (past, _) = generations(GroupId(placement.group), &placement.generation_ends);
        for (origin, end) in past {
            if store.position(origin)? > end {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

pub(crate) fn encode_positions(clock: &Clock) -> Vec<OriginPosition> {
    let encode = |(origin, sequence): (Origin, u64)| OriginPosition {
        origin: origin.to_bytes().to_vec().into(),
        sequence,
    };
    clock.iter().map(encode).collect()
}

pub(crate) fn decode_positions(positions: &[OriginPosition]) -> Clock {
    positions.iter().filter_map(|p| Some((Origin::from_bytes(&p.origin)?, p.sequence))).collect()
}

/// Returns the node-local part of a clock.
fn node_local(clock: &Clock) -> Clock {
    clock.iter().filter(|(origin, _)| origin.group().is_none()).collect()
}

/// Returns a batch of node-local frames that a peer lacks, and advances `peer_clock` past them.
fn missing_frames(
    store: &NodeStore,
    local_clock: &Clock,
    peer_clock: &mut Clock,
) -> Result<Vec<bytes::Bytes>, StoreError> {
    let mut missing_frames = Vec::new();
    for (origin, upto) in local_clock.iter() {
        let mut after = peer_clock.get(origin);
        while after < upto && missing_frames.len() < peer_authz::REJOIN_FRAMES_MAX {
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
            peer_clock.advance(origin, after);
            missing_frames.push(Message::Push { frame, hops: 1 }.encode());
        }
    }
    Ok(missing_frames)
}

/// Uploads the node-local records and rejects the store. If the store is already empty, requests
/// readmission.
async fn resync(
    cluster: &Cluster,
    store: &NodeStore,
    peer: NodeId,
    positions: &[OriginPosition],
) -> Result<(), RejoinError> {
    if store.clock()?.is_empty() {
        let base_request = RejoinRequest { readmit: true, ..base_request(cluster) };
        let response = send_request(cluster, peer, base_request).await?;
        tracing::warn!(status = ?response.status(), "rejoining with an empty store");
        return Ok(());
    }
    // The first response waited for every other peer's. If the cluster has lost its quorum since,
    // a recovery may need this store.
    send_request(cluster, peer, base_request(cluster)).await?;
    cluster.set_status(NodeStatus::Excluded(NotServing::ReplacingStore));
    tracing::error!(%peer, "this node was evicted while offline; uploading its node-local records");
    // This waits for any local write in progress.
    cluster.local_log().incarnation().await;
    let local_clock = node_local(&store.clock()?);
    let mut peer_clock = decode_positions(positions);
    while !peer_clock.covers_clock(&local_clock) {
        let missing_frames = missing_frames(store, &local_clock, &mut peer_clock)?;
        // Once the peer responds, it has merged every frame that it will accept.
        send_request(
            cluster,
            peer,
            RejoinRequest { frames: missing_frames, ..base_request(cluster) },
        )
        .await?;
    }
    cluster.reject_store(Untrusted::new(Cause::Evicted, "the node was evicted")).await;
    Ok(())
}

fn unavailable(error: &ServiceError) -> Status {
    Status::unavailable(error.message.clone())
}

/// Handles the request of a node that may have been evicted.
pub async fn handle(
    cluster: &Cluster,
    base_request: RejoinRequest,
) -> Result<RejoinResponse, Status> {
    let view = confirmed_view(cluster, GroupId::DIRECTORY, RESPONSE_TIMEOUT.get()).await;
    let view = view.map_err(|e| unavailable(&e))?;
    let directory = &view.directory;
    let mut membership =
        match (directory.node(base_request.node), directory.departed(base_request.node)) {
            (Some(_), _) => MembershipStatus::Member,
            (None, Some(departed)) if departed.can_rejoin => MembershipStatus::Evicted,
            (None, Some(_)) => MembershipStatus::Removed,
            (None, None) => MembershipStatus::Unspecified,
        };
    if membership == MembershipStatus::Evicted {
        merge_frames(cluster, NodeId(base_request.node), base_request.frames).await?;
        if base_request.readmit {
            readmit(cluster, base_request.node).await.map_err(|e| unavailable(&e))?;
            membership = MembershipStatus::Member;
        }
    }
    let positions = encode_positions(&node_local(&cluster.views.load().positions));
    Ok(RejoinResponse {
        status: membership.into(),
        positions,
        generation: cluster.generation(&view, GroupId::DIRECTORY),
    })
}

/// Merges the frames that a node uploads, skipping unverified ones, and waits until they are
/// durable and visible.
async fn merge_frames(
    cluster: &Cluster,
    from: NodeId,
    missing_frames: Vec<bytes::Bytes>,
) -> Result<(), Status> {
    let view = cluster.views.load();
    let mut reached = Clock::default();
    for bytes in missing_frames {
        let mut frame = match Message::decode(bytes) {
            Ok(Message::Push { frame, .. }) if frame.origin.group().is_none() => frame,
            _ => {
                return Err(Status::invalid_argument(
                    "uploaded frame is not from a node-local log",
                ));
            }
        };
        let (origin, offered) = (frame.origin, frame.upto);
        let is_accepted = !view.positions.supersedes(origin)
            && frame.after <= view.positions.get(origin).max(reached.get(origin))
            && peer_authz::gossip::check_frame(cluster, &view, &frame).is_ok()
            && cluster.attestation().check_transferred(from, &mut frame);
        if !is_accepted || frame.upto < offered {
            tracing::warn!(%from, %origin, "skipping uploaded records that cannot be verified");
        }
        if is_accepted {
            reached.advance(origin, frame.upto);
            cluster.gossip().send_urgent(GossipInput::Transferred(frame)).await;
        }
    }
    let merged = cluster.views.wait_for(&reached, RESPONSE_TIMEOUT.get()).await;
    merged.map(drop).ok_or_else(|| Status::unavailable("the uploaded frames are not merged yet"))
}

async fn readmit(cluster: &Cluster, node: u64) -> Result<(), ServiceError> {
    let envelope = node_envelope(MembershipChange::Readmit(ReadmitNode { node }));
    let (index, _) = cluster.propose(GroupId::DIRECTORY, &envelope, RESPONSE_TIMEOUT.get()).await?;
    let _best_effort =
        cluster.wait_for_entry(GroupId::DIRECTORY, index, RESPONSE_TIMEOUT.get()).await;
    Ok(())
}
