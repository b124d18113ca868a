//! The directory's voters report on all members, because read replicas do not hear each other
//! (ADR 55). Reports have a version, and are sent only if it has changed.

use std::collections::BTreeMap;

use super::Replica;
use crate::{Clock, Exchange, GroupId, NodeId, Origin, PeerReport};

/// The latest reports of one voter.
#[derive(Debug)]
struct Received {
    /// 0 if the reports must be sent again.
    version: u64,
    /// The positions that the reports are relative to.
    base: Clock,
    by_node: BTreeMap<NodeId, PeerReport>,
}

/// The reports that this node has received, and those that it sends.
#[derive(Debug, Default)]
pub(super) struct Reports {
    received: BTreeMap<NodeId, Received>,
    /// This node's reports and their version, until something that they state changes.
    own: Option<(u64, Vec<PeerReport>)>,
    /// The voter that was last asked for reports.
    last_asked: Option<NodeId>,
}

impl Reports {
    /// Discards this node's reports, so that the next ones have a new version.
    pub(super) fn invalidate(&mut self) {
        self.own = None;
    }

    /// Returns true if no voter has reported yet.
    pub(super) fn is_empty(&self) -> bool {
        self.received.is_empty()
    }
}

impl Replica {
    /// Returns the next voter to ask for reports, and the version that this node has of them.
    pub(super) fn next_reporter(&mut self) -> Option<(NodeId, u64)> {
        let mut voters = self.heard_directory_voters();
        if voters.is_empty() && !self.is_directory_voter() {
            voters.clone_from(self.members.voters().get(&GroupId::DIRECTORY)?);
        }
        let last = self.reports.last_asked;
        let voter = voters.into_iter().min_by_key(|voter| (Some(*voter) <= last, *voter))?;
        self.reports.last_asked = Some(voter);
        Some((voter, self.reports.received.get(&voter).map_or(0, |reports| reports.version)))
    }

    /// Keeps the reports of a voter of the directory.
    pub(super) fn record_reports(
        &mut self,
        from: NodeId,
        version: u64,
        base: Clock,
        reports: Vec<PeerReport>,
    ) {
        if self.members.votes_in(from, GroupId::DIRECTORY) {
            let by_node = reports.into_iter().map(|report| (report.node, report)).collect();
            self.reports.received.insert(from, Received { version, base, by_node });
        }
    }

    /// Adds the reports on the members other than `to`, unless it has their current version.
    pub(super) fn add_reports(&mut self, to: NodeId, known_version: u64, exchange: &mut Exchange) {
        if !self.is_directory_voter() {
            return;
        }
        let (version, reports) = self.reports.own.take().unwrap_or_else(|| {
            let reports = self.peers.iter().map(|(node, peer)| {
                PeerReport::new(*node, self.is_heard(*node), &peer.published, &self.published)
            });
            let reports = reports.collect();
            (self.next_id(), reports)
        });
        if version != known_version {
            exchange.reports_version = Some(version);
            exchange.reports = reports.iter().filter(|report| report.node != to).cloned().collect();
        }
        self.reports.own = Some((version, reports));
    }

    /// Discards this node's reports if a member has fallen silent or has returned.
    pub(super) fn expire_own_reports(&mut self) {
        let mut reports = self.reports.own.iter().flat_map(|(_, reports)| reports);
        if reports.any(|report| report.is_heard != self.is_heard(report.node)) {
            self.reports.invalidate();
        }
    }

    /// Forgets the reports of former voters, and asks for the others again, because those on a new
    /// member were dropped.
    pub(super) fn reset_reports(&mut self) {
        self.reports.invalidate();
        // A voter asks only during a wait, so it would keep outdated reports.
        let is_voter = self.is_directory_voter();
        self.reports.received.retain(|voter, reports| {
            reports.version = 0;
            !is_voter && self.members.votes_in(*voter, GroupId::DIRECTORY)
        });
    }

    /// Returns true if a voter of the directory that this node hears also hears `node`.
    pub(super) fn is_heard_by_voter(&self, node: NodeId) -> bool {
        if self.is_directory_voter() || self.members.votes_in(node, GroupId::DIRECTORY) {
            return self.is_heard(node);
        }
        self.reports.received.iter().any(|(voter, reports)| {
            self.is_heard(*voter) && reports.by_node.get(&node).is_some_and(|r| r.is_heard)
        })
    }

    /// Returns the highest position of `origin` that `node` is known to have published.
    pub(super) fn published_position(&self, node: NodeId, origin: Origin) -> u64 {
        if node == self.config.me {
            return self.published.get(origin);
        }
        let direct = self.peers.get(&node).map_or(0, |peer| peer.published.get(origin));
        let reported = self.reports.received.values().filter_map(|reports| {
            Some(reports.by_node.get(&node)?.position(origin, &reports.base))
        });
        reported.fold(direct, u64::max)
    }

    /// Returns the positions of `node` in each voter's reports.
    pub(super) fn reported_clocks(&self, node: NodeId) -> impl Iterator<Item = Clock> {
        self.reports.received.values().filter_map(move |Received { base, by_node, .. }| {
            let report = by_node.get(&node)?;
            Some(base.iter().map(|(origin, _)| (origin, report.position(origin, base))).collect())
        })
    }
}
