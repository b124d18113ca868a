//! Injects one fault at a time: killing or pausing a node's process, killing a region, or breaking
//! or slowing the links between regions. Voter changes, disk replacements and damage to a store are
//! only started, so that the cluster's response overlaps with later faults.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use clap::ValueEnum as _;
use futures::future::join_all;
use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use rustix::process::{Pid, Signal, kill_process};
use tidegate_cli::BoxError;
use tidegate_proto::{
    cluster::v1::{ClearLinksRequest, Link, SetLinkRequest},
    propagation::v1::{GetReplicationStatusRequest, GroupStatus},
};

use super::{
    fleet::FleetNode, local::LocalCluster, membership::Membership, workload::WorkloadState,
};

/// Maximum number of attempts to configure a link on a node.
const SET_LINK_ATTEMPTS: u32 = 40;
/// Delay between those attempts.
const SET_LINK_RETRY_DELAY: Duration = Duration::from_millis(250);

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FaultKind {
    /// Kill a node's process and restart it
    Kill,
    /// Pause a node's process and resume it
    Pause,
    /// Partition a region in one or both directions
    Partition,
    /// Delay a region's messages
    Delay,
    /// Limit the bandwidth of a region's links
    Bandwidth,
    /// Drop the messages from one region to one other
    OneWay,
    /// Cut the link between two regions, which still reach the others
    BrokenLink,
    /// Kill all nodes of a region and restart them; the voters then span regions 200 ms apart
    Region,
    /// Change the voters to random nodes
    Voters,
    /// Kill a node's process and restart it with an empty disk
    Disk,
    /// Kill a node's process, damage a file of its store, and restart it
    Damage,
}

impl FaultKind {
    /// Returns whether the fault makes Raft groups change their members.
    pub(crate) fn changes_membership(self) -> bool {
        matches!(self, Self::Voters | Self::Disk | Self::Damage)
    }

    /// Returns whether the nodes apply the fault to their links, which needs development mode.
    pub(crate) fn is_link_fault(self) -> bool {
        matches!(
            self,
            Self::Partition | Self::Delay | Self::Bandwidth | Self::OneWay | Self::BrokenLink
        )
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// A fault that was injected.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    /// Start time.
    pub(crate) start: Duration,
    /// End time.
    pub(crate) end: Duration,
    pub(crate) kind: FaultKind,
    /// The affected nodes.
    pub(crate) nodes: Vec<u64>,
    /// Human-readable description.
    pub(crate) description: String,
}

/// The fault injector.
pub(crate) struct Nemesis {
    /// The enabled fault kinds.
    pub(crate) kinds: Vec<FaultKind>,
    /// The cluster, if the checker started it.
    pub(crate) local: Option<LocalCluster>,
    /// Process IDs of externally started nodes.
    pub(crate) pids: BTreeMap<u64, u32>,
    shared: Arc<WorkloadState>,
    membership: Membership,
    random: StdRng,
    faults: Vec<Fault>,
}

fn signal(pid: u32, signal: Signal) -> Result<(), BoxError> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or("invalid process ID")?;
    Ok(kill_process(pid, signal)?)
}

impl Nemesis {
    /// Creates a nemesis whose faults are determined by `seed`.
    pub(crate) fn new(
        kinds: Vec<FaultKind>,
        local: Option<LocalCluster>,
        pids: BTreeMap<u64, u32>,
        shared: Arc<WorkloadState>,
        seed: u64,
    ) -> Self {
        let random = StdRng::seed_from_u64(seed ^ 0x6e65_6d65_7369_7321);
        let membership = local.as_ref().map_or_else(Membership::default, |local| {
            Membership::new(local.voters.clone(), local.candidates.clone())
        });
        Self { kinds, local, pids, shared, membership, random, faults: Vec::new() }
    }

    fn pid(&mut self, node: u64) -> Option<u32> {
        self.local.as_ref().and_then(|l| l.pid(node)).or_else(|| self.pids.get(&node).copied())
    }

    /// Returns the IDs of the nodes whose processes are known.
    fn killable_nodes(&self) -> Vec<u64> {
        self.local.iter().flat_map(LocalCluster::nodes).chain(self.pids.keys().copied()).collect()
    }

    fn nodes_in(&self, regions: &[&String]) -> Vec<u64> {
        let nodes = self.shared.fleet.nodes.iter().filter(|node| regions.contains(&&node.region));
        nodes.map(|node| node.number).collect()
    }

    fn random_duration(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.random.random_range(from..to))
    }

    /// Injects faults until the run ends, then heals the cluster. Returns the injected faults.
    pub(crate) async fn run(mut self) -> (Vec<Fault>, Option<LocalCluster>) {
        // Each round has every kind once, so that a short run does not miss one by chance.
        let mut round = Vec::new();
        while !self.shared.is_stopped() {
            let overlaps = self.faults.last().is_some_and(|fault| fault.kind.changes_membership())
                && self.random.random_bool(0.6);
            let (from, to) = if overlaps { (1, 500) } else { (1_000, 3_000) };
            let interval = self.random_duration(from, to);
            self.sleep(interval).await;
            if self.shared.is_stopped() {
                continue;
            }
            if round.is_empty() {
                round.clone_from(&self.kinds);
                round.shuffle(&mut self.random);
            }
            let Some(kind) = round.pop() else { continue };
            let start = self.shared.recorder.now();
            match self.inject(kind).await {
                Ok((nodes, description)) => {
                    let end = self.shared.recorder.now();
                    eprintln!("fault: {description}");
                    self.faults.push(Fault { start, end, kind, nodes, description });
                }
                Err(error) => {
                    tracing::warn!(%error, ?kind, "failed to inject fault");
                    if kind.is_link_fault() {
                        // Undo a partially applied fault, which would be missing from the report.
                        self.clear_links().await;
                    }
                }
            }
        }
        self.heal().await;
        (self.faults, self.local)
    }

    /// Sleeps for `time` or until the run ends.
    async fn sleep(&self, time: Duration) {
        let end = tokio::time::Instant::now() + time;
        while tokio::time::Instant::now() < end && !self.shared.is_stopped() {
            tokio::time::sleep(Duration::from_millis(50).min(time)).await;
        }
    }

    async fn inject(&mut self, kind: FaultKind) -> Result<(Vec<u64>, String), BoxError> {
        match kind {
            FaultKind::Kill | FaultKind::Pause => {
                let node = self.killable_nodes().choose(&mut self.random).copied();
                let node = node.ok_or("no node processes are known; pass --pids or --local")?;
                let time = self.random_duration(300, 5_000);
                if kind == FaultKind::Kill {
                    self.kill(node, time).await?;
                    Ok((vec![node], format!("n{node} was killed")))
                } else {
                    self.pause_node(node, time).await?;
                    Ok((vec![node], format!("n{node} was paused")))
                }
            }
            FaultKind::Partition | FaultKind::Delay => self.inject_link_fault(kind).await,
            FaultKind::Bandwidth => self.limit_bandwidth().await,
            FaultKind::OneWay | FaultKind::BrokenLink => self.break_link(kind).await,
            FaultKind::Voters => {
                let voters =
                    self.membership.change_voters(&self.shared.fleet, &mut self.random).await?;
                let description = format!("the voters were changed to {voters:?}");
                Ok((voters, description))
            }
            FaultKind::Disk => {
                let node = self.membership.select_disk(&self.shared.fleet, &mut self.random).await;
                let node = node.ok_or("no disk can be replaced safely at the moment")?;
                self.local.as_mut().ok_or("disk requires --local")?.replace_disk(node)?;
                Ok((vec![node], format!("the disk of n{node} was replaced")))
            }
            FaultKind::Damage => self.damage_store().await,
            FaultKind::Region => self.kill_region().await,
        }
    }

    /// Kills each region in turn, for long enough that the others must elect new leaders.
    async fn kill_region(&mut self) -> Result<(Vec<u64>, String), BoxError> {
        let earlier = self.faults.iter().filter(|fault| fault.kind == FaultKind::Region).count();
        let regions = self.shared.fleet.regions();
        let region = regions.iter().cycle().nth(earlier).ok_or("the cluster has no regions")?;
        let nodes = self.nodes_in(&[region]);
        let local = self.local.as_mut().ok_or("region requires --local")?;
        nodes.iter().try_for_each(|node| local.kill(*node))?;
        let time = self.random_duration(8_000, 15_000);
        self.sleep(time).await;
        self.local.as_mut().map_or(Ok(()), LocalCluster::start_missing)?;
        self.wait_for_nodes(&nodes).await;
        Ok((nodes, format!("all nodes in {region} were killed")))
    }

    /// Waits a while for restarted nodes to catch up, so that the next fault does not
    /// find the cluster without two regions.
    async fn wait_for_nodes(&self, nodes: &[u64]) {
        for node in self.shared.fleet.nodes.iter().filter(|node| nodes.contains(&node.number)) {
            for _ in 0..SET_LINK_ATTEMPTS {
                let status = node.client().send(&GetReplicationStatusRequest {}).await;
                let is_fresh = |group: &GroupStatus| group.staleness_bound.is_some();
                if self.shared.is_stopped() || status.is_ok_and(|s| s.groups.iter().all(is_fresh)) {
                    break;
                }
                tokio::time::sleep(SET_LINK_RETRY_DELAY).await;
            }
        }
    }

    async fn damage_store(&mut self) -> Result<(Vec<u64>, String), BoxError> {
        let fleet = &self.shared.fleet;
        let node = self.membership.select_disk(fleet, &mut self.random).await;
        let node = node.ok_or("no store can be damaged safely at the moment")?;
        // This fails while the node is still healing from earlier damage.
        let target = fleet.nodes.iter().find(|target| target.number == node);
        let client = target.ok_or("the node is not checked")?.client();
        client.send(&GetReplicationStatusRequest {}).await?;
        let local = self.local.as_mut().ok_or("damage requires --local")?;
        let damage = local.damage_store(node, &mut self.random)?;
        Ok((vec![node], format!("on n{node}, {damage}")))
    }

    async fn kill(&mut self, node: u64, time: Duration) -> Result<(), BoxError> {
        match &mut self.local {
            Some(local) if local.pid(node).is_some() => {
                local.kill(node)?;
                self.sleep(time).await;
                self.local.as_mut().map_or(Ok(()), |local| local.start(node))
            }
            // An external supervisor is expected to restart it.
            _ => signal(self.pid(node).ok_or("the process no longer exists")?, Signal::KILL),
        }
    }

    async fn pause_node(&mut self, node: u64, time: Duration) -> Result<(), BoxError> {
        let pid = self.pid(node).ok_or("the process no longer exists")?;
        signal(pid, Signal::STOP)?;
        self.sleep(time).await;
        signal(pid, Signal::CONT)
    }

    /// Configures a link on every node in its source region. Retries because a node that was killed
    /// may still be starting.
    async fn set_link(&self, link: &Link) -> Result<(), BoxError> {
        for node in self.shared.fleet.nodes.iter().filter(|n| n.region == link.from_region) {
            let mut attempts = 1;
            while let Err(error) =
                node.client().send(&SetLinkRequest { link: Some(link.clone()) }).await
            {
                if attempts == SET_LINK_ATTEMPTS || self.shared.is_stopped() {
                    return Err(error.into());
                }
                attempts += 1;
                tokio::time::sleep(SET_LINK_RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    async fn inject_link_fault(&mut self, kind: FaultKind) -> Result<(Vec<u64>, String), BoxError> {
        let regions = self.shared.fleet.regions();
        let region = regions.choose(&mut self.random).filter(|_| regions.len() >= 2);
        let region = region.ok_or("link faults require at least two regions")?;
        let is_symmetric = self.random.random_bool(0.6);
        let template = Link {
            partitioned: kind == FaultKind::Partition,
            delay: (kind == FaultKind::Delay).then(|| prost_types::Duration {
                seconds: 0,
                nanos: self.random.random_range(50..900) * 1_000_000,
            }),
            ..Link::default()
        };
        let link = |from: &str, to: &str| Link {
            from_region: from.to_owned(),
            to_region: to.to_owned(),
            ..template.clone()
        };
        for other in regions.iter().filter(|other| *other != region) {
            self.set_link(&link(region, other)).await?;
            if is_symmetric {
                self.set_link(&link(other, region)).await?;
            }
        }
        let time = self.random_duration(500, 8_000);
        self.sleep(time).await;
        self.clear_links().await;
        let nodes = self.nodes_in(&[region]);
        let direction = if is_symmetric { "in both directions" } else { "in one direction" };
        let effect = if kind == FaultKind::Partition { "partitioned" } else { "delayed" };
        Ok((nodes, format!("{region} was {effect} {direction}")))
    }

    /// Returns a link without a fault, which has a delay if the local regions are distant.
    fn usual_link(&self, from: &str, to: &str) -> Link {
        let mut links = self.local.iter().flat_map(|local| &local.links);
        let usual = links.find(|link| link.from_region == from && link.to_region == to);
        Link {
            from_region: from.to_owned(),
            to_region: to.to_owned(),
            delay: usual.and_then(|link| Duration::from_millis(link.delay_ms).try_into().ok()),
            ..Link::default()
        }
    }

    /// Applies link faults for long enough that leaders can move, and then removes them.
    async fn hold_links(&mut self, links: &[Link]) -> Result<(), BoxError> {
        for link in links {
            self.set_link(link).await?;
        }
        let time = self.random_duration(3_000, 15_000);
        self.sleep(time).await;
        self.clear_links().await;
        Ok(())
    }

    async fn limit_bandwidth(&mut self) -> Result<(Vec<u64>, String), BoxError> {
        let mut regions = self.shared.fleet.regions();
        regions.shuffle(&mut self.random);
        let (region, others) = regions.split_first().ok_or("the cluster has no regions")?;
        // The workload's writes are small, so only a low limit makes messages queue.
        let kilobits: u64 = 100 << self.random.random_range(0..5_u32);
        let limited = |(from, to): (&String, &String)| Link {
            bits_per_second: kilobits * 1_000,
            ..self.usual_link(from, to)
        };
        let pairs = others.iter().flat_map(|other| [(region, other), (other, region)]);
        let links: Vec<Link> = pairs.map(limited).collect();
        self.hold_links(&links).await?;
        Ok((self.nodes_in(&[region]), format!("{region} was limited to {kilobits} kbit/s")))
    }

    async fn break_link(&mut self, kind: FaultKind) -> Result<(Vec<u64>, String), BoxError> {
        let mut regions = self.shared.fleet.regions();
        regions.shuffle(&mut self.random);
        let [from, to, ..] = regions.as_slice() else {
            return Err("link faults require at least two regions".into());
        };
        let mut links = vec![Link { partitioned: true, ..self.usual_link(from, to) }];
        let description = if kind == FaultKind::OneWay {
            format!("messages from {from} to {to} were dropped")
        } else {
            links.push(Link { partitioned: true, ..self.usual_link(to, from) });
            format!("the link between {from} and {to} was cut")
        };
        self.hold_links(&links).await?;
        Ok((self.nodes_in(&[from, to]), description))
    }

    /// Removes the link faults, and restores the usual delays of a local cluster.
    async fn clear_links(&self) {
        join_all(self.shared.fleet.nodes.iter().map(|node| self.clear_links_of(node))).await;
    }

    async fn clear_links_of(&self, node: &FleetNode) {
        // A node that restarted has already lost its link faults.
        if let Err(error) = node.client().send(&ClearLinksRequest {}).await {
            tracing::debug!(node = node.name, %error, "failed to clear links");
        }
        let links = self.local.iter().flat_map(|local| &local.links);
        for link in links.filter(|link| link.from_region == node.region) {
            let link = self.usual_link(&link.from_region, &link.to_region);
            if let Err(error) = node.client().send(&SetLinkRequest { link: Some(link) }).await {
                tracing::debug!(node = node.name, %error, "failed to restore a delay");
            }
        }
    }

    async fn heal(&mut self) {
        if self.kinds.iter().any(|kind| kind.is_link_fault()) {
            self.clear_links().await;
        }
        if let Some(local) = &mut self.local
            && let Err(error) = local.start_missing()
        {
            tracing::warn!(%error, "failed to restart node");
        }
    }
}
