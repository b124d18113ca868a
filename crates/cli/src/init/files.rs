//! File access for `tidegate init`. Files get mode 0600 and directories mode 0700.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use crate::BoxError;

/// Files to create together.
pub(super) struct NewFiles {
    dir: PathBuf,
    files: Vec<(PathBuf, String)>,
}

impl NewFiles {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), files: Vec::new() }
    }

    pub(super) fn add(&mut self, name: impl AsRef<Path>, text: impl Into<String>) {
        self.files.push((self.dir.join(name), text.into()));
    }

    /// Creates all of the files, or none. Fails if one exists.
    pub(super) fn write(self) -> Result<(), BoxError> {
        if let Some((path, _)) = self.files.iter().find(|(p, _)| p.symlink_metadata().is_ok()) {
            return Err(format!(
                "`{}` already exists, and init never overwrites a cluster's files: choose another \
                 directory, or see `tidegate init --help` to change an existing cluster",
                path.display()
            )
            .into());
        }
        let mut created = Vec::new();
        for (path, text) in &self.files {
            let written = create(path).and_then(|mut file| {
                created.push(path);
                file.write_all(text.as_bytes())?;
                file.sync_all()
            });
            if let Err(error) = written {
                for path in created {
                    let _removed = fs::remove_file(path);
                }
                return Err(format!("failed to write `{}`: {error}", path.display()).into());
            }
        }
        Ok(())
    }
}

fn create(path: &Path) -> io::Result<File> {
    if let Some(parent) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Replaces a file atomically.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), BoxError> {
    let write = || -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    };
    Ok(write().map_err(|e| format!("failed to write `{}`: {e}", path.display()))?)
}
