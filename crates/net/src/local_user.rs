//! Limits a loopback listener to the user that runs this process.
//!
//! TCP does not identify a client, but Linux reports the owner of any local socket. See
//! `sock_diag(7)`.

use std::{
    io::{self, Read as _},
    net::{IpAddr, SocketAddr},
    sync::atomic::{AtomicBool, Ordering},
};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// The offsets in a response of `nlmsg_type`, `idiag_uid` and `idiag_inode`.
const TYPE_OFFSET: usize = 4;
const UID_OFFSET: usize = 80;
const INODE_OFFSET: usize = 84;
const ROOT: u32 = 0;

static IS_REQUIRED: AtomicBool = AtomicBool::new(false);

/// Makes every listener of this process's platform accept only its own user and root.
pub fn require() {
    IS_REQUIRED.store(true, Ordering::Relaxed);
}

pub(crate) fn is_required() -> bool {
    IS_REQUIRED.load(Ordering::Relaxed)
}

/// Returns the next connection from this process's user or from root, and closes all others.
pub(crate) async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    loop {
        let (stream, peer) = listener.accept().await?;
        match client_user(&stream, peer) {
            Ok(Some(uid)) if uid == ROOT || uid == rustix::process::geteuid().as_raw() => {
                return Ok((stream, peer));
            }
            Ok(Some(uid)) => tracing::warn!(uid, "closed a connection from another user"),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "closed a connection from an unknown user"),
        }
    }
}

/// Returns the owner of the other end of `stream`, or `None` if no local process has that open.
fn client_user(stream: &TcpStream, peer: SocketAddr) -> io::Result<Option<u32>> {
    let protocol = Protocol::from(NETLINK_SOCK_DIAG);
    let mut socket = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(protocol))?;
    // The kernel responds before `send` returns.
    socket.set_nonblocking(true)?;
    socket.send(&request(peer, stream.local_addr()?))?;
    let mut response = [0; 512];
    let length = socket.read(&mut response)?;
    Ok(response.get(..length).and_then(owner))
}

/// Builds the request for the TCP socket at `source` that is connected to `destination`.
fn request(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    let family = if source.ip().to_canonical().is_ipv4() { AF_INET } else { AF_INET6 };
    let mut request = Vec::new();
    request.extend(REQUEST_BYTES.to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    request.extend([0; 8]); // The sequence number and the sender.
    request.extend([family, IPPROTO_TCP, 0, 0]);
    request.extend(u32::MAX.to_ne_bytes()); // Any state.
    request.extend(source.port().to_be_bytes());
    request.extend(destination.port().to_be_bytes());
    for address in [source, destination] {
        match address.ip().to_canonical() {
            IpAddr::V4(ip) => request.extend(ip.octets().into_iter().chain([0; 12])),
            IpAddr::V6(ip) => request.extend(ip.octets()),
        }
    }
    request.extend([0; 4]); // Any interface.
    request.extend([u8::MAX; 8]); // No cookie.
    request
}

/// Reads the user ID in a response. A closed socket has no inode, and is reported as root's.
fn owner(response: &[u8]) -> Option<u32> {
    let number = |offset: usize| Some(u32::from_ne_bytes(*response.get(offset..)?.first_chunk()?));
    let kind = u16::from_ne_bytes(*response.get(TYPE_OFFSET..)?.first_chunk()?);
    if kind != SOCK_DIAG_BY_FAMILY || number(INODE_OFFSET)? == 0 {
        return None;
    }
    number(UID_OFFSET)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_has_a_user_until_it_closes_its_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, peer) = listener.accept().await.unwrap();
        let own = rustix::process::geteuid().as_raw();
        assert_eq!(client_user(&stream, peer).unwrap(), Some(own));
        drop(client);
        assert_eq!(client_user(&stream, peer).unwrap(), None);
    }
}
