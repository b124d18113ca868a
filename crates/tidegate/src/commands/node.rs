//! `tidegate node`: runs one node until it receives a shutdown signal.

use std::{fmt, path::PathBuf, process::ExitCode, sync::Arc};

use futures::FutureExt as _;
use rustix::fs::Mode;
use tidegate_base::Timeout;
use tidegate_cli::{
    BoxError,
    commands::{GlobalOptions, join, output::print, settings, shutdown_signal},
};
use tidegate_cluster::config::NodeConfig;
use tidegate_net::platform::TokioPlatform;
use tidegate_node::{Node, NodeFailure, StartError};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::init_telemetry;

/// How long a shutdown may take. The systemd unit allows 20 seconds.
const SHUTDOWN_TIMEOUT: Timeout = Timeout::from_secs(15);

/// Arguments of `tidegate node`.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Print the effective configuration and exit
    #[arg(long)]
    print_config: bool,
    /// First accept an invitation, as `tidegate join` does
    ///
    /// The node's files are written to the directory of --config. A node that has already joined
    /// starts normally.
    #[arg(long, value_name = "FILE", env = "TIDEGATE_JOIN", hide_env_values = true)]
    join: Option<PathBuf>,
    /// Fetch the cluster metadata (the directory) again from the configured peers
    ///
    /// Pass this flag once if the node missed a recovery, and the recovery key was changed since.
    #[arg(long)]
    resync: bool,
    /// Revoke a node at startup, without an operator's access key
    ///
    /// Equivalent to `tidegate cluster revoke-node NODE`. Pass this flag once, when starting a
    /// directory voter.
    #[arg(long, value_name = "NODE")]
    revoke_node: Option<u64>,
}

/// The sources of a node's settings.
#[derive(Debug, clap::Args)]
pub(super) struct SettingsArgs {
    /// Config file (TOML)
    #[arg(long, env = "TIDEGATE_CONFIG")]
    pub(super) config: Option<PathBuf>,
    /// Override a setting, such as `listen.grpc=0.0.0.0:7401` (repeatable)
    ///
    /// Takes precedence over environment variables such as `TIDEGATE_NODE_LISTEN__GRPC`, which take
    /// precedence over the file.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) set: Vec<String>,
}

/// The error with which a node asks for a new process.
#[derive(Debug, Default)]
pub(crate) struct Restart {
    stop_signals: Vec<Signal>,
}

impl Restart {
    /// Returns true if the process was told to stop while the node shut down.
    pub(crate) fn is_canceled(&mut self) -> bool {
        self.stop_signals.iter_mut().any(|signals| signals.recv().now_or_never().is_some())
    }
}

impl fmt::Display for Restart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the node must restart")
    }
}

impl std::error::Error for Restart {}

/// Reloads the node's certificates and `audit.bytes_max` on every SIGHUP. Never returns.
async fn reload_on_hangup(node: &Node, args: &SettingsArgs, mut hangups: Signal) {
    while hangups.recv().await.is_some() {
        node.reload_certificates();
        match settings::load(args.config.as_deref(), &args.set) {
            Ok(config) => node.raise_audit_limit(config.audit.bytes_max),
            Err(error) => tracing::warn!(%error, "failed to reload the settings"),
        }
    }
    std::future::pending::<()>().await;
}

/// Runs the node.
pub(crate) async fn run(args: NodeArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    // Registered first, because SIGHUP would otherwise terminate a node that is starting.
    let hangups = signal(SignalKind::hangup())?;
    // The node's files contain secrets, so make them private to the user.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    if let Some(file) = &args.join
        && !args.print_config
    {
        join::before_start(args.settings.config.as_deref(), file).await?;
    }
    let mut config = settings::load(args.settings.config.as_deref(), &args.settings.set)?;
    config.resync = args.resync;
    config.revoke_node = args.revoke_node;
    if args.print_config {
        print(&settings::display(config)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let _telemetry = init_telemetry(&globals.log, true, &config.telemetry);
    if config.resync && config.peers.is_empty() {
        return Err(
            "--resync requires `peers` in the config, listing current members of the cluster"
                .into(),
        );
    }
    supervise(config, &args.settings, hangups, async |_| shutdown_signal().await).await
}

/// Runs a node until `work` returns, the node fails, or it needs a [`Restart`]. SIGHUP reloads
/// settings from `source`.
pub(super) async fn supervise(
    config: NodeConfig,
    source: &SettingsArgs,
    hangups: Signal,
    work: impl AsyncFnOnce(&Node) -> Result<(), BoxError>,
) -> Result<ExitCode, BoxError> {
    // The default log filter includes this module's `info` events.
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        cluster = config.cluster,
        region = config.region,
        data = %config.data.display(),
        "starting node n{}",
        config.node
    );
    let listen = config.listen.clone();
    let node = match Node::start(config, Arc::new(TokioPlatform::new())).await {
        Err(StartError::Untrusted(_)) => return Err(Restart::default().into()),
        result => result?,
    };
    // `work` misses a signal that arrives while the node shuts down for a restart.
    let stop_signals = vec![signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?];
    tracing::info!(
        node = %node.id(),
        grpc = listen.grpc,
        peer = listen.peer,
        aws = listen.aws,
        metrics = listen.metrics,
        "node started"
    );
    let (mut outcome, mut failed, mut must_restart) = (Ok(()), None, false);
    tokio::select! {
        biased;
        result = work(&node) => outcome = result,
        reason = node.failed() => failed = Some(reason),
        () = reload_on_hangup(&node, source, hangups) => {}
        () = node.restart_required() => must_restart = true,
        () = node.log_status_changes() => {}
    }
    exit_after_shutdown_timeout();
    if failed.is_none() && !must_restart {
        node.retire().await;
    } else {
        node.shutdown().await;
    }
    tracing::info!("node shut down");
    if must_restart || failed.as_ref().is_some_and(NodeFailure::is_damage) {
        return Err(Restart { stop_signals }.into());
    }
    match failed {
        None => outcome.map(|()| ExitCode::SUCCESS),
        // The service manager restarts the node, which then reloads its durable state.
        Some(reason @ NodeFailure::Store(_)) => Err(format!("node stopped: {reason}").into()),
        Some(NodeFailure::Task(failure)) => Err(format!("node stopped: {failure}").into()),
    }
}

/// Ends the process if it is still running after [`SHUTDOWN_TIMEOUT`]. That is as safe as a crash.
///
/// This needs its own thread: a stalled disk also blocks destructors and the runtime's shutdown.
#[expect(clippy::exit, reason = "the main thread may never return")]
fn exit_after_shutdown_timeout() {
    let watchdog = std::thread::Builder::new().name("tidegate-exit".to_owned()).spawn(|| {
        std::thread::sleep(SHUTDOWN_TIMEOUT.get());
        tracing::error!("shutdown timed out; check whether the disk has stalled");
        tidegate_net::telemetry::stderr::flush();
        std::process::exit(1);
    });
    if let Err(error) = watchdog {
        tracing::warn!(%error, "failed to set a timeout for the shutdown");
    }
}
