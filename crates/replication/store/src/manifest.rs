//! The manifest: which journals must exist, and the checksum that all rows must have.
//!
//! sled skips damaged pages without an error, so the checksum is kept outside it. It describes the
//! database with the journals up to [`Manifest::checksum_journal`] replayed over it. That holds
//! however many of their rows have reached the database.

use bytes::Bytes;
use prost::Message;

use crate::{
    StoreError, decode_row, encode_row,
    files::{Files, damaged},
};

pub(crate) const MANIFEST_FILE: &str = "MANIFEST";

/// The end of a journal frame. Every position encodes to the same length.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct Position {
    /// The journal's number.
    #[prost(fixed64, required, tag = "1")]
    pub(crate) journal: u64,
    /// The offset after the frame, in bytes.
    #[prost(fixed64, required, tag = "2")]
    pub(crate) offset: u64,
    /// The frame's checksum, which distinguishes another store's journal with the same number.
    #[prost(fixed32, required, tag = "3")]
    pub(crate) checksum: u32,
}

/// The contents of [`MANIFEST_FILE`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Manifest {
    /// The oldest journal that has rows which the database may lack.
    #[prost(uint64, tag = "1")]
    pub(crate) first_journal: u64,
    /// The last journal that the checksum includes. The database has no row of a later one.
    #[prost(uint64, tag = "2")]
    pub(crate) checksum_journal: u64,
    /// The wrapping sum of [`row_checksum`] over all rows.
    #[prost(fixed64, tag = "3")]
    pub(crate) checksum: u64,
    /// A position up to which the journals were synced.
    #[prost(message, required, tag = "4")]
    pub(crate) synced: Position,
    /// The copy of the database that has the rows. Any other copy is obsolete or unfinished.
    #[prost(uint64, tag = "5")]
    pub(crate) copy: u64,
    /// The time from which deleted rows may still be on the disk, in Unix seconds. It is 0 until a
    /// start sets it.
    #[prost(uint64, tag = "6")]
    pub(crate) erased_at: u64,
}

impl Manifest {
    pub(crate) fn read(files: &dyn Files) -> Result<Self, StoreError> {
        let contents = files.read(MANIFEST_FILE)?;
        let contents = contents.ok_or_else(|| damaged(files, MANIFEST_FILE, "is missing"))?;
        decode_row(&contents).map_err(|_| damaged(files, MANIFEST_FILE, "fails its checksum"))
    }

    pub(crate) fn write(&self, files: &dyn Files) -> Result<(), StoreError> {
        files.replace(MANIFEST_FILE, &encode_row(self))
    }
}

/// Returns one row's contribution to the checksum. A missing row contributes nothing.
pub(crate) fn row_checksum(key: &[u8], value: Option<&Bytes>) -> u64 {
    let Some(value) = value else { return 0 };
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(key.len() as u64).to_le_bytes());
    hasher.update(key);
    hasher.update(value);
    // A CRC is linear, so without the square, the same error in two rows could cancel out.
    u64::from(hasher.finalize()).pow(2) + 1
}

/// Returns the checksum after `changes`. `previous` returns a row's value before them.
pub(crate) fn checksum_after<'a>(
    mut checksum: u64,
    changes: impl Iterator<Item = (&'a Bytes, &'a Option<Bytes>)>,
    previous: impl Fn(&Bytes) -> Result<Option<Bytes>, StoreError>,
) -> Result<u64, StoreError> {
    for (key, value) in changes {
        checksum = checksum.wrapping_sub(row_checksum(key, previous(key)?.as_ref()));
        checksum = checksum.wrapping_add(row_checksum(key, value.as_ref()));
    }
    Ok(checksum)
}
