//! A common interface to the states of the directory group and of account groups.

use tidegate_consensus::EntryPosition;
use tidegate_model::{DirectoryState, Envelope, GroupState, IdempotencyStore};
use tidegate_replica::{GroupId, Record};

/// The state of a group of either kind.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one value per Raft group")]
pub enum AnyGroupState {
    /// The directory group.
    Directory(DirectoryState),
    /// An account group.
    Accounts(GroupState),
}

impl AnyGroupState {
    /// Returns the empty state of `group`.
    pub fn new(group: GroupId) -> Self {
        if group == GroupId::DIRECTORY {
            Self::Directory(DirectoryState::default())
        } else {
            Self::Accounts(GroupState::new(group))
        }
    }

    pub(super) fn apply(
        &mut self,
        at: EntryPosition,
        envelope: &Envelope,
    ) -> tidegate_model::ApplyOutput {
        match self {
            Self::Directory(state) => state.apply(at.index, at.time, envelope),
            Self::Accounts(state) => state.apply(at.index, at.time, envelope),
        }
    }

    pub(super) fn for_view(&self) -> Self {
        match self {
            Self::Directory(state) => {
                let mut copy = state.clone();
                *copy.requests_mut() = IdempotencyStore::default();
                Self::Directory(copy)
            }
            Self::Accounts(state) => Self::Accounts(state.for_view()),
        }
    }

    /// Returns the Raft group's apply version.
    pub fn version(&self) -> u32 {
        match self {
            Self::Directory(state) => state.version(),
            Self::Accounts(state) => state.version(),
        }
    }

    /// Merges a stored or replicated record into the state.
    pub fn apply_record(&mut self, record: &Record) -> Result<(), tidegate_model::BadRecord> {
        match self {
            Self::Directory(state) => state.apply_record(record),
            Self::Accounts(state) => state.apply_record(record),
        }
    }

    pub(super) fn requests_mut(&mut self) -> &mut IdempotencyStore {
        match self {
            Self::Directory(state) => state.requests_mut(),
            Self::Accounts(state) => state.requests_mut(),
        }
    }
}
