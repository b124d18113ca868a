//! A simulated disk with fault injection. Only synced data survives a crash.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_store::{Batch, Engine, MemoryEngine, Rows, StoreError, Tree};

use super::{NodeBug, observer::SharedObserver};

/// A notification from a host to the simulator, which alone can stop and start hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostAlert {
    /// Power failed during a write.
    TornWrite,
    /// The node failed to start or terminated itself.
    Terminated,
    /// The node started with a disk or key that it should have rejected.
    BadStart,
}

/// Pending alerts, each with its node ID.
pub(super) type Alerts = Arc<Mutex<Vec<(u64, HostAlert)>>>;

/// A corrupted row. Overwriting the row clears the corruption.
#[derive(Clone, Debug)]
struct Corruption {
    tree: Tree,
    key: Bytes,
    original: Bytes,
    found: bool,
}

/// A copy of a disk's rows.
pub(crate) type DiskImage = BTreeMap<Bytes, Bytes>;

/// The active faults of a disk.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each bool is an independent fault")]
struct DiskFaults {
    /// Syncs fail for lack of space.
    full: bool,
    /// Power fails during the next sync.
    tears_next_sync: bool,
    powered_off: bool,
    /// The next sync fails and loses its data.
    sync_fails: bool,
    /// Every write fails.
    read_only: bool,
    corruption: Option<Corruption>,
}

/// An in-memory storage engine with injectable faults.
#[derive(Debug)]
pub(super) struct SimDisk {
    node: u64,
    rows: MemoryEngine,
    pub(super) bug: NodeBug,
    alerts: Alerts,
    /// Lets the common, fault-free path skip the lock.
    has_faults: AtomicBool,
    faults: Mutex<DiskFaults>,
    /// Sees every write, if set.
    pub(super) observer: OnceLock<SharedObserver>,
}

impl SimDisk {
    pub(super) fn new(node: u64, bug: NodeBug, alerts: Alerts) -> Self {
        let (rows, faults) = (MemoryEngine::default(), Mutex::default());
        Self {
            node,
            rows,
            bug,
            alerts,
            has_faults: AtomicBool::new(false),
            faults,
            observer: OnceLock::new(),
        }
    }

    fn set(&self, change: impl FnOnce(&mut DiskFaults)) {
        let mut faults = self.faults.lock();
        change(&mut faults);
        let DiskFaults { full, tears_next_sync, powered_off, sync_fails, read_only, corruption } =
            &*faults;
        let has_faults = *full
            || *tears_next_sync
            || *powered_off
            || *sync_fails
            || *read_only
            || corruption.is_some();
        self.has_faults.store(has_faults, Ordering::Relaxed);
    }

    fn is_faulty(&self) -> bool {
        self.has_faults.load(Ordering::Relaxed)
    }

    pub(super) fn set_full(&self, full: bool) {
        self.set(|i| i.full = full);
    }

    pub(super) fn set_read_only(&self, read_only: bool) {
        self.set(|i| i.read_only = read_only);
    }

    /// Arms or disarms a power failure at the next sync. Returns `true` if one was armed.
    pub(super) fn arm_torn_write(&self, tears_next_sync: bool) -> bool {
        let mut was_armed = false;
        self.set(|i| was_armed = core::mem::replace(&mut i.tears_next_sync, tears_next_sync));
        was_armed
    }

    /// Arms or disarms a failure of the next sync. Returns `true` if one was armed.
    pub(super) fn arm_sync_failure(&self, fails: bool) -> bool {
        let mut was_armed = false;
        self.set(|i| was_armed = core::mem::replace(&mut i.sync_fails, fails));
        was_armed
    }

    /// Corrupts the `number`th durable row. Returns `false` if there are no rows.
    pub(super) fn corrupt_row(&self, number: usize) -> bool {
        let row = self.rows.nth_durable(number);
        let exists = row.is_some();
        self.set(|i| {
            i.corruption =
                row.map(|(tree, key, original)| Corruption { tree, key, original, found: false });
        });
        exists
    }

    pub(super) fn corruption_was_read(&self) -> bool {
        self.faults.lock().corruption.as_ref().is_some_and(|corruption| corruption.found)
    }

    pub(super) fn clear_corruption(&self) {
        self.set(|i| i.corruption = None);
    }

    /// Simulates a power failure in which the first `kept` unsynced batches survive.
    pub(super) fn lose_unsynced(&self, kept: usize) {
        self.rows.lose_unsynced(kept);
        self.set(|i| i.powered_off = false);
    }

    /// Returns the number of unsynced batches.
    pub(super) fn unsynced(&self) -> usize {
        self.rows.unsynced()
    }

    /// Returns a copy of the durable rows.
    pub(super) fn copy(&self) -> DiskImage {
        self.rows.snapshot()
    }

    /// Replaces the contents with a copy.
    pub(super) fn restore(&self, copy: DiskImage) {
        self.rows.restore(copy);
    }

    fn check(&self) -> Result<(), StoreError> {
        if self.is_faulty() && self.faults.lock().powered_off {
            return Err(StoreError::Io("the disk is powered off".to_owned()));
        }
        Ok(())
    }

    /// Applies corruption to a read. Rows with their own checksum get a flipped bit. For the
    /// others, the engine's checksum fails.
    fn read(&self, tree: Tree, key: &[u8], row: Bytes) -> Result<Bytes, StoreError> {
        if !self.is_faulty() {
            return Ok(row);
        }
        let mut faults = self.faults.lock();
        let Some(corruption) = faults
            .corruption
            .as_mut()
            .filter(|r| r.tree == tree && r.key == key && r.original == row)
        else {
            return Ok(row);
        };
        corruption.found = true;
        if !matches!(tree, Tree::Record | Tree::Log) || row.is_empty() {
            return Err(StoreError::Corrupt(format!("checksum mismatch in {tree:?}")));
        }
        let mut bytes = row.to_vec();
        let middle = bytes.len() / 2;
        if let Some(byte) = bytes.get_mut(middle) {
            *byte ^= 0x10;
        }
        Ok(bytes.into())
    }
}

impl Engine for SimDisk {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.check()?;
        self.rows.get(tree, key)?.map(|row| self.read(tree, key, row)).transpose()
    }

    fn scan(
        &self,
        tree: Tree,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Rows, StoreError> {
        self.check()?;
        let rows = self.rows.scan(tree, from, to, limit)?;
        if !self.is_faulty() {
            return Ok(rows);
        }
        let read = |(key, row): (Bytes, Bytes)| {
            let row = self.read(tree, &key, row)?;
            Ok((key, row))
        };
        rows.into_iter().map(read).collect()
    }

    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        self.check()?;
        let Some((key, row)) = self.rows.last(tree, prefix)? else { return Ok(None) };
        let row = self.read(tree, &key, row)?;
        Ok(Some((key, row)))
    }

    fn apply(&self, batch: &Batch) -> Result<(), StoreError> {
        self.check()?;
        if self.is_faulty() && self.faults.lock().read_only {
            return Err(StoreError::Io("read-only file system".to_owned()));
        }
        self.rows.apply(batch)?;
        if let Some(observer) = self.observer.get() {
            observer.lock().on_write(self.node, &self.rows, batch);
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.check()?;
        if self.is_faulty() {
            let mut faults = self.faults.lock();
            if faults.full {
                return Err(StoreError::Full { available: 0, reserve: 0 });
            }
            if core::mem::take(&mut faults.tears_next_sync) {
                faults.powered_off = true;
                self.alerts.lock().push((self.node, HostAlert::TornWrite));
                return Err(StoreError::Io("power failure during sync".to_owned()));
            }
            if core::mem::take(&mut faults.sync_fails) {
                // Like the kernel, mark the pages clean so that the next sync succeeds.
                self.rows.forget_unsynced();
                return Err(StoreError::Io("sync failed".to_owned()));
            }
        }
        if let Some(observer) = self.observer.get() {
            observer.lock().on_sync(self.node, &self.rows);
        }
        if self.bug == NodeBug::SkipSync { Ok(()) } else { self.rows.sync() }
    }

    fn is_nearly_full(&self) -> bool {
        self.is_faulty() && self.faults.lock().full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_with_rows() -> SimDisk {
        let disk = SimDisk::new(1, NodeBug::None, Alerts::default());
        let mut batch = Batch::default();
        batch.put(Tree::Record, &b"k"[..], &b"value"[..]);
        batch.put(Tree::Clock, &b"o"[..], &b"12345678"[..]);
        disk.apply(&batch).unwrap();
        disk
    }

    #[test]
    fn failed_sync_loses_data_despite_later_success() {
        let disk = disk_with_rows();
        disk.arm_sync_failure(true);
        assert!(matches!(disk.sync(), Err(StoreError::Io(_))));
        disk.sync().unwrap();
        assert!(disk.get(Tree::Record, b"k").unwrap().is_some());
        disk.lose_unsynced(usize::MAX);
        assert_eq!(disk.get(Tree::Record, b"k").unwrap(), None);
    }

    #[test]
    fn torn_write_fails_reads_until_restart() {
        let disk = disk_with_rows();
        assert!(!disk.arm_torn_write(true));
        assert!(disk.sync().is_err());
        assert_eq!(*disk.alerts.lock(), [(1, HostAlert::TornWrite)]);
        assert!(disk.get(Tree::Record, b"k").is_err());
        disk.lose_unsynced(1);
        assert!(disk.get(Tree::Record, b"k").unwrap().is_some());
    }

    #[test]
    fn corrupt_row_stays_corrupt_until_overwritten() {
        let disk = disk_with_rows();
        disk.sync().unwrap();
        assert!(disk.corrupt_row(0));
        assert!(!disk.corruption_was_read());
        assert_ne!(disk.get(Tree::Record, b"k").unwrap().unwrap(), &b"value"[..]);
        assert!(disk.corruption_was_read());
        assert!(disk.corrupt_row(1));
        let all = disk.scan(Tree::Clock, Bound::Unbounded, Bound::Unbounded, 9);
        assert!(matches!(all, Err(StoreError::Corrupt(_))));
        let mut batch = Batch::default();
        batch.put(Tree::Clock, &b"o"[..], &b"12345679"[..]);
        disk.apply(&batch).unwrap();
        assert_eq!(disk.get(Tree::Clock, b"o").unwrap().unwrap(), &b"12345679"[..]);
    }
}
