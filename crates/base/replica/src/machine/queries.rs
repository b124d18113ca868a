//! Read-only queries of the state machine.

use core::time::Duration;

use super::{Member, Replica, ReplicaCounters};
use crate::{Clock, Coverage, CoverageScope, GroupId, NodeId, RegionName, coverage::coverage};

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

    /// Returns the positions that a peer has published, according to itself or to a voter of the
    /// directory.
    pub fn peer_clock(&self, node: NodeId) -> Option<Clock> {
        let direct = self.peers.get(&node).map(|peer| peer.published.clone());
        direct.into_iter().chain(self.reported_clocks(node)).reduce(|mut all, clock| {
            all.join(&clock);
            all
        })
    }

    /// Returns the Raft groups that have voters, in order.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.members.voters().keys().copied()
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
        self.published_by(&self.members.nodes().collect::<Vec<_>>())
    }

    /// Like [`Self::stable_clock`], but ignores the members that neither this node nor a voter
    /// hears. If tombstones up to these positions are collected, such a member needs a full state.
    /// It is heard while it pulls that, so the transfer does not have to start over.
    pub fn stable_clock_of_heard(&self) -> Clock {
        let is_heard = |node: &NodeId| {
            *node == self.config.me || self.is_heard(*node) || self.is_heard_by_voter(*node)
        };
        self.published_by(&self.members.nodes().filter(is_heard).collect::<Vec<_>>())
    }

    fn published_by(&self, nodes: &[NodeId]) -> Clock {
        let min_position = |origin| {
            nodes.iter().map(|node| self.published_position(*node, origin)).min().unwrap_or(0)
        };
        let origins = self.published.iter();
        origins.map(|(origin, _)| (origin, min_position(origin))).filter(|(_, n)| *n > 0).collect()
    }

    /// Returns which nodes of `scope` are known to have published `positions`.
    pub fn coverage(&self, positions: &Clock, scope: &CoverageScope) -> Coverage {
        self.coverage_including([], positions, scope)
    }

    /// Like [`Self::coverage`], but also counts `others`, which are no longer members.
    pub fn coverage_including(
        &self,
        others: impl IntoIterator<Item = (NodeId, RegionName)>,
        positions: &Clock,
        scope: &CoverageScope,
    ) -> Coverage {
        let members = self.members.iter().map(|m| (m.node, m.region.clone()));
        let regions = members.chain(others).collect();
        let has_reached = |node: NodeId| {
            positions.iter().all(|(origin, at)| self.published_position(node, origin) >= at)
        };
        coverage(&regions, has_reached, scope)
    }
}
