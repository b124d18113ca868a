//! An in-process development cluster. Its nodes are connected by gRPC with mutual TLS on loopback.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use tidegate_base::{Timeout, TimeoutFactor};
use tidegate_cli::BoxError;
use tidegate_cluster::propagation_delay::PropagationModel;
use tidegate_model::AccountState;
use tidegate_net::platform::TokioPlatform;
use tidegate_node::{Node, NodeFailure, StartError};
use tidegate_store::MemoryEngine;
use tokio::{sync::watch, task::JoinSet};

pub(crate) mod admin;
mod data_dir;
pub(crate) mod denials;
pub(crate) mod findings;
pub(crate) mod gateway;
pub(crate) mod import;
pub(crate) mod layout;
pub(crate) mod mock_reset;
pub(crate) mod moto;
mod pki;
pub(crate) mod seed;
pub(crate) mod suite;

use findings::Finding;
use gateway::{DevGateways, GatewayOptions};
use import::Imports;
use layout::{DevLayout, LayoutError, NetworkOptions};
use suite::Suite;

use crate::races::Watch;

/// How long the cluster may take to become ready.
const READY_TIMEOUT: Timeout = Timeout::from_secs(60);
/// How long nodes may take to receive the writes that a test waits for.
const SETTLE_TIMEOUT: Timeout = Timeout::from_secs(10);
/// How long gateway requests in progress may delay a shutdown.
const GATEWAY_GRACE: Duration = Duration::from_secs(3);
/// How long they may delay a reset, which discards their results anyway.
const RESET_GRACE: Duration = Duration::from_millis(100);

/// Failure to start, run or reset a development cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DevError {
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error("node {node} failed to start")]
    Start { node: u64, source: StartError },
    /// A running node failed.
    #[error("node {node} failed")]
    Failed { node: u64, source: NodeFailure },
    #[error("node {node} does not trust its store: {reason}; delete that node's data directory")]
    UntrustedStore { node: u64, reason: String },
    #[error("the cluster was not ready within {:?}; see the log on stderr", READY_TIMEOUT.get())]
    NotReady,
    #[error("--timeout-factor requires a cluster in development mode")]
    TimeoutFactorUnsupported,
    #[error("failed to import {0}: {1}")]
    Import(String, String),
    #[error("failed to set up the principal in --as")]
    Suite(#[source] BoxError),
    #[error("{0}")]
    ResetUnsupported(&'static str),
    #[error("the propagation model `{0}` delays changes between regions, so it needs --nodes 5")]
    NothingToDelay(PropagationModel),
    #[error("the gateway failed to start")]
    Gateway(#[source] BoxError),
    #[error("failed to reset moto, so the cluster was not reset either")]
    ResetUpstream(#[source] BoxError),
}

/// Where the nodes store their data.
#[derive(Clone, Debug)]
pub(crate) enum StorageMode {
    /// In the data directory. An existing cluster is resumed.
    Disk,
    /// In memory. Every start and reset begins with the import and the seed, if any.
    Memory { imports: Arc<Imports> },
}

/// A running development cluster.
pub(crate) struct DevCluster {
    nodes: Vec<Node>,
    gateways: Option<DevGateways>,
    layout: DevLayout,
    storage: StorageMode,
    /// Enables `allow_unknown_actions` on every node, whatever its configuration says.
    allow_unknown_actions: bool,
    /// The propagation model and its seed, preserved across resets.
    propagation: (PropagationModel, u64),
    /// One task per node, which reports the node's failure to `failure`.
    monitors: JoinSet<()>,
    failure: watch::Sender<Option<(u64, NodeFailure)>>,
    /// The findings about the data that resets of moto alone have deleted.
    kept_findings: BTreeSet<Finding>,
    /// The accounts as a test suite first saw them. It is empty without a suite.
    initial_accounts: Vec<AccountState>,
}

impl DevCluster {
    /// Starts all nodes, creating the layout first if needed. Returns once every node is ready.
    pub(crate) async fn start(
        dir: &Path,
        network: &NetworkOptions,
        storage: StorageMode,
        allow_unknown_actions: bool,
    ) -> Result<Self, DevError> {
        tidegate_net::held_ports::enable();
        let layout = DevLayout::new(dir);
        if layout.exists() {
            layout.check_network(network)?;
        } else {
            layout.create(network)?;
        }
        let mut cluster = Self {
            nodes: Vec::new(),
            gateways: None,
            layout,
            storage,
            allow_unknown_actions,
            propagation: (PropagationModel::default(), 1),
            monitors: JoinSet::new(),
            failure: watch::Sender::default(),
            kept_findings: BTreeSet::new(),
            initial_accounts: Vec::new(),
        };
        cluster.start_nodes().await?;
        Ok(cluster)
    }

    /// Starts the nodes and applies the seed. Returns once the seed is visible on every node.
    async fn start_nodes(&mut self) -> Result<(), DevError> {
        // Start the first node last: it bootstraps the Raft groups and needs the others' votes.
        let mut numbers = self.layout.topology()?.nodes();
        numbers.rotate_left(1);
        for &number in &numbers {
            let mut config = self.layout.config(number)?;
            config.allow_unknown_actions |= self.allow_unknown_actions;
            if let Some(bootstrap) = &mut config.bootstrap {
                if !bootstrap.development && TimeoutFactor::current() != TimeoutFactor::ONE {
                    return Err(DevError::TimeoutFactorUnsupported);
                }
                bootstrap.is_permitted = true;
            }
            let platform = Arc::new(TokioPlatform::new());
            let start = match self.storage {
                StorageMode::Disk => Node::start(config, platform),
                StorageMode::Memory { .. } => {
                    Node::start_diskless(config, platform, Arc::new(MemoryEngine::default()))
                }
            };
            let node = start.await.map_err(|source| DevError::Start { node: number, source })?;
            if let Some(reason) = node.untrusted_store() {
                return Err(DevError::UntrustedStore { node: number, reason });
            }
            let (failed, failure) = (node.failed(), self.failure.clone());
            self.monitors.spawn(async move {
                failure.send_replace(Some((number, failed.await)));
            });
            self.nodes.push(node);
        }
        self.nodes.sort_by_key(Node::id);
        let ready = async {
            for node in &self.nodes {
                node.ready().await;
                node.bootstrapped(&numbers).await;
            }
        };
        tokio::time::timeout(READY_TIMEOUT.get(), ready).await.map_err(|_| DevError::NotReady)?;
        if let Some(first) = self.nodes.first()
            && let Err(error) = first.seed_root_password(&self.layout.root_password()?).await
        {
            tracing::warn!(
                %error,
                "the root user has no password: set one with `tidegate sign-in root-password`"
            );
        }
        self.seed().await?;
        self.kept_findings.clear();
        if let Some((suite, first)) = self.suite().zip(self.nodes.first()) {
            Box::pin(suite.install(&self.nodes)).await.map_err(DevError::Suite)?;
            let accounts = mock_reset::account_states(first).await;
            self.initial_accounts = accounts.map_err(DevError::Suite)?;
        }
        if let Some(gateways) = &mut self.gateways {
            gateways.start(&self.nodes).await.map_err(DevError::Gateway)?;
        }
        let (model, seed) = self.propagation;
        self.set_propagation(model, seed)
    }

    /// Starts a gateway for each node. They are restarted by every reset.
    pub(crate) async fn start_gateways(
        &mut self,
        options: GatewayOptions,
        races: Option<Watch>,
    ) -> Result<(), DevError> {
        let gateways = DevGateways::new(&self.layout, options, races).map_err(DevError::Gateway)?;
        self.gateways.insert(gateways).start(&self.nodes).await.map_err(DevError::Gateway)
    }

    fn suite(&self) -> Option<&Suite> {
        match &self.storage {
            StorageMode::Memory { imports } => imports.suite.as_deref(),
            StorageMode::Disk => None,
        }
    }

    /// Returns the gateways, if the cluster has an upstream.
    pub(crate) fn gateways(&self) -> Option<&DevGateways> {
        self.gateways.as_ref()
    }

    /// Makes all acknowledged writes take effect on every node, whatever delays them. Returns false
    /// if a node does not receive them in time.
    pub(crate) async fn settle(&self) -> bool {
        self.forget_writes();
        Node::settle(&self.nodes, SETTLE_TIMEOUT.get()).await
    }

    /// Tells the race detector, if there is one, that no later call races the writes so far.
    pub(crate) fn forget_writes(&self) {
        if let Some(history) = self.gateways.as_ref().and_then(DevGateways::history) {
            history.settle_all();
        }
    }

    /// Loads each import, and waits until every node has it.
    async fn seed(&self) -> Result<(), DevError> {
        let StorageMode::Memory { imports } = &self.storage else { return Ok(()) };
        let Some(first) = self.nodes.first() else { return Ok(()) };
        for (source, plan) in &imports.plans {
            let error = |message| DevError::Import(source.clone(), message);
            let accounts: Vec<_> = plan.accounts.iter().map(import::to_seed).collect();
            let token = first.seed(&accounts, &plan.directory).await;
            let token = token.map_err(|e| error(e.to_string()))?;
            for node in &self.nodes {
                let covered = node.covers(&token, READY_TIMEOUT.get()).await;
                covered.map_err(|e| error(e.to_string()))?.ok_or(DevError::NotReady)?;
            }
        }
        Ok(())
    }

    /// Sets the propagation model, which also applies after resets. Fails if no node would see its
    /// delays, because a test would then pass without meeting any.
    pub(crate) fn set_propagation(
        &mut self,
        model: PropagationModel,
        seed: u64,
    ) -> Result<(), DevError> {
        if model.has_delay() && self.nodes.len() == 1 {
            return Err(DevError::NothingToDelay(model));
        }
        self.propagation = (model, seed);
        for node in &self.nodes {
            node.propagation_delay().set(model, seed);
        }
        Ok(())
    }

    /// Replaces the cluster with a new one and returns its ID.
    ///
    /// The new cluster has empty stores and a new cluster key, but the same addresses, operator and
    /// seed. All earlier tokens and sessions become invalid. The access log is cleared, and so is
    /// the upstream if it is moto.
    ///
    /// # Errors
    ///
    /// Fails without changing anything if the cluster stores its data on disk or is not in
    /// development mode.
    pub(crate) async fn reset(&mut self) -> Result<String, DevError> {
        if matches!(self.storage, StorageMode::Disk) {
            let message =
                "only an in-memory cluster can be reset: start it with --in-memory or --seed";
            return Err(DevError::ResetUnsupported(message));
        }
        let cluster = self.nodes.first().and_then(Node::cluster);
        if cluster.is_some_and(|(_, development)| !development) {
            let message = "only a cluster that was created in development mode can be reset";
            return Err(DevError::ResetUnsupported(message));
        }
        if let Some(gateways) = &mut self.gateways {
            gateways.reset_upstream().await.map_err(DevError::ResetUpstream)?;
            gateways.stop(RESET_GRACE).await;
            if let Err(error) = gateways.clear_log() {
                tracing::error!(%error, "failed to clear the access log");
            }
        }
        self.stop().await;
        self.layout.rotate_cluster_key()?;
        self.start_nodes().await?;
        let cluster = self.nodes.first().and_then(Node::cluster);
        cluster.map(|(id, _)| id).ok_or(DevError::NotReady)
    }

    /// Waits until any node fails, including one that is started by a later reset.
    pub(crate) fn failed(&self) -> impl Future<Output = DevError> + use<> {
        let mut failure = self.failure.subscribe();
        async move {
            match failure.wait_for(Option::is_some).await.ok().and_then(|current| current.clone()) {
                Some((node, source)) => DevError::Failed { node, source },
                None => core::future::pending().await,
            }
        }
    }

    /// Returns the on-disk layout.
    pub(crate) fn layout(&self) -> &DevLayout {
        &self.layout
    }

    /// Returns the nodes, ordered by ID.
    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Stops all nodes once their accepted writes are durable.
    pub(crate) async fn stop(&mut self) {
        if let Some(gateways) = &mut self.gateways {
            gateways.stop(GATEWAY_GRACE).await;
        }
        self.monitors.shutdown().await;
        let mut stopping = JoinSet::new();
        for node in self.nodes.drain(..) {
            stopping.spawn(node.shutdown());
        }
        stopping.join_all().await;
    }
}
