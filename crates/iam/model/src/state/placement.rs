//! The migration state of an account, as recorded in the source and destination Raft groups.

use std::sync::Arc;

use tidegate_base::AccountId;

use super::{AccountState, GroupState};
use crate::record::{Fence, MigrationSource};

/// An account's migration state within one Raft group. An account that never migrated has the
/// default value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LocalPlacement {
    /// The placement epoch in which the account arrived.
    pub epoch: u64,
    /// The migration that brought the account here, or `None` if it was created here.
    pub source: Option<Arc<MigrationSource>>,
    /// Set if the account has been fenced for migration to another Raft group.
    pub fence: Option<Arc<Fence>>,
}

impl LocalPlacement {
    /// Returns `true` if the whole account is present in this Raft group.
    pub fn is_installed(&self) -> bool {
        self.epoch == 0 || self.source.as_ref().is_some_and(|source| source.installed)
    }

    /// Returns the offset added to log indexes to form revisions, which keeps revisions increasing
    /// across migrations.
    pub(crate) fn base(&self) -> u64 {
        self.source.as_ref().map_or(0, |source| source.base)
    }
}

impl AccountState {
    /// Returns the account's migration state in this Raft group.
    pub fn placement(&self) -> &LocalPlacement {
        &self.placement
    }
}

impl GroupState {
    /// Returns a copy for the read view.
    ///
    /// It omits the idempotency records unless a migration needs them, because sharing them makes
    /// every write copy a path in each of their trees.
    #[must_use]
    pub fn for_view(&self) -> Self {
        let mut copy = self.clone();
        if self.fenced.is_empty() {
            copy.requests = crate::idempotency::IdempotencyStore::default();
        }
        copy
    }

    /// Returns an account's migration state, or `None` if this Raft group has no records of it.
    pub fn placement(&self, id: AccountId) -> Option<&LocalPlacement> {
        self.accounts.get(&id.as_u64()).map(|account| &account.placement)
    }

    /// Returns `true` if the whole account is present and arrived in this placement epoch.
    pub fn is_installed_in_epoch(&self, id: AccountId, epoch: u64) -> bool {
        self.placement(id)
            .is_some_and(|placement| placement.epoch == epoch && placement.is_installed())
    }

    /// Returns an account's idempotency records with request IDs greater than `after`, each as its
    /// ID and its encoding for [`crate::membership::AdoptAccount`].
    pub fn requests_after<'a>(
        &'a self,
        id: AccountId,
        after: Option<&str>,
    ) -> impl Iterator<Item = (Arc<str>, Vec<u8>)> + use<'a> {
        self.requests.export_after(id.as_u64(), after)
    }
}
