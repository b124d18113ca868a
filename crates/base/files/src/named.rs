//! Writes single files in directories that the user named. No function writes to a file through a
//! link in a path's last component.

use std::{
    fs::{self, File, Metadata},
    io::{self, Write as _},
    os::{
        fd::AsFd as _,
        unix::fs::{FileTypeExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
};

use rustix::fs::{CWD, OFlags};
use tempfile::NamedTempFile;

use crate::output::{APPEND, Access, EXCLUSIVE, open, open_regular};

/// Creates a file. Fails if anything has its name, even a broken link.
pub fn create(path: &Path, access: Access) -> io::Result<File> {
    open(CWD, path, EXCLUSIVE, access)
}

/// Creates or replaces an output that the user named.
///
/// A symbolic or hard link is replaced by a new file, so its target is unchanged. Streams such as
/// `/dev/stdout` and `/dev/null` are written to.
pub fn write(path: &Path, contents: &[u8], access: Access) -> io::Result<()> {
    if let Some(descriptor) = open_descriptor(path) {
        return descriptor?.write_all(contents);
    }
    let Ok(found) = path.symlink_metadata() else {
        return create(path, access)?.write_all(contents);
    };
    // Anyone can open `/dev/null`, but nobody can read what was written to it.
    let is_null = path == Path::new("/dev/null") && found.file_type().is_char_device();
    let is_exposed = access == Access::Private
        && !is_null
        && (found.mode() & 0o077 != 0 || found.uid() != rustix::process::geteuid().as_raw());
    let mut file = if found.is_symlink() || found.is_file() && (found.nlink() > 1 || is_exposed) {
        fs::remove_file(path)?;
        create(path, access)?
    } else if is_stream(&found) && !is_exposed {
        open(CWD, path, OFlags::WRONLY, access)?
    } else {
        // Keep the file itself, which may be mounted into a container.
        let file = open_regular(CWD, path, OFlags::WRONLY, access)?;
        file.set_len(0)?;
        file
    };
    file.write_all(contents)
}

/// Opens or creates a private log for appending. It may be a link to a stream, as is common in
/// container images, but not to a file.
pub fn open_log(path: &Path) -> io::Result<File> {
    let descriptor = open_descriptor(path).or_else(|| open_descriptor(&path.read_link().ok()?));
    if let Some(descriptor) = descriptor {
        return descriptor;
    }
    if path.metadata().is_ok_and(|found| is_stream(&found)) {
        let stream = File::options().append(true).open(path)?;
        if is_stream(&stream.metadata()?) {
            return Ok(stream);
        }
    }
    open_regular(CWD, path, APPEND, Access::Private)
}

/// Opens or creates a private lock file for reading and writing. Does not lock it.
pub fn open_lock(path: &Path) -> io::Result<File> {
    open_regular(CWD, path, OFlags::RDWR | OFlags::CREATE, Access::Private)
}

fn is_stream(metadata: &Metadata) -> bool {
    metadata.file_type().is_char_device() || metadata.file_type().is_fifo()
}

/// Opens `path` if it is one of the system's links to this process's file descriptors.
fn open_descriptor(path: &Path) -> Option<io::Result<File>> {
    Some(match path.to_str()?.rsplit_once('/')? {
        ("/dev", "stdout") => io::stdout().as_fd().try_clone_to_owned().map(File::from),
        ("/dev", "stderr") => io::stderr().as_fd().try_clone_to_owned().map(File::from),
        ("/dev/fd" | "/proc/self/fd", _) => File::options().append(true).open(path),
        _ => return None,
    })
}

/// A private temporary file that atomically takes the place of another. Dropping it deletes it.
#[derive(Debug)]
pub struct Replacement {
    temporary: NamedTempFile,
    path: PathBuf,
}

impl Replacement {
    /// Creates the temporary file next to `path`.
    pub fn new(path: &Path) -> io::Result<Self> {
        let temporary = NamedTempFile::new_in(path.parent().unwrap_or(path))?;
        Ok(Self { temporary, path: path.to_owned() })
    }

    /// Returns the temporary file, for example to set its owner.
    pub fn file(&self) -> &File {
        self.temporary.as_file()
    }

    /// Writes and syncs `contents`, and moves the file into place.
    pub fn commit(self, contents: &[u8]) -> io::Result<()> {
        self.file().write_all(contents)?;
        self.file().sync_all()?;
        self.temporary.persist(self.path)?;
        Ok(())
    }
}
