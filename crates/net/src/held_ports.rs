//! Listening sockets that stay open until the process exits.
//!
//! A development cluster restarts its servers at each reset. If that closed their sockets, another
//! process could take a port. Instead, each server accepts on a duplicate of a held socket.

use std::{collections::BTreeMap, io, net};

use parking_lot::Mutex;
use tokio::net::TcpListener;

use crate::dual_stack;

/// The socket of each port and its number of servers, or `None` unless [`enable`] was called.
static HELD: Mutex<Option<BTreeMap<u16, (net::TcpListener, usize)>>> = Mutex::new(None);

/// Makes this process hold every port that it binds from now on.
pub fn enable() {
    HELD.lock().get_or_insert_default();
}

/// Keeps `socket` open for a later [`bind`], if this process holds its ports.
pub fn hold(socket: &net::TcpListener) -> io::Result<()> {
    insert(socket, 0)
}

fn insert(socket: &net::TcpListener, servers: usize) -> io::Result<()> {
    if let Some(held) = HELD.lock().as_mut() {
        held.insert(socket.local_addr()?.port(), (socket.try_clone()?, servers));
    }
    Ok(())
}

/// Listens on `address` (`host:port`), with the held socket if there is one.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    let held = address.parse().ok().and_then(|address: net::SocketAddr| {
        let (socket, servers) = HELD.lock().as_mut()?.remove(&address.port())?;
        (socket.local_addr().ok()? == address).then_some((socket, servers))
    });
    let (socket, servers) = match held {
        Some(held) => held,
        None => (dual_stack::bind(address).await?.into_std()?, 0),
    };
    socket.set_nonblocking(true)?;
    insert(&socket, servers + 1)?;
    TcpListener::from_std(socket)
}

/// Refuses a connection to a held port without a server. The kernel would accept it, and a node
/// that starts or stops would then wait for its peer until a timeout.
pub(crate) fn check_served(address: net::SocketAddr) -> io::Result<()> {
    match HELD.lock().as_ref().and_then(|held| held.get(&address.port())) {
        Some((_, 0)) if address.ip().is_loopback() => Err(io::ErrorKind::ConnectionRefused.into()),
        _ => Ok(()),
    }
}

/// A listener from [`bind`] whose server can stop before the process exits.
pub(crate) struct Lease(pub(crate) TcpListener);

impl Drop for Lease {
    fn drop(&mut self) {
        if let (Ok(address), Some(held)) = (self.0.local_addr(), HELD.lock().as_mut())
            && let Some((socket, servers)) = held.get_mut(&address.port())
        {
            *servers = servers.saturating_sub(1);
            // Close the pending connections, as closing the socket would.
            while *servers == 0 && socket.accept().is_ok() {}
        }
    }
}
