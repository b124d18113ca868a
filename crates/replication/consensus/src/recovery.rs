//! Offline log operations for recovering a Raft group that has lost its quorum.
//!
//! The Raft group must be shut down on this node. Recovery finds the end of the log, treats the
//! remaining entries as committed, and reinitializes the Raft group from the resulting state.
//!
//! An entry that the lost majority acknowledged is either in a surviving voter's log or gone. There
//! is no way to know which surviving entries were acknowledged, so all of them are kept.

use std::{io, sync::Arc};

use tidegate_replica::GroupId;
use tidegate_store::NodeStore;

use crate::{
    machine::{CommittedEntry, StateMachine, StateMachineDriver},
    stored::entries_after,
};

/// Returns the entries that this node has not applied, in order and in the form that the state
/// machine would receive them.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn unapplied_entries(
    group: GroupId,
    store: &NodeStore,
    machine: Arc<dyn StateMachine>,
) -> io::Result<Vec<CommittedEntry>> {
    let mut driver = StateMachineDriver::open(group, store.clone(), machine, None)?;
    let mut commands = Vec::new();
    for entry in entries_after(group, store, driver.log_index())? {
        driver.advance(entry, &mut commands);
    }
    Ok(commands)
}

/// Treats the whole log as committed, applies it, and returns the last position.
///
/// # Errors
///
/// Fails if the store cannot be read or written, or if an entry cannot be applied.
pub async fn commit_tail(
    group: GroupId,
    store: &NodeStore,
    machine: Arc<dyn StateMachine>,
) -> io::Result<u64> {
    let mut driver = StateMachineDriver::open(group, store.clone(), machine, None)?;
    for entry in entries_after(group, store, driver.log_index())? {
        driver.apply_step(vec![(entry, None)]).await?;
    }
    Ok(driver.position().index)
}
