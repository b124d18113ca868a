//! Raft rows, in the checksummed format of the store.

use std::io;

use bytes::Bytes;
use prost::Message;
use tidegate_replica::GroupId;
pub(crate) use tidegate_store::encode_row as encode;
use tidegate_store::{NodeStore, Tree, decode_row};

/// Decodes a row. Returns an `InvalidData` error if it is corrupt.
pub(crate) fn decode<M: Message + Default>(row: &Bytes) -> io::Result<M> {
    decode_row(row).map_err(|reason| {
        io::Error::new(io::ErrorKind::InvalidData, format!("corrupt Raft log row: {reason}"))
    })
}

/// Reads and decodes a row of a Raft group's metadata.
pub(crate) fn read<M: Message + Default>(
    store: &NodeStore,
    group: GroupId,
    name: &[u8],
) -> io::Result<Option<M>> {
    let row = store.engine().get(Tree::Meta, &NodeStore::group_key(group, name));
    row.map_err(io::Error::other)?.map(|row| decode(&row)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::NodeSetProto;

    #[test]
    fn round_trips_and_detects_corruption() {
        let row = encode(&NodeSetProto { nodes: vec![1, 2, 300] });
        assert_eq!(decode::<NodeSetProto>(&row).unwrap(), NodeSetProto { nodes: vec![1, 2, 300] });
        for at in 0..row.len() {
            let mut corrupt = row.to_vec();
            corrupt[at] ^= 1;
            assert!(decode::<NodeSetProto>(&corrupt.into()).is_err(), "byte {at}");
        }
        for length in 0..row.len() {
            assert!(decode::<NodeSetProto>(&row.slice(..length)).is_err(), "length {length}");
        }
    }
}
