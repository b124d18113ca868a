//! `tidegate gateway`: enforces policies in front of an S3 store or an AWS mock.

mod adopt;
mod delete;
mod import;
mod probe;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    pin::{Pin, pin},
    process::ExitCode,
};

use clap::{Args as _, Subcommand};
use http::Uri;
use tidegate_cli::{
    BoxError,
    commands::{
        GlobalOptions, output,
        report::UsageError,
        shutdown_signal,
        upstream::{IgnoredHeader, KEY_ID_VARIABLE, SECRET_VARIABLE, UpstreamKind, upstream_key},
    },
    profile::{self, Profile},
    standalone::replace_gateway_key,
};
use tidegate_gateway::{
    AccessLogTarget, ClusterConfig, Config, ListenerConfig, Server, TlsIdentity, UpstreamConfig,
};
use tidegate_net::{egress::is_private, forwarded::HttpProxies, proxy_protocol::TrustedProxies};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Open files for a client's connection, its upstream connection and its temporary file.
const FILES_PER_CONNECTION: u64 = 3;
/// Open files for the rest of the process.
const OTHER_FILES: u64 = 4_096;

/// Arguments of `tidegate gateway`.
#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub(crate) struct GatewayArgs {
    #[command(subcommand)]
    command: Option<GatewayCommand>,
    #[command(flatten)]
    shared: SharedArgs,
    /// The only account that may use services other than S3, unless the upstream is moto
    #[arg(long, value_name = "ID", env = "TIDEGATE_GATEWAY_UPSTREAM_ACCOUNT")]
    upstream_account: Option<String>,
    /// Forward a service whose permissions have not been reviewed (repeatable)
    #[arg(
        long,
        value_name = "NAME",
        env = "TIDEGATE_GATEWAY_ENABLE_SERVICE",
        value_delimiter = ','
    )]
    enable_service: Vec<String>,
    /// Forward every known service, reviewed or not, if the cluster is in development mode
    #[arg(long, env = "TIDEGATE_GATEWAY_ENABLE_ALL_SERVICES")]
    enable_all_services: bool,
    /// Allow HTTP endpoints in SNS and Firehose, which let clients run code in moto
    #[arg(long, env = "TIDEGATE_GATEWAY_ALLOW_HTTP_SUBSCRIPTIONS")]
    allow_http_subscriptions: bool,
    /// Log policy denials, but forward the requests anyway
    #[arg(long, env = "TIDEGATE_GATEWAY_AUDIT_ONLY")]
    audit_only: bool,
    /// Show a caller without `s3:ListAllMyBuckets` the buckets of its account that it can list
    #[arg(long, env = "TIDEGATE_GATEWAY_LIST_ACCESSIBLE_BUCKETS")]
    list_accessible_buckets: bool,
}

/// The arguments that `tidegate gateway` and `tidegate serve` share.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub(super) struct SharedArgs {
    #[command(flatten)]
    upstream: UpstreamArgs,
    /// Address to listen on; port 0 picks a free port
    #[arg(
        long,
        value_name = "ADDR",
        env = "TIDEGATE_GATEWAY_LISTEN",
        default_value = "127.0.0.1:7480"
    )]
    pub(super) listen: SocketAddr,
    /// Certificate chain for HTTPS, in PEM format; reloaded when it changes
    #[arg(long, value_name = "FILE", env = "TIDEGATE_GATEWAY_TLS_CERT", requires = "tls_key")]
    pub(super) tls_cert: Option<PathBuf>,
    /// Private key of the certificate, in PEM format
    #[arg(long, value_name = "FILE", env = "TIDEGATE_GATEWAY_TLS_KEY", requires = "tls_cert")]
    pub(super) tls_key: Option<PathBuf>,
    /// Allow plain HTTP on an address other than loopback
    #[arg(long, env = "TIDEGATE_GATEWAY_ALLOW_HTTP")]
    allow_http: bool,
    /// Load balancers that send a PROXY protocol header (repeatable)
    #[arg(
        long,
        value_name = "CIDR",
        env = "TIDEGATE_GATEWAY_PROXY_PROTOCOL_FROM",
        value_delimiter = ','
    )]
    pub(super) proxy_protocol_from: Vec<String>,
    /// HTTP proxies and their headers: x-forwarded=CIDR,... or forwarded=CIDR,...
    #[arg(
        long,
        value_name = "HEADERS=CIDR,...",
        env = "TIDEGATE_GATEWAY_TRUSTED_PROXIES",
        requires = "url",
        value_parser = |text: &str| text.parse::<HttpProxies>().map(|_| text.to_owned())
    )]
    pub(super) trusted_proxies: Option<String>,
    /// URL that clients use [default: from --listen]
    #[arg(long, env = "TIDEGATE_GATEWAY_URL")]
    pub(super) url: Option<Uri>,
    /// Host name whose subdomains are S3 buckets (repeatable)
    #[arg(long, value_name = "NAME", env = "TIDEGATE_GATEWAY_DOMAIN", value_delimiter = ',')]
    pub(super) domain: Vec<String>,
    /// Value of `aws:RequestedRegion`, which S3 requests must then be signed for [default: the
    /// upstream's region, with any signature]
    #[arg(long, value_name = "REGION", env = "TIDEGATE_GATEWAY_S3_REGION")]
    s3_region: Option<String>,
    /// Accept and ignore S3 ACLs such as public-read, instead of rejecting them
    #[arg(long, env = "TIDEGATE_GATEWAY_IGNORE_ACLS")]
    ignore_acls: bool,
    /// Ignore these S3 headers where the store lacks them, instead of rejecting them (repeatable)
    #[arg(
        long,
        value_name = "KIND",
        value_delimiter = ',',
        env = "TIDEGATE_GATEWAY_IGNORE_HEADER"
    )]
    ignore_header: Vec<IgnoredHeader>,
    /// Accept presigned S3 URLs and browser uploads with Signature Version 2
    #[arg(long, env = "TIDEGATE_GATEWAY_ALLOW_SIGNATURE_V2")]
    allow_signature_v2: bool,
    /// Fail requests if no node has state this recent [default: the nodes' limit]
    #[arg(long, value_name = "DURATION", env = "TIDEGATE_GATEWAY_MAX_STALENESS")]
    max_staleness: Option<tidegate_base::HumanDuration>,
    /// Client connections; each one adds 96 KiB to the memory that clients share
    #[arg(
        long,
        value_name = "COUNT",
        env = "TIDEGATE_GATEWAY_MAX_CONNECTIONS",
        default_value_t = tidegate_gateway::CLIENT_CONNECTIONS_MAX
    )]
    max_connections: usize,
    /// File for the access log, or - for standard output; reopened on SIGHUP
    #[arg(long, value_name = "FILE", env = "TIDEGATE_GATEWAY_ACCESS_LOG", default_value = "-")]
    access_log: PathBuf,
    /// Address for /healthz, /readyz and /metrics
    #[arg(long, value_name = "ADDR", env = "TIDEGATE_GATEWAY_ADMIN_LISTEN")]
    admin_listen: Option<SocketAddr>,
    /// Time to keep serving after SIGTERM while /readyz fails
    #[arg(
        long,
        value_name = "DURATION",
        env = "TIDEGATE_GATEWAY_SHUTDOWN_DELAY",
        default_value = "0s"
    )]
    shutdown_delay: tidegate_base::HumanDuration,
    /// Time that requests in progress get to finish at shutdown
    #[arg(
        long,
        value_name = "DURATION",
        env = "TIDEGATE_GATEWAY_SHUTDOWN_TIMEOUT",
        default_value = "25s"
    )]
    shutdown_timeout: tidegate_base::HumanDuration,
    /// Print `ready` and the URL once a node has answered
    #[arg(long, env = "TIDEGATE_GATEWAY_PRINT_READY")]
    print_ready: bool,
}

impl SharedArgs {
    /// Returns the connection to the upstream.
    pub(super) fn upstream_config(&self) -> Result<UpstreamConfig, BoxError> {
        self.upstream.config()
    }
}

/// The arguments that locate the upstream.
#[derive(Debug, clap::Args)]
struct UpstreamArgs {
    /// URL of the S3 store or AWS mock
    ///
    /// Its key is read from `TIDEGATE_UPSTREAM_ACCESS_KEY_ID` and
    /// `TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY`. moto needs none.
    #[arg(
        long = "upstream",
        value_name = "URL",
        env = "TIDEGATE_GATEWAY_UPSTREAM",
        required = true
    )]
    address: Option<Uri>,
    /// Kind of upstream; `other` is the strictest [default: detected]
    #[arg(long, value_name = "KIND", env = "TIDEGATE_GATEWAY_UPSTREAM_KIND")]
    upstream_kind: Option<UpstreamKind>,
    /// Features of an unrecognized store, from `tidegate gateway probe`
    #[arg(long, value_name = "FILE", env = "TIDEGATE_GATEWAY_UPSTREAM_PROFILE")]
    upstream_profile: Option<PathBuf>,
    /// Region that the upstream expects [default: detected, or us-east-1]
    #[arg(long, value_name = "REGION", env = "TIDEGATE_GATEWAY_UPSTREAM_REGION")]
    upstream_region: Option<String>,
    /// CA certificate of an HTTPS upstream [default: the system's CAs]
    #[arg(long, value_name = "FILE", env = "TIDEGATE_GATEWAY_UPSTREAM_CA")]
    upstream_ca: Option<PathBuf>,
    /// Allow plain HTTP to an upstream whose name or address is not a private one
    #[arg(long, env = "TIDEGATE_GATEWAY_UPSTREAM_ALLOW_HTTP")]
    upstream_allow_http: bool,
}

impl UpstreamArgs {
    /// Returns the upstream's URL, unless its traffic could cross the internet unencrypted.
    fn url(&self) -> Result<Uri, BoxError> {
        let url = self.address.clone().ok_or("--upstream is required")?;
        let host = url.host().unwrap_or_default();
        if url.scheme_str() == Some("http") && !is_private(host) && !self.upstream_allow_http {
            return Err(UsageError(format!(
                "plain HTTP to {host} could expose objects to the internet; use an https URL, or \
                 pass --upstream-allow-http if the route is private"
            ))
            .into());
        }
        Ok(url)
    }

    fn config(&self) -> Result<UpstreamConfig, BoxError> {
        Ok(UpstreamConfig {
            url: self.url()?,
            kind: self.upstream_kind.map(Into::into),
            profile: self.upstream_profile.clone(),
            region: self.upstream_region.clone(),
            ca: self.upstream_ca.clone(),
            key: upstream_key()?,
            account: None,
            headers: http::HeaderMap::new(),
        })
    }
}

#[derive(Debug, Subcommand)]
enum GatewayCommand {
    /// Print the IAM policy that the gateway's own user needs
    Policy {
        /// The gateway's --domain (repeatable)
        #[arg(long, value_name = "HOST", value_delimiter = ',')]
        domain: Vec<String>,
        /// The gateway runs with --audit-only
        #[arg(long)]
        audit_only: bool,
    },
    /// Replace the key of the gateway in a running `tidegate serve`
    ///
    /// Creates a key, waits until the gateway has restarted with it, and deletes the old one. Run
    /// it as the user who runs `serve`, with an operator's profile.
    ReplaceKey {
        /// Data directory of `tidegate serve`
        dir: PathBuf,
    },
    /// Test which features an unrecognized store has, and write its profile
    Probe(Box<probe::ProbeArgs>),
    /// Assign buckets that already exist in the upstream to an account
    Adopt(Box<adopt::AdoptArgs>),
    /// Delete buckets of closed accounts from the upstream
    Delete(Box<delete::DeleteArgs>),
    /// Import the users, keys, policies and buckets of MinIO or Garage into an account
    #[expect(clippy::doc_markdown, reason = "doc comments are help text")]
    Import(Box<import::ImportArgs>),
}

/// Runs `tidegate gateway` or one of its subcommands.
pub(crate) async fn run(args: GatewayArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    match args.command {
        Some(GatewayCommand::Policy { ref domain, audit_only }) => {
            let policy = tidegate_gateway::required_policy(domain, audit_only);
            output::print(&format!("{policy}\n"))?;
            Ok(ExitCode::SUCCESS)
        }
        Some(GatewayCommand::ReplaceKey { ref dir }) => {
            let id = replace_gateway_key(dir, profile::read(&globals.profile)?).await?;
            output::print(&format!("the gateway's key is now {id}\n"))?;
            Ok(ExitCode::SUCCESS)
        }
        Some(GatewayCommand::Probe(ref args)) => Box::pin(probe::run(args)).await,
        Some(GatewayCommand::Adopt(ref args)) => Box::pin(adopt::run(args, globals)).await,
        Some(GatewayCommand::Delete(ref args)) => Box::pin(delete::run(args, globals)).await,
        Some(GatewayCommand::Import(ref args)) => Box::pin(import::run(args, globals)).await,
        None => {
            // Registered first, because SIGHUP would terminate a gateway that is starting.
            let mut hangups = signal(SignalKind::hangup())?;
            let (config, stop) = (config(&args, globals)?, pin!(shutdown_signal()));
            Box::pin(serve(config, &args.shared, &mut hangups, stop, |_| {})).await?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Rejects a mistyped variable, which would otherwise leave a restriction silently off.
pub(super) fn check_environment(command: &clap::Command) -> Result<(), UsageError> {
    let prefixes = ["TIDEGATE_GATEWAY_", "TIDEGATE_UPSTREAM_", "TIDEGATE_SERVE_"];
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let is_ours = prefixes.iter().any(|p| text.starts_with(p));
        let is_known = [KEY_ID_VARIABLE, SECRET_VARIABLE].contains(&&*text)
            || command.get_arguments().any(|arg| arg.get_env() == Some(name.as_os_str()));
        if is_ours && !is_known && !is_service_link(&text) {
            return Err(UsageError(format!(
                "unknown environment variable {text}; see `tidegate {} --help`",
                command.get_name()
            )));
        }
    }
    Ok(())
}

/// Returns whether Kubernetes sets this variable for a service named `tidegate-gateway`.
fn is_service_link(name: &str) -> bool {
    ["_SERVICE_HOST", "_SERVICE_PORT", "_TCP"].iter().any(|part| name.contains(part))
        || (name.ends_with("_PORT") && std::env::var(name).is_ok_and(|v| v.starts_with("tcp://")))
}

fn cluster_config(globals: &GlobalOptions) -> Result<ClusterConfig, BoxError> {
    profile_config(&profile::read(&globals.profile)?, &globals.at)
}

/// Returns the connection to the nodes of `profile` that `at` selects.
pub(super) fn profile_config(profile: &Profile, at: &str) -> Result<ClusterConfig, BoxError> {
    let credentials =
        profile.access_key().ok_or("the gateway needs a profile with an access key")?;
    let members = profile::members(profile, at)?;
    Ok(ClusterConfig { members, ca: profile.ca.clone(), credentials })
}

/// Returns the configuration that the shared arguments describe.
pub(super) fn shared_config(args: &SharedArgs, cluster: ClusterConfig) -> Result<Config, BoxError> {
    let files = args.tls_cert.clone().zip(args.tls_key.clone());
    let tls = files.map(|(certificate, key)| TlsIdentity::Files { certificate, key });
    if tls.is_none() && !args.listen.ip().is_loopback() && !args.allow_http {
        return Err(UsageError(format!(
            "plain HTTP on {} would expose data and new credentials to the network; pass \
             --tls-cert and --tls-key, or --allow-http if this is intended",
            args.listen
        ))
        .into());
    }
    let listeners = vec![ListenerConfig { address: args.listen, tls }];
    let mut config = Config::new(cluster, args.upstream.config()?, listeners);
    config.trusted_proxies =
        TrustedProxies::parse(&args.proxy_protocol_from).map_err(UsageError)?;
    config.http_proxies = args.trusted_proxies.as_deref().unwrap_or_default().parse()?;
    if args.access_log != Path::new("-") {
        config.access_log = AccessLogTarget::File(args.access_log.clone());
    }
    Ok(Config {
        url: args.url.clone(),
        domains: args.domain.clone(),
        s3_region: args.s3_region.clone(),
        ignore_acls: args.ignore_acls,
        ignored_headers: args.ignore_header.iter().map(Into::into).collect(),
        allow_signature_v2: args.allow_signature_v2,
        max_staleness: args.max_staleness.map(Into::into),
        connections_max: args.max_connections,
        admin_listen: args.admin_listen,
        ..config
    })
}

fn config(args: &GatewayArgs, globals: &GlobalOptions) -> Result<Config, BoxError> {
    check_environment(&GatewayArgs::augment_args(clap::Command::new("gateway")))?;
    if globals.consistency.0.is_some() {
        let message = "this command does not support --consistency; use --max-staleness";
        return Err(UsageError(message.to_owned()).into());
    }
    let mut config = shared_config(&args.shared, cluster_config(globals)?)?;
    config.upstream.account.clone_from(&args.upstream_account);
    config.audit_only = args.audit_only;
    config.list_accessible_buckets = args.list_accessible_buckets;
    config.services.allow_http_subscriptions = args.allow_http_subscriptions;
    if args.enable_all_services {
        config.services.enable_all();
    }
    for name in &args.enable_service {
        config.services.enable(name).map_err(|error| UsageError(error.message))?;
    }
    Ok(config)
}

/// Serves until `stop` completes. Calls `on_start` once the gateway listens.
pub(super) async fn serve(
    config: Config,
    args: &SharedArgs,
    hangups: &mut Signal,
    mut stop: Pin<&mut impl Future<Output = Result<(), BoxError>>>,
    on_start: impl FnOnce(&Server),
) -> Result<(), BoxError> {
    let for_clients = FILES_PER_CONNECTION.saturating_mul(config.connections_max as u64);
    let open_files = for_clients.saturating_add(OTHER_FILES);
    if rlimit::increase_nofile_limit(open_files).is_ok_and(|limit| limit < open_files) {
        tracing::warn!("the limit on open files is below {open_files}");
    }
    let server = tokio::select! {
        biased;
        result = &mut stop => return result,
        server = Server::start(config) => server?,
    };
    on_start(&server);
    let url = server.urls().join(" ");
    output::eprint(&format!("Listening on {url}\n"));
    if let Some(url) = server.admin_url() {
        output::eprint(&format!("Health checks and metrics are at {url}\n"));
    }
    for sentence in server.statement() {
        output::eprint(&format!("{sentence}\n"));
    }
    let mut is_starting = true;
    loop {
        tokio::select! {
            result = server.ready(), if is_starting => {
                result?;
                is_starting = false;
                if let Some(sentence) = server.unregistered_buckets().await {
                    output::eprint(&format!("{sentence}\n"));
                }
                if args.print_ready {
                    // A script that waits for this line can then read the startup messages.
                    tidegate_net::telemetry::stderr::flush();
                    output::print(&format!("ready {url}\n"))?;
                }
            }
            _ = hangups.recv() => {
                if let Err(error) = server.reload() {
                    tracing::error!(error = &error as &dyn std::error::Error, "failed to reload");
                }
            }
            result = &mut stop => break result?,
        }
    }
    server.shutdown(*args.shutdown_delay, *args.shutdown_timeout).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    fn is_accepted(arguments: &str) -> bool {
        let command = UpstreamArgs::augment_args(clap::Command::new("gateway"));
        let line = format!("gateway --upstream {arguments}");
        let matches = command.try_get_matches_from(line.split(' ')).unwrap();
        UpstreamArgs::from_arg_matches(&matches).unwrap().url().is_ok()
    }

    #[test]
    fn plain_http_reaches_only_a_private_upstream() {
        for arguments in [
            "http://127.0.0.1:3900",
            "http://10.0.0.7",
            "http://[fd00::7]:3900",
            "http://garage:3900",
            "http://garage.storage.svc:3900",
            "http://garage.storage.svc.cluster.local.",
            "https://s3.example.org",
            "http://s3.example.org --upstream-allow-http",
        ] {
            assert!(is_accepted(arguments), "{arguments}");
        }
        for url in ["http://s3.example.org", "HTTP://svc.example.org", "http://203.0.113.7"] {
            assert!(!is_accepted(url), "{url}");
        }
    }
}
