//! Chooses the next step of an account migration.
//!
//! A recovery can end the directory, the source and the destination at different steps. The next
//! step therefore follows from what each Raft group has, and never from the directory alone.

use imbl::OrdMap;
use tidegate_base::AccountId;

use crate::{
    DirectoryState, GroupState, LocalPlacement,
    command::{ResumeMigration, StartMigration},
    record::{AccountPlacement, Fence},
};

/// The next step for the leader of a migration's source group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrationAction {
    /// Stop the account's writes in the source.
    Fence,
    /// Start again in a new epoch. The destination has chunks of a state that the source has lost.
    Restart,
    /// Send the next chunk to the destination.
    Adopt {
        /// The source's fence.
        fence: Fence,
        /// The last key that the destination has, or empty if it has none.
        after: Vec<u8>,
    },
    /// Tell the directory that the destination has the whole account.
    ReportMoved,
    /// Delete the source's rows.
    Release,
}

impl MigrationAction {
    /// Returns the next step, or `None` if neither Raft group has the whole account. `arrived` is
    /// the account's placement in the destination. It must have been read before `source`.
    pub fn next(
        placement: &AccountPlacement,
        source: &GroupState,
        arrived: Option<&LocalPlacement>,
    ) -> Option<Self> {
        let arrived = arrived.filter(|arrived| arrived.epoch == placement.epoch);
        let is_installed = arrived.is_some_and(LocalPlacement::is_installed);
        // A release deletes the account's own row first, so a copy that has it is complete.
        let copy = source.account(AccountId::from_u64(placement.account).ok()?);
        let copy = copy.map(|c| c.placement()).filter(|c| c.epoch == placement.previous_epoch);
        match copy.map(|copy| copy.fence.as_deref()) {
            Some(None) if arrived.is_some() && !is_installed => Some(Self::Restart),
            Some(None) => Some(Self::Fence),
            _ if is_installed && placement.moved => Some(Self::Release),
            _ if is_installed => Some(Self::ReportMoved),
            Some(Some(fence)) => {
                let after = arrived.and_then(|a| a.source.as_ref()).map(|s| s.up_to.clone());
                Some(Self::Adopt { fence: fence.clone(), after: after.unwrap_or_default() })
            }
            None => None,
        }
    }
}

impl DirectoryState {
    /// Returns the lower bound of the placement epochs that the current generation assigns. A
    /// destination can have a copy from a discarded migration, which a later one must not reuse.
    pub(crate) fn first_placement_epoch(&self) -> u64 {
        self.placements.get(&0).map_or(0, |directory| u64::from(directory.generation()) << 32)
    }

    /// Returns the placement epoch of an account's next migration.
    pub(crate) fn next_placement_epoch(&self, placement: &AccountPlacement) -> u64 {
        placement.epoch.max(self.first_placement_epoch()).saturating_add(1)
    }
}

impl GroupState {
    /// Returns `true` if this Raft group has fenced the copy that `placement` still considers
    /// active. The directory has then lost the start of a migration, or has yet to arrive.
    pub fn has_fenced(&self, placement: &AccountPlacement) -> bool {
        let local = AccountId::from_u64(placement.account).ok().and_then(|id| self.placement(id));
        local.is_some_and(|local| local.epoch == placement.epoch && local.fence.is_some())
    }
}

impl StartMigration {
    /// Returns the command that starts an account's requested migration, if it has one.
    pub fn of(directory: &DirectoryState, placement: &AccountPlacement) -> Option<Self> {
        (placement.requested_group != 0).then(|| Self {
            account: placement.account,
            to: placement.requested_group,
            epoch: directory.next_placement_epoch(placement),
        })
    }

    /// Like [`Self::of`], if `source` has the active copy. A migration that a recovery discarded
    /// must be resumed instead, because its destination can have later writes.
    pub fn next(
        directory: &DirectoryState,
        placement: &AccountPlacement,
        source: &GroupState,
    ) -> Option<Self> {
        let copy = source.account(AccountId::from_u64(placement.account).ok()?)?.placement();
        if copy.epoch != placement.epoch || copy.fence.is_some() {
            return None;
        }
        Self::of(directory, placement)
    }
}

impl ResumeMigration {
    /// Returns the command for [`MigrationAction::Restart`].
    pub fn restart(placement: &AccountPlacement) -> Self {
        Self {
            account: placement.account,
            from: placement.previous,
            from_epoch: placement.previous_epoch,
            to: placement.group,
            epoch: placement.epoch.saturating_add(1),
        }
    }

    /// Returns the latest migration that an account's Raft groups know and the directory does not.
    /// Other groups have no authority over the account, so they cannot claim it.
    pub fn find(
        directory: &DirectoryState,
        groups: &OrdMap<u32, GroupState>,
        placement: &AccountPlacement,
    ) -> Option<Self> {
        let (account, id) = (placement.account, AccountId::from_u64(placement.account).ok()?);
        let local = |group: u32| groups.get(&group)?.placement(id);
        let last_migration = |group: u32| {
            let own = local(group)?;
            let (from, to, epoch) = match &own.fence {
                Some(fence) => (group, fence.to, fence.epoch),
                None => (own.source.as_ref()?.from, group, own.epoch),
            };
            let copy = local(from).filter(|copy| copy.is_installed());
            let from_epoch = copy.map(|copy| copy.epoch).filter(|from_epoch| *from_epoch < epoch);
            // Unless the account has arrived, wait for the source's state.
            let from_epoch = from_epoch.or(own.is_installed().then_some(epoch))?;
            Some(Self { account, from, from_epoch, to, epoch })
        };
        let found = [placement.group, placement.previous].into_iter().filter_map(last_migration);
        // The directory has lost no migration of its current generation.
        let found = found.filter(|found| found.epoch < directory.first_placement_epoch());
        found.filter(|found| found.applies_to(directory, placement)).max_by_key(|found| found.epoch)
    }

    pub(crate) fn applies_to(&self, directory: &DirectoryState, to: &AccountPlacement) -> bool {
        let exists = |group: &u32| *group != 0 && directory.placements.contains_key(group);
        self.epoch > to.epoch
            && (to.active && !to.closing)
            && self.from != self.to
            && [self.from, self.to].iter().all(exists)
    }
}
