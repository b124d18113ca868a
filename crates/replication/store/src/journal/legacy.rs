//! Reads the journals of version 0.1.
//!
//! They have no header frame, and a frame's checksum covers only its body. Nothing records how far
//! they were synced, so a bad frame in the newest one has to count as a torn write.

use bytes::Bytes;

use super::{FRAME_HEADER_BYTES, file_name, numbers, read_rows, split_frame};
use crate::{
    StoreError,
    files::{Files, damaged},
    overlay::Layer,
};

pub(super) const MAGIC: &[u8; 8] = b"TGJRNL01";

/// Adds the rows of a file's frames, up to the first bad one. Returns true if there is none.
pub(super) fn read_file(contents: &Bytes, rows: &mut Layer) -> bool {
    if !contents.starts_with(MAGIC) {
        return false;
    }
    let mut offset = MAGIC.len();
    while let Some((checksum, body)) = split_frame(contents, offset)
        && crc32fast::hash(&body) == checksum
        && let Some(changes) = read_rows(body.clone())
    {
        rows.extend(changes);
        offset += FRAME_HEADER_BYTES + body.len();
    }
    offset == contents.len()
}

/// Returns the rows of all journals. Keeps a copy of a torn journal, because it may be damaged.
pub(crate) fn recover(files: &dyn Files) -> Result<Layer, StoreError> {
    let mut rows = Layer::new();
    let numbers = numbers(files)?;
    for number in &numbers {
        let name = file_name(*number);
        let contents = files.read(&name)?.unwrap_or_default();
        // A killed process can leave unsynced frames, whose rows must not outlast them.
        files.open(&name)?.sync()?;
        if read_file(&contents, &mut rows) {
            continue;
        }
        if contents.starts_with(super::MAGIC) {
            return Err(damaged(files, &name, "is newer than `FORMAT`, and `SYNCED` is missing"));
        }
        if numbers.last() != Some(number) {
            return Err(damaged(files, &name, "has an unreadable frame"));
        }
        let copy = format!("{name}.torn");
        files.replace(&copy, &contents)?;
        tracing::warn!(
            copy = %files.path(&copy).display(),
            "dropped the unreadable end of a journal from version 0.1; this is normal after a \
             power loss"
        );
    }
    Ok(rows)
}
