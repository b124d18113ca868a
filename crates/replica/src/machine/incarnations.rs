//! Bounds the origins of nodes: a clock holds the latest few incarnations of each.
//!
//! "The greatest few" is a join, so all nodes come to the same ones without asking anybody. A node
//! numbers its incarnations upwards.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::{Alarm, Lane, Replica};
use crate::{Clock, Dot, Frame, INCARNATIONS_MAX, Message, NodeId, Origin};

/// One node's successors displace an older incarnation no more often than this.
const DISPLACE_EVERY: Duration = Duration::from_mins(1);

/// The incarnations of one node of which the store may have records.
#[derive(Debug, Default)]
pub(super) struct Incarnations {
    kept: BTreeSet<Origin>,
    displaced: Option<Duration>,
}

/// The incarnations that a trimmed clock holds, by node.
pub(super) fn of_clock(clock: &Clock) -> BTreeMap<NodeId, Incarnations> {
    let mut all: BTreeMap<NodeId, Incarnations> = BTreeMap::new();
    for (node, origin) in clock.iter().filter_map(|(origin, _)| Some((origin.node()?, origin))) {
        all.entry(node).or_default().kept.insert(origin);
    }
    all
}

impl Replica {
    /// False for an incarnation that was displaced or retired. The driver drops its records.
    pub fn keeps(&self, origin: Origin) -> bool {
        let has = |node| self.incarnations.get(&node).is_some_and(|of| of.kept.contains(&origin));
        self.own_node == Some(origin) || origin.node().is_none_or(has)
    }

    /// Forgets all incarnations of the nodes that are `gone`.
    pub fn retire(&mut self, gone: impl Fn(NodeId) -> bool) {
        let nodes: Vec<NodeId> =
            self.incarnations.keys().copied().filter(|node| gone(*node)).collect();
        for node in nodes {
            for origin in self.incarnations.remove(&node).unwrap_or_default().kept {
                self.forget(origin);
            }
        }
    }

    /// True if the clock has a place for the origin now.
    pub(super) fn has_place_for(&self, origin: Origin) -> bool {
        let Some(of) = origin.node().and_then(|node| self.incarnations.get(&node)) else {
            return true;
        };
        let is_due = of.displaced.is_none_or(|at| self.now >= at + DISPLACE_EVERY);
        of.kept.contains(&origin)
            || of.kept.len() < INCARNATIONS_MAX
            || (is_due && of.kept.first() < Some(&origin))
    }

    /// Gives an origin its place, if need be that of its node's oldest incarnation.
    pub(super) fn place(&mut self, origin: Origin) {
        let Some(node) = origin.node() else { return };
        let of = self.incarnations.entry(node).or_default();
        of.kept.insert(origin);
        // The own writing stays until the driver has taken a later incarnation.
        let oldest = of.kept.iter().copied().find(|oldest| self.own_node != Some(*oldest));
        if let Some(oldest) = oldest.filter(|_| of.kept.len() > INCARNATIONS_MAX) {
            of.kept.remove(&oldest);
            of.displaced = Some(self.now);
            self.forget(oldest);
        }
    }

    fn forget(&mut self, origin: Origin) {
        self.lost(origin, 0);
        self.published.retain(|other| other != origin);
        self.hearsay.retain(|(other, _), _| *other != origin);
    }

    /// The latest incarnation of this node that it has seen, or that a believed peer has named.
    pub fn latest_incarnation(&self) -> u32 {
        let named = self.peers.iter().flat_map(|(peer, state)| {
            let all = state.published.iter().chain(state.ahead.iter());
            all.filter(|(origin, _)| self.believes(*peer, *origin))
        });
        let own = self.merged.iter().chain(named).filter_map(|(origin, _)| match origin {
            Origin::Node { node, incarnation } if node == self.config.me => Some(incarnation),
            _ => None,
        });
        own.max().unwrap_or_default()
    }

    /// Gives up the own incarnation if a peer has writes of it that the store has lost, or has no place
    /// for it. A peer that is not believed must show such a write.
    pub(super) fn look_for_forgotten(&mut self, from: NodeId, clock: &Clock) {
        let Some(origin) = self.own_node else { return };
        let (sequence, after) = (clock.get(origin), self.merged.get(origin));
        if self.believes(from, origin) && (sequence > after || clock.supersedes(origin)) {
            self.give_up(from, Dot { origin, sequence });
        } else if sequence > after {
            self.send(from, Lane::Urgent, Message::Pull { origin, after, base: after, nonce: 0 });
        }
    }

    /// Looks for a lost write of this node in a page. The driver has verified its signatures.
    pub(super) fn look_at_own(&mut self, from: NodeId, frame: &Frame) {
        if self.own_node == Some(frame.origin)
            && let Some(lost) = frame.records.iter().find(|record| !self.merged.covers(record.dot))
        {
            self.give_up(from, lost.dot);
        }
    }

    fn give_up(&mut self, from: NodeId, dot: Dot) {
        self.own_node = None;
        self.alarm(Alarm::Forgotten { from, dot });
    }
}
