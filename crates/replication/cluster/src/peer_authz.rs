//! Authorization of peer requests.
//!
//! Each message type of the peer API implements [`PeerRule`], which specifies who may send it and
//! bounds its values. Handlers obtain the sender only from [`admit`], so a message type without a
//! rule does not compile. `docs/adr/0015-authorize-every-peer-rpc.md` lists the same rules.
//! Signatures are verified by [`crate::attestation`].

mod commands;
pub mod gossip;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tidegate_audit::{Block, BlockKind};
use tidegate_consensus::RaftMessage;
use tidegate_proto::membership::v1::RecoveryPlan;
use tidegate_proto::peer::v1::{
    AccountDigestsRequest, Endpoint, ExchangeRostersRequest, ForwardCallRequest, ForwardRequest,
    ForwardedCall, GrantRequest, IntroduceRequest, LinkRequest, ProveRunRequest,
    PullAuditLogRequest, RaftRequest, ReadFollowersRequest, ReadIndexRequest,
    ReadStoreCounterRequest, ReadVoterStatusRequest, RecoverGroup, RecoverRequest, RejoinRequest,
    TransferLeaderRequest,
};
use tidegate_replica::{GroupId, NodeId, Origin, RaftId};
use tidegate_service::{TOKEN_POSITIONS_MAX, View};
use tonic::{Request, Status, Streaming};

use crate::{
    cluster::{Cluster, ClusterHandle},
    forks,
    peers::rpc::LinkedPeer,
    rosters::ROSTERS_MAX,
};
use tidegate_net::connection::PeerIdentity;

/// Maximum number of frames in one request of a rejoining node.
pub const REJOIN_FRAMES_MAX: usize = 8;
/// Maximum number of audit block names in one list or request.
pub const PULL_BLOCKS_MAX: usize = 256;
/// The average interval allowed between a peer's expensive requests.
const RATE_LIMIT_INTERVAL: Duration = Duration::from_millis(250);
/// How far a peer may run ahead of that rate.
const RATE_LIMIT_BURST: Duration = Duration::from_secs(5);

/// Rejects a peer that sends expensive requests too often.
fn rate_limit(cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
    let (now, mut budgets) =
        (cluster.platform.monotonic(), cluster.peer_authz.rate_limit_used.lock());
    let used = budgets.entry(peer).or_default();
    require(*used < now + RATE_LIMIT_BURST, "peer rate limit exceeded")?;
    *used = now.max(*used) + RATE_LIMIT_INTERVAL;
    Ok(())
}

fn require(condition: bool, rule: &str) -> Result<(), Status> {
    if condition { Ok(()) } else { Err(Status::permission_denied(rule)) }
}

/// Returns true if the directory lists a peer. Until it is known, the configuration counts.
fn is_member(cluster: &Cluster, view: &View, peer: NodeId) -> bool {
    let is_learning =
        || view.directory.cluster().is_none() || cluster.attestation.is_learning_directory();
    view.directory.node(peer.0).is_some()
        || cluster.config.peers.iter().any(|p| p.node == peer.0) && is_learning()
}

fn is_voter(cluster: &Cluster, peer: NodeId, group: GroupId) -> bool {
    cluster.views.load().directory.is_trusted_voter(peer.0, group)
}

fn check_trusted(view: &View, peer: NodeId) -> Result<(), Status> {
    require(!view.directory.is_revoked(peer.0), "an operator has revoked this node")
}

fn check_member(cluster: &Cluster, view: &View, peer: NodeId) -> Result<(), Status> {
    if is_member(cluster, view, peer) {
        return Ok(());
    }
    Err(Status::permission_denied(format!("{peer} is not a member of this cluster")))
}

fn check_is_self(peer: NodeId, claimed: u64) -> Result<(), Status> {
    require(peer.0 == claimed, "a node may only act on its own behalf")
}

/// The authorization rule for one type of peer message.
pub trait PeerRule {
    /// Whether the sender must be a member. If not, a certificate is enough, so that an evicted
    /// node can learn of its eviction.
    const MEMBERS_ONLY: bool = true;

    /// Rejects the message unless `peer` may send it.
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status>;
}

/// Authorizes a request and returns the node named by its client certificate.
pub fn admit<T: PeerRule>(cluster: &Cluster, request: &Request<T>) -> Result<NodeId, Status> {
    let extensions = request.extensions();
    let linked = extensions.get::<LinkedPeer>().map(|peer| peer.0);
    let peer = linked.or_else(|| extensions.get::<PeerIdentity>()?.node);
    let peer = peer.ok_or_else(|| Status::unauthenticated("a node certificate is required"))?;
    let view = cluster.views.load();
    check_trusted(&view, peer)?;
    if T::MEMBERS_ONLY {
        check_member(cluster, &view, peer)?;
    }
    request.get_ref().check(cluster, peer)?;
    Ok(peer)
}

/// A node that is behind does not know the sender yet. Each message is checked on its own: by
/// [`gossip::admit`], by [`deliver_raft`], or by the rule of its method.
impl PeerRule for Streaming<LinkRequest> {
    const MEMBERS_ONLY: bool = false;

    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        Ok(())
    }
}

impl PeerRule for RaftRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        let (group, generation) = (GroupId(self.group), self.generation);
        let is_allowed = is_voter(cluster, peer, group);
        require(is_allowed, "only a Raft group's voters may send it Raft messages")?;
        require(
            cluster.origin(group) == Origin::Group { group, generation },
            "the Raft group is in a different generation on this node",
        )?;
        require(forks::check(cluster, group).is_ok(), "the Raft group has forked")
    }
}

/// Authorizes a Raft message, and passes it to the log that it names.
pub async fn deliver_raft(
    cluster: &Cluster,
    peer: NodeId,
    request: RaftRequest,
) -> Result<Bytes, String> {
    request.check(cluster, peer).map_err(|rejection| rejection.message().to_owned())?;
    let RaftRequest { group, recipient, generation, kind, body } = request;
    let (group, recipient) = (GroupId(group), RaftId(recipient));
    let log = cluster.group(group).ok_or("this node runs no log of that Raft group")?;
    log.handle(RaftMessage { group, recipient, generation, kind, body }).await
}

impl PeerRule for ForwardRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        let group = GroupId(self.group);
        if self.origin != 0 {
            commands::check_origin(cluster, peer, NodeId(self.origin), group, &self.envelope)?;
        }
        commands::check_forwarded_command(cluster, peer, group, &self.envelope)
    }
}

fn check_group_count(cluster: &ClusterHandle, count: usize) -> Result<(), Status> {
    let known = cluster.views.load().directory.placements().count();
    require(count <= known + gossip::MAX_UNKNOWN, "the request lists more Raft groups than exist")
}

impl PeerRule for ReadIndexRequest {
    fn check(&self, cluster: &Cluster, _: NodeId) -> Result<(), Status> {
        check_group_count(cluster, self.groups.len())
    }
}

impl PeerRule for ReadVoterStatusRequest {
    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        Ok(())
    }
}

/// The caller has authorized its client, and limits the response to that client's account.
impl PeerRule for ReadFollowersRequest {
    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        require(self.positions.len() <= TOKEN_POSITIONS_MAX, "too many positions in one request")
    }
}

impl PeerRule for TransferLeaderRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        // A directory voter has already authorized the operator's request.
        let is_allowed = is_voter(cluster, peer, GroupId(self.group))
            || is_voter(cluster, peer, GroupId::DIRECTORY);
        require(is_allowed, "only voters may transfer leadership")
    }
}

impl PeerRule for AccountDigestsRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        require(cluster.untrusted().is_none(), "this node does not trust its store")?;
        rate_limit(cluster, peer)
    }
}

/// Each step verifies the operator's signed plan for its group.
impl PeerRule for RecoverRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        // A request without a plan decodes as a plan without a coordinator.
        let RecoveryPlan { coordinator, .. } = RecoveryPlan::decode(self.plan.clone())
            .map_err(|e| Status::invalid_argument(format!("malformed recovery plan: {e}")))?;
        require(
            coordinator == 0 || coordinator == peer.0,
            "the recovery plan names a different coordinator; retry",
        )?;
        let view = cluster.views.load();
        let is_near = |group: &RecoverGroup| {
            group.ended.len()
                <= view.generation_ends(GroupId(group.group)).len() + gossip::MAX_UNKNOWN
        };
        require(self.groups.iter().all(is_near), "the request lists too many generations")?;
        check_group_count(cluster, self.groups.len())
    }
}

/// Each frame is checked by [`gossip::check_frame`].
impl PeerRule for RejoinRequest {
    const MEMBERS_ONLY: bool = false;

    fn check(&self, _: &Cluster, peer: NodeId) -> Result<(), Status> {
        check_is_self(peer, self.node)?;
        require(self.frames.len() <= REJOIN_FRAMES_MAX, "too many frames in one request")
    }
}

impl PeerRule for IntroduceRequest {
    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        Ok(())
    }
}

/// A node that is behind does not know the sender yet. [`crate::rosters`] verifies the contents.
impl PeerRule for ExchangeRostersRequest {
    const MEMBERS_ONLY: bool = false;

    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        require(self.rosters.len() <= ROSTERS_MAX, "too many rosters in one request")?;
        if self.rosters.is_empty() { Ok(()) } else { rate_limit(cluster, peer) }
    }
}

/// The response is about the caller itself.
impl PeerRule for ReadStoreCounterRequest {
    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        Ok(())
    }
}

/// A request is passed on only to the caller's own ID.
impl PeerRule for ProveRunRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        if self.node == cluster.me.0 { Ok(()) } else { check_is_self(peer, self.node) }
    }
}

fn check_is_voter(cluster: &Cluster) -> Result<(), Status> {
    if cluster.is_read_replica() {
        return Err(Status::failed_precondition("this node is not a voter"));
    }
    Ok(())
}

/// Returns true if `call` verifies or decides a request for a gateway. That needs secrets but no
/// vote, so a standby can serve it.
pub fn is_gateway_call(call: &ForwardedCall) -> bool {
    let is_gateway =
        |uri: http::Uri| uri.path().starts_with("/tidegate.gateway.v1.GatewayService/");
    call.endpoint() == Endpoint::Grpc && call.uri.parse().is_ok_and(is_gateway)
}

/// The forwarded request then goes through the client endpoint, which authenticates the client.
impl PeerRule for ForwardCallRequest {
    fn check(&self, cluster: &Cluster, _: NodeId) -> Result<(), Status> {
        if cluster.generation(&cluster.views.load(), GroupId(self.group)) < self.generation {
            return Err(Status::failed_precondition("this node has missed a recovery"));
        }
        // In development mode, the console injects faults and delays changes on every node.
        let is_about_node = |uri: &str| {
            uri.starts_with("/tidegate.cluster.v1.") || uri.ends_with("/GetReplicationStatus")
        };
        let call = self.call.as_ref().filter(|call| call.endpoint() == Endpoint::Grpc);
        if Cluster::is_development(&cluster.views.load())
            && call.is_some_and(|c| is_about_node(&c.uri))
        {
            return Ok(());
        }
        if cluster.config.standby && call.is_some_and(is_gateway_call) {
            return Ok(());
        }
        check_is_voter(cluster)
    }
}

/// The client's signature is verified before any key is derived.
impl PeerRule for GrantRequest {
    fn check(&self, cluster: &Cluster, _: NodeId) -> Result<(), Status> {
        if cluster.config.standby { Ok(()) } else { check_is_voter(cluster) }
    }
}

/// Each block of a response is checked by [`accepts_audit_block`].
impl PeerRule for PullAuditLogRequest {
    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        require(self.wanted.len() <= PULL_BLOCKS_MAX, "too many blocks in one request")
    }
}

/// Returns true if this node accepts an audit log block from a peer.
pub fn accepts_audit_block(view: &View, from: NodeId, block: &Block) -> bool {
    let directory = &view.directory;
    // A directory voter verified the block when it was new. Its writer may have left since.
    if directory.is_trusted_voter(from.0, GroupId::DIRECTORY) {
        return true;
    }
    // Delivery records name the keys that auditors trust.
    let may_write = block.kind() != BlockKind::Delivery
        || directory.is_trusted_voter(block.node, GroupId::DIRECTORY);
    let cluster = view.cluster_id();
    let mut keys = directory.signing_keys_of(block.node);
    may_write
        && !directory.is_revoked(block.node)
        && (block.node == from.0 || keys.any(|key| block.is_signed_by(&key.public, cluster)))
}
