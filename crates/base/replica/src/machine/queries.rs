//! Read-only queries of the state machine.

use core::time::Duration;

use super::{Member, Replica, ReplicaCounters};
use crate::{Clock, Coverage, CoverageScope, GroupId, NodeId, coverage::coverage};

impl Replica {
    /// Returns the positions merged on this node, durable or not.
    pub fn merged_clock(&self) -> &Clock {
        &self.merged
    }

    /// Returns the positions published on this node.
    pub fn published_clock(&self) -> &Clock {
        &self.published
    }

    /// Returns true if this node votes in the group, whose state then follows its log and not
    /// gossip.
    pub fn votes_in(&self, group: GroupId) -> bool {
        self.own_groups.contains(&group)
    }

    /// Returns the monotonic time at which the published view of `group` was last known to be
    /// current.
    pub fn fresh_since(&self, group: GroupId) -> Option<Duration> {
        self.staleness.fresh_since(group)
    }

    /// Returns the highest staleness bound among `groups`, or `None` if one has no bound yet.
    pub fn staleness(&self, now: Duration, groups: &[GroupId]) -> Option<Duration> {
        let ages = groups.iter().map(|g| self.fresh_since(*g).map(|t| now.saturating_sub(t)));
        ages.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Returns the positions that a peer last reported as published.
    pub fn peer_clock(&self, node: NodeId) -> Option<&Clock> {
        self.peers.get(&node).map(|p| &p.published)
    }

    /// Returns true if the failure detector considers a node alive.
    pub fn is_alive(&self, node: NodeId) -> bool {
        node == self.config.me || self.liveness.is_alive(node)
    }

    /// Returns the smallest recent round-trip time to a peer, or to its region if the peer has not
    /// been measured.
    pub fn rtt(&self, node: NodeId) -> Option<Duration> {
        let measured = self.peers.get(&node).and_then(|p| p.round_trips.min());
        let region = self.members.get(node).map(|m| &m.region);
        // Large clusters do not ping every peer, but peers in one region are about equally far.
        measured.or_else(|| self.region_round_trips.get(region?)?.min())
    }

    /// Returns when a peer's last message arrived.
    pub fn last_seen(&self, node: NodeId) -> Option<Duration> {
        self.peers.get(&node).and_then(|p| p.last_seen)
    }

    /// Returns the digests of the published view.
    pub fn digests(&self) -> impl Iterator<Item = (GroupId, [u8; 32])> + '_ {
        self.digests.iter().map(|(g, d)| (*g, *d))
    }

    /// Returns all members, including this node.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// Returns the event counts since startup.
    pub fn counters(&self) -> ReplicaCounters {
        self.counters
    }

    /// Returns the positions that every member is known to have published. Tombstones up to them
    /// can be collected.
    ///
    /// Empty until every member has reported its positions.
    pub fn stable_clock(&self) -> Clock {
        let clock_of = |member: &NodeId| {
            if *member == self.config.me { Some(&self.published) } else { self.peer_clock(*member) }
        };
        let Some(clocks) = self.members.nodes().iter().map(clock_of).collect::<Option<Vec<_>>>()
        else {
            return Clock::default();
        };
        let min_position = |origin| clocks.iter().map(|clock| clock.get(origin)).min().unwrap_or(0);
        let origins = clocks.first().into_iter().flat_map(|clock| clock.iter());
        origins.map(|(origin, _)| (origin, min_position(origin))).filter(|(_, n)| *n > 0).collect()
    }

    /// Returns which nodes of `scope` are known to have published `positions`.
    pub fn coverage(&self, positions: &Clock, scope: &CoverageScope) -> Coverage {
        let regions = self.members.iter().map(|m| (m.node, m.region.clone())).collect();
        let published = |node: NodeId| {
            if node == self.config.me { Some(&self.published) } else { self.peer_clock(node) }
        };
        coverage(&regions, published, positions, scope)
    }
}
