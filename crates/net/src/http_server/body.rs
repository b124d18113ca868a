//! Request and response bodies that keep their memory charged.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::{meter::Meter, slot::Slot};

/// The body of a request. Its data is charged to the connection until it is read. A handler that
/// keeps the data must then charge it to the request's [`Slot`].
#[derive(Debug)]
pub struct RequestBody {
    incoming: Incoming,
    meter: Arc<Meter>,
    is_unread: bool,
}

impl RequestBody {
    pub(super) fn new(incoming: Incoming, meter: Arc<Meter>) -> Self {
        let mut body = Self { incoming, meter, is_unread: false };
        body.set_unread(true);
        body.set_unread(!body.incoming.is_end_stream());
        body
    }

    fn set_unread(&mut self, is_unread: bool) {
        match (self.is_unread, is_unread) {
            (false, true) => self.meter.body_is_unread(),
            (true, false) => self.meter.body_is_drained(),
            _ => {}
        }
        self.is_unread = is_unread;
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let next = Pin::new(&mut self.incoming).poll_frame(cx);
        self.set_unread(matches!(next, Poll::Ready(Some(Ok(_)))));
        next
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.set_unread(false);
    }
}

/// The body of a response. Each piece is charged until the connection has written it.
pub(super) struct ResponseBody {
    pub(super) body: tonic::body::Body,
    pub(super) slot: Arc<Slot>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        let Self { body, slot } = self.get_mut();
        Pin::new(body).poll_frame(cx).map_ok(|frame| frame.map_data(|data| slot.track(data)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
