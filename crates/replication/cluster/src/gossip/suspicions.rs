//! Raft groups whose state at this node appears to differ from a voter's.
//!
//! The gossip driver records mismatches here, and the consistency check controller investigates.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use tidegate_replica::{GroupId, NodeId};
use tokio::sync::Notify;

/// The result of comparing a read replica's state with the hash that a voter signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SelfCheck {
    /// The voter that signed the hash.
    pub signer: NodeId,
    /// Whether the state matches.
    pub verdict: SelfCheckVerdict,
}

/// Whether a read replica's state has the signed hash, and if not, since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SelfCheckVerdict {
    /// The state has the signed hash.
    Intact,
    /// The hashes began to differ while this node ran. The signer may be the corrupt one.
    Differs,
    /// The hashes have differed since this node read its store.
    Corrupt,
}

/// A shared record of the groups in which this node's state differed from a voter's.
#[derive(Clone, Debug, Default)]
pub struct Suspicions {
    pending: Arc<Mutex<BTreeSet<GroupId>>>,
    self_check: Arc<Mutex<BTreeMap<GroupId, SelfCheck>>>,
    added: Arc<Notify>,
}

impl Suspicions {
    /// Records that the state of `group` differs from that of a voter.
    pub fn add(&self, group: GroupId) {
        self.pending.lock().insert(group);
        self.added.notify_one();
    }

    /// Waits until a mismatch has been added since the previous wait.
    pub async fn wait(&self) {
        self.added.notified().await;
    }

    /// Removes and returns the recorded mismatches.
    pub fn take(&self) -> BTreeSet<GroupId> {
        core::mem::take(&mut *self.pending.lock())
    }

    /// Stores the result of a group's check, or `None` if it could not be checked.
    pub(crate) fn set_self_check(&self, group: GroupId, result: Option<SelfCheck>) {
        let mut examined = self.self_check.lock();
        let _previous = match result {
            Some(result) => examined.insert(group, result),
            None => examined.remove(&group),
        };
    }

    /// Returns the result of a group's last check.
    pub fn self_check(&self, group: GroupId) -> Option<SelfCheck> {
        self.self_check.lock().get(&group).copied()
    }
}
