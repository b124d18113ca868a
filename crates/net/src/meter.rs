//! Charges a connection for the memory that TLS and HTTP buffer inside their libraries.
//!
//! The libraries do not report it, so it is estimated from what passes the socket. A handshake, an
//! unfinished head and a body that nobody reads are all charged from their arrival.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{budget::Charge, platform::BoxedIo};

/// The memory of a connection that has received almost nothing.
pub(crate) const CONNECTION_BYTES: usize = 32 << 10;
/// The size to which a read buffer can grow. It keeps its size afterward.
pub(crate) const READ_BUFFER_BYTES: usize = 128 << 10;
/// The bodies that HTTP/2 accepts on one connection before they are read.
pub(crate) const WINDOW_BYTES: u32 = 1 << 20;
/// The output that rustls accepts while the socket is blocked.
const WRITE_BUFFER_BYTES: usize = 64 << 10;
/// The largest read that can be just a ping or an acknowledgment of HTTP/2.
const ACKNOWLEDGMENT_BYTES: usize = 64;
/// Estimates are rounded up to a multiple of this, so that few reads change the charge.
const STEP_BYTES: usize = 4 << 10;

/// The estimate for one connection.
#[derive(Debug)]
pub(crate) struct Meter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `None` once the connection is no longer charged.
    charge: Option<Charge>,
    /// The bytes that have arrived since handlers last consumed all input.
    received: usize,
    /// The largest value that `received` has had.
    received_peak: usize,
    /// The number of request bodies that may have data which their handlers have not taken.
    unread_bodies: usize,
    is_write_blocked: bool,
    /// True if the latest transfer was a write.
    has_written: bool,
}

impl State {
    fn estimate(&self) -> usize {
        // A buffer grows by doubling.
        let mut bytes = CONNECTION_BYTES + 2 * self.received_peak.min(READ_BUFFER_BYTES);
        if self.unread_bodies > 0 && self.received > STEP_BYTES {
            bytes += self.received.min(WINDOW_BYTES as usize);
        }
        if self.is_write_blocked {
            bytes += WRITE_BUFFER_BYTES;
        }
        bytes.next_multiple_of(STEP_BYTES)
    }
}

impl Meter {
    pub(crate) fn new(charge: Charge) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { charge: Some(charge), ..State::default() })))
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock();
        change(&mut state);
        let bytes = state.estimate();
        if let Some(charge) = &mut state.charge {
            charge.set(bytes);
        }
    }

    /// Stops charging the connection.
    pub(crate) fn release(&self) {
        self.update(|state| state.charge = None);
    }

    /// Records that a request body may have data which its handler has not taken.
    pub(crate) fn body_is_unread(&self) {
        self.update(|state| state.unread_bodies += 1);
    }

    /// Records that the handler has caught up with such a body, or has dropped it.
    pub(crate) fn body_is_drained(&self) {
        self.update(|state| {
            state.unread_bodies -= 1;
            if state.unread_bodies == 0 {
                state.received = 0;
            }
        });
    }

    fn count_read(&self, bytes: usize) {
        self.update(|state| {
            // Keep-alive pings would otherwise add up on a connection that has no requests.
            let is_acknowledgment = state.has_written && bytes <= ACKNOWLEDGMENT_BYTES;
            state.has_written = false;
            if !is_acknowledgment {
                state.received = state.received.saturating_add(bytes);
                state.received_peak = state.received_peak.max(state.received);
            }
        });
    }

    fn count_write(&self, is_blocked: bool) {
        self.update(|state| {
            state.has_written = !is_blocked;
            state.is_write_blocked = is_blocked;
        });
    }
}

/// A socket that reports its transfers to a [`Meter`].
pub(crate) struct MeteredIo {
    pub(crate) io: BoxedIo,
    pub(crate) meter: Arc<Meter>,
}

impl AsyncRead for MeteredIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.meter.count_read(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.meter.count_write(result.is_pending());
        result
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write_vectored(cx, slices);
        self.meter.count_write(result.is_pending());
        result
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
