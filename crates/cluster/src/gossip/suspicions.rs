//! Raft groups whose state at this node appears to differ from a voter's.
//!
//! The gossip driver records mismatches here, and the consistency check controller investigates.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidegate_replica::{GroupId, NodeId};
use tokio::sync::Notify;

/// The result of comparing a read replica's state with the hash that a voter signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Examined {
    /// The voter that signed the hash.
    pub signer: NodeId,
    /// Whether the state matches.
    pub verdict: Verdict,
}

/// Whether a read replica's state has the signed hash, and if not, since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The state has the signed hash.
    Intact,
    /// The hashes began to differ while this node ran. The signer may be the damaged one.
    Differs,
    /// The hashes have differed since this node read its store.
    Damaged,
}

/// A shared record of the groups in which this node's state differed from a voter's.
#[derive(Clone, Debug, Default)]
pub struct Suspicions {
    pending: Arc<Mutex<BTreeMap<GroupId, NodeId>>>,
    examined: Arc<Mutex<BTreeMap<GroupId, Examined>>>,
    added: Arc<Notify>,
}

impl Suspicions {
    /// Records that the state of `group` differs from that of the voter `with`.
    pub fn add(&self, group: GroupId, with: NodeId) {
        self.pending.lock().insert(group, with);
        self.added.notify_one();
    }

    /// Waits until a mismatch has been added since the previous wait.
    pub async fn wait(&self) {
        self.added.notified().await;
    }

    /// Removes and returns the recorded mismatches.
    pub fn take(&self) -> BTreeMap<GroupId, NodeId> {
        core::mem::take(&mut *self.pending.lock())
    }

    /// Stores the result of a group's check, or `None` if it could not be checked.
    pub(crate) fn note(&self, group: GroupId, found: Option<Examined>) {
        let mut examined = self.examined.lock();
        let _before = match found {
            Some(found) => examined.insert(group, found),
            None => examined.remove(&group),
        };
    }

    /// Returns the result of a group's last check.
    pub fn examined(&self, group: GroupId) -> Option<Examined> {
        self.examined.lock().get(&group).copied()
    }
}
