//! Connects to a host that can have several addresses, as in RFC 8305 (ADR 59).
//!
//! [`race`] tries a list of addresses, which the caller may have filtered. [`connect`] and
//! [`Connector`] apply it to all addresses of a name.

use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    task::{Context, Poll},
    time::Duration,
};

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};

/// The time that an attempt has before the next one starts beside it (RFC 8305, section 5).
const HEAD_START: Duration = Duration::from_millis(250);
/// The maximum number of addresses to try. A tenant can choose a name that has thousands.
const ADDRESSES_MAX: usize = 16;

/// Alternates between the address families, starting with that of the first address.
fn interleave(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let starts_with_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == starts_with_ipv6);
    let mut others = others.into_iter();
    let mut ordered = Vec::new();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

/// Returns the result of the first attempt that succeeds, and cancels the others. The next address
/// is tried when an attempt fails, or after 250 ms. The caller sets the timeout.
///
/// An attempt can include a handshake, but must not send a request.
///
/// # Errors
///
/// Returns the last error. A failed TLS handshake (`InvalidData`) takes precedence, because it says
/// more than an address without a server.
pub async fn race<T, F>(
    addresses: Vec<SocketAddr>,
    mut attempt: impl FnMut(SocketAddr) -> F,
) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let mut untried = interleave(addresses).into_iter().take(ADDRESSES_MAX);
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::new(ErrorKind::NotFound, "the host has no address");
    loop {
        attempts.extend(untried.next().map(&mut attempt));
        let finished = if untried.len() == 0 {
            attempts.next().await
        } else {
            let Ok(finished) = timeout(HEAD_START, attempts.next()).await else { continue };
            finished
        };
        match finished {
            Some(Ok(connection)) => return Ok(connection),
            Some(Err(_)) if failure.kind() == ErrorKind::InvalidData => {}
            Some(Err(error)) => failure = error,
            None => return Err(failure),
        }
    }
}

/// Connects to `address` (`host:port`), with Nagle's algorithm off. The caller sets the timeout.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let addresses = lookup_host(address).await?.collect();
    let stream = race(addresses, TcpStream::connect).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A TCP connector for hyper and tonic, which add TLS themselves.
#[derive(Clone, Copy, Debug)]
pub struct Connector {
    /// The time limit for resolving the name and connecting.
    pub timeout: Duration,
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let limit = self.timeout;
        Box::pin(async move {
            let host = url.host().ok_or_else(|| io::Error::other("the URL has no host"))?;
            let default_port = if url.scheme_str() == Some("https") { 443 } else { 80 };
            let address = format!("{host}:{}", url.port_u16().unwrap_or(default_port));
            Ok(TokioIo::new(timeout(limit, connect(&address)).await??))
        })
    }
}

#[cfg(test)]
mod tests;
