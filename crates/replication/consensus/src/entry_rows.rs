//! The rows of log entries.
//!
//! An entry is stored under its group and index. A command that exceeds one row continues in
//! further rows, whose keys add a number to the entry's. All rows of an entry are written and
//! deleted in one batch, and each has the entry's ID.

use core::ops::{Bound, Range};
use std::io;

use bytes::Bytes;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Rows, Tree};

use crate::{
    row,
    tail::take_within_bytes,
    types::{COMMAND_BYTES_MAX, ENTRY_MAX, Entry, size},
    wire::{self, EntryProto},
};

/// Rows per scan, which is more than any entry has.
const SCAN_ROWS: usize = 2 * COMMAND_BYTES_MAX.div_ceil(ENTRY_MAX);
/// The length of an entry's key: its group and its index.
const KEY_BYTES: usize = size_of::<GroupId>() + size_of::<u64>();

/// Returns the key of an entry's first row.
pub(crate) fn key(group: GroupId, index: u64) -> Bytes {
    NodeStore::group_key(group, &index.to_be_bytes())
}

/// Adds an entry's rows to `batch`.
pub(crate) fn write(group: GroupId, entry: &Entry, batch: &mut Batch) {
    let first_key = key(group, entry.log_id.index);
    let whole = wire::entry(entry);
    let command = match whole.commands.as_slice() {
        [command] if command.len() > ENTRY_MAX => command,
        _ => return batch.put(Tree::Log, first_key, row::encode(&whole)),
    };
    let last = command.len().div_ceil(ENTRY_MAX) as u64 - 1;
    for (number, chunk) in (0_u64..).zip(command.chunks(ENTRY_MAX)) {
        let row_key = if number == 0 {
            first_key.clone()
        } else {
            Bytes::from([&first_key[..], &number.to_be_bytes()].concat())
        };
        let commands = vec![command.slice_ref(chunk)];
        let part = EntryProto { commands, rows_after: last - number, ..whole.clone() };
        batch.put(Tree::Log, row_key, row::encode(&part));
    }
}

/// Decodes the rows of one entry.
fn join(rows: &[(Bytes, Bytes)]) -> io::Result<Entry> {
    let incomplete = || io::Error::new(io::ErrorKind::InvalidData, "incomplete Raft log entry");
    let ((first_key, first), rest) = rows.split_first().ok_or_else(incomplete)?;
    let mut whole: EntryProto = row::decode(first)?;
    if first_key.len() != KEY_BYTES || whole.rows_after != rest.len() as u64 {
        return Err(incomplete());
    }
    if !rest.is_empty() {
        for (_, row) in rest {
            let part: EntryProto = row::decode(row)?;
            if part.log_id != whole.log_id {
                return Err(incomplete());
            }
            whole.commands.extend(part.commands);
        }
        whole.commands = vec![whole.commands.concat().into()];
    }
    wire::read_entry(whole).map_err(io::Error::other)
}

fn scan(store: &NodeStore, from: &Bound<Bytes>, end: &[u8]) -> io::Result<Rows> {
    let from = from.as_ref().map(|key| &**key);
    store.engine().scan(Tree::Log, from, Bound::Excluded(end), SCAN_ROWS).map_err(io::Error::other)
}

/// Returns the leading entries in `indexes` that fit in `bytes_max`, always including the first.
pub(crate) fn read(
    group: GroupId,
    store: &NodeStore,
    indexes: Range<u64>,
    bytes_max: usize,
) -> io::Result<Vec<Entry>> {
    let mut from = Bound::Included(key(group, indexes.start));
    let end = key(group, indexes.end);
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut has_more = !indexes.is_empty();
    while has_more && bytes <= bytes_max {
        let rows = scan(store, &from, &end)?;
        has_more = rows.len() == SCAN_ROWS;
        let mut by_entry: Vec<_> =
            rows.chunk_by(|(a, _), (b, _)| a.get(..KEY_BYTES) == b.get(..KEY_BYTES)).collect();
        // The scan may have ended inside its last entry, which the next one reads again.
        if has_more && by_entry.len() > 1 {
            by_entry.pop();
        }
        for rows in by_entry {
            let entry = join(rows)?;
            bytes += size(&entry);
            entries.push(entry);
            if let Some((last, _)) = rows.last() {
                from = Bound::Excluded(last.clone());
            }
        }
    }
    Ok(take_within_bytes(entries.into_iter(), bytes_max))
}

/// Adds the deletion of the entries in `indexes` to `batch`. It does not decode them.
pub(crate) fn delete(
    group: GroupId,
    store: &NodeStore,
    indexes: Range<u64>,
    batch: &mut Batch,
) -> io::Result<()> {
    let mut from = Bound::Included(key(group, indexes.start));
    let end = key(group, indexes.end);
    loop {
        let rows = scan(store, &from, &end)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        from = Bound::Excluded(last.clone());
        for (row_key, _) in rows {
            batch.delete(Tree::Log, row_key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::EntryPayload;
    use tidegate_store::{Committer, Engine, MemoryEngine};

    use super::*;
    use crate::types::{LeaderId, LogId, Payload};

    const GROUP: GroupId = GroupId(1);

    /// Stores one entry of each size, from index 1.
    fn stored(sizes: &[usize]) -> (NodeStore, Vec<Entry>) {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
        let entry = |(index, size): (u64, &usize)| {
            let pattern: Vec<u8> = (0..251).collect();
            let command = Bytes::from(pattern.repeat(size.div_ceil(pattern.len()))).slice(..*size);
            let payload = Payload { time: 7, resets_time: false, commands: vec![command] };
            let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, index);
            Entry { log_id, payload: EntryPayload::Normal(payload) }
        };
        let entries: Vec<Entry> = (1..).zip(sizes).map(entry).collect();
        let mut batch = Batch::default();
        for entry in &entries {
            write(GROUP, entry, &mut batch);
        }
        store.engine().apply(&batch).unwrap();
        (store, entries)
    }

    #[track_caller]
    fn assert_reads(store: &NodeStore, indexes: Range<u64>, bytes_max: usize, expected: &[Entry]) {
        let found = read(GROUP, store, indexes, bytes_max).unwrap();
        assert!(found.iter().map(wire::entry).eq(expected.iter().map(wire::entry)));
    }

    #[test]
    fn entries_of_any_size_round_trip() {
        // The first scan ends inside the largest entry.
        let mut sizes = vec![1; SCAN_ROWS - 10];
        sizes.extend([ENTRY_MAX, ENTRY_MAX + 1, COMMAND_BYTES_MAX, 1, 2 * ENTRY_MAX]);
        let (store, entries) = stored(&sizes);
        assert_reads(&store, 0..u64::MAX, usize::MAX, &entries);
    }

    #[test]
    fn ranges_and_limits_count_whole_entries() {
        let (store, entries) = stored(&[3 * ENTRY_MAX; 4]);
        assert_reads(&store, 2..4, usize::MAX, &entries[1..3]);
        assert_reads(&store, 2..5, 1, &entries[1..2]);
        assert_reads(&store, 2..2, usize::MAX, &[]);

        let mut batch = Batch::default();
        delete(GROUP, &store, 0..2, &mut batch).unwrap();
        delete(GROUP, &store, 4..u64::MAX, &mut batch).unwrap();
        store.engine().apply(&batch).unwrap();
        assert_reads(&store, 0..u64::MAX, usize::MAX, &entries[1..3]);
    }

    #[test]
    fn an_entry_that_lacks_a_row_is_an_error() {
        for missing in 0..3 {
            let (store, _) = stored(&[3 * ENTRY_MAX]);
            let rows = scan(&store, &Bound::Unbounded, &key(GROUP, 2)).unwrap();
            let mut batch = Batch::default();
            batch.delete(Tree::Log, rows[missing].0.clone());
            store.engine().apply(&batch).unwrap();
            assert!(read(GROUP, &store, 1..2, usize::MAX).is_err(), "row {missing}");
        }
    }
}
