//! Periodic work: failure detection, digests, anti-entropy, pings, probes and pull timeouts.

use core::time::Duration;
use std::collections::BTreeMap;

use rand::RngExt;

use super::{Channel, IN_FLIGHT_MAX, Replica};
use crate::{GroupId, Message, NodeId, Records, until_next_period};

/// Peers that receive a digest per round. Larger clusters rotate through their peers.
const DIGEST_PEERS: usize = 8;
/// Peers pinged per round. Larger clusters rotate, and use the region's round-trip time for the
/// rest.
const PING_PEERS: usize = 64;
/// Read replicas that a hub pings per round to measure their round-trip times. Their own pings show
/// that they are alive.
const PING_REPLICAS: usize = 4;
/// A hub also pings the read replicas that have been silent this long. They may not know that it
/// is a hub.
const PING_AFTER_SILENCE: Duration = Duration::from_secs(1);
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// How often timeouts are checked while a pull is active or a member is considered dead.
const RETRY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Returns up to `count` nodes from `cursor` on, wrapping around, and advances the cursor.
fn rotate(nodes: &[NodeId], cursor: &mut usize, count: usize) -> Vec<NodeId> {
    let start = cursor.checked_rem(nodes.len()).unwrap_or(0);
    *cursor = cursor.wrapping_add(count);
    nodes.iter().cycle().skip(start).take(count.min(nodes.len())).copied().collect()
}

impl Replica {
    /// Returns the time of the last [`tick`](Self::tick).
    pub fn last_tick(&self) -> Duration {
        self.now
    }

    /// Returns the time at which [`tick`](Self::tick) next has work. It may be in the past, and any
    /// input may make it earlier.
    pub fn next_tick(&self) -> Duration {
        let runs_swim = !self.members.has_hubs();
        let is_retrying =
            self.pulls.any_active() || (runs_swim && self.liveness.has_missing_members());
        let deadlines = [
            Some(self.timers.ping),
            Some(self.timers.probe),
            // This timer stays overdue while there are no peers.
            Some(self.timers.antientropy).filter(|due| *due > self.now),
            self.confirmations.due_at(self.config.probe_interval),
            if runs_swim { self.liveness.next_timer() } else { None },
            is_retrying.then_some(self.now + RETRY_CHECK_INTERVAL),
        ];
        deadlines.into_iter().flatten().fold(self.timers.digest, Duration::min)
    }

    /// Advances time and runs the periodic tasks that are due.
    pub fn tick(&mut self, now: Duration, _records: &dyn Records) {
        self.now = now;
        let uptime = now.saturating_sub(*self.timers.start.get_or_insert(now));
        let next = |interval| now + until_next_period(uptime, interval);
        if !self.members.has_hubs() {
            let packets = self.liveness.tick(now);
            self.send_swim_packets(packets);
        }
        self.retry_timed_out_pulls(now);
        let due = [self.timers.digest, self.timers.antientropy, self.timers.ping];
        let others = if due.iter().any(|due| now >= *due) { self.linked_ids() } else { Vec::new() };
        if now >= self.timers.digest {
            self.timers.digest = next(self.config.digest_interval);
            self.send_digests(now);
            self.propagation.prune(&others);
        }
        if now >= self.timers.antientropy && !others.is_empty() {
            self.timers.antientropy = next(self.config.anti_entropy_interval);
            if let Some(to) = others.get(self.rng.random_range(0..others.len())) {
                if self.is_hub() {
                    self.send_digest(*to, true);
                } else {
                    self.request_digest(*to, true);
                }
            }
        }
        if now >= self.timers.ping {
            self.timers.ping = next(PING_INTERVAL);
            self.send_pings(now);
        }
        if now >= self.timers.probe {
            self.probe(now);
        }
        self.confirm_if_due(now);
    }

    fn send_digests(&mut self, now: Duration) {
        if self.is_hub() {
            for to in rotate(&self.hub_ids(), &mut self.digest_cursor, DIGEST_PEERS) {
                self.send_digest(to, false);
            }
        }
        self.request_digests(now);
    }

    fn send_pings(&mut self, now: Duration) {
        let mut targets = rotate(&self.hub_ids(), &mut self.ping_cursor, PING_PEERS);
        if self.is_hub() {
            let is_silent = |node: &NodeId| {
                self.last_seen(*node).is_none_or(|at| now >= at + PING_AFTER_SILENCE)
            };
            let (silent, others): (Vec<_>, Vec<_>) =
                self.replica_ids().into_iter().partition(is_silent);
            let mut silent_cursor = self.ping_cursor;
            targets.extend(rotate(&silent, &mut silent_cursor, PING_PEERS));
            targets.extend(rotate(&others, &mut self.non_hub_ping_cursor, PING_REPLICAS));
            for replica in self.replica_ids() {
                if self.is_heard(replica) && self.awaits_request_from(replica) {
                    self.send_digest(replica, false);
                }
            }
        }
        for to in targets {
            self.ping(now, to);
        }
    }

    fn ping(&mut self, now: Duration, to: NodeId) {
        let nonce = self.next_id();
        self.pings.insert(nonce, (to, now));
        while self.pings.len() > IN_FLIGHT_MAX {
            self.pings.pop_first();
        }
        self.send(to, Channel::Urgent, Message::Ping { nonce });
    }

    pub(super) fn handle_pong(&mut self, now: Duration, from: NodeId, nonce: u64) {
        if self.pings.get(&nonce).is_some_and(|(to, _)| *to == from)
            && let Some((_, sent)) = self.pings.remove(&nonce)
            && let Some(peer) = self.peers.get_mut(&from)
        {
            let rtt = now.saturating_sub(sent);
            peer.round_trips.add(rtt);
            // Only in strict mode, where peers may lie. Otherwise it would mask a broken failure
            // detector.
            if self.strict && !self.members.has_hubs() {
                self.liveness.record_pong(now, from);
            }
            if let Some(member) = self.members.get(from) {
                self.region_round_trips.entry(member.region.clone()).or_default().add(rtt);
            }
        }
    }

    /// Queries a voter of each group for its position. Local groups are queried through the driver.
    fn probe(&mut self, now: Duration) {
        let mut probes: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
        for (group, voters) in self.members.voters() {
            if let Some(to) = self.staleness.source(now, *group, voters) {
                probes.entry(to).or_default().push(*group);
            }
        }
        let interval = self.config.probe_interval;
        self.timers.probe = self.staleness.retain_due(now, interval, &mut probes);
        for (to, groups) in probes {
            let nonce = self.next_id();
            self.staleness.sent(now, nonce, to, groups.clone());
            if to == self.config.me {
                self.handle_probe(now, to, nonce, groups);
            } else {
                self.send(to, Channel::Urgent, Message::Probe { nonce, groups });
            }
        }
    }
}
