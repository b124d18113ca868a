//! Batches proposals while a Raft group is busy.
//!
//! Each append costs the voters a message and an fsync, and each apply step costs a view update and
//! a signature, regardless of size. While others are in flight, a new proposal therefore waits
//! briefly and shares a log entry with those that arrive in the meantime.

use core::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use std::sync::Arc;

use futures::StreamExt as _;
use openraft::{Raft, errors::RaftError, raft::WriteOption};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use super::ProposeError;
use crate::{
    machine::StateMachineDriver,
    types::{Payload, Proposed, Types},
};

/// Number of proposals in flight at which batching starts. Each proposal below it can cost a whole
/// round of messages and fsyncs, and a busy group falls below it between any two batches.
const BUSY_THRESHOLD: usize = 2;
/// Maximum time to fill a batch. Keeping it short lets several batches be in flight to distant
/// voters.
const BATCH_DELAY_MAX: Duration = Duration::from_millis(10);

type Outcome = Result<Proposed, ProposeError>;

struct QueuedProposal {
    entry: Payload,
    deadline: Duration,
    outcome: oneshot::Sender<Outcome>,
}

/// The proposal queue of one Raft group.
#[derive(Default)]
pub(super) struct ProposalBatcher {
    /// Proposals submitted to Raft that have no result yet.
    in_flight: AtomicUsize,
    /// Notified when the Raft group is no longer busy.
    not_busy: Notify,
    /// The next batch. A task is running for it whenever it is not empty.
    next: Mutex<Vec<QueuedProposal>>,
}

/// Counts proposals as in flight until dropped.
struct InFlightGuard<'r>(&'r ProposalBatcher, usize);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        let Self(batcher, track) = *self;
        if batcher.in_flight.fetch_sub(track, Ordering::AcqRel) - track < BUSY_THRESHOLD {
            batcher.not_busy.notify_waiters();
        }
    }
}

impl ProposalBatcher {
    fn is_busy(&self) -> bool {
        self.in_flight.load(Ordering::Acquire) >= BUSY_THRESHOLD
    }

    fn track(&self, entries: usize) -> InFlightGuard<'_> {
        self.in_flight.fetch_add(entries, Ordering::AcqRel);
        InFlightGuard(self, entries)
    }

    /// Proposes an entry and waits until it is applied on this node. The caller enforces
    /// `deadline`.
    pub(super) async fn propose(
        self: &Arc<Self>,
        raft: &Raft<Types, StateMachineDriver>,
        entry: Payload,
        deadline: Duration,
    ) -> Outcome {
        if !self.is_busy() {
            let _in_flight = self.track(1);
            return raft.client_write(entry).await?.data.0.pop().ok_or(ProposeError::Unknown);
        }
        let (outcome, receiver) = oneshot::channel();
        let is_first = {
            let mut next = self.next.lock();
            next.push(QueuedProposal { entry, deadline, outcome });
            next.len() == 1
        };
        if is_first {
            tokio::spawn(Arc::clone(self).run_batch(raft.clone()));
        }
        receiver.await.unwrap_or(Err(ProposeError::Unknown))
    }

    async fn run_batch(self: Arc<Self>, raft: Raft<Types, StateMachineDriver>) {
        let not_busy = self.not_busy.notified();
        if self.is_busy() {
            let _in_time = timeout(BATCH_DELAY_MAX, not_busy).await;
        }
        let mut batch = core::mem::take(&mut *self.next.lock());
        batch.retain(|queued| !queued.outcome.is_closed());
        let Some(deadline) = batch.iter().map(|queued| queued.deadline).max() else { return };
        let _in_flight = self.track(batch.len());
        // A caller whose sender is dropped gets `Unknown`.
        let _in_time = timeout(deadline, write(&raft, batch)).await;
    }
}

/// Packs proposals into as few entries as their order and the limits allow.
fn pack(proposals: impl IntoIterator<Item = Payload>) -> Vec<Payload> {
    let mut entries: Vec<Payload> = Vec::new();
    for proposal in proposals {
        match entries.last_mut() {
            Some(entry) if entry.has_room_for(&proposal) => {
                entry.time = entry.time.max(proposal.time);
                entry.commands.extend(proposal.commands);
            }
            _ => entries.push(proposal),
        }
    }
    entries
}

async fn write(raft: &Raft<Types, StateMachineDriver>, batch: Vec<QueuedProposal>) -> Option<()> {
    let (proposals, callers): (Vec<_>, Vec<_>) =
        batch.into_iter().map(|queued| (queued.entry, queued.outcome)).unzip();
    let entries = pack(proposals);
    let counts: Vec<usize> = entries.iter().map(|entry| entry.commands.len()).collect();
    let mut results = raft.client_write_many(entries, WriteOption::default()).await.ok()?;
    let mut callers = callers.into_iter();
    for count in counts {
        let outcomes: Vec<Outcome> = match results.next().await?.ok()? {
            Ok(written) => written.response.0.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(RaftError::APIError(error).into()); count],
        };
        for (outcome, caller) in outcomes.into_iter().zip(&mut callers) {
            let _delivered = caller.send(outcome).is_ok();
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ENTRY_MAX;

    /// Packs proposals of the given sizes, where size 0 is a time reset. Returns the number of
    /// commands and the time of each entry.
    fn check(sizes: &[usize]) -> Vec<(usize, u64)> {
        let proposal = |(time, size): (u64, &usize)| Payload {
            time,
            resets_time: *size == 0,
            commands: vec![vec![0; *size].into()],
        };
        let entries = pack((1..).zip(sizes).map(proposal));
        entries.iter().map(|entry| (entry.commands.len(), entry.time)).collect()
    }

    #[test]
    fn entries_are_bounded_and_time_resets_stay_alone() {
        assert_eq!(check(&[1; 70]), [(64, 64), (6, 70)]);
        assert_eq!(check(&[ENTRY_MAX - 1, 1, 1, ENTRY_MAX]), [(2, 2), (1, 3), (1, 4)]);
        assert_eq!(check(&[1, 2 * ENTRY_MAX, 1]), [(1, 1), (1, 2), (1, 3)]);
        assert_eq!(check(&[1, 1, 0, 1]), [(2, 2), (1, 3), (1, 4)]);
    }
}
