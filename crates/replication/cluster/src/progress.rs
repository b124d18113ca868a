//! Detects the Raft groups in which this node is *stuck*: their voters advance, and it does not.
//!
//! Each voter announces its signed positions. A node that is behind one of them, and makes no
//! progress for ten seconds, refuses the group's requests. Nothing here waits for the store or the
//! gossip driver, because both hang with the disk.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::{GroupPosition, SignedProgress};
use tidegate_replica::{Clock, GroupId, NodeId, Origin};
use tidegate_service::{NotServing, View};

use crate::{cluster::Cluster, peers::Contact, rosters::has_leader};

/// How long a node may make no progress toward a signed position.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// The domain separation label for positions.
const PROGRESS_PURPOSE: &str = "tidegate progress v1";

/// A generation of a Raft group, and a position in it.
type Position = (Origin, u64);

/// The state of one Raft group at one moment. Times are monotonic.
#[derive(Clone, Copy, Debug, Default)]
struct Observation {
    reached: Option<Position>,
    /// The lowest position beyond `reached` that a voter of the group has signed. A voter's last
    /// announcement counts until that voter is silent, so that a brief outage resets nothing.
    signed: Option<Position>,
    /// True if none of the voters that are ahead answers now. This node may be cut off.
    is_interrupted: bool,
    /// When a leader last confirmed that this node was current. That refutes any earlier claim.
    confirmed_at: Option<Duration>,
    /// When a part of a transfer last arrived.
    received_at: Option<Duration>,
    has_disk_fault: bool,
}

/// This node's lag in one Raft group.
#[derive(Clone, Copy, Debug)]
struct Lag {
    /// When the node fell behind, or last made progress.
    since: Duration,
    reached: Option<Position>,
    target: Position,
    is_stuck: bool,
}

impl Lag {
    /// Returns the lag after an observation, or `None` if the node is not behind.
    fn after(previous: Option<Self>, seen: &Observation, now: Duration) -> Option<Self> {
        let since = match previous {
            Some(lag) if lag.is_stuck && !lag.is_resolved(seen) => return previous,
            Some(lag) if !lag.is_stuck && seen.reached <= lag.reached => lag.since,
            _ => now,
        };
        // Data that cannot be stored is no progress.
        let received_at = if seen.has_disk_fault { None } else { seen.received_at };
        let since = since.max(seen.confirmed_at.max(received_at).unwrap_or_default());
        let is_stuck = !seen.is_interrupted && now >= since + STUCK_AFTER;
        Some(Self { since, reached: seen.reached, target: seen.signed?, is_stuck })
    }

    /// Returns true if a stuck node may serve again. Partial progress is not enough, or it would
    /// alternate between refusing a deleted key and accepting it.
    fn is_resolved(&self, seen: &Observation) -> bool {
        // A node whose disk is to blame would not advance with an answering voter either.
        let is_cut_off = seen.signed.is_none() && !seen.has_disk_fault;
        seen.reached >= Some(self.target) || seen.confirmed_at > Some(self.since) || is_cut_off
    }
}

/// The Raft groups in which this node is behind.
#[derive(Debug, Default)]
pub struct Lags(BTreeMap<GroupId, Lag>);

impl Lags {
    /// Returns true if this node is not behind, so that time alone changes nothing.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Compares this node with the voters' announcements, and publishes the groups in which it is
    /// stuck. Returns true if those have changed.
    pub fn update(&mut self, cluster: &Cluster) -> bool {
        // A propagation delay holds back changes that this node has received.
        let mut reached = cluster.propagation_delay.last_queued_positions();
        let view = cluster.views.load();
        reached.join(&view.positions);
        let (signed, answering) = signed_positions(cluster, &view, &reached);
        let groups: BTreeSet<GroupId> = signed.keys().chain(self.0.keys()).copied().collect();
        let has_disk_fault = !groups.is_empty() && disk_fault(cluster).is_some();
        let (freshness, now) = (cluster.gossip.freshness.load(), cluster.platform.monotonic());
        for group in groups {
            let appended_at = cluster.group(group).and_then(|handle| handle.received_at());
            let appended_at = appended_at.map(|at| now.saturating_sub(at.elapsed()));
            let seen = Observation {
                reached: reached.latest_of_group(group),
                signed: signed.get(&group).copied(),
                is_interrupted: !answering.contains(&group),
                confirmed_at: freshness.get(&group).copied(),
                received_at: cluster.gossip.advanced_at(group).max(appended_at),
                has_disk_fault,
            };
            if let Some(lag) = Lag::after(self.0.remove(&group), &seen, now) {
                self.0.insert(group, lag);
            }
        }
        let stuck = self.0.iter().filter(|(_, lag)| lag.is_stuck).map(|(group, _)| *group);
        cluster.serving.set_stuck(stuck.collect())
    }
}

/// Returns the fault of this node's disk that can keep it from advancing, if there is one.
pub(crate) fn disk_fault(cluster: &Cluster) -> Option<NotServing> {
    if cluster.disk_stall().is_some() {
        return Some(NotServing::DiskStalled);
    }
    cluster.store.engine().is_nearly_full().then_some(NotServing::DiskFull)
}

fn signed_bytes(positions: &[GroupPosition]) -> Vec<u8> {
    positions.iter().flat_map(prost::Message::encode_length_delimited_to_vec).collect()
}

/// Returns the positions beyond `reached` in the Raft groups in which `node` is a trusted voter.
fn claims_ahead(
    view: &View,
    node: u64,
    positions: &[GroupPosition],
    reached: &Clock,
) -> BTreeMap<GroupId, Position> {
    let claim = |&GroupPosition { group, generation, index }: &GroupPosition| {
        let group = GroupId(group);
        let position = (Origin::Group { group, generation }, index);
        let is_ahead = Some(position) > reached.latest_of_group(group);
        (is_ahead && view.directory.is_trusted_voter(node, group)).then_some((group, position))
    };
    positions.iter().filter_map(claim).collect()
}

/// Returns true if a voter answers, or has failed to do so too briefly to be silent. Without a link
/// that this node keeps open, it might never become silent.
fn is_in_contact(voter: &Contact) -> bool {
    voter.is_answering || (voter.is_linked && !voter.is_silent())
}

/// Returns [`Observation::signed`] for each Raft group that has one, and the groups in which an
/// answering voter is ahead.
fn signed_positions(
    cluster: &Cluster,
    view: &View,
    reached: &Clock,
) -> (BTreeMap<GroupId, Position>, BTreeSet<GroupId>) {
    let voters: BTreeSet<u64> = view.directory.placements().flat_map(Placement::members).collect();
    let (mut lowest, mut answering) = (BTreeMap::new(), BTreeSet::new());
    for voter in voters {
        let contact = cluster.peers.contact(NodeId(voter));
        let Some(SignedProgress { positions, key, signature }) = &contact.announcement.progress
        else {
            continue;
        };
        let claims = claims_ahead(view, voter, positions, reached);
        let is_signed = || {
            let bytes = signed_bytes(positions);
            cluster.attestation.verify_bytes(voter, key, PROGRESS_PURPOSE, &bytes, signature)
        };
        if is_in_contact(&contact) && !claims.is_empty() && is_signed() {
            if contact.is_answering {
                answering.extend(claims.keys().copied());
            }
            for (group, position) in claims {
                let known = lowest.entry(group).or_insert(position);
                *known = position.min(*known);
            }
        }
    }
    (lowest, answering)
}

/// Announces this node's positions in the Raft groups in which it votes, if they have changed.
///
/// A group without a leader is left out, because even a healthy voter cannot catch up in it.
pub fn announce(cluster: &Cluster) {
    let view = cluster.views.load();
    let mut positions = Vec::new();
    for placement in view.directory.placements() {
        let group = GroupId(placement.group);
        if cluster.group(group).is_none() {
            continue;
        }
        let index = view.positions.get(view.origin(group));
        if index > 0 && has_leader(cluster, group) {
            let generation = placement.generation();
            positions.push(GroupPosition { group: group.0, generation, index });
        }
    }
    let own = cluster.peers.announcement();
    let announced = own.progress.as_ref().map_or_default(|signed| signed.positions.as_slice());
    if positions != announced {
        let signed = cluster.attestation.sign_bytes(PROGRESS_PURPOSE, &signed_bytes(&positions));
        let progress =
            signed.map_or_default(|(key, signature)| SignedProgress { positions, key, signature });
        cluster.peers.announce(|own| own.progress = Some(progress));
    }
}

#[cfg(test)]
mod tests;
