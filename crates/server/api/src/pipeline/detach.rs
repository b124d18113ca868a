//! Lets a request outlive its client once it has had an effect.

use std::{
    pin::Pin,
    sync::Arc,
    task::{self, Poll, ready},
};

use futures::future::BoxFuture;
use tokio::runtime::Handle;

use crate::{context::ClusterContext, state::Api};

/// A request's future. Dropping it cancels the request, unless it has proposed a change: then the
/// rest runs as a task. That task still holds the request's permits and ends at its deadline, so
/// disconnecting gains a client nothing.
pub(super) struct Detachable<'a, T: 'static> {
    api: &'a Arc<Api>,
    cx: Arc<ClusterContext>,
    /// `None` once it has completed.
    future: Option<BoxFuture<'static, T>>,
}

impl<'a, T> Detachable<'a, T> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        cx: Arc<ClusterContext>,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Self {
        Self { api, cx, future: Some(Box::pin(future)) }
    }
}

impl<T> Future for Detachable<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<T> {
        let Some(future) = self.future.as_mut() else { return Poll::Pending };
        let output = ready!(future.as_mut().poll(task));
        self.future = None;
        Poll::Ready(output)
    }
}

impl<T> Drop for Detachable<'_, T> {
    fn drop(&mut self) {
        let Some(future) = self.future.take() else { return };
        if !self.cx.has_proposed() || std::thread::panicking() {
            return;
        }
        let (Ok(runtime), api) = (Handle::try_current(), Arc::clone(self.api)) else { return };
        runtime.spawn(async move {
            tokio::select! {
                biased;
                () = api.stopped() => {}
                _ = future => {}
            }
        });
    }
}
