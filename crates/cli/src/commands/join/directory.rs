//! The directory in which `tidegate join` keeps a node's keys and settings.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

use tidegate_files::{Access, OutputDir};

use crate::{
    BoxError,
    files::{exists, read_error, read_in, write_error},
};

/// A node's directory, locked against other `join` commands.
pub(super) struct NodeDirectory {
    path: PathBuf,
    output: OutputDir,
    lock: File,
}

impl NodeDirectory {
    /// Opens the directory, and creates it if necessary.
    pub(super) fn open(path: &Path) -> Result<Self, BoxError> {
        let output = OutputDir::open(path, Access::Private).map_err(write_error(path))?;
        let lock = File::open(path).map_err(read_error(path))?;
        if lock.metadata()?.mode() & 0o002 != 0 {
            let path = path.display();
            return Err(format!("anyone can write to `{path}`; choose a private directory").into());
        }
        lock.lock().map_err(write_error(path))?;
        Ok(Self { path: path.to_owned(), output, lock })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Returns a file's text, or `None` if it does not exist.
    pub(super) fn read(&self, name: &str) -> Result<Option<String>, BoxError> {
        let path = self.path(name);
        Ok(exists(&path).then(|| read_in(&self.path, &path)).transpose()?)
    }

    /// Creates or replaces a file atomically. Only its owner can read it until it is shared.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), BoxError> {
        Ok(self.output.replace(name, text.as_bytes()).map_err(write_error(&self.path(name)))?)
    }

    /// Makes a file readable for the node, if root runs the command for another user.
    ///
    /// The file gets the directory's owner and group. The group can read it if it is not root's
    /// and can read the directory, as in the layout for systemd.
    pub(super) fn share(&self, name: &str) -> Result<(), BoxError> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let directory = self.lock.metadata()?;
        let is_for_group =
            directory.uid() == 0 && directory.gid() != 0 && directory.mode() & 0o040 != 0;
        let mode = if is_for_group { 0o640 } else { 0o600 };
        let share = |file: File| {
            fchown(&file, Some(directory.uid()), Some(directory.gid()))?;
            file.set_permissions(Permissions::from_mode(mode))
        };
        Ok(self.output.update(name).and_then(share).map_err(write_error(&self.path(name)))?)
    }

    /// Durably deletes a file.
    pub(super) fn delete(&self, name: &str) -> Result<(), BoxError> {
        let path = self.path(name);
        fs::remove_file(&path).map_err(write_error(&path))?;
        Ok(self.lock.sync_all()?)
    }
}
