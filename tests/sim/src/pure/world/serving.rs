//! Raft groups and their clients: writes, elections, membership changes, reads with tokens and
//! propagation waits.

use std::time::Duration;

use bytes::Bytes;
use tidegate_replica::{Clock, CoverageScope, Dot, GroupId, NodeId};

use super::{GOVERN_INTERVAL, MembershipChange, PureWorld, WorldEvent};
use crate::pure::{
    bug::Bug,
    group_log::origin,
    invariants::{ClientResponse, Observation},
    layout::{self, MEMBERS},
};

/// How long a Raft group can be stuck before it elects a new leader.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(600);

impl PureWorld {
    /// Returns `true` if the node can reach a writable majority of the Raft group's voters.
    fn has_majority(&self, id: NodeId, group: GroupId) -> bool {
        let Some(log) = self.logs.get(&group) else { return false };
        let can_write = |v: &NodeId| self.nodes.get(v).is_some_and(|n| !n.disk.full);
        let is_available =
            |v: &&NodeId| self.is_running(**v) && self.net.can_communicate(id, **v) && can_write(v);
        self.is_running(id) && 2 * log.voters.iter().filter(is_available).count() > log.voters.len()
    }

    /// Returns `true` if the node is the leader and has a quorum.
    pub(super) fn leads(&self, id: NodeId, group: GroupId) -> bool {
        self.logs.get(&group).is_some_and(|h| h.leader == id) && self.has_majority(id, group)
    }

    /// Commits `values` and returns the position, or `None` without a quorum.
    pub(super) fn commit(
        &mut self,
        group: GroupId,
        hole: u64,
        values: Vec<(Bytes, Option<Bytes>)>,
    ) -> Option<u64> {
        let leader = self.logs.get(&group)?.leader;
        if !self.leads(leader, group) {
            self.counts.rejected_writes += 1;
            return None;
        }
        let now = self.now;
        let position = self.logs.get_mut(&group)?.commit(now, hole, values);
        self.counts.commits += 1;
        self.apply_log(leader);
        Some(position)
    }

    pub(super) fn random_key(&mut self, group: GroupId) -> Bytes {
        let group = u8::try_from(group.0).unwrap_or(u8::MAX);
        let random_key = self.random_below(u64::from(self.plan.keys));
        [&[group][..], &u32::try_from(random_key).unwrap_or(0).to_be_bytes()].concat().into()
    }

    /// Generates a put, a delete or occasionally an empty write.
    fn random_write(&mut self, group: GroupId) -> Vec<(Bytes, Option<Bytes>)> {
        let random_key = self.random_key(group);
        match self.random_below(20) {
            0 => Vec::new(),
            _ if self.random_below(100) < percent(self.plan.deletes) => vec![(random_key, None)],
            n => {
                let size = if n == 1 { 600 } else { 24 };
                vec![(random_key, Some(vec![u8::try_from(n).unwrap_or(0); size].into()))]
            }
        }
    }

    pub(super) fn write(&mut self, group: GroupId) {
        if self.healed || self.plan.writes_per_second == 0 {
            return;
        }
        // The directory changes rarely.
        let rate = if group == GroupId::DIRECTORY { 2 } else { self.plan.writes_per_second };
        let values = self.random_write(group);
        let hole = self.random_below(3) / 2;
        self.commit(group, hole, values);
        let pause = self.random_below(2_000_000 / u64::from(rate));
        self.schedule(Duration::from_micros(pause), WorldEvent::Write(group));
    }

    /// Runs elections for stuck Raft groups and applies one membership change.
    pub(super) fn govern(&mut self) {
        for group in self.logs.keys().copied().collect::<Vec<_>>() {
            let Some((leader, stuck)) = self.logs.get(&group).map(|h| (h.leader, h.stuck_since))
            else {
                continue;
            };
            let stuck = if self.leads(leader, group) { None } else { stuck.or(Some(self.now)) };
            if let Some(log) = self.logs.get_mut(&group) {
                log.stuck_since = stuck;
            }
            if stuck.is_some_and(|since| self.now >= since + ELECTION_TIMEOUT) {
                self.elect(group);
            }
        }
        self.change_members();
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.learn_leaders(node);
        }
        self.schedule(GOVERN_INTERVAL, WorldEvent::Govern);
    }

    /// Makes a former leader step down once it can reach the new one.
    fn learn_leaders(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let (logs, net) = (&self.logs, &self.net);
        node.assumed_leader_of.retain(|g| {
            logs.get(g).is_some_and(|h| h.leader == id || !net.can_communicate(h.leader, id))
        });
    }

    /// Elects another voter that can reach a majority, if there is one.
    pub(super) fn elect(&mut self, group: GroupId) -> Option<NodeId> {
        let log = self.logs.get(&group)?;
        let old = log.leader;
        let voters = log.voters.clone();
        let eligible = voters.into_iter().filter(|v| *v != old && self.has_majority(*v, group));
        let eligible: Vec<NodeId> = eligible.collect();
        let index = self.random_below(eligible.len() as u64);
        let new = eligible.get(usize::try_from(index).ok()?).copied()?;
        let log = self.logs.get_mut(&group)?;
        log.leader = new;
        log.stuck_since = None;
        if let Some(node) = self.nodes.get_mut(&new) {
            node.assumed_leader_of.insert(group);
        }
        self.counts.elections += 1;
        self.mark(new, "leader", || format!("leads {group}"));
        Some(new)
    }

    pub(super) fn queue_change(&mut self, change: MembershipChange) {
        self.changes.push_back(change);
    }

    fn change_members(&mut self) {
        let Some(change) = self.changes.front().copied() else { return };
        let mut members = self.members();
        match change {
            MembershipChange::Join(node, region) => {
                members.push(self.plan.layout.member(node, region));
            }
            MembershipChange::Leave(node) => members.retain(|m| m.node != node),
        }
        let members = layout::encode(&members);
        if self.commit(GroupId::DIRECTORY, 0, vec![(MEMBERS.into(), Some(members))]).is_none() {
            return;
        }
        self.changes.pop_front();
        match change {
            MembershipChange::Join(node, region) => {
                let disk =
                    crate::pure::disk::ModelDisk::new(self.options.bug, self.options.page_records);
                self.nodes.insert(node, crate::pure::node::ModelNode::new(region, disk));
                self.start(node);
                self.counts.joined += 1;
            }
            MembershipChange::Leave(node) => {
                self.stop(node, 0);
                self.nodes.remove(&node);
                self.counts.left += 1;
            }
        }
    }

    /// Picks a random running node.
    pub(super) fn pick_running_node(&mut self) -> Option<NodeId> {
        let up: Vec<NodeId> =
            self.nodes.iter().filter(|(_, n)| n.is_running()).map(|(id, _)| *id).collect();
        let index = self.random_below(up.len() as u64);
        up.get(usize::try_from(index).ok()?).copied()
    }

    /// Issues one client request.
    pub(super) fn client_step(&mut self, session: usize) {
        let groups = self.logs.len() as u64 - 1;
        let group = GroupId(u32::try_from(1 + self.random_below(groups)).unwrap_or(1));
        match self.random_below(10) {
            0..=2 if !self.healed => {
                let values = self.random_write(group);
                if let Some(position) = self.commit(group, 0, values)
                    && let Some(tokens) = self.sessions.get_mut(session)
                {
                    tokens.advance(origin(group), position);
                }
            }
            3 => self.wait_for_propagation(session, group),
            _ => self.read(session, group),
        }
        let pause = 5 + self.random_below(60);
        self.schedule(Duration::from_millis(pause), WorldEvent::ClientStep(session));
    }

    /// Reads a key from a random node, with or without the session's tokens.
    fn read(&mut self, session: usize, group: GroupId) {
        let random_key = self.random_key(group);
        let use_token = self.random_below(2) == 0;
        let Some(id) = self.pick_running_node() else { return };
        let bug = self.options.bug;
        let group_origin = origin(group);
        let Some(tokens) = self.sessions.get(session) else { return };
        let floor = if use_token { tokens.get(group_origin) } else { 0 };
        let Some(node) = self.nodes.get(&id) else { return };
        let view = node.disk.view();
        let published = view.clock.get(group_origin);
        if published < floor && bug != Bug::FloorIgnored {
            self.counts.token_timeouts += 1;
            return;
        }
        let merged =
            node.replica.as_ref().map_or(published, |r| r.merged_clock().get(group_origin));
        let token = if bug == Bug::TokenOfMerged { merged } else { published };
        let record = view.visible_record(group, &random_key);
        let response = ClientResponse { node: id, group, key: &random_key, record, token, floor };
        self.checker.check(self.now, &Observation::Responded(response), &self.logs);
        self.counts.responses += 1;
        if let Some(tokens) = self.sessions.get_mut(session) {
            tokens.advance(group_origin, token);
        }
    }

    /// Checks with a voter whether the session's last position has fully propagated.
    fn wait_for_propagation(&mut self, session: usize, group: GroupId) {
        let Some(position) = self
            .sessions
            .get(session)
            .map(|t| t.get(origin(group)))
            .filter(|position| *position > 0)
        else {
            return;
        };
        let voters = self.logs.get(&group).map_or_default(|h| h.voters.clone());
        let index = usize::try_from(self.random_below(voters.len() as u64)).unwrap_or(0);
        let Some(id) = voters.get(index).copied().filter(|v| self.is_running(*v)) else { return };
        let Some(replica) = self.nodes.get(&id).and_then(|n| n.replica.as_ref()) else { return };
        let positions = Clock::from_iter([(origin(group), position)]);
        let coverage = replica.coverage(&positions, &CoverageScope::All);
        let has_majority =
            2 * coverage.reached.len() > coverage.reached.len() + coverage.missing.len();
        let reports_done =
            coverage.covered || self.options.bug == Bug::WaitAtMajority && has_majority;
        if !reports_done {
            self.counts.propagation_timeouts += 1;
            return;
        }
        let dot = Dot { origin: origin(group), sequence: position };
        let lacks = |id: &NodeId| {
            self.nodes.contains_key(id)
                && self.published_position(*id, group) < position
                && self.published_at(*id, dot).is_none()
        };
        let lacking = replica.members().map(|m| m.node).filter(lacks).collect();
        self.counts.fully_propagated += 1;
        self.checker.check(
            self.now,
            &Observation::FullyPropagated { node: id, lacking },
            &self.logs,
        );
    }
}

/// Converts a fraction to a percentage.
fn percent(fraction: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "between 0 and 100"
    )]
    let percent = (fraction * 100.0).clamp(0.0, 100.0) as u64;
    percent
}
