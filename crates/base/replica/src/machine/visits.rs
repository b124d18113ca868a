//! A read replica *visits* other replicas if the directory's voters cannot pass records on
//! (ADR 55). During a visit, the two exchange digests as a replica and a hub do.

use core::time::Duration;
use std::collections::BTreeMap;

use super::Replica;
use crate::{Clock, Dot, Exchange, GroupId, NodeId, Origin, exchange::local_positions};

/// How long a visit lasts. It covers the time to open a link.
const VISIT_DURATION: Duration = Duration::from_secs(2);
/// How long a replica visits at the full rate after it has merged something that others may lack.
const SPREAD_DURATION: Duration = Duration::from_secs(20);
/// The average time between two searches in a large cluster, by any of its members.
const CLUSTER_SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// The limit on concurrent visits.
const VISITS_MAX: usize = 16;
/// The number of replicas that a writer visits at once with a record that no voter has taken.
const URGENT_VISITS: usize = 4;
/// How long the voters have to respond before a writer or a wait stops relying on them.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The shortest interval between the extra requests for reports during a wait.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

/// Returns how often a node may open a link to another read replica in case that has something new.
/// Overloaded voters look like dead ones, so the cluster's rate must not grow with its size.
pub fn search_interval(members: usize) -> Duration {
    let members = u32::try_from(members).unwrap_or(u32::MAX);
    CLUSTER_SEARCH_INTERVAL.saturating_mul(members).max(VISIT_DURATION)
}

/// The current visits, and the state that decides on the next ones.
#[derive(Debug, Default)]
pub(super) struct Visits {
    /// The end of each current visit.
    ends: BTreeMap<NodeId, Duration>,
    /// Selects the next read replica to visit.
    cursor: usize,
    /// The last member that was visited for a wait.
    last_awaited: Option<NodeId>,
    next_visit_at: Duration,
    /// The earliest time of a visit while this node has nothing to spread.
    next_search_at: Duration,
    spreads_until: Duration,
    /// The positions that this node had merged when the last visit was due.
    merged_at_last_visit: Clock,
    /// True if a voter of the directory was heard when the last visit was due.
    had_voter: bool,
    /// The time of the first request to a voter of the directory since any of them was heard.
    unanswered_since: Option<Duration>,
    /// A write of this node, and the time by which a voter of the directory should have it.
    unrelayed: Option<(Dot, Duration)>,
    next_report_at: Duration,
}

impl Visits {
    /// Creates the state. Nodes with different `start` values visit in different orders.
    pub(super) fn new(start: u16) -> Self {
        Self { cursor: start.into(), ..Self::default() }
    }

    /// Returns the members that are being visited.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.ends.keys().copied()
    }

    /// Returns the time at which to check whether a voter has this node's write.
    pub(super) fn relay_deadline(&self) -> Option<Duration> {
        self.unrelayed.map(|(_, deadline)| deadline)
    }
}

impl Replica {
    /// Finds out sooner whether the `missing` members have published a change. Call it whenever a
    /// wait finds that its [`coverage`](Self::coverage) is incomplete.
    pub fn await_members(&mut self, now: Duration, missing: &[NodeId]) {
        if now < self.visits.next_report_at {
            return;
        }
        self.visits.next_report_at = now + REPORT_INTERVAL;
        // A voter hears all members itself, unless a link is broken.
        let hears = |node: &NodeId| *node == self.config.me || self.is_heard(*node);
        let needs_reports = !self.is_directory_voter() || !missing.iter().all(hears);
        if needs_reports && let Some((voter, version)) = self.next_reporter() {
            let wants_reports_after = Some(version);
            let request =
                Exchange { wants_reply: true, wants_reports_after, ..Exchange::default() };
            self.send_exchange(voter, false, request);
        }
        let has_reports = self.is_directory_voter() || self.voters_respond(now);
        let mut unreported = missing.to_vec();
        unreported.retain(|node| !(has_reports && self.is_heard_by_voter(*node)));
        // Each call continues after the last one, so that dead members do not hide the others.
        unreported.sort_by_key(|node| (Some(*node) <= self.visits.last_awaited, *node));
        for node in unreported {
            if self.visit(now, node) {
                self.visits.last_awaited = Some(node);
            }
        }
    }

    /// Records that a request was sent to `node`.
    pub(super) fn record_request(&mut self, node: NodeId) {
        if self.members.votes_in(node, GroupId::DIRECTORY) {
            self.visits.unanswered_since.get_or_insert(self.now);
        }
    }

    /// Records that a message has arrived from `node`.
    pub(super) fn record_response(&mut self, node: NodeId) {
        if self.members.votes_in(node, GroupId::DIRECTORY) {
            self.visits.unanswered_since = None;
        }
    }

    fn voters_respond(&self, now: Duration) -> bool {
        !self.heard_directory_voters().is_empty()
            && self.visits.unanswered_since.is_none_or(|since| now < since + RESPONSE_TIMEOUT)
    }

    /// Returns the voter that should relay a read replica's write. If none responds, starts visits.
    pub(super) fn choose_relay(&mut self, now: Duration, dot: Dot) -> Option<NodeId> {
        if self.voters_respond(now) {
            self.visits.unrelayed.get_or_insert((dot, now + RESPONSE_TIMEOUT));
        } else {
            self.visit_urgently(now);
        }
        self.heard_directory_voters().into_iter().max_by_key(|voter| self.last_heard(*voter))
    }

    /// Ends the visits that are over, and starts those that are due.
    pub(super) fn update_visits(&mut self, now: Duration) {
        self.visits.ends.retain(|_, end| now < *end);
        let overdue = self.visits.unrelayed.take_if(|(_, deadline)| now >= *deadline);
        if self.is_hub() {
            return;
        }
        if let Some((dot, _)) = overdue {
            let latest = Dot { sequence: self.merged.get(dot.origin), ..dot };
            if !self.is_at_voter(dot.origin, dot.sequence) {
                self.visit_urgently(now);
            } else if !self.is_at_voter(latest.origin, latest.sequence) {
                self.visits.unrelayed = Some((latest, now + RESPONSE_TIMEOUT));
            }
        }
        let has_voter = !self.heard_directory_voters().is_empty();
        if now >= self.visits.next_visit_at || (self.visits.had_voter && !has_voter) {
            self.visit_next_replica(now, has_voter);
            self.visits.had_voter = has_voter;
        }
    }

    /// Returns true if a voter of the directory that is heard has merged a position.
    fn is_at_voter(&self, origin: Origin, position: u64) -> bool {
        let voters = self.members.voters().get(&GroupId::DIRECTORY).into_iter().flatten();
        let heard = voters.filter(|voter| self.is_heard(**voter));
        heard.filter_map(|voter| self.peers.get(voter)).any(|peer| peer.merged(origin) >= position)
    }

    /// Starts a visit if the voters of the directory are unreachable, or have lacked one of this
    /// node's records since the last call. They advance a node-local log only if its writer reaches
    /// them, so such a record spreads only from here. Otherwise visits a replica that they do not
    /// hear, which may be on the other side of a partition.
    fn visit_next_replica(&mut self, now: Duration, has_voter: bool) {
        let is_first = self.visits.next_visit_at.is_zero();
        self.visits.next_visit_at = now + VISIT_DURATION;
        let merged = self.merged.clone();
        let earlier = core::mem::replace(&mut self.visits.merged_at_last_visit, merged);
        // A node that has just started has not heard from any voter yet.
        if is_first {
            return;
        }
        let is_from_replica = !has_voter && !self.visits.had_voter && earlier != self.merged;
        if is_from_replica || local_positions(&earlier).ne(local_positions(&self.merged)) {
            self.visits.spreads_until = now + SPREAD_DURATION;
        }
        if now >= self.visits.spreads_until && now < self.visits.next_search_at {
            return;
        }
        let mut replicas = self.replica_ids();
        let interval = search_interval(replicas.len());
        if has_voter && local_positions(&earlier).all(|(origin, at)| self.is_at_voter(origin, at)) {
            replicas.retain(|node| !self.reports.is_empty() && !self.is_heard_by_voter(*node));
        }
        if !replicas.is_empty() {
            self.visits.next_search_at = now + interval;
        }
        self.visit_in_turn(now, &replicas);
    }

    fn visit_urgently(&mut self, now: Duration) {
        let replicas = self.replica_ids();
        for _ in self.visits.ends.len()..URGENT_VISITS {
            self.visit_in_turn(now, &replicas);
        }
    }

    fn visit_in_turn(&mut self, now: Duration, nodes: &[NodeId]) {
        self.visits.cursor = self.visits.cursor.wrapping_add(1);
        let index = self.visits.cursor.checked_rem(nodes.len());
        if let Some(node) = index.and_then(|index| nodes.get(index)) {
            self.visit(now, *node);
        }
    }

    /// Starts a visit. Returns false if it is in progress, or if too many are.
    fn visit(&mut self, now: Duration, node: NodeId) -> bool {
        let ends = &mut self.visits.ends;
        if node == self.config.me || ends.len() >= VISITS_MAX || ends.contains_key(&node) {
            return false;
        }
        ends.insert(node, now + VISIT_DURATION);
        self.request_digest(node);
        true
    }
}
