//! Keeps the roster of a recovered directory until the directory itself has arrived.
//!
//! It is a node's only evidence that it has missed a recovery. Without it, the node would serve the
//! changes that the recovery discarded after a restart, and a second recovery would keep them.

use prost::Message as _;
use tidegate_model::record::{Placement, Roster, SignedRoster};
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::views::Views;

const KEY: &str = "recovered-roster";

/// Stores an accepted roster if it is from a later generation than this node's directory.
pub(super) fn save(store: &NodeStore, views: &Views, signed: &SignedRoster) {
    let directory = views.replicated_directory();
    let replicated = directory.placement(GroupId::DIRECTORY).map(Placement::generation);
    let is_newest = signed.version() > views.load_with_version().1;
    if !is_newest || replicated.is_none_or(|generation| generation >= signed.generation) {
        return;
    }
    let committer = store.committer().clone();
    let batch = Batch::of(Tree::Store, KEY, signed.encode_to_vec());
    if let Err(error) = store.apply_buffered(&batch) {
        return committer.fail(&error);
    }
    // A failed sync stops the node by itself.
    tokio::spawn(async move { committer.sync().await });
}

/// Overlays the stored roster, unless the directory has caught up with it. With `is_resync`, the
/// operator has chosen to trust the configured peers instead, so the roster is deleted.
pub(crate) fn restore(store: &NodeStore, views: &Views, is_resync: bool) -> Result<(), StoreError> {
    let Some(row) = store.metadata(KEY)? else { return Ok(()) };
    if is_resync {
        let mut batch = Batch::default();
        batch.delete(Tree::Store, KEY);
        return store.apply_buffered(&batch);
    }
    let corrupt = |error| StoreError::Corrupt(format!("invalid stored roster: {error}"));
    let signed = SignedRoster::decode(row).map_err(corrupt)?;
    views.overlay(signed.version(), Roster::decode(signed.roster.clone()).map_err(corrupt)?);
    Ok(())
}
