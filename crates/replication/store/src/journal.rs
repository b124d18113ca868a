//! The write-ahead journal in front of sled. One append and one fsync make many batches durable.
//!
//! Syncing sled itself costs three device waits and two thread switches. Batches are therefore
//! written here first, one frame per sync, and flushed to sled in the background, after which the
//! journal is rotated. Startup replays any remaining journals.
//!
//! A file is [`MAGIC`] followed by frames. A frame is a length (`u32`), a checksum (`u32`) and the
//! body, all little-endian. The checksum is a CRC-32 of the journal's number, the frame's offset
//! and the body, so a frame is valid only in its own place. The body of the first frame is the
//! length of the previous journal (`u64`). Any other body is a sequence of rows: a kind byte (1 for
//! put, 0 for delete), the key length (`u32`), the key and, for a put, the value length (`u32`) and
//! the value.
//!
//! The active journal ends with zeros, which are written in advance: syncing a file that has grown
//! costs a second device flush. A flushed journal is erased and becomes the [`Spare`] for the next
//! one. The checksum would reject its old frames, but not one that a client forged inside a row.
//!
//! [`SYNCED_FILE`] has the [`Position`] of the last sync. Only frames beyond it may be torn. See
//! `docs/adr/0053-trust-a-store-or-set-it-aside.md`.

pub(crate) mod legacy;
mod recovery;

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

pub(crate) use self::recovery::{recover, salvage};
use crate::{
    Batch, Op, StoreError, encode_row,
    files::{DataFile, Files},
    manifest::Position,
};

const MAGIC: &[u8; 8] = b"TGJRNL02";
/// Length and checksum.
const FRAME_HEADER_BYTES: usize = 8;
/// The sync record. It is overwritten in place, and fits in one sector so that it cannot be torn.
pub(crate) const SYNCED_FILE: &str = "SYNCED";
/// The file of the [`Spare`]. Recovery never reads it.
pub(crate) const SPARE_FILE: &str = "journal-spare";
/// A journal that runs out of zeros doubles its length, but grows by at most this many bytes.
const GROWTH_MAX: u64 = 1 << 20;
/// Zeros are written in small pieces, because the kernel can cache a large write as one large page
/// that each later sync has to process.
static ZEROS: [u8; 16 << 10] = [0; _];

/// The changes in a frame, by full key and in order. `None` marks a deletion.
pub(crate) type Changes = Vec<(Bytes, Option<Bytes>)>;

/// Appends a batch to a frame body.
pub(crate) fn write_rows(batch: &Batch, body: &mut Vec<u8>) {
    // Rows are bounded, so lengths always fit in a `u32`.
    let length = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    for op in batch.ops() {
        match op {
            Op::Put { tree, key, value } => {
                body.put_u8(1);
                body.put_u32_le(length(1 + key.len()));
                body.put_u8(*tree as u8);
                body.put_slice(key);
                body.put_u32_le(length(value.len()));
                body.put_slice(value);
            }
            Op::Delete { tree, key } => {
                body.put_u8(0);
                body.put_u32_le(length(1 + key.len()));
                body.put_u8(*tree as u8);
                body.put_slice(key);
            }
        }
    }
}

fn read_length_prefixed(body: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(body.try_get_u32_le().ok()?).ok()?;
    (length <= body.len()).then(|| body.split_to(length))
}

/// Decodes a frame body. Returns `None` if it is malformed.
pub(crate) fn read_rows(mut body: Bytes) -> Option<Changes> {
    let mut changes = Vec::new();
    while let Ok(kind) = body.try_get_u8() {
        let key = read_length_prefixed(&mut body).filter(|key| !key.is_empty())?;
        let value = match kind {
            0 => None,
            1 => Some(read_length_prefixed(&mut body)?),
            _ => return None,
        };
        changes.push((key, value));
    }
    Some(changes)
}

/// Returns the stored checksum and the unverified body of the frame at `offset`.
fn split_frame(contents: &Bytes, offset: usize) -> Option<(u32, Bytes)> {
    let mut header = contents.get(offset..)?.get(..FRAME_HEADER_BYTES)?;
    let length = usize::try_from(header.get_u32_le()).ok()?;
    let start = offset + FRAME_HEADER_BYTES;
    let end = start.checked_add(length).filter(|end| *end <= contents.len())?;
    Some((header.get_u32_le(), contents.slice(start..end)))
}

impl Position {
    /// Returns the position at which a journal's first frame starts.
    const fn start_of(journal: u64) -> Self {
        Self { journal, offset: MAGIC.len() as u64, checksum: 0 }
    }

    /// Returns the end of a frame that starts here.
    fn after(self, body: &[u8]) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.journal.to_le_bytes());
        hasher.update(&self.offset.to_le_bytes());
        hasher.update(body);
        let offset = self.offset + (FRAME_HEADER_BYTES + body.len()) as u64;
        Self { journal: self.journal, offset, checksum: hasher.finalize() }
    }
}

/// Returns the name of a journal's file.
pub(crate) fn file_name(number: u64) -> String {
    format!("journal-{number}")
}

/// Returns the numbers of the journals that exist, oldest first.
pub(crate) fn numbers(files: &dyn Files) -> Result<Vec<u64>, StoreError> {
    let number = |name: &String| name.strip_prefix("journal-")?.parse().ok();
    let mut numbers: Vec<u64> = files.list()?.iter().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Removes the journals before `first`, oldest first.
pub(crate) fn remove_before(files: &dyn Files, first: u64) -> Result<(), StoreError> {
    let mut flushed = numbers(files)?.into_iter().filter(|number| *number < first);
    flushed.try_for_each(|number| files.remove(&file_name(number)))
}

/// Overwrites the bytes from `start` to `end` with zeros.
fn write_zeros(file: &dyn DataFile, start: u64, end: u64) -> Result<(), StoreError> {
    for offset in (start..end).step_by(ZEROS.len()) {
        let rest = usize::try_from(end - offset).unwrap_or(usize::MAX);
        file.write_at(offset, ZEROS.get(..rest).unwrap_or(&ZEROS))?;
    }
    Ok(())
}

/// Proof that [`SPARE_FILE`] has only zeros, all of them synced.
#[derive(Debug)]
pub(crate) struct Spare {
    length: u64,
}

impl Spare {
    /// Turns a flushed journal into a spare of `length` bytes, or removes it if the disk is full.
    pub(crate) fn recycle(
        files: &dyn Files,
        number: u64,
        length: u64,
    ) -> Result<Option<Self>, StoreError> {
        let erase = || {
            files.rename(&file_name(number), SPARE_FILE)?;
            let file = files.open(SPARE_FILE)?;
            file.set_len(length)?;
            write_zeros(&*file, 0, length)?;
            file.sync()
        };
        match erase() {
            Ok(()) => Ok(Some(Self { length })),
            Err(StoreError::Full { .. }) => {
                files.remove(&file_name(number))?;
                files.remove(SPARE_FILE)?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// The active journal file.
#[derive(Debug)]
pub(crate) struct Journal {
    files: Arc<dyn Files>,
    file: Box<dyn DataFile>,
    sync_record: Box<dyn DataFile>,
    /// The end of the last complete frame.
    end: Position,
    /// The end of the last synced frame.
    synced: Position,
    /// The offset up to which zeros were written in advance.
    prepared: u64,
}

/// Durably creates the journal that follows `previous`, and returns it with its end.
fn create_file(
    files: &dyn Files,
    previous: Position,
    spare: Option<&Spare>,
) -> Result<(Box<dyn DataFile>, Position), StoreError> {
    let name = file_name(previous.journal + 1);
    if spare.is_some() {
        files.rename(SPARE_FILE, &name)?;
    }
    let file = files.open(&name)?;
    file.write_at(0, MAGIC)?;
    let start = Position::start_of(previous.journal + 1);
    let end = write_frame(&*file, start, &previous.offset.to_le_bytes())?;
    if spare.is_none() {
        // A crash may have interrupted an earlier attempt.
        file.set_len(end.offset)?;
    }
    file.sync()?;
    Ok((file, end))
}

/// Writes a frame at `start`, and returns its end.
fn write_frame(file: &dyn DataFile, start: Position, body: &[u8]) -> Result<Position, StoreError> {
    let length = u32::try_from(body.len()).map_err(|_| StoreError::TooLarge(body.len()))?;
    let end = start.after(body);
    let mut frame = Vec::with_capacity(FRAME_HEADER_BYTES + body.len());
    frame.put_u32_le(length);
    frame.put_u32_le(end.checksum);
    frame.put_slice(body);
    file.write_at(start.offset, &frame)?;
    Ok(end)
}

impl Journal {
    /// Creates the journal that follows the one that ends at `previous`, which must be durable.
    pub(crate) fn create(files: Arc<dyn Files>, previous: Position) -> Result<Self, StoreError> {
        let (file, end) = create_file(&*files, previous, None)?;
        files.replace(SYNCED_FILE, &encode_row(&end))?;
        let sync_record = files.open(SYNCED_FILE)?;
        Ok(Self { files, file, sync_record, end, synced: end, prepared: 0 })
    }

    /// Returns the position of the last sync.
    pub(crate) fn synced(&self) -> Position {
        self.synced
    }

    /// Appends a frame unless `body` is empty, and syncs all frames if `sync` is set.
    ///
    /// # Errors
    ///
    /// After [`StoreError::Full`], nothing was appended. After any other error, the state on disk
    /// is unknown.
    pub(crate) fn append(&mut self, body: &[u8], sync: bool) -> Result<(), StoreError> {
        if !body.is_empty() {
            match write_frame(&*self.file, self.end, body) {
                Ok(end) => self.end = end,
                Err(error) => {
                    // A closed journal must not end with a partial frame.
                    self.prepared = 0;
                    let truncated = self.file.set_len(self.end.offset);
                    truncated.map_err(StoreError::into_permanent)?;
                    return Err(error);
                }
            }
            self.prepare()?;
        }
        if sync && self.synced < self.end {
            self.file.sync()?;
            self.record_sync()?;
        }
        Ok(())
    }

    /// Writes more zeros if the frames have reached the end of the file.
    fn prepare(&mut self) -> Result<(), StoreError> {
        let end = self.end.offset;
        if end < self.prepared {
            return Ok(());
        }
        self.prepared = end + end.min(GROWTH_MAX);
        match write_zeros(&*self.file, end, self.prepared) {
            // The zeros only make syncs faster.
            Err(StoreError::Full { .. }) => Ok(()),
            result => result,
        }
    }

    /// Records that all frames are synced. The record never gets ahead of the journal, whichever
    /// version of it survives a power loss.
    fn record_sync(&mut self) -> Result<(), StoreError> {
        self.synced = self.end;
        match self.sync_record.write_at(0, &encode_row(&self.synced)) {
            Ok(()) => self.sync_record.sync_later(),
            // A copy-on-write file system needs space even to overwrite.
            Err(StoreError::Full { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Switches to the next journal. All frames must be synced.
    pub(crate) fn rotate(&mut self, spare: Option<Spare>) -> Result<(), StoreError> {
        // A closed journal has nothing but frames, so that any change to it is damage.
        self.file.set_len(self.end.offset)?;
        self.file.sync()?;
        (self.file, self.end) = create_file(&*self.files, self.end, spare.as_ref())?;
        self.prepared = spare.map_or(0, |spare| spare.length);
        self.record_sync()
    }
}

#[cfg(test)]
mod tests;
