//! A node's disk: opens its store, and sets aside one that cannot be trusted.
//!
//! Setting a store aside moves several files, so it starts by writing [`PLAN_FILE`]. Every later
//! step can be repeated, and opening the store resumes them. See
//! `docs/adr/0053-trust-a-store-or-set-it-aside.md`.

use core::{fmt::Debug, ops::Bound};
use std::{fs, path::Path, sync::Arc};

use bytes::Bytes;
use prost::Message;
use tidegate_replica::Record;

use crate::{
    Batch, Committer, Engine, MemoryEngine, NodeStore, Rows, SledEngine, SledOptions, StoreError,
    Tree,
    database::{self, Database, Sled, catch_panic},
    decode_row, encode_row,
    files::{self, Directory, Files, io_error, sync_directory},
    format,
    journal::{self, SYNCED_FILE},
    keys::{self, full_key},
    manifest::{MANIFEST_FILE, Manifest},
    overlay::Layer,
    rows,
};

/// The subdirectory of a data directory that has one directory for each store that was set aside.
pub const SET_ASIDE_DIRECTORY: &str = "set-aside";
/// If this file exists, it says why the store must not be opened. It moves with the store.
pub const UNTRUSTED_FILE: &str = "UNTRUSTED";
/// Exists while a store is being set aside, and contains a [`Plan`].
const PLAN_FILE: &str = "SETTING-ASIDE";

/// The place where a node keeps its store. Every method can block on disk I/O.
pub trait Disk: Send + Sync + Debug + 'static {
    /// Verifies and opens the store, or creates an empty one.
    ///
    /// # Errors
    ///
    /// [`StoreError::Corrupt`] if the store is damaged.
    fn open(self: Arc<Self>) -> Result<Arc<dyn Engine>, StoreError>;

    /// Like [`Self::open`], and calls `visit` with every record in key order. A real disk does both
    /// in one scan, so the records must not be used unless this succeeds.
    fn open_with_records(
        self: Arc<Self>,
        visit: &mut dyn FnMut(Record),
    ) -> Result<Arc<dyn Engine>, StoreError> {
        let engine = self.open()?;
        let committer = Committer::inline(Arc::clone(&engine));
        NodeStore::open(Arc::clone(&engine), committer)?.for_each_record(visit)?;
        Ok(engine)
    }

    /// Returns the small files beside the store, or `None` if nothing outlasts the process.
    fn files(&self) -> Option<&dyn Files>;

    /// Returns the undamaged rows for each tree and key prefix. The store must be closed.
    ///
    /// # Errors
    ///
    /// Any error of the operating system, because a later attempt may read the rows behind it.
    fn salvage(&self, prefixes: &[(Tree, Bytes)]) -> Result<Vec<Rows>, StoreError>;

    /// Keeps the closed store under `name`, and replaces it with one that has only the rows that
    /// `first_rows` writes. After a crash, either all of that has happened or nothing.
    fn set_aside(&self, name: &str, first_rows: &Batch) -> Result<(), StoreError>;

    /// Returns the names of the stores that were set aside and are still there.
    fn set_aside_names(&self) -> Result<Vec<String>, StoreError>;
}

/// The store of a development cluster that keeps nothing.
impl Disk for MemoryEngine {
    fn open(self: Arc<Self>) -> Result<Arc<dyn Engine>, StoreError> {
        Ok(self)
    }

    fn files(&self) -> Option<&dyn Files> {
        None
    }

    fn salvage(&self, _: &[(Tree, Bytes)]) -> Result<Vec<Rows>, StoreError> {
        Err(StoreError::Unsafe("a store in memory cannot be set aside"))
    }

    fn set_aside(&self, _: &str, _: &Batch) -> Result<(), StoreError> {
        Err(StoreError::Unsafe("a store in memory cannot be set aside"))
    }

    fn set_aside_names(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }
}

/// The contents of [`PLAN_FILE`].
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Plan {
    /// The name of the store in [`SET_ASIDE_DIRECTORY`].
    #[prost(string, tag = "1")]
    name: String,
    /// The first rows of the new store, as the body of a journal frame.
    #[prost(bytes = "bytes", tag = "2")]
    first_rows: Bytes,
    /// True once all files have been moved. Those in the data directory are then the new store's.
    #[prost(bool, tag = "3")]
    is_moved: bool,
}

/// A node's data directory. It is locked until this and its engine are dropped.
#[derive(Debug)]
pub struct DataDirectory {
    directory: Arc<Directory>,
    options: SledOptions,
}

/// Returns true for a file that belongs to the store. The audit log's do not.
fn is_store_file(name: &str) -> bool {
    database::copy_of(name).is_some()
        || name.starts_with("journal-")
        || [MANIFEST_FILE, SYNCED_FILE, UNTRUSTED_FILE].contains(&name)
}

impl DataDirectory {
    /// Checks the format of a data directory, creates it if necessary, and locks it. Finishes
    /// setting a store aside if a crash interrupted that.
    pub fn lock(path: &Path, options: SledOptions) -> Result<Self, StoreError> {
        let disk = Self { directory: Arc::new(format::open_directory(path)?), options };
        disk.resume()?;
        Ok(disk)
    }

    /// Carries out the plan in [`PLAN_FILE`], if there is one.
    fn resume(&self) -> Result<(), StoreError> {
        let files = &*self.directory;
        let Some(contents) = files.read(PLAN_FILE)? else { return Ok(()) };
        let unreadable = || {
            let problem = "is unreadable; replace this node's disk";
            files::damaged(files, PLAN_FILE, problem)
        };
        let plan: Plan = decode_row(&contents).map_err(|_| unreadable())?;
        let mut batch = Batch::default();
        for (key, value) in journal::read_rows(plan.first_rows.clone()).ok_or_else(unreadable)? {
            let tree = key.first().copied().and_then(Tree::from_byte).ok_or_else(unreadable)?;
            batch.put(tree, key.slice(1..), value.ok_or_else(unreadable)?);
        }
        if !plan.is_moved {
            self.move_files(&plan.name)?;
            files.replace(PLAN_FILE, &encode_row(&Plan { is_moved: true, ..plan }))?;
        }
        let engine = SledEngine::open_directory(&self.directory, self.options, &mut |_, _| Ok(()))?;
        engine.apply(&batch)?;
        engine.sync()?;
        files.remove(PLAN_FILE)
    }

    fn move_files(&self, name: &str) -> Result<(), StoreError> {
        let files = &*self.directory;
        let target = format!("{SET_ASIDE_DIRECTORY}/{name}");
        // This also creates the target. The copy lets the old store be opened where it is.
        let format_copy = format!("{target}/{}", format::FILE);
        if files.read(&format_copy)?.is_none() {
            files.replace(&format_copy, &files.read(format::FILE)?.unwrap_or_default())?;
        }
        for file in files.list()?.into_iter().filter(|file| is_store_file(file)) {
            let (from, to) = (files.path(&file), files.path(&target).join(&file));
            if to.exists() {
                return Err(StoreError::Unsafe("a file that was set aside would be replaced"));
            }
            fs::rename(&from, to).map_err(|e| io_error(&from, &e))?;
        }
        sync_directory(&files.path(&target))?;
        sync_directory(&files.path)?;
        format::reset(files)
    }

    /// Adds a copy's rows in these ranges to `rows`. Each range ends at the first damage.
    fn salvage_database(
        &self,
        copy: u64,
        ranges: &[(Bound<Bytes>, Bound<Bytes>)],
        rows: &mut Layer,
    ) -> Result<(), StoreError> {
        let database = Sled::open(&self.directory, copy, self.options.cache_bytes, false)?;
        for range in ranges {
            for row in database.range(range.clone()) {
                let (key, value) = match row {
                    Err(StoreError::Corrupt(_)) => break,
                    row => row?,
                };
                // Damaged pages can form a cycle.
                if rows.insert(key, Some(value)).is_some() {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Disk for DataDirectory {
    fn open(self: Arc<Self>) -> Result<Arc<dyn Engine>, StoreError> {
        Ok(Arc::new(SledEngine::open_directory(&self.directory, self.options, &mut |_, _| Ok(()))?))
    }

    fn open_with_records(
        self: Arc<Self>,
        visit: &mut dyn FnMut(Record),
    ) -> Result<Arc<dyn Engine>, StoreError> {
        let mut decode = |key, row: &Bytes| rows::read(key, row).map(&mut *visit);
        Ok(Arc::new(SledEngine::open_directory(&self.directory, self.options, &mut decode)?))
    }

    fn files(&self) -> Option<&dyn Files> {
        Some(&*self.directory)
    }

    fn salvage(&self, prefixes: &[(Tree, Bytes)]) -> Result<Vec<Rows>, StoreError> {
        // The plan already has the rows. If the files have moved, sled would create new ones.
        if self.directory.read(PLAN_FILE)?.is_some() {
            return Ok(vec![Rows::new(); prefixes.len()]);
        }
        let range = |(tree, prefix): &(Tree, Bytes)| {
            let start = full_key(*tree, prefix);
            let end = keys::end_of_prefix(&start).map_or(Bound::Unbounded, Bound::Excluded);
            (Bound::Included(start), end)
        };
        let ranges: Vec<_> = prefixes.iter().map(range).collect();
        let mut rows = Layer::new();
        // The manifest may be what is wrong, so it decides only which copy takes precedence.
        let current = Manifest::read(&*self.directory).ok().map(|manifest| manifest.copy);
        let mut copies: Vec<u64> = database::copies(&*self.directory)?.into_iter().collect();
        copies.sort_by_key(|copy| Some(*copy) == current);
        for copy in copies {
            let mut found = Layer::new();
            let read = || self.salvage_database(copy, &ranges, &mut found);
            match catch_panic(&*self.directory, copy, read) {
                Err(error @ StoreError::Corrupt(_)) => {
                    tracing::warn!(%error, "failed to read the old database");
                }
                result => result?,
            }
            rows.append(&mut found);
        }
        rows.extend(journal::salvage(&*self.directory)?);
        let live = |(key, row): (&Bytes, &Option<Bytes>)| Some((key.slice(1..), row.clone()?));
        Ok(ranges.into_iter().map(|range| rows.range(range).filter_map(live).collect()).collect())
    }

    fn set_aside(&self, name: &str, first_rows: &Batch) -> Result<(), StoreError> {
        // An earlier attempt may have moved some of the files.
        if self.directory.read(PLAN_FILE)?.is_none() {
            if self.set_aside_names()?.iter().any(|existing| existing == name) {
                return Err(StoreError::Unsafe("a store was already set aside under this name"));
            }
            first_rows.check()?;
            let mut body = Vec::new();
            journal::write_rows(first_rows, &mut body);
            let plan = Plan { name: name.to_owned(), first_rows: body.into(), is_moved: false };
            self.directory.replace(PLAN_FILE, &encode_row(&plan))?;
        }
        self.resume()
    }

    fn set_aside_names(&self) -> Result<Vec<String>, StoreError> {
        let path = self.directory.path(SET_ASIDE_DIRECTORY);
        if path.exists() { files::list(&path) } else { Ok(Vec::new()) }
    }
}

#[cfg(test)]
mod tests;
