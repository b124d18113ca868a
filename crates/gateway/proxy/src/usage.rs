//! Counts the bytes of a response, and then logs its request.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use tidegate_gateway_protocol::access_log::Record;

use crate::{
    body::{Body, Response},
    state::Gateway,
};

/// A request's record. It is written when this is dropped, also if the client has disconnected.
pub(crate) struct Usage {
    pub(crate) gateway: Arc<Gateway>,
    /// The account of the verified signer.
    pub(crate) account: Option<u64>,
    pub(crate) record: Record,
}

impl Usage {
    /// Writes the record before the client can have the whole response: now, unless the body is
    /// streamed.
    pub(crate) fn measure(mut self, response: Response) -> Response {
        if let Some(size) = response.body().size_hint().exact() {
            self.record.bytes_out = size;
            return response;
        }
        let length = response.headers().get(CONTENT_LENGTH);
        let length = length.and_then(|value| value.to_str().ok()?.parse().ok());
        response.map(|body| Measured { body, length, usage: Some(self) }.boxed_unsync())
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        self.gateway.metrics.count_bytes(self.account, &self.record);
        self.gateway.access_log.append(std::mem::take(&mut self.record));
    }
}

/// A streamed response body.
struct Measured {
    body: Body,
    length: Option<u64>,
    usage: Option<Usage>,
}

impl http_body::Body for Measured {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        let Self { body, length, usage } = self.get_mut();
        let frame = ready!(Pin::new(body).poll_frame(cx));
        let has_more = match (&frame, usage.as_mut()) {
            (Some(Ok(frame)), Some(Usage { record, .. })) => {
                record.bytes_out += frame.data_ref().map_or(0, Bytes::len) as u64;
                length.is_none_or(|length| record.bytes_out < length)
            }
            _ => false,
        };
        if !has_more {
            *usage = None;
        }
        Poll::Ready(frame)
    }
}
