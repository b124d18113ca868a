//! Decides whether a directory may hold a development cluster, and writes the cluster's files.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use tidegate_files::{Access, Entry, InputDir, OutputDir};

const GITIGNORE_FILE: &str = ".gitignore";
const GITIGNORE: &str = "# Created by `tidegate dev`. This directory contains private keys.\n*\n";

/// A data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataDirError {
    #[error("failed to access `{path}`")]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "`{dir}` is not empty and contains no cluster (found `{name}`): choose a new or empty \
         directory with --data"
    )]
    NotEmpty { dir: PathBuf, name: String },
    #[error("`{0}` is a symbolic link or a special file: remove it from the cluster's directory")]
    NotRegular(PathBuf),
}

/// Returns a function that adds `path` to an I/O error.
pub(super) fn io_error(path: &Path) -> impl Fn(io::Error) -> DataDirError {
    |source| DataDirError::Io { path: path.to_owned(), source }
}

/// Reads one of the cluster's files.
pub(super) fn read(dir: &Path, name: &str) -> Result<String, DataDirError> {
    let path = dir.join(name);
    InputDir::open(dir).and_then(|input| input.read_text(&path)).map_err(io_error(&path))
}

/// Writes one of the cluster's files. `dir` must contain a cluster, or have a [`Claim`].
pub(super) fn write(dir: &Path, name: &str, text: &str) -> Result<(), DataDirError> {
    let output = OutputDir::open(dir, Access::Private).map_err(io_error(dir))?;
    output.replace(name, text.as_bytes()).map_err(io_error(&dir.join(name)))
}

/// Keeps the directory out of Git, unless it has its own rules.
pub(super) fn ignore_in_git(dir: &Path) -> Result<(), DataDirError> {
    if dir.join(GITIGNORE_FILE).exists() { Ok(()) } else { write(dir, GITIGNORE_FILE, GITIGNORE) }
}

/// Fails if `dir` contains a link, a pipe or a device at any depth. The nodes' storage engines open
/// their own files, and would follow links.
pub(super) fn reject_links(dir: &Path) -> Result<(), DataDirError> {
    let input = InputDir::open(dir).map_err(io_error(dir))?;
    let mut pending = vec![dir.to_owned()];
    while let Some(dir) = pending.pop() {
        let entries = match input.entries(&dir) {
            // A running node may delete a directory, and only root can list `lost+found`.
            Err(e) if e.kind() == ErrorKind::NotFound || dir.ends_with("lost+found") => continue,
            entries => entries.map_err(io_error(&dir))?,
        };
        for Entry { path, file_type, .. } in entries {
            if file_type.is_dir() {
                pending.push(path);
            } else if !file_type.is_file() && !file_type.is_socket() {
                return Err(DataDirError::NotRegular(path));
            }
        }
    }
    Ok(())
}

/// The exclusive right to create a cluster in a directory.
///
/// A marker file lets the next start take over after an interruption. Its name contains the
/// directory's inode number, so that a marker from a repository or an archive has no effect.
pub(super) struct Claim {
    marker: PathBuf,
    _lock: File,
}

impl Claim {
    /// Claims a directory that is missing, empty or left by an interrupted first start.
    pub(super) fn new(dir: &Path) -> Result<Self, DataDirError> {
        let error = &io_error(dir);
        let output = OutputDir::open(dir, Access::Private).map_err(error)?;
        let lock = File::open(dir).map_err(error)?;
        // Some network file systems cannot lock a directory.
        let _locked = lock.lock();
        let marker = format!(".incomplete-{}", lock.metadata().map_err(error)?.ino());
        let entries = InputDir::open(dir).and_then(|input| input.entries(dir)).map_err(error)?;
        // A new volume has `lost+found`, and `rm -r data/*` leaves the hidden file.
        let is_harmless = |name: &str| {
            matches!(name, "lost+found" | ".gitkeep" | ".keep")
                || name == GITIGNORE_FILE && read(dir, name).is_ok_and(|text| text == GITIGNORE)
        };
        if entries.iter().all(|entry| entry.name != marker) {
            if let Some(entry) = entries.into_iter().find(|entry| !is_harmless(&entry.name)) {
                return Err(DataDirError::NotEmpty { dir: dir.to_owned(), name: entry.name });
            }
            output.create(&marker).map_err(error)?;
        }
        reject_links(dir)?;
        ignore_in_git(dir)?;
        Ok(Self { marker: dir.join(marker), _lock: lock })
    }

    /// Records that all of the cluster's files have been written.
    pub(super) fn finish(self) -> Result<(), DataDirError> {
        fs::remove_file(&self.marker).map_err(io_error(&self.marker))
    }
}
