//! The stored rows of a Raft group that only its voters keep: the idempotency records.
//!
//! The store's cost depends more on the number of rows than on their size. Rows with the same
//! account and time, which usually come from one log entry, are therefore stored together in a
//! pack. A pack has the key of its last row, so a row belongs to the first pack at or after its own
//! key. A pack of one row is just that row.

use core::ops::Bound;
use std::{collections::BTreeMap, io};

use bytes::Bytes;
use prost::Message;
use tidegate_model::LocalRow;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Rows, StoreError, Tree};

use super::{AnyGroupState, io_error};
use crate::read_ahead::pipeline;

/// The length of a key's account and time. The rest is a request ID in UTF-8.
const PREFIX_BYTES: usize = 16;
/// The size at which a pack is split. Changing one row rewrites its whole pack.
const PACK_BYTES: usize = 8 << 10;
/// The first byte of a pack of several rows. No Protobuf message starts with it.
const PACK_MARKER: u8 = 0;

/// Rows in key order.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pack {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    keys: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    values: Vec<Bytes>,
}

fn prefix(key: &[u8]) -> &[u8] {
    key.get(..PREFIX_BYTES).unwrap_or(key)
}

/// Returns the rows in a stored pack, without the group in their keys.
fn unpack((key, value): (Bytes, Bytes)) -> io::Result<Rows> {
    if value.first() != Some(&PACK_MARKER) {
        return Ok(vec![(key.slice(size_of::<GroupId>()..), value)]);
    }
    let pack = Pack::decode(value.slice(1..)).map_err(io_error)?;
    Ok(pack.keys.into_iter().zip(pack.values).collect())
}

/// Adds `rows` to `batch` as new packs.
fn put_packs(group: GroupId, rows: BTreeMap<Bytes, Bytes>, batch: &mut Batch) {
    let mut rows = rows.into_iter().peekable();
    while let Some((first, value)) = rows.next() {
        let mut bytes = first.len() + value.len();
        let mut pack = Pack { keys: vec![first.clone()], values: vec![value] };
        while let Some((key, value)) = rows.next_if(|(key, value)| {
            bytes += key.len() + value.len();
            bytes <= PACK_BYTES && prefix(key) == prefix(&first)
        }) {
            pack.keys.push(key);
            pack.values.push(value);
        }
        let value = match pack.values.as_slice() {
            [only] => only.clone(),
            _ => [&[PACK_MARKER][..], &pack.encode_to_vec()].concat().into(),
        };
        let last = pack.keys.last().unwrap_or(&first);
        batch.put(Tree::Local, NodeStore::group_key(group, last), value);
    }
}

/// Adds the group's stored rows to `state`. If `is_parallel`, a second thread reads them.
pub(super) fn load(
    store: &NodeStore,
    group: GroupId,
    state: &mut AnyGroupState,
    is_parallel: bool,
) -> io::Result<()> {
    let prefix = NodeStore::group_key(group, &[]);
    let read = |emit: &mut dyn FnMut(Rows)| {
        store.pages(Tree::Local, &prefix).try_for_each(|page| page.map(&mut *emit))
    };
    let mut apply_pack = |pack| {
        let rows = unpack(pack)?;
        rows.iter().try_for_each(|(k, v)| state.apply_local(k, Some(v)).map_err(io_error))
    };
    let mut result = Ok(());
    let apply = |page: Rows| {
        if result.is_ok() {
            result = page.into_iter().try_for_each(&mut apply_pack);
        }
    };
    pipeline(is_parallel, read, apply).map_err(io_error)?;
    result
}

/// Adds the changes in `rows` to `batch`. The store must have the group's earlier changes.
pub(super) fn write(
    store: &NodeStore,
    group: GroupId,
    rows: Vec<LocalRow>,
    batch: &mut Batch,
) -> io::Result<()> {
    let mut changes = BTreeMap::new();
    changes.extend(rows.into_iter().map(|row| (row.key, row.value)));
    while let Some(first) = changes.keys().next() {
        // UTF-8 has no such byte, so this follows every key with the prefix.
        let mut last = Bytes::from([prefix(first), &[u8::MAX]].concat()).max(first.clone());
        let (from, to) = (NodeStore::group_key(group, first), NodeStore::group_key(group, &last));
        let found =
            store.engine().scan(Tree::Local, Bound::Included(&from), Bound::Included(&to), 1);
        let mut rows = BTreeMap::new();
        if let Some((key, value)) = found.map_err(io_error)?.pop() {
            last = key.slice(size_of::<GroupId>()..);
            batch.delete(Tree::Local, key.clone());
            rows.extend(unpack((key, value))?);
        }
        while let Some(change) = changes.first_entry().filter(|change| *change.key() <= last) {
            match change.remove_entry() {
                (key, Some(value)) => rows.insert(key, value),
                (key, None) => rows.remove(&key),
            };
        }
        put_packs(group, rows, batch);
    }
    Ok(())
}

/// Adds the replacement of all the group's stored rows by `rows` to `batch`.
pub(super) fn replace(
    store: &NodeStore,
    group: GroupId,
    rows: Vec<LocalRow>,
    batch: &mut Batch,
) -> Result<(), StoreError> {
    for page in store.pages(Tree::Local, &NodeStore::group_key(group, &[])) {
        for (key, _) in page? {
            batch.delete(Tree::Local, key);
        }
    }
    let rows = rows.into_iter().filter_map(|row| Some((row.key, row.value?)));
    put_packs(group, rows.collect(), batch);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidegate_model::ENTITY_BYTES_MAX;
    use tidegate_replica::sha256;
    use tidegate_store::{Committer, Engine, MemoryEngine};

    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn open_store() -> NodeStore {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap()
    }

    fn row(time: u8, id: u8, bytes: Option<usize>) -> LocalRow {
        let key = [&[time; PREFIX_BYTES][..], id.to_string().as_bytes()].concat();
        LocalRow { key: key.into(), value: bytes.map(|bytes| vec![id | 1; bytes].into()) }
    }

    fn packs(store: &NodeStore) -> Rows {
        store.pages(Tree::Local, &[]).flat_map(Result::unwrap).collect()
    }

    #[test]
    fn rows_of_one_entry_share_a_pack() {
        let (store, mut batch) = (open_store(), Batch::default());
        write(&store, GROUP, (0..20).map(|id| row(1, id, Some(200))).collect(), &mut batch)
            .unwrap();
        assert_eq!(batch.ops().len(), 1);
    }

    #[test]
    fn packs_equal_a_map_after_every_step() {
        let (store, mut expected) = (open_store(), BTreeMap::new());
        for step in 0..400_u32 {
            let change = |n: u32| {
                let [time, id, kind, ..] = sha256(&(step * 100 + n).to_be_bytes());
                let bytes = if kind == 0 { ENTITY_BYTES_MAX } else { 1 + 4 * usize::from(kind) };
                row(time % 3, id % 64, (kind < 150).then_some(bytes))
            };
            let (rows, mut batch): (Vec<_>, _) =
                ((0..step % 50).map(change).collect(), Batch::default());
            if step % 100 == 99 {
                let rows = rows.into_iter().filter_map(|row| Some((row.key, row.value?)));
                expected = rows.collect();
                let to_row = |(key, value)| LocalRow { key, value: Some(value) };
                let rows = expected.clone().into_iter().map(to_row).collect();
                replace(&store, GROUP, rows, &mut batch).unwrap();
            } else {
                for LocalRow { key, value } in rows.clone() {
                    match value {
                        Some(value) => expected.insert(key, value),
                        None => expected.remove(&key),
                    };
                }
                write(&store, GROUP, rows, &mut batch).unwrap();
            }
            store.engine().apply(&batch).unwrap();
            let stored = packs(&store).into_iter().flat_map(|pack| unpack(pack).unwrap());
            assert!(stored.eq(expected.clone()), "step {step}");
        }
    }
}
