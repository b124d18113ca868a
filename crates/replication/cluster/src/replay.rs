//! Withholds a Raft group's state after a power loss, until it is as new as before.
//!
//! A voter publishes state before it is durable ([`unsynced_tails`]). If it restarts with a log
//! that is ahead of its state, the group is listed in [`View::replaying`], and its accounts are not
//! served. That ends when the view reaches the end of that log, or is known to have been current at
//! some time after the restart. The second condition covers entries that were never committed.
//!
//! The list is stored, because it must outlast the log: the node may leave the group, or restart
//! again, before it has caught up. See `docs/adr/0006-sync-only-the-raft-log.md`.

use core::time::Duration;

use bytes::Bytes;
use tidegate_consensus::unsynced_tails;
use tidegate_replica::{Dot, GroupId, Origin};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::{recovery::Recoveries, views::Views};

/// The suffix of the per-group key in the store.
const KEY_SUFFIX: &[u8] = b"replaying";

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, KEY_SUFFIX)
}

fn decode(group: GroupId, row: &[u8]) -> Result<Dot, StoreError> {
    let dot = row.split_last_chunk().and_then(|(origin, sequence)| {
        Some(Dot { origin: Origin::from_bytes(origin)?, sequence: u64::from_be_bytes(*sequence) })
    });
    dot.ok_or_else(|| StoreError::Corrupt(format!("invalid replay position of {group}")))
}

/// Fills [`View::replaying`] in the view that was loaded at startup.
pub(crate) fn load(
    store: &NodeStore,
    recoveries: &Recoveries,
    view: &mut View,
) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    for (group, end) in unsynced_tails(store).map_err(StoreError::from_io)? {
        // The log that an earlier row describes may have been deleted since.
        let earlier = store.engine().get(Tree::Meta, &key(group))?;
        let earlier = earlier.map(|row| decode(group, &row)).transpose()?;
        let end = end.max(earlier.map_or(0, |dot| dot.sequence));
        let origin = recoveries.origin(view, group).to_bytes();
        batch.put(Tree::Meta, key(group), [&origin[..], &end.to_be_bytes()].concat());
    }
    // No sync is needed: any write that makes the tail undetectable follows this one.
    store.engine().apply(&batch)?;
    for (group, row) in store.group_rows(KEY_SUFFIX)? {
        let end = decode(group, &row)?;
        tracing::warn!(%group, %end, "the log is ahead of the stored state; waiting for a leader");
        view.replaying.insert(group, end);
    }
    Ok(())
}

/// Ends the replay of the groups that have caught up. `fresh_since` returns the monotonic time at
/// which a group's published state was last known to be current, and `started` is when this node
/// started.
pub(crate) fn finish(
    store: &NodeStore,
    views: &Views,
    started: Duration,
    fresh_since: impl Fn(GroupId) -> Option<Duration>,
) -> Result<(), StoreError> {
    let view = views.load();
    for group in view.replaying.keys().copied() {
        if view.is_replaying(group) && fresh_since(group).is_none_or(|at| at <= started) {
            continue;
        }
        let mut batch = Batch::default();
        batch.delete(Tree::Meta, key(group));
        store.committer().commit_lazily(&batch)?;
        views.publish(|view| view.replaying.remove(&group));
        tracing::info!(%group, "caught up after an unclean shutdown");
    }
    Ok(())
}
