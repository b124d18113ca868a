//! File access with errors that name the file.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

/// Failure to write a private file.
#[derive(Debug, thiserror::Error)]
#[error("failed to write `{path}`")]
pub struct WriteFileError {
    pub path: PathBuf,
    pub source: io::Error,
}

/// Reads a text file.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|e| format!("failed to read `{}`: {e}", path.display()))
}

/// Lists a directory's entries by file name, except for hidden ones. A missing directory has none.
pub(crate) fn sorted_entries(dir: &Path) -> Result<Vec<(String, PathBuf)>, String> {
    if !dir.is_dir() {
        return Ok(Vec::new());
    }
    let read_error = |e| format!("failed to read `{}`: {e}", dir.display());
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).map_err(read_error)? {
        let path = entry.map_err(read_error)?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !name.starts_with('.') {
            all.push((name, path));
        }
    }
    all.sort();
    Ok(all)
}

/// Creates or replaces a text file.
pub fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|e| format!("failed to write `{}`: {e}", path.display()))
}

/// Writes a file that only its owner may read.
pub fn write_private(path: &Path, text: &str) -> Result<(), WriteFileError> {
    let write = || {
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        // The mode only applies to a new file, so restrict an existing one before writing to it.
        file.set_permissions(Permissions::from_mode(0o600))?;
        file.write_all(text.as_bytes())
    };
    write().map_err(|source| WriteFileError { path: path.into(), source })
}
