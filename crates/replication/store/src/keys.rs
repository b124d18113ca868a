//! The layout of the key space.

use core::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use tidegate_replica::{GroupId, Origin};

/// A section of the key space. The number is the first byte of each key and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tree {
    /// Store metadata, such as the format.
    Store = 0,
    /// The newest record of each key.
    Record = 1,
    /// An index from origin and sequence to key. Only the row of a key's newest record is valid.
    Index = 2,
    /// The merged position of each origin.
    Clock = 3,
    /// Raft log entries, by group and index.
    Log = 4,
    /// Raft metadata by group and name: vote, purged, committed and applied.
    Meta = 5,
    /// State machine rows that are not replicated by gossip.
    Local = 6,
    /// The index rows whose record is a tombstone.
    Tombstone = 7,
    /// The sequence up to which each origin's tombstones were collected.
    Floor = 8,
}

impl Tree {
    /// All trees, in numeric order.
    const ALL: [Self; 9] = [
        Self::Store,
        Self::Record,
        Self::Index,
        Self::Clock,
        Self::Log,
        Self::Meta,
        Self::Local,
        Self::Tombstone,
        Self::Floor,
    ];

    /// Returns the tree with this number.
    pub(crate) fn from_byte(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

/// Prefixes a key with its tree.
pub(crate) fn full_key(tree: Tree, key: &[u8]) -> Bytes {
    let mut full_key = BytesMut::with_capacity(1 + key.len());
    full_key.put_u8(tree as u8);
    full_key.put_slice(key);
    full_key.freeze()
}

/// Returns the range of full keys between two bounds of a tree, or `None` if it is empty.
pub(crate) fn range(
    tree: Tree,
    from: Bound<&[u8]>,
    to: Bound<&[u8]>,
) -> Option<(Bound<Bytes>, Bound<Bytes>)> {
    let bound = |bound: Bound<&[u8]>, unbounded: Bound<Bytes>| match bound {
        Bound::Included(key) => Bound::Included(full_key(tree, key)),
        Bound::Excluded(key) => Bound::Excluded(full_key(tree, key)),
        Bound::Unbounded => unbounded,
    };
    let from = bound(from, Bound::Included(full_key(tree, &[])));
    let to = bound(to, Bound::Excluded(Bytes::copy_from_slice(&[tree as u8 + 1])));
    let empty = match (&from, &to) {
        (Bound::Included(a), Bound::Included(b)) => a > b,
        (Bound::Included(a) | Bound::Excluded(a), Bound::Included(b) | Bound::Excluded(b)) => {
            a >= b
        }
        _ => false,
    };
    (!empty).then_some((from, to))
}

/// Encodes an index key: origin, sequence and record key.
pub(crate) fn index(origin: Origin, sequence: u64, key: &[u8]) -> Bytes {
    let mut row = BytesMut::with_capacity(21 + key.len());
    row.put_slice(&origin.to_bytes());
    row.put_u64(sequence);
    row.put_slice(key);
    row.freeze()
}

/// Returns the exclusive upper bound of an origin's index keys, or `None` if there is none.
pub(crate) fn index_end(origin: Origin) -> Option<Bytes> {
    end_of_prefix(&origin.to_bytes())
}

/// Returns the exclusive upper bound of the keys with a prefix, or `None` if there is none.
pub(crate) fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    let position = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut end = BytesMut::from(prefix.get(..=position)?);
    *end.get_mut(position)? += 1;
    Some(end.freeze())
}

/// Decodes an index key into origin, sequence and record key.
pub(crate) fn read_index(row: &[u8]) -> Option<(Origin, u64, Bytes)> {
    let (origin, rest) = row.split_at_checked(13)?;
    let (sequence, key) = rest.split_at_checked(8)?;
    let sequence = u64::from_be_bytes(sequence.try_into().ok()?);
    Some((Origin::from_bytes(origin)?, sequence, Bytes::copy_from_slice(key)))
}

/// Prefixes a log index or metadata name with its Raft group.
pub(crate) fn group_key(group: GroupId, rest: &[u8]) -> Bytes {
    let mut row = BytesMut::with_capacity(4 + rest.len());
    row.put_u32(group.0);
    row.put_slice(rest);
    row.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_keys_round_trip_and_sort_by_sequence() {
        let origin = Origin::Group { group: GroupId(3), generation: 1 };
        assert_eq!(
            read_index(&index(origin, 9, b"k")),
            Some((origin, 9, Bytes::from_static(b"k")))
        );
        assert!(index(origin, 9, b"z") < index(origin, 10, b"a"));
        assert_eq!(read_index(b"short"), None);
        let end = index_end(origin).unwrap();
        assert!(index(origin, u64::MAX, &[0xff; 40]) < end);
        assert!(end <= index(Origin::Group { group: GroupId(3), generation: 2 }, 0, b""));
    }
}
