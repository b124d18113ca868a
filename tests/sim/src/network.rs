//! Addresses, time and clients on the simulated network.

use std::{
    io,
    time::{Duration, SystemTime},
};

use hyper_util::rt::TokioIo;
use tidegate_client::{Client, ClientError, Credentials, Retries};
use tidegate_net::platform::BoxFuture;
use tonic::transport::{Channel, Endpoint};
use turmoil::net::TcpStream;

use crate::BoxError;

/// The wall clock at the start of every run: 2026-01-01T00:00:00Z.
pub(crate) const EPOCH: Duration = Duration::from_secs(1_767_225_600);
/// The client port and the peer port.
pub(crate) const PORTS: (u16, u16) = (7401, 7402);
/// The operator's access key ID.
pub(crate) const KEY_ID: &str = "AKIAAAAAAAABSIMULATE";
pub(crate) const SECRET: &str = "simulated/secret/simulated/secret/simula";

/// Returns the simulated time since the start of the run.
pub fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// Repeats `attempt` until it succeeds. After `limit`, fails with `goal` and the last error.
pub(crate) async fn within<T>(
    limit: Duration,
    goal: &'static str,
    attempt: impl AsyncFn() -> Result<T, BoxError>,
) -> Result<T, BoxError> {
    let end = elapsed() + limit;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if elapsed() >= end => {
                return Err(format!("waited {limit:?} for {goal}: {error}").into());
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(250)).await,
        }
    }
}

/// Returns a node's host name.
pub fn host(node: u64) -> String {
    format!("n{node}")
}

/// Returns a node's peer address and client address.
pub fn address(node: u64) -> (String, String) {
    (format!("{}:{}", host(node), PORTS.1), format!("{}:{}", host(node), PORTS.0))
}

/// Creates a client for one node with the operator's credentials. It makes a single attempt per
/// request, limited to `timeout`.
pub fn client(node: u64, timeout: Duration) -> Result<Client, ClientError> {
    let connector = tower::service_fn(move |_: http::Uri| {
        Box::pin(async move { TcpStream::connect((host(node), PORTS.0)).await.map(TokioIo::new) })
            as BoxFuture<io::Result<TokioIo<TcpStream>>>
    });
    let address = format!("http://{}:{}", host(node), PORTS.0);
    let channel = endpoint(&address)?.connect_with_connector_lazy(connector);
    client_over(vec![(address, channel)], timeout)
}

/// Returns an endpoint that detects a dead connection within two seconds.
pub(crate) fn endpoint(address: &str) -> Result<Endpoint, ClientError> {
    Ok(Endpoint::from_shared(address.to_owned())
        .map_err(|source| ClientError::Connect { address: address.to_owned(), source })?
        .connect_timeout(Duration::from_secs(1))
        .http2_keep_alive_interval(Duration::from_secs(1))
        .keep_alive_timeout(Duration::from_secs(1)))
}

/// Like [`client`], over existing channels.
pub(crate) fn client_over(
    channels: Vec<(String, Channel)>,
    timeout: Duration,
) -> Result<Client, ClientError> {
    let credentials = Credentials {
        access_key_id: KEY_ID.to_owned(),
        secret_access_key: SECRET.to_owned(),
        session_token: None,
    };
    let retries = Retries { max_attempts: 1, attempt_timeout: timeout, ..Retries::default() };
    Ok(Client::from_channels(channels, credentials)?
        .with_retries(retries)
        .with_clock(|| SystemTime::UNIX_EPOCH + EPOCH + elapsed())
        .with_jitter(|| 0.5))
}
