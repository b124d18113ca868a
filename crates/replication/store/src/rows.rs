//! The encoding of a record row: checksum, version, dot, stamp and value.
//!
//! Version 1 is a Protobuf message whose fields are only ever added. A later encoding must use a
//! new version number and still read this one.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use tidegate_replica::{Dot, Origin, Record, Stamp};

use crate::StoreError;

const VERSION: u8 = 1;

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
    let mut body = BytesMut::with_capacity(5 + row.encoded_len());
    body.put_u32(0);
    body.put_u8(VERSION);
    let _grows = row.encode(&mut body);
    let checksum = crc32fast::hash(body.get(4..).unwrap_or_default());
    if let Some(head) = body.get_mut(..4) {
        head.copy_from_slice(&checksum.to_be_bytes());
    }
    body.freeze()
}

/// Decodes a row and verifies its checksum.
pub(crate) fn read(key: Bytes, row: &Bytes) -> Result<Record, StoreError> {
    let corrupt = |reason: &str| StoreError::Corrupt(format!("record {key:02x?}: {reason}"));
    let (checksum, body) = row.split_first_chunk::<4>().ok_or_else(|| corrupt("too short"))?;
    if u32::from_be_bytes(*checksum) != crc32fast::hash(body) {
        return Err(corrupt("checksum mismatch"));
    }
    if body.first() != Some(&VERSION) {
        return Err(corrupt("unknown version"));
    }
    let row = RowV1::decode(row.slice(5..)).map_err(|e| corrupt(&e.to_string()))?;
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
