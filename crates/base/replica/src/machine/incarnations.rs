//! Bounds the number of node-local origins: a clock keeps only the latest few incarnations per
//! node.
//!
//! Incarnation numbers increase, and keeping the greatest few is a lattice join, so all nodes agree
//! without coordination.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::{Alarm, Replica};
use crate::{Clock, Dot, Frame, INCARNATIONS_MAX, NodeId, Origin, catch_up::PullRequest};

/// The minimum interval at which a node's new incarnations may displace old ones.
const DISPLACE_INTERVAL: Duration = Duration::from_mins(1);

/// The incarnations of one node of which the store may have records.
#[derive(Debug, Default)]
pub(super) struct Incarnations {
    origins: BTreeSet<Origin>,
    displaced: Option<Duration>,
}

/// Returns the incarnations in a trimmed clock, by node.
pub(super) fn from_clock(clock: &Clock) -> BTreeMap<NodeId, Incarnations> {
    let mut all: BTreeMap<NodeId, Incarnations> = BTreeMap::new();
    for (node, origin) in clock.iter().filter_map(|(origin, _)| Some((origin.node()?, origin))) {
        all.entry(node).or_default().origins.insert(origin);
    }
    all
}

impl Replica {
    /// Returns false for a displaced or retired incarnation, whose records the driver should drop.
    pub fn tracks(&self, origin: Origin) -> bool {
        let is_tracked = |node| {
            self.incarnations.get(&node).is_some_and(|tracked| tracked.origins.contains(&origin))
        };
        self.own_origin == Some(origin) || origin.node().is_none_or(is_tracked)
    }

    /// Drops all incarnations of the nodes for which `is_retired` returns true.
    pub fn retire(&mut self, is_retired: impl Fn(NodeId) -> bool) {
        let nodes: Vec<NodeId> =
            self.incarnations.keys().copied().filter(|node| is_retired(*node)).collect();
        for node in nodes {
            for origin in self.incarnations.remove(&node).unwrap_or_default().origins {
                self.untrack(origin);
            }
        }
    }

    /// Returns true if the origin is tracked or could be added now.
    pub(super) fn can_track(&self, origin: Origin) -> bool {
        let Some(tracked) = origin.node().and_then(|node| self.incarnations.get(&node)) else {
            return true;
        };
        let is_due = tracked.displaced.is_none_or(|at| self.now >= at + DISPLACE_INTERVAL);
        tracked.origins.contains(&origin)
            || tracked.origins.len() < INCARNATIONS_MAX
            || (is_due && tracked.origins.first() < Some(&origin))
    }

    /// Starts tracking an origin, displacing its node's oldest incarnation if necessary.
    pub(super) fn track(&mut self, origin: Origin) {
        let Some(node) = origin.node() else { return };
        let tracked = self.incarnations.entry(node).or_default();
        tracked.origins.insert(origin);
        // Keep this node's current incarnation until the driver has started a later one.
        let oldest =
            tracked.origins.iter().copied().find(|oldest| self.own_origin != Some(*oldest));
        if let Some(oldest) = oldest.filter(|_| tracked.origins.len() > INCARNATIONS_MAX) {
            tracked.origins.remove(&oldest);
            tracked.displaced = Some(self.now);
            self.untrack(oldest);
        }
    }

    fn untrack(&mut self, origin: Origin) {
        self.rewind(origin, 0);
        self.published.retain(|other| other != origin);
        self.reports.invalidate();
        self.takeovers.remove(&origin);
        self.relayed.retain(|(other, _), _| *other != origin);
    }

    /// Returns the latest incarnation of this node that it has seen, or that a trusted peer has
    /// reported.
    pub fn latest_incarnation(&self) -> u32 {
        let reported = self.peers.iter().flat_map(|(peer, state)| {
            let all = state.published.iter().chain(state.ahead.iter());
            all.filter(|(origin, _)| self.trusts(*peer, *origin))
        });
        let own = self.merged.iter().chain(reported).filter_map(|(origin, _)| match origin {
            Origin::Node { node, incarnation } if node == self.config.me => Some(incarnation),
            _ => None,
        });
        own.max().unwrap_or_default()
    }

    /// Abandons the current incarnation if a peer has writes that the store has lost, or has
    /// superseded it. An untrusted peer must prove that by sending such a write.
    pub(super) fn detect_lost_writes_in_clock(&mut self, from: NodeId, clock: &Clock) {
        let Some(origin) = self.own_origin else { return };
        let (sequence, after) = (clock.get(origin), self.merged.get(origin));
        if self.trusts(from, origin) && (sequence > after || clock.supersedes(origin)) {
            self.abandon_incarnation(from, Dot { origin, sequence });
        } else if sequence > after {
            self.send_pull_request(PullRequest { to: from, origin, after, base: after, nonce: 0 });
        }
    }

    /// Checks a page for writes that this node has lost. The driver has verified their signatures.
    pub(super) fn detect_lost_writes_in_page(&mut self, from: NodeId, frame: &Frame) {
        if self.own_origin == Some(frame.origin)
            && let Some(lost) = frame.records.iter().find(|record| !self.merged.covers(record.dot))
        {
            self.abandon_incarnation(from, lost.dot);
        }
    }

    fn abandon_incarnation(&mut self, from: NodeId, dot: Dot) {
        self.own_origin = None;
        self.alarm(Alarm::LostWrite { from, dot });
    }
}
