//! Signs, exchanges and verifies rosters, from which a node that is behind learns the directory's
//! current voters. See `docs/adr/0042-give-each-raft-log-its-own-id.md`.

pub(crate) mod stored;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::{PUBLIC_KEY_BYTES, RECOVERY_PURPOSE, verify_signature};
use tidegate_base::Timeout;
use tidegate_model::record::{Node, Placement, Roster, SignedRoster};
use tidegate_proto::{
    membership::v1::RecoveryPlan,
    peer::v1::{ExchangeRostersRequest, ExchangeRostersResponse, GroupPosition},
};
use tidegate_replica::{GroupId, NodeId, RegionName};
use tidegate_service::View;

use crate::{
    cluster::Cluster,
    peers::{PeerAddress, PeerClient},
    views::DirectoryVersion,
};

/// The most rosters in one message.
pub(crate) const ROSTERS_MAX: usize = 32;
/// The timeout of a peer request.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(2);
/// A Raft group has a leader if one has confirmed this node's state this recently.
pub const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The domain separation label for rosters.
const ROSTER_PURPOSE: &str = "tidegate roster v1";

fn roster_bytes(signed: &SignedRoster) -> Vec<u8> {
    [&signed.generation.to_be_bytes()[..], &signed.position.to_be_bytes(), &signed.roster].concat()
}

/// Returns true if the directory's last signed roster describes its current members.
pub fn is_recorded(view: &View) -> bool {
    let last = view.directory.signed_rosters().next_back();
    last.and_then(|last| Roster::decode(last.roster.clone()).ok()) == view.directory.roster()
}

/// Signs the current roster. Returns `None` if this node's key is not registered yet.
pub fn sign(cluster: &Cluster) -> Option<SignedRoster> {
    let (view, (generation, position)) = cluster.views.load_with_version();
    let mut signed = SignedRoster {
        generation,
        position,
        roster: view.directory.roster()?.encode_to_vec().into(),
        signer: cluster.me.0,
        key: Bytes::copy_from_slice(&cluster.attestation.key().public()),
        ..SignedRoster::default()
    };
    (_, signed.signature) =
        cluster.attestation.sign_bytes(ROSTER_PURPOSE, &roster_bytes(&signed))?;
    if view.directory.signed_rosters().next_back().is_none_or(|last| last.generation < generation)
        && let Some(recovery) = cluster.recoveries.row(GroupId::DIRECTORY)
    {
        (signed.plan, signed.plan_signature) = (recovery.plan, recovery.plan_signature);
    }
    Some(signed)
}

/// The state against which a roster is verified.
struct Verifier<'a> {
    view: &'a View,
    version: DirectoryVersion,
    recovery_key: Option<[u8; PUBLIC_KEY_BYTES]>,
    /// True if the voters in `view` have just confirmed a quorum.
    has_quorum: bool,
}

impl Verifier<'_> {
    /// Returns the roster if it is newer than the view, and its signer may name the next voters.
    fn verify(&self, from: NodeId, signed: &SignedRoster) -> Option<Roster> {
        let directory = &self.view.directory;
        let is_voter = directory.is_trusted_voter(signed.signer, GroupId::DIRECTORY)
            && directory.signing_keys_of(signed.signer).any(|key| key.public == signed.key);
        let message = [self.view.cluster_id().as_bytes(), &roster_bytes(signed)];
        let is_valid = signed.version() > self.version
            && (is_voter || self.is_planned(from, signed))
            && verify_signature(&signed.key, ROSTER_PURPOSE, &message, &signed.signature);
        let roster = is_valid.then(|| Roster::decode(signed.roster.clone()))?.ok()?;
        (roster.placement.generation() == signed.generation).then_some(roster)
    }

    /// Returns true if an operator has allowed the signer to start the roster's generation.
    fn is_planned(&self, from: NodeId, signed: &SignedRoster) -> bool {
        let is_signed = |key: [u8; PUBLIC_KEY_BYTES]| {
            verify_signature(&key, RECOVERY_PURPOSE, &[&signed.plan], &signed.plan_signature)
        };
        if signed.generation <= self.version.0 || !self.recovery_key.is_some_and(is_signed) {
            return false;
        }
        let Ok(plan) = RecoveryPlan::decode(signed.plan.clone()) else { return false };
        let directory = &self.view.directory;
        let mut revoked =
            directory.revoked_nodes().flat_map(|node| directory.signing_keys_of(node));
        plan.cluster_id == self.view.cluster_id()
            && !revoked.any(|key| key.public == signed.key)
            // A plan may never have been executed, so only its voters can end a working directory.
            && (!self.has_quorum || plan.voters.contains(&from.0))
            && plan.groups.iter().any(|group| {
                (group.group, group.generation) == (GroupId::DIRECTORY.0, signed.generation - 1)
                    && group.seed_keys.contains(&signed.key)
            })
    }
}

/// Verifies rosters in order, each against the voters that the previous ones have established.
fn accept(cluster: &Cluster, from: NodeId, rosters: &[Bytes]) {
    let has_quorum = has_leader(cluster, GroupId::DIRECTORY);
    for encoded in rosters.iter().take(ROSTERS_MAX) {
        let Ok(signed) = SignedRoster::decode(encoded.clone()) else { return };
        let (view, version) = cluster.views.load_with_version();
        let is_recovered = signed.generation > version.0;
        if view.directory.cluster().is_none()
            || is_recovered && cluster.attestation.is_bootstrap_peer(from)
        {
            accept_unverified(cluster, from, &signed);
            continue;
        }
        let verifier =
            Verifier { view: &view, version, recovery_key: cluster.recovery_key, has_quorum };
        if let Some(roster) = verifier.verify(from, &signed) {
            let Placement { voters, .. } = &roster.placement;
            tracing::info!(%from, ?voters, "learned the directory's voters from a signed roster");
            stored::save(&cluster.store, &cluster.views, &signed);
            cluster.views.overlay(signed.version(), roster);
        } else if is_recovered {
            cluster.attestation.report_unknown_signer(from, signed.signer);
        }
    }
}

/// Takes a roster from a configured peer, while this node trusts it for the whole directory anyway.
/// That peer may be unable to send the directory itself, because it is not a voter.
fn accept_unverified(cluster: &Cluster, from: NodeId, signed: &SignedRoster) {
    if cluster.attestation.is_bootstrap_peer(from)
        && let Ok(roster) = Roster::decode(signed.roster.clone())
    {
        let members: Vec<u64> = roster.placement.members().collect();
        stored::save(&cluster.store, &cluster.views, signed);
        cluster.views.overlay(signed.version(), roster);
        let view = cluster.views.load();
        let is_voter = |node: &u64| view.directory.is_trusted_voter(*node, GroupId::DIRECTORY);
        cluster.attestation.trust_bootstrap_peers(members.into_iter().filter(is_voter));
    }
}

/// Returns the version up to which this node knows the voters, or `None` without a directory.
fn known(cluster: &Cluster) -> Option<GroupPosition> {
    let (view, (generation, index)) = cluster.views.load_with_version();
    view.directory.cluster().map(|_| GroupPosition { group: 0, generation, index })
}

/// Returns the oldest rosters that a peer lacks, or the newest if it has no directory.
fn rosters_after(cluster: &Cluster, known: Option<GroupPosition>) -> Vec<Bytes> {
    let view = cluster.views.load();
    let mut rosters = view.directory.signed_rosters();
    let Some(known) = known else {
        return rosters.next_back().map(|last| last.encode_to_vec().into()).into_iter().collect();
    };
    let newer = rosters.filter(|roster| roster.version() > (known.generation, known.index));
    newer.take(ROSTERS_MAX).map(|roster| roster.encode_to_vec().into()).collect()
}

/// Returns true if a leader of the group has recently confirmed this node's state.
pub fn has_leader(cluster: &Cluster, group: GroupId) -> bool {
    let staleness = cluster.gossip.staleness(cluster.platform.monotonic(), &[group]);
    staleness.is_some_and(|staleness| staleness < LEADER_TIMEOUT)
}

/// Returns the version of the latest roster that this node can send.
fn latest(cluster: &Cluster) -> DirectoryVersion {
    cluster
        .views
        .load()
        .directory
        .signed_rosters()
        .next_back()
        .map_or_default(SignedRoster::version)
}

/// Announces the latest roster that this node can send.
pub fn announce(cluster: &Cluster) {
    let (generation, index) = latest(cluster);
    cluster.peers.announce(|own| own.rosters = Some(GroupPosition { group: 0, generation, index }));
}

/// Returns the answering nodes that announce a roster that this node lacks.
///
/// For a voter of the directory, it adds those that lack one: they may not know its address.
pub fn peers_out_of_step(cluster: &Cluster) -> Vec<NodeId> {
    let known = known(cluster).map_or_default(|at| (at.generation, at.index));
    let (latest, is_voter) = (latest(cluster), cluster.group(GroupId::DIRECTORY).is_some());
    let is_out_of_step = |at: GroupPosition| {
        let announced = (at.generation, at.index);
        announced > known || (is_voter && announced < latest)
    };
    let mut peers = cluster.peers.answering();
    peers.retain(|(_, contact)| contact.announcement.rosters.is_some_and(is_out_of_step));
    peers.into_iter().map(|(node, _)| node).collect()
}

/// Handles a peer's rosters, and returns those that it lacks.
pub fn handle(
    cluster: &Cluster,
    from: NodeId,
    request: &ExchangeRostersRequest,
) -> ExchangeRostersResponse {
    accept(cluster, from, &request.rosters);
    ExchangeRostersResponse {
        known: known(cluster),
        rosters: rosters_after(cluster, request.known),
    }
}

/// Sends rosters to a peer, together with the version that this node knows.
async fn send(
    cluster: &Cluster,
    peer: NodeId,
    rosters: Vec<Bytes>,
) -> Option<ExchangeRostersResponse> {
    let request = ExchangeRostersRequest { known: known(cluster), rosters };
    let call = |mut client: PeerClient| async move { client.exchange_rosters(request).await };
    cluster.peers.call(peer, RESPONSE_TIMEOUT.get(), call).await.ok()
}

/// Fetches the rosters that this node lacks from a peer, and sends those that the peer lacks.
pub async fn exchange(cluster: &Cluster, peer: NodeId) {
    let Some(response) = send(cluster, peer, Vec::new()).await else { return };
    accept(cluster, peer, &response.rosters);
    let missing = rosters_after(cluster, response.known);
    if !missing.is_empty() {
        let _retried_by_next_exchange = send(cluster, peer, missing).await;
    }
}

/// Returns true if a peer claims to know a later directory. It responds even if that directory does
/// not list this node.
pub async fn is_peer_ahead(cluster: &Cluster, peer: NodeId) -> bool {
    let version = |known: Option<GroupPosition>| known.map(|at| (at.generation, at.index));
    let response = send(cluster, peer, Vec::new()).await;
    response.is_some_and(|response| version(response.known) > version(known(cluster)))
}

/// Sends rosters to an evicted node. If a recovery evicted a majority of the old voters, they would
/// otherwise continue on their own unless they contact a current member.
pub async fn notify_evicted(cluster: &Cluster, node: &Node) {
    let notify = async {
        let address = PeerAddress {
            region: RegionName::new(&node.region).ok()?,
            address: node.peer_address.clone(),
        };
        let mut client = cluster.peers.connect(NodeId(node.id), &address).await?;
        let mut request = ExchangeRostersRequest { known: known(cluster), ..Default::default() };
        let response = client.exchange_rosters(request.clone()).await.ok()?;
        request.rosters = rosters_after(cluster, response.into_inner().known);
        client.exchange_rosters(request).await.ok()
    };
    let _retried_later = tokio::time::timeout(RESPONSE_TIMEOUT.get(), notify).await;
}

#[cfg(test)]
mod tests;
