//! File access with errors that name the file.

use std::{
    io,
    path::{Path, PathBuf},
};

use tidegate_files::{Access, InputDir};

/// Returns a function that describes a failure to read `path`.
pub(crate) fn read_error(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("failed to read `{}`: {error}", path.display())
}

/// Returns a function that describes a failure to write `path`.
pub(crate) fn write_error(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("failed to write `{}`: {error}", path.display())
}

/// Reads a text file that the user named.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    tidegate_files::read_text(path).map_err(read_error(path))
}

/// Like [`read`], but reads stdin if `path` is `-`.
pub(crate) fn read_input(path: &Path) -> Result<String, String> {
    if path == Path::new("-") {
        let text = io::read_to_string(io::stdin()).map_err(read_error(path))?;
        Ok(text.trim_start_matches('\u{feff}').to_owned())
    } else {
        read(path)
    }
}

/// Reads a text file that must be inside `dir`.
pub(crate) fn read_in(dir: &Path, path: &Path) -> Result<String, String> {
    InputDir::open(dir).and_then(|input| input.read_text(path)).map_err(read_error(path))
}

/// Returns true if anything has this path, even a broken link.
pub(crate) fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Lists a directory's entries by file name, except for hidden ones. A missing directory has none.
pub(crate) fn sorted_entries(
    input: &InputDir,
    dir: &Path,
) -> Result<Vec<(String, PathBuf)>, String> {
    if !exists(dir) {
        return Ok(Vec::new());
    }
    let entries = input.entries(dir).map_err(read_error(dir))?.into_iter();
    Ok(entries.filter(|e| !e.name.starts_with('.')).map(|e| (e.name, e.path)).collect())
}

/// Creates or replaces a text file that the user named.
pub fn write(path: &Path, text: &str) -> Result<(), String> {
    tidegate_files::write(path, text.as_bytes(), Access::Shared).map_err(write_error(path))
}

/// Like [`write`], but only the owner may read the file.
pub(crate) fn write_private(path: &Path, text: &str) -> Result<(), String> {
    tidegate_files::write(path, text.as_bytes(), Access::Private).map_err(write_error(path))
}
