//! The requests and responses that a digest carries (ADR 55).
//!
//! A read replica hears from no other read replica, so the directory's voters report all members'
//! positions to it. Every member has a node-local origin, so a clock grows with the cluster.
//! Two nodes that have the same node-local positions therefore exchange only their hash.

use core::time::Duration;

use crate::{Clock, GroupId, NodeId, Origin, sha256};

/// A report lists at most this many node-local positions.
const LOCAL_DIFFERENCES_MAX: usize = 8;

/// The hash of the node-local positions in a clock.
pub type LocalHash = [u8; 16];

/// The requests and responses in a digest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Exchange {
    /// True if the receiver should respond with its own digest.
    pub wants_reply: bool,
    /// A request for the current positions of Raft groups. The response waits for them.
    pub probe: Option<Probe>,
    /// The response to the receiver's probe.
    pub echo: Option<Echo>,
    /// The hash of the sender's node-local positions, if it has published all that it has merged.
    pub local_hash: Option<LocalHash>,
    /// True if the digest omits those positions, because the receiver last sent the same hash.
    pub is_abbreviated: bool,
    /// Asks for reports, unless they still have this version. 0 is never a version.
    pub wants_reports_after: Option<u64>,
    /// The version of `reports`, if the digest has them.
    pub reports_version: Option<u64>,
    /// The other members, as a voter of the directory knows them.
    pub reports: Vec<PeerReport>,
}

/// A request for the current positions of Raft groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Echoed in the response.
    pub nonce: u64,
    /// Groups in which the receiver votes.
    pub groups: Vec<GroupId>,
}

/// The response to a probe: positions that a quorum confirmed after the probe arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Echo {
    /// The nonce of the probe.
    pub nonce: u64,
    /// The position of each group that could be confirmed.
    pub positions: Vec<(Origin, u64)>,
    /// The time from the arrival of the probe to the start of the confirmation. It only affects
    /// when the next probe is sent.
    pub queued: Duration,
}

/// The state of one member, relative to the published positions of the digest that contains it.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerReport {
    /// The member.
    pub node: NodeId,
    /// True if the member's gossip reaches the voter.
    pub is_heard: bool,
    /// The member's published positions that are lower than the digest's. They can be 0.
    pub behind: Vec<(Origin, u64)>,
    /// True if the report states nothing about node-local origins, because too many are behind.
    pub omits_local: bool,
}

impl PeerReport {
    /// Describes a member that has `published`, for a digest that has `base`.
    pub(crate) fn new(node: NodeId, is_heard: bool, published: &Clock, base: &Clock) -> Self {
        let compared = if local_positions(published).eq(local_positions(base)) {
            base.group_positions().len()
        } else {
            usize::MAX
        };
        let lower = base.iter().take(compared).filter(|(origin, at)| published.get(*origin) < *at);
        let mut behind: Vec<_> = lower.map(|(origin, _)| (origin, published.get(origin))).collect();
        let local = behind.iter().filter(|(origin, _)| origin.node().is_some()).count();
        let omits_local = local > LOCAL_DIFFERENCES_MAX;
        if omits_local {
            behind.retain(|(origin, _)| origin.node().is_none());
        }
        Self { node, is_heard, behind, omits_local }
    }

    /// Returns a position of `origin` that the member has published.
    pub(crate) fn position(&self, origin: Origin, base: &Clock) -> u64 {
        if self.omits_local && origin.node().is_some() {
            return 0;
        }
        let lower = self.behind.iter().find(|(other, _)| *other == origin);
        lower.map_or_else(|| base.get(origin), |(_, position)| *position)
    }
}

/// Returns the node-local positions of a clock.
pub(crate) fn local_positions(clock: &Clock) -> impl Iterator<Item = (Origin, u64)> {
    clock.iter().filter(|(origin, _)| origin.node().is_some())
}

/// Hashes the node-local positions. Returns `None` unless both clocks have the same ones.
pub(crate) fn local_hash(merged: &Clock, published: &Clock) -> Option<LocalHash> {
    if !local_positions(merged).eq(local_positions(published)) {
        return None;
    }
    let mut bytes = Vec::new();
    for (origin, position) in local_positions(merged) {
        bytes.extend_from_slice(&origin.to_bytes());
        bytes.extend_from_slice(&position.to_be_bytes());
    }
    sha256(&bytes).first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::GroupId;

    fn origin(number: u32) -> Origin {
        if number < 3 {
            return Origin::Group { group: GroupId(number), generation: 0 };
        }
        Origin::Node { node: NodeId(number.into()), incarnation: 1 }
    }

    fn clock() -> impl Strategy<Value = Clock> {
        let positions = proptest::collection::vec(0..3u64, 30);
        positions.prop_map(|positions| (0..).map(origin).zip(positions).collect())
    }

    proptest! {
        #[test]
        fn a_report_never_overstates_a_position(published in clock(), base in clock()) {
            let report = PeerReport::new(NodeId(1), true, &published, &base);
            for origin in (0..30).map(origin) {
                let is_omitted = report.omits_local && origin.node().is_some();
                let common = published.get(origin).min(base.get(origin));
                let expected = if is_omitted { 0 } else { common };
                prop_assert_eq!(report.position(origin, &base), expected);
            }
        }
    }
}
