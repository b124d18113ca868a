//! File access for `tidegate init`. Files get mode 0600 and directories mode 0700.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use tidegate_files::{Access, OutputDir};

use crate::{
    BoxError,
    files::{exists, write_error},
};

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
        self.files.push((name.as_ref().to_owned(), text.into()));
    }

    /// Creates all of the files, or none. Fails if one exists.
    pub(super) fn write(self) -> Result<(), BoxError> {
        let mut paths = self.files.iter().map(|(name, _)| self.dir.join(name));
        if let Some(path) = paths.find(|path| exists(path)) {
            return Err(format!(
                "`{}` already exists, and init never overwrites a cluster's files: choose another \
                 directory, or see `tidegate init --help` to change an existing cluster",
                path.display()
            )
            .into());
        }
        let mut created = Vec::new();
        let output = OutputDir::open(&self.dir, Access::Private).map_err(write_error(&self.dir))?;
        for (name, text) in &self.files {
            let path = self.dir.join(name);
            let written = output.create(name).and_then(|mut file| {
                created.push(path.clone());
                file.write_all(text.as_bytes())?;
                file.sync_all()
            });
            if let Err(error) = written {
                for path in created {
                    let _removed = fs::remove_file(path);
                }
                return Err(write_error(&path)(error).into());
            }
        }
        Ok(())
    }
}

/// Replaces a file in `dir` atomically.
pub(super) fn replace(dir: &Path, name: &str, text: &str) -> Result<(), BoxError> {
    let output = OutputDir::open(dir, Access::Private).map_err(write_error(dir))?;
    Ok(output.replace(name, text.as_bytes()).map_err(write_error(&dir.join(name)))?)
}
