//! The kinds of files in a data directory, and the ways to damage one.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

const SECTOR_BYTES: usize = 512;

/// A kind of file in a data directory.
pub(super) struct Kind {
    /// The file's name, without its number.
    pub(super) name: &'static str,
    /// A refusal must contain one of these.
    pub(super) blamed: &'static [&'static str],
    /// False for the files that a database writes to when it opens.
    pub(super) is_kept_unchanged: bool,
}

const fn own(name: &'static str, blamed: &'static [&'static str]) -> Kind {
    Kind { name, blamed, is_kept_unchanged: true }
}

/// sled does not say which of its files is damaged.
const fn sled(name: &'static str) -> Kind {
    Kind { name, blamed: &["db`"], is_kept_unchanged: false }
}

const fn sqlite(name: &'static str) -> Kind {
    Kind { name, blamed: &["trail.sqlite`"], is_kept_unchanged: false }
}

pub(super) const KINDS: [Kind; 13] = [
    own("FORMAT", &["FORMAT`"]),
    own("LOCK", &[]),
    // An older manifest is intact, and lists a journal that no longer exists.
    own("MANIFEST", &["MANIFEST`", "`journal-"]),
    own("SYNCED", &["SYNCED`", "`journal-"]),
    own("VOTERS", &[]),
    own("journal-", &["`journal-"]),
    sled("blobs"),
    sled("conf"),
    sled("db"),
    sled("snap."),
    sqlite("trail.sqlite"),
    sqlite("trail.sqlite-shm"),
    sqlite("trail.sqlite-wal"),
];

impl Kind {
    /// Returns the kind of a file. Fails the test if the sweep does not know it.
    pub(super) fn of(file: &str) -> &'static Self {
        let is_match = |kind: &&Self| {
            file == kind.name || (kind.name.ends_with(['-', '.']) && file.starts_with(kind.name))
        };
        KINDS.iter().find(is_match).expect(file)
    }

    pub(super) fn is_audit_log(&self) -> bool {
        self.name.starts_with("trail.")
    }
}

/// Returns the names of a directory's entries.
pub(super) fn files(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[derive(Debug)]
pub(super) enum Damage {
    FlipBit {
        offset: usize,
        bit: u8,
    },
    ZeroSector(usize),
    Truncate(usize),
    Delete,
    /// Replaces the contents with those of this older file.
    Restore(PathBuf),
}

impl Damage {
    /// Returns every kind of damage to a file. `older` are older copies of its directory.
    pub(super) fn all(
        path: &Path,
        older: &[PathBuf],
        samples: usize,
        random: &mut StdRng,
    ) -> Vec<Self> {
        let mut all = vec![Self::Delete];
        if path.is_dir() {
            assert!(files(path).is_empty(), "the sweep does not cover {:?}", files(path));
            return all;
        }
        let contents = fs::read(path).unwrap();
        // Most zeros are unused space, in which damage has no effect.
        let used: Vec<usize> = (0..contents.len()).filter(|at| contents[*at] != 0).collect();
        for offset in used.sample(random, samples).copied() {
            all.push(Self::FlipBit { offset, bit: random.random_range(0..8) });
            all.push(Self::ZeroSector(offset / SECTOR_BYTES));
            all.push(Self::Truncate(offset));
        }
        if samples > 1 {
            all.extend([Self::Truncate(0), Self::ZeroSector(0)]);
        }
        let kind = Kind::of(path.file_name().unwrap().to_str().unwrap());
        for directory in older {
            let name = files(directory).into_iter().find(|name| name.starts_with(kind.name));
            // A young store does not have every kind of file yet.
            let Some(name) = name else { continue };
            let copy = directory.join(name);
            if fs::read(&copy).unwrap() != contents {
                all.push(Self::Restore(copy));
            }
        }
        all
    }

    pub(super) fn apply(&self, path: &Path) {
        let mut contents = if path.is_dir() { Vec::new() } else { fs::read(path).unwrap() };
        match self {
            Self::FlipBit { offset, bit } => contents[*offset] ^= 1 << bit,
            Self::ZeroSector(sector) => {
                if let Some(sector) = contents.chunks_mut(SECTOR_BYTES).nth(*sector) {
                    sector.fill(0);
                }
            }
            Self::Truncate(length) => contents.truncate(*length),
            Self::Restore(older) => contents = fs::read(older).unwrap(),
            Self::Delete if path.is_dir() => return fs::remove_dir(path).unwrap(),
            Self::Delete => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, contents).unwrap();
    }
}
