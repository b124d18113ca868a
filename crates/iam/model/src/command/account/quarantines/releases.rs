//! Releases the open-ended quarantine of an access key once the key and its sessions are gone.
//!
//! When the key is deleted, the imported copy gets an expiry and supersedes the node-local ones.
//! Like any expiry, a clock that jumps ahead and back undoes it. Only when the copy is obsolete
//! does a lift replace it, after which nodes delete theirs.

use super::{ApplyContext, ImportLocalRecords};
use crate::{
    AccountState, Key,
    record::node_local::{NO_EXPIRY, Quarantine},
    state::node_local::{
        ABSENCE_MILLIS_MAX, NodeLocalState, SESSION_MILLIS_MAX, is_quarantine_obsolete,
    },
};

/// Maximum number of quarantines that one command releases, and that it reviews.
const BATCH_SIZE: usize = 100;

/// Returns the new state of an imported quarantine whose access key was deleted, or was imported
/// again before the quarantine expired.
fn reviewed(account: &AccountState, quarantine: &Quarantine, now: u64) -> Option<Quarantine> {
    let exists = account.access_key(quarantine.access_key()?).is_some();
    if quarantine.key_deleted {
        let is_back = exists && quarantine.is_active(now);
        return is_back.then(|| Quarantine {
            until: NO_EXPIRY,
            key_deleted: false,
            ..quarantine.clone()
        });
    }
    if exists || !quarantine.is_open_ended() {
        return None;
    }
    // A partitioned node issues sessions until it receives the quarantine or stops serving.
    let last_session = now.max(quarantine.issued.saturating_add(ABSENCE_MILLIS_MAX));
    let until = last_session.saturating_add(SESSION_MILLIS_MAX);
    Some(Quarantine { until, key_deleted: true, ..quarantine.clone() })
}

impl ImportLocalRecords {
    /// Returns a command that advances the release of an account's open-ended quarantines, or
    /// `None` if there is nothing to do. `expiry_time` is a time that cannot have jumped ahead.
    pub fn releases(
        account: &AccountState,
        local: &NodeLocalState,
        now: u64,
        expiry_time: u64,
    ) -> Option<Self> {
        // A lift covers every quarantine with its ID, and another node's may have another target.
        let has_other_copy = |id: &str| {
            let mut copies = local.quarantines_of(account.id().as_u64()).filter(|q| q.id == id);
            copies.any(|q| q.is_active(now) && account.superseding_quarantine(q).is_none())
        };
        let obsolete = account.imported.values().filter(|q| {
            q.key_deleted && is_quarantine_obsolete(q.until, expiry_time) && !has_other_copy(&q.id)
        });
        let released: Vec<String> = obsolete.take(BATCH_SIZE).map(|q| q.id.clone()).collect();
        let is_due = !released.is_empty()
            || account.imported.values().any(|q| reviewed(account, q, now).is_some());
        is_due.then(|| Self {
            expiry_time: Some(expiry_time),
            review_time: Some(now),
            released,
            ..Self::default()
        })
    }
}

impl ApplyContext<'_> {
    /// Lifts quarantines whose access keys are deleted. The sinks that they suspend stay suspended.
    pub(super) fn release_quarantines(&mut self, ids: &[String]) {
        let account = self.account;
        for quarantine in ids.iter().filter_map(|id| account.imported_quarantine(id)) {
            let key = Key::ImportedQuarantine(self.account_id, quarantine.id.clone());
            if quarantine.key_deleted && !self.has_written(&key) {
                self.lift(quarantine);
            }
        }
    }

    /// Starts the release of quarantines whose access keys are gone, and cancels it for those that
    /// are back.
    pub(super) fn review_quarantined_keys(&mut self, now: u64) {
        let account = self.account;
        let changed = account.imported.values().filter_map(|q| reviewed(account, q, now));
        for quarantine in changed.take(BATCH_SIZE) {
            let key = Key::ImportedQuarantine(self.account_id, quarantine.id.clone());
            if !self.has_written(&key) {
                self.changes.put(key, &quarantine);
            }
        }
    }
}
