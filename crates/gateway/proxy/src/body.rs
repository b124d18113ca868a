//! Request and response bodies, with limits on size and time.

use std::{io, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_net::{http_server::RequestBody, slot::Slot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::overloaded;

/// Size of the read and write buffers of a connection to the upstream or a node.
pub(crate) const UPSTREAM_BUFFER_BYTES: usize = 64 << 10;
/// How often a buffered body is in memory while it is decoded, decided and forwarded.
const BODY_COPIES: usize = 4;
/// Maximum size of an upstream's body that is read before the response to the client starts.
const SMALL_RESPONSE_BYTES: u64 = 32 << 10;
/// Maximum time in which a body or a connection makes no progress.
pub(crate) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time to receive a body that is buffered.
pub(crate) const BUFFERING_TIMEOUT: Duration = Duration::from_secs(60);

/// The body of a response, or of a request to the upstream.
pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;
pub(crate) type Response = http::Response<Body>;

/// Returns a body that is already in memory.
pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Converts a buffered response. Its length is taken from the body.
pub(crate) fn buffered(mut response: http::Response<Bytes>) -> Response {
    if !response.body().is_empty() {
        response.headers_mut().remove(http::header::CONTENT_LENGTH);
    }
    response.map(full)
}

/// Returns the memory that the upstream's connection takes for a response that is streamed: a full
/// buffer, and a piece that waits for the client.
pub(crate) fn upstream_buffer_bytes(response: &Response) -> usize {
    if response.body().size_hint().exact().is_some() { 0 } else { 2 * UPSTREAM_BUFFER_BYTES }
}

/// Charges the pieces of a response that the gateway is going to read into memory.
pub(crate) fn tracked(response: Response, slot: &Arc<Slot>) -> Response {
    let slot = Arc::clone(slot);
    let track = move |frame: Frame<Bytes>| frame.map_data(|data| slot.track(data));
    response.map(|body| body.map_frame(track).boxed_unsync())
}

/// Returns the body of an upstream's response. A small body is read first, so that it reaches the
/// client in one write with the head. Any other is streamed.
///
/// An error appears only when the body is used. The caller may replace the response after seeing
/// its head, and the client must then learn nothing about the original.
pub(crate) async fn receive(incoming: Incoming) -> Body {
    if incoming.size_hint().exact().is_none_or(|size| size > SMALL_RESPONSE_BYTES) {
        return streamed(incoming);
    }
    let error = match timeout(BUFFERING_TIMEOUT, incoming.collect()).await {
        Ok(Ok(body)) => return full(body.to_bytes()),
        Ok(Err(error)) => io::Error::other(error),
        Err(elapsed) => elapsed.into(),
    };
    StreamBody::new(futures::stream::iter([Err(error)])).boxed_unsync()
}

/// Returns a body that streams `incoming`, and fails if it stalls.
pub(crate) fn streamed(mut incoming: Incoming) -> Body {
    if incoming.is_end_stream() {
        return full(Bytes::new());
    }
    let frames = async_stream::try_stream! {
        while let Some(frame) = timeout(PROGRESS_TIMEOUT, incoming.frame()).await? {
            if let Ok(data) = frame.map_err(io::Error::other)?.into_data() {
                yield Frame::data(data);
            }
        }
    };
    StreamBody::new(frames).boxed_unsync()
}

/// Returns the error for a client that sends its body too slowly.
pub(crate) fn timed_out(_: tokio::time::error::Elapsed) -> Error {
    let message = "Your socket connection to the server was not read from or written to within the \
                   timeout period.";
    Error::new(ErrorKind::Service(400, "RequestTimeout"), message)
}

/// The body of a client's request. The first read answers `Expect: 100-continue`.
pub(crate) struct ClientBody {
    incoming: RequestBody,
    is_finished: bool,
    /// The number of bytes that have been read.
    pub(crate) received: u64,
    slot: Arc<Slot>,
    /// Set once the body is being buffered.
    deadline: Option<Instant>,
}

impl ClientBody {
    pub(crate) fn new(incoming: RequestBody, slot: Arc<Slot>) -> Self {
        let is_finished = incoming.is_end_stream();
        Self { incoming, is_finished, received: 0, slot, deadline: None }
    }

    /// Returns whether the whole body has been received.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns whether the body is known to have at most `bytes` bytes.
    pub(crate) fn is_at_most(&self, bytes: u64) -> bool {
        self.incoming.size_hint().upper().is_some_and(|size| size <= bytes)
    }

    /// Returns the next bytes, or `None` at the end. They are charged until they are dropped.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while !self.is_finished {
            let deadline = self.deadline.unwrap_or_else(|| Instant::now() + PROGRESS_TIMEOUT);
            let frame = tokio::select! {
                biased;
                () = self.slot.holder().evicted() => return Err(overloaded()),
                frame = timeout_at(deadline, self.incoming.frame()) => frame.map_err(timed_out)?,
            };
            let frame = frame.transpose().map_err(|_| {
                Error::new(ErrorKind::IncompleteBody, "The request body terminated unexpectedly")
            })?;
            self.is_finished = frame.is_none() || self.incoming.is_end_stream();
            if let Some(Ok(data)) = frame.map(Frame::into_data) {
                self.received += data.len() as u64;
                return Ok(Some(self.slot.track(data)));
            }
        }
        Ok(None)
    }

    /// Reads the whole body into memory, where it is charged until the request ends. Fails if it
    /// exceeds `limit` bytes.
    pub(crate) async fn read_all(&mut self, limit: usize) -> Result<Bytes, Error> {
        let too_large = || {
            let message = format!("The request body exceeds the limit of {limit} bytes");
            Error::new(ErrorKind::TooLarge, message)
        };
        if self.incoming.size_hint().lower() > limit as u64 {
            return Err(too_large());
        }
        self.deadline = Some(Instant::now() + BUFFERING_TIMEOUT);
        let mut buffer = BytesMut::new();
        while let Some(data) = self.next().await? {
            let length = buffer.len() + data.len();
            if length > limit {
                return Err(too_large());
            }
            // Only bytes that have arrived are charged, so announcing a length costs nothing.
            self.slot.hold(BODY_COPIES * data.len());
            buffer.extend_from_slice(&data);
        }
        Ok(buffer.freeze())
    }
}
