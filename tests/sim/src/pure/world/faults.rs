//! Starting and ending faults.

use std::time::Duration;

use tidegate_replica::{Dot, GroupId, NodeId};

use super::{MembershipChange, PureWorld};
use crate::pure::{
    group_log::origin,
    net::{Link, NetworkConditions},
    node::{ModelNode, SYNC_LATENCY},
    plan::{MemberIndex, PureFault, PureFaultEvent as Planned},
    state::WriteBatch,
};

/// Faults keep the cluster size within these limits.
const MEMBERS_MIN: usize = 2;
const MEMBERS_MAX: usize = 14;

impl PureWorld {
    fn member_at(&self, index: MemberIndex) -> Option<NodeId> {
        self.nodes.keys().nth(index % self.nodes.len().max(1)).copied()
    }

    fn is_up(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|n| n.replica.is_some())
    }

    /// Picks a node that is not a voter of any Raft group.
    fn non_voter_at(&self, index: MemberIndex) -> Option<NodeId> {
        let votes = |id: &NodeId| self.logs.values().any(|h| h.voters.contains(id));
        let all: Vec<NodeId> = self.nodes.keys().copied().filter(|id| !votes(id)).collect();
        all.get(index % all.len().max(1)).copied()
    }

    fn pair(&self, a: MemberIndex, b: MemberIndex) -> Option<Link> {
        let (a, b) = (self.member_at(a)?, self.member_at(b)?);
        (a != b).then_some((a, b))
    }

    fn region_of(&self, region: usize) -> usize {
        region % self.plan.layout.latency.len().max(1)
    }

    fn in_region(&self, region: usize) -> Vec<NodeId> {
        let region = self.region_of(region);
        self.nodes.iter().filter(|(_, n)| n.region == region).map(|(id, _)| *id).collect()
    }

    /// Returns the links that a fault closes, buffers or slows.
    fn affected_links(&self, fault: PureFault, victims: &[NodeId]) -> Vec<Link> {
        let all = || self.nodes.keys().copied();
        match (fault, victims) {
            (PureFault::OneWay(..), [a, b]) => vec![(*a, *b)],
            (PureFault::Partition(..) | PureFault::Hold(..) | PureFault::Slow(..), [a, b]) => {
                vec![(*a, *b), (*b, *a)]
            }
            (PureFault::Isolate(_), [a]) => all().flat_map(|b| [(*a, b), (b, *a)]).collect(),
            (PureFault::DropInbound(_), [a]) => all().map(|b| (b, *a)).collect(),
            (PureFault::IsolateRegion(_), inside) => {
                let outside: Vec<NodeId> = all().filter(|n| !inside.contains(n)).collect();
                let both = |a: &NodeId| {
                    outside.iter().flat_map(|b| [(*a, *b), (*b, *a)]).collect::<Vec<_>>()
                };
                inside.iter().flat_map(both).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the nodes that a fault targets. Empty if it is cluster-wide or has no valid target.
    fn victims(&self, fault: PureFault) -> Vec<NodeId> {
        match fault {
            PureFault::Crash(a, _)
            | PureFault::Offline(a)
            | PureFault::DiskFails(a)
            | PureFault::TornWrite(a) => {
                self.member_at(a).filter(|id| self.is_up(*id)).into_iter().collect()
            }
            PureFault::CrashRegion(region) => {
                self.in_region(region).into_iter().filter(|id| self.is_up(*id)).collect()
            }
            PureFault::IsolateRegion(region) => self.in_region(region),
            PureFault::Slow(a, b, _)
            | PureFault::Partition(a, b)
            | PureFault::OneWay(a, b)
            | PureFault::Hold(a, b) => self.pair(a, b).map_or_default(|(a, b)| vec![a, b]),
            PureFault::Unreadable(a)
            | PureFault::FullDisk(a)
            | PureFault::SlowDisk(a, _)
            | PureFault::Pause(a)
            | PureFault::ClockJump(a, _)
            | PureFault::Isolate(a)
            | PureFault::DropInbound(a) => self.member_at(a).into_iter().collect(),
            PureFault::Quarantine(a) => self.pick_quarantine_node(a).into_iter().collect(),
            PureFault::Wipe(a) | PureFault::Leave(a) | PureFault::BitRot(a, _) => {
                let is_allowed = self.nodes.len() > MEMBERS_MIN;
                self.non_voter_at(a).filter(|_| is_allowed).into_iter().collect()
            }
            PureFault::Storm(_)
            | PureFault::Elect(_)
            | PureFault::Collect
            | PureFault::Poison(_)
            | PureFault::Burst(..)
            | PureFault::Lift(_)
            | PureFault::Migrate
            | PureFault::Join(_) => Vec::new(),
        }
    }

    fn group_at(&self, index: usize) -> GroupId {
        self.logs.keys().nth(index % self.logs.len().max(1)).copied().unwrap_or_default()
    }

    pub(super) fn start_fault(&mut self, n: usize) {
        let Some(Planned { fault, .. }) = self.plan.events.get(n).copied() else {
            return;
        };
        let victims = self.victims(fault);
        let injected = self.inject(fault, &victims);
        self.counts.record_fault(fault.kind(), injected);
        if !injected {
            return;
        }
        let links = self.affected_links(fault, &victims);
        for link in &links {
            match fault {
                PureFault::Hold(..) => self.net.set_held(*link, true),
                PureFault::Slow(_, _, by) => self.net.slow(*link, Some(by)),
                _ => self.net.set_closed(*link, true),
            }
        }
        if self.options.timeline {
            let ends_at = self.plan.events.get(n).map_or(self.now, |e| e.end);
            for node in if victims.is_empty() {
                vec!["all".to_owned()]
            } else {
                victims.iter().map(ToString::to_string).collect()
            } {
                self.timeline.bar(&node, self.now, ends_at, fault.name(), fault.to_string());
            }
        }
        self.fault_targets.insert(n, (victims, links));
    }

    /// Applies a fault's effects other than on links. Returns `false` if it had no effect.
    fn inject(&mut self, fault: PureFault, victims: &[NodeId]) -> bool {
        match fault {
            PureFault::Crash(_, kept) => self.crash(victims, kept),
            PureFault::CrashRegion(_) | PureFault::Offline(_) => self.crash(victims, 1),
            PureFault::DiskFails(_) => self.update_running(victims, |n| n.disk_fails = true),
            PureFault::TornWrite(_) => self.update_running(victims, |n| n.tears_next_sync = true),
            PureFault::FullDisk(_) => self.update_running(victims, |n| n.disk.full = true),
            PureFault::BitRot(_, number) => self.try_each(victims, |world, id| {
                world.is_up(id)
                    && world.nodes.get_mut(&id).is_some_and(|n| n.disk.corrupt_row(number))
            }),
            PureFault::Quarantine(_) => self.try_each(victims, Self::write_quarantine),
            PureFault::Lift(group_at) => self.lift_quarantines(self.group_at(group_at)),
            PureFault::Migrate => self.start_migration(),
            PureFault::Unreadable(_) => self.update_running(victims, |n| n.disk.unreadable = true),
            PureFault::SlowDisk(_, latency) => {
                self.update_running(victims, |n| n.sync_latency = latency)
            }
            PureFault::Pause(_) => self.update_running(victims, |n| n.paused = true),
            PureFault::ClockJump(_, by) => {
                let now = self.now;
                self.update_running(victims, |n| n.clock.jump(now, by))
            }
            PureFault::Storm(conditions) => {
                self.net.conditions = conditions;
                true
            }
            PureFault::Elect(group_at) => self.elect(self.group_at(group_at)).is_some(),
            PureFault::Collect => self.collect_tombstones(),
            PureFault::Poison(group_at) => self.poison(self.group_at(group_at)),
            PureFault::Burst(group_at, entries) => self.burst(self.group_at(group_at), entries),
            PureFault::Wipe(_) => self.wipe(victims),
            PureFault::Join(region) => {
                let is_allowed = self.nodes.len() < MEMBERS_MAX;
                if is_allowed {
                    self.join(self.region_of(region));
                }
                is_allowed
            }
            PureFault::Leave(_) => {
                for node in victims {
                    self.queue_change(MembershipChange::Leave(*node));
                }
                !victims.is_empty()
            }
            _ => !victims.is_empty(),
        }
    }

    fn update_running(&mut self, victims: &[NodeId], change: impl Fn(&mut ModelNode)) -> bool {
        let mut any_applied = false;
        for id in victims {
            if let Some(node) = self.nodes.get_mut(id).filter(|n| n.replica.is_some()) {
                change(node);
                any_applied = true;
            }
        }
        any_applied
    }

    /// Calls `work` on every victim and returns `true` if any call succeeded.
    fn try_each(
        &mut self,
        victims: &[NodeId],
        mut work: impl FnMut(&mut Self, NodeId) -> bool,
    ) -> bool {
        let mut any_applied = false;
        for id in victims {
            any_applied |= work(self, *id);
        }
        any_applied
    }

    fn crash(&mut self, victims: &[NodeId], kept: usize) -> bool {
        for id in victims {
            self.stop(*id, kept);
        }
        !victims.is_empty()
    }

    /// Collects the tombstones that all running nodes have. Offline nodes will need a full state
    /// transfer.
    fn collect_tombstones(&mut self) -> bool {
        let up: Vec<NodeId> =
            self.nodes.iter().filter(|(_, n)| n.replica.is_some()).map(|(id, _)| *id).collect();
        let groups: Vec<GroupId> = self.logs.keys().copied().collect();
        let floor =
            |g: &GroupId| up.iter().map(|id| self.published_position(*id, *g)).min().unwrap_or(0);
        let floors: Vec<_> = groups.iter().map(|g| (origin(*g), floor(g))).collect();
        for id in &up {
            if let Some(node) = self.nodes.get_mut(id) {
                let rows = WriteBatch { collect: floors.clone(), ..WriteBatch::default() };
                node.disk.write(rows, crate::pure::disk::OnDurable::Nothing);
            }
            self.sync(*id);
        }
        self.counts.collected_without_all += u64::from(up.len() < self.nodes.len());
        up.len() < self.nodes.len() || floors.iter().any(|(_, floor)| *floor > 0)
    }

    fn poison(&mut self, group_at: GroupId) -> bool {
        let key = self.random_key(group_at);
        // The record will be committed at the next index.
        let sequence = self.logs.get(&group_at).map_or(1, |h| h.end() + 1);
        self.poison.insert(Dot { origin: origin(group_at), sequence });
        self.commit(group_at, 0, vec![(key, Some("poison".into()))]).is_some()
    }

    fn burst(&mut self, group_at: GroupId, entries: u32) -> bool {
        let mut any_applied = false;
        for _ in 0..entries {
            let key = self.random_key(group_at);
            any_applied |= self.commit(group_at, 0, vec![(key, Some("burst".into()))]).is_some();
        }
        any_applied
    }

    pub(super) fn join(&mut self, region: usize) {
        self.next_node += 1;
        self.queue_change(MembershipChange::Join(NodeId(self.next_node), region));
    }

    fn wipe(&mut self, victims: &[NodeId]) -> bool {
        for id in victims {
            let Some(region) = self.nodes.get(id).map(|n| n.region) else { continue };
            self.stop(*id, 0);
            self.queue_change(MembershipChange::Leave(*id));
            self.join(region);
        }
        !victims.is_empty()
    }

    pub(super) fn end_fault(&mut self, n: usize) {
        let Some(Planned { fault, .. }) = self.plan.events.get(n).copied() else {
            return;
        };
        let Some((victims, links)) = self.fault_targets.remove(&n) else { return };
        for link in links {
            match fault {
                PureFault::Hold(..) => {
                    self.net.set_held(link, false);
                    self.release(link);
                }
                PureFault::Slow(..) => self.net.slow(link, None),
                _ => self.net.set_closed(link, false),
            }
        }
        match fault {
            PureFault::FullDisk(_) => {
                for id in &victims {
                    if let Some(node) = self.nodes.get_mut(id) {
                        node.disk.full = false;
                    }
                }
            }
            PureFault::Crash(..)
            | PureFault::CrashRegion(_)
            | PureFault::Offline(_)
            | PureFault::DiskFails(_)
            | PureFault::TornWrite(_) => {
                for id in &victims {
                    self.restart(*id);
                }
            }
            PureFault::Unreadable(_) => {
                self.update_running(&victims, |n| n.disk.unreadable = false);
            }
            PureFault::SlowDisk(..) => {
                self.update_running(&victims, |n| n.sync_latency = SYNC_LATENCY);
            }
            PureFault::Pause(_) => {
                for id in &victims {
                    self.resume(*id);
                }
            }
            PureFault::Storm(_) => self.net.conditions = self.plan.conditions,
            _ => {}
        }
    }

    /// Restarts a node that is down, unless its removal is queued.
    fn restart(&mut self, id: NodeId) {
        let is_leaving = self.is_leaving(id);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.disk_fails = false;
        node.tears_next_sync = false;
        if node.replica.is_none() && !is_leaving {
            node.disk.unreadable = false;
            node.sync_latency = SYNC_LATENCY;
            node.paused = false;
            self.start(id);
        }
    }

    /// Resumes a paused node and delivers its buffered events.
    fn resume(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.paused = false;
        for event in core::mem::take(&mut node.inbox) {
            self.schedule(Duration::ZERO, event);
        }
    }

    /// Ends all faults and stops client writes.
    pub(crate) fn heal(&mut self) {
        for n in self.fault_targets.keys().copied().collect::<Vec<_>>() {
            self.end_fault(n);
        }
        self.scrub();
        self.net.conditions = NetworkConditions::IDEAL;
        self.plan.conditions = NetworkConditions::IDEAL;
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.restart(id);
        }
        self.healed = true;
    }
}
