//! Starting and ending faults, and supervising hosts.

use std::{collections::BTreeSet, num::NonZeroU64, time::Duration};

use rand::RngExt;
use turmoil::Sim;

use super::{CLIENTS_HOST, HostAlert, Machine, RESTART_DELAY, SimCluster};
use crate::{
    network::host,
    operator::TopologyChange,
    plan::{Fault, HOME, NODES, NodeIndex},
};

/// Faults do not grow the cluster beyond this size.
const MEMBERS_MAX: usize = 8;

/// Minimum age of a disk copy that is restored.
const COPY_AGE_MIN: Duration = Duration::from_millis(2_500);

/// Time for a node to detect that its disk was rolled back.
const ROLLBACK_DETECTION_TIME: Duration = Duration::from_secs(4);

/// The number of large policies that a client writes when a node's bandwidth becomes limited.
const LARGE_WRITES: u32 = 8;

/// Returns `true` if the fault partitions its targets from other nodes.
fn is_partition(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Partition(..)
            | Fault::OneWay(..)
            | Fault::Hold(..)
            | Fault::Isolate(_)
            | Fault::RegionLink(..)
    )
}

/// Picks two distinct items, or fewer if there are not enough.
fn distinct_pair<T: Clone>(items: &[T], a: usize, b: usize) -> Vec<T> {
    let count = items.len().max(2);
    let (a, b) = (a % count, (a % count + 1 + b % (count - 1)) % count);
    [a, b].iter().filter_map(|index| items.get(*index).cloned()).collect()
}

impl SimCluster {
    pub(crate) fn members(&self) -> Vec<u64> {
        let roster = self.roster.lock();
        self.machines.keys().copied().filter(|n| !roster.removed.contains(n)).collect()
    }

    fn member_at(&self, index: NodeIndex) -> Vec<u64> {
        let members = self.members();
        members.get(index % members.len().max(1)).copied().into_iter().collect()
    }

    /// Picks two distinct nodes.
    fn pair(&self, a: NodeIndex, b: NodeIndex) -> Vec<u64> {
        distinct_pair(&self.members(), a, b)
    }

    /// Returns the members that are with the voters (if `home`), or the others.
    fn members_by_region(&self, home: bool) -> Vec<u64> {
        let roster = self.roster.lock();
        let members = self.machines.keys().copied().filter(|n| !roster.removed.contains(n));
        members.filter(|n| roster.is_with_voters(*n) == home).collect()
    }

    /// Returns the members in the region of the one at `index`.
    fn region_at(&self, index: NodeIndex) -> Vec<u64> {
        let (mut members, chosen) = (self.members(), self.member_at(index));
        let roster = self.roster.lock();
        members.retain(|n| chosen.iter().any(|chosen| roster.region(*chosen) == roster.region(*n)));
        members
    }

    /// Returns the members of two distinct regions.
    fn region_pair(&self, a: NodeIndex, b: NodeIndex) -> Vec<u64> {
        let mut members = self.members();
        let roster = self.roster.lock();
        let regions: BTreeSet<String> = members.iter().map(|n| roster.region(*n)).collect();
        let regions: Vec<String> = regions.into_iter().collect();
        let pair = distinct_pair(&regions, a, b);
        members.retain(|n| pair.len() == 2 && pair.contains(&roster.region(*n)));
        members
    }

    /// Returns `true` if no disk is faulty and no topology change is in progress.
    fn can_lose_disk(&self) -> bool {
        self.faulty_disk.is_none() && self.roster.lock().is_idle()
    }

    /// Returns the nodes that a fault targets. Empty if it does not apply to the current cluster.
    fn victims(&self, fault: &Fault) -> Vec<u64> {
        match fault {
            Fault::Crash(index)
            | Fault::Isolate(index)
            | Fault::FullDisk(index)
            | Fault::ClockJump(index, ..)
            | Fault::Drift(index, _)
            | Fault::TornWrite(index)
            | Fault::SyncFails(index)
            | Fault::ReadOnly(index)
            | Fault::Bandwidth(index, _)
            | Fault::Nat(index)
            | Fault::Pause(index) => self.member_at(*index),
            Fault::Offline(index) => {
                let remote = self.members_by_region(false);
                let offline = remote.get(index % remote.len().max(1)).copied();
                offline.filter(|n| !self.is_sole_voter(*n)).into_iter().collect()
            }
            Fault::Power => self.members_by_region(true),
            Fault::RegionLoss(index) => self.region_at(*index),
            Fault::RegionLink(a, b) => self.region_pair(*a, *b),
            Fault::Partition(a, b)
            | Fault::OneWay(a, b)
            | Fault::Hold(a, b)
            | Fault::Slow(a, b, _) => self.pair(*a, *b),
            Fault::BitRot(index, _)
            | Fault::Wipe(index)
            | Fault::NewDisk(index)
            | Fault::WrongKey(index)
            | Fault::CloneNode(index)
            | Fault::OldDisk(index)
                if self.can_lose_disk() =>
            {
                let mut lost = self.member_at(*index);
                lost.retain(|n| !self.is_sole_voter(*n));
                lost
            }
            Fault::Swap(a, b) if self.can_lose_disk() => self.pair(*a, *b),
            Fault::CloneCluster if self.can_lose_disk() => self.members(),
            Fault::ReplaceVoter(index) if self.can_lose_disk() => {
                let home = self.members_by_region(true);
                home.get(index % home.len().max(1)).copied().into_iter().collect()
            }
            Fault::Leave(index) if self.can_lose_disk() => {
                let remote = self.members_by_region(false);
                let enough = remote.len() > 1;
                let leaving = remote.get(index % remote.len().max(1)).copied().filter(|_| enough);
                leaving.filter(|n| !self.is_sole_voter(*n)).into_iter().collect()
            }
            Fault::Migrate if self.can_lose_disk() => self.members_by_region(true),
            Fault::MigrateRegion(index) if self.can_lose_disk() => self.migration_target(*index),
            Fault::BitRot(..)
            | Fault::Wipe(_)
            | Fault::ReplaceVoter(_)
            | Fault::Leave(_)
            | Fault::Migrate
            | Fault::MigrateRegion(_)
            | Fault::OldDisk(_)
            | Fault::NewDisk(_)
            | Fault::Swap(..)
            | Fault::WrongKey(_)
            | Fault::CloneNode(_)
            | Fault::CloneCluster
            | Fault::Join(_) => Vec::new(),
        }
    }

    /// Returns the node outside the home region that an account migrates to, if there is one.
    fn migration_target(&self, index: usize) -> Vec<u64> {
        if let Some(voter) = self.roster.lock().sole_remote_voter {
            return vec![voter];
        }
        let mut remote = self.members_by_region(false);
        // A node that is offline for a long time would keep the account fenced for just as long.
        remote.retain(|n| !self.fault_targets.values().any(|targets| targets.contains(n)));
        remote.get(index % remote.len().max(1)).copied().into_iter().collect()
    }

    /// Returns `true` if the node is the only voter of a Raft group, so that losing its disk would
    /// lose data.
    fn is_sole_voter(&self, node: u64) -> bool {
        self.roster.lock().sole_remote_voter == Some(node)
    }

    pub(super) fn machines_for(&self, nodes: &[u64]) -> Vec<&Machine> {
        nodes.iter().filter_map(|n| self.machines.get(n)).collect()
    }

    /// Starts the fault at `index` in the plan. Returns `true` if it was injected.
    pub fn start_fault(&mut self, sim: &mut Sim<'_>, index: usize, fault: &Fault) -> bool {
        if sim.elapsed() < self.quiet_until {
            return false;
        }
        let victims = self.victims(fault);
        let injected = self.inject(sim, fault, &victims);
        if injected {
            if is_partition(fault) {
                self.roster.lock().partitioned.extend(&victims);
            }
            self.fault_targets.insert(index, victims);
        }
        injected
    }

    /// Injects a network fault. Returns `false` if `fault` is another kind.
    fn inject_network_fault(&self, sim: &mut Sim<'_>, fault: &Fault, victims: &[u64]) -> bool {
        match (fault, victims) {
            (Fault::Partition(..), [a, b]) => sim.partition(host(*a), host(*b)),
            (Fault::OneWay(..), [a, b]) => sim.partition_oneway(host(*a), host(*b)),
            (Fault::Hold(..), [a, b]) => sim.hold(host(*a), host(*b)),
            (Fault::Slow(_, _, delay), [a, b]) => {
                sim.set_link_latency(host(*a), host(*b), *delay);
            }
            (Fault::Isolate(_), [a]) => {
                for other in self.others(*a) {
                    sim.partition(host(*a), host(other));
                }
            }
            (Fault::Pause(_), [a]) => {
                for other in self.others(*a) {
                    sim.hold(host(*a), host(other));
                }
                sim.hold(host(*a), CLIENTS_HOST);
            }
            (Fault::Bandwidth(_, rate), [a]) => {
                self.paths.lock().limit(*a, NonZeroU64::new(*rate).unwrap_or(NonZeroU64::MIN));
                self.roster.lock().large_writes_due += LARGE_WRITES;
            }
            (Fault::Nat(_), [a]) => self.paths.lock().set_behind_nat(*a, true),
            (Fault::RegionLink(..), [_, ..]) => self.set_regions_cut(sim, victims, true),
            _ => return false,
        }
        true
    }

    #[expect(clippy::too_many_lines, reason = "a linear sequence of steps")]
    fn inject(&mut self, sim: &mut Sim<'_>, fault: &Fault, victims: &[u64]) -> bool {
        let now = sim.elapsed();
        match (fault, victims) {
            (Fault::Crash(_) | Fault::Power | Fault::RegionLoss(_) | Fault::Offline(_), _) => {
                let kept = self.random.random_range(0..8);
                for node in victims {
                    self.cut_power(sim, *node, kept);
                }
                if matches!(fault, Fault::Offline(_)) {
                    self.offline.extend(victims);
                }
            }
            (Fault::FullDisk(_), _) => {
                self.machines_for(victims).iter().for_each(|m| m.disk.set_full(true));
            }
            // These two are only armed here and trigger at a later write.
            (Fault::TornWrite(_), _) => {
                self.machines_for(victims).iter().for_each(|m| m.disk.arm_torn_write());
            }
            (Fault::SyncFails(_), _) => {
                for machine in self.machines_for(victims) {
                    let _was_armed = machine.disk.arm_sync_failure(true);
                }
            }
            (Fault::ClockJump(_, jump, wall_ms), _) => {
                let jump = |m: &&Machine| m.skew.lock().jump(now, *jump, *wall_ms);
                self.machines_for(victims).iter().for_each(jump);
            }
            (Fault::Drift(_, ppm), _) => {
                self.machines_for(victims).iter().for_each(|m| m.skew.lock().set_drift(now, *ppm));
            }
            (Fault::BitRot(_, number), [a]) => {
                let corrupted = self.machines.get(a).is_some_and(|m| m.disk.corrupt_row(*number));
                self.faulty_disk = corrupted.then_some(*a);
                return corrupted;
            }
            (Fault::OldDisk(_), [a]) => {
                let copy = self.machines.get(a).map(|machine| (now, machine.disk.copy()));
                self.copies.extend(copy.map(|copy| (*a, copy)));
            }
            (Fault::Wipe(_), [a]) => {
                self.cut_power(sim, *a, 0);
                self.replace(sim, *a);
            }
            (Fault::ReplaceVoter(_), [a]) => {
                let region = self.roster.lock().region(*a);
                let new = self.join(sim, &region);
                self.roster.lock().enqueue(TopologyChange::Replace { old: *a, new });
            }
            (Fault::Leave(_), [a]) => {
                self.roster.lock().enqueue(TopologyChange::Leave { node: *a });
            }
            (Fault::Migrate, [_, ..]) => {
                self.roster.lock().enqueue(TopologyChange::Migrate { home: None });
            }
            (Fault::MigrateRegion(_), [a]) => {
                let mut roster = self.roster.lock();
                roster.sole_remote_voter = Some(*a);
                roster.enqueue(TopologyChange::Migrate { home: Some(*a) });
            }
            (Fault::Join(region), _) => {
                if self.members().len() >= MEMBERS_MAX || !self.can_lose_disk() {
                    return false;
                }
                let region = NODES.get(region % NODES.len()).map_or(HOME, |(_, r)| r);
                let node = self.join(sim, region);
                self.roster.lock().enqueue(TopologyChange::Join { node });
                return true;
            }
            _ => {
                return self.inject_network_fault(sim, fault, victims)
                    || self.inject_operator_error(sim, fault, victims);
            }
        }
        !victims.is_empty()
    }

    pub(crate) fn cut_power(&mut self, sim: &mut Sim<'_>, node: u64, kept: usize) {
        sim.crash(host(node));
        self.restarts.remove(&node);
        if let Some(machine) = self.machines.get(&node) {
            self.events.batches_lost += machine.disk.lose_power(kept) as u64;
            if let Some(observer) = machine.disk.observer.get() {
                observer.lock().on_stop(node);
            }
        }
    }

    /// Starts a new node that knows only its peer addresses.
    fn join(&mut self, sim: &mut Sim<'_>, region: &str) -> u64 {
        let node = self.next_node;
        self.next_node += 1;
        self.roster.lock().regions.insert(node, region.to_owned());
        self.add_host(sim, node);
        for other in self.others(node) {
            self.set_latency(sim, node, other);
        }
        node
    }

    /// Permanently removes a node and its disk, and replaces it with a new node.
    fn replace(&mut self, sim: &mut Sim<'_>, old: u64) {
        sim.crash(host(old));
        self.restarts.remove(&old);
        let region = {
            let mut roster = self.roster.lock();
            roster.removed.insert(old);
            roster.serving.remove(&old);
            roster.region(old)
        };
        let new = self.join(sim, &region);
        self.roster.lock().enqueue(TopologyChange::Replace { old, new });
    }

    pub(crate) fn restart(&mut self, sim: &mut Sim<'_>, node: u64) {
        let is_removed = self.roster.lock().removed.contains(&node);
        if !is_removed && !sim.is_host_running(host(node)) {
            self.refresh_config(node);
            sim.bounce(host(node));
            self.last_disruption = sim.elapsed();
        }
    }

    /// Ends the fault at `index` in the plan. Returns `true` if it was armed but never triggered.
    pub fn end_fault(&mut self, sim: &mut Sim<'_>, index: usize, fault: &Fault) -> bool {
        let Some(victims) = self.fault_targets.remove(&index) else { return false };
        self.last_disruption = sim.elapsed();
        if is_partition(fault) {
            let mut roster = self.roster.lock();
            roster.partitioned.retain(|node| !victims.contains(node));
        }
        match (fault, victims.as_slice()) {
            (
                Fault::Crash(_)
                | Fault::Power
                | Fault::RegionLoss(_)
                | Fault::Offline(_)
                | Fault::NewDisk(_),
                nodes,
            ) => {
                for node in nodes {
                    self.restart(sim, *node);
                }
            }
            (Fault::Partition(..) | Fault::OneWay(..), [a, b]) => sim.repair(host(*a), host(*b)),
            (Fault::Hold(..), [a, b]) => sim.release(host(*a), host(*b)),
            (Fault::Slow(..), [a, b]) => self.set_latency(sim, *a, *b),
            (Fault::Bandwidth(..), [a]) => self.paths.lock().remove_limit(*a),
            (Fault::Nat(_), [a]) => self.paths.lock().set_behind_nat(*a, false),
            (Fault::RegionLink(..), nodes) => self.set_regions_cut(sim, nodes, false),
            (Fault::Isolate(_), [a]) => {
                for other in self.others(*a) {
                    sim.repair(host(*a), host(other));
                }
            }
            (Fault::Pause(_), [a]) => {
                for other in self.others(*a) {
                    sim.release(host(*a), host(other));
                }
                sim.release(host(*a), CLIENTS_HOST);
            }
            (Fault::FullDisk(_), nodes) => {
                self.machines_for(nodes).iter().for_each(|m| m.disk.set_full(false));
            }
            (Fault::ReadOnly(_), nodes) => {
                self.machines_for(nodes).iter().for_each(|m| m.disk.set_read_only(false));
            }
            (Fault::Swap(..) | Fault::WrongKey(_), nodes) => {
                for node in nodes {
                    self.restart_with(sim, *node, None);
                }
            }
            (Fault::TornWrite(_), nodes) => {
                let never_triggered =
                    self.machines_for(nodes).iter().all(|m| m.disk.disarm_torn_write());
                self.stop_unpowered_hosts(sim);
                for node in nodes {
                    self.restart(sim, *node);
                }
                return never_triggered;
            }
            (Fault::SyncFails(_), nodes) => {
                return self.machines_for(nodes).iter().all(|m| m.disk.arm_sync_failure(false));
            }
            (Fault::BitRot(..), [a]) if self.faulty_disk == Some(*a) => {
                self.machines_for(&victims).iter().for_each(|m| m.disk.arm_file_damage());
                self.cut_power(sim, *a, 0);
                self.restart(sim, *a);
            }
            (Fault::OldDisk(_), [a]) => return !self.restore_old_disk(sim, *a),
            _ => {}
        }
        false
    }

    /// Restores an older copy of a node's disk if all other nodes are running. Returns `true` if it
    /// did.
    fn restore_old_disk(&mut self, sim: &mut Sim<'_>, node: u64) -> bool {
        let now = sim.elapsed();
        let Some((copied_at, rows)) = self.copies.remove(&node) else { return false };
        // A rollback of the last second is undetectable, since peers may not know about it yet.
        let is_old = now.saturating_sub(copied_at) >= COPY_AGE_MIN;
        let all_running = self.fault_targets.is_empty()
            && self.restarts.is_empty()
            && self.members().iter().all(|n| sim.is_host_running(host(*n)));
        if !is_old || !all_running || !self.can_lose_disk() || self.is_sole_voter(node) {
            return false;
        }
        self.replace_store(sim, node, rows);
        self.restart(sim, node);
        self.quiet_until = now + ROLLBACK_DETECTION_TIME;
        true
    }

    /// Handles host alerts and restarts the nodes that are due.
    pub fn supervise(&mut self, sim: &mut Sim<'_>) {
        if !self.can_lose_disk() {
            self.last_disruption = sim.elapsed();
        }
        self.stop_unpowered_hosts(sim);
        let alerts = core::mem::take(&mut *self.alerts.lock());
        for (node, alert) in alerts {
            match alert {
                HostAlert::BadStart => drop(self.events.bad_starts.insert(node)),
                HostAlert::Terminated => {
                    self.events.restarts += 1;
                    self.cut_power(sim, node, 0);
                    self.restarts.insert(node, sim.elapsed() + RESTART_DELAY);
                }
            }
        }
        while let Some((node, _)) =
            self.restarts.iter().find(|(_, due)| **due <= sim.elapsed()).map(|(n, d)| (*n, *d))
        {
            self.restarts.remove(&node);
            self.restart(sim, node);
        }
        self.release_faulty_disk();
        let leaving = core::mem::take(&mut self.roster.lock().leaving);
        for node in leaving {
            self.cut_power(sim, node, 0);
        }
    }

    /// Stops the hosts whose power has failed during a write.
    fn stop_unpowered_hosts(&mut self, sim: &mut Sim<'_>) {
        let failed = self.machines.iter().filter(|(_, machine)| machine.disk.has_power_failed());
        let nodes: Vec<u64> = failed.map(|(node, _)| *node).collect();
        for node in nodes {
            let kept = self.random.random_range(0..4);
            self.cut_power(sim, node, kept);
        }
    }

    /// Lets other disks fail once the damaged one has healed and its node has rejoined.
    fn release_faulty_disk(&mut self) {
        let Some(node) = self.faulty_disk else { return };
        let Some(Machine { disk, .. }) = self.machines.get(&node) else { return };
        if disk.is_damaged() {
            return;
        }
        self.faulty_disk = None;
        if disk.has_healed() {
            self.events.stores_healed += 1;
            self.roster.lock().enqueue(TopologyChange::Readmit { node });
        }
    }

    /// Ends topology changes.
    pub fn heal(&self) {
        self.roster.lock().close();
    }
}
