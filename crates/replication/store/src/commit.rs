//! Group commit: one thread syncs on behalf of all waiters.
//!
//! No sync is attempted while the disk is full, so no data is lost. Callers either wait for space
//! or get an error.
//!
//! A failed sync is permanent. The kernel reports a lost write once, drops the pages and lets the
//! next fsync succeed, so the store must be reopened to learn what is on disk.
//! [`Committer::failed`] signals this.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{Batch, Engine, StoreError};

/// Receives the result of a sync.
type SyncCallback = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// Retry interval while the disk is full.
const DISK_FULL_RETRY: Duration = Duration::from_millis(250);
/// A write that takes this long makes the disk count as slow.
const SLOW_WRITE: Duration = Duration::from_secs(1);
/// How long after such a write the disk still counts as slow.
const SLOW_PERIOD: Duration = Duration::from_secs(10);
/// Queue capacity. Further callers wait for a slot.
const WAITING_MAX: usize = 65_536;

#[derive(Debug, Clone)]
enum Mode {
    /// Syncs on a dedicated thread. `None` requests only [`Engine::write_out`].
    Thread(mpsc::Sender<Option<Waiter>>),
    /// Syncs in the caller, for the single-threaded simulator.
    Inline,
}

struct Waiter {
    done: SyncCallback,
    waits_for_space: bool,
}

impl core::fmt::Debug for Waiter {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Waiter")
    }
}

/// Makes applied batches durable, sharing each sync among many callers.
#[derive(Clone, Debug)]
pub struct Committer {
    engine: Arc<dyn Engine>,
    mode: Mode,
    failure: FailureSlot,
    commits: Arc<watch::Sender<u64>>,
    activity: Arc<Activity>,
}

/// The current activity of the committer's thread.
#[derive(Debug, Default)]
struct Activity {
    /// When the current write started.
    writing_since: Mutex<Option<Instant>>,
    /// When the last slow write ended.
    slow_at: Mutex<Option<Instant>>,
    /// Set once callers no longer wait for disk space.
    is_stopping: AtomicBool,
}

impl Activity {
    fn measure<T>(&self, write: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        *self.writing_since.lock() = Some(start);
        let result = write();
        if start.elapsed() >= SLOW_WRITE {
            *self.slow_at.lock() = Some(Instant::now());
        }
        *self.writing_since.lock() = None;
        result
    }
}

/// The error that made the store unusable, if any.
type FailureSlot = Arc<watch::Sender<Option<StoreError>>>;

/// Records the first failure. Later ones are consequences of it.
fn fail(failure: &watch::Sender<Option<StoreError>>, error: &StoreError) {
    let _first = failure.send_if_modified(|cause| {
        let first = cause.is_none();
        if first {
            *cause = Some(error.clone());
        }
        first
    });
}

impl Committer {
    /// Creates a committer with a dedicated thread, which exits when the last clone is dropped.
    pub fn threaded(engine: Arc<dyn Engine>) -> Result<Self, StoreError> {
        let (tx, rx) = mpsc::channel(WAITING_MAX);
        let (syncing, failure) = (Arc::clone(&engine), FailureSlot::default());
        let thread_failure = Arc::clone(&failure);
        let activity = Arc::<Activity>::default();
        let thread_activity = Arc::clone(&activity);
        std::thread::Builder::new()
            .name("tidegate-commit".to_owned())
            .spawn(move || run(&*syncing, &thread_failure, &thread_activity, rx))
            .map_err(|e| StoreError::Io(e.to_string()))?;
        Ok(Self { engine, mode: Mode::Thread(tx), failure, commits: Arc::default(), activity })
    }

    /// Creates a committer that syncs on the calling thread.
    pub fn inline(engine: Arc<dyn Engine>) -> Self {
        Self {
            engine,
            mode: Mode::Inline,
            failure: Arc::default(),
            commits: Arc::default(),
            activity: Arc::default(),
        }
    }

    /// Returns how long the current write has been waiting for the disk, or zero if there is none.
    pub fn write_duration(&self) -> Duration {
        self.activity.writing_since.lock().map(|since| since.elapsed()).unwrap_or_default()
    }

    /// Returns true if the current write, or one in the last ten seconds, has taken a second.
    pub fn is_slow(&self) -> bool {
        self.write_duration() >= SLOW_WRITE
            || self.activity.slow_at.lock().is_some_and(|at| at.elapsed() < SLOW_PERIOD)
    }

    /// Makes every wait for disk space fail with [`StoreError::Full`], so that a node can stop.
    pub fn stop_waiting_for_space(&self) {
        self.activity.is_stopping.store(true, Ordering::Release);
    }

    /// Returns the number of commits requested since the store was opened.
    pub fn commits(&self) -> u64 {
        *self.commits.borrow()
    }

    /// Waits until [`Self::commits`] differs from `seen`.
    pub async fn wait_for_commit(&self, seen: u64) {
        let mut commits = self.commits.subscribe();
        // The sender lives as long as this committer.
        let _is_open = commits.wait_for(|commits| *commits != seen).await.is_ok();
    }

    async fn queue(&self, waits_for_space: bool, done: SyncCallback) {
        self.commits.send_modify(|commits| *commits += 1);
        match &self.mode {
            Mode::Inline if self.engine.is_hung() => {
                tokio::spawn(self.clone().sync_after_hang(done));
            }
            Mode::Inline => done(sync(&*self.engine, &self.failure)),
            Mode::Thread(queue) => {
                if let Err(mpsc::error::SendError(Some(Waiter { done, .. }))) =
                    queue.send(Some(Waiter { done, waits_for_space })).await
                {
                    done(Err(StoreError::Closed));
                }
            }
        }
    }

    /// Stands in for a thread that waits for a simulated disk.
    async fn sync_after_hang(self, done: SyncCallback) {
        self.activity.writing_since.lock().get_or_insert_with(Instant::now);
        while self.engine.is_hung() {
            tokio::time::sleep(DISK_FULL_RETRY).await;
        }
        done(self.activity.measure(|| sync(&*self.engine, &self.failure)));
    }

    /// Calls `done` once all previously applied batches are durable or the sync has failed. Waits
    /// while the disk is full.
    pub async fn sync_then(&self, done: impl FnOnce(Result<(), StoreError>) + Send + 'static) {
        self.queue(true, Box::new(done)).await;
    }

    async fn synced(&self, waits_for_space: bool) -> Result<(), StoreError> {
        let (tx, rx) = oneshot::channel();
        self.queue(waits_for_space, Box::new(move |result| drop(tx.send(result)))).await;
        rx.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Waits until all previously applied batches are durable. Also waits while the disk is full.
    pub async fn sync(&self) -> Result<(), StoreError> {
        self.synced(true).await
    }

    /// Like [`Self::sync`], but does not wait for disk space.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Full`] if the disk is full. The applied batches become durable with a
    /// later sync.
    pub async fn try_sync(&self) -> Result<(), StoreError> {
        self.synced(false).await
    }

    /// Applies a batch and makes it durable. Waits while the disk is full.
    pub async fn commit(&self, batch: &Batch) -> Result<(), StoreError> {
        if let Some(error) = self.failure.borrow().clone() {
            return Err(error);
        }
        self.engine.apply(batch)?;
        self.sync().await
    }

    /// Applies a batch that becomes durable with the next sync. It is written out in the
    /// background, so it usually survives a crash of the process before then.
    pub fn commit_lazily(&self, batch: &Batch) -> Result<(), StoreError> {
        if let Some(error) = self.failure.borrow().clone() {
            return Err(error);
        }
        self.engine.apply(batch)?;
        self.commits.send_modify(|commits| *commits += 1);
        if let Mode::Thread(queue) = &self.mode {
            // If the queue is full, a sync follows anyway.
            let _is_queued = queue.try_send(None).is_ok();
        }
        Ok(())
    }

    /// Marks the store as failed if `error` is an I/O error or corruption. All later syncs then
    /// fail.
    pub fn fail(&self, error: &StoreError) {
        if matches!(error, StoreError::Io(_) | StoreError::Corrupt(_)) {
            fail(&self.failure, error);
        }
    }

    /// Waits until the store fails permanently and returns the cause. Earlier syncs remain valid,
    /// but the store must be reopened.
    pub async fn failed(&self) -> StoreError {
        let mut failure = self.failure.subscribe();
        // The sender lives as long as this committer.
        let cause = failure.wait_for(Option::is_some).await.ok().and_then(|cause| cause.clone());
        cause.unwrap_or(StoreError::Closed)
    }
}

/// Syncs unless the store has already failed. A full disk is not a permanent failure.
fn sync(
    engine: &dyn Engine,
    failure: &watch::Sender<Option<StoreError>>,
) -> Result<(), StoreError> {
    if let Some(error) = failure.borrow().clone() {
        return Err(error);
    }
    let result = engine.sync();
    if let Err(error @ (StoreError::Io(_) | StoreError::Corrupt(_))) = &result {
        tracing::error!(%error, "sync failed; the store rejects writes until it is reopened");
        fail(failure, error);
    }
    result
}

fn run(
    engine: &dyn Engine,
    failure: &watch::Sender<Option<StoreError>>,
    activity: &Activity,
    mut queue: mpsc::Receiver<Option<Waiter>>,
) {
    let mut waiting: Vec<Waiter> = Vec::new();
    let mut was_full = false;
    loop {
        if waiting.is_empty() {
            let Some(first) = queue.blocking_recv() else { return };
            waiting.extend(first);
        }
        while waiting.len() < WAITING_MAX
            && let Ok(next) = queue.try_recv()
        {
            waiting.extend(next);
        }
        if waiting.is_empty() {
            let result = activity.measure(|| engine.write_out());
            if let Err(error @ (StoreError::Io(_) | StoreError::Corrupt(_))) = result {
                fail(failure, &error);
            }
            continue;
        }
        let result = activity.measure(|| sync(engine, failure));
        let is_full = matches!(result, Err(StoreError::Full { .. }));
        if is_full && !was_full {
            tracing::error!("disk is full; commits are waiting for free space");
        }
        was_full = is_full;
        let may_wait = is_full && !activity.is_stopping.load(Ordering::Acquire);
        let (blocked, finished): (Vec<_>, Vec<_>) =
            waiting.drain(..).partition(|waiter| may_wait && waiter.waits_for_space);
        waiting = blocked;
        for waiter in finished {
            (waiter.done)(result.clone());
        }
        if waiting.is_empty() {
            continue;
        }
        if queue.is_closed() && queue.is_empty() {
            // The store is being dropped, so fail the remaining waiters.
            for waiter in waiting.drain(..) {
                (waiter.done)(result.clone());
            }
            return;
        }
        std::thread::sleep(DISK_FULL_RETRY);
    }
}
