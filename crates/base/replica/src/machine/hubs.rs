//! Gossip in a cluster with hubs, in which read replicas do not contact each other (ADR 55).
//!
//! A read replica requests a digest from one voter of the directory in each round. The response
//! reports on all other members. If those voters cannot pass its records on, the replica also
//! visits the other replicas, one at a time.

use core::time::Duration;
use std::collections::BTreeMap;

use super::{Channel, Replica};
use crate::{
    Clock, Exchange, GroupId, Message, NodeId, Origin, PeerReport,
    exchange::{local_hash, local_positions},
};

/// A member counts as alive for this long after its last message.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long a visit to another read replica lasts. It covers the TLS handshakes in both directions.
const VISIT_DURATION: Duration = Duration::from_secs(2);
/// The limit on concurrent visits.
const VISITS_MAX: usize = 16;
/// The shortest interval between the extra requests for reports during a wait.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
/// The shortest interval between two responses to one peer.
const REPLY_INTERVAL: Duration = Duration::from_millis(10);

/// The latest reports of one voter.
#[derive(Debug)]
struct Reports {
    received_at: Duration,
    /// The positions that the reports are relative to.
    base: Clock,
    by_node: BTreeMap<NodeId, PeerReport>,
}

/// The state that only a cluster with hubs needs.
#[derive(Debug, Default)]
pub(super) struct HubState {
    reports: BTreeMap<NodeId, Reports>,
    /// The end of each current visit.
    visits: BTreeMap<NodeId, Duration>,
    /// Selects the next read replica to visit.
    visit_cursor: usize,
    /// The last member that was visited for a wait.
    last_awaited: Option<NodeId>,
    next_visit_at: Duration,
    /// The node-local positions that this node had merged when the last visit was due.
    local_at_last_visit: Clock,
    /// Selects the next hub to request a digest from.
    hub_cursor: usize,
    next_report_at: Duration,
}

impl HubState {
    /// Creates the state. Nodes with different `start` values visit in different orders.
    pub(super) fn new(start: u16) -> Self {
        Self { visit_cursor: start.into(), hub_cursor: start.into(), ..Self::default() }
    }
}

/// Returns the node at `cursor`, modulo the number of nodes, and advances the cursor.
fn next_in_turn(nodes: &[NodeId], cursor: &mut usize) -> Option<NodeId> {
    *cursor = cursor.wrapping_add(1);
    nodes.get(cursor.checked_rem(nodes.len())?).copied()
}

impl Replica {
    /// Returns true if this node keeps in contact with `node` at all times.
    pub fn is_linked(&self, node: NodeId) -> bool {
        self.is_hub() || self.members.is_hub(node)
    }

    /// Finds out sooner whether the `missing` members have published a change. Call it whenever a
    /// wait finds that its [`coverage`](Self::coverage) is incomplete.
    pub fn await_members(&mut self, now: Duration, missing: &[NodeId]) {
        if !self.members.has_hubs() || now < self.hubs.next_report_at {
            return;
        }
        self.hubs.next_report_at = now + REPORT_INTERVAL;
        if !self.members.votes_in(self.config.me, GroupId::DIRECTORY) {
            self.request_digest_from_hub();
        }
        // Each call continues after the last one, so that dead members do not hide the others.
        let mut unreported = missing.to_vec();
        unreported.retain(|node| *node != self.config.me && !self.is_reported_alive(*node));
        unreported.sort_by_key(|node| (Some(*node) <= self.hubs.last_awaited, *node));
        for node in unreported {
            if self.hubs.visits.len() < VISITS_MAX && !self.hubs.visits.contains_key(&node) {
                self.hubs.last_awaited = Some(node);
                self.hubs.visits.insert(node, now + VISIT_DURATION);
                self.request_digest(node, false);
            }
        }
    }

    /// Returns true if this node is a hub. Without hubs, every node counts as one.
    pub(super) fn is_hub(&self) -> bool {
        self.members.is_hub(self.config.me) || !self.own_groups.is_empty()
    }

    /// Returns the other hubs.
    pub(super) fn hub_ids(&self) -> Vec<NodeId> {
        let mut hubs = self.peer_ids();
        hubs.retain(|node| self.members.is_hub(*node));
        hubs
    }

    /// Returns the other members that are not hubs.
    pub(super) fn replica_ids(&self) -> Vec<NodeId> {
        let mut replicas = self.peer_ids();
        replicas.retain(|node| !self.members.is_hub(*node));
        replicas
    }

    /// Returns the voters of the directory whose messages arrive.
    pub(super) fn live_directory_voters(&self) -> Vec<NodeId> {
        let voters = self.members.voters().get(&GroupId::DIRECTORY).into_iter().flatten();
        voters.copied().filter(|node| self.is_heard(*node)).collect()
    }

    /// Returns true if a message from `node` has arrived recently.
    pub(super) fn is_heard(&self, node: NodeId) -> bool {
        self.last_seen(node).is_some_and(|at| self.now < at + SILENCE_MAX)
    }

    /// Returns true if this node votes in the directory, and `replica` has stopped asking it for
    /// digests. The replica may then lack the entry that names the current voters.
    pub(super) fn awaits_request_from(&self, replica: NodeId) -> bool {
        let replied_at = self.peers.get(&replica).and_then(|peer| peer.replied_at);
        self.members.votes_in(self.config.me, GroupId::DIRECTORY)
            && replied_at.is_none_or(|at| self.now >= at + SILENCE_MAX)
    }

    /// Returns true if a voter of the directory has recently had a message from `node`.
    pub(super) fn is_reported_alive(&self, node: NodeId) -> bool {
        if self.members.votes_in(self.config.me, GroupId::DIRECTORY) {
            return self.is_heard(node);
        }
        self.hubs.reports.iter().any(|(voter, reports)| {
            let age = self.now.saturating_sub(reports.received_at);
            let silence = reports.by_node.get(&node).map(|report| report.silence);
            let silence = if *voter == node { Some(Duration::ZERO) } else { silence };
            silence.is_some_and(|silence| age.saturating_add(silence) < SILENCE_MAX)
        })
    }

    /// Returns the highest position of `origin` that `node` is known to have published.
    pub(super) fn peer_position(&self, node: NodeId, origin: Origin) -> u64 {
        let direct = self.peers.get(&node).map_or(0, |peer| peer.published.get(origin));
        let reported = self.hubs.reports.values().filter_map(|reports| {
            Some(reports.by_node.get(&node)?.position(origin, &reports.base))
        });
        reported.fold(direct, u64::max)
    }

    /// Returns the positions of `node` in each voter's reports.
    pub(super) fn reported_clocks(&self, node: NodeId) -> impl Iterator<Item = Clock> {
        self.hubs.reports.values().filter_map(move |Reports { base, by_node, .. }| {
            let report = by_node.get(&node)?;
            Some(base.iter().map(|(origin, _)| (origin, report.position(origin, base))).collect())
        })
    }

    /// Forgets the reports of nodes that no longer vote in the directory.
    pub(super) fn retain_trusted_reports(&mut self) {
        let members = &self.members;
        let is_trusted = |node| members.has_hubs() && members.votes_in(node, GroupId::DIRECTORY);
        self.hubs.reports.retain(|voter, _| is_trusted(*voter));
    }

    /// Sends the requests of one round of digests.
    pub(super) fn request_digests(&mut self, now: Duration) {
        self.hubs.visits.retain(|_, end| now < *end);
        // Other hubs need the reports too, because a lost acknowledgment is not sent again.
        if self.members.has_hubs() && !self.members.votes_in(self.config.me, GroupId::DIRECTORY) {
            self.request_digest_from_hub();
        }
        if !self.is_hub() {
            self.visit_next_replica(now);
        }
        let visited: Vec<NodeId> = self.hubs.visits.keys().copied().collect();
        for node in visited {
            self.request_digest(node, false);
        }
    }

    /// Prefers the voters of the directory, whose digests have reports.
    fn request_digest_from_hub(&mut self) {
        let mut hubs = self.live_directory_voters();
        if hubs.is_empty() {
            hubs = self.hub_ids();
        }
        if hubs.iter().any(|hub| self.is_heard(*hub)) {
            hubs.retain(|hub| self.is_heard(*hub));
        }
        if let Some(hub) = next_in_turn(&hubs, &mut self.hubs.hub_cursor) {
            self.request_digest(hub, false);
        }
    }

    /// Starts a visit if the voters of the directory are unreachable, or have lacked one of this
    /// node's records since the last call. They advance a node-local log only if its writer reaches
    /// them, so such a record spreads only from here. Otherwise visits a replica that they do not
    /// hear, which may be on the other side of a partition.
    fn visit_next_replica(&mut self, now: Duration) {
        if now < self.hubs.next_visit_at {
            return;
        }
        let is_first = self.hubs.next_visit_at.is_zero();
        self.hubs.next_visit_at = now + VISIT_DURATION;
        let local = local_positions(&self.merged).collect();
        let earlier = core::mem::replace(&mut self.hubs.local_at_last_visit, local);
        let voters = self.live_directory_voters();
        let is_at_voter = |(origin, position): (Origin, u64)| {
            let mut peers = voters.iter().filter_map(|voter| self.peers.get(voter));
            peers.any(|peer| peer.merged(origin) >= position)
        };
        // A node that has just started has not heard from any voter yet.
        if is_first {
            return;
        }
        let mut replicas = self.replica_ids();
        if !voters.is_empty() && earlier.iter().all(is_at_voter) {
            replicas.retain(|node| !self.is_reported_alive(*node));
        }
        if let Some(node) = next_in_turn(&replicas, &mut self.hubs.visit_cursor) {
            self.hubs.visits.insert(node, now + VISIT_DURATION);
        }
    }

    /// Sends a digest, and asks for one in return.
    pub(super) fn request_digest(&mut self, to: NodeId, digests: bool) {
        self.send_exchange(to, digests, Exchange { wants_reply: true, ..Exchange::default() });
    }

    /// Sends a digest with `exchange`, abbreviated if the peer has the same node-local positions.
    pub(super) fn send_exchange(&mut self, to: NodeId, digests: bool, mut exchange: Exchange) {
        let digests = self.digests.iter().filter(|_| digests).map(|(g, d)| (*g, *d)).collect();
        let mut merged = self.merged.clone();
        let mut published = self.published.clone();
        exchange.local_hash = local_hash(&merged, &published);
        let peer_hash = self.peers.get(&to).and_then(|peer| peer.local_hash);
        exchange.is_abbreviated = peer_hash.is_some() && peer_hash == exchange.local_hash;
        if exchange.is_abbreviated {
            merged.retain(|origin| origin.node().is_none());
            published.retain(|origin| origin.node().is_none());
        }
        let exchange = Some(Box::new(exchange));
        self.send(to, Channel::Urgent, Message::Digest { merged, published, digests, exchange });
    }

    /// Restores the positions that an abbreviated digest omits, if this node still has the same.
    /// Otherwise the digest states less than the peer has, and the next one is complete.
    pub(super) fn expand(&self, exchange: &Exchange, merged: &mut Clock, published: &mut Clock) {
        if exchange.is_abbreviated
            && exchange.local_hash.is_some()
            && exchange.local_hash == local_hash(&self.merged, &self.published)
        {
            let local: Clock = local_positions(&self.published).collect();
            merged.join(&local);
            published.join(&local);
        }
    }

    /// Records the additions to a peer's digest, and responds if the peer depends on that.
    pub(super) fn handle_exchange(
        &mut self,
        now: Duration,
        from: NodeId,
        exchange: Option<Box<Exchange>>,
        published: Clock,
        has_digests: bool,
    ) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.local_hash = exchange.as_ref().and_then(|exchange| exchange.local_hash);
        // A read replica sends plain digests until it has received the directory.
        let wants_reply = match &exchange {
            Some(exchange) => exchange.wants_reply,
            None => !self.members.is_hub(from),
        };
        if wants_reply && peer.replied_at.is_none_or(|at| now >= at + REPLY_INTERVAL) {
            peer.replied_at = Some(now);
            let reports = self.reports_for(now, from);
            self.send_exchange(from, has_digests, Exchange { reports, ..Exchange::default() });
        }
        let reports = exchange.map_or_default(|exchange| exchange.reports);
        if !reports.is_empty() && self.members.votes_in(from, GroupId::DIRECTORY) {
            let by_node = reports.into_iter().map(|report| (report.node, report)).collect();
            self.hubs.reports.insert(from, Reports { received_at: now, base: published, by_node });
        }
    }

    /// Returns this node's reports on the members other than `to`, if it votes in the directory.
    fn reports_for(&self, now: Duration, to: NodeId) -> Vec<PeerReport> {
        if !self.members.votes_in(self.config.me, GroupId::DIRECTORY) {
            return Vec::new();
        }
        let others = self.peers.iter().filter(|(node, _)| **node != to);
        let reports = others.filter_map(|(node, peer)| {
            let silence = now.saturating_sub(peer.last_seen?);
            Some(PeerReport::new(*node, silence, &peer.published, &self.published))
        });
        reports.collect()
    }
}
