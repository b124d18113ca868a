//! Sends relayed requests to the nodes' AWS endpoints, with failover.

use bytes::Bytes;
use http::{
    Request, StatusCode, Uri,
    uri::{Authority, Scheme},
};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use tidegate_authn::RELAY_HEADER;
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_net::{
    log_throttle::LogThrottle,
    tls::{Reloadable, Reloader},
};

use crate::{
    ClusterConfig, StartError, body,
    nodes::Nodes,
    upstream::{HttpClient, http_client},
};

/// The part of a node's rejection that is logged.
const REJECTION_BYTES: usize = 4 << 10;
/// Time to connect to a node, including the TLS handshake.
const CONNECT_TIMEOUT: Timeout = Timeout::from_secs(3);
/// How often a waiting request checks whether the gateway has left its node. It exceeds
/// [`CONNECT_TIMEOUT`], so that a request that was never sent goes to the next node instead.
const FAILOVER_CHECK_INTERVAL: Timeout = Timeout::from_secs(5);

/// The connections to the nodes' AWS endpoints.
pub(crate) struct RelayClient {
    client: Reloadable<HttpClient>,
    failure_log: LogThrottle,
}

impl RelayClient {
    /// Creates the client without connecting.
    pub(crate) fn new(config: &ClusterConfig, reloader: &Reloader) -> Result<Self, StartError> {
        Ok(Self {
            client: http_client(config.ca.as_deref(), CONNECT_TIMEOUT.get(), reloader)?,
            failure_log: LogThrottle::default(),
        })
    }

    /// Sends a request to the node that decides requests. Another node is tried only if the request
    /// was certainly not executed, and then decides requests too.
    pub(crate) async fn send(
        &self,
        nodes: &Nodes,
        request: &Request<Bytes>,
    ) -> Result<http::Response<Incoming>, Error> {
        let first = nodes.current();
        for node in nodes.in_turn() {
            let Some(endpoint) = &node.aws else { continue };
            let response = self.client.get().request(address_to(endpoint, request)?);
            let response = tokio::select! {
                biased;
                response = response => response,
                () = failed_over(nodes) => {
                    self.log_failure(endpoint, "no response, and the gateway has failed over");
                    return Err(unknown_outcome());
                }
            };
            let response = match response {
                Ok(response) => response,
                Err(error) => {
                    self.log_failure(endpoint, &format!("{error:?}"));
                    if error.is_connect() {
                        continue;
                    }
                    return Err(unknown_outcome());
                }
            };
            if !response.headers().contains_key(RELAY_HEADER) {
                nodes.switch(&first, &node);
                return Ok(response);
            }
            // The node rejected the gateway's header. The reason is not the client's concern.
            let status = response.status();
            let reason = Limited::new(response.into_body(), REJECTION_BYTES).collect().await;
            let reason = reason.map_or_default(http_body_util::Collected::to_bytes);
            self.log_failure(endpoint, &String::from_utf8_lossy(&reason));
            if status != StatusCode::SERVICE_UNAVAILABLE {
                break;
            }
        }
        let message = "No node accepted the request from the gateway. Please try again.";
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    fn log_failure(&self, endpoint: &Authority, error: &str) {
        if self.failure_log.is_due() {
            tracing::error!(%endpoint, error, "failed to relay a request to a node");
        }
    }
}

/// Completes once another node decides requests. This tells a frozen node from a slow request.
async fn failed_over(nodes: &Nodes) {
    let first = nodes.current();
    loop {
        tokio::time::sleep(FAILOVER_CHECK_INTERVAL.get()).await;
        if nodes.current() != first {
            return;
        }
    }
}

pub(crate) fn unknown_outcome() -> Error {
    let message = "The node did not respond in time. The request may have taken effect.";
    Error::new(ErrorKind::Unavailable, message)
}

pub(crate) fn malformed(_: impl std::error::Error) -> Error {
    Error::new(ErrorKind::InvalidRequest, "The request cannot be relayed.")
}

/// Returns a copy of `request` for the node at `endpoint`.
fn address_to(
    endpoint: &Authority,
    request: &Request<Bytes>,
) -> Result<Request<body::Body>, Error> {
    let mut uri = request.uri().clone().into_parts();
    (uri.scheme, uri.authority) = (Some(Scheme::HTTPS), Some(endpoint.clone()));
    let mut request = request.clone().map(body::full);
    *request.uri_mut() = Uri::from_parts(uri).map_err(malformed)?;
    Ok(request)
}
