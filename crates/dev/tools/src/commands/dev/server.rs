//! Startup and shutdown of a development cluster with its gateways, mock and admin endpoint.

use std::{fs, net::IpAddr, path::PathBuf, sync::Arc};

use serde_json::json;
use tidegate_base::TimeoutFactor;
use tidegate_cli::{
    BoxError,
    profile::{self, Profile},
};
use tidegate_cluster::propagation_delay::PropagationModel;
use tokio::sync::{Mutex, watch};

use super::{gateway::DevGatewayArgs, isolation};
use crate::{
    cluster::{
        DevCluster, DevError, StorageMode, admin,
        gateway::{DevGateways, STACKS_FILE},
        import::Imports,
        layout::{DevLayout, NetworkOptions, Topology},
        mock_reset::SuiteCluster,
        moto::Moto,
        suite::Suite,
    },
    races::Watch,
};

/// The arguments that `tidegate dev`, `dev run` and `dev races` share.
#[derive(Debug, clap::Args)]
pub(super) struct ClusterArgs {
    /// Number of nodes [default: 5, or 1 with --mock and no propagation delay]
    ///
    /// An existing cluster keeps its nodes.
    #[arg(long, value_name = "NUMBER")]
    nodes: Option<Topology>,
    /// Address to serve clients on [default: 127.0.0.1]
    ///
    /// Use 0.0.0.0 in a container.
    #[arg(long, value_name = "ADDRESS")]
    pub(super) listen: Option<IpAddr>,
    /// Host name for remote clients, used in certificates and the profile
    #[arg(long, value_name = "NAME", requires = "listen")]
    host: Option<String>,
    /// Propagation delay model for nodes outside the home region
    ///
    /// One of: none (a write returns once every node has it), instant, fixed:500ms, aws-like,
    /// google-like, worst-legal-order.
    #[arg(long, default_value = "instant", value_name = "MODEL")]
    pub(super) propagation: PropagationModel,
    /// Seed for the propagation model's random delays
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    propagation_seed: u64,
    /// Wait this many times as long for work or a peer, from 1 to 20
    ///
    /// Use it on a busy machine. Expiry, staleness limits, clock tolerance and rate limits do not
    /// change.
    #[arg(long, default_value = "1", value_name = "NUMBER", env = "TIDEGATE_TIMEOUT_FACTOR")]
    pub(super) timeout_factor: TimeoutFactor,
    /// TOML file of initial accounts, users, keys, policies and roles
    ///
    /// Implies --in-memory. See docs/guides/testing.md.
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// Run a copy of the organization that was exported to this directory
    ///
    /// Implies --in-memory. See docs/guides/organization-export.md.
    #[arg(long, value_name = "DIR")]
    import: Option<PathBuf>,
    /// Keep all data in memory
    ///
    /// Data is discarded on restart and by `tidegate dev reset`.
    #[arg(long)]
    pub(super) in_memory: bool,
    /// Let analyses and resource policies name actions that are newer than the built-in catalog
    #[arg(long)]
    allow_unknown_actions: bool,
    #[command(flatten)]
    pub(super) gateway: DevGatewayArgs,
    /// Set by `--as`, which only some of the commands have.
    #[arg(skip)]
    pub(super) suite: Option<Arc<Suite>>,
}

impl ClusterArgs {
    pub(super) fn imports(&self) -> Result<Imports, BoxError> {
        let imports = Imports::read(self.import.as_deref(), self.seed.as_deref())?;
        Ok(Imports { suite: self.suite.clone(), ..imports })
    }

    pub(super) fn is_in_memory(&self) -> bool {
        self.in_memory || self.gateway.mock || self.seed.is_some() || self.import.is_some()
    }

    /// Returns an option that conflicts with `dev races`. Each of its runs needs one node without
    /// delays, an empty mock, and denials that reach the command.
    pub(super) fn unsupported_for_races(&self) -> Option<&'static str> {
        if self.propagation.has_delay() {
            Some("a delay in --propagation: it hides writes itself")
        } else if self.nodes.is_some_and(|nodes| nodes != Topology::SingleNode) {
            Some("more than one node")
        } else if self.gateway.upstream.is_some() {
            Some("--upstream: it starts a new mock for each run")
        } else if self.gateway.audit_only {
            Some("--audit-only: the command must see its denials")
        } else {
            None
        }
    }

    /// Returns the nodes and addresses for the cluster in `layout`.
    pub(super) fn network(
        &self,
        layout: &DevLayout,
        base_port: Option<u16>,
    ) -> Result<NetworkOptions, DevError> {
        // Checked before the layout is written, so that the corrected command can still create it.
        if self.nodes == Some(Topology::SingleNode) && self.propagation.has_delay() {
            return Err(DevError::NothingToDelay(self.propagation));
        }
        let is_single = self.gateway.mock && !self.propagation.has_delay() && !layout.exists();
        let topology = self.nodes.or(is_single.then_some(Topology::SingleNode));
        Ok(NetworkOptions { topology, base_port, listen: self.listen, host: self.host.clone() })
    }
}

/// A cluster that is ready for clients.
pub(super) struct Server {
    pub(super) cluster: Arc<Mutex<DevCluster>>,
    pub(super) profile: Profile,
    pub(super) import_summary: String,
    moto: Option<Moto>,
}

impl Server {
    /// Starts everything. `tidegate dev stop` sets `stop`, and fails if there is none. The nodes
    /// compare their calls with the history of `races`, which needs a gateway.
    pub(super) async fn start(
        args: &ClusterArgs,
        layout: &DevLayout,
        network: &NetworkOptions,
        stop: Option<watch::Sender<bool>>,
        races: Option<Watch>,
    ) -> Result<Self, BoxError> {
        let imports = Arc::new(args.imports()?);
        let import_summary = imports.summary.clone();
        let storage =
            if args.is_in_memory() { StorageMode::Memory { imports } } else { StorageMode::Disk };
        let (mut moto, mut upstream) = (None, args.gateway.upstream.clone());
        if args.gateway.mock {
            if !layout.exists() {
                layout.claim(network)?;
            }
            upstream = Some(moto.insert(Moto::spawn(layout.dir())?).ready().await?);
        }
        let mut gateway = upstream.clone().map(|url| args.gateway.options(url)).transpose()?;
        let suite_cluster = Arc::new(SuiteCluster::default());
        if let (Some(options), Some(moto)) = (&mut gateway, &moto) {
            options.upstream.headers = moto.headers()?;
            options.test_suite = args.suite.is_some().then(|| Arc::clone(&suite_cluster) as _);
        }
        let mut cluster =
            DevCluster::start(layout.dir(), network, storage, args.allow_unknown_actions).await?;
        if args.gateway.mock {
            // These describe the mock of an earlier run.
            let _missing =
                [layout.access_log_path(), layout.dir().join(STACKS_FILE)].map(fs::remove_file);
        }
        let started = match gateway {
            Some(options) => cluster.start_gateways(options, races).await,
            None => Ok(()),
        };
        let (model, model_seed) = (args.propagation, args.propagation_seed);
        if let Err(error) = started.and_then(|()| cluster.set_propagation(model, model_seed)) {
            cluster.stop().await;
            return Err(error.into());
        }
        let mut profile = profile::read(&layout.profile_path())?;
        let gateways: Vec<_> =
            cluster.gateways().into_iter().flat_map(DevGateways::endpoints).collect();
        layout.update_gateways(&mut profile, &gateways)?;
        if let Some(first) = gateways.first() {
            isolation::write_files(layout.dir(), first)?;
        }
        let status = json!({
            "pid": std::process::id(),
            "data": layout.dir().canonicalize()?.display().to_string(),
            "nodes": cluster.nodes().len(),
            "in_memory": args.is_in_memory(),
            "console": profile.endpoints.first().map(|first| &first.console),
            "gateway": gateways.first().map(|first| &first.gateway),
            "upstream": upstream.map(|url| url.to_string()),
            "mock": args.gateway.mock,
            "audit_only": args.gateway.audit_only,
        });
        let cluster = Arc::new(Mutex::new(cluster));
        suite_cluster.0.get_or_init(|| Arc::downgrade(&cluster));
        let admin = profile.admin.clone().ok_or("the profile has no `admin` section")?;
        let state = admin::AdminState {
            cluster: Arc::clone(&cluster),
            profile: profile.clone(),
            status,
            stop,
            metadata: admin::MetadataServices::default(),
        };
        let listener = admin::bind(&admin).await?;
        // The admin endpoint stays open until exit: `tidegate dev stop` waits for it to close.
        tokio::spawn(async move { admin::serve(listener, state, &admin).await });
        Ok(Self { cluster, profile, import_summary, moto })
    }

    /// Waits until a node or moto fails.
    pub(super) async fn failed(&mut self) -> BoxError {
        let node = self.cluster.lock().await.failed();
        let Some(moto) = &mut self.moto else { return node.await.into() };
        tokio::select! {
            error = node => error.into(),
            error = moto.exited() => error,
        }
    }

    pub(super) async fn stop(&mut self) {
        self.cluster.lock().await.stop().await;
        if let Some(moto) = &mut self.moto {
            moto.stop().await;
        }
    }
}
