//! `tidegate health`: runs a node's health checks, for scripts and for containers that contain only
//! the `tidegate` binary.

use std::{io::ErrorKind, path::Path, process::ExitCode, time::Duration};

use http::{Request, StatusCode};
use tidegate_net::http_client;
use tokio::time::Instant;

use super::{
    BoxError,
    call::{WaitScope, parse_wait_scope},
    output::print,
    settings,
};

/// Exceeds the time that a node may wait for the other voters.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_RESPONSE_BYTES: usize = 16_384;

/// Arguments of `tidegate health`.
#[derive(Debug, clap::Args)]
pub struct HealthArgs {
    /// The node's `listen.metrics` address (host:port), or its node.toml
    address: String,
    /// The check to run
    #[arg(long, value_enum, default_value_t = Check::Ready)]
    check: Check,
    /// Repeat the check until it passes, for at most this long, such as `2m`
    #[arg(long = "wait", value_name = "DURATION")]
    wait_for: Option<tidegate_base::HumanDuration>,
    /// Not used. clap omits the global `--wait` only from commands with an argument of the same ID.
    #[arg(id = "wait", long = "wait-scope", hide = true, value_parser = parse_wait_scope)]
    _global_wait: Option<WaitScope>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Check {
    /// The process is working
    Live,
    /// The node should receive client traffic
    Ready,
    /// The node is ready, and a caught-up voter wherever it should be one
    Voter,
    /// Every Raft group keeps its quorum without the node
    SafeToStop,
}

impl Check {
    fn path(self) -> &'static str {
        match self {
            Self::Live => "/livez",
            Self::Ready => "/readyz",
            Self::Voter => "/readyz?voter",
            Self::SafeToStop => "/safe-to-stop",
        }
    }
}

/// Returns whether the check passed, and the node's explanation.
async fn probe(address: &str, check: Check) -> Result<(bool, String), String> {
    // A listener on `[::]` always accepts IPv4, and the machine may have no IPv6.
    let address = &address.replace("[::]:", "127.0.0.1:");
    let request =
        http_client::send(address, Request::get(check.path()), String::new(), MAX_RESPONSE_BYTES);
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, request)
        .await
        .map_err(|_| format!("timed out waiting for {address}"))?
        .map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::InvalidData => {
                format!("{address} sent no HTTP response: is it `listen.metrics`?")
            }
            _ => format!("failed to query {address}: {error}"),
        })?;
    let body = String::from_utf8_lossy(response.body());
    Ok((response.status() == StatusCode::OK, body.trim().to_owned()))
}

/// Returns `true` if a node at this metrics address reports that it is ready.
pub(super) async fn is_ready(address: &str) -> bool {
    matches!(probe(address, Check::Ready).await, Ok((true, _)))
}

/// Returns `argument`, or the metrics address in the settings that it names.
fn metrics_address(argument: String) -> Result<String, BoxError> {
    let path = Path::new(&argument);
    if path.extension().is_none_or(|extension| extension != "toml") {
        return Ok(argument);
    }
    let address = settings::load(Some(path), &[])?.listen.metrics;
    if address.is_empty() {
        return Err(format!("`{argument}` does not set `listen.metrics`").into());
    }
    Ok(address)
}

/// Runs the check. Exits with 0 if it passes.
pub(crate) async fn run(args: HealthArgs) -> Result<ExitCode, BoxError> {
    let (started, wait) = (Instant::now(), args.wait_for.map_or(Duration::ZERO, Duration::from));
    let address = metrics_address(args.address)?;
    loop {
        let result = probe(&address, args.check).await;
        if matches!(result, Ok((true, _))) || started.elapsed() >= wait {
            let (has_passed, body) = result?;
            print(&format!("{body}\n"))?;
            return Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
