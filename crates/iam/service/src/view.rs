//! A snapshot of all replicated state at a node, with its log positions.

mod version;

use imbl::{OrdMap, OrdSet};
use std::{sync::Arc, time::Duration};
use tidegate_base::AccountId;
use tidegate_model::{
    AccountState, BadRecord, DirectoryState, GroupState, Membership, node_local::NodeLocalState,
    record::Placement,
};
use tidegate_replica::{Clock, Dot, GroupId, Origin, Record};

use crate::{NotServing, Reason, ServiceError};

/// An immutable snapshot of the whole cluster's state. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The directory: nodes, Raft groups and account placement.
    pub directory: DirectoryState,
    /// The Raft groups that store accounts, by id.
    pub groups: OrdMap<u32, GroupState>,
    /// The merged records of all node-local logs.
    pub region: NodeLocalState,
    /// The position of each origin in this view.
    pub positions: Clock,
    /// Accounts whose local state diverges from the voters' state. No decisions are made for them
    /// while they are in that Raft group.
    pub fenced: OrdSet<(GroupId, u64)>,
    /// Raft groups that a new or restored store has not synced with yet. No decisions are made for
    /// their accounts.
    pub unsynced: OrdSet<GroupId>,
    /// Raft groups whose state may be older than what this node served before a power loss, each
    /// with a position that is certain to be new enough. Their accounts are not served before it.
    pub replaying: OrdMap<GroupId, Dot>,
    /// True if this node acts as a build that has the test-only apply version.
    pub supports_test_version: bool,
    /// When the view was published, on the node's monotonic clock.
    pub published_at: Duration,
    /// In a follower's view, its account's membership. Its directory has no organizations.
    pub followed: Option<(AccountId, Arc<Membership>)>,
}

impl View {
    /// Applies a record to the state of its origin: the directory, an account group, or the
    /// node-local state.
    pub fn apply_record(&mut self, record: &Record) -> Result<(), BadRecord> {
        match record.dot.origin.group() {
            None => self.region.apply_record(record),
            Some(GroupId::DIRECTORY) => self.directory.apply_record(record),
            Some(group) => self
                .groups
                .entry(group.0)
                .or_insert_with(|| GroupState::new(group))
                .apply_record(record),
        }
    }

    /// Returns the Raft group that serves an account in this view. During a migration, that is the
    /// source group until the target has the complete account, so switching never hides a record.
    pub fn group_of(&self, account: AccountId) -> Result<GroupId, ServiceError> {
        let placement = self.directory.account(account).filter(|a| !a.closing);
        let placement = placement.ok_or_else(|| account_not_found(account))?;
        let has_arrived = || {
            let group = self.groups.get(&placement.group);
            group.is_some_and(|g| g.is_installed_in_epoch(account, placement.epoch))
        };
        let group = if placement.previous == 0 || has_arrived() {
            placement.group
        } else {
            placement.previous
        };
        Ok(GroupId(group))
    }

    /// Returns the Raft groups that a response about an account depends on: the directory and the
    /// account's group, or both of its groups during a migration.
    pub fn groups_of(&self, account: AccountId) -> Vec<GroupId> {
        let placement = self.directory.account(account);
        let groups = placement.map_or_default(|p| [p.group, p.previous]);
        let groups = groups.into_iter().filter(|g| *g != GroupId::DIRECTORY.0).map(GroupId);
        core::iter::once(GroupId::DIRECTORY).chain(groups).collect()
    }

    /// Returns the cluster's ID, which is empty before bootstrap.
    pub fn cluster_id(&self) -> &str {
        self.directory.cluster().map_or("", |cluster| &cluster.id)
    }

    /// Returns the last position of each ended generation of a Raft group.
    pub fn generation_ends(&self, group: GroupId) -> &[u64] {
        self.directory.placement(group).map_or(&[], |placement| &placement.generation_ends)
    }

    /// Returns the origin of a Raft group's current generation, according to this view's directory.
    pub fn origin(&self, group: GroupId) -> Origin {
        let generation = self.directory.placement(group).map_or(0, Placement::generation);
        Origin::Group { group, generation }
    }

    /// Rejects positions that were lost when their Raft group was recovered. No view will ever
    /// cover them.
    ///
    /// # Errors
    ///
    /// [`Reason::PositionDropped`].
    pub fn check_positions(&self, positions: &Clock) -> Result<(), ServiceError> {
        for (origin, position) in positions.iter() {
            let Origin::Group { group, generation } = origin else { continue };
            let ended = self.generation_ends(group);
            let index = usize::try_from(generation).unwrap_or(usize::MAX);
            if let Some(base) = ended.get(index).filter(|base| position > **base) {
                let message = format!(
                    "{origin} was recovered at position {base} in a new generation: the token's \
                     position {position} and the changes it covers were lost"
                );
                return Err(ServiceError::new(Reason::PositionDropped, message)
                    .with_detail("group", group)
                    .with_detail("position", position)
                    .with_detail("base", base));
            }
        }
        Ok(())
    }

    /// Returns true if all past generations of a Raft group are present up to their end. A later
    /// generation's records alone are not a valid state.
    fn is_complete(&self, group: GroupId) -> bool {
        let Some(placement) = self.directory.placement(group) else { return true };
        (0..).zip(&placement.generation_ends).all(|(generation, base)| {
            self.positions.get(Origin::Group { group, generation }) >= *base
        })
    }

    /// Returns true if a Raft group's state may be older than what this node has served before.
    pub fn is_replaying(&self, group: GroupId) -> bool {
        self.replaying.get(&group).is_some_and(|end| !self.positions.covers(*end))
    }

    /// Rejects a request that depends on a Raft group that [is replaying](Self::is_replaying).
    ///
    /// # Errors
    ///
    /// [`Reason::AccountFenced`], which clients retry at another node.
    pub fn check_replayed(
        &self,
        groups: impl IntoIterator<Item = GroupId>,
    ) -> Result<(), ServiceError> {
        let Some(group) = groups.into_iter().find(|group| self.is_replaying(*group)) else {
            return Ok(());
        };
        let cause = NotServing::LogReplay;
        let message = format!(
            "this node {cause} of Raft group {group}: retry, or use another node. If the \
             group has lost its quorum, run `tidegate cluster recover` with the recovery key"
        );
        let error = ServiceError::new(Reason::AccountFenced, message);
        Err(error.with_detail("group", group).with_cause(cause))
    }

    /// Returns true if any account of a Raft group is fenced. No copy of that group may leave this
    /// node.
    pub fn has_fences(&self, group: GroupId) -> bool {
        self.fenced.iter().any(|(fenced, _)| *fenced == group)
    }

    /// Returns an account's state, unless it is unknown, incomplete, fenced or too new for this
    /// node.
    pub fn account(&self, account: AccountId) -> Result<&Arc<AccountState>, ServiceError> {
        self.check_supported(account)?;
        let group = self.group_of(account)?;
        if !self.replaying.is_empty() {
            // During a migration, the target group may have lost the account's arrival.
            self.check_replayed(self.groups_of(account))?;
        }
        if !(self.is_complete(group) && self.is_complete(GroupId::DIRECTORY)) {
            return Err(account_not_found(account));
        }
        if self.unsynced.contains(&group) {
            let message = format!(
                "this node has a new store and has not yet synced account {account} from a \
                 voter: use another node"
            );
            return Err(ServiceError::new(Reason::AccountFenced, message));
        }
        if self.fenced.contains(&(group, account.as_u64())) {
            let message = format!(
                "this node's state for account {account} differs from a voter's: use another node"
            );
            return Err(ServiceError::new(Reason::AccountFenced, message));
        }
        let state = self.groups.get(&group.0).and_then(|g| g.account(account));
        state.ok_or_else(|| account_not_found(account))
    }

    /// Like [`Self::account`], but returns `None` if the account is unknown to this node.
    ///
    /// # Errors
    ///
    /// [`Reason::AccountFenced`], which must not be mistaken for an account without restrictions.
    pub fn find_account(
        &self,
        account: AccountId,
    ) -> Result<Option<&Arc<AccountState>>, ServiceError> {
        match self.account(account) {
            Err(error) if error.reason == Reason::AccountFenced => Err(error),
            result => Ok(result.ok()),
        }
    }

    /// Returns the state of the account with this number, or `None` if it is unknown or fenced.
    pub(crate) fn readable_account(&self, number: u64) -> Option<&Arc<AccountState>> {
        self.account(AccountId::from_u64(number).ok()?).ok()
    }

    /// Returns an account's place in its organization and the policies in effect there, or `None`
    /// if it is in no organization.
    pub fn membership(&self, account: AccountId) -> Option<Arc<Membership>> {
        match &self.followed {
            Some((followed, membership)) if *followed == account => Some(Arc::clone(membership)),
            _ => self.directory.membership(account),
        }
    }

    /// Returns this view's positions for the given Raft groups.
    pub fn positions_of(&self, groups: &[GroupId]) -> Clock {
        groups.iter().filter_map(|group| self.positions.latest_of_group(*group)).collect()
    }
}

fn account_not_found(account: AccountId) -> ServiceError {
    ServiceError::new(
        Reason::AccountNotFound,
        format!("the account {account} is unknown to this node; it may not have propagated yet"),
    )
}
