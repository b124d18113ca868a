//! The encoding of record rows and Raft rows: checksum, version, message.
//!
//! Version 1 is a Protobuf message whose fields are only ever added. A later encoding must use a
//! new version number and still read this one.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use tidegate_replica::{Dot, Origin, Record, Stamp};

use crate::StoreError;

const VERSION: u8 = 1;
/// Checksum and version.
const HEADER_LEN: usize = 5;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RowV1 {
    #[prost(bytes = "bytes", tag = "1")]
    origin: Bytes,
    #[prost(uint64, tag = "2")]
    sequence: u64,
    #[prost(uint64, tag = "3")]
    epoch: u64,
    #[prost(uint64, tag = "4")]
    revision: u64,
    #[prost(bytes = "bytes", optional, tag = "5")]
    value: Option<Bytes>,
}

/// Encodes a record as a row.
pub(crate) fn write(record: &Record) -> Bytes {
    let row = RowV1 {
        origin: Bytes::copy_from_slice(&record.dot.origin.to_bytes()),
        sequence: record.dot.sequence,
        epoch: record.stamp.epoch,
        revision: record.stamp.revision,
        value: record.value.clone(),
    };
    encode_row(&row)
}

/// Encodes a message as a row: checksum, version, message.
pub fn encode_row(message: &impl Message) -> Bytes {
    let mut row = BytesMut::with_capacity(HEADER_LEN + message.encoded_len());
    row.put_u32(0);
    row.put_u8(VERSION);
    // Encoding into a growable buffer cannot fail.
    let _infallible = message.encode(&mut row);
    if let Some((checksum, body)) = row.split_first_chunk_mut() {
        *checksum = crc32fast::hash(body).to_be_bytes();
    }
    row.freeze()
}

/// Reverses [`encode_row`].
///
/// # Errors
///
/// Returns the reason if the row is corrupt.
pub fn decode_row<M: Message + Default>(row: &Bytes) -> Result<M, String> {
    let (checksum, body) = row.split_first_chunk().ok_or("too short")?;
    if u32::from_be_bytes(*checksum) != crc32fast::hash(body) {
        return Err("checksum mismatch".to_owned());
    }
    match body.first() {
        Some(&VERSION) => M::decode(row.slice(HEADER_LEN..)).map_err(|e| e.to_string()),
        other => Err(format!("unknown version {other:?}")),
    }
}

/// Decodes the row of the record with this key, and verifies its checksum.
pub fn read(key: Bytes, row: &Bytes) -> Result<Record, StoreError> {
    let corrupt = |reason: &str| StoreError::Corrupt(format!("record {key:02x?}: {reason}"));
    let row: RowV1 = decode_row(row).map_err(|reason| corrupt(&reason))?;
    let origin = Origin::from_bytes(&row.origin).ok_or_else(|| corrupt("unknown origin"))?;
    Ok(Record {
        value: row.value,
        stamp: Stamp { epoch: row.epoch, revision: row.revision },
        dot: Dot { origin, sequence: row.sequence },
        key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_replica::GroupId;

    #[test]
    fn rows_round_trip_and_detect_corruption() {
        let record = Record {
            key: "k".into(),
            value: Some("v".into()),
            stamp: Stamp { epoch: 1, revision: 2 },
            dot: Dot { origin: Origin::Group { group: GroupId(1), generation: 0 }, sequence: 2 },
        };
        let row = write(&record);
        assert_eq!(read("k".into(), &row).unwrap(), record);
        for offset in 0..row.len() {
            let mut corrupt = row.to_vec();
            corrupt[offset] ^= 1;
            assert!(
                matches!(read("k".into(), &corrupt.into()), Err(StoreError::Corrupt(_))),
                "byte {offset}"
            );
        }
    }
}
