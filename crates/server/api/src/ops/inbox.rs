//! The receiving side of a stream whose messages are answered independently of each other.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tidegate_service::{BATCH_REQUESTS_MAX, Reason, ServiceError};

use super::wire::MessageStream;
use crate::{error::ApiError, state::Api};

/// How often the caller of an idle stream is revalidated.
pub(crate) const REVALIDATE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum Event<M, T> {
    Received(M),
    /// The output of a future that was passed to [`Inbox::start`].
    Finished(T),
    /// Nothing has happened for a while, so the caller must be revalidated.
    Idle,
}

/// A stream's incoming messages, and the bounded work in progress for them.
pub(super) struct Inbox<M, T> {
    api: Arc<Api>,
    input: MessageStream<M>,
    has_input_ended: bool,
    waiting: FuturesUnordered<BoxFuture<'static, (usize, T)>>,
    /// The total size of the waiting messages. Reading pauses while it exceeds one message's limit.
    waiting_bytes: usize,
}

impl<M: 'static, T> Inbox<M, T> {
    pub(super) fn new(api: &Arc<Api>, input: MessageStream<M>) -> Self {
        let shared = Arc::clone(api);
        Self {
            api: Arc::clone(api),
            input: input.take_until(async move { shared.draining().await }).boxed(),
            has_input_ended: false,
            waiting: FuturesUnordered::new(),
            waiting_bytes: 0,
        }
    }

    /// Runs `work` for a message of `bytes` bytes, concurrently with later messages.
    pub(super) fn start(&mut self, bytes: usize, work: BoxFuture<'static, T>)
    where
        T: 'static,
    {
        self.waiting_bytes += bytes;
        self.waiting.push(Box::pin(async move { (bytes, work.await) }));
    }

    /// Returns the number of started futures that have not finished.
    pub(super) fn in_progress(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the next event; `None` after the last. Reading pauses while too many messages are
    /// `unanswered`.
    ///
    /// # Errors
    /// The input failed, or the node is shutting down and all started work has finished.
    pub(super) async fn next(
        &mut self,
        unanswered: usize,
    ) -> Result<Option<Event<M, T>>, ApiError> {
        // Buffered messages are always ready, and would otherwise monopolize the thread.
        tokio::task::coop::consume_budget().await;
        let has_capacity = unanswered < BATCH_REQUESTS_MAX
            && self.waiting_bytes < self.api.cluster.config.limits.message_bytes_max;
        while !(self.has_input_ended && self.waiting.is_empty()) {
            tokio::select! {
                biased;
                Some((bytes, output)) = self.waiting.next() => {
                    self.waiting_bytes -= bytes;
                    return Ok(Some(Event::Finished(output)));
                }
                next = self.input.next(), if has_capacity && !self.has_input_ended => match next {
                    Some(message) => return Ok(Some(Event::Received(message?))),
                    None => self.has_input_ended = true,
                },
                () = tokio::time::sleep(REVALIDATE_INTERVAL) => return Ok(Some(Event::Idle)),
            }
        }
        if self.api.is_draining() {
            return Err(ServiceError::new(Reason::NotReady, "this node is shutting down").into());
        }
        Ok(None)
    }
}
