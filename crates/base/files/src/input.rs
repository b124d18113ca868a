//! Reads files with size limits, and confines reads to a directory.

use std::{
    cell::Cell,
    ffi::OsStr,
    fs::{self, File, FileType},
    io::{self, ErrorKind, Read as _},
    path::{Path, PathBuf},
};

use rustix::fs::{Mode, OFlags, openat};

/// Maximum size of a text file that the user named.
const NAMED_BYTES_MAX: u64 = 256 << 20;

/// Reads a text file that the user named. It may be a link or a pipe.
pub fn read_text(path: &Path) -> io::Result<String> {
    to_text(read_at_most(File::open(path)?, NAMED_BYTES_MAX)?)
}

fn read_at_most(file: File, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.metadata()?.len() > limit
        || file.take(limit.saturating_add(1)).read_to_end(&mut bytes)? as u64 > limit
    {
        return Err(refused(&format!("the file is too large: the limit is {} MiB", limit >> 20)));
    }
    Ok(bytes)
}

/// Decodes text, without the byte order mark that some editors and shells add.
fn to_text(mut bytes: Vec<u8>) -> io::Result<String> {
    let mark = "\u{feff}".as_bytes();
    if bytes.starts_with(mark) {
        bytes.drain(..mark.len());
    }
    String::from_utf8(bytes).map_err(|_| refused("the file does not contain valid UTF-8"))
}

fn refused(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}

/// How much one [`InputDir`] reads.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The size of one file.
    pub file_bytes: u64,
    /// The size of all files that are read.
    pub total_bytes: u64,
    /// The number of entries in all directories that are listed.
    pub entries: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { file_bytes: 128 << 20, total_bytes: 1 << 30, entries: 1_000_000 }
    }
}

/// An entry of a directory.
#[derive(Debug)]
pub struct Entry {
    /// The file name, with invalid UTF-8 replaced.
    pub name: String,
    /// The directory's path, joined with the file name.
    pub path: PathBuf,
    /// The type of the entry itself, not of a link's target.
    pub file_type: FileType,
}

/// A directory of untrusted input. Nothing outside of it is read.
///
/// Methods take whole paths, such as [`Entry::path`]. They fail with [`ErrorKind::InvalidData`] if
/// a path is not permitted or a limit is exceeded.
#[derive(Debug)]
pub struct InputDir {
    /// The directory's canonical path.
    root: PathBuf,
    limits: Limits,
    bytes_read: Cell<u64>,
    entries_listed: Cell<u64>,
}

impl InputDir {
    /// Opens a directory that the user named, with the default limits. `path` may be a link.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::with_limits(path, Limits::default())
    }

    /// Like [`Self::open`], with other limits.
    pub fn with_limits(path: &Path, limits: Limits) -> io::Result<Self> {
        let root = Path::new(".").join(path).canonicalize()?;
        if !root.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        Ok(Self { root, limits, bytes_read: Cell::new(0), entries_listed: Cell::new(0) })
    }

    /// Returns true for a name such as `.git` or `.env`, where a working tree keeps credentials.
    /// The names in a Kubernetes volume, such as `..data`, are not hidden.
    pub fn is_hidden(name: &OsStr) -> bool {
        matches!(name.as_encoded_bytes(), [b'.', second, ..] if *second != b'.')
    }

    /// Returns the canonical form of `path`. Fails if that is outside of the directory, or if a
    /// link leads to a [hidden](Self::is_hidden) entry.
    pub fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        // A broken link gets the same error, which therefore does not reveal whether a file exists.
        let outside = || refused("the path or link leads outside the input directory, or nowhere");
        let resolved = path
            .canonicalize()
            .map_err(|error| if path.is_symlink() { outside() } else { error })?;
        let relative = resolved.strip_prefix(&self.root).map_err(|_| outside())?;
        if relative.iter().any(|name| Self::is_hidden(name) && path.iter().all(|own| own != name)) {
            return Err(refused("a symbolic link leads to a hidden file"));
        }
        Ok(resolved)
    }

    /// Lists a directory, sorted by name.
    pub fn entries(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(self.resolve(path)?)? {
            self.entries_listed.update(|count| count + 1);
            let limit = self.limits.entries;
            if self.entries_listed.get() > limit {
                return Err(refused(&format!("the input directory has more than {limit} entries")));
            }
            let entry = entry?;
            entries.push(Entry {
                name: entry.file_name().to_string_lossy().into_owned(),
                path: path.join(entry.file_name()),
                file_type: entry.file_type()?,
            });
        }
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(entries)
    }

    /// Reads a regular file.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let resolved = self.resolve(path)?;
        let metadata = resolved.symlink_metadata()?;
        if !metadata.is_file() {
            return Err(refused("not a regular file"));
        }
        let Limits { file_bytes, total_bytes, .. } = self.limits;
        if self.bytes_read.get() + metadata.len().min(file_bytes) > total_bytes {
            let limit = total_bytes >> 20;
            return Err(refused(&format!("the input is too large: the limit is {limit} MiB")));
        }
        // Open one component at a time, in case one has since become a link or a pipe.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut file = File::open(&self.root)?;
        for name in resolved.iter().skip(self.root.iter().count()) {
            file = openat(&file, name, flags, Mode::empty())?.into();
        }
        let bytes = read_at_most(file, file_bytes)?;
        self.bytes_read.update(|total| total + bytes.len() as u64);
        Ok(bytes)
    }

    /// Reads a regular file as text.
    pub fn read_text(&self, path: &Path) -> io::Result<String> {
        to_text(self.read(path)?)
    }
}
