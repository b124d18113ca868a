//! Operator errors: replaced, swapped and cloned disks, and wrong keys.

use std::{sync::Arc, time::Duration};

use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_cluster::config::NodeConfig;
use tidegate_node::Node;
use tidegate_store::{Committer, Engine, MemoryEngine, NodeStore, StoreError};
use turmoil::Sim;

use super::{Alerts, DiskImage, HostAlert, SimCluster, SimDisk, SimPlatform, Skew};
use crate::{network::host, operator::TopologyChange, plan::Fault};

/// Time for a clone to detect that its original is running.
const CLONE_DETECTION_TIME: Duration = Duration::from_secs(6);

/// A program that runs on a compromised node's host instead of the node.
pub(crate) trait Impostor: std::fmt::Debug + Send + Sync {
    fn run(&self) -> LocalBoxFuture<'static, ()>;
}

/// An abnormal start: one that the node must reject, or an impostor.
#[derive(Clone, Debug)]
pub(super) enum Misconfiguration {
    /// The disk is a clone of a running node's or belongs to another node.
    Disk(Arc<SimDisk>),
    WrongKey,
    /// An adversary runs instead of the node.
    Compromised(Arc<dyn Impostor>),
}

impl Misconfiguration {
    /// Starts the misconfigured node and raises an alert if it comes up.
    pub(super) async fn start_node(
        self,
        mut config: NodeConfig,
        mut platform: SimPlatform,
        alerts: Alerts,
    ) {
        match self {
            Self::Disk(disk) => platform.disk = disk,
            Self::Compromised(adversary) => return adversary.run().await,
            Self::WrongKey => config.cluster_key.set_file_name("wrong.key"),
        }
        let node = config.node;
        let disk = Arc::clone(&platform.disk);
        match Node::start_diskless(config, Arc::new(platform), disk).await {
            Ok(_) => alerts.lock().push((node, HostAlert::BadStart)),
            Err(error) => {
                tracing::info!(node, %error, "misconfigured node failed to start, as expected");
            }
        }
    }
}

impl SimCluster {
    /// Returns a copy of everything that a node has synced.
    pub(crate) fn copy(&self, node: u64) -> DiskImage {
        self.machines.get(&node).map_or_default(|machine| machine.disk.copy())
    }

    /// Stops a node and replaces the contents of its disk.
    pub(crate) fn replace_store(&mut self, sim: &mut Sim<'_>, node: u64, image: DiskImage) {
        self.cut_power(sim, node, 0);
        if let Some(machine) = self.machines.get(&node) {
            machine.disk.restore(image);
            *machine.misconfiguration.lock() = None;
        }
        self.events.stores_lost.push((node, sim.elapsed()));
        self.roster.lock().enqueue(TopologyChange::Readmit { node });
    }

    fn copied_disk(&self, node: u64) -> Arc<SimDisk> {
        let disk = self.empty_disk(node);
        disk.restore(self.copy(node));
        disk
    }

    /// Restarts a node with a misconfiguration, or clears it with `None`.
    pub(super) fn restart_with(
        &mut self,
        sim: &mut Sim<'_>,
        node: u64,
        misconfiguration: Option<Misconfiguration>,
    ) {
        self.cut_power(sim, node, 0);
        if let Some(machine) = self.machines.get(&node) {
            *machine.misconfiguration.lock() = misconfiguration;
        }
        self.restart(sim, node);
    }

    /// Runs an adversary on a node's host, with that node's certificate.
    pub(crate) fn take_over(&mut self, sim: &mut Sim<'_>, node: u64, adversary: Arc<dyn Impostor>) {
        self.restart_with(sim, node, Some(Misconfiguration::Compromised(adversary)));
    }

    /// Changes the configuration for a node's next start.
    pub(crate) fn configure(&self, node: u64, change: impl FnOnce(&mut NodeConfig)) {
        if let Some(machine) = self.machines.get(&node) {
            change(&mut machine.config.lock());
        }
    }

    /// Opens a copy of a node's store.
    pub(crate) fn store(&self, node: u64) -> Result<NodeStore, StoreError> {
        let engine = MemoryEngine::default();
        if let Some(machine) = self.machines.get(&node) {
            engine.restore(machine.disk.reference.snapshot());
        }
        let engine: Arc<dyn Engine> = Arc::new(engine);
        NodeStore::open(Arc::clone(&engine), Committer::inline(engine))
    }

    /// Starts a clone of a node on a new host.
    fn start_clone(&mut self, sim: &mut Sim<'_>, node: u64) {
        let Some(config) = self.machines.get(&node).map(|m| m.config.lock().clone()) else {
            return;
        };
        let (disk, alerts, seed) =
            (self.copied_disk(node), Arc::clone(&self.alerts), self.random.next_u64());
        let name = format!("{}-copy{seed}", host(node));
        sim.host(name.clone(), move || {
            let platform = SimPlatform {
                name: name.clone(),
                disk: Arc::clone(&disk),
                random: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
                started: Duration::ZERO,
                paths: Arc::default(),
                skew: Arc::new(Mutex::new(Skew::new(Duration::ZERO))),
            };
            let startup = Misconfiguration::Disk(Arc::clone(&disk)).start_node(
                config.clone(),
                platform,
                Arc::clone(&alerts),
            );
            async move {
                startup.await;
                Ok(())
            }
        });
    }

    /// Injects an operator error. Returns `false` if `fault` is another kind or does not apply.
    pub(super) fn inject_operator_error(
        &mut self,
        sim: &mut Sim<'_>,
        fault: &Fault,
        victims: &[u64],
    ) -> bool {
        match (fault, victims) {
            (Fault::NewDisk(_), [a]) => self.replace_store(sim, *a, DiskImage::default()),
            (Fault::ReadOnly(_), [_]) => {
                self.machines_for(victims).iter().for_each(|m| m.disk.set_read_only(true));
            }
            (Fault::WrongKey(_), [a]) => {
                self.restart_with(sim, *a, Some(Misconfiguration::WrongKey));
            }
            (Fault::Swap(..), [a, b]) => {
                for (node, other) in [(*a, *b), (*b, *a)] {
                    self.restart_with(
                        sim,
                        node,
                        Some(Misconfiguration::Disk(self.copied_disk(other))),
                    );
                }
            }
            // The original must be running. A clone of an offline node is indistinguishable from
            // it.
            (Fault::CloneNode(_) | Fault::CloneCluster, [_, ..]) if self.is_quiet(sim) => {
                for node in victims {
                    self.start_clone(sim, *node);
                }
                self.quiet_until = sim.elapsed() + CLONE_DETECTION_TIME;
            }
            _ => return false,
        }
        true
    }

    /// Returns `true` if the cluster has been fault-free long enough for all nodes to be up and
    /// connected.
    fn is_quiet(&self, sim: &Sim<'_>) -> bool {
        self.fault_targets.is_empty()
            && self.restarts.is_empty()
            && sim.elapsed() > self.last_disruption + CLONE_DETECTION_TIME / 2
    }
}
