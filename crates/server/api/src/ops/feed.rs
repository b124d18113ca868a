//! The parts that `Follow` and `Watch` share: reading the index of changed keys, describing a
//! checkpoint's freshness, and sending to a client that may not read.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tidegate_cluster::Cluster;
use tidegate_replica::{Dot, GroupId, Origin};
use tidegate_service::ServiceError;
use tidegate_store::{NodeStore, StoreError};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;

use super::wire::MessageStream;
use crate::{consistency::ReadView, context::Context, error::ApiError};

/// How long a client may read nothing.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The minimum time between two examinations of the view. It bounds the cost of a stream, however
/// often the view changes.
pub(super) const PACE: Duration = Duration::from_millis(10);
/// How often the caller of an idle stream is revalidated.
pub(super) const REVALIDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The index rows after which one job ends, so that other streams get their turn.
pub(super) const ROWS_PER_JOB: usize = 8_192;
/// The total time that one update may wait for the client to read. It bounds how long a slow client
/// keeps an old state in memory.
const BLOCKED_MAX: Duration = Duration::from_secs(300);
/// How long a client has to read the end of its stream before its connection is closed.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why the index cannot list every key that has changed.
#[derive(Debug)]
pub(super) enum IndexGap {
    /// Tombstones after the start have been collected, or were missing from a full state.
    Collected,
    /// The store is being refilled, or has a later generation that lists some of the keys.
    Replaced,
    Unreadable(StoreError),
}

impl From<StoreError> for IndexGap {
    fn from(error: StoreError) -> Self {
        Self::Unreadable(error)
    }
}

/// The keys of one origin that may have changed between a position and a view.
///
/// The store's index lists each key under its last write. The store is at least as new as any view,
/// so the keys after the position include all that differ in the view, and some that do not yet.
pub(super) struct ChangedKeys {
    store: NodeStore,
    after: Dot,
    /// The view's position in the same origin.
    upto: u64,
    /// The last index row read.
    row: Option<Bytes>,
    page: std::vec::IntoIter<(u64, Bytes)>,
}

impl ChangedKeys {
    pub(super) fn new(store: NodeStore, after: Dot, upto: u64) -> Self {
        Self { store, after, upto, row: None, page: Vec::new().into_iter() }
    }

    /// Returns the next key with its last write, in the order of writing. It reads the disk.
    pub(super) fn next_key(&mut self) -> Result<Option<(Dot, Bytes)>, IndexGap> {
        if self.after.sequence == self.upto {
            return Ok(None);
        }
        if self.page.len() == 0 {
            self.page = self.store.keys_written_after(self.after, &mut self.row)?.into_iter();
            // Rows can be removed at any time, so this follows each read.
            self.check_complete()?;
        }
        let origin = self.after.origin;
        Ok(self.page.next().map(|(sequence, key)| (Dot { origin, sequence }, key)))
    }

    fn check_complete(&self) -> Result<(), IndexGap> {
        let origin = self.after.origin;
        // A node-local log has no tombstones, and loses only records that have no effect.
        let Origin::Group { group, generation } = origin else { return Ok(()) };
        let next = Origin::Group { group, generation: generation.saturating_add(1) };
        if self.store.position(origin)? < self.upto || self.store.position(next)? != 0 {
            return Err(IndexGap::Replaced);
        }
        if self.store.collected(origin)? > self.after.sequence {
            return Err(IndexGap::Collected);
        }
        Ok(())
    }
}

/// Checks that this node may send a checkpoint of `groups` in `view`.
pub(super) fn check_fresh(
    cluster: &Cluster,
    view: &ReadView,
    groups: &[GroupId],
) -> Result<(), ServiceError> {
    cluster.check_not_stuck(groups)?;
    view.check_ceiling(cluster, groups)
}

/// Waits until the client can take a message, and adds the wait to `blocked`, the total of this
/// update. Returns `None` if the client is too slow or has gone.
pub(super) async fn reserve<T>(
    output: &mpsc::Sender<T>,
    blocked: &mut Duration,
) -> Option<mpsc::OwnedPermit<T>> {
    let started = Instant::now();
    let timeout = BLOCKED_MAX.saturating_sub(*blocked).min(STALL_TIMEOUT);
    let permit = tokio::time::timeout(timeout, output.clone().reserve_owned()).await;
    *blocked += started.elapsed();
    permit.ok()?.ok()
}

/// Runs `serve` in a task, and returns the messages that it sends and then those that it returns.
/// `held` is dropped with the response.
///
/// The response is not polled while the client reads nothing, so only a task can time out.
pub(super) fn spawn<T, F>(
    cx: &Context,
    held: impl Send + 'static,
    serve: impl FnOnce(mpsc::Sender<T>) -> F,
) -> MessageStream<T>
where
    T: Send + 'static,
    F: Future<Output = Vec<Result<T, ApiError>>> + Send + 'static,
{
    let (output, messages) = mpsc::channel(1);
    let (finish, finished) = oneshot::channel();
    let (reading, read) = oneshot::channel::<()>();
    let request = cx.head().source.slot.clone();
    let served = serve(output);
    tokio::spawn(async move {
        let _ = finish.send(served.await);
        // Only closing the connection drops a response that is not polled. A caller could otherwise
        // keep its slots after it has lost access.
        if tokio::time::timeout(UNREAD_TIMEOUT, read).await.is_err()
            && let Some(request) = request
        {
            request.close_connection();
        }
    });
    let last_messages = stream::once(async move {
        // Unread messages take memory until the response is dropped, even after the task has ended.
        let _held = (held, reading);
        stream::iter(finished.await.unwrap_or_else(|error| vec![Err(ApiError::internal(error))]))
    });
    ReceiverStream::new(messages).map(Ok).chain(last_messages.flatten()).boxed()
}
