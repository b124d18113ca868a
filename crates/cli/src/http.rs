//! A minimal HTTP/1.1 server for the metadata service and the development admin endpoint.

use std::{future::Future, io, time::Duration};

use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header::HeaderName};
use http_body_util::{BodyExt as _, Full, Limited};
use tidegate_base::Tenancy;
use tidegate_net::{
    connection::Acceptor,
    http_server::{RequestBody, Server, Versions},
    platform::{AcceptFuture, BoxedIo, Listener},
};
use tokio::net::{TcpListener, TcpStream};

/// Maximum concurrent connections. At the limit, the oldest one without a successful request is
/// closed.
const CONNECTIONS_MAX: usize = 256;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum request body size. All expected bodies are small.
const BODY_BYTES_MAX: usize = 16 << 10;
/// Placeholder tenant for connection limits, since these endpoints have no accounts.
const NO_TENANT: Tenancy = Tenancy { account: 0, sponsor: 0, is_operator: false };

/// A fully buffered HTTP request.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    pub method: String,
    pub path: String,
    pub query: String,
    headers: HeaderMap,
    pub body: bytes::Bytes,
}

impl HttpRequest {
    /// Builds a test request for localhost. Header names must be lowercase.
    #[cfg(test)]
    pub(crate) fn new(method: &str, path: &str, headers: &[(&'static str, &str)]) -> Self {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        let has_host = headers.iter().any(|(name, _)| *name == "host");
        let default_host = (!has_host).then_some(("host", "127.0.0.1:1338"));
        let headers = default_host.iter().chain(headers).map(header).collect();
        let body = bytes::Bytes::new();
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            query: String::new(),
            headers,
            body,
        }
    }

    /// Returns a header's value if it is valid text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
}

impl HttpResponse {
    /// Creates a plain-text response.
    pub fn text(status: u16, body: impl Into<String>) -> Self {
        let headers = vec![("content-type", "text/plain".to_owned())];
        Self { status, headers, body: body.into() }
    }

    /// Creates a JSON response.
    pub fn json(status: u16, body: &serde_json::Value) -> Self {
        let headers = vec![("content-type", "application/json".to_owned())];
        Self { status, headers, body: body.to_string() }
    }

    fn into_hyper(self) -> Response<Full<bytes::Bytes>> {
        let mut response = Response::new(Full::new(self.body.into()));
        *response.status_mut() =
            StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        for (name, value) in self.headers {
            if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                response.headers_mut().insert(HeaderName::from_static(name), value);
            }
        }
        response
    }
}

/// Buffers a request. Returns an error response if the body is too large or times out.
async fn read_request(request: Request<RequestBody>) -> Result<HttpRequest, HttpResponse> {
    let (parts, body) = request.into_parts();
    let collected = Limited::new(body, BODY_BYTES_MAX).collect();
    let body = match tokio::time::timeout(BODY_TIMEOUT, collected).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(e)) if e.is::<http_body_util::LengthLimitError>() => {
            return Err(HttpResponse::text(
                413,
                format!("request body exceeds {BODY_BYTES_MAX} bytes"),
            ));
        }
        Ok(Err(_)) | Err(_) => return Err(HttpResponse::text(400, "incomplete request body")),
    };
    let (method, path) = (parts.method.to_string(), parts.uri.path().to_owned());
    let query = parts.uri.query().unwrap_or_default().to_owned();
    Ok(HttpRequest { method, path, query, headers: parts.headers, body })
}

/// Sets the connection's IP TTL or hop limit.
fn limit_hops(stream: &TcpStream, hops: u8) -> io::Result<()> {
    if stream.local_addr()?.is_ipv6() {
        return Ok(rustix::net::sockopt::set_ipv6_unicast_hops(stream, Some(hops))?);
    }
    stream.set_ttl(u32::from(hops))
}

/// A listener whose connections have a hop limit.
struct HopLimited(TcpListener, u8);

impl Listener for HopLimited {
    fn accept(&mut self) -> AcceptFuture<'_> {
        Box::pin(async move {
            let (stream, peer) = self.0.accept().await?;
            limit_hops(&stream, self.1)?;
            Ok((Box::new(stream) as BoxedIo, peer.ip()))
        })
    }

    fn local_address(&self) -> String {
        self.0.local_address()
    }
}

/// Serves until the future is dropped. `hops` is the hop limit of responses, or `None` for the
/// system default.
pub async fn serve<H, F>(listener: TcpListener, hops: Option<u8>, handler: H)
where
    H: Fn(HttpRequest) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = HttpResponse> + Send,
{
    let listener: Box<dyn Listener> = match hops {
        Some(hops) => Box::new(HopLimited(listener, hops)),
        None => Box::new(listener),
    };
    serve_on(listener, handler).await;
}

/// Like [`serve`], on any listener.
pub async fn serve_on<H, F>(listener: Box<dyn Listener>, handler: H)
where
    H: Fn(HttpRequest) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = HttpResponse> + Send,
{
    let mut server = Server::new(Versions::Http1, move |request, peer| {
        let handler = handler.clone();
        async move {
            let response = match read_request(request).await {
                Ok(parsed) => handler(parsed).await,
                Err(response) => response,
            };
            if let Some(slot) = peer.slot.as_ref().filter(|_| response.status < 400) {
                slot.assign(NO_TENANT, "");
            }
            Ok(response.into_hyper())
        }
    });
    server.protocols.http1().header_read_timeout(HEADER_TIMEOUT);
    server.serve(Acceptor::plain(listener, CONNECTIONS_MAX)).await;
}
