//! Whether a node trusts its store, and how it replaces one that it does not trust.
//!
//! An untrusted store is never loaded. Until [`Trust::set_aside`] replaces it, the node runs on an
//! empty store in memory, so it has nothing to vote, decide or supply data with. See
//! `docs/adr/0053-trust-a-store-or-set-it-aside.md`.

mod salvage;
pub mod stale_peers;
pub mod voters_file;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_base::UnixMillis;
use tidegate_net::platform::Platform;
use tidegate_replica::NodeId;
use tidegate_service::NotServing;
use tidegate_store::{Batch, Disk, NodeStore, StoreError, Tree, UNTRUSTED_FILE};

pub use self::salvage::{Salvaged, delete_salvaged, read_salvaged};
pub(crate) use self::salvage::{has_salvaged_records, is_taking_over};

/// The key of a row which says that the store has replaced another one.
const REPLACEMENT_KEY: &str = "wiped";
/// The key of the row with which version 0.1 marked a store that must be replaced.
const LEGACY_MARK_KEY: &str = "void";

/// The reason why a store is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A file or a row failed a check.
    Damaged,
    /// A majority of a Raft group's voters agree on another state.
    Outvoted,
    /// The node was evicted, so its state is too old to merge.
    Evicted,
    /// The store has entries that a recovery discarded.
    Discarded,
    /// A restore into the store was interrupted.
    IncompleteRestore,
}

impl Cause {
    const ALL: [Self; 5] =
        [Self::Damaged, Self::Outvoted, Self::Evicted, Self::Discarded, Self::IncompleteRestore];

    /// Returns the word that is used in file names and in [`UNTRUSTED_FILE`].
    pub fn name(self) -> &'static str {
        match self {
            Self::Damaged => "damaged",
            Self::Outvoted => "outvoted",
            Self::Evicted => "evicted",
            Self::Discarded => "discarded",
            Self::IncompleteRestore => "incomplete",
        }
    }

    /// Returns true if the disk is to blame. The store may then have the only copy of a write, so
    /// it stays in place until the other voters confirm that they do not need it.
    pub fn is_disk_fault(self) -> bool {
        matches!(self, Self::Damaged | Self::Outvoted)
    }
}

/// The evidence against a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Untrusted {
    /// The kind of evidence.
    pub cause: Cause,
    /// A clause for the operator that names the file or the Raft group. It contains no secrets.
    pub detail: String,
}

impl Untrusted {
    /// Creates the evidence.
    pub fn new(cause: Cause, detail: impl Into<String>) -> Self {
        Self { cause, detail: detail.into() }
    }

    /// Parses [`UNTRUSTED_FILE`]. A file that is itself damaged still rejects the store.
    fn parse(contents: &[u8]) -> Self {
        let text = String::from_utf8_lossy(contents);
        let parsed = text.trim_end().split_once(": ").and_then(|(name, detail)| {
            let cause = Cause::ALL.into_iter().find(|cause| cause.name() == name)?;
            Some(Self::new(cause, detail))
        });
        parsed.unwrap_or_else(|| Self::new(Cause::Damaged, format!("`{UNTRUSTED_FILE}` exists")))
    }

    /// Returns the mark beside a store, if there is one.
    pub fn read_mark(disk: &dyn Disk) -> Result<Option<Self>, StoreError> {
        let Some(files) = disk.files() else { return Ok(None) };
        Ok(files.read(UNTRUSTED_FILE)?.map(|contents| Self::parse(&contents)))
    }

    /// Durably marks a store, so that no later start loads it.
    pub fn write_mark(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        let contents = format!("{}: {}\n", self.cause.name(), self.detail);
        disk.files().map_or(Ok(()), |files| files.replace(UNTRUSTED_FILE, contents.as_bytes()))
    }

    /// Durably removes a store's mark.
    pub fn delete_mark(disk: &dyn Disk) -> Result<(), StoreError> {
        disk.files().map_or(Ok(()), |files| files.remove(UNTRUSTED_FILE))
    }

    /// Returns the mark that version 0.1 left in a store, if there is one.
    pub fn read_legacy_mark(store: &NodeStore) -> Result<Option<Self>, StoreError> {
        let mark = store.metadata(LEGACY_MARK_KEY)?;
        Ok(mark.map(|_| Self::new(Cause::Evicted, "version 0.1 marked it for a resync")))
    }

    /// Returns the name under which the store is set aside at `now`.
    pub fn set_aside_name(&self, now: UnixMillis) -> String {
        format!("{}-{}", now.to_string().replace(':', "-"), self.cause.name())
    }
}

/// Returns the first rows of a store that replaces another one.
pub(crate) fn replacement_rows() -> Batch {
    Batch::of(Tree::Store, REPLACEMENT_KEY, Bytes::new())
}

/// Returns true if the store has replaced another one, so its node already belongs to a cluster.
pub(crate) fn is_replacement(store: &NodeStore) -> Result<bool, StoreError> {
    Ok(store.metadata(REPLACEMENT_KEY)?.is_some())
}

/// Runs disk I/O without blocking the runtime, on a platform that has threads.
pub async fn run_blocking<T: Send + 'static>(
    platform: &dyn Platform,
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    if !platform.has_threads() {
        return work();
    }
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| StoreError::Io(error.to_string()))?
}

/// A node's disk, and the verdict on the store that it holds.
#[derive(Debug)]
pub struct Trust {
    node: NodeId,
    disk: Arc<dyn Disk>,
    untrusted: Option<Untrusted>,
    /// The reason why an untrusted store cannot be set aside yet.
    obstacle: Mutex<String>,
    is_healing: AtomicBool,
}

impl Trust {
    pub(crate) fn new(node: NodeId, disk: Arc<dyn Disk>, untrusted: Option<Untrusted>) -> Self {
        let obstacle = Mutex::new("asking the other voters whether they have a quorum".to_owned());
        Self { node, disk, untrusted, obstacle, is_healing: AtomicBool::new(false) }
    }

    /// Returns the disk.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the evidence against the store, if the node runs without it.
    pub fn untrusted(&self) -> Option<&Untrusted> {
        self.untrusted.as_ref()
    }

    /// Records why the store cannot be set aside yet. Returns true if that has changed.
    pub fn set_obstacle(&self, obstacle: &str) -> bool {
        core::mem::replace(&mut *self.obstacle.lock(), obstacle.to_owned()) != obstacle
    }

    /// Returns true from when this node is about to set its store aside until it votes again.
    pub fn is_healing(&self) -> bool {
        self.is_healing.load(Ordering::SeqCst)
    }

    /// Changes [`Self::is_healing`].
    pub fn set_healing(&self, is_healing: bool) {
        self.is_healing.store(is_healing, Ordering::SeqCst);
    }

    /// Returns the error message for clients of a node that runs without its store. Anyone can read
    /// it, so files are named without the data directory, `data`.
    pub(crate) fn describe(&self, data: &Path) -> Option<String> {
        let detail = &self.untrusted()?.detail;
        let detail = detail.replace(&format!("`{}", data.join("").display()), "`");
        let cause = NotServing::UntrustedStore;
        Some(format!("{} {cause}: {detail}; {}", self.node, self.obstacle.lock()))
    }

    /// Returns the number of stores that were set aside because of this disk, and are still there.
    pub fn count_disk_faults(&self) -> Result<usize, StoreError> {
        let is_disk_fault = |name: &&String| {
            Cause::ALL.iter().any(|cause| cause.is_disk_fault() && name.ends_with(cause.name()))
        };
        Ok(self.disk.set_aside_names()?.iter().filter(is_disk_fault).count())
    }

    /// Moves the untrusted store away, and creates one that has only the quarantines, session
    /// revocations and audit events that could be read. Blocks on disk I/O.
    pub fn set_aside(&self, now: UnixMillis) -> Result<(), StoreError> {
        let untrusted = self.untrusted().ok_or(StoreError::Unsafe("the store is trusted"))?;
        let name = untrusted.set_aside_name(now);
        let mut rows = replacement_rows();
        salvage::copy_rows(&*self.disk, self.node, untrusted, &name, &mut rows)?;
        self.disk.set_aside(&name, &rows)?;
        tracing::warn!(
            directory = %format_args!("{}/{name}", tidegate_store::SET_ASIDE_DIRECTORY),
            "set the old store aside; delete it when it is no longer needed"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests;
