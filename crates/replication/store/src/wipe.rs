//! Crash-safe wiping. A marked store is emptied the next time it is opened.

use core::ops::Bound;

use bytes::Bytes;

use crate::{Batch, Engine, NodeStore, Rows, StoreError, Tree};

/// Key that marks the store for wiping.
const WIPE_MARKER: &[u8] = b"void";
/// Marker value once the backup is complete. During the backup, the value is its start time.
const COPIED: &[u8] = b"copied";
/// Key that records a completed wipe.
const WIPED_MARKER: &[u8] = b"wiped";
/// Key of the store format, which survives a wipe.
const FORMAT: &[u8] = b"format";
/// Rows per batch.
const CHUNK_ROWS: usize = 4_096;
/// Trees to wipe, with the store's own metadata last.
const TREES: [Tree; 9] = [
    Tree::Record,
    Tree::Index,
    Tree::Clock,
    Tree::Log,
    Tree::Meta,
    Tree::Local,
    Tree::Tombstone,
    Tree::Floor,
    Tree::Store,
];

/// Copies a store that is marked for wiping, before [`NodeStore::open`] empties it. Does nothing
/// for other stores.
///
/// `open` returns the engine for the copy. It receives the `now` of the first attempt, so that an
/// interrupted copy resumes in the same location.
///
/// # Errors
///
/// Fails if either store fails. The original keeps its data.
pub fn back_up_before_wipe<E: Engine>(
    engine: &dyn Engine,
    now: u64,
    open: impl FnOnce(u64) -> Result<E, StoreError>,
) -> Result<(), StoreError> {
    let Some(marker) = engine.get(Tree::Store, WIPE_MARKER)?.filter(|marker| **marker != *COPIED)
    else {
        return Ok(());
    };
    let set_marker = |value: &[u8]| {
        engine.apply(&Batch::of(Tree::Store, WIPE_MARKER, value.to_vec()))?;
        engine.sync()
    };
    let time = marker.first_chunk().copied().map_or(now, u64::from_be_bytes);
    set_marker(&time.to_be_bytes())?;
    let copy = open(time)?;
    for tree in TREES {
        for_each_chunk(engine, tree, |rows| {
            let mut batch = Batch::default();
            for (key, row) in
                rows.into_iter().filter(|(key, _)| tree != Tree::Store || **key != *WIPE_MARKER)
            {
                batch.put(tree, key, row);
            }
            copy.apply(&batch)?;
            copy.sync()
        })?;
    }
    set_marker(COPIED)
}

/// Passes all rows of a tree to `visit`, in chunks.
fn for_each_chunk(
    engine: &dyn Engine,
    tree: Tree,
    visit: impl Fn(Rows) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut after: Option<Bytes> = None;
    loop {
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let rows = engine.scan(tree, from, Bound::Unbounded, CHUNK_ROWS)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        after = Some(last.clone());
        visit(rows)?;
    }
}

impl NodeStore {
    /// Durably marks the store to be wiped by the next [`NodeStore::open`].
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be written.
    pub async fn mark_for_wipe(&self) -> Result<(), StoreError> {
        self.committer().commit(&Batch::of(Tree::Store, WIPE_MARKER, Bytes::new())).await
    }

    /// Removes the wipe mark once the store's contents are complete.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be written.
    pub async fn clear_wipe_mark(&self) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.delete(Tree::Store, WIPE_MARKER);
        self.committer().commit(&batch).await
    }

    /// Returns `true` if the store has no records or node state.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be read.
    pub fn is_blank(&self) -> Result<bool, StoreError> {
        let (from, to) = (Bound::Unbounded, Bound::Unbounded);
        let known = |key: &Bytes| **key == *FORMAT || **key == *WIPED_MARKER;
        let metadata = self.engine().scan(Tree::Store, from, to, CHUNK_ROWS)?;
        let rows = self.engine().scan(Tree::Record, from, to, 1)?;
        Ok(rows.is_empty() && metadata.iter().all(|(key, _)| known(key)))
    }

    /// Returns `true` if the store has been wiped, which means that its node was a cluster member
    /// before.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be read.
    pub fn was_wiped(&self) -> Result<bool, StoreError> {
        Ok(self.engine().get(Tree::Store, WIPED_MARKER)?.is_some())
    }

    /// Empties the store if it is marked for wiping.
    pub(crate) fn wipe_if_marked(&self) -> Result<(), StoreError> {
        if self.engine().get(Tree::Store, WIPE_MARKER)?.is_none() {
            return Ok(());
        }
        for tree in TREES {
            self.wipe_tree(tree)?;
        }
        self.engine().sync()?;
        let mut batch = Batch::default();
        batch.put(Tree::Store, WIPED_MARKER, Bytes::new());
        batch.delete(Tree::Store, WIPE_MARKER);
        self.engine().apply(&batch)?;
        self.engine().sync()
    }

    fn wipe_tree(&self, tree: Tree) -> Result<(), StoreError> {
        let is_retained =
            |key: &Bytes| tree == Tree::Store && (**key == *WIPE_MARKER || **key == *FORMAT);
        for_each_chunk(self.engine().as_ref(), tree, |rows| {
            let mut batch = Batch::default();
            for (key, _) in rows.iter().filter(|(key, _)| !is_retained(key)) {
                batch.delete(tree, key.clone());
            }
            self.engine().apply(&batch)
        })
    }
}

#[cfg(test)]
mod tests;
