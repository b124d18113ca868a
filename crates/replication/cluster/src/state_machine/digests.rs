//! State hashes of Raft groups: the running value, and the value at the last publication.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_replica::{Clock, Frame, GroupId, Record, SetHash};
use tidegate_store::RecordChange;

/// The state hash of every Raft group, updated incrementally.
#[derive(Debug, Default)]
pub struct StateHashes {
    groups: Mutex<BTreeMap<GroupId, SetHash>>,
    /// The position and hash of each published state. The running hashes may be ahead.
    published: Mutex<BTreeMap<GroupId, (u64, [u8; 32])>>,
}

fn hash_of(groups: &BTreeMap<GroupId, SetHash>, group: GroupId) -> [u8; 32] {
    groups.get(&group).map_or_else(|| SetHash::default().to_bytes(), SetHash::to_bytes)
}

impl StateHashes {
    /// Records the positions and hashes at which groups were published.
    pub fn publish(&self, positions: &Clock, digests: &[(GroupId, [u8; 32])]) {
        let mut published = self.published.lock();
        for (group, digest) in digests {
            if let Some((_, position)) = positions.latest_of_group(*group) {
                published.insert(*group, (position, *digest));
            }
        }
    }

    /// Returns the position and hash of a group's published state, if it has one.
    pub fn published(&self, group: GroupId) -> Option<(u64, [u8; 32])> {
        self.published.lock().get(&group).copied()
    }

    /// Adds a stored record to the hash of its group, if it has one.
    pub(crate) fn add(&self, record: &Record) {
        if let Some(group) = record.dot.origin.group() {
            self.groups.lock().entry(group).or_default().add(record);
        }
    }

    /// Updates the hashes for records that were written or replaced.
    pub fn apply_changes(&self, changes: &[RecordChange]) {
        let mut digests = self.groups.lock();
        for change in changes {
            if let Some(old) = &change.old
                && let Some(group) = old.dot.origin.group()
            {
                digests.entry(group).or_default().remove(old);
            }
            if let Some(group) = change.new.dot.origin.group() {
                digests.entry(group).or_default().add(&change.new);
            }
        }
    }

    /// Returns the hash that a group would have after `changes`, without applying them.
    pub fn hash_after(&self, group: GroupId, changes: &[RecordChange]) -> [u8; 32] {
        let mut digest = self.groups.lock().get(&group).cloned().unwrap_or_default();
        let is_in_group = |record: &Record| record.dot.origin.group() == Some(group);
        for RecordChange { old, new } in changes {
            if let Some(old) = old.as_ref().filter(|old| is_in_group(old)) {
                digest.remove(old);
            }
            if is_in_group(new) {
                digest.add(new);
            }
        }
        digest.to_bytes()
    }

    /// Applies a step write by write and returns the hash after each frame. `changes` is the net
    /// effect of all frames.
    pub(super) fn apply_step(
        &self,
        group: GroupId,
        frames: &[Frame],
        changes: &[RecordChange],
    ) -> Vec<(u64, [u8; 32])> {
        let mut latest: BTreeMap<&Bytes, Option<&Record>> =
            changes.iter().map(|c| (&c.new.key, c.old.as_ref())).collect();
        let mut digests = self.groups.lock();
        let hashes = frames.iter().map(|frame| {
            for record in &frame.records {
                // A write that does not change the store does not change the hash.
                let Some(latest) = latest.get_mut(&record.key) else { continue };
                let old = latest.replace(record).and_then(|r| Some((r, r.dot.origin.group()?)));
                if let Some((old, old_group)) = old {
                    digests.entry(old_group).or_default().remove(old);
                }
                digests.entry(group).or_default().add(record);
            }
            (frame.upto, hash_of(&digests, group))
        });
        hashes.collect()
    }

    /// Resets a group's hash to empty.
    pub fn reset(&self, group: GroupId) {
        self.groups.lock().remove(&group);
    }

    /// Returns the current hashes of `groups`.
    pub fn current(&self, groups: impl IntoIterator<Item = GroupId>) -> Vec<(GroupId, [u8; 32])> {
        let digests = self.groups.lock();
        groups.into_iter().map(|g| (g, hash_of(&digests, g))).collect()
    }
}
