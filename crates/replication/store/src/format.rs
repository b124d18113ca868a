//! The `FORMAT` file of a data directory.
//!
//! Opening either database writes to its files, so the format is recorded separately and checked
//! first. The file is durable before any data is written: a directory with data but no such file
//! is never from an interrupted first start.

use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path};

use tidegate_files::{Access, InputDir, OutputDir};

use crate::{
    StoreError,
    files::{Directory, Files, io_error},
    manifest::MANIFEST_FILE,
};

/// The format of version 0.1, which is also that of an empty directory and of an audit log's.
pub(crate) const FIRST_FORMAT: u32 = 3;
/// The format of a store that has a manifest. Version 0.1 would delete its journals.
const MANIFEST_FORMAT: u32 = 4;
/// The format of a store whose database may have been rewritten. Version 0.2 would not find it.
const FORMAT: u32 = 5;
/// Contains the format in decimal.
pub(crate) const FILE: &str = "FORMAT";

/// Returns true if a store's format file says that it has a manifest.
pub(crate) fn has_manifest(files: &dyn Files) -> Result<bool, StoreError> {
    Ok(matches!(read(files)?, Some(MANIFEST_FORMAT | FORMAT)))
}

/// Durably records that a store has a manifest.
pub(crate) fn record_manifest(files: &dyn Files) -> Result<(), StoreError> {
    files.replace(FILE, format!("{MANIFEST_FORMAT}\n").as_bytes())
}

/// Durably records that a store's database may have been rewritten.
pub(crate) fn record_rewrite(files: &dyn Files) -> Result<(), StoreError> {
    if read(files)? == Some(FORMAT) {
        return Ok(());
    }
    files.replace(FILE, format!("{FORMAT}\n").as_bytes())
}

/// Durably records that a directory has no store.
pub(crate) fn reset(files: &dyn Files) -> Result<(), StoreError> {
    files.replace(FILE, format!("{FIRST_FORMAT}\n").as_bytes())
}

fn read(files: &dyn Files) -> Result<Option<u32>, StoreError> {
    Ok(files.read(FILE)?.and_then(|contents| parse(&contents)))
}

fn parse(contents: &[u8]) -> Option<u32> {
    String::from_utf8_lossy(contents).trim().parse().ok()
}

/// Returns true for a file of sled, the journal or the audit log.
fn is_data(name: &str) -> bool {
    matches!(name, "db" | "conf" | "trail.sqlite")
        || name.starts_with("db-")
        || name.starts_with("journal-")
}

/// Returns true if the directory has a supported format, and false if it is missing or has no data.
fn is_initialized(directory: &Path) -> Result<bool, StoreError> {
    // List first: a concurrent first start creates the format file before its data.
    let entries = match InputDir::open(directory).and_then(|input| input.entries(directory)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(io_error(directory, &error)),
    };
    let has_data = entries.iter().any(|entry| is_data(&entry.name));
    let has_manifest = entries.iter().any(|entry| entry.name == MANIFEST_FILE);
    let (file, path) = (directory.join(FILE), directory.display().to_string());
    let found = match fs::read(&file) {
        Ok(contents) => parse(&contents),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(io_error(&file, &error));
        }
        Err(_) if has_manifest => None,
        Err(_) if has_data => return Err(StoreError::UnknownFormat { path }),
        Err(_) => return Ok(false),
    };
    match found {
        Some(FIRST_FORMAT | MANIFEST_FORMAT | FORMAT) => Ok(true),
        Some(found) if found > FORMAT => Err(StoreError::NewerFormat { path, found }),
        Some(_) if !has_manifest => Err(StoreError::UnknownFormat { path }),
        _ => Err(StoreError::Corrupt(format!(
            "`{}` is missing or invalid; if this build wrote the directory, write \
             `{MANIFEST_FORMAT}` to that file, and otherwise replace this node's disk",
            file.display()
        ))),
    }
}

/// Checks that this build can use a data directory, which need not exist. Writes nothing.
///
/// # Errors
/// The directory has data in another format, or can't be read.
pub fn check_data_directory(directory: &Path) -> Result<(), StoreError> {
    is_initialized(directory).map(drop)
}

/// Returns the user and group IDs that own the store in a data directory, or `None` if it has no
/// store in the current format. Writes nothing.
pub fn store_owner(directory: &Path) -> Result<Option<(u32, u32)>, StoreError> {
    let manifest = directory.join(MANIFEST_FILE);
    match manifest.symlink_metadata() {
        Ok(found) => Ok(Some((found.uid(), found.gid()))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(&manifest, &error)),
    }
}

/// Checks a data directory, and creates it and its format file if they are missing.
///
/// # Errors
/// Those of [`check_data_directory`], which leave the directory untouched, and I/O errors.
pub fn init_data_directory(directory: &Path) -> Result<(), StoreError> {
    if is_initialized(directory)? {
        return Ok(());
    }
    OutputDir::open(directory, Access::Private)
        .and_then(|output| output.replace(FILE, format!("{FIRST_FORMAT}\n").as_bytes()))
        .map_err(|error| io_error(directory, &error))
}

/// Checks the format of a data directory, creates it if necessary, and locks it.
pub(crate) fn open_directory(path: &Path) -> Result<Directory, StoreError> {
    init_data_directory(path)?;
    Directory::lock(path)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, os::unix::fs::PermissionsExt as _, path::PathBuf};

    use super::*;
    use crate::{SledEngine, SledOptions};

    fn open(directory: &Path) -> Result<(), StoreError> {
        SledEngine::open(directory, SledOptions::default()).map(drop)
    }

    /// Returns the mode and the contents of a directory and of each entry in it.
    fn snapshot(directory: &Path) -> BTreeMap<PathBuf, (u32, Option<Vec<u8>>)> {
        let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        let read = |path: PathBuf| {
            let state = (path.metadata().unwrap().permissions().mode(), fs::read(&path).ok());
            (path, state)
        };
        entries.chain([directory.to_owned()]).map(read).collect()
    }

    /// Returns the error for a directory with these files, and checks that nothing was changed.
    fn rejection(files: &[(&str, &str)]) -> StoreError {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        for (name, contents) in files {
            fs::write(path.join(name), contents).unwrap();
        }
        let before = snapshot(path);
        let error = open(path).unwrap_err();
        assert_eq!(check_data_directory(path), Err(error.clone()));
        assert_eq!(snapshot(path), before, "{files:?}");
        error
    }

    #[test]
    fn data_without_a_format_file_is_rejected_and_left_untouched() {
        for name in ["db", "db-1", "conf", "journal-1", "trail.sqlite"] {
            let error = rejection(&[(name, "data")]);
            assert!(matches!(error, StoreError::UnknownFormat { .. }), "{name}: {error}");
        }
    }

    #[test]
    fn another_format_is_rejected_and_left_untouched() {
        let with = |format: &str| rejection(&[("db", "data"), (FILE, format)]);
        assert!(matches!(with("2\n"), StoreError::UnknownFormat { .. }));
        let newer = with(&format!("{}\n", FORMAT + 1));
        assert!(matches!(newer, StoreError::NewerFormat { found, .. } if found == FORMAT + 1));
        assert!(matches!(with(""), StoreError::Corrupt(_)));
    }

    #[test]
    fn a_first_start_can_be_interrupted_at_every_step() {
        let format = format!("{FIRST_FORMAT}\n");
        let steps: [&[(&str, &str)]; 5] = [
            &[],
            &[("FORMAT.part", "")],
            &[("FORMAT.part", &format)],
            &[(FILE, &format)],
            &[(FILE, &format), ("db", "")],
        ];
        for files in steps {
            let directory = tempfile::tempdir().unwrap();
            for (name, contents) in files {
                fs::write(directory.path().join(name), contents).unwrap();
            }
            open(directory.path()).unwrap();
            assert_eq!(is_initialized(directory.path()), Ok(true), "{files:?}");
        }
    }

    #[test]
    fn a_missing_directory_or_unrelated_files_are_accepted() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("store");
        check_data_directory(&directory).unwrap();
        assert!(!directory.exists());
        fs::create_dir_all(directory.join("lost+found")).unwrap();
        fs::write(directory.join("bootstrap-permit"), "").unwrap();
        open(&directory).unwrap();
    }
}
