//! An in-memory engine for the simulator and tests. It can simulate the loss of unsynced writes.

use core::ops::Bound;
use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Batch, Engine, Op, StoreError, Tree,
    engine::Rows,
    keys::{self, full_key},
};

#[derive(Debug, Default)]
struct State {
    current: BTreeMap<Bytes, Bytes>,
    /// Batches applied since the last sync.
    unsynced: Vec<Batch>,
    durable: BTreeMap<Bytes, Bytes>,
}

/// An in-memory engine that, like a disk, guarantees only synced writes.
#[derive(Debug, Default)]
pub struct MemoryEngine(Mutex<State>);

fn write(rows: &mut BTreeMap<Bytes, Bytes>, batch: &Batch) {
    for op in batch.ops() {
        match op {
            Op::Put { tree, key, value } => drop(rows.insert(full_key(*tree, key), value.clone())),
            Op::Delete { tree, key } => drop(rows.remove(&full_key(*tree, key))),
        }
    }
}

impl MemoryEngine {
    /// Simulates a power loss in which only the first `surviving` unsynced batches reached the
    /// disk.
    pub fn lose_unsynced(&self, surviving: usize) {
        let mut state = self.0.lock();
        let State { current: now, unsynced, durable } = &mut *state;
        for batch in unsynced.drain(..).take(surviving) {
            write(durable, &batch);
        }
        now.clone_from(durable);
    }

    /// Returns how many unsynced batches a power loss has dropped if it leaves these rows, or
    /// `None` if no power loss can leave them.
    pub fn lost_batches(&self, recovered: &BTreeMap<Bytes, Bytes>) -> Option<usize> {
        let state = self.0.lock();
        let mut rows = state.durable.clone();
        let mut lost = state.unsynced.iter();
        while rows != *recovered {
            write(&mut rows, lost.next()?);
        }
        Some(lost.len())
    }

    /// Returns a copy of all durable rows.
    pub fn snapshot(&self) -> BTreeMap<Bytes, Bytes> {
        self.0.lock().durable.clone()
    }

    /// Replaces all rows with a snapshot.
    pub fn restore(&self, snapshot: BTreeMap<Bytes, Bytes>) {
        let mut state = self.0.lock();
        *state = State { current: snapshot.clone(), unsynced: Vec::new(), durable: snapshot };
    }

    /// Returns the durable row at position `number` modulo the row count, or `None` if there are no
    /// rows.
    pub fn nth_durable(&self, number: usize) -> Option<(Tree, Bytes, Bytes)> {
        let state = self.0.lock();
        let position = number % state.durable.len().max(1);
        let (key, value) = state.durable.iter().nth(position)?;
        Some((Tree::from_byte(*key.first()?)?, key.slice(1..), value.clone()))
    }
}

impl Engine for MemoryEngine {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.lock().current.get(&full_key(tree, key)).cloned())
    }

    fn scan(
        &self,
        tree: Tree,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Rows, StoreError> {
        let state = self.0.lock();
        let Some(range) = keys::range(tree, from, to) else { return Ok(Vec::new()) };
        Ok(state.current.range(range).take(limit).map(|(k, v)| (k.slice(1..), v.clone())).collect())
    }

    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let state = self.0.lock();
        let prefix = full_key(tree, prefix);
        let end = keys::end_of_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
        let found = state.current.range((Bound::Included(prefix), end)).next_back();
        Ok(found.map(|(k, v)| (k.slice(1..), v.clone())))
    }

    fn apply(&self, batch: &Batch) -> Result<(), StoreError> {
        batch.check()?;
        let mut state = self.0.lock();
        write(&mut state.current, batch);
        state.unsynced.push(batch.clone());
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        let mut state = self.0.lock();
        let State { unsynced, durable, .. } = &mut *state;
        for batch in unsynced.drain(..) {
            write(durable, &batch);
        }
        Ok(())
    }
}
