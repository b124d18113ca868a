//! The logic of `Watch`, the feed of changed entities (ADR 62).
//!
//! A [`WatchToken`] names a position in each log. The caller reads the keys that were written after
//! those positions, and an [`Update`] turns them into the [`Change`]s that lead to one view.

mod directory;
pub(crate) mod token;
mod update;

use tidegate_base::AccountId;
use tidegate_replica::GroupId;

pub use self::{
    token::WatchToken,
    update::{Change, Update, Window},
};
use crate::{ServiceError, View};

/// The accounts that a feed covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The caller's account.
    Account(AccountId),
    /// Every account.
    All,
}

impl Scope {
    /// Returns the ID of the account with this number, if the feed covers it.
    pub fn select(self, number: u64) -> Option<AccountId> {
        match self {
            Self::Account(id) => (id.as_u64() == number).then_some(id),
            Self::All => AccountId::from_u64(number).ok(),
        }
    }

    /// Returns the Raft groups that the feed's freshness depends on.
    pub fn groups(self, view: &View) -> Vec<GroupId> {
        match self {
            Self::Account(id) => view.groups_of(id),
            Self::All => view.directory.placements().map(|p| GroupId(p.group)).collect(),
        }
    }

    /// Returns the accounts in `view` that the feed covers.
    fn accounts(self, view: &View) -> Vec<AccountId> {
        match self {
            Self::Account(id) => vec![id],
            Self::All => view.directory.accounts().filter_map(|p| self.select(p.account)).collect(),
        }
    }
}

/// The reason why a feed cannot advance to a view.
#[derive(Debug)]
pub enum Obstacle {
    /// No node can tell what has changed, for this reason.
    Reset(String),
    /// A later view may do. The text completes "this node has not yet".
    Lagging(String),
    /// This node no longer has all deletions in a Raft group. Another node may.
    Collected(GroupId),
    /// The feed must end with this error.
    Failed(ServiceError),
}

impl From<ServiceError> for Obstacle {
    fn from(error: ServiceError) -> Self {
        Self::Failed(error)
    }
}

#[cfg(test)]
mod tests;
