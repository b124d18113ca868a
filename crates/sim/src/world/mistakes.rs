//! Operators do the wrong thing to nodes: they replace, swap and copy disks, and mix up keys.

use std::{sync::Arc, time::Duration};

use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use rand::{RngCore, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_cluster::config::NodeConfig;
use tidegate_node::Node;
use tidegate_store::{Committer, Engine, NodeStore, StoreError};
use turmoil::Sim;

use super::{Alert, Alerts, Cluster, Copied, Disk, SimPlatform, Skew};
use crate::{network::host, office::Change, plan::Fault};

/// In this time a copy has heard that its original runs.
const REFUSED_WITHIN: Duration = Duration::from_secs(6);

/// A program that runs on a compromised node's host instead of the node.
pub(crate) trait Impostor: std::fmt::Debug + Send + Sync {
    fn run(&self) -> LocalBoxFuture<'static, ()>;
}

/// A start that the node must refuse, or that is not the node's.
#[derive(Clone, Debug)]
pub(super) enum Mistake {
    /// The disk is a copy of a running node's, or another node's.
    Disk(Arc<Disk>),
    /// The cluster key is another one.
    Key,
    /// An adversary runs in its place.
    Taken(Arc<dyn Impostor>),
}

impl Mistake {
    /// Starts a node with the mistake, and tells the world if it runs.
    pub(super) async fn make(
        self,
        mut config: NodeConfig,
        mut platform: SimPlatform,
        alerts: Alerts,
    ) {
        match self {
            Self::Disk(disk) => platform.disk = disk,
            Self::Taken(adversary) => return adversary.run().await,
            Self::Key => config.cluster_key.set_file_name("wrong.key"),
        }
        let node = config.node;
        match Box::pin(Node::start(config, Arc::new(platform))).await {
            Ok(_) => alerts.lock().push((node, Alert::Misled)),
            Err(error) => tracing::info!(node, %error, "a mistake was refused"),
        }
    }
}

impl Cluster {
    /// The durable rows of a node's disk.
    pub(crate) fn copy(&self, node: u64) -> Copied {
        self.machines.get(&node).map(|machine| machine.disk.copy()).unwrap_or_default()
    }

    /// Stops a node, and puts other rows in the place of its disk.
    pub(crate) fn replace_store(&mut self, sim: &mut Sim<'_>, node: u64, rows: Copied) {
        self.cut_power(sim, node, 0);
        if let Some(machine) = self.machines.get(&node) {
            machine.disk.put_back(rows);
            *machine.mistake.lock() = None;
        }
        self.events.stores_lost.push((node, sim.elapsed()));
        self.office.lock().ask(Change::Readmit { node });
    }

    fn copied_disk(&self, node: u64) -> Arc<Disk> {
        let disk = Disk::new(node, self.bug, Alerts::default());
        disk.put_back(self.copy(node));
        Arc::new(disk)
    }

    /// Starts a node again, with a mistake or without the last one.
    pub(super) fn restart_with(&mut self, sim: &mut Sim<'_>, node: u64, mistake: Option<Mistake>) {
        self.cut_power(sim, node, 0);
        if let Some(machine) = self.machines.get(&node) {
            *machine.mistake.lock() = mistake;
        }
        self.start_again(sim, node);
    }

    /// Gives a node's host, and with it its certificate, to an adversary.
    pub(crate) fn take_over(&mut self, sim: &mut Sim<'_>, node: u64, adversary: Arc<dyn Impostor>) {
        self.restart_with(sim, node, Some(Mistake::Taken(adversary)));
    }

    /// Changes the settings that a node starts with next.
    pub(crate) fn configure(&self, node: u64, change: impl FnOnce(&mut NodeConfig)) {
        if let Some(machine) = self.machines.get(&node) {
            change(&mut machine.config.lock());
        }
    }

    /// A copy of a node's store.
    pub(crate) fn store(&self, node: u64) -> Result<NodeStore, StoreError> {
        let engine: Arc<dyn Engine> = self.copied_disk(node);
        NodeStore::open(Arc::clone(&engine), Committer::inline(engine))
    }

    /// Starts a copy of a node on a host of its own.
    fn start_twin(&mut self, sim: &mut Sim<'_>, node: u64) {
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
                skew: Arc::new(Mutex::new(Skew::new(Duration::ZERO))),
            };
            let made = Mistake::Disk(Arc::clone(&disk)).make(
                config.clone(),
                platform,
                Arc::clone(&alerts),
            );
            async move {
                made.await;
                Ok(())
            }
        });
    }

    /// Makes the mistake that a fault names. `false`: it names none.
    pub(super) fn mistake(&mut self, sim: &mut Sim<'_>, fault: &Fault, victims: &[u64]) -> bool {
        match (fault, victims) {
            (Fault::NewDisk(_), [a]) => self.replace_store(sim, *a, Copied::new()),
            (Fault::ReadOnly(_), [_]) => {
                self.disks(victims).iter().for_each(|m| m.disk.protect(true));
            }
            (Fault::WrongKey(_), [a]) => self.restart_with(sim, *a, Some(Mistake::Key)),
            (Fault::Swap(..), [a, b]) => {
                for (node, other) in [(*a, *b), (*b, *a)] {
                    self.restart_with(sim, node, Some(Mistake::Disk(self.copied_disk(other))));
                }
            }
            // The copy of a node that is away is that node.
            (Fault::Twin(_) | Fault::Drill, [_, ..]) if self.is_quiet(sim) => {
                for node in victims {
                    self.start_twin(sim, *node);
                }
                self.calm_until = sim.elapsed() + REFUSED_WITHIN;
            }
            _ => return false,
        }
        true
    }

    /// True once no fault has struck for so long that every node runs and is heard.
    fn is_quiet(&self, sim: &Sim<'_>) -> bool {
        self.struck.is_empty()
            && self.restarts.is_empty()
            && sim.elapsed() > self.mended + REFUSED_WITHIN / 2
    }
}
