//! The startup sequence of a node.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidegate_api::{Api, usage};
use tidegate_audit_log::{AuditLog, pull, sinks, writer};
use tidegate_cluster::{
    Cluster, OpenError, Storage,
    config::{LinkConfig, NodeConfig},
    trust::{Cause, Untrusted},
};
use tidegate_controllers::{
    Controllers, consistency_check,
    membership::{
        node_revocation,
        startup_checks::{self, StartupError},
    },
    root_recovery,
    topology::{self, TopologyController},
    upgrade,
};
use tidegate_frontend::{console, grpc};
use tidegate_net::{connection::Handshake, platform::Platform, tls::NodeTls};
use tidegate_policy::catalog;
use tidegate_replica::NodeId;
use tidegate_store::{Disk, StoreError};

use crate::{
    error::StartError,
    listeners::Listeners,
    node::Node,
    supervisor::{Supervisor, TaskKind},
};

impl Node {
    /// Starts a node. It listens immediately; [`Node::ready`] reports when it can serve decisions.
    pub fn start(
        config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with(config, platform, None)
    }

    /// Starts a node that does not use its data directory, for the simulator and development mode.
    /// Its store is on `disk`, its audit log is in memory, and commits run on the calling thread.
    pub fn start_diskless(
        config: NodeConfig,
        platform: Arc<dyn Platform>,
        disk: Arc<dyn Disk>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with(config, platform, Some(disk))
    }

    fn start_with(
        config: NodeConfig,
        platform: Arc<dyn Platform>,
        disk: Option<Arc<dyn Disk>>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            config.check()?;
            let load = || NodeTls::load(&config.tls, &config.cluster, NodeId(config.node));
            let tls = platform.tls().then(load).transpose()?;
            let console_handshake = console::handshake(&config.console, tls.clone())?;
            let is_diskless = disk.is_some();
            let storage = Storage::open(config, platform.as_ref(), disk).await?;
            let trust = Arc::clone(&storage.trust);
            let has_disk = !is_diskless && trust.untrusted().is_none();
            let assemble = Self::assemble(storage, platform, tls, console_handshake, has_disk);
            match Box::pin(assemble).await {
                // Some rows are first decoded by the component that owns them.
                Err(StartError::Store(StoreError::Corrupt(detail)))
                    if trust.untrusted().is_none() =>
                {
                    Untrusted::new(Cause::Damaged, &detail).write_mark(&**trust.disk())?;
                    Err(StartError::Untrusted(detail))
                }
                result => result,
            }
        })
    }

    /// Builds and starts the components. Without `has_disk`, the audit log is in memory.
    async fn assemble(
        storage: Storage,
        platform: Arc<dyn Platform>,
        tls: Option<NodeTls>,
        console_handshake: Handshake,
        has_disk: bool,
    ) -> Result<Self, StartError> {
        check_stored_state(&storage)?;

        let (cluster, gossip) = Cluster::open(storage, platform, tls.clone()).await?;
        let controllers = Arc::new(Controllers::open(&cluster).await?);
        let node_key = Arc::clone(cluster.attestation().key());
        let audit_log = Arc::new(AuditLog::open(Arc::clone(&cluster), node_key, has_disk)?);
        tidegate_api::pipeline::initialize_metrics(&cluster.metrics);
        let api = Api::new(Arc::clone(&cluster), Arc::clone(&controllers), Arc::clone(&audit_log))?;
        let api = Arc::new(api);

        topology::set_peers(&cluster);
        check_with_peers(&cluster, &controllers).await?;
        cluster.record_keys().await.map_err(StartError::Store)?;
        let mut supervisor = Supervisor::default();
        supervisor.spawn("gossip", TaskKind::Service, gossip.prepare(&cluster).await);
        let peers = Arc::clone(cluster.peers());
        supervisor.spawn("peer_streams", TaskKind::Service, async move { peers.panicked().await });
        let links =
            cluster.config.links.iter().map(LinkConfig::to_rule).collect::<Result<_, _>>()?;
        // Initializing these during the first request would block all others.
        let _services = catalog::services();
        grpc::prepare();
        // Fences must be in place before any Raft group or listener starts.
        consistency_check::restore_fences(&cluster, &controllers.fences)?;
        let lock = Arc::clone(&controllers.recovery_lock);
        let topology = TopologyController::start(Arc::clone(&cluster), lock, links).await?;
        // No client is served until then, so the old credentials never work again.
        root_recovery::apply_requests(&cluster, &audit_log).await;
        let listeners =
            Listeners::start(&cluster, &api, tls, console_handshake, &mut supervisor).await?;

        let log = Arc::clone(&audit_log);
        let clock_alarms = Box::new(move |message| log.report_wrong_clock(message));
        for (name, task) in controllers.tasks(&cluster, topology, clock_alarms, &audit_log) {
            supervisor.spawn(name, TaskKind::Controller, task);
        }
        let audit_writer = writer::Writer::default();
        if cluster.untrusted().is_none() {
            let has_crashed = audit_log.had_unclean_shutdown;
            let task = usage::run(Arc::clone(&cluster), Arc::clone(&api.usage), has_crashed);
            supervisor.spawn("usage_writer", TaskKind::Service, task);
            let task = writer::run(Arc::clone(&audit_log), audit_writer.clone());
            supervisor.spawn("audit_writer", TaskKind::Service, task);
            supervisor.spawn("audit_pull", TaskKind::Service, pull::run(Arc::clone(&audit_log)));
            supervisor.spawn("audit_sinks", TaskKind::Service, sinks::run(Arc::clone(&audit_log)));
        }
        Ok(Self { cluster, audit_log, audit_writer, api, listeners, supervisor })
    }
}

/// Checks that this build and its configuration are compatible with the stored state.
fn check_stored_state(Storage { config, view, .. }: &Storage) -> Result<(), StartError> {
    let max =
        upgrade::supported_version(config.raft.apply_version_max, Cluster::is_development(view));
    if let Some((group, version)) = upgrade::find_unsupported_group(view, max) {
        return Err(StartError::Version { group, version, max });
    }
    node_revocation::check(config, view).map_err(StartError::RevokeNode)?;
    tidegate_api::sign_in::check_console_name(config, view).map_err(StartError::ConsoleName)
}

/// Checks with the peers that the cluster key is theirs and that the node's ID is not in use.
async fn check_with_peers(cluster: &Cluster, controllers: &Controllers) -> Result<(), StartError> {
    let result = startup_checks::check_at_startup(cluster, &controllers.store_counters).await;
    result.map_err(|error| match error {
        StartupError::WrongClusterKey { .. } => StartError::Open(OpenError::ClusterKey {
            path: cluster.config.cluster_key.clone(),
            reason: error.to_string(),
        }),
        StartupError::DuplicateNode(node) => StartError::DuplicateNode(node),
        StartupError::Store(error) => StartError::Store(error),
    })
}
