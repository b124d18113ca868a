//! gRPC's length-prefixed messages and trailers.

use std::{
    pin::{Pin, pin},
    task::{Context, Poll},
};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, HeaderValue, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full};
use tidegate_api::{
    ApiError,
    limits::{BODY_COPIES, BODY_TIMEOUT},
    ops::wire::MessageStream,
    request::Payload,
};
use tidegate_net::{budget::Charge, slot::Slot};
use tidegate_service::{Reason, ServiceError};
use tonic::{Code, Status, body::Body, metadata::GRPC_CONTENT_TYPE};

use super::status;

/// One byte of flags and four of length.
const PREFIX_BYTES: usize = 5;
/// Response messages that are ready are sent together, until they exceed this size.
const BATCH_BYTES: usize = 32 << 10;

/// Returns the length of the first message; `None` if its prefix is incomplete.
fn message_length(buffer: &[u8]) -> Result<Option<usize>, ApiError> {
    match buffer.first_chunk::<PREFIX_BYTES>() {
        None => Ok(None),
        Some([0, length @ ..]) => Ok(Some(u32::from_be_bytes(*length) as usize)),
        Some(_) => Err(status::unimplemented("compressed messages are not supported")),
    }
}

/// Returns the message of a request that must contain exactly one.
///
/// A signature covers everything after the prefix, but not the prefix itself. Accepting a shorter
/// length would let an attacker drop trailing fields, such as `validate_only`.
pub(super) fn single_message(mut body: Bytes) -> Result<Bytes, ApiError> {
    if message_length(&body)?.is_none_or(|length| length != body.len() - PREFIX_BYTES) {
        return Err(ApiError::invalid("the request must contain exactly one message"));
    }
    body.advance(PREFIX_BYTES);
    Ok(body)
}

/// Splits a request body into messages of at most `bytes_max` bytes each. The latest message and
/// the part of the next one that has arrived are charged to `slot`.
pub(super) fn messages(
    payload: Payload,
    bytes_max: usize,
    slot: Option<&Slot>,
) -> MessageStream<Bytes> {
    let body = match payload {
        Payload::Buffered(bytes) => Body::new(Full::new(bytes)),
        Payload::Streaming(body) => body,
    };
    let reader = Reader { body, buffer: BytesMut::new(), charge: slot.map(|slot| slot.charge(0)) };
    stream::try_unfold(reader, move |mut reader| async move {
        let message = next_message(&mut reader, bytes_max).await?;
        Ok(message.map(|message| (message, reader)))
    })
    .boxed()
}

struct Reader {
    body: Body,
    buffer: BytesMut,
    charge: Option<Charge>,
}

async fn next_message(reader: &mut Reader, bytes_max: usize) -> Result<Option<Bytes>, ApiError> {
    let Reader { body, buffer, charge } = reader;
    // The timer starts when it is first polled, which is when a partial message has to wait.
    let mut timeout = pin!(async {
        tokio::time::sleep(BODY_TIMEOUT.get()).await;
        ServiceError::new(Reason::Overloaded, "the rest of a message did not arrive in time")
    });
    loop {
        if let Some(length) = message_length(buffer)? {
            if length > bytes_max {
                let message = format!("message exceeds the limit of {bytes_max} bytes");
                return Err(ServiceError::new(Reason::TooLarge, message).into());
            }
            if buffer.len() - PREFIX_BYTES >= length {
                buffer.advance(PREFIX_BYTES);
                let message = buffer.split_to(length).freeze();
                if length > BATCH_BYTES {
                    // The rest would keep the allocation of the large message alive.
                    *buffer = BytesMut::from(&buffer[..]);
                }
                return Ok(Some(message));
            }
        }
        let next = tokio::select! {
            biased;
            next = body.frame() => next,
            error = &mut timeout, if !buffer.is_empty() => return Err(error.into()),
        };
        match next {
            Some(Ok(frame)) => {
                buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
                if let Some(charge) = charge {
                    charge.set(BODY_COPIES * buffer.len());
                }
            }
            Some(Err(status)) if status.code() == Code::Cancelled => return Ok(None),
            Some(Err(status)) => {
                return Err(ApiError::invalid(format!("the stream failed: {}", status.message())));
            }
            None if buffer.is_empty() => return Ok(None),
            None => return Err(ApiError::invalid("the stream ended in the middle of a message")),
        }
    }
}

fn append_message(buffer: &mut BytesMut, message: &[u8]) -> Result<(), ApiError> {
    let length = u32::try_from(message.len()).map_err(ApiError::internal)?;
    buffer.reserve(PREFIX_BYTES + message.len());
    buffer.put_u8(0);
    buffer.put_u32(length);
    buffer.put_slice(message);
    Ok(())
}

/// The messages of a response, followed by its status in the trailers.
pub(super) struct ResponseBody {
    /// Framed messages that have not been sent yet.
    buffer: BytesMut,
    /// The remaining messages, until they end or fail.
    messages: Option<MessageStream<Bytes>>,
    error: Option<ApiError>,
    is_finished: bool,
}

impl ResponseBody {
    pub(super) fn unary(message: &[u8]) -> Result<Self, ApiError> {
        let mut buffer = BytesMut::new();
        append_message(&mut buffer, message)?;
        Ok(Self { buffer, messages: None, error: None, is_finished: false })
    }

    pub(super) fn streaming(messages: MessageStream<Bytes>) -> Self {
        Self { buffer: BytesMut::new(), messages: Some(messages), error: None, is_finished: false }
    }

    pub(super) fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::new(self));
        response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        response
    }

    /// Moves the messages that are ready into the buffer.
    fn fill_buffer(&mut self, cx: &mut Context<'_>) {
        while self.buffer.len() < BATCH_BYTES
            && let Some(messages) = &mut self.messages
            && let Poll::Ready(next) = messages.poll_next_unpin(cx)
        {
            match next.map(|message| append_message(&mut self.buffer, &message?)) {
                Some(Ok(())) => {}
                Some(Err(error)) => (self.messages, self.error) = (None, Some(error)),
                None => self.messages = None,
            }
        }
    }

    fn trailers(&self) -> Result<HeaderMap, Status> {
        let mut trailers = HeaderMap::with_capacity(1);
        match &self.error {
            Some(error) => status::from_error(error).add_header(&mut trailers)?,
            None => drop(trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"))),
        }
        Ok(trailers)
    }
}

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.fill_buffer(cx);
        if !self.buffer.is_empty() {
            Poll::Ready(Some(Ok(Frame::data(core::mem::take(&mut self.buffer).freeze()))))
        } else if self.messages.is_some() {
            Poll::Pending
        } else if core::mem::replace(&mut self.is_finished, true) {
            Poll::Ready(None)
        } else {
            Poll::Ready(Some(self.trailers().map(Frame::trailers)))
        }
    }

    fn is_end_stream(&self) -> bool {
        self.is_finished
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use http_body_util::StreamBody;

    use super::*;

    #[test]
    fn a_unary_request_is_exactly_one_uncompressed_message() {
        let read = |body: &'static [u8]| single_message(Bytes::from_static(body)).ok();
        assert_eq!(read(b"\0\0\0\0\x02ab").unwrap(), "ab");
        assert_eq!(read(b"\0\0\0\0\0").unwrap(), "");
        let invalid: [&[u8]; 6] = [
            b"",
            b"\0\0\0",
            b"\0\0\0\0\x01ab",
            b"\0\0\0\0\x03ab",
            b"\x01\0\0\0\x02ab",
            b"\0\0\0\0\0\0\0\0\0\0",
        ];
        for body in invalid {
            assert_eq!(read(body), None, "{body:?}");
        }
    }

    /// Splits `body` into messages of at most 3 bytes, as it arrives in chunks of `chunk` bytes.
    fn split(body: &'static [u8], chunk: usize) -> Vec<Result<Bytes, Reason>> {
        let frames =
            body.chunks(chunk).map(|c| Ok::<_, Status>(Frame::data(Bytes::from_static(c))));
        let body = Body::new(StreamBody::new(stream::iter(frames)));
        let messages = messages(Payload::Streaming(body), 3, None);
        block_on(messages.map(|message| message.map_err(|error| error.service().reason)).collect())
    }

    #[test]
    fn a_request_stream_is_split_and_bounded_per_message() {
        let ok = |message: &'static str| Ok(Bytes::from(message));
        for chunk in 1..20 {
            let three = b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01d";
            assert_eq!(split(three, chunk), [ok("abc"), ok(""), ok("d")]);
            assert_eq!(
                split(b"\0\0\0\0\x01a\0\0\0\0\x04", chunk),
                [ok("a"), Err(Reason::TooLarge)]
            );
            assert_eq!(split(b"\0\0\0\0\x02a", chunk), [Err(Reason::ValidationError)]);
        }
    }

    #[test]
    fn the_status_follows_the_messages_in_trailers() {
        let check = |body: ResponseBody, code| {
            let collected = block_on(body.collect()).unwrap();
            let status = Status::from_header_map(collected.trailers().unwrap()).unwrap();
            assert_eq!((status.code(), &*collected.to_bytes()), (code, &b"\0\0\0\0\x01a"[..]));
        };
        check(ResponseBody::unary(b"a").unwrap(), Code::Ok);
        let messages = [Ok("a".into()), Err(ApiError::throttled()), Ok("b".into())];
        check(ResponseBody::streaming(stream::iter(messages).boxed()), Code::Unavailable);
    }
}
