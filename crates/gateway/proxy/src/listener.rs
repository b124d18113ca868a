//! Accepts client connections and serves HTTP/1.1 on them.

mod stall;
pub(crate) mod tls;

use std::{io, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidegate_net::{
    connection::{Acceptor, Handshake},
    http_server::{Server, Versions},
    platform::Listener,
};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::{request, state::Gateway};
use stall::GuardedListener;

/// The number of headers that the HTTP parser accepts.
const HEADER_COUNT: usize = 256;
/// Time until the next request's head is complete, which is also the idle timeout. It exceeds the
/// 60 seconds for which load balancers usually keep a connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// Serves connections until `draining` becomes true, and then waits for them to close.
pub(crate) fn serve(
    gateway: Arc<Gateway>,
    socket: Box<dyn Listener>,
    tls: Option<TlsAcceptor>,
    draining: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    let handshake = tls.map_or(Handshake::PlainClients, Handshake::Clients);
    let proxies = Some(gateway.config.trusted_proxies.clone());
    let connections = gateway.metrics.connections.clone();
    let budgets = gateway.limits.listeners.clone();
    let mut server = Server::new(Versions::Http1, move |request, peer| {
        let task = peer.slot.clone().map(|slot| {
            let response = request::handle(Arc::clone(&gateway), peer, slot, request);
            // Spawning moves the future several times, and it is large.
            tokio::spawn(Box::pin(response))
        });
        async move { Ok(task.ok_or_else(|| io::Error::other("the request has no slot"))?.await?) }
    });
    server.protocols.http1().header_read_timeout(HEAD_TIMEOUT).max_headers(HEADER_COUNT);
    server.connections = connections;
    server.stop = Some(draining);
    server.serve(Acceptor::new(Box::new(GuardedListener(socket)), budgets, handshake, proxies))
}
