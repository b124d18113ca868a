//! The disk space that a node's data directory takes, apart from its audit log.

use std::{collections::BTreeMap, fs, io, os::unix::fs::MetadataExt, path::Path};

/// The start of the names of the audit log's files.
const AUDIT_LOG: &str = "trail.sqlite";
/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;

/// Allocated bytes by the first word of the entries' names, so that numbered files count together.
#[derive(Debug, Default)]
pub(super) struct DiskUse(pub(super) BTreeMap<String, u64>);

/// Returns the bytes that are allocated to a file or a tree, which the node can delete at any time.
fn allocated_bytes(path: &Path) -> io::Result<u64> {
    let measure = || -> io::Result<u64> {
        let metadata = fs::symlink_metadata(path)?;
        let mut bytes = metadata.blocks() * BLOCK_BYTES;
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                bytes += allocated_bytes(&entry?.path())?;
            }
        }
        Ok(bytes)
    };
    match measure() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        result => result,
    }
}

impl DiskUse {
    pub(super) fn measure(directory: &Path) -> io::Result<Self> {
        let mut parts = BTreeMap::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if !name.starts_with(AUDIT_LOG) {
                let word = name.split(|c: char| !c.is_alphabetic()).find(|word| !word.is_empty());
                let part = word.unwrap_or("other").to_owned();
                *parts.entry(part).or_insert(0) += allocated_bytes(&entry.path())?;
            }
        }
        Ok(Self(parts))
    }

    pub(super) fn total(&self) -> u64 {
        self.0.values().sum()
    }
}
