//! A store whose content is void: it is emptied when it is opened next, however often that is cut short.

use core::ops::Bound;

use bytes::Bytes;

use crate::{Batch, Engine, NodeStore, Rows, StoreError, Tree};

/// The fact that the store is condemned.
const VOID: &[u8] = b"void";
/// The value of that fact once the store was copied. While it is being copied the value is a time.
const COPIED: &[u8] = b"copied";
/// The fact that it was emptied once.
const ANEW: &[u8] = b"anew";
/// What of the store's own facts stays.
const FORMAT: &[u8] = b"format";
/// The fact of a group that stays: a vote must not be given twice, whatever else was forgotten.
const VOTE: &[u8] = b"vote";
/// Rows that go in one step.
const STEP: usize = 4_096;
/// Everything that goes, its own facts last.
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

/// Copies a condemned store, before [`NodeStore::open`] empties it. Does nothing for any other store.
///
/// `open` gives the engine of the copy. Its argument is the `now` of the first try, so that a copy
/// that was cut short is finished in the same place.
///
/// # Errors
/// One of the two stores fails. The condemned one keeps all that it had.
pub fn set_aside<E: Engine>(
    engine: &dyn Engine,
    now: u64,
    open: impl FnOnce(u64) -> Result<E, StoreError>,
) -> Result<(), StoreError> {
    let Some(void) = engine.get(Tree::Store, VOID)?.filter(|void| **void != *COPIED) else {
        return Ok(());
    };
    let note = |value: &[u8]| {
        let mut batch = Batch::default();
        batch.put(Tree::Store, VOID, value.to_vec());
        engine.apply(&batch)?;
        engine.sync()
    };
    let time = void.first_chunk().copied().map_or(now, u64::from_be_bytes);
    note(&time.to_be_bytes())?;
    let copy = open(time)?;
    for tree in TREES {
        in_steps(engine, tree, |rows| {
            let mut batch = Batch::default();
            for (key, row) in
                rows.into_iter().filter(|(key, _)| tree != Tree::Store || **key != *VOID)
            {
                batch.put(tree, key, row);
            }
            copy.apply(&batch)?;
            copy.sync()
        })?;
    }
    note(COPIED)
}

/// Hands all rows of a tree to `take`, some at a time.
fn in_steps(
    engine: &dyn Engine,
    tree: Tree,
    take: impl Fn(Rows) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut after: Option<Bytes> = None;
    loop {
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let rows = engine.scan(tree, from, Bound::Unbounded, STEP)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        after = Some(last.clone());
        take(rows)?;
    }
}

impl NodeStore {
    /// Writes down, durably, that everything in this store is void. It goes with the next [`NodeStore::open`].
    ///
    /// # Errors
    /// The store can't be written.
    pub async fn condemn(&self) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.put(Tree::Store, VOID, Bytes::new());
        self.committer().commit(&batch).await
    }

    /// Takes that back: what was being written is whole now.
    ///
    /// # Errors
    /// The store can't be written.
    pub async fn acquit(&self) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.delete(Tree::Store, VOID);
        self.committer().commit(&batch).await
    }

    /// Whether nothing was ever written here that a node would go on with.
    ///
    /// # Errors
    /// The store can't be read.
    pub fn is_blank(&self) -> Result<bool, StoreError> {
        let (from, to) = (Bound::Unbounded, Bound::Unbounded);
        let known = |key: &Bytes| **key == *FORMAT || **key == *ANEW;
        let facts = self.engine().scan(Tree::Store, from, to, STEP)?;
        let rows = self.engine().scan(Tree::Record, from, to, 1)?;
        Ok(rows.is_empty() && facts.iter().all(|(key, _)| known(key)))
    }

    /// Whether the store was emptied once because it was condemned: its node belonged to a cluster before.
    ///
    /// # Errors
    /// The store can't be read.
    pub fn began_anew(&self) -> Result<bool, StoreError> {
        Ok(self.engine().get(Tree::Store, ANEW)?.is_some())
    }

    /// Empties the store where it is condemned.
    pub(crate) fn empty_if_condemned(&self) -> Result<(), StoreError> {
        if self.engine().get(Tree::Store, VOID)?.is_none() {
            return Ok(());
        }
        for tree in TREES {
            self.empty(tree)?;
        }
        self.engine().sync()?;
        let mut batch = Batch::default();
        batch.put(Tree::Store, ANEW, Bytes::new());
        batch.delete(Tree::Store, VOID);
        self.engine().apply(&batch)?;
        self.engine().sync()
    }

    fn empty(&self, tree: Tree) -> Result<(), StoreError> {
        let stays = |key: &Bytes| match tree {
            Tree::Meta => key.get(4..) == Some(VOTE),
            Tree::Store => **key == *VOID || **key == *FORMAT,
            _ => false,
        };
        in_steps(self.engine().as_ref(), tree, |rows| {
            let mut batch = Batch::default();
            for (key, _) in rows.iter().filter(|(key, _)| !stays(key)) {
                batch.delete(tree, key.clone());
            }
            self.engine().apply(&batch)
        })
    }
}

#[cfg(test)]
mod tests;
