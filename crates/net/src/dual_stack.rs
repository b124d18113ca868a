//! Listening sockets for which `[::]` means every address of the machine, in both families.

use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

/// The length of the queue of connections that have not been accepted yet.
const BACKLOG: u32 = 1_024;

/// Listens on `address` (`host:port`). `[::]` includes IPv4 whatever the system's default is, and
/// becomes `0.0.0.0` on a machine without IPv6.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    let port = match address.parse::<SocketAddr>() {
        Ok(address) if address.ip() == Ipv6Addr::UNSPECIFIED => address.port(),
        _ => return TcpListener::bind(address).await,
    };
    let Ok(socket) = TcpSocket::new_v6() else {
        return TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await;
    };
    SockRef::from(&socket).set_only_v6(false)?;
    socket.set_reuseaddr(true)?;
    match socket.bind((Ipv6Addr::UNSPECIFIED, port).into()) {
        Ok(()) => socket.listen(BACKLOG),
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await
        }
        Err(error) => Err(error),
    }
}
