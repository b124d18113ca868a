//! The schedule of digests and pull timeouts.
//!
//! A node probes the leader of each Raft group once per probe interval. In each *round*, it also
//! compares state hashes with every hub. A round shares the tick and the message of a probe if it
//! can, so an idle node wakes only to probe.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::Replica;
use crate::{Exchange, GroupId, NodeId, Probe};

/// How often timeouts are checked while a pull is active.
const RETRY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The next deadline of each periodic task.
#[derive(Debug, Default)]
pub(super) struct Timers {
    pub(super) probe: Duration,
    /// The next request to the visited members, and to the hubs if none is heard.
    pub(super) digest: Duration,
    /// `None` if a round is due at once.
    pub(super) round: Option<Duration>,
    /// The hubs that the current round has not reached, because a probe to them is about to go out.
    remaining: BTreeSet<NodeId>,
    /// The voter that the current round asks for reports, and the version that this node has.
    reporter: Option<(NodeId, u64)>,
}

impl Replica {
    /// Returns the time of the last [`tick`](Self::tick).
    pub fn last_tick(&self) -> Duration {
        self.now
    }

    /// Returns the time at which [`tick`](Self::tick) next has work. It may be in the past, and any
    /// input may make it earlier.
    pub fn next_tick(&self) -> Duration {
        let deadlines = [
            Some(self.timers.round.map_or(Duration::ZERO, |due| due + self.round_slack())),
            (!self.frequent_peers().is_empty()).then_some(self.timers.digest),
            self.confirmations.due_at(self.config.probe_interval),
            self.visits.relay_deadline(),
            self.pulls.any_active().then_some(self.now + RETRY_CHECK_INTERVAL),
        ];
        deadlines.into_iter().flatten().fold(self.timers.probe, Duration::min)
    }

    /// Advances time and runs the periodic tasks that are due.
    pub fn tick(&mut self, now: Duration) {
        self.now = now;
        self.retry_timed_out_pulls(now);
        self.update_visits(now);
        let is_probing = now >= self.timers.probe;
        let mut probes = if is_probing { self.due_probes(now) } else { BTreeMap::new() };
        if let Some(probe) = probes.remove(&self.config.me) {
            self.handle_probe(now, self.config.me, probe);
        }
        let slack = self.round_slack();
        let is_round_due = |due| now >= due + slack || (is_probing && now + slack >= due);
        if self.timers.round.is_none_or(is_round_due) {
            self.start_round(now);
        }
        self.send_requests(now, probes);
        self.confirm_if_due(now);
    }

    /// Returns how far a round may move to coincide with a probe.
    fn round_slack(&self) -> Duration {
        (self.config.probe_interval / 2).min(self.config.anti_entropy_interval / 8)
    }

    /// Returns the peers that get a request in every digest interval.
    fn frequent_peers(&self) -> BTreeSet<NodeId> {
        let mut peers: BTreeSet<NodeId> = self.visits.nodes().collect();
        if !self.hub_ids().any(|hub| self.is_heard(hub)) {
            peers.extend(self.hub_ids());
        }
        peers
    }

    fn start_round(&mut self, now: Duration) {
        let earliest = now.saturating_sub(self.round_slack());
        let start = self.timers.round.unwrap_or(now).max(earliest);
        self.timers.round = Some(start + self.config.anti_entropy_interval);
        self.timers.remaining = self.hub_ids().collect();
        self.timers.reporter = if self.is_directory_voter() { None } else { self.next_reporter() };
        self.propagation.prune(&self.peer_ids());
        self.pulls.retain_attempts(|origin, after| {
            let is_known = origin.group().is_some_and(|g| self.members.voters().contains_key(&g));
            is_known && after == self.merged.get(origin)
        });
        if !self.is_directory_voter() {
            return;
        }
        self.expire_own_reports();
        // A replica that has stopped asking may lack the entry that names the current voters.
        for replica in self.replica_ids() {
            let requested_at = self.peers.get(&replica).and_then(|peer| peer.requested_at);
            if requested_at.is_none_or(|at| now >= at + self.silence_max()) {
                self.request_digest(replica);
            }
        }
    }

    /// Sends one digest to each peer for which a probe, the round or the digest interval is due.
    fn send_requests(&mut self, now: Duration, mut probes: BTreeMap<NodeId, Probe>) {
        let mut asked: BTreeSet<NodeId> = probes.keys().copied().collect();
        if now >= self.timers.digest {
            let frequent = self.frequent_peers();
            if !frequent.is_empty() {
                self.timers.digest = now + self.config.digest_interval;
            }
            asked.extend(frequent);
        }
        let soon = now + 2 * self.round_slack();
        let is_probed_soon = |hub: NodeId| self.staleness.due_at(hub).is_some_and(|at| at <= soon);
        let unprobed = self.timers.remaining.iter().copied().filter(|hub| !is_probed_soon(*hub));
        let recipients: BTreeSet<NodeId> = unprobed.chain(asked.iter().copied()).collect();
        for to in recipients {
            let has_hashes = self.timers.remaining.remove(&to);
            let reporter = self.timers.reporter.take_if(|(voter, _)| *voter == to);
            let exchange = Exchange {
                // Every hub sends to the voters of the directory in its own rounds.
                wants_reply: asked.contains(&to) || !self.is_directory_voter(),
                probe: probes.remove(&to),
                wants_reports_after: reporter.map(|(_, version)| version),
                ..Exchange::default()
            };
            self.send_exchange(to, has_hashes, exchange);
        }
    }

    /// Returns the probes to send now, by voter. This node is one of them if it leads a group.
    fn due_probes(&mut self, now: Duration) -> BTreeMap<NodeId, Probe> {
        let mut sources: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
        let mut heard: Vec<NodeId> = self.hub_ids().filter(|hub| self.is_heard(*hub)).collect();
        heard.push(self.config.me);
        for (group, voters) in self.members.voters() {
            if let Some(to) = self.staleness.source(now, *group, voters, &heard) {
                sources.entry(to).or_default().push(*group);
            }
        }
        let interval = self.config.probe_interval;
        self.timers.probe = self.staleness.retain_due(now, interval, &mut sources);
        let mut probes = BTreeMap::new();
        for (to, groups) in sources {
            let nonce = self.next_id();
            self.staleness.sent(now, nonce, to, groups.clone());
            probes.insert(to, Probe { nonce, groups });
        }
        probes
    }
}
