//! Tracks how far a Raft group's published state can be ahead of its stored state.
//!
//! A write syncs only the log. Its state is published as soon as the entry is durable, and becomes
//! durable itself with the next sync. After a power loss, any entry between the stored state and
//! the end of the log may therefore have been published: [`unsynced_tails`] reports those groups.
//!
//! An entry that was never committed would raise the same suspicion. A *checkpoint* rules that out.
//! It records a log index up to which the state is synced before it is published.
//!
//! See `docs/adr/0006-sync-only-the-raft-log.md`.

use std::io;

use parking_lot::Mutex;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Tree};
use tokio::sync::watch;

use crate::{
    row,
    stored::{known_groups, last_log_id, log_end, read_applied},
    wire::LogIdProto,
};

/// The name of the checkpoint's row.
pub(crate) const CHECKPOINT_KEY: &[u8] = b"checkpoint";

/// Returns `true` if the group always syncs its state before publishing it. The directory decides
/// which nodes to trust, so a node needs it to reach a leader or to run a recovery.
fn always_syncs(group: GroupId) -> bool {
    group == GroupId::DIRECTORY
}

fn read_checkpoint(group: GroupId, store: &NodeStore) -> io::Result<u64> {
    Ok(row::read::<LogIdProto>(store, group, CHECKPOINT_KEY)?.map_or(0, |id| id.index))
}

/// Returns the Raft groups whose stored state may be older than what this node has published, each
/// with the position at the end of its log.
///
/// Call this before any Raft group starts, and store the result: a later checkpoint hides it.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn unsynced_tails(store: &NodeStore) -> io::Result<Vec<(GroupId, u64)>> {
    let mut tails = Vec::new();
    for group in known_groups(store)? {
        if always_syncs(group) {
            continue;
        }
        // Entries without an applied position belong to a log that is being deleted.
        let Some(applied) = read_applied(group, store)?.last.map(|id| id.index) else { continue };
        let last = last_log_id(group, store)?.map_or(0, |id| id.index);
        if last > applied.max(read_checkpoint(group, store)?) {
            tails.push((group, log_end(group, store)?.last));
        }
    }
    Ok(tails)
}

/// Log indexes of one Raft group.
#[derive(Debug)]
struct Indexes {
    /// The last appended entry.
    appended: u64,
    /// The stored checkpoint.
    checkpoint: u64,
    /// The state of entries up to here is synced before it is published. Never below `checkpoint`.
    sync_through: u64,
}

/// The durability of a running Raft group's log and state.
#[derive(Debug)]
pub(crate) struct Durability {
    group: GroupId,
    store: NodeStore,
    indexes: Mutex<Indexes>,
    /// The index of the last durable log entry.
    flushed: watch::Sender<u64>,
}

impl Durability {
    pub(crate) fn open(group: GroupId, store: NodeStore) -> io::Result<Self> {
        let appended = last_log_id(group, &store)?.map_or(0, |id| id.index);
        let checkpoint = read_checkpoint(group, &store)?;
        // No flush is reported for the entries that are already in the log.
        let sync_through = if always_syncs(group) { u64::MAX } else { appended.max(checkpoint) };
        let indexes = Mutex::new(Indexes { appended, checkpoint, sync_through });
        Ok(Self { group, store, indexes, flushed: watch::Sender::new(0) })
    }

    /// Records an append of the entries `first..=last`, which may replace truncated ones.
    pub(crate) fn on_append(&self, first: u64, last: u64) {
        assert!(first <= last, "{}: appended {first}..={last}", self.group);
        self.indexes.lock().appended = last;
        self.flushed.send_if_modified(|flushed| {
            *flushed = first.saturating_sub(1).min(*flushed);
            false
        });
    }

    /// Records that the append that ended at `last` is durable.
    pub(crate) fn on_flush(&self, last: u64) {
        self.flushed.send_replace(last);
    }

    /// Waits until the state at log index `index`, which is already in the store, may be published.
    pub(crate) async fn wait_until_publishable(&self, index: u64) -> io::Result<()> {
        let committer = self.store.committer();
        if index <= self.indexes.lock().sync_through {
            return committer.sync().await.map_err(io::Error::other);
        }
        // The other voters can commit an entry before it is durable here.
        let mut flushed = self.flushed.subscribe();
        tokio::select! {
            biased;
            result = flushed.wait_for(|flushed| *flushed >= index) => {
                result.map(drop).map_err(io::Error::other)
            }
            error = committer.failed() => Err(io::Error::other(error)),
        }
    }

    /// Writes a checkpoint at the end of the log. It takes effect with the next sync.
    pub(crate) fn checkpoint(&self) -> io::Result<()> {
        // State that is published without a sync precedes the checkpoint in the store: it was
        // written before `wait_until_publishable` took this lock.
        let mut indexes = self.indexes.lock();
        let index = indexes.appended;
        if index <= indexes.checkpoint {
            return Ok(());
        }
        indexes.sync_through = indexes.sync_through.max(index);
        let mut batch = Batch::default();
        let row = row::encode(&LogIdProto { index, ..LogIdProto::default() });
        batch.put(Tree::Meta, NodeStore::group_key(self.group, CHECKPOINT_KEY), row);
        self.store.engine().apply(&batch).map_err(io::Error::other)?;
        indexes.checkpoint = index;
        Ok(())
    }
}
