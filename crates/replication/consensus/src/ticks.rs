//! Suspends openraft's timer while it has nothing to do.
//!
//! The timer ticks five times per heartbeat interval, and only starts elections and heartbeats. A
//! follower that has just accepted an append needs no election. A leader that has just confirmed a
//! read needs no heartbeat, because the confirmation was one. Freshness probes cause both several
//! times a second, so the timer of a healthy Raft group does not run.
//!
//! The timer resumes well before an election can be due, so failover takes no longer.

use std::{sync::Arc, time::Duration};

use openraft::{Raft, async_runtime::WatchReceiver};
use tokio::{sync::Notify, time::timeout};

use crate::{machine::StateMachineDriver, types::Types};

/// Controls the timer of one Raft group.
#[derive(Clone)]
pub(crate) struct Ticks(Arc<Notify>);

impl Ticks {
    /// Spawns a task that runs until the Raft group stops.
    pub(crate) fn spawn(raft: Raft<Types, StateMachineDriver>) -> Self {
        let config = raft.config();
        // This is longer than the interval, so that ordinary heartbeats also keep followers quiet.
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

    /// Suspends the timer briefly, after an accepted append or a confirmed read.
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
