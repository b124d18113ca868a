//! Handlers for Raft RPCs from other voters.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use openraft::{
    Raft, Snapshot,
    raft::{
        AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    },
};
use parking_lot::Mutex;
use prost::Message;
use tidegate_store::NodeStore;
use tokio::time::Instant;

use crate::{
    history::{History, SharedHistory},
    machine::{SnapshotData, StateMachineDriver},
    receive::{PartError, SnapshotReceiver},
    types::{Entry, LogId, Types},
    wire::{
        self, AppendProto, AppendReplyProto, FlushedProto, SnapshotProto, TransferProto,
        TransferReplyProto, VoteReplyProto, VoteRequestProto, WireError,
    },
};

/// An error from handling a Raft message. The sender retries.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error("unknown message kind {0}")]
    UnknownKind(u32),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Part(#[from] PartError),
    #[error("entry {got} does not follow the previous entry")]
    Gap { got: u64 },
    #[error("this voter committed a different entry at index {0}")]
    Fork(u64),
    #[error("this node needs a snapshot at position {0} or later")]
    NeedsSnapshot(u64),
    #[error("the disk is nearly full")]
    DiskFull,
    #[error("Raft group is unavailable: {0}")]
    Raft(String),
}

impl From<prost::DecodeError> for ServeError {
    fn from(error: prost::DecodeError) -> Self {
        Self::Wire(error.into())
    }
}

fn raft_error(error: impl core::fmt::Display) -> ServeError {
    ServeError::Raft(error.to_string())
}

/// Rejects entries with a gap, because openraft assumes that they are contiguous.
fn check_contiguous(prev: Option<&LogId>, entries: &[Entry]) -> Result<(), ServeError> {
    let mut next = prev.map_or(Some(0), |id| id.index.checked_add(1));
    for entry in entries {
        if next != Some(entry.log_id.index) {
            return Err(ServeError::Gap { got: entry.log_id.index });
        }
        next = entry.log_id.index.checked_add(1);
    }
    Ok(())
}

/// The RPC server of a Raft group.
pub(crate) struct Server {
    raft: Raft<Types, StateMachineDriver>,
    store: NodeStore,
    history: SharedHistory,
    /// See [`StateMachine::initial_position`](crate::StateMachine::initial_position).
    initial_position: u64,
    snapshot_receiver: Mutex<SnapshotReceiver>,
    is_rolled_back: AtomicBool,
    received_at: Mutex<Option<Instant>>,
}

impl Server {
    pub(crate) fn new(
        raft: Raft<Types, StateMachineDriver>,
        store: NodeStore,
        history: SharedHistory,
        initial_position: u64,
    ) -> Self {
        Self {
            raft,
            store,
            history,
            initial_position,
            snapshot_receiver: Mutex::default(),
            is_rolled_back: AtomicBool::new(false),
            received_at: Mutex::default(),
        }
    }

    pub(crate) fn received_at(&self) -> Option<Instant> {
        *self.received_at.lock()
    }

    pub(crate) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.load(Ordering::Acquire)
    }

    pub(crate) async fn handle(&self, kind: u32, body: Bytes) -> Result<Bytes, ServeError> {
        // Votes and snapshots also write to disk. Rejecting them costs a retry, while starting them
        // would block until space is freed.
        let needs_disk = matches!(kind, wire::VOTE | wire::SNAPSHOT);
        if needs_disk && self.store.engine().is_nearly_full() {
            return Err(ServeError::DiskFull);
        }
        match kind {
            wire::APPEND => self.append(AppendProto::decode(body)?).await,
            wire::VOTE | wire::PRE_VOTE => self.vote(kind, VoteRequestProto::decode(body)?).await,
            wire::SNAPSHOT => self.snapshot(SnapshotProto::decode(body)?).await,
            wire::TRANSFER => self.transfer(TransferProto::decode(body)?).await,
            other => Err(ServeError::UnknownKind(other)),
        }
    }

    /// Rejects a voter whose committed log has forked. openraft assumes that committed entries
    /// always match.
    fn check_history(&self, theirs: Option<&History>) -> Result<(), ServeError> {
        let fork = theirs.and_then(|theirs| self.history.lock().fork(theirs));
        fork.map_or(Ok(()), |index| Err(ServeError::Fork(index)))
    }

    /// Rejects the leader of `term` if its entries conflict with committed ones.
    fn check_ids<'a>(
        &self,
        term: u64,
        mut ids: impl Iterator<Item = &'a LogId>,
    ) -> Result<(), ServeError> {
        let history = self.history.lock();
        let conflict = ids.find(|id| history.contradicts(term, id));
        conflict.map_or(Ok(()), |id| Err(ServeError::Fork(id.index)))
    }

    /// Rejects a state at `position` if it would replace a later one.
    fn check_position(&self, position: u64) -> Result<(), ServeError> {
        let needed = self.initial_position;
        if position < needed { Err(ServeError::NeedsSnapshot(needed)) } else { Ok(()) }
    }

    async fn append(&self, w: AppendProto) -> Result<Bytes, ServeError> {
        // Rejecting here costs a retry. A failed log write would stop the Raft group.
        if !w.entries.is_empty() && self.store.engine().is_nearly_full() {
            return Err(ServeError::DiskFull);
        }
        let prev_log_id = w.prev.map(wire::read_log_id);
        let entries = w.entries.into_iter().map(wire::read_entry).collect::<Result<Vec<_>, _>>()?;
        check_contiguous(prev_log_id.as_ref(), &entries)?;
        self.check_history(w.history.as_ref())?;
        let ids = prev_log_id.iter().chain(entries.iter().map(|entry| &entry.log_id));
        self.check_ids(w.vote.map_or(0, |vote| vote.term), ids)?;
        if prev_log_id.is_none() && !entries.is_empty() {
            self.check_position(0)?;
        }
        let has_entries = !entries.is_empty();
        let request = AppendEntriesRequest {
            vote: wire::read_vote(w.vote)?,
            prev_log_id,
            entries,
            leader_commit: w.commit.map(wire::read_log_id),
        };
        let reply = match self.raft.append_entries(request).await.map_err(raft_error)? {
            Ok(_) => {
                if has_entries {
                    *self.received_at.lock() = Some(Instant::now());
                }
                AppendReplyProto::default()
            }
            Err(AppendError::Conflict { .. }) => {
                if w.is_prev_acked {
                    self.is_rolled_back.store(true, Ordering::Release);
                    let raft = self.raft.clone();
                    tokio::spawn(async move { raft.shutdown().await });
                }
                AppendReplyProto { kind: 2, vote: None }
            }
            Err(AppendError::HigherVote(vote)) => {
                AppendReplyProto { kind: 3, vote: Some(wire::vote(&vote)) }
            }
        };
        Ok(reply.encode_to_vec().into())
    }

    async fn vote(&self, kind: u32, w: VoteRequestProto) -> Result<Bytes, ServeError> {
        self.check_history(w.history.as_ref())?;
        let mut request = VoteRequest::new(wire::read_vote(w.vote)?, w.last.map(wire::read_log_id));
        request.leadership_transfer_from = wire::read_vote(w.transfer).ok();
        let reply = match kind {
            wire::VOTE => self.raft.vote(request).await,
            _ => self.raft.pre_vote(request).await,
        };
        let reply = reply.map_err(raft_error)?;
        let w = VoteReplyProto {
            vote: Some(wire::vote(&reply.vote)),
            granted: reply.vote_granted,
            last: reply.last_log_id.as_ref().map(wire::log_id),
        };
        Ok(w.encode_to_vec().into())
    }

    async fn snapshot(&self, w: SnapshotProto) -> Result<Bytes, ServeError> {
        let (vote, meta, time) = (wire::read_vote(w.vote)?, w.meta()?, w.time);
        self.check_history(w.history.as_ref())?;
        let history = w.history.clone().unwrap_or_default();
        self.check_position(history.position(meta.last_log_id.map_or(0, |id| id.index)))?;
        // openraft panics on a snapshot from a later leader, or one that contradicts the log.
        let committed = self.raft.with_raft_state(|state| state.local_committed().copied()).await;
        if let (Some(last), committed) = (meta.last_log_id, committed.map_err(raft_error)?)
            && (last.leader_id > vote.leader_id
                || committed.is_some_and(|id| id < last && id.index >= last.index))
        {
            return Err(ServeError::Fork(last.index));
        }
        let assembled = self.snapshot_receiver.lock().push_part(w)?;
        *self.received_at.lock() = Some(Instant::now());
        let response_vote = match assembled {
            None => vote,
            Some(chunks) => {
                let snapshot =
                    Snapshot { meta, snapshot: SnapshotData::received(chunks, time, history) };
                self.raft.install_full_snapshot(vote, snapshot).await.map_err(raft_error)?.vote
            }
        };
        let reply =
            VoteReplyProto { vote: Some(wire::vote(&response_vote)), granted: true, last: None };
        Ok(reply.encode_to_vec().into())
    }

    async fn transfer(&self, w: TransferProto) -> Result<Bytes, ServeError> {
        let request = TransferLeaderRequest::new(
            wire::read_vote(w.from)?,
            w.to,
            w.last.map(wire::read_log_id),
        );
        let reply = match self.raft.handle_transfer_leader(request).await.map_err(raft_error)? {
            Ok(()) => TransferReplyProto::default(),
            Err(TransferLeaderError::VoteChanged { actual, .. }) => {
                TransferReplyProto { vote: Some(wire::vote(&actual)), flushed: None }
            }
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
                let flushed = FlushedProto { last: actual.as_ref().map(wire::log_id) };
                TransferReplyProto { vote: None, flushed: Some(flushed) }
            }
        };
        Ok(reply.encode_to_vec().into())
    }
}

#[cfg(test)]
mod tests;
