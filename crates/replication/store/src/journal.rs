//! The write-ahead journal in front of sled. One append and one fsync make many batches durable.
//!
//! Syncing sled itself costs three device waits and two thread switches. Batches are therefore
//! written here first, one frame per sync, and flushed to sled in the background, after which the
//! journal is rotated. Startup replays any remaining journals.
//!
//! A file is [`MAGIC`] followed by frames. A frame is a length (`u32`), a CRC-32 of the body
//! (`u32`) and the body, all little-endian. A body is a sequence of rows: a kind byte (1 for put, 0
//! for delete), the key length (`u32`), the key and, for a put, the value length (`u32`) and the
//! value. In the last file, frames after the last sync may be torn, and reading stops at the first
//! such frame. A torn frame in any other file is corruption.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use bytes::{Buf, BufMut, Bytes};

use crate::{Batch, Op, StoreError, overlay::Layer};

const MAGIC: &[u8; 8] = b"TGJRNL01";
/// Length and checksum.
const FRAME_HEADER_BYTES: usize = 8;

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

/// Applies the rows of a frame body to `rows`. Returns `None` if the body is malformed.
fn read_rows(mut body: Bytes, rows: &mut Layer) -> Option<()> {
    while let Ok(kind) = body.try_get_u8() {
        let key = read_length_prefixed(&mut body)?;
        let value = match kind {
            0 => None,
            1 => Some(read_length_prefixed(&mut body)?),
            _ => return None,
        };
        rows.insert(key, value);
    }
    Some(())
}

/// Reads a file's frames. Returns `true` if all of them are intact.
fn read_file(mut rest: Bytes, rows: &mut Layer) -> bool {
    if rest.len() < MAGIC.len() || rest.split_to(MAGIC.len()) != MAGIC.as_slice() {
        return false;
    }
    while !rest.is_empty() {
        let (Ok(length), Ok(checksum)) = (rest.try_get_u32_le(), rest.try_get_u32_le()) else {
            return false;
        };
        let Ok(length) = usize::try_from(length) else { return false };
        if length > rest.len() {
            return false;
        }
        let body = rest.split_to(length);
        if crc32fast::hash(&body) != checksum || read_rows(body, rows).is_none() {
            return false;
        }
    }
    true
}

fn to_store_error(error: &io::Error) -> StoreError {
    if error.kind() == io::ErrorKind::StorageFull {
        StoreError::Full { available: 0, reserve: 0 }
    } else {
        StoreError::Io(error.to_string())
    }
}

fn number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix("journal-")?.parse().ok()
}

/// Returns the journal files in a directory, oldest first.
fn files(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let paths = tidegate_files::InputDir::open(dir)?.entries(dir)?.into_iter().map(|e| e.path);
    let mut files: Vec<_> = paths.filter_map(|p| Some((number(&p)?, p))).collect();
    files.sort();
    Ok(files)
}

/// Returns the rows in a directory's journals, and their paths, oldest first.
pub(crate) fn recover(dir: &Path) -> Result<(Layer, Vec<PathBuf>), StoreError> {
    let (mut rows, mut paths) = (Layer::new(), Vec::new());
    let files = files(dir).map_err(|e| to_store_error(&e))?;
    let last = files.len().saturating_sub(1);
    for (n, (_, path)) in files.into_iter().enumerate() {
        let bytes = fs::read(&path).map_err(|e| to_store_error(&e))?;
        // A killed process can leave unsynced frames, whose rows must not outlast them.
        File::open(&path).and_then(|file| file.sync_data()).map_err(|e| to_store_error(&e))?;
        let is_intact = read_file(bytes.into(), &mut rows);
        if !is_intact && n < last {
            return Err(StoreError::Corrupt(format!("{} is corrupt", path.display())));
        }
        paths.push(path);
    }
    Ok((rows, paths))
}

/// Makes a directory's entries durable.
fn sync_folder(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Removes flushed journals, oldest first, so that a crash never leaves an older one without the
/// newer ones.
pub(crate) fn remove(dir: &Path, paths: &[PathBuf]) -> Result<(), StoreError> {
    for path in paths {
        fs::remove_file(path).map_err(|e| to_store_error(&e))?;
        sync_folder(dir).map_err(|e| to_store_error(&e))?;
    }
    Ok(())
}

/// The active journal file.
#[derive(Debug)]
pub(crate) struct Journal {
    folder: PathBuf,
    number: u64,
    file: File,
    /// Length of the file up to the last complete frame.
    length: u64,
    /// Length of the file at the last sync.
    synced_length: u64,
}

impl Journal {
    /// Creates the journal with this sequence number.
    pub(crate) fn create(dir: &Path, number: u64) -> Result<Self, StoreError> {
        let path = dir.join(format!("journal-{number}"));
        let create_file = || {
            let mut file = tidegate_files::create(&path, tidegate_files::Access::Private)?;
            file.write_all(MAGIC)?;
            file.sync_all()?;
            sync_folder(dir)?;
            Ok(file)
        };
        let file = create_file().map_err(|e: io::Error| to_store_error(&e))?;
        let length = MAGIC.len() as u64;
        Ok(Self { folder: dir.into(), number, file, length, synced_length: length })
    }

    /// Appends a frame unless `body` is empty, and syncs all frames if `sync` is set.
    ///
    /// # Errors
    ///
    /// After [`StoreError::Full`], nothing was appended. After any other error, the state on disk
    /// is unknown.
    pub(crate) fn append(&mut self, body: &[u8], sync: bool) -> Result<(), StoreError> {
        if !body.is_empty() {
            self.write_frame(body)?;
        }
        if sync && self.synced_length < self.length {
            self.file.sync_data().map_err(|e| StoreError::Io(e.to_string()))?;
            self.synced_length = self.length;
        }
        Ok(())
    }

    fn write_frame(&mut self, body: &[u8]) -> Result<(), StoreError> {
        let length = u32::try_from(body.len()).map_err(|_| StoreError::TooLarge(body.len()))?;
        let mut frame = Vec::with_capacity(FRAME_HEADER_BYTES + body.len());
        frame.put_u32_le(length);
        frame.put_u32_le(crc32fast::hash(body));
        frame.put_slice(body);
        if let Err(error) = self.file.write_all(&frame) {
            // Truncate any partial frame, so that no later frame follows it.
            self.file.set_len(self.length).map_err(|e| StoreError::Io(e.to_string()))?;
            io::Seek::seek(&mut self.file, io::SeekFrom::Start(self.length))
                .map_err(|e| StoreError::Io(e.to_string()))?;
            return Err(to_store_error(&error));
        }
        self.length += frame.len() as u64;
        Ok(())
    }

    /// Switches to the next journal and returns the path of the previous one.
    pub(crate) fn rotate(&mut self) -> Result<PathBuf, StoreError> {
        let old = self.folder.join(format!("journal-{}", self.number));
        *self = Self::create(&self.folder, self.number + 1)?;
        Ok(old)
    }
}

/// Returns the sequence number that follows those in `paths`.
pub(crate) fn next_number(paths: &[PathBuf]) -> u64 {
    paths.iter().filter_map(|p| number(p)).max().map_or(1, |n| n + 1)
}

#[cfg(test)]
mod tests;
