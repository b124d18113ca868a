//! Numbers the rows of idempotency records, and buffers them until they are stored.
//!
//! A new record reuses the row of the last one that was evicted. A write therefore changes one row,
//! whether or not a limit is reached. Voters can number the same records differently.

use core::ops::Range;

use bytes::Bytes;
use imbl::{OrdMap, Vector};

/// The number of a row. Its big-endian bytes are the row's key.
pub(super) type Slot = u32;

/// The free slots, and the rows that are in memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Slots {
    /// This slot and all later ones are free.
    end: Slot,
    /// The other free slots, with the most recently released last. No range is empty.
    free: Vector<Range<Slot>>,
    /// The rows that differ from the stored ones. `None` marks a deletion.
    changes: OrdMap<Slot, Option<Bytes>>,
    /// The rows that were read from the store since the changes were last taken.
    fetched: OrdMap<Slot, Bytes>,
}

impl Slots {
    /// Returns a slot's row, if it is in memory.
    pub(super) fn get(&self, slot: Slot) -> Option<&Bytes> {
        match self.changes.get(&slot) {
            Some(row) => row.as_ref(),
            None => self.fetched.get(&slot),
        }
    }

    pub(super) fn set_fetched(&mut self, slot: Slot, row: Bytes) {
        self.fetched.insert(slot, row);
    }

    /// Puts a row into a free slot.
    pub(super) fn add(&mut self, row: Bytes) -> Slot {
        let slot = if let Some(Range { start, end }) = self.free.pop_back() {
            self.add_free(start + 1..end);
            start
        } else {
            self.end += 1;
            self.end - 1
        };
        self.changes.insert(slot, Some(row));
        slot
    }

    /// Deletes a slot's row.
    pub(super) fn release(&mut self, slot: Slot) {
        self.changes.insert(slot, None);
        self.add_free(Range { start: slot, end: slot + 1 });
    }

    /// Marks the slot of a stored row as used. Returns `false` unless it follows all used slots and
    /// leaves room for more.
    pub(super) fn occupy(&mut self, slot: Slot) -> bool {
        let is_valid = (self.end..Slot::MAX / 2).contains(&slot);
        if is_valid {
            self.add_free(self.end..slot);
            self.end = slot + 1;
        }
        is_valid
    }

    fn add_free(&mut self, slots: Range<Slot>) {
        if !slots.is_empty() {
            self.free.push_back(slots);
        }
    }

    /// Drops all rows from memory, and returns the changed ones.
    pub(super) fn take_changes(&mut self) -> OrdMap<Slot, Option<Bytes>> {
        self.fetched.clear();
        core::mem::take(&mut self.changes)
    }
}
