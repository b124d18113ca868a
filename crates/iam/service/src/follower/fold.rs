//! Folds the entries that nodes send into a [`Replica`].

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use prost::Message;
use tidegate_base::AccountId;
use tidegate_model::{
    BadRecord, DirectoryState, GroupState, Key, node_local::Quarantine, record::AccountPlacement,
};
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

use super::{
    Entry, Replica,
    membership::{self, ControlPolicies},
    profile::{PROFILE_KEY, Profile},
};
use crate::View;

/// The Raft group of the account in a follower's view, wherever the cluster stores it.
pub(super) const GROUP: GroupId = GroupId(1);

/// The error for an update that cannot be applied. Call [`Fold::restart`] and open a new stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid update from the node: {0}")]
pub struct FoldError(pub(super) String);

impl From<BadRecord> for FoldError {
    fn from(error: BadRecord) -> Self {
        Self(error.to_string())
    }
}

#[derive(Clone, Debug)]
struct State {
    profile: Profile,
    directory: DirectoryState,
    control_policies: ControlPolicies,
    group: GroupState,
    /// The copies of each quarantine, by ID. They outlast streams and snapshots, because the next
    /// node may not have received them.
    quarantines: OrdMap<String, OrdSet<Quarantine>>,
    /// The number of quarantines in `group`, where they are keyed by index.
    stored_quarantines: usize,
    have_quarantines_changed: bool,
}

impl Default for State {
    fn default() -> Self {
        Self {
            profile: Profile::default(),
            directory: DirectoryState::default(),
            control_policies: ControlPolicies::default(),
            group: GroupState::new(GROUP),
            quarantines: OrdMap::new(),
            stored_quarantines: 0,
            have_quarantines_changed: false,
        }
    }
}

fn record(key: Bytes, value: Option<Bytes>) -> Record {
    let dot = Dot { origin: Origin::Group { group: GROUP, generation: 0 }, sequence: 0 };
    Record { key, value, stamp: Stamp::default(), dot }
}

fn put(key: &Key, value: &impl Message) -> Record {
    record(key.encode(), Some(value.encode_to_vec().into()))
}

fn decode<M: Message + Default>(value: Bytes) -> Result<M, FoldError> {
    M::decode(value).map_err(|error| FoldError(error.to_string()))
}

impl State {
    fn apply(&mut self, Entry { key, value }: Entry) -> Result<(), FoldError> {
        if key == PROFILE_KEY {
            let value = value.ok_or_else(|| FoldError("the profile has no value".to_owned()))?;
            return self.set_profile(decode(value)?);
        }
        if let Some(policy) = membership::parse_key(&key) {
            return self.control_policies.apply(Entry { key, value }, policy);
        }
        match Key::decode(&key) {
            Some(Key::Registration(_)) => self.directory.apply_record(&record(key, value))?,
            Some(Key::ImportedQuarantine(_, id)) => {
                self.have_quarantines_changed = true;
                match value.map(decode).transpose()? {
                    Some(copy) => drop(self.quarantines.entry(id).or_default().insert(copy)),
                    None => drop(self.quarantines.remove(&id)),
                }
            }
            _ => self.group.apply_record(&record(key, value))?,
        }
        Ok(())
    }

    fn set_profile(&mut self, profile: Profile) -> Result<(), FoldError> {
        let account = profile.caller.account;
        if (&profile.cluster.id, account) != (&self.profile.cluster.id, self.profile.caller.account)
        {
            self.quarantines.clear();
            self.have_quarantines_changed = true;
        }
        if profile.void_writers != self.profile.void_writers {
            self.drop_quarantines_of(&profile.void_writers);
        }
        let placement = AccountPlacement { account, group: GROUP.0, ..AccountPlacement::default() };
        self.directory.apply_record(&put(&Key::AccountPlacement(account), &placement))?;
        self.directory.apply_record(&put(&Key::Cluster, &profile.cluster))?;
        self.profile = profile;
        Ok(())
    }

    fn drop_quarantines_of(&mut self, writers: &[u64]) {
        for (id, copies) in core::mem::take(&mut self.quarantines) {
            let kept: OrdSet<Quarantine> =
                copies.into_iter().filter(|copy| !writers.contains(&copy.node)).collect();
            if !kept.is_empty() {
                self.quarantines.insert(id, kept);
            }
        }
        self.have_quarantines_changed = true;
    }

    /// Replaces the quarantines in the account. The node has validated them, so they are stored as
    /// imported ones.
    fn store_quarantines(&mut self) -> Result<(), FoldError> {
        let account = self.profile.caller.account;
        let key = |index: usize| Key::ImportedQuarantine(account, index.to_string());
        let mut count = 0;
        for quarantine in self.quarantines.values().flatten() {
            self.group.apply_record(&put(&key(count), quarantine))?;
            count += 1;
        }
        for index in count..self.stored_quarantines {
            self.group.apply_record(&record(key(index).encode(), None))?;
        }
        (self.stored_quarantines, self.have_quarantines_changed) = (count, false);
        Ok(())
    }
}

/// A follower's state, with the changes that it has received since the last checkpoint.
#[derive(Debug, Default)]
pub struct Fold {
    checkpointed: State,
    staged: State,
    /// The replica of `staged`, if nothing has changed since the last checkpoint.
    replica: Option<Arc<Replica>>,
}

impl Fold {
    /// Discards the changes since the last checkpoint. Call it before each new stream.
    pub fn restart(&mut self) {
        // The first update of a stream contains all that comes from the directory.
        self.staged = State {
            directory: DirectoryState::default(),
            control_policies: ControlPolicies::default(),
            ..self.checkpointed.clone()
        };
        self.replica = None;
    }

    /// Stages the entries of one `Changes` message.
    ///
    /// # Errors
    ///
    /// An entry is malformed or of an unknown kind.
    pub fn apply(
        &mut self,
        starts_snapshot: bool,
        entries: impl IntoIterator<Item = Entry>,
    ) -> Result<(), FoldError> {
        self.replica = None;
        if starts_snapshot {
            self.staged.group = GroupState::new(GROUP);
            self.staged.stored_quarantines = 0;
            self.staged.have_quarantines_changed = true;
        }
        entries.into_iter().try_for_each(|entry| self.staged.apply(entry))
    }

    /// Commits the staged changes and returns the resulting state. Without changes, it returns the
    /// same pointer as before.
    ///
    /// # Errors
    ///
    /// The state lacks the account, the caller or a policy of the account's organization.
    pub fn checkpoint(&mut self) -> Result<Arc<Replica>, FoldError> {
        if let Some(replica) = &self.replica {
            return Ok(Arc::clone(replica));
        }
        if self.staged.have_quarantines_changed {
            self.staged.store_quarantines()?;
        }
        let State { profile, control_policies, .. } = &self.staged;
        let membership = profile.membership.as_ref().map(|m| control_policies.resolve(m));
        let account = AccountId::from_u64(profile.caller.account).ok();
        let view = View {
            followed: account.zip(membership.transpose()?.map(Arc::new)),
            directory: self.staged.directory.clone(),
            groups: OrdMap::unit(GROUP.0, self.staged.group.clone()),
            ..View::default()
        };
        let replica = Arc::new(Replica::new(view, self.staged.profile.clone())?);
        self.checkpointed = self.staged.clone();
        Ok(Arc::clone(self.replica.insert(replica)))
    }
}
