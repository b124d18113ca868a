//! Suspends openraft's heartbeat timer while it has nothing to do.
//!
//! A leader that has just confirmed a read needs no heartbeat, because the confirmation was one.
//! Freshness probes cause that several times a second, so the timer of a healthy Raft group does
//! not run. It resumes well before an election can be due.

use std::{sync::Arc, time::Duration};

use openraft::{Raft, async_runtime::WatchReceiver};
use tokio::{sync::Notify, time::timeout};

use crate::{machine::StateMachineDriver, types::Types};

/// Controls the timer of one Raft group.
pub(crate) struct Ticks(Arc<Notify>);

impl Ticks {
    /// Spawns a task that runs until the Raft group stops.
    pub(crate) fn spawn(raft: Raft<Types, StateMachineDriver>) -> Self {
        let config = raft.config();
        let millis = (config.heartbeat_interval * 3).min(config.election_timeout_min) / 2;
        let pause = Duration::from_millis(millis);
        let contact = Arc::new(Notify::new());
        let ticks = Self(Arc::clone(&contact));
        tokio::spawn(async move {
            let control = async {
                loop {
                    contact.notified().await;
                    raft.runtime_config().tick(false);
                    while timeout(pause, contact.notified()).await.is_ok() {}
                    raft.runtime_config().tick(true);
                }
            };
            tokio::select! {
                biased;
                () = terminated(&raft) => {}
                () = control => {}
            }
        });
        ticks
    }

    /// Suspends the timer briefly, after a confirmed read.
    pub(crate) fn postpone(&self) {
        self.0.notify_one();
    }
}

/// Waits until openraft's main task has ended.
pub(crate) async fn terminated(raft: &Raft<Types, StateMachineDriver>) {
    // Unlike the full metrics, these do not change with every message.
    let mut metrics = raft.server_metrics();
    while metrics.changed().await.is_ok() {}
}
