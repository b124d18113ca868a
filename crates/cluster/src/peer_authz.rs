//! Authorization of peer requests.
//!
//! Each message type of the peer API has a [`Row`] that specifies who may send it and bounds its
//! values. Handlers obtain the sender only from [`admit`], so a message type without a row does not
//! compile. `docs/adr/0015-authorize-every-peer-rpc.md` has the same table. Signatures are
//! verified by [`crate::attestation`].

mod commands;
pub mod gossip;

use std::time::Duration;

use prost::Message as _;
use tidegate_audit::{Block, Kind};
use tidegate_proto::membership::v1::RecoveryOrder;
use tidegate_proto::peer::v1::{
    AccountDigestsRequest, CarryRequest, ComeBackRequest, Door, ForwardRequest, GossipRequest,
    GrantRequest, IntroduceRequest, PullTrailRequest, RaftRequest, ReadIndexRequest,
    RecoverRequest, RememberRequest, TransferLeaderRequest,
};
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::View;
use tonic::{Request, Status, Streaming};

pub use crate::peer_activity::{PeerAuthz, Refill};
use crate::{cluster::Cluster, forks, state_machine::joining};
use tidegate_net::connection::PeerIdentity;

/// Maximum number of frames in one request of a rejoining node.
pub const REJOIN_FRAMES_MAX: usize = 8;
/// Maximum number of audit block names in one list or request.
pub const PULL_BLOCKS_MAX: usize = 256;
/// A peer that has sent nothing for this long is taken for unreachable.
const SILENCE: Duration = Duration::from_secs(3);
/// A peer may ask for costly work once in this time, on average.
const PACE: Duration = Duration::from_millis(250);
/// It may be this far ahead of that pace.
const PACE_AHEAD: Duration = Duration::from_secs(5);

/// True if a peer has gossiped a moment ago, or this node has only just started.
pub fn hears(cluster: &Cluster, peer: NodeId) -> bool {
    silence(cluster, peer) < SILENCE
}

/// The time since a peer's last gossip, or since this node's start.
pub fn silence(cluster: &Cluster, peer: NodeId) -> Duration {
    let last = cluster.peer_authz.heard.lock().get(&peer).copied().unwrap_or(cluster.own.started);
    cluster.platform.monotonic().saturating_sub(last)
}

/// Refuses a peer that asks for costly work too often.
fn pace(cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
    let (now, mut all) = (cluster.platform.monotonic(), cluster.peer_authz.spent.lock());
    let spent = all.entry(peer).or_default();
    require(*spent < now + PACE_AHEAD, "this node asks too often")?;
    *spent = now.max(*spent) + PACE;
    Ok(())
}

fn require(holds: bool, rule: &str) -> Result<(), Status> {
    if holds { Ok(()) } else { Err(Status::permission_denied(rule)) }
}

/// A peer's place in the cluster. The directory says it; before there is one, the settings do.
struct Membership {
    member: bool,
    founder: bool,
}

fn membership(cluster: &Cluster, view: &View, peer: NodeId) -> Membership {
    let known = cluster.config.peers.iter().any(|p| p.node == peer.0);
    if view.directory.cluster().is_none() {
        let founder = cluster.config.founding.as_ref().is_some_and(|f| f.voters.contains(&peer.0));
        return Membership { member: known || founder, founder };
    }
    let named = view.directory.node(peer.0).is_some();
    Membership { member: named || known && cluster.attestation.learns(), founder: false }
}

/// True if a peer votes in a group.
fn votes(cluster: &Cluster, peer: NodeId, group: GroupId) -> bool {
    let view = cluster.views.load();
    match view.directory.placement(group) {
        Some(_) => view.directory.votes(peer.0, group),
        None => membership(cluster, &view, peer).founder,
    }
}

/// True if a peer votes in a newer directory than this node has: it was stopped while it made the
/// directory anew from the log. Such voters alone can bring the rest.
fn votes_later(cluster: &Cluster, peer: NodeId) -> bool {
    let origin = cluster.origin(GroupId::DIRECTORY);
    let Origin::Group { generation, .. } = origin else { return false };
    let shown = (generation, cluster.views.load().positions.get(origin));
    joining::is_later_voter(&cluster.store, GroupId::DIRECTORY, shown, peer).unwrap_or(false)
}

fn check_trusted(view: &View, peer: NodeId) -> Result<(), Status> {
    require(!view.directory.is_distrusted(peer.0), "an operator has distrusted this node")
}

fn check_member(cluster: &Cluster, view: &View, peer: NodeId) -> Result<(), Status> {
    if membership(cluster, view, peer).member {
        return Ok(());
    }
    Err(Status::permission_denied(format!("{peer} is not a member of this cluster")))
}

fn check_itself(peer: NodeId, named: u64) -> Result<(), Status> {
    require(peer.0 == named, "a node speaks for itself alone")
}

/// One row of the table.
pub trait Row {
    /// False if a certificate is enough: an evicted node must hear that it was evicted.
    const MEMBERS_ONLY: bool = true;

    /// Refuses a message that this peer may not send.
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status>;
}

/// Holds a call against its row, and gives the node that the certificate names.
pub fn admit<T: Row>(cluster: &Cluster, request: &Request<T>) -> Result<NodeId, Status> {
    let peer = request.extensions().get::<PeerIdentity>().and_then(|i| i.node);
    let peer = peer.ok_or_else(|| Status::unauthenticated("only nodes come in here"))?;
    let view = cluster.views.load();
    check_trusted(&view, peer)?;
    if T::MEMBERS_ONLY {
        check_member(cluster, &view, peer)?;
    }
    request.get_ref().check(cluster, peer)?;
    Ok(peer)
}

/// Each of its messages passes [`gossip::admit`].
impl Row for Streaming<GossipRequest> {
    const MEMBERS_ONLY: bool = false;

    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        gossip::check_not_evicted(&cluster.views.load(), peer)
    }
}

/// Each of its messages has the next row.
impl Row for Streaming<RaftRequest> {
    const MEMBERS_ONLY: bool = false;

    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        if votes_later(cluster, peer) {
            Ok(())
        } else {
            check_member(cluster, &cluster.views.load(), peer)
        }
    }
}

impl Row for RaftRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        let (group, generation) = (GroupId(self.group), self.generation);
        let may = votes(cluster, peer, group)
            || group == GroupId::DIRECTORY && votes_later(cluster, peer);
        require(may, "only voters of a group speak in it")?;
        require(
            cluster.origin(group) == Origin::Group { group, generation },
            "the group is in another generation here",
        )?;
        require(forks::check(cluster, group).is_ok(), "the group has two histories")
    }
}

impl Row for ForwardRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        commands::check_speaker(cluster, peer, GroupId(self.group), &self.envelope)
    }
}

fn check_group_count(cluster: &Cluster, count: usize) -> Result<(), Status> {
    let known = cluster.views.load().directory.placements().count();
    require(count <= known + gossip::UNHEARD_OF, "it names more groups than there are")
}

impl Row for ReadIndexRequest {
    fn check(&self, cluster: &Cluster, _: NodeId) -> Result<(), Status> {
        check_group_count(cluster, self.groups.len())
    }
}

impl Row for TransferLeaderRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        // A voter of the directory has verified the operator who wants it.
        let may =
            votes(cluster, peer, GroupId(self.group)) || votes(cluster, peer, GroupId::DIRECTORY);
        require(may, "only voters say who leads a group")
    }
}

impl Row for AccountDigestsRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        pace(cluster, peer)
    }
}

/// Each step verifies the operator's order for its group.
impl Row for RecoverRequest {
    fn check(&self, cluster: &Cluster, peer: NodeId) -> Result<(), Status> {
        let conductor = RecoveryOrder::decode(self.order.clone()).unwrap_or_default().conductor;
        require(conductor == 0 || conductor == peer.0, "the order is for another node: ask again")?;
        check_group_count(cluster, self.groups.len())
    }
}

/// Each of its frames passes [`gossip::check_frame`].
impl Row for ComeBackRequest {
    const MEMBERS_ONLY: bool = false;

    fn check(&self, _: &Cluster, peer: NodeId) -> Result<(), Status> {
        check_itself(peer, self.node)?;
        require(self.frames.len() <= REJOIN_FRAMES_MAX, "it hands over too much at once")
    }
}

impl Row for IntroduceRequest {
    fn check(&self, _: &Cluster, peer: NodeId) -> Result<(), Status> {
        check_itself(peer, self.node)
    }
}

impl Row for RememberRequest {
    fn check(&self, _: &Cluster, peer: NodeId) -> Result<(), Status> {
        check_itself(peer, self.node)
    }
}

fn check_serves_others(cluster: &Cluster) -> Result<(), Status> {
    if cluster.votes_nowhere() {
        return Err(Status::failed_precondition("this node votes in nothing itself"));
    }
    Ok(())
}

/// The call then passes the clients' own door, which verifies the client's proof.
impl Row for CarryRequest {
    fn check(&self, cluster: &Cluster, _: NodeId) -> Result<(), Status> {
        // The console of a development cluster sets links and holds changes at every node.
        let is_about_node = |uri: &str| {
            uri.starts_with("/tidegate.cluster.v1.") || uri.ends_with("/GetReplicationStatus")
        };
        let call = self.call.as_ref().filter(|call| call.door() == Door::Grpc);
        if Cluster::development(&cluster.views.load())
            && call.is_some_and(|c| is_about_node(&c.uri))
        {
            return Ok(());
        }
        check_serves_others(cluster)
    }
}

/// The client's signature is verified before any key is derived.
impl Row for GrantRequest {
    fn check(&self, cluster: &Cluster, _: NodeId) -> Result<(), Status> {
        check_serves_others(cluster)
    }
}

/// Each block of an answer passes [`admits_block`].
impl Row for PullTrailRequest {
    fn check(&self, _: &Cluster, _: NodeId) -> Result<(), Status> {
        require(self.wanted.len() <= PULL_BLOCKS_MAX, "it wants too many blocks at once")
    }
}

/// True if this node takes a block of the audit trail from a peer.
pub fn admits_block(view: &View, from: NodeId, block: &Block) -> bool {
    let directory = &view.directory;
    // Such a voter has judged the block when it was new. Its node may have lost its place since.
    if directory.votes(from.0, GroupId::DIRECTORY) {
        return true;
    }
    // Notes of a delivery name the keys that auditors trust.
    let may_write =
        block.kind() != Kind::Delivery || directory.votes(block.node, GroupId::DIRECTORY);
    let cluster = Cluster::cluster_id(view);
    let mut keys = directory.signing_keys_of(block.node);
    may_write
        && !directory.is_distrusted(block.node)
        && (block.node == from.0 || keys.any(|key| block.is_signed_by(&key.public, &cluster)))
}
