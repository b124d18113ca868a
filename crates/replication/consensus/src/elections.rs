//! Keeps a node out of elections while it replays the log from the start.
//!
//! A former voter rejoins with an empty log. Until it has caught up, its latest membership is an
//! old one, in which it may form a quorum alone or with other former voters. Electing a leader in
//! that membership would fork the log.
//!
//! The node therefore stores an index that it knows to be committed: its own when it deletes its
//! log, and the leader's before it accepts its first entries. It does not campaign, or vote for a
//! candidate, with a log that ends earlier. Such a log cannot win a valid election anyway (Raft's
//! leader completeness property).

use std::{io, sync::Arc};

use openraft::{Raft, async_runtime::WatchReceiver};
use parking_lot::Mutex;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Tree};
use tokio::sync::Notify;

use crate::{
    machine::StateMachineDriver,
    row,
    stored::{io_error, read_applied},
    ticks,
    types::Types,
};

/// The key suffix of the required index.
pub(crate) const REQUIRED_INDEX_KEY: &[u8] = b"required-index";

/// Returns the stored log index that a candidate must have, or 0 if there is none.
pub(crate) fn read_required_index(group: GroupId, store: &NodeStore) -> io::Result<u64> {
    let key = NodeStore::group_key(group, REQUIRED_INDEX_KEY);
    store.engine().get(Tree::Meta, &key).map_err(io_error)?.map_or(Ok(0), |row| row::decode(&row))
}

/// Raises the required index to the applied one, in the batch that deletes the log.
pub(crate) fn require_applied_entries(
    group: GroupId,
    store: &NodeStore,
    batch: &mut Batch,
) -> io::Result<()> {
    let applied = read_applied(group, store)?.last.map_or(0, |id| id.index);
    let required = applied.max(read_required_index(group, store)?);
    batch.put(Tree::Meta, NodeStore::group_key(group, REQUIRED_INDEX_KEY), row::encode(&required));
    Ok(())
}

struct State {
    required_index: u64,
    /// See [`Group::set_campaigning`](crate::Group::set_campaigning).
    is_campaigning: bool,
}

/// Controls this node's part in the elections of one Raft group.
pub(crate) struct Elections {
    raft: Raft<Types, StateMachineDriver>,
    group: GroupId,
    store: NodeStore,
    state: Mutex<State>,
    required_index_changed: Notify,
}

impl Elections {
    /// Spawns a task that enables elections once the log has caught up. They must be disabled in
    /// `raft`'s configuration unless `required_index` is 0.
    pub(crate) fn spawn(
        raft: Raft<Types, StateMachineDriver>,
        group: GroupId,
        store: NodeStore,
        required_index: u64,
    ) -> Arc<Self> {
        let state = Mutex::new(State { required_index, is_campaigning: true });
        let elections =
            Arc::new(Self { raft, group, store, state, required_index_changed: Notify::new() });
        let this = Arc::clone(&elections);
        tokio::spawn(async move {
            let mut metrics = this.raft.metrics();
            loop {
                let has_caught_up = this.configure_raft(&this.state.lock());
                tokio::select! {
                    biased;
                    () = ticks::terminated(&this.raft) => return,
                    () = this.required_index_changed.notified() => {}
                    Ok(()) = metrics.changed(), if !has_caught_up => {}
                }
            }
        });
        elections
    }

    fn last_index(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().last_log_index
    }

    /// Enables or disables campaigns. Returns `true` if the log has reached the required index.
    fn configure_raft(&self, state: &State) -> bool {
        let has_caught_up = self.last_index().unwrap_or(0) >= state.required_index;
        self.raft.runtime_config().elect(state.is_campaigning && has_caught_up);
        has_caught_up
    }

    pub(crate) fn set_campaigning(&self, enabled: bool) {
        let mut state = self.state.lock();
        state.is_campaigning = enabled;
        self.configure_raft(&state);
    }

    /// Returns the log index that a candidate must have.
    pub(crate) fn required_index(&self) -> u64 {
        self.state.lock().required_index
    }

    /// Makes `committed` the required index if the log is empty. Call this before passing the first
    /// entries or a snapshot to openraft, so that the index becomes durable with them.
    pub(crate) fn begin_log(&self, committed: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        if self.last_index().is_some() || state.required_index == committed {
            return Ok(());
        }
        let key = NodeStore::group_key(self.group, REQUIRED_INDEX_KEY);
        let batch = Batch::of(Tree::Meta, key, row::encode(&committed));
        self.store.engine().apply(&batch).map_err(io_error)?;
        state.required_index = committed;
        self.configure_raft(&state);
        self.required_index_changed.notify_one();
        Ok(())
    }
}
