//! The HTTP/1.1 and HTTP/2 limits and the responses of the front ends for clients.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::Full;
use tidegate_base::Timeout;
use tidegate_net::{connection::Acceptor, http_server::Server, platform::BoxFuture};
use tokio::sync::watch;

/// Bytes of a request's headers. A session token with session policies takes several thousand.
const HEADERS_BYTES_MAX: u32 = 64 << 10;
/// How long a request's headers may take to arrive, which also limits idle connections.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a client has to respond to a keep-alive ping.
const KEEPALIVE_TIMEOUT: Timeout = Timeout::from_secs(20);
/// Concurrent requests on one HTTP/2 connection of the AWS API or the console.
pub(crate) const STREAMS_MAX: u32 = 128;

/// A response with a buffered body.
pub(crate) type HttpResponse = Response<Full<Bytes>>;

/// Builds a response whose only header is its content type.
pub(crate) fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Applies the limits to `server`, and serves connections until the node stops.
pub(crate) fn serve(
    mut server: Server,
    streams_max: u32,
    acceptor: Acceptor,
    stop: watch::Receiver<bool>,
) -> BoxFuture<()> {
    server.protocols.http1().header_read_timeout(HEADER_READ_TIMEOUT);
    server
        .protocols
        .http2()
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_concurrent_streams(streams_max)
        .keep_alive_interval(Some(Duration::from_secs(30)))
        .keep_alive_timeout(KEEPALIVE_TIMEOUT.get());
    server.stop = Some(stop);
    server.serve(acceptor)
}
