//! The storage engine trait.

use core::ops::Bound;

use bytes::Bytes;

use crate::{StoreError, Tree};

/// Maximum size of a row's value, in bytes. sled writes larger ones to separate files that a sync
/// would not cover.
pub const ROW_MAX: usize = 60 << 10;

/// A change to one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Writes a row.
    Put {
        tree: Tree,
        key: Bytes,
        /// At most [`ROW_MAX`] bytes.
        value: Bytes,
    },
    /// Deletes a row if it exists.
    Delete { tree: Tree, key: Bytes },
}

/// A list of changes that are applied in order and atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch(pub(crate) Vec<Op>);

impl Batch {
    /// Creates a batch that writes one row.
    pub fn of(tree: Tree, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self(vec![Op::Put { tree, key: key.into(), value: value.into() }])
    }

    /// Adds a write.
    pub fn put(&mut self, tree: Tree, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.0.push(Op::Put { tree, key: key.into(), value: value.into() });
    }

    /// Adds a delete.
    pub fn delete(&mut self, tree: Tree, key: impl Into<Bytes>) {
        self.0.push(Op::Delete { tree, key: key.into() });
    }

    /// Appends the changes of another batch.
    pub fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Returns the changes.
    pub fn ops(&self) -> &[Op] {
        &self.0
    }

    /// Returns `true` if the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Rejects rows that are too large.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        let too_large = self.0.iter().find_map(|op| match op {
            Op::Put { value, .. } if value.len() > ROW_MAX => Some(value.len()),
            _ => None,
        });
        too_large.map_or(Ok(()), |size| Err(StoreError::TooLarge(size)))
    }
}

/// Key-value pairs in key order.
pub type Rows = Vec<(Bytes, Bytes)>;

/// An ordered key space with atomic batches.
pub trait Engine: Send + Sync + core::fmt::Debug + 'static {
    /// Returns the value of a row.
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError>;
    /// Returns up to `limit` rows between two bounds, in ascending order.
    fn scan(
        &self,
        tree: Tree,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Rows, StoreError>;
    /// Returns the last row whose key starts with `prefix`.
    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError>;
    /// Applies a batch atomically. It is visible immediately and durable after the next
    /// [`Engine::sync`].
    fn apply(&self, batch: &Batch) -> Result<(), StoreError>;
    /// Makes all previously applied batches durable.
    fn sync(&self) -> Result<(), StoreError>;
    /// Hands applied batches to the operating system without waiting for the device. They then
    /// survive a crash of the process, but not a power loss.
    fn write_out(&self) -> Result<(), StoreError> {
        Ok(())
    }
    /// Lets the engine reclaim disk space in the background. Version 0.2 cannot open the store
    /// after that, so call this only once a rollback is no longer possible.
    fn start_reclaiming(&self) {}
    /// Returns `true` while a sync would not return. Only the simulator overrides this, because its
    /// single thread must not block.
    fn is_hung(&self) -> bool {
        false
    }
    /// Returns `true` if space is low and callers should reject new work.
    fn is_nearly_full(&self) -> bool {
        false
    }
    /// Returns the free disk space in bytes, or `None` if the engine has no disk.
    fn available_bytes(&self) -> Option<u64> {
        None
    }
    /// Returns the size of the disk in bytes, or `None` if it is unknown.
    fn total_bytes(&self) -> Option<u64> {
        None
    }
}
