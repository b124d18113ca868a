//! A node's simulated disk: the real engine on a [`Device`], with fault injection.
//!
//! A reference engine receives the same batches. After every power loss, the real engine must
//! recover all that the reference has synced, followed by a prefix of its other batches.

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
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use tidegate_store::{
    Batch, Disk, Engine, Files, MemoryEngine, Rows, SledEngine, StoreError, Tree, UNTRUSTED_FILE,
};

use super::{
    NodeBug,
    device::{Device, DiskImage, Power, is_engine_file},
    observer::SharedObserver,
};

/// An armed power failure waits for fewer operations than this, which is enough to reach a flush.
const POWER_FAILURE_DELAY_MAX: u32 = 64;
/// A buffer size at which the engine never flushes.
const NEVER_FLUSH: usize = 1 << 30;

/// A notification from a host to the simulator, which alone can stop and start hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostAlert {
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
}

/// The damage to a disk, and how its node has responded.
#[derive(Debug, Default)]
struct Health {
    corruption: Option<Corruption>,
    /// The next power loss also damages a file.
    is_damage_armed: bool,
    /// The node may have seen damage, so it has a reason to set its store aside.
    is_damaged: bool,
    /// The names of the stores that were set aside.
    set_aside: Vec<String>,
    /// The first failed check.
    violation: Option<String>,
}

/// A node's disk. While the store is open, this is also its engine.
#[derive(Debug)]
pub(super) struct SimDisk {
    node: u64,
    device: Device,
    engine: Mutex<Option<SledEngine>>,
    /// The rows that the store must have. It can be read while the node is down.
    pub(super) reference: MemoryEngine,
    pub(super) bug: NodeBug,
    random: Mutex<ChaCha8Rng>,
    health: Mutex<Health>,
    is_hung: AtomicBool,
    /// Sees every write, if set.
    pub(super) observer: OnceLock<SharedObserver>,
}

fn open_engine(device: &Device, buffered_max: usize) -> Result<SledEngine, StoreError> {
    SledEngine::open_simulated(Arc::new(device.clone()), device, buffered_max)
}

/// Returns the rows that a node would find at its next start.
fn recover(image: DiskImage) -> Result<BTreeMap<Bytes, Bytes>, StoreError> {
    let device = Device::default();
    device.lock().restore(image);
    // Opening moves all rows to the database.
    drop(open_engine(&device, NEVER_FLUSH)?);
    Ok(device.lock().image().rows)
}

impl SimDisk {
    pub(super) fn new(node: u64, bug: NodeBug, random: ChaCha8Rng) -> Self {
        Self {
            node,
            device: Device::default(),
            engine: Mutex::default(),
            reference: MemoryEngine::default(),
            bug,
            random: Mutex::new(random),
            health: Mutex::default(),
            is_hung: AtomicBool::new(false),
            observer: OnceLock::new(),
        }
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.device.lock().is_full = is_full;
    }

    pub(super) fn set_hung(&self, is_hung: bool) {
        self.is_hung.store(is_hung, Ordering::Relaxed);
    }

    pub(super) fn set_read_only(&self, is_read_only: bool) {
        self.device.lock().is_read_only = is_read_only;
    }

    /// Arms a power failure at the next sync or soon after it.
    pub(super) fn arm_torn_write(&self) {
        let mut random = self.random.lock();
        let is_delayed = random.random();
        let delay = if is_delayed { random.random_range(0..POWER_FAILURE_DELAY_MAX) } else { 0 };
        let mut device = self.device.lock();
        if device.power == Power::On {
            device.power = Power::FailsAfter(delay);
        }
    }

    /// Disarms a power failure. Returns `true` if one was armed.
    pub(super) fn disarm_torn_write(&self) -> bool {
        let mut device = self.device.lock();
        let was_armed = matches!(device.power, Power::FailsAfter(_));
        if was_armed {
            device.power = Power::On;
        }
        was_armed
    }

    /// Returns `true` from an armed power failure until [`Self::lose_power`].
    pub(super) fn has_power_failed(&self) -> bool {
        self.device.lock().power == Power::Off
    }

    /// Arms or disarms a failure of the next sync. Returns `true` if one was armed.
    pub(super) fn arm_sync_failure(&self, fails: bool) -> bool {
        core::mem::replace(&mut self.device.lock().sync_fails, fails)
    }

    /// Corrupts the `number`th durable row. Returns `false` if there are no rows.
    pub(super) fn corrupt_row(&self, number: usize) -> bool {
        let Some((tree, key, original)) = self.reference.nth_durable(number) else { return false };
        let mut health = self.health.lock();
        health.corruption = Some(Corruption { tree, key, original });
        // A node stops healing unless an operator deletes its old stores.
        health.set_aside.clear();
        true
    }

    /// Clears the corrupt row, and makes the next power loss damage a file instead.
    ///
    /// Damage beyond the sync record is undetectable (ADR 53), so the record is synced first. If
    /// the store is closed, that is too late and no file is damaged.
    pub(super) fn arm_file_damage(&self) {
        self.device.lock().sync_file("SYNCED");
        let is_open = self.engine.lock().is_some();
        let mut health = self.health.lock();
        health.corruption = None;
        health.is_damage_armed = is_open;
    }

    /// Returns `true` until the store was set aside, or its damage has proved harmless.
    pub(super) fn is_damaged(&self) -> bool {
        let health = self.health.lock();
        health.is_damaged || health.corruption.is_some()
    }

    /// Returns `true` if a store was set aside since the last [`Self::corrupt_row`].
    pub(super) fn has_healed(&self) -> bool {
        !self.health.lock().set_aside.is_empty()
    }

    /// Fails if the store has lost synced data, or was rejected without being damaged.
    pub(super) fn verify(&self) -> Result<(), String> {
        let violation = self.health.lock().violation.clone();
        violation.map_or(Ok(()), |violation| Err(format!("n{} {violation}", self.node)))
    }

    /// Drops the engine without letting it write.
    fn close(&self) {
        let power = core::mem::replace(&mut self.device.lock().power, Power::Off);
        *self.engine.lock() = None;
        self.device.lock().power = if power == Power::Off { Power::On } else { power };
    }

    /// Simulates a power failure in which the first `kept` unsynced frames survive, and checks what
    /// can be recovered. Returns the number of lost batches.
    pub(super) fn lose_power(&self, kept: usize) -> usize {
        self.close();
        let mut random = self.random.lock();
        let mut image = self.device.lock().torn_image(kept, &mut random);
        let mut health = self.health.lock();
        if core::mem::take(&mut health.is_damage_armed) {
            image.damage(&mut random);
            health.is_damaged = true;
        }
        self.device.lock().restore(image.clone());
        let violation = match recover(image) {
            Ok(rows) => match self.reference.lost_batches(&rows) {
                Some(lost) => {
                    self.reference.restore(rows);
                    return lost;
                }
                None => Some("recovered other rows than it had synced".to_owned()),
            },
            Err(StoreError::Corrupt(_)) if health.is_damaged => None,
            Err(error) => Some(format!("cannot open its store after a power loss: {error}")),
        };
        health.violation = health.violation.take().or(violation);
        self.reference.lose_unsynced(0);
        0
    }

    /// Returns a copy of everything that was synced.
    pub(super) fn copy(&self) -> DiskImage {
        self.device.lock().image()
    }

    /// Replaces the contents with a copy.
    pub(super) fn restore(&self, copy: DiskImage) {
        self.close();
        self.device.lock().restore(copy.clone());
        self.reference.restore(recover(copy).unwrap_or_default());
    }

    fn with_engine<T>(
        &self,
        operation: impl FnOnce(&SledEngine) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.device.lock().check_power()?;
        operation(self.engine.lock().as_ref().ok_or(StoreError::Closed)?)
    }

    /// Applies corruption to a read. Rows with their own checksum get a flipped bit. For the
    /// others, the engine's checksum fails.
    fn read(&self, tree: Tree, key: &[u8], row: Bytes) -> Result<Bytes, StoreError> {
        let mut health = self.health.lock();
        let is_this_row = |c: &Corruption| c.tree == tree && c.key == key && c.original == row;
        if !health.corruption.as_ref().is_some_and(is_this_row) {
            return Ok(row);
        }
        health.is_damaged = true;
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

impl Disk for SimDisk {
    fn open(self: Arc<Self>) -> Result<Arc<dyn Engine>, StoreError> {
        self.device.lock().check_power()?;
        if self.engine.lock().is_some() {
            // An earlier attempt to start has failed after it opened the store.
            self.lose_power(usize::MAX);
        }
        // Small buffers make short runs flush. A flush also syncs, which would hide that bug.
        let buffered_max = match self.bug {
            NodeBug::SkipSync => NEVER_FLUSH,
            _ => 1 << self.random.lock().random_range(12..=17),
        };
        *self.engine.lock() = Some(open_engine(&self.device, buffered_max)?);
        if !self.device.lock().has_file(UNTRUSTED_FILE) {
            self.health.lock().is_damaged = false;
        }
        Ok(self)
    }

    fn files(&self) -> Option<&dyn Files> {
        Some(&self.device)
    }

    /// Returns undamaged rows, so that the checks can require every quarantine to survive.
    fn salvage(&self, prefixes: &[(Tree, Bytes)]) -> Result<Vec<Rows>, StoreError> {
        let rows_under = |(tree, prefix): &(Tree, Bytes)| {
            let from = Bound::Included(prefix.as_ref());
            let mut rows = self.reference.scan(*tree, from, Bound::Unbounded, usize::MAX)?;
            rows.retain(|(key, _)| key.starts_with(prefix));
            Ok(rows)
        };
        prefixes.iter().map(rows_under).collect()
    }

    fn set_aside(&self, name: &str, first_rows: &Batch) -> Result<(), StoreError> {
        self.device.lock().start_allocation()?;
        let mut files = self.copy().files;
        files.retain(|name, _| {
            !is_engine_file(name) && ![UNTRUSTED_FILE, "FORMAT"].contains(&name.as_str())
        });
        let new = Device::default();
        new.lock().restore(DiskImage { files, ..DiskImage::default() });
        let engine = open_engine(&new, NEVER_FLUSH)?;
        engine.apply(first_rows)?;
        engine.sync()?;
        let image = new.lock().image();
        self.restore(image);

        let mut health = self.health.lock();
        let is_outdated = name.ends_with("evicted") || name.ends_with("discarded");
        if !is_outdated && !health.is_damaged {
            health.violation.get_or_insert(format!("set an intact store aside as `{name}`"));
        }
        health.corruption = None;
        health.is_damaged = false;
        health.set_aside.push(name.to_owned());
        Ok(())
    }

    fn set_aside_names(&self) -> Result<Vec<String>, StoreError> {
        Ok(self.health.lock().set_aside.clone())
    }
}

impl Engine for SimDisk {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let found = self.with_engine(|engine| engine.get(tree, key))?;
        found.map(|row| self.read(tree, key, row)).transpose()
    }

    fn scan(
        &self,
        tree: Tree,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Rows, StoreError> {
        let rows = self.with_engine(|engine| engine.scan(tree, from, to, limit))?;
        let read = |(key, row): (Bytes, Bytes)| {
            let row = self.read(tree, &key, row)?;
            Ok((key, row))
        };
        rows.into_iter().map(read).collect()
    }

    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let found = self.with_engine(|engine| engine.last(tree, prefix))?;
        let Some((key, row)) = found else { return Ok(None) };
        let row = self.read(tree, &key, row)?;
        Ok(Some((key, row)))
    }

    fn apply(&self, batch: &Batch) -> Result<(), StoreError> {
        self.with_engine(|engine| {
            // The batch can reach the device even if the engine then fails.
            self.reference.apply(batch)?;
            if let Some(observer) = self.observer.get() {
                observer.lock().on_write(self.node, &self.reference, batch);
            }
            engine.apply(batch)?;
            // This stands in for the committer's thread, and gives a power loss frames to tear.
            engine.write_out()
        })
    }

    fn sync(&self) -> Result<(), StoreError> {
        if self.bug != NodeBug::SkipSync {
            self.with_engine(SledEngine::sync)?;
            self.reference.sync()?;
        }
        if let Some(observer) = self.observer.get() {
            observer.lock().on_sync(self.node, &self.reference);
        }
        Ok(())
    }

    fn is_hung(&self) -> bool {
        self.is_hung.load(Ordering::Relaxed)
    }

    fn is_nearly_full(&self) -> bool {
        self.device.lock().is_full
    }
}

#[cfg(test)]
mod tests;
