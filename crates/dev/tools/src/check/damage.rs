//! Damages one file of a stopped node's store.
//!
//! The audit log and `FORMAT` are left alone, because their repair needs an operator.

use std::{fs, io, os::unix::fs::FileExt as _, path::Path};

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use tidegate_cli::BoxError;
use tidegate_files::{Access, InputDir, OutputDir};

const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, Debug)]
enum Damage {
    FlipBit,
    ZeroSector,
    Truncate,
    Delete,
}

impl Damage {
    const ALL: [Self; 4] = [Self::FlipBit, Self::ZeroSector, Self::Truncate, Self::Delete];

    /// Damages a file at `offset`, and describes the damage.
    fn apply(self, directory: &Path, name: &str, offset: usize) -> io::Result<String> {
        let path = directory.join(name);
        let contents = fs::read(&path)?;
        let file = OutputDir::open(directory, Access::Private)?.update(name)?;
        match self {
            Self::FlipBit => {
                let byte = contents.get(offset).copied().unwrap_or_default();
                file.write_all_at(&[byte ^ 1], offset as u64)?;
                Ok(format!("a bit was flipped in byte {offset} of {name}"))
            }
            Self::ZeroSector => {
                let start = offset - offset % SECTOR_BYTES;
                let length = SECTOR_BYTES.min(contents.len() - start);
                file.write_all_at(&vec![0; length], start as u64)?;
                Ok(format!("the sector at byte {start} of {name} was zeroed"))
            }
            Self::Truncate => {
                file.set_len(offset as u64)?;
                Ok(format!("{name} was truncated to {offset} bytes"))
            }
            Self::Delete => {
                fs::remove_file(path)?;
                Ok(format!("{name} was deleted"))
            }
        }
    }
}

fn is_target(name: &str) -> bool {
    matches!(name, "MANIFEST" | "SYNCED" | "db" | "conf")
        || name.starts_with("journal-")
        || name.starts_with("snap.")
}

/// Damages a random file of the store in `directory`, and describes the damage.
pub(super) fn damage_store(directory: &Path, random: &mut StdRng) -> Result<String, BoxError> {
    let mut entries = InputDir::open(directory)?.entries(directory)?;
    entries.retain(|entry| is_target(&entry.name));
    let file = entries.choose(random).ok_or("the node has no store yet")?;
    // Much of sled's file and of a journal is unused space, in which damage has no effect.
    let contents = fs::read(&file.path)?;
    let start = random.random_range(0..contents.len().max(1));
    let offset = contents.iter().take(start + 1).rposition(|byte| *byte != 0).unwrap_or_default();
    let damage = Damage::ALL.choose(random).copied().unwrap_or(Damage::FlipBit);
    Ok(damage.apply(directory, &file.name, offset)?)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn changes_exactly_one_file_of_the_store() {
        let names = ["FORMAT", "trail.sqlite", "journal-1", "db"];
        let contents = [vec![7; 700], vec![0; 4_000]].concat();
        for seed in 0..32 {
            let directory = tempfile::tempdir().unwrap();
            let path = |name: &str| directory.path().join(name);
            for name in names {
                fs::write(path(name), &contents).unwrap();
            }
            let damage = damage_store(directory.path(), &mut StdRng::seed_from_u64(seed)).unwrap();
            let is_changed = |name: &&str| fs::read(path(name)).unwrap_or_default() != contents;
            let changed: Vec<_> = names.into_iter().filter(is_changed).collect();
            assert!(changed == ["journal-1"] || changed == ["db"], "{damage}: {changed:?}");
        }
    }
}
