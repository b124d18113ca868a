//! `tidegate agent`: decides next to an application, from a local copy of its account's policies.

use std::{net::SocketAddr, path::PathBuf, process::ExitCode, sync::Arc};

use tidegate_agent::{Config, Server};
use tidegate_cli::{
    BoxError,
    commands::{GlobalOptions, output, report::UsageError},
    profile::{self, Profile},
};
use tidegate_client::{AgentAddress, Client, Credentials, Members, Retries};
use tidegate_follower::Follower;
use tidegate_net::tls::{GrpcConnector, Reloader};
use tokio::{
    signal::unix::{SignalKind, signal},
    task::JoinSet,
};
use tonic::transport::Channel;

/// Enough for every client connection and the rest of the process.
const OPEN_FILES: u64 = 2_048;

/// Arguments of `tidegate agent`.
#[derive(Debug, clap::Args)]
pub(crate) struct AgentArgs {
    /// Address to serve: `unix:PATH`, or `http://127.0.0.1:PORT` with --token-file
    #[arg(long, value_name = "ADDRESS", env = "TIDEGATE_AGENT", value_parser = parse_address)]
    listen: AgentAddress,
    /// Permissions of the Unix socket, in octal; 660 also admits its group
    #[arg(long, value_name = "MODE", default_value = "600", value_parser = parse_mode)]
    socket_mode: u32,
    /// File with a token of at least 32 characters that callers must present
    #[arg(long, value_name = "FILE", env = "TIDEGATE_AGENT_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    /// Stop deciding locally if the state may be older than this
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    max_staleness: tidegate_base::HumanDuration,
    /// Name in the list of followers [default: the host name]
    #[arg(long)]
    name: Option<String>,
    /// Address for /healthz, /readyz and /metrics, without authentication
    #[arg(long, value_name = "ADDR")]
    admin_listen: Option<SocketAddr>,
    /// Print `ready` and the address once the agent can decide
    #[arg(long)]
    print_ready: bool,
}

/// Also accepts `HOST:PORT`, like the other commands that listen.
fn parse_address(text: &str) -> Result<AgentAddress, tidegate_client::ClientError> {
    text.parse().or_else(|error| format!("http://{text}").parse().map_err(|_| error))
}

fn parse_mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    mode.ok_or("expected three octal digits, such as 660")
}

fn credentials(profile: &Profile) -> Result<Credentials, BoxError> {
    Ok(profile.access_key().ok_or("the agent needs a profile with an access key")?)
}

fn connect(connector: &GrpcConnector, address: &str) -> Option<Channel> {
    let url = address.parse::<http::Uri>().ok().filter(|url| url.scheme_str() == Some("https"))?;
    Some(connector.channel(&url, tidegate_client::with_deadlines))
}

/// Keeps the follower's nodes up to date with the cluster's membership.
async fn follow_members(follower: Follower, mut members: Members, connector: GrpcConnector) {
    loop {
        tokio::time::sleep(Members::REFRESH_INTERVAL).await;
        let (client, before) = (follower.client(), members.list().to_vec());
        let only = |address: &str| client.with_nodes([address], |_| None);
        members.refresh(only, client.address(client.current())).await;
        if members.list() != before {
            let (names, addresses): (Vec<_>, Vec<_>) =
                members.list().iter().map(|member| (&member.name, &*member.address)).unzip();
            follower.set_nodes(&addresses, |address| connect(&connector, address));
            tracing::warn!(nodes = ?names, "the cluster's members have changed");
        }
    }
}

/// Returns the follower, and the task that updates its nodes until it is dropped.
fn start_follower(
    args: &AgentArgs,
    globals: &GlobalOptions,
    certificates: &Reloader,
) -> Result<(Follower, JoinSet<()>), BoxError> {
    if globals.consistency.0.is_some() {
        let message = "this command does not support --consistency; use --max-staleness";
        return Err(UsageError(message.to_owned()).into());
    }
    let profile = profile::read(&globals.profile)?;
    let members = profile::members(&profile, &globals.at)?;
    let connector = GrpcConnector::new(profile.ca.as_deref(), certificates)?;
    let mut channels = Vec::new();
    for address in members.list().iter().map(|member| &member.address) {
        let channel = connect(&connector, address);
        let channel = channel.ok_or_else(|| format!("invalid address of a node: `{address}`"))?;
        channels.push((address.clone(), channel));
    }
    let client = Client::from_channels(channels, credentials(&profile)?)?;
    let retries = Retries { total_timeout: *globals.timeout, ..Retries::default() };
    let host_name = || std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let name = args.name.clone().or_else(host_name).unwrap_or_else(|| "agent".to_owned());
    let builder = Follower::builder(client.with_retries(retries));
    let follower = builder.name(name.trim()).max_staleness(*args.max_staleness).start();
    let mut task = JoinSet::new();
    task.spawn(follow_members(follower.clone(), members, connector));
    Ok((follower, task))
}

/// Serves until SIGINT or SIGTERM. SIGHUP reloads the profile's credentials and CA file.
pub(crate) async fn run(args: AgentArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let mut hangup = signal(SignalKind::hangup())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    if rlimit::increase_nofile_limit(OPEN_FILES).is_ok_and(|limit| limit < OPEN_FILES) {
        tracing::warn!("the limit on open files is below {OPEN_FILES}");
    }
    let certificates = Arc::new(Reloader::default());
    let (follower, _members_task) = start_follower(&args, globals, &certificates)?;
    let AgentArgs { listen, socket_mode, token_file, admin_listen, print_ready, .. } = args;
    let config = Config { listen, socket_mode, token_file, admin_listen, certificates };
    let server = Server::start(&config, follower.clone()).await?;
    output::eprint(&format!("Listening on {}\n", server.address()));
    if let Some(address) = server.admin_address() {
        output::eprint(&format!("Health checks and metrics are at http://{address}\n"));
    }
    let mut is_starting = true;
    let result: Result<ExitCode, BoxError> = loop {
        tokio::select! {
            result = follower.ready(), if is_starting => {
                is_starting = false;
                if let Err(error) = result {
                    break Err(error.into());
                }
                if print_ready {
                    output::print(&format!("ready {}\n", server.address()))?;
                }
            }
            _ = hangup.recv() => {
                config.certificates.request();
                let profile = profile::read(&globals.profile).map_err(BoxError::from);
                match profile.and_then(|profile| credentials(&profile)) {
                    Ok(credentials) => follower.set_credentials(credentials),
                    Err(error) => tracing::error!(%error, "failed to reload the credentials"),
                }
            }
            _ = terminate.recv() => break Ok(ExitCode::SUCCESS),
            _ = interrupt.recv() => break Ok(ExitCode::SUCCESS),
        }
    };
    server.shutdown().await;
    follower.shutdown().await;
    result
}
