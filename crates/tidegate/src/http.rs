//! HTTP/1.1 for what the program serves besides a node: metadata for workloads, and the admin endpoint of a development cluster.

use std::{convert::Infallible, future::Future, io, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header::HeaderName};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tidegate_net::connection_limiter::ConnectionLimiter;
use tokio::net::{TcpListener, TcpStream};

/// Connections at once. Past it the oldest gives way that has asked nothing.
const CONNECTIONS_MAX: usize = 256;
/// How long the head of a request may take to arrive.
const HEAD_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long the body of a request may take to arrive.
const BODY_WAIT_MAX: Duration = Duration::from_secs(10);
/// Largest body, in bytes: the orders that are taken here are short.
const BODY_BYTES_MAX: usize = 16 << 10;
/// Whose place it is where no account is known.
const ANYBODY: u64 = 0;
/// Pause after a connection that could not be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);

/// A request.
#[derive(Clone, Debug)]
pub(crate) struct Asked {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) query: String,
    headers: HeaderMap,
    pub(crate) body: bytes::Bytes,
}

impl Asked {
    /// A request to this machine, with headers whose names are in lower case.
    #[cfg(test)]
    pub(crate) fn new(method: &str, path: &str, headers: &[(&'static str, &str)]) -> Self {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        let named = headers.iter().any(|(name, _)| *name == "host");
        let own = (!named).then_some(("host", "127.0.0.1:1338"));
        let headers = own.iter().chain(headers).map(header).collect();
        let body = bytes::Bytes::new();
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            query: String::new(),
            headers,
            body,
        }
    }

    /// The value of a header that is text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
}

impl Answer {
    /// A text.
    pub(crate) fn text(status: u16, body: impl Into<String>) -> Self {
        let headers = vec![("content-type", "text/plain".to_owned())];
        Self { status, headers, body: body.into() }
    }

    /// A JSON document.
    pub(crate) fn json(status: u16, body: &serde_json::Value) -> Self {
        let headers = vec![("content-type", "application/json".to_owned())];
        Self { status, headers, body: body.to_string() }
    }

    fn response(self) -> Response<Full<bytes::Bytes>> {
        let mut response = Response::new(Full::new(self.body.into()));
        *response.status_mut() =
            StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        for (name, value) in self.headers {
            if let Ok(value) = HeaderValue::try_from(value) {
                response.headers_mut().insert(HeaderName::from_static(name), value);
            }
        }
        response
    }
}

/// Reads a whole request; an answer where its body is too long or does not come.
async fn read(request: Request<Incoming>) -> Result<Asked, Answer> {
    let (parts, body) = request.into_parts();
    let whole = Limited::new(body, BODY_BYTES_MAX).collect();
    let body = match tokio::time::timeout(BODY_WAIT_MAX, whole).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(e)) if e.is::<http_body_util::LengthLimitError>() => {
            return Err(Answer::text(413, format!("a body has at most {BODY_BYTES_MAX} bytes")));
        }
        Ok(Err(_)) | Err(_) => return Err(Answer::text(400, "the body did not arrive whole")),
    };
    let (method, path) = (parts.method.to_string(), parts.uri.path().to_owned());
    let query = parts.uri.query().unwrap_or_default().to_owned();
    Ok(Asked { method, path, query, headers: parts.headers, body })
}

/// Lets packets of a connection pass so many routers.
fn limit_hops(stream: &TcpStream, hops: u8) -> io::Result<()> {
    if stream.local_addr()?.is_ipv6() {
        return Ok(rustix::net::sockopt::set_ipv6_unicast_hops(stream, Some(hops))?);
    }
    stream.set_ttl(u32::from(hops))
}

/// Serves until the future is dropped. `hops`: how many routers answers may pass; `None`: as many as usual.
pub(crate) async fn serve<H, F>(listener: TcpListener, hops: Option<u8>, handler: H)
where
    H: Fn(Asked) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Answer> + Send,
{
    let places = ConnectionLimiter::new(CONNECTIONS_MAX);
    let mut connections = tokio::task::JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let accepted = match listener.accept().await {
            Ok((stream, from)) => {
                hops.map_or(Ok(()), |n| limit_hops(&stream, n)).map(|()| (stream, from))
            }
            Err(error) => Err(error),
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "a connection can't be accepted");
                tokio::time::sleep(ACCEPT_AGAIN).await;
                continue;
            }
        };
        let Some(place) = places.take(from.ip()).map(Arc::new) else { continue };
        let (handler, held) = (handler.clone(), Arc::clone(&place));
        connections.spawn(async move {
            let service = service_fn(move |request: Request<Incoming>| {
                let (handler, place) = (handler.clone(), Arc::clone(&place));
                async move {
                    let answer = match read(request).await {
                        Ok(asked) => handler(asked).await,
                        Err(answer) => answer,
                    };
                    if answer.status < 400 {
                        place.belongs_to(ANYBODY);
                    }
                    Ok::<_, Infallible>(answer.response())
                }
            });
            let served = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_WAIT_MAX)
                .serve_connection(TokioIo::new(stream), service);
            tokio::select! {
                served = served => if let Err(error) = served {
                    tracing::debug!(%error, "a connection ended");
                },
                () = held.gone() => {}
            }
        });
    }
}
