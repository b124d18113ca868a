//! `tidegate health`: a readiness probe for containers that contain only the `tidegate` binary.

use std::{process::ExitCode, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{BoxError, output::print};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RESPONSE_BYTES: usize = 4_096;

/// Arguments of `tidegate health`.
#[derive(Debug, clap::Args)]
pub(crate) struct HealthArgs {
    /// The node's `listen.metrics` address (host:port)
    address: String,
}

async fn get_readyz(address: &str) -> Result<String, BoxError> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET /readyz HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream.take(MAX_RESPONSE_BYTES as u64).read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Probes the node. Exits with 0 if it is ready.
pub(crate) async fn run(args: HealthArgs) -> Result<ExitCode, BoxError> {
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, get_readyz(&args.address)).await;
    let response = response.map_err(|_| format!("timed out waiting for {}", args.address))??;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    print(&format!("{}\n", body.trim()))?;
    let ready = head.lines().next().is_some_and(|line| line.contains(" 200 "));
    Ok(if ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
