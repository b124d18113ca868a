//! Proposes entries in rounds while the group is busy.
//!
//! Each append costs the voters a message and an fsync, and each step of applying costs a view and a
//! signature, whatever their size. So a proposal that finds many others under way waits for them, a
//! moment at most, and then goes to Raft together with all that came meanwhile.

use core::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use std::sync::Arc;

use futures::StreamExt as _;
use openraft::{Raft, errors::RaftError};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use super::{ProposeError, Proposed};
use crate::{
    machine::Driver,
    types::{Payload, Types},
};

/// A group is busy with so many entries under way. Fewer callers never wait for each other.
const BUSY: usize = 16;
/// A round gathers no longer than this, so distant voters keep several rounds under way.
const GATHER_MAX: Duration = Duration::from_millis(10);

type Outcome = Result<Proposed, ProposeError>;

struct Waiting {
    entry: Payload,
    deadline: Duration,
    outcome: oneshot::Sender<Outcome>,
}

/// The proposals of one group.
#[derive(Default)]
pub(super) struct Rounds {
    /// Entries that Raft has and has not answered.
    under_way: AtomicUsize,
    /// Rings when the group is no longer busy.
    calm: Notify,
    /// The next round. Its task runs if it is not empty.
    next: Mutex<Vec<Waiting>>,
}

/// Counts entries as under way until it is dropped.
struct UnderWay<'r>(&'r Rounds, usize);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let Self(rounds, count) = *self;
        if rounds.under_way.fetch_sub(count, Ordering::AcqRel) - count < BUSY {
            rounds.calm.notify_waiters();
        }
    }
}

impl Rounds {
    fn is_busy(&self) -> bool {
        self.under_way.load(Ordering::Acquire) >= BUSY
    }

    fn count(&self, entries: usize) -> UnderWay<'_> {
        self.under_way.fetch_add(entries, Ordering::AcqRel);
        UnderWay(self, entries)
    }

    /// Proposes an entry, and waits until it is applied here. The caller keeps the `deadline`.
    pub(super) async fn propose(
        self: &Arc<Self>,
        raft: &Raft<Types, Driver>,
        entry: Payload,
        deadline: Duration,
    ) -> Outcome {
        if !self.is_busy() {
            let _under_way = self.count(1);
            let written = raft.client_write(entry).await?;
            return Ok(Proposed { index: written.log_id.index, response: written.data.0 });
        }
        let (outcome, answered) = oneshot::channel();
        let is_first = {
            let mut next = self.next.lock();
            next.push(Waiting { entry, deadline, outcome });
            next.len() == 1
        };
        if is_first {
            tokio::spawn(Arc::clone(self).round(raft.clone()));
        }
        answered.await.unwrap_or(Err(ProposeError::Unknown))
    }

    async fn round(self: Arc<Self>, raft: Raft<Types, Driver>) {
        let calm = self.calm.notified();
        if self.is_busy() {
            let _in_time = timeout(GATHER_MAX, calm).await;
        }
        let mut round = core::mem::take(&mut *self.next.lock());
        round.retain(|waiting| !waiting.outcome.is_closed());
        let Some(deadline) = round.iter().map(|waiting| waiting.deadline).max() else { return };
        let _under_way = self.count(round.len());
        // A caller whose sender is dropped gets `Unknown`.
        let _in_time = timeout(deadline, write(&raft, round)).await;
    }
}

async fn write(raft: &Raft<Types, Driver>, round: Vec<Waiting>) -> Option<()> {
    let (entries, callers): (Vec<_>, Vec<_>) =
        round.into_iter().map(|waiting| (waiting.entry, waiting.outcome)).unzip();
    let mut results = raft.client_write_many(entries).await.ok()?;
    for caller in callers {
        let outcome = match results.next().await?.ok()? {
            Ok(written) => {
                Ok(Proposed { index: written.log_id.index, response: written.response.0 })
            }
            Err(error) => Err(RaftError::APIError(error).into()),
        };
        let _heard = caller.send(outcome).is_ok();
    }
    Some(())
}
