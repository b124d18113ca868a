//! Reads the directory that the organization export script writes.

use std::{collections::BTreeMap, path::Path};

use tidegate_files::InputDir;
use tidegate_policy_analysis::export::{FILES, FOLDERS, OrganizationExport};

use crate::{BoxError, files};

/// The script that exports an organization.
pub(crate) const SCRIPT: &str = include_str!("export/export-organization.sh");

/// Returns `true` if `path` is an organization export, or an incomplete one.
pub(crate) fn is_export(path: &Path) -> bool {
    FILES.iter().any(|name| files::exists(&path.join(name)))
}

/// Reads and validates the export in `directory`.
///
/// # Errors
///
/// Fails if a file cannot be read, or if [`OrganizationExport::parse`] rejects the files.
pub fn read(directory: &Path) -> Result<OrganizationExport, BoxError> {
    if !directory.is_dir() {
        return Err(format!("`{}` is not a directory", directory.display()).into());
    }
    let input = InputDir::open(directory).map_err(files::read_error(directory))?;
    let read = |path: &Path| input.read_text(path).map_err(files::read_error(path));
    let mut texts = BTreeMap::new();
    for name in FILES.into_iter().filter(|name| files::exists(&directory.join(name))) {
        texts.insert(name.to_owned(), read(&directory.join(name))?);
    }
    for folder in FOLDERS {
        for (name, path) in files::sorted_entries(&input, &directory.join(folder))? {
            if path.extension().is_some_and(|extension| extension == "json") {
                texts.insert(format!("{folder}/{name}"), read(&path)?);
            }
        }
    }
    OrganizationExport::parse(texts).map_err(|error| invalid(directory, &error))
}

/// Adds the directory to an error about its contents.
pub(crate) fn invalid(directory: &Path, error: &dyn std::error::Error) -> BoxError {
    format!("invalid organization export `{}`: {error}", directory.display()).into()
}
