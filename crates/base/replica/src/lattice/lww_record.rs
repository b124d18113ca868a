//! A last-writer-wins register for a whole entity.

use bytes::Bytes;
use crdts::{CvRDT, LWWReg};

use super::Lattice;
use crate::Stamp;

/// A last-writer-wins register: the value with the greater stamp wins.
///
/// Stamps are log indexes within an epoch, so they are unique and do not depend on wall clocks. Two
/// values with one stamp indicate a bug, which [`LwwRecord::conflicts`] detects. The greater bytes
/// then win, so replicas still converge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LwwRecord(LWWReg<Option<Bytes>, Stamp>);

impl LwwRecord {
    /// Creates a register with a value, or a tombstone if `value` is `None`.
    pub fn new(value: Option<Bytes>, stamp: Stamp) -> Self {
        Self(LWWReg { val: value, marker: stamp })
    }

    /// Returns the value, or `None` if it was deleted.
    pub fn value(&self) -> Option<&Bytes> {
        self.0.val.as_ref()
    }

    /// Returns the stamp of the winning write.
    pub fn stamp(&self) -> Stamp {
        self.0.marker
    }

    /// Returns true if both have the same stamp but different values.
    pub fn conflicts(&self, other: &Self) -> bool {
        self.0.validate_merge(&other.0).is_err()
    }
}

impl Lattice for LwwRecord {
    fn merge(&mut self, other: &Self) {
        if self.conflicts(other) {
            if other.0.val > self.0.val {
                self.0.val.clone_from(&other.0.val);
            }
            return;
        }
        self.0.merge(other.0.clone());
    }
}
