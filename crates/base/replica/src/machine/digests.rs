//! Sends and answers digests. While nothing changes, their cost does not depend on the number of
//! members.

use core::time::Duration;

use super::{Channel, ConfirmId, Output, Replica};
use crate::{
    Clock, Echo, Exchange, GroupId, LocalHash, Message, NodeId, Origin, Probe,
    confirmations::QueuedProbe,
    exchange::{local_hash, local_positions},
};

/// The shortest interval between two responses to one peer, apart from those with an echo.
const REPLY_INTERVAL: Duration = Duration::from_millis(10);
/// A peer whose probe has waited this long for a confirmation gets a response without an echo.
const REPLY_DELAY_MAX: Duration = Duration::from_millis(500);

/// The requests of a peer that this node has not answered yet.
#[derive(Debug, Default)]
pub(super) struct PendingReply {
    since: Duration,
    has_hashes: bool,
    wants_reports_after: Option<u64>,
}

impl Replica {
    /// Completes a confirmation with the `ReadIndex` position of each group that this node leads.
    #[expect(clippy::needless_pass_by_value, reason = "inputs are passed by value")]
    pub fn confirmed(&mut self, now: Duration, id: ConfirmId, positions: Vec<(Origin, u64)>) {
        let Some(round) = self.confirmations.finish(id, !positions.is_empty()) else { return };
        for (from, QueuedProbe { nonce, groups, arrived_at }) in round.probes {
            let queued = round.started_at.saturating_sub(arrived_at);
            let mut positions = positions.clone();
            positions.retain(|(origin, _)| origin.group().is_some_and(|g| groups.contains(&g)));
            let echo = Echo { nonce, positions, queued };
            if from == self.config.me {
                self.handle_echo(now, from, &echo);
            } else {
                self.reply(from, Some(echo));
            }
        }
    }

    /// Sends this node's clocks to a peer, and asks for nothing.
    pub(super) fn send_digest(&mut self, to: NodeId) {
        self.send_exchange(to, false, Exchange::default());
    }

    /// Sends a digest, and asks for one in return.
    pub(super) fn request_digest(&mut self, to: NodeId) {
        self.send_exchange(to, false, Exchange { wants_reply: true, ..Exchange::default() });
    }

    /// Sends a digest with `exchange`, abbreviated if the peer has the same node-local positions.
    pub(super) fn send_exchange(&mut self, to: NodeId, has_hashes: bool, mut exchange: Exchange) {
        let digests = if has_hashes { self.digests().collect() } else { Vec::new() };
        exchange.local_hash = self.local_hash();
        let peer_hash = self.peers.get(&to).and_then(|peer| peer.local_hash);
        exchange.is_abbreviated = peer_hash.is_some() && peer_hash == exchange.local_hash;
        let (merged, published) = if exchange.is_abbreviated {
            (self.merged.of_groups(), self.published.of_groups())
        } else {
            (self.merged.clone(), self.published.clone())
        };
        if exchange.wants_reply {
            self.record_request(to);
        }
        let exchange = Box::new(exchange);
        self.send(to, Channel::Urgent, Message::Digest { merged, published, digests, exchange });
    }

    fn local_hash(&self) -> Option<LocalHash> {
        *self.local_hash.get_or_init(|| local_hash(&self.merged, &self.published))
    }

    /// Handles a peer's clocks, its responses and its requests.
    pub(super) fn handle_digest(
        &mut self,
        now: Duration,
        from: NodeId,
        mut merged: Clock,
        mut published: Clock,
        hashes: &[(GroupId, [u8; 32])],
        exchange: Exchange,
    ) {
        let is_complete = self.expand(from, &exchange, [&mut merged, &mut published]);
        self.handle_ack(now, from, &published, hashes);
        self.handle_peer_clock(now, from, &merged);
        if let Some(echo) = &exchange.echo {
            self.handle_echo(now, from, echo);
        }
        self.handle_requests(now, from, &exchange, !hashes.is_empty());
        if let Some(probe) = exchange.probe {
            self.handle_probe(now, from, probe);
        }
        if let Some(version) = exchange.reports_version {
            // Reports that refer to unknown positions state too little, and must be sent again.
            let version = if is_complete { version } else { 0 };
            self.record_reports(from, version, published, exchange.reports);
            self.measure_reported_acks(now);
        }
    }

    /// Restores the positions that an abbreviated digest omits, unless an earlier one had the same.
    /// Returns false if this node no longer has them. The digest then states less than the peer
    /// has, and the next one is complete.
    fn expand(&mut self, from: NodeId, exchange: &Exchange, clocks: [&mut Clock; 2]) -> bool {
        let is_same = exchange.is_abbreviated
            && exchange.local_hash.is_some()
            && exchange.local_hash == self.local_hash();
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        peer.local_hash = exchange.local_hash;
        if !is_same {
            return !exchange.is_abbreviated;
        }
        if peer.expanded_hash != exchange.local_hash || exchange.reports_version.is_some() {
            peer.expanded_hash = exchange.local_hash;
            let local: Clock = local_positions(&self.published).collect();
            for clock in clocks {
                clock.join(&local);
            }
        }
        true
    }

    /// Responds to a digest that asks for one, unless the response can wait for an echo.
    fn handle_requests(
        &mut self,
        now: Duration,
        from: NodeId,
        exchange: &Exchange,
        has_hashes: bool,
    ) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if !exchange.wants_reply {
            return;
        }
        peer.requested_at = Some(now);
        let pending = peer
            .pending_reply
            .get_or_insert(PendingReply { since: now, ..PendingReply::default() });
        pending.has_hashes |= has_hashes;
        pending.wants_reports_after = exchange.wants_reports_after.or(pending.wants_reports_after);
        let can_wait = exchange.probe.is_some() && now < pending.since + REPLY_DELAY_MAX;
        if !can_wait && peer.replied_at.is_none_or(|at| now >= at + REPLY_INTERVAL) {
            peer.replied_at = Some(now);
            self.reply(from, None);
        }
    }

    fn reply(&mut self, to: NodeId, echo: Option<Echo>) {
        let pending = self.peers.get_mut(&to).and_then(|peer| peer.pending_reply.take());
        let pending = pending.unwrap_or_default();
        let mut exchange = Exchange { echo, ..Exchange::default() };
        if let Some(version) = pending.wants_reports_after {
            self.add_reports(to, version, &mut exchange);
        }
        self.send_exchange(to, pending.has_hashes, exchange);
    }

    fn handle_echo(&mut self, now: Duration, from: NodeId, echo: &Echo) {
        let interval = self.config.probe_interval;
        if let Some(due) = self.staleness.align(from, echo.nonce, echo.queued, interval) {
            self.timers.probe = self.timers.probe.min(due);
        }
        if self.staleness.record_echo(from, echo.nonce, &echo.positions, &self.published) {
            self.timers.probe = now;
        }
    }

    pub(super) fn handle_probe(&mut self, now: Duration, from: NodeId, probe: Probe) {
        let Probe { nonce, groups } = probe;
        self.confirmations.enqueue(from, QueuedProbe { nonce, groups, arrived_at: now });
        self.confirm_if_due(now);
    }

    /// Requests the current positions from the driver, on behalf of all queued probes.
    pub(super) fn confirm_if_due(&mut self, now: Duration) {
        if self.confirmations.is_due(now, self.config.probe_interval) {
            let id = self.next_id();
            let groups = self.confirmations.start(now, id);
            self.outputs.push_back(Output::Confirm { id, groups });
        }
    }
}
