//! Closes a connection without losing the last response (RFC 9112, section 9.6).
//!
//! A server may reject a request before it has read the body. If it then closes the socket, the
//! client's next write fails, and most clients report a broken pipe instead of the response. So the
//! server closes only its own direction, and discards input until the client closes the other.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

/// The longest time for which input is discarded.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for more input.
const LINGER_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const DISCARD_BUFFER_BYTES: usize = 16 << 10;

/// A stream whose shutdown discards input until the client closes, for at most 30 seconds.
#[derive(Debug)]
pub(crate) struct LingeringIo<T> {
    io: T,
    is_disabled: Arc<AtomicBool>,
    /// Present once the write direction is closed.
    closing: Option<Closing>,
}

#[derive(Debug)]
struct Closing {
    deadline: Instant,
    timer: Pin<Box<Sleep>>,
}

/// A handle that makes a [`LingeringIo`] close without waiting for the client.
#[derive(Debug)]
pub(crate) struct LingerHandle(Arc<AtomicBool>);

impl LingerHandle {
    /// Disables lingering, so that idle clients do not delay a server that is stopping. It takes
    /// effect when the connection is next polled.
    pub(crate) fn disable(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<T> LingeringIo<T> {
    /// Wraps the stream of an accepted connection.
    pub(crate) fn new(io: T) -> (Self, LingerHandle) {
        let is_disabled = Arc::new(AtomicBool::new(false));
        (
            Self { io, is_disabled: Arc::clone(&is_disabled), closing: None },
            LingerHandle(is_disabled),
        )
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for LingeringIo<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for LingeringIo<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, is_disabled, closing } = self.get_mut();
        if closing.is_none() {
            ready!(Pin::new(&mut *io).poll_shutdown(cx))?;
        }
        if is_disabled.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let Closing { deadline, timer } = closing.get_or_insert_with(|| Closing {
            deadline: Instant::now() + LINGER_TIMEOUT,
            timer: Box::pin(sleep(LINGER_IDLE_TIMEOUT)),
        });
        let mut bytes = [0; DISCARD_BUFFER_BYTES];
        while timer.as_mut().poll(cx).is_pending() {
            let mut buffer = ReadBuf::new(&mut bytes);
            let result = ready!(Pin::new(&mut *io).poll_read(cx, &mut buffer));
            let now = Instant::now();
            if result.is_err() || buffer.filled().is_empty() || now >= *deadline {
                break;
            }
            timer.as_mut().reset((now + LINGER_IDLE_TIMEOUT).min(*deadline));
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    /// Closes the server's end while `client` uses the other, and returns how long that took.
    async fn time_to_close(is_enabled: bool, client: impl AsyncFnOnce(DuplexStream)) -> Duration {
        let (near, far) = duplex(64);
        let (mut server, handle) = LingeringIo::new(near);
        if !is_enabled {
            handle.disable();
        }
        let start = Instant::now();
        let close = async move {
            server.shutdown().await.unwrap();
            start.elapsed()
        };
        tokio::join!(close, client(far)).0
    }

    async fn stay_idle(_client: DuplexStream) {
        sleep(LINGER_TIMEOUT * 2).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_can_finish_its_request() {
        let pause = Duration::from_secs(1);
        let elapsed = time_to_close(true, async |mut client| {
            assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
            sleep(pause).await;
            client.write_all(&[0; 4096]).await.unwrap();
        });
        assert_eq!(elapsed.await, pause);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_cannot_keep_the_connection_open() {
        assert_eq!(time_to_close(true, stay_idle).await, LINGER_IDLE_TIMEOUT);
        let elapsed = time_to_close(true, async |mut client| {
            while client.write_all(b"x").await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        });
        assert_eq!(elapsed.await, LINGER_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopping_server_does_not_wait() {
        assert_eq!(time_to_close(false, stay_idle).await, Duration::ZERO);
    }
}
