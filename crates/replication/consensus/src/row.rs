//! Storage format of Raft rows: checksum, version, message.
//!
//! Version 1 is a prost message whose fields are append-only. Any later version must still be able
//! to read it.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

const VERSION: u8 = 1;
/// Checksum and version.
const HEADER_LEN: usize = 5;

/// Encodes a message as a checksummed row.
pub(crate) fn encode(message: &impl Message) -> Bytes {
    let mut row = BytesMut::with_capacity(HEADER_LEN + message.encoded_len());
    row.put_u32(0);
    row.put_u8(VERSION);
    // Encoding into a growable buffer cannot fail.
    let _infallible = message.encode(&mut row);
    let checksum = crc32fast::hash(row.get(4..).unwrap_or_default());
    if let Some(head) = row.get_mut(..4) {
        head.copy_from_slice(&checksum.to_be_bytes());
    }
    row.freeze()
}

/// Decodes a row. Returns an `InvalidData` error if it is corrupt.
pub(crate) fn decode<M: Message + Default>(row: &Bytes) -> io::Result<M> {
    let corrupt = |what: String| {
        io::Error::new(io::ErrorKind::InvalidData, format!("corrupt Raft log row: {what}"))
    };
    let (checksum, body) =
        row.split_first_chunk::<4>().ok_or_else(|| corrupt("too short".to_owned()))?;
    if u32::from_be_bytes(*checksum) != crc32fast::hash(body) {
        return Err(corrupt("checksum mismatch".to_owned()));
    }
    match body.first() {
        Some(&VERSION) => M::decode(row.slice(HEADER_LEN..)).map_err(|e| corrupt(e.to_string())),
        other => Err(corrupt(format!("unknown version {other:?}"))),
    }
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
