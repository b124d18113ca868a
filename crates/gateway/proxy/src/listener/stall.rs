//! Disconnects a client that stops reading its response.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use tidegate_net::platform::{AcceptFuture, BoxedIo, Listener};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use crate::body::PROGRESS_TIMEOUT;

/// A listener that wraps each connection in a [`StallGuard`].
pub(super) struct GuardedListener(pub(super) Box<dyn Listener>);

impl Listener for GuardedListener {
    fn accept(&mut self) -> AcceptFuture<'_> {
        Box::pin(async move {
            let (io, source) = self.0.accept().await?;
            Ok((Box::new(StallGuard { io, timer: None }) as BoxedIo, source))
        })
    }

    fn local_address(&self) -> String {
        self.0.local_address()
    }
}

/// A stream whose writes fail if they are blocked for [`PROGRESS_TIMEOUT`].
struct StallGuard {
    io: BoxedIo,
    /// Runs while a write is blocked.
    timer: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for StallGuard {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for StallGuard {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(result) = Pin::new(&mut self.io).poll_write_vectored(cx, slices) {
            self.timer = None;
            return Poll::Ready(result);
        }
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(PROGRESS_TIMEOUT)));
        timer.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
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
