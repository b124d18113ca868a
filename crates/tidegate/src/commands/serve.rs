//! `tidegate serve`: runs a node, its console and a gateway in one process (ADR 51).

mod backups;
mod monitor;

use std::{
    cell::Cell, net::SocketAddr, path::PathBuf, pin::pin, process::ExitCode, time::Duration,
};

use clap::Args as _;
use http::Uri;
use rustix::fs::Mode;
use tidegate_cli::{
    BoxError,
    commands::{
        GlobalOptions, output,
        report::UsageError,
        settings, shutdown_signal,
        upstream::{KEY_ID_VARIABLE, SECRET_VARIABLE, upstream_key},
    },
    standalone::{Origins, Standalone, saved::PRIVATE_PROVIDERS_VARIABLE},
};
use tidegate_cluster::config::{NodeConfig, ServeSettings};
use tidegate_gateway::{Server, StartError};
use tidegate_net::tls::is_valid_for_host;
use tidegate_node::Node;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::sleep,
};

use self::{backups::BackupArgs, monitor::Monitor};
use super::{
    gateway::{self, SharedArgs},
    init_telemetry,
    node::{self, SettingsArgs},
};

const CONSOLE_PORT: u16 = 7481;
/// The time between two checks of the node's certificate. It is short, because the clock can jump.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// The time until a failed renewal is retried.
const RENEWAL_RETRY: Duration = Duration::from_secs(3_600);
/// The remaining lifetime of the gateway's key at which the warnings start.
const KEY_WARNING_MARGIN: Duration = Duration::from_secs(30 * 86_400);
const KEY_WARNING_INTERVAL: Duration = Duration::from_secs(86_400);
const KEY_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The delay before a gateway that failed to start is started again. It doubles up to the maximum.
const GATEWAY_RETRY: Duration = Duration::from_millis(250);
const GATEWAY_RETRY_MAX: Duration = Duration::from_secs(30);

/// Arguments of `tidegate serve`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("url", |arg| arg.required(true).help("HTTPS URL that S3 clients use")))]
pub(crate) struct ServeArgs {
    /// Data directory; the first start creates it
    #[arg(env = "TIDEGATE_SERVE_DIR")]
    dir: PathBuf,
    #[command(flatten)]
    gateway: SharedArgs,
    /// HTTPS URL of the console [default: the host of --url, and the console's port]
    #[arg(long, value_name = "URL", env = "TIDEGATE_SERVE_CONSOLE_URL")]
    console_url: Option<String>,
    /// Address of the console [default: the IP address of --listen, and port 7481]
    #[arg(long, value_name = "ADDR", env = "TIDEGATE_SERVE_CONSOLE_LISTEN")]
    console_listen: Option<SocketAddr>,
    /// Allow identity providers on private networks. Anyone who may register a provider can then
    /// make the node send requests to those networks
    #[arg(long, env = PRIVATE_PROVIDERS_VARIABLE)]
    private_providers: bool,
    /// Base of a new node's internal ports: PORT+1 (gRPC), +101 (peers), +201 (metrics) and +301
    /// (AWS API); 0 picks free ports [default: 7400]
    #[arg(long, value_name = "PORT", env = "TIDEGATE_BASE_PORT")]
    base_port: Option<u16>,
    #[command(flatten)]
    backups: BackupArgs,
}

impl ServeArgs {
    fn console_address(&self) -> SocketAddr {
        self.console_listen.unwrap_or(SocketAddr::new(self.gateway.listen.ip(), CONSOLE_PORT))
    }

    /// Checks the arguments before anything is created.
    fn check(&self) -> Result<Origins, UsageError> {
        let args = &self.gateway;
        gateway::check_environment(&Self::augment_args(clap::Command::new("serve")))?;
        if upstream_key()?.is_none() {
            return Err(UsageError(format!("set {KEY_ID_VARIABLE} and {SECRET_VARIABLE}")));
        }
        if args.tls_cert.is_none() && args.trusted_proxies.as_deref().is_none_or(str::is_empty) {
            let message = "pass --tls-cert and --tls-key, or --trusted-proxies if a proxy in \
                           front terminates TLS";
            return Err(UsageError(message.to_owned()));
        }
        self.backups.check()?;
        let url = args.url.as_ref().map_or_default(ToString::to_string);
        let port = self.console_address().port();
        Origins::new(&url, self.console_url.as_deref(), port, &args.domain).map_err(UsageError)
    }

    /// Sets the console's public address, certificate and proxies. The node's other listeners keep
    /// their settings: the gateway connects to them directly.
    fn configure_console(&self, config: &mut NodeConfig, origins: Origins) -> Result<(), BoxError> {
        let (args, console) = (&self.gateway, &mut config.console);
        config.listen.console = self.console_address().to_string();
        (console.url, console.storage_url) = (origins.console, origins.s3);
        if let (None, Some(chain), Some(key)) =
            (&console.certificate, &args.tls_cert, &args.tls_key)
        {
            // The node checks this too, but its error names settings that the user has not set.
            let host = console.host();
            if !is_valid_for_host(chain, key, &host)? {
                let flag = if self.console_url.is_some() { "--console-url" } else { "--url" };
                let file = chain.display();
                let message = format!("--tls-cert `{file}` is not valid for `{host}` in {flag}");
                return Err(message.into());
            }
            (console.certificate, console.key) = (Some(chain.clone()), Some(key.clone()));
        }
        console.proxies = Some(args.proxy_protocol_from.clone());
        console.trusted_proxies = Some(args.trusted_proxies.clone().unwrap_or_default());
        Ok(())
    }
}

/// Serves until SIGINT or SIGTERM.
pub(crate) async fn run(
    args: ServeArgs,
    for_backups: ServeSettings,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    // Registered first, because SIGHUP would otherwise terminate the process while it starts.
    let (node_hangups, hangups) = (signal(SignalKind::hangup())?, signal(SignalKind::hangup())?);
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let origins = args.check()?;
    let dir = Standalone::open(&args.dir, origins.clone(), args.base_port)?;
    // The node does not start with a certificate that expired while it was stopped.
    let delay = renew(&dir);
    let mut source = SettingsArgs { config: Some(dir.node_config()), set: Vec::new() };
    if args.private_providers {
        source.set.push("federation.private_providers=true".to_owned());
    }
    let mut config = settings::load(source.config.as_deref(), &source.set)?;
    config.serve = Some(for_backups);
    args.configure_console(&mut config, origins)?;
    let _telemetry = init_telemetry(&globals.log, false, &config.telemetry);
    let console_url: Uri = config.console.url.parse()?;
    let upstream = args.gateway.upstream_config()?;
    let proxy = config.proxy.clone();
    let work = async |node: &Node| {
        let monitor = Monitor::attach(node, args.backups.interval());
        let backups = backups::run(node, &dir, &args.backups, proxy, &monitor.status);
        tokio::select! {
            result = serve(node, &dir, &args.gateway, console_url, hangups, &monitor) => result,
            never = monitor.run(node, upstream) => match never {},
            never = backups => match never {},
            never = keep_renewing(&dir, delay) => match never {},
        }
    };
    Box::pin(node::supervise(config, &source, node_hangups, work)).await
}

/// Renews the node's certificate if that is due. Returns the time until the next check.
fn renew(dir: &Standalone) -> Duration {
    match dir.renew_certificate() {
        Ok(false) => {}
        Ok(true) => output::eprint("Renewed the node's certificate.\n"),
        Err(error) => {
            output::eprint(&format!("warning: failed to renew the node's certificate: {error}\n"));
            return RENEWAL_RETRY;
        }
    }
    RENEWAL_INTERVAL
}

async fn keep_renewing(dir: &Standalone, mut delay: Duration) -> ! {
    loop {
        sleep(delay).await;
        delay = renew(dir);
    }
}

/// Warns every day while the gateway's key is close to the maximum key age.
async fn warn_of_expiration(node: &Node, key: &str) -> ! {
    loop {
        let end = node.key_expiring_within(key, KEY_WARNING_MARGIN);
        if let Some(end) = end {
            output::eprint(&format!(
                "warning: the gateway's key {key} reaches the maximum key age on {end}, which \
                 stops S3. Before then, run `tidegate gateway replace-key`, and replace the \
                 operator's key.\n"
            ));
        }
        sleep(if end.is_some() { KEY_WARNING_INTERVAL } else { RENEWAL_INTERVAL }).await;
    }
}

/// Waits until the gateway's profile has another key than `loaded`.
async fn key_replaced(dir: &Standalone, loaded: Option<&str>) {
    loop {
        sleep(KEY_POLL_INTERVAL).await;
        if dir.gateway_key_id().is_some_and(|id| Some(id.as_str()) != loaded) {
            return;
        }
    }
}

/// Completes the first start, and runs the gateway. A new key in its profile restarts the gateway.
///
/// The node keeps running if the store is down or the gateway's key is unusable. Other nodes may
/// depend on it, and an operator needs it to replace the key.
async fn serve(
    node: &Node,
    dir: &Standalone,
    args: &SharedArgs,
    console_url: Uri,
    mut hangups: Signal,
    monitor: &Monitor,
) -> Result<(), BoxError> {
    let mut stop = pin!(shutdown_signal());
    let prepare = async {
        if dir.is_new() {
            node.ready().await;
            node.bootstrapped(&[node.id().0]).await;
            dir.create_credentials(&tidegate_gateway::required_policy(&args.domain, false)).await?;
        }
        dir.instructions()
    };
    tokio::select! {
        biased;
        result = &mut stop => return result,
        text = prepare => output::eprint(&format!("{}\n", text?)),
    }
    let mut delay = GATEWAY_RETRY;
    loop {
        let key = dir.gateway_key_id();
        monitor.key_loaded(key.as_deref());
        let profile = dir.gateway_profile();
        let error = match profile.and_then(|p| Ok((gateway::profile_config(&p, "")?, p))) {
            Ok((cluster, profile)) => {
                let mut config = gateway::shared_config(args, cluster)?;
                config.console_url = Some(console_url.clone());
                config.list_accessible_buckets = true;
                let is_replaced = Cell::new(false);
                let end = pin!(async {
                    tokio::select! {
                        biased;
                        result = &mut stop => return result,
                        () = key_replaced(dir, key.as_deref()) => is_replaced.set(true),
                    }
                    Ok(())
                });
                let on_start = |server: &Server| monitor.gateway_started(server);
                let result = tokio::select! {
                    result = gateway::serve(config, args, &mut hangups, end, on_start) => result,
                    never = warn_of_expiration(node, &profile.access_key_id) => match never {},
                };
                match result {
                    Ok(()) if is_replaced.get() => {
                        output::eprint("Restarting the gateway with its new key.\n");
                        monitor.gateway_stopped(None);
                        continue;
                    }
                    Err(error) if can_be_fixed_while_running(&error) => error,
                    result => return result,
                }
            }
            Err(error) => error,
        };
        monitor.gateway_stopped(Some(&error));
        let hint = match error.downcast_ref() {
            Some(StartError::Upstream(_)) => ". If you change the store's address or key, restart.",
            _ => "",
        };
        output::eprint(&format!("warning: S3 is unavailable, retrying: {error}{hint}\n"));
        tokio::select! {
            result = &mut stop => return result,
            () = key_replaced(dir, key.as_deref()) => delay = GATEWAY_RETRY,
            () = sleep(delay) => delay = GATEWAY_RETRY_MAX.min(delay * 2),
        }
    }
}

fn can_be_fixed_while_running(error: &BoxError) -> bool {
    matches!(error.downcast_ref(), Some(StartError::Upstream(_) | StartError::Credentials(_)))
}
