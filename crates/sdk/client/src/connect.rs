//! Connects to the first node that responds.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_dial::Connector;
use tokio::{task::JoinSet, time::Instant};
use tonic::transport::Endpoint;

use crate::{CONNECT_TIMEOUT, Client, ClientError, Credentials, Retries, node, sign::Identity};

/// The silence after which a connection with calls in flight is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Timeout = Timeout::from_secs(5);
/// How long the first node has before the second is tried too. Each further node has half as long
/// as the one before, so all are tried within twice this time.
const HEAD_START: Duration = Duration::from_secs(1);
/// Connecting gets at least this long, because a short timeout is usually meant for a wait.
const TOTAL_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// Limits the time to connect, and enables pings that detect a node that stops responding.
///
/// The limit covers all the work of a custom connector. For tonic's own TLS, also use
/// [`tls_config`](crate::tls_config).
pub fn with_deadlines(endpoint: Endpoint) -> Endpoint {
    with_pings(endpoint.connect_timeout(CONNECT_TIMEOUT.get()))
}

pub(crate) fn with_pings(endpoint: Endpoint) -> Endpoint {
    endpoint.http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT.get())
}

/// Returns the connector for nodes. It has the timeout, because tonic would not report the
/// endpoint's as a `ConnectError`, which proves that a request was not sent.
pub(crate) fn connector() -> Connector {
    Connector { timeout: CONNECT_TIMEOUT.get() }
}

impl Client {
    /// Connects to the first address (`https://host:port`) that responds. The others are used for
    /// failover, so list a read replica only if it may act as `credentials`.
    pub async fn connect(
        addresses: &[String],
        ca_pem: &str,
        credentials: Credentials,
    ) -> Result<Self, ClientError> {
        Self::connect_with_retries(addresses, ca_pem, credentials, Retries::default()).await
    }

    /// Like [`Client::connect`], with a retry policy whose total timeout also limits connecting.
    pub async fn connect_with_retries(
        addresses: &[String],
        ca_pem: &str,
        credentials: Credentials,
        retries: Retries,
    ) -> Result<Self, ClientError> {
        let nodes = addresses.iter().map(|address| node(address, ca_pem));
        let (mut nodes, endpoints): (Vec<_>, Vec<_>) = nodes.collect::<Result<_, _>>()?;
        let timeout = retries.total_timeout.max(TOTAL_TIMEOUT_MIN);
        let (started, mut head_start) = (Instant::now(), HEAD_START.min(timeout / 4));
        let mut untried = endpoints.into_iter().enumerate();
        let (mut attempts, mut last_error) = (JoinSet::new(), ClientError::NoEndpoint);
        while let Some(remaining) = timeout.checked_sub(started.elapsed()).filter(|d| !d.is_zero())
        {
            if let Some((index, endpoint)) = untried.next() {
                attempts.spawn(async move {
                    (index, endpoint.connect_with_connector(connector()).await)
                });
            }
            let wait = if untried.len() == 0 { remaining } else { head_start.min(remaining) };
            let (index, result) = match tokio::time::timeout(wait, attempts.join_next()).await {
                Ok(Some(Ok(attempt))) => attempt,
                Ok(Some(Err(_)) | None) => return Err(last_error),
                Err(_) => {
                    head_start /= 2;
                    continue;
                }
            };
            let Some(node) = nodes.get_mut(index) else { continue };
            match result {
                Ok(channel) => {
                    node.channel = channel;
                    nodes.rotate_left(index);
                    return Ok(Self::new(nodes, Identity::Aws(credentials)).with_retries(retries));
                }
                Err(source) => {
                    last_error = ClientError::Connect { address: node.address.clone(), source };
                }
            }
        }
        Err(ClientError::ConnectTimeout { addresses: addresses.to_vec(), timeout })
    }
}
