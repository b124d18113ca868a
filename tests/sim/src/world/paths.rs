//! Faults on the byte streams between nodes that turmoil lacks: limited bandwidth and NAT.
//!
//! The receiver of a slow stream reads no faster than the limit. Everything else waits in turmoil's
//! socket buffer, which is practically unbounded, so a sender that writes too much delays its own
//! later messages, as on a real path with a large buffer.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    num::NonZeroU64,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};
use turmoil::net::TcpStream;

use crate::network::elapsed;

/// The most bytes that pass a slow line at once.
const SEGMENT_BYTES: usize = 1_500;
/// How far a line can catch up after a late timer. Timers have a resolution of a millisecond.
const BURST: Duration = Duration::from_millis(2);

/// One direction of a node's connection to the network, which all of its peers share.
#[derive(Debug)]
struct Line {
    bits_per_second: NonZeroU64,
    /// When the line has carried everything that it was given.
    free_at: Duration,
    bytes_carried: u64,
}

impl Line {
    fn new(bits_per_second: NonZeroU64) -> Self {
        Self { bits_per_second, free_at: Duration::ZERO, bytes_carried: 0 }
    }

    /// Queues `bytes`, and returns the time until the line has carried them.
    fn carry(&mut self, bytes: u64, now: Duration) -> Duration {
        let time = Duration::from_micros(bytes * 8_000_000 / self.bits_per_second);
        self.free_at = self.free_at.max(now.saturating_sub(BURST)) + time;
        self.bytes_carried += bytes;
        self.free_at.saturating_sub(now)
    }
}

/// The faults on the paths between all nodes.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    inbound: BTreeMap<u64, Line>,
    outbound: BTreeMap<u64, Line>,
    behind_nat: BTreeSet<u64>,
}

pub(crate) type SharedPaths = Arc<Mutex<Paths>>;

impl Paths {
    /// Limits the bandwidth between a node and its peers in each direction.
    pub(crate) fn limit(&mut self, node: u64, bits_per_second: NonZeroU64) {
        self.inbound.insert(node, Line::new(bits_per_second));
        self.outbound.insert(node, Line::new(bits_per_second));
    }

    pub(crate) fn remove_limit(&mut self, node: u64) {
        self.inbound.remove(&node);
        self.outbound.remove(&node);
    }

    /// Returns how many bytes a node has received from its peers since [`Self::limit`].
    pub(crate) fn bytes_received(&self, node: u64) -> u64 {
        self.inbound.get(&node).map_or(0, |line| line.bytes_carried)
    }

    /// Sets whether a node is behind NAT, where its peers cannot connect to it. Their existing
    /// connections break.
    pub(crate) fn set_behind_nat(&mut self, node: u64, is_behind_nat: bool) {
        if is_behind_nat {
            self.behind_nat.insert(node);
        } else {
            self.behind_nat.remove(&node);
        }
    }

    pub(super) fn is_behind_nat(&self, node: u64) -> bool {
        self.behind_nat.contains(&node)
    }

    /// Returns the line that limits one direction. If both nodes are slow, it is the receiver's.
    fn line(&mut self, from: u64, to: u64) -> Option<&mut Line> {
        self.inbound.get_mut(&to).or(self.outbound.get_mut(&from))
    }
}

/// One end of a connection between two nodes.
pub(super) struct PeerStream {
    stream: TcpStream,
    paths: SharedPaths,
    local: u64,
    remote: u64,
    /// The node that accepted the connection.
    server: u64,
    /// Ends when a slow line has carried the last segment.
    busy: Option<Pin<Box<Sleep>>>,
}

impl PeerStream {
    pub(super) fn dialed(stream: TcpStream, paths: SharedPaths, local: u64, remote: u64) -> Self {
        Self { stream, paths, local, remote, server: remote, busy: None }
    }

    pub(super) fn accepted(stream: TcpStream, paths: SharedPaths, local: u64, remote: u64) -> Self {
        Self { stream, paths, local, remote, server: local, busy: None }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(busy) = &mut this.busy {
            ready!(busy.as_mut().poll(cx));
            this.busy = None;
        }
        let mut paths = this.paths.lock();
        if paths.is_behind_nat(this.server) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let Some(line) = paths.line(this.remote, this.local) else {
            return Pin::new(&mut this.stream).poll_read(cx, buffer);
        };
        let mut segment = vec![0; buffer.remaining().min(SEGMENT_BYTES)];
        let mut segment = ReadBuf::new(&mut segment);
        ready!(Pin::new(&mut this.stream).poll_read(cx, &mut segment))?;
        buffer.put_slice(segment.filled());
        let wait = line.carry(segment.filled().len() as u64, elapsed());
        if !wait.is_zero() {
            this.busy = Some(Box::pin(sleep(wait)));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_queues_bytes_and_saves_little_while_idle() {
        let millis = Duration::from_millis;
        let mut line = Line::new(NonZeroU64::new(8_000).unwrap());
        assert_eq!(line.carry(100, millis(0)), millis(100));
        assert_eq!(line.carry(100, millis(50)), millis(150));
        assert_eq!(line.carry(100, millis(9_000)) + BURST, millis(100));
        assert_eq!(line.bytes_carried, 300);
    }
}
