//! Spawns a node's long-lived tasks and reports the first one that fails.
//!
//! Tasks are not restarted. A panic may leave shared state inconsistent, whereas a new process
//! starts from what is durable.

use std::{
    any::Any,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{FutureExt as _, future::join_all};
use tokio::{sync::watch, task::JoinHandle};

/// The failure of a supervised task.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskFailure {
    /// The task panicked.
    #[error("task `{task}` panicked: {message}")]
    Panicked {
        /// The task's name.
        task: &'static str,
        /// The panic message.
        message: String,
    },
    /// The task returned while the node was running.
    #[error("task `{task}` stopped unexpectedly")]
    Stopped {
        /// The task's name.
        task: &'static str,
    },
}

/// Determines when a task may return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskKind {
    /// Runs until shutdown.
    Service,
    /// Runs until shutdown, and is drained by [`Supervisor::drain_client_listeners`].
    ClientListener,
    /// May return at any time: the runner only does so when the controller is done.
    Controller,
}

/// The owner of a node's long-lived tasks.
#[derive(Debug, Default)]
pub(crate) struct Supervisor {
    tasks: Vec<(TaskKind, JoinHandle<()>)>,
    failure: watch::Sender<Option<TaskFailure>>,
    is_stopping: Arc<AtomicBool>,
}

/// A handle for observing a [`Supervisor`].
#[derive(Clone, Debug)]
pub(crate) struct Health(watch::Receiver<Option<TaskFailure>>);

impl Health {
    /// Returns true until a task fails.
    pub(crate) fn is_healthy(&self) -> bool {
        self.0.borrow().is_none()
    }

    /// Waits for the first failure. Never resolves after a clean shutdown.
    pub(crate) async fn failed(mut self) -> TaskFailure {
        let failure =
            self.0.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
        match failure {
            Some(failure) => failure,
            None => core::future::pending().await,
        }
    }
}

impl Supervisor {
    /// Spawns and supervises a task.
    pub(crate) fn spawn(
        &mut self,
        task: &'static str,
        kind: TaskKind,
        future: impl Future<Output = ()> + Send + 'static,
    ) {
        let (first_failure, is_stopping) = (self.failure.clone(), Arc::clone(&self.is_stopping));
        // Boxed so that the wrapper does not hold a second copy of a large future.
        let future = AssertUnwindSafe(Box::pin(future)).catch_unwind();
        let handle = tokio::spawn(async move {
            let failure = match future.await {
                Err(payload) => TaskFailure::Panicked { task, message: panic_message(&*payload) },
                Ok(()) if kind == TaskKind::Controller => return,
                Ok(()) if is_stopping.load(Ordering::Acquire) => return,
                Ok(()) => TaskFailure::Stopped { task },
            };
            tracing::error!(%failure, "a supervised task failed");
            first_failure.send_modify(|first| {
                first.get_or_insert(failure);
            });
        });
        self.tasks.push((kind, handle));
    }

    pub(crate) fn health(&self) -> Health {
        Health(self.failure.subscribe())
    }

    /// Allows tasks to return from now on. Call this before signaling them to stop.
    pub(crate) fn begin_shutdown(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    /// Waits until all client listeners have returned.
    pub(crate) async fn drain_client_listeners(&mut self) {
        let listeners = self.tasks.iter_mut().filter(|(kind, _)| *kind == TaskKind::ClientListener);
        join_all(listeners.map(|(_, handle)| handle)).await;
    }

    /// Aborts all tasks and waits for them, which releases their sockets.
    pub(crate) async fn abort_all(mut self) {
        // Client listeners go last, so that responses in flight have the most time to finish.
        self.tasks.sort_by_key(|(kind, _)| *kind == TaskKind::ClientListener);
        for (_, handle) in self.tasks.into_iter().filter(|(_, handle)| !handle.is_finished()) {
            handle.abort();
            let _cancelled = handle.await.is_err();
        }
    }
}

fn panic_message(payload: &(dyn Any + Send)) -> String {
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
    message.unwrap_or("no message").to_owned()
}

#[cfg(test)]
mod tests {
    use std::{future::pending, time::Duration};

    use tokio::{
        sync::oneshot,
        time::{sleep, timeout},
    };

    use super::*;

    const KINDS: [TaskKind; 3] =
        [TaskKind::Service, TaskKind::ClientListener, TaskKind::Controller];

    async fn outcome(health: Health) -> Option<String> {
        let failure = timeout(Duration::from_secs(60), health.clone().failed()).await.ok();
        assert_eq!(health.is_healthy(), failure.is_none());
        failure.map(|failure| failure.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_fails_any_kind_of_task() {
        for kind in KINDS {
            let mut supervisor = Supervisor::default();
            supervisor.spawn("other", kind, pending());
            supervisor.spawn("gossip", kind, async move { panic!("bug in {kind:?}") });
            let expected = format!("task `gossip` panicked: bug in {kind:?}");
            assert_eq!(outcome(supervisor.health()).await, Some(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_controllers_may_return_early() {
        for kind in KINDS {
            let mut supervisor = Supervisor::default();
            supervisor.spawn("early", kind, sleep(Duration::from_secs(1)));
            let expected =
                (kind != TaskKind::Controller).then_some("task `early` stopped unexpectedly");
            assert_eq!(outcome(supervisor.health()).await.as_deref(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_failure_is_kept() {
        let mut supervisor = Supervisor::default();
        supervisor.spawn("effect", TaskKind::Service, sleep(Duration::from_secs(1)));
        supervisor.spawn("cause", TaskKind::Service, async { panic!("bug") });
        sleep(Duration::from_secs(2)).await;
        assert_eq!(outcome(supervisor.health()).await.unwrap(), "task `cause` panicked: bug");
    }

    #[tokio::test(start_paused = true)]
    async fn a_clean_shutdown_ends_all_tasks_without_a_failure() {
        let mut supervisor = Supervisor::default();
        let (close, closed) = oneshot::channel::<()>();
        let resource = Arc::new(());
        let handle = Arc::clone(&resource);
        supervisor.spawn("listener", TaskKind::ClientListener, closed.map(drop));
        supervisor.spawn("service", TaskKind::Service, pending().map(move |()| drop(handle)));
        let health = supervisor.health();
        supervisor.begin_shutdown();
        drop(close);
        supervisor.drain_client_listeners().await;
        assert_eq!(Arc::strong_count(&resource), 2, "draining leaves services running");
        supervisor.abort_all().await;
        assert_eq!(Arc::strong_count(&resource), 1);
        assert_eq!(outcome(health).await, None);
    }
}
