//! Accepts client connections and serves HTTP/1.1 on them.

mod stall;
pub(crate) mod tls;

use std::{io, pin::pin, sync::Arc, time::Duration};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ProtocolVersion;
use tidegate_net::{
    connection_limiter::ConnectionLimiter,
    linger::LingeringIo,
    platform::{BoxedIo, Listener},
    proxy_protocol,
    rejection_log::RejectionLog,
};
use tokio::{sync::watch, task::JoinSet, time::timeout};
use tokio_rustls::TlsAcceptor;

use crate::{
    accept::accept,
    request,
    state::{Gateway, Peer},
};
use stall::StallGuard;

/// Connections of all listeners. At the limit, a new one evicts one that has not authenticated.
pub(crate) const CLIENT_CONNECTIONS_MAX: usize = 4_096;
/// Size of a connection's read and write buffers, which also limits a request's head.
const BUFFER_BYTES: usize = 256 << 10;
/// The number of headers that the HTTP parser accepts.
const HEADER_COUNT: usize = 256;
/// Time for the PROXY protocol header and the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time until the next request's head is complete, which is also the idle timeout. It exceeds the
/// 60 seconds for which load balancers usually keep a connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// The settings of one listening socket.
#[derive(Clone)]
pub(crate) struct Acceptor {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) tls: Option<TlsAcceptor>,
    pub(crate) rejections: Arc<RejectionLog>,
    pub(crate) limiter: Arc<ConnectionLimiter>,
    /// Becomes true when the gateway starts to drain.
    pub(crate) draining: watch::Receiver<bool>,
}

impl Acceptor {
    /// Serves connections until the gateway drains, and then waits for them to close.
    pub(crate) async fn run(self, mut socket: Box<dyn Listener>) {
        let mut connections = JoinSet::new();
        loop {
            let (io, address, slot) = tokio::select! {
                accepted = accept(&mut socket, &self.limiter, &self.rejections) => accepted,
                () = self.drain_started() => break,
            };
            while connections.try_join_next().is_some() {}
            let peer = Peer {
                address,
                is_secure: self.tls.is_some(),
                tls_version: None,
                slot: Arc::new(slot),
            };
            connections.spawn(self.clone().connection(io, peer));
        }
        drop(socket);
        while connections.join_next().await.is_some() {}
    }

    async fn drain_started(&self) {
        // An error means that the server was dropped.
        let _ = self.draining.clone().wait_for(|is_draining| *is_draining).await;
    }

    async fn connection(self, io: BoxedIo, peer: Peer) {
        let slot = Arc::clone(&peer.slot);
        self.gateway.metrics.connections.inc();
        tokio::select! {
            result = self.serve(io, peer) => {
                if let Err(error) = result {
                    tracing::debug!(%error, "connection failed");
                }
            }
            () = slot.evicted() => {}
        }
        self.gateway.metrics.connections.dec();
    }

    async fn handshake(&self, mut io: BoxedIo, peer: &mut Peer) -> io::Result<BoxedIo> {
        if self.gateway.config.trusted_proxies.contains(peer.address) {
            let client = proxy_protocol::read_client_address(&mut io).await?;
            peer.address = client.unwrap_or(peer.address);
            peer.slot.set_source(peer.address);
        }
        let Some(tls) = &self.tls else { return Ok(io) };
        let stream = tls.accept(io).await?;
        // rustls implements only these two versions.
        let is_latest = stream.get_ref().1.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        peer.tls_version = Some(if is_latest { "1.3" } else { "1.2" });
        Ok(Box::new(stream))
    }

    async fn serve(&self, io: BoxedIo, mut peer: Peer) -> io::Result<()> {
        let io = Box::new(StallGuard::new(io));
        let source = peer.address;
        let io = timeout(HANDSHAKE_TIMEOUT, self.handshake(io, &mut peer))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .inspect_err(|error| self.rejections.handshake_failed(source, error))?;
        let gateway = Arc::clone(&self.gateway);
        let service = service_fn(move |request| {
            tokio::spawn(request::handle(Arc::clone(&gateway), peer.clone(), request))
        });
        let (io, linger) = LingeringIo::new(io);
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            .max_headers(HEADER_COUNT)
            .serve_connection(TokioIo::new(io), service);
        let mut connection = pin!(connection);
        let result = tokio::select! {
            result = connection.as_mut() => result,
            () = self.drain_started() => {
                linger.disable();
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if self.tls.is_none() && result.as_ref().is_err_and(hyper::Error::is_parse) {
            self.rejections.wrong_protocol(source, "valid HTTP/1.1");
        }
        result.map_err(io::Error::other)
    }
}
