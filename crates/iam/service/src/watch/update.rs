//! Collects the changes that lead to one view, merges them by ARN and orders them.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::AccountId;
use tidegate_model::{
    AccountState, GroupState, Key, Subject,
    node_local::{NodeLocalKey, Quarantine, target_kind},
    record::MigrationSource,
};
use tidegate_replica::{GroupId, Origin};

use super::{Obstacle, Scope, WatchToken};
use crate::{View, quarantine_status::sponsor_of};

/// One or more changes to an entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The account that the change affects.
    pub account: AccountId,
    /// The entity's ARN, or that of the root user for the whole account.
    pub arn: String,
    /// The revision of the last change, or 0 if it is not in the account's order.
    pub revision: u64,
    /// True if no entity has the ARN in the view.
    pub is_deleted: bool,
}

/// An account in the view, and the range of its revisions that an update covers.
#[derive(Clone, Debug)]
pub struct Window {
    /// The account's state.
    pub state: Arc<AccountState>,
    /// The revision at the previous checkpoint.
    pub after: u64,
    /// The revision in the view.
    pub upto: u64,
}

impl Window {
    /// Returns the Raft group that serves an account and its state there, unless it does not exist.
    ///
    /// # Errors
    ///
    /// `Lagging` if the directory and the Raft groups disagree about the account, so that skipping
    /// its records would lose changes.
    pub fn find_account(
        view: &View,
        id: AccountId,
    ) -> Result<Option<(GroupId, &Arc<AccountState>)>, Obstacle> {
        let lagging = || Obstacle::Lagging(format!("received the placement of account {id}"));
        let Some(placement) = view.directory.account(id) else {
            let is_stored = view.groups.values().any(|group| group.account(id).is_some());
            let is_new = is_stored && !view.directory.was_closed(id.as_u64());
            return if is_new { Err(lagging()) } else { Ok(None) };
        };
        if placement.is_suspended() {
            let state = view.groups.get(&placement.group).and_then(|group| group.account(id));
            return Ok(state.map(|state| (GroupId(placement.group), state)));
        }
        match view.find_account(id)? {
            Some(state) => Ok(Some((view.group_of(id)?, state))),
            None if placement.epoch > 0 && !placement.closing => Err(lagging()),
            None => Ok(None),
        }
    }

    /// Returns the window of an account, unless it does not exist. The update reads each log after
    /// its position in `starts`.
    ///
    /// Revisions are a log's positions plus an offset. If the account has left a Raft group since
    /// the previous checkpoint, `departed` has the first such log and the account's offset there.
    ///
    /// # Errors
    ///
    /// As for [`Self::find_account`].
    pub fn new(
        view: &View,
        id: AccountId,
        starts: &BTreeMap<Origin, u64>,
        departed: Option<(Origin, u64)>,
    ) -> Result<Option<Self>, Obstacle> {
        let Some((group, state)) = Self::find_account(view, id)? else { return Ok(None) };
        let origin = view.origin(group);
        let offset = state.placement().source.as_ref().map_or(0, |source| source.base);
        let (first_origin, first_offset) = departed.unwrap_or((origin, offset));
        Ok(Some(Self {
            state: Arc::clone(state),
            after: first_offset + starts.get(&first_origin).copied().unwrap_or(0),
            upto: offset + view.positions.get(origin),
        }))
    }

    /// Checks that `view` has both ends of a migration that has completed in its destination. Only
    /// the source has the earlier deletions, and only the directory makes the destination serve.
    ///
    /// # Errors
    ///
    /// `Lagging` if it does not.
    pub fn check_arrival(
        view: &View,
        id: AccountId,
        epoch: u64,
        source: &MigrationSource,
    ) -> Result<(), Obstacle> {
        let Some((_, state)) = Self::find_account(view, id)? else { return Ok(()) };
        let position = view.positions.latest_of_group(GroupId(source.from));
        let has_fence = position.is_some_and(|(_, position)| position >= source.fence);
        if source.installed && !(has_fence && state.placement().epoch >= epoch) {
            return Err(Obstacle::Lagging(format!("received the migration of account {id}")));
        }
        Ok(())
    }

    /// Checks that a feed can start at `view`: every account is served by the last Raft group that
    /// it has arrived in. The feed would otherwise skip the writes that it has had there.
    ///
    /// # Errors
    ///
    /// `Lagging` if it cannot.
    pub fn check_start(view: &View, scope: Scope) -> Result<(), Obstacle> {
        // The token of one account has only the Raft group that serves it.
        if scope != Scope::All {
            return Ok(());
        }
        for stored in view.groups.values().flat_map(GroupState::accounts) {
            let placement = stored.placement();
            if placement.epoch > 0
                && placement.is_installed()
                && let Some((_, served)) = Self::find_account(view, stored.id())?
                && served.placement().epoch < placement.epoch
            {
                let id = stored.id();
                return Err(Obstacle::Lagging(format!("received the migration of account {id}")));
            }
        }
        Ok(())
    }
}

/// The changes that have been found and not yet taken.
#[derive(Debug)]
pub struct Update {
    pub(super) scope: Scope,
    /// The revision, and whether the entity is deleted, by account and ARN.
    found: BTreeMap<(AccountId, String), (u64, bool)>,
    /// The highest revision of each account that has been taken.
    taken: BTreeMap<AccountId, u64>,
    is_exact: bool,
}

impl Update {
    /// Starts the update from `previous` to `next`, which is the token of `view`.
    pub fn new(view: &View, previous: &WatchToken, next: &WatchToken) -> Self {
        let scope = next.scope;
        let mut update =
            Self { scope, found: BTreeMap::new(), taken: BTreeMap::new(), is_exact: true };
        if previous.tenant_quarantines != next.tenant_quarantines {
            update.add_roots(view, scope.accounts(view));
        }
        update
    }

    /// Returns the number of changes that [`Self::take`] would return.
    pub fn count(&self) -> usize {
        self.found.len()
    }

    /// Returns false if an entity has been added that may have changed only after the view.
    pub fn is_exact(&self) -> bool {
        self.is_exact
    }

    /// Removes and returns the changes so far. Each account's revisions never decrease, also from
    /// one call to the next.
    pub fn take(&mut self) -> Vec<Change> {
        let found = core::mem::take(&mut self.found).into_iter();
        let mut changes: Vec<Change> = found
            .map(|((account, arn), (revision, is_deleted))| Change {
                account,
                arn,
                revision,
                is_deleted,
            })
            .collect();
        changes.sort_by_key(|change| (change.account, change.revision, !change.is_deleted));
        for change in changes.iter_mut().filter(|change| change.revision > 0) {
            let taken = self.taken.entry(change.account).or_default();
            change.revision = change.revision.max(*taken);
            *taken = change.revision;
        }
        changes
    }

    pub(super) fn add(&mut self, account: AccountId, arn: String, revision: u64, is_deleted: bool) {
        let (last, _) = self.found.entry((account, arn)).or_insert((revision, is_deleted));
        *last = revision.max(*last);
    }

    /// Reports that any decision in these accounts may have changed.
    pub(super) fn add_roots(&mut self, view: &View, accounts: impl IntoIterator<Item = AccountId>) {
        for id in accounts {
            if let Some(placement) = view.directory.account(id) {
                let is_deleted = placement.closing && !placement.is_suspended();
                self.add(id, root_arn(placement.partition_name(), id), 0, is_deleted);
            }
        }
    }

    /// Adds the entities of an account's record, whose last write has `revision`.
    ///
    /// That write can be newer than the view, and hide an earlier one. Unless the view has the
    /// record's revision, the entity is then reported at the end of the window.
    pub fn add_account_record(&mut self, view: &View, window: &Window, key: &Key, revision: u64) {
        // A write to one of these also rewrites its entity, whose revision is in the view.
        let is_covered = matches!(
            key,
            Key::Inline(..) | Key::Attachment(..) | Key::Member(..) | Key::PolicyVersion(..)
        );
        if revision <= window.after || (is_covered && revision > window.upto) {
            return;
        }
        let (id, in_view) = (window.state.id(), revision.min(window.upto));
        for subject in window.state.subjects(key) {
            self.is_exact &= revision <= window.upto || matches!(subject, Subject::Entity(..));
            match subject {
                Subject::Entity(arn, own) if own > window.after => self.add(id, arn, own, false),
                Subject::Entity(..) => {}
                Subject::Part(arn) => self.add(id, arn, in_view, false),
                Subject::Deleted(arn) => self.add(id, arn, in_view, true),
                Subject::Sessions(arn) => self.add(id, arn, 0, false),
                Subject::Quarantine(quarantine) => {
                    // A lift can arrive before its quarantine.
                    if !self.add_quarantine(view, &window.state, &quarantine) {
                        self.add_roots(view, [id]);
                    }
                }
            }
        }
    }

    /// Adds the entities of a node-local record.
    ///
    /// # Errors
    ///
    /// As for [`Window::find_account`].
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn add_local_record(&mut self, view: &View, key: &NodeLocalKey) -> Result<(), Obstacle> {
        let (number, name) = match key {
            NodeLocalKey::Quarantine(number, name)
            | NodeLocalKey::SessionRevocation(number, name) => (*number, name),
            NodeLocalKey::LastUsed(..)
            | NodeLocalKey::UsageCheckpoint
            | NodeLocalKey::FollowerReport(..)
            | NodeLocalKey::WatchLease => return Ok(()),
        };
        let Some(id) = self.scope.select(number) else { return Ok(()) };
        // An account or role that is missing here is reported when it arrives.
        let Some((_, state)) = Window::find_account(view, id)? else { return Ok(()) };
        if matches!(key, NodeLocalKey::Quarantine(..)) {
            self.add_quarantine(view, state, name);
        } else if let Some(role) = name.split('/').next()
            && let Some(arn) = state.name_of_principal(role)
        {
            self.add(id, arn, 0, false);
        }
        Ok(())
    }

    /// Adds the targets of all copies of a quarantine. Returns false if the view has none.
    fn add_quarantine(&mut self, view: &View, state: &AccountState, id: &str) -> bool {
        let written = view.region.quarantines_of(state.id().as_u64()).filter(|q| q.id == id);
        let copies: Vec<_> = written.chain(state.imported_quarantine(id)).collect();
        for quarantine in &copies {
            if let Some(sponsor) = quarantine.tenant() {
                let mut accounts = self.scope.accounts(view);
                accounts.retain(|account| sponsor_of(view, *account) == sponsor.as_u64());
                self.add_roots(view, accounts);
            } else {
                let arn = target_arn(state, quarantine).unwrap_or_else(|| state.root_arn());
                self.add(state.id(), arn, 0, false);
            }
        }
        !copies.is_empty()
    }
}

pub(super) fn root_arn(partition: &str, account: AccountId) -> String {
    format!("arn:{partition}:iam::{account}:root")
}

/// Returns the current ARN of the user or role that a quarantine names, or whose key it names.
fn target_arn(state: &AccountState, quarantine: &Quarantine) -> Option<String> {
    let target = quarantine.target.as_ref()?;
    match target.kind {
        target_kind::PRINCIPAL => state.name_of_principal(&target.id),
        target_kind::ACCESS_KEY => state.user_arn(&state.access_key(&target.id)?.user),
        _ => None,
    }
}
